"""Installs programs that Debian lacks from conda-forge, into the cache that all labs share."""

import fcntl
import shutil
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path

from scripts.lablib.errors import LabError
from scripts.lablib.layout import REPO, cache_folder


def install(name: str, packages: Sequence[str], say: Callable[[str], None] = lambda line: None) -> Path:
    """Return the folder of the environment `name`, installing `packages` into it the first time; raises LabError."""
    prefix = cache_folder() / name
    prefix.parent.mkdir(parents=True, exist_ok=True)
    with prefix.with_name(f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (prefix / "done").exists():
            say(f"installing {name} from conda-forge (once)")
            shutil.rmtree(prefix, ignore_errors=True)
            argv = [str(REPO / "scripts/conda"), str(prefix), *packages]
            if (done := subprocess.run(argv, capture_output=True, text=True, check=False)).returncode:
                raise LabError(f"{name} cannot be installed:\n{(done.stderr or done.stdout).strip()}")
    return prefix
