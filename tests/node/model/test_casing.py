"""`lowercase` gives the same result on every Python."""

import sys
from hashlib import sha256

import pytest

from node.model.casing import lowercase


@pytest.mark.parametrize(
    ("context", "digest"),
    [
        ("{}Σ", "ae7b473821cf7502"),
        ("A{}Σ", "6dda9b87485b03f0"),
        ("AΣ{}", "c4bf1b91ef3b655d"),
        ("AΣ{}B", "22cdc56ee8b574f9"),
    ],
)
def test_every_character_is_lowered_as_on_python_3_11(context: str, digest: str) -> None:
    """The digests are those of `text.lower()` on Python 3.11.  A new Unicode may need additions to `_NEWER`."""
    text = " ".join(map(context.format, map(chr, range(sys.maxunicode + 1))))
    assert sha256(lowercase(text).encode(errors="surrogatepass")).hexdigest()[:16] == digest


@pytest.mark.parametrize("text", ["Shop_Web", "JÜRGEN", "ΟΔΟΣ ΣΟΦΟΣ=ΣΑΣ", "Σ", "éΣ", "ΑΣ.Β", "İstanbul", "商店A"])
def test_ordinary_text_is_as_with_str_lower(text: str) -> None:
    assert lowercase(text) == text.lower()


def test_newer_letters_neither_change_nor_change_their_neighbours() -> None:
    assert lowercase("Ä\ua7ccB") == "ä\ua7ccb"
    assert lowercase("ΑΣ\ua7cd \ua7cdΣ") == "ας\ua7cd \ua7cdσ"
