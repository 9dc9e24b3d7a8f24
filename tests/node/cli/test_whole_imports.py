"""Ctrl-C is deferred during each form of the import statement."""

import subprocess
import sys
from pathlib import Path

import pytest


@pytest.mark.parametrize("statement", ["import shop.probe", "import shop; from shop import probe"])
def test_sigint_is_blocked_while_a_module_loads(tmp_path: Path, statement: str) -> None:
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/probe.py").write_text("from signal import *\nassert SIGINT in pthread_sigmask(SIG_BLOCK, ())")
    program = f"from node.cli.whole_imports import defer_sigint_in_imports as defer; defer(); {statement}"
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True)
