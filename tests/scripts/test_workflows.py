"""GitHub's workflows cannot run here, so actionlint checks them."""

import subprocess
from pathlib import Path

import pytest

from scripts.lablib import conda

pytestmark = pytest.mark.tier(4)

WORKFLOWS = sorted((Path(__file__).parents[2] / ".github/workflows").glob("*.yml"))


def test_actionlint_accepts_the_workflows() -> None:
    actionlint = conda.install("actionlint", ["actionlint"]) / "bin/actionlint"
    checked = subprocess.run([actionlint, *WORKFLOWS], capture_output=True, text=True, check=False)
    assert (len(WORKFLOWS), checked.stdout + checked.stderr, checked.returncode) == (2, "", 0)
