"""People read `1i66` in lists and type it in commands, so no message may call the same container `66`."""

import re
from pathlib import Path

import pytest

import node.state

PREFIXES = {"container": "1i", "service": "1s", "stack": "1e", "host": "1h", "environment": "1a", "account": "1a"}
_ID = re.compile(r"\b(" + "|".join(PREFIXES) + r") (1[a-z]+)?\{(?:[a-z_.]*\b(?:id|[a-z]+_id)|holder)\}")
FOLDERS = [Path(node.state.__file__).parent, Path(node.state.__file__).parent.parent / "plan"]
FILES = sorted(path for folder in FOLDERS for path in folder.rglob("*.py"))
FILES += sorted(
    path for pattern in ("plan.py", "plan/**/*.py") for path in FOLDERS[0].parent.glob(f"capabilities/*/{pattern}")
)


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.name)
def test_ids_are_written_as_in_the_api(path: Path) -> None:
    wrong = [found[0] for found in _ID.finditer(path.read_text()) if found[2] != PREFIXES[found[1]]]
    assert wrong == []


def test_rule_finds_messages() -> None:
    assert sum(len(_ID.findall(path.read_text())) for path in FILES) > 15
