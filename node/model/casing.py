"""Lower case that is the same on every Python, for the case-insensitive comparisons of command handlers.

`str.lower` follows the interpreter's version of Unicode.  The hosts of a cluster may have different versions, and their
replicas would then disagree about whether two names are the same.
"""

_NEWER = """
    0897 0ECE 1ACF..1ADD 1AE0..1AEB 1C89..1C8A A7CB..A7CF A7D2 A7D4 A7DA..A7DC A7F1 10D4E 10D50..10D65 10D69..10D6D
    10D6F..10D85 10EC5 10EFA..10EFF 11241 113BB..113C0 113CE 113D0 113D2 113E1..113E2 11B60 11B62..11B64 11B66 11DD9
    11F00..11F01 11F36..11F3A 11F40 11F42 11F5A 13439..13440 13447..13455 1611E..16129 1612D..1612F 16D40..16D42
    16D6B..16D6C 16EA0..16EB8 16EBB..16ED3 16FF2..16FF3 1DF25..1DF2A 1E030..1E06D 1E08F 1E4EB..1E4EF 1E5EE..1E5EF
    1E6E3 1E6E6 1E6EE..1E6EF 1E6F5 1E6FF
"""
"""The Cased and Case_Ignorable code points that were added after Unicode 14.  A test keeps this complete."""
_SUBSTITUTES = {
    **{
        code: " "
        for span in _NEWER.split()
        for code in range(int(span.partition("..")[0], 16), int(span.rpartition("..")[2], 16) + 1)
    },
    0x0295: "a",  # No longer Cased.
    0x1171E: "'",  # No longer Case_Ignorable.
}
"""Code point → an ASCII character with the properties that it had in Unicode 14.  `str.lower` changes none of them."""


def lowercase(text: str) -> str:
    """Return `text` in lower case as defined by Unicode 14, which is what `str.lower` returns on Python 3.11.

    Whether Σ becomes σ or ς depends on the properties of its neighbours (Unicode Standard, section 3.13, Final_Sigma).
    Labels can be long, so this makes a fixed number of passes and runs no Python code per character.
    """
    if text.isascii():
        return text.lower()
    text = text.replace("İ", "İ".lower())  # The only character whose lower case is longer.
    masked = text.translate(_SUBSTITUTES)
    if masked == text:
        return text.lower()
    # Apply to `text` the bits that lowering flips in `masked`; these are none where a substitute stands.
    lowered = _as_number(text) ^ _as_number(masked) ^ _as_number(masked.lower())
    return lowered.to_bytes(4 * len(text), "big").decode("utf-32-be", "surrogatepass")


def _as_number(text: str) -> int:
    return int.from_bytes(text.encode("utf-32-be", "surrogatepass"), "big")
