"""Lower case that is the same on every Python, for the case-insensitive comparisons of command handlers.

`str.lower` follows the interpreter's version of Unicode.  The hosts of a cluster may have different versions, and their
replicas would then disagree about whether two names are the same.
"""

import re

_NEWER_CAPITALS = re.compile(
    "([\u1c89\ua7cb\ua7cc\ua7ce\ua7d2\ua7d4\ua7da\ua7dc\U00010d50-\U00010d65\U00016ea0-\U00016eb8]+)"
)
"""The capital letters that were added after Unicode 14, the version of Python 3.11.  A test keeps this complete."""
_FINAL_SIGMA = re.compile("(?<=[A-Za-zΆ-ώ])Σ(?![A-Za-zΆ-ώ])")
"""The only letter whose lower case depends on its neighbours, and so on which characters count as letters."""


def lowercase(text: str) -> str:
    """Return `text` in lower case, as defined by Unicode 14."""
    if text.isascii():
        return text.lower()
    parts = _NEWER_CAPITALS.split(_FINAL_SIGMA.sub("ς", text).replace("Σ", "σ"))
    parts[::2] = map(str.lower, parts[::2])
    return "".join(parts)
