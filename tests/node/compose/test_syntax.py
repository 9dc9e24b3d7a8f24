"""What is written reads back as it was, with a reader that is not ours."""

from typing import Any

import pytest
import yaml
from hypothesis import given, settings, strategies as st

from node.compose.syntax import render_yaml

TEXT = st.text(st.characters(exclude_categories=["Cs"]))
LINES = st.lists(st.text("a #:-\t'|>", max_size=5), max_size=5).map("\n".join)
NUMBERS = st.integers(-(2**63), 2**63 - 1) | st.floats(allow_nan=False, allow_infinity=False)
VALUES: st.SearchStrategy[Any] = st.recursive(
    st.none() | st.booleans() | NUMBERS | TEXT | LINES,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(TEXT | LINES, inner, max_size=3),
    max_leaves=12,
)


@settings(deadline=None)
@given(st.dictionaries(TEXT | LINES, VALUES, max_size=4))
def test_any_json_reads_back_as_it_was(values: dict[str, Any]) -> None:
    text = render_yaml(values)
    assert (yaml.safe_load(text) or {}) == values
    assert (yaml.load(text, yaml.CSafeLoader) or {}) == values


@pytest.mark.parametrize(
    "text",
    [
        "22:22", "yes", "No", "y", "0755", "1_000", "1e3", "0x1f", ".5", "2016-04-12", "~", "null", "=", "<<", "- a",
        "a: b", "a #b", "a:", "", " a", "*a", "&a", "!a", "%a", "@a", "`a", "{a", "[a", "? a", "'a", '"a', "-1", "é",
        "\u2028", "\ufeff",
    ],
)  # fmt: skip
def test_text_that_looks_like_something_else_is_quoted(text: str) -> None:
    assert render_yaml({"a": text}).startswith(('a: "', "a: '"))
    assert yaml.safe_load(render_yaml({"a": text, "b": [text], text: "c"})) == {"a": text, "b": [text], text: "c"}


@pytest.mark.parametrize(
    "text", ["nginx:1.8-alpine", "sh -c", "/data:/data:ro", "http://h1:8080/v1", "A=b", "-g", "--a $$b; c"]
)
def test_plain_text_stands_as_it_is(text: str) -> None:
    assert render_yaml({"a": text}) == f"a: {text}\n"


def test_text_of_several_lines_stays_readable() -> None:
    assert render_yaml({"a": {"b": "one\n  two\n\nthree\n"}}) == "a:\n  b: |\n    one\n      two\n\n    three\n"
    assert render_yaml({"a": ["one\ntwo"]}) == "a:\n- |-\n  one\n  two\n"


def test_key_too_long_for_readers_is_written_apart() -> None:
    values = {"k" * (1024 + 100): {"a": 1}, "b": 2}
    assert yaml.safe_load(render_yaml(values)) == values
