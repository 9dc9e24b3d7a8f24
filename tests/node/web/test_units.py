"""Runs the unit tests of the web pages, which are written in TypeScript beside this file."""

import re
import subprocess
from pathlib import Path

import pytest

from scripts.lightlib.cluster import NODEJS

FOLDER = Path(__file__).parent


@pytest.mark.tier(2)
@pytest.mark.parametrize("file", sorted(FOLDER.glob("*.test.ts")), ids=lambda file: file.name)
def test_unit_tests_of_the_pages_pass(file: Path) -> None:
    ran = subprocess.run(
        [NODEJS, "--test", "--test-force-exit", file], capture_output=True, text=True, timeout=300, check=False
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr


LITERALS = {
    "colours": r":[^;{]*(#[0-9a-f]{3,8}\b|rgb\(|hsl\()",
    "gaps": r"(gap|padding|margin)[a-z-]*:[^;]* ([01](\.\d+)?rem|([2-9]|\d\d)px)",
    "sizes of text": r"font-size: [\d.]+(rem|px)",
}
"""Wider gaps make room for a neighbour, and one pixel is that of a line: these belong to their part."""


@pytest.mark.parametrize("what", LITERALS)
def test_design_is_named_in_one_sheet_only(what: str) -> None:
    sheets = [path for path in (FOLDER.parents[2] / "node" / "web" / "src").rglob("*.css") if path.name != "tokens.css"]
    assert sheets
    assert [path.name for path in sheets if re.search(LITERALS[what], path.read_text())] == []
