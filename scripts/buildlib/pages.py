"""A build hook of hatch that builds the web pages if they are missing, as in `pip install git+URL`."""

import os
import runpy
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class PagesHook(BuildHookInterface[Any]):
    """Runs scripts/_web, which takes Node.js from PATH, or else from conda-forge."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Build the pages before hatch collects the files. An editable installation finds them in the checkout."""
        # Both hooks are named `custom`, so hatch runs only this one for a wheel.
        runpy.run_path(f"{self.root}/scripts/buildlib/cores.py")["Cores"].initialize(self, version, build_data)
        if version == "editable" or Path(self.root, "node/web/dist/index.html").exists():
            return
        # pip isolates a build with PYTHONPATH, which would break the virtual environment of scripts/conda.
        variables = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
        with tempfile.TemporaryDirectory() as tools:
            Path(tools, "bin").mkdir()
            Path(tools, "bin/python").symlink_to(Path(sys.executable).resolve())
            variables |= {"VENV": tools, "npm_config_omit": "dev"}
            subprocess.run(["bash", "-euc", ". scripts/_web"], cwd=self.root, env=variables, check=True)
        # Without the development packages, this installation must not pass for a complete one.
        Path(self.root, "node/web/node_modules/.made-from").unlink()
