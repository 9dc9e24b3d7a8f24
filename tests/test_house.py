"""House rules on the shape of the code: docstrings, sizes, packages."""

import ast
import re
from collections import defaultdict
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parent.parent
SOURCES = sorted(path for place in ("protocol", "dns", "node") for path in (ROOT / place).rglob("*.py"))
MAX_FILE_LINES = 800
"""From 500 on `scripts/check` asks whether a file has a second reason to change, and lets it pass."""
MAX_FUNCTION_LINES = 60


def name_of(path: Path) -> str:
    return str(path.relative_to(ROOT))


@pytest.mark.parametrize("path", SOURCES, ids=name_of)
def test_module_says_what_it_does_in_a_few_lines(path: Path) -> None:
    docstring = ast.get_docstring(ast.parse(path.read_text()))
    assert docstring, "it opens without a docstring"
    assert len(docstring.splitlines()) <= 9


@pytest.mark.parametrize("path", SOURCES, ids=name_of)
def test_file_and_functions_are_small(path: Path) -> None:
    text = path.read_text()
    assert text.count("\n") <= MAX_FILE_LINES
    long = [
        f"{node.name}: {node.end_lineno - node.lineno + 1} lines"
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
        and node.end_lineno is not None
        and node.end_lineno - node.lineno >= MAX_FUNCTION_LINES
    ]
    assert not long


def test_each_class_has_a_name_of_its_own() -> None:
    places = defaultdict[str, list[str]](list)
    for path in SOURCES:
        for name in re.findall(r"^class (\w+)", path.read_text(), re.MULTILINE):
            places[name].append(name_of(path))
    assert not {name: paths for name, paths in places.items() if len(paths) > 1}


def test_every_test_folder_is_a_package() -> None:
    folders = {path.parent for path in (ROOT / "tests").rglob("*.py")}
    assert not [name_of(folder) for folder in folders if not (folder / "__init__.py").exists()]
