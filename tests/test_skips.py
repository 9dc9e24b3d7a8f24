"""A skip passes only with a reason that is on the list."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.tiers import TESTS

SAMPLES = {
    "allowed": "def test(): pytest.skip('no IPv6 here')",
    "called": "def test(): pytest.skip('needs haproxy')",
    "marked": "@pytest.mark.skipif(True, reason='needs haproxy')\ndef test(): pass",
    "file": "pytest.importorskip('no_such_module')",
}


@pytest.mark.tier(2)
def test_skip_fails_unless_its_reason_is_listed(tmp_path: Path, pytestconfig: pytest.Config) -> None:
    assert pytestconfig.pluginmanager.has_plugin("tests.skips")
    for name, source in SAMPLES.items():
        (tmp_path / f"test_{name}.py").write_text(f"import pytest\n{source}\n")
    options = ["-q", "-p", "tests.skips", "--disable-plugin-autoload", "--continue-on-collection-errors"]
    command = [sys.executable, "-m", "pytest", *options, "-c", "/dev/null", "--rootdir", str(tmp_path), str(tmp_path)]
    ran = subprocess.run(command, cwd=TESTS.parent, capture_output=True, text=True, check=False)
    assert "1 failed, 1 skipped, 2 errors" in ran.stdout
