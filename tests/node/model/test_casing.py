"""`lowercase` gives the same result on every Python."""

import sys

import pytest

from node.model.casing import lowercase

CAPITALS_OF_UNICODE_14 = 1433


def test_only_the_capitals_of_unicode_14_change() -> None:
    """If this fails on a new Python, add the capitals of its Unicode to `_NEWER_CAPITALS`."""
    capitals = [each for each in map(chr, range(sys.maxunicode + 1)) if each.lower() != each]
    assert sum(lowercase(each) != each for each in capitals) == CAPITALS_OF_UNICODE_14


@pytest.mark.parametrize("text", ["Shop_Web", "JÜRGEN", "ΟΔΟΣ ΣΟΦΟΣ=ΣΑΣ", "Σ", "İstanbul", "商店A"])
def test_ordinary_text_is_as_with_str_lower(text: str) -> None:
    assert lowercase(text) == text.lower()


def test_newer_letters_neither_change_nor_change_their_neighbours() -> None:
    assert lowercase("Ä\ua7ccB") == "ä\ua7ccb"
    assert lowercase("ΑΣ\ua7cd \ua7cdΣ") == "ας\ua7cd \ua7cdσ"
