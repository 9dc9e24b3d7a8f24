"""Lower case that is the same on every Python, for the case-insensitive comparisons of command handlers.

`str.lower` follows the interpreter's version of Unicode.  The hosts of a cluster may have different versions, and their
replicas would then disagree about whether two names are the same.
"""

import re

_NEWER = re.compile(
    "(["
    "\u0897\u0ece\u1acf-\u1add\u1ae0-\u1aeb\u1c89-\u1c8a\ua7cb-\ua7cf\ua7d2\ua7d4\ua7da-\ua7dc\ua7f1\U00010d4e"
    "\U00010d50-\U00010d65\U00010d69-\U00010d6d\U00010d6f-\U00010d85\U00010ec5\U00010efa-\U00010eff\U00011241"
    "\U000113bb-\U000113c0\U000113ce\U000113d0\U000113d2\U000113e1-\U000113e2\U00011b60\U00011b62-\U00011b64"
    "\U00011b66\U00011dd9\U00011f00-\U00011f01\U00011f36-\U00011f3a\U00011f40\U00011f42\U00011f5a"
    "\U00013439-\U00013440\U00013447-\U00013455\U0001611e-\U00016129\U0001612d-\U0001612f\U00016d40-\U00016d42"
    "\U00016d6b-\U00016d6c\U00016ea0-\U00016eb8\U00016ebb-\U00016ed3\U00016ff2-\U00016ff3\U0001df25-\U0001df2a"
    "\U0001e030-\U0001e06d\U0001e08f\U0001e4eb-\U0001e4ef\U0001e5ee-\U0001e5ef\U0001e6e3\U0001e6e6"
    "\U0001e6ee-\U0001e6ef\U0001e6f5\U0001e6ff"
    "]+)"
)
"""The Cased and Case_Ignorable characters that were added after Unicode 14.  A test keeps this complete."""
_RECLASSIFIED = str.maketrans({"\u0295": "a", "\U0001171e": "'"})
"""Substitutes for the two characters that have lost the property Cased or Case_Ignorable since Unicode 14."""
_SIGMA = re.compile("([σς])")


def lowercase(text: str) -> str:
    """Return `text` in lower case as defined by Unicode 14, which is what `str.lower` returns on Python 3.11.

    Whether Σ becomes σ or ς depends on the properties of its neighbours (Unicode Standard, section 3.13, Final_Sigma).
    """
    if text.isascii():
        return text.lower()
    parts = _SIGMA.split(_lower_between_newer(text))
    parts[1::2] = _SIGMA.findall(_lower_between_newer(text.translate(_RECLASSIFIED)))
    return "".join(parts)


def _lower_between_newer(text: str) -> str:
    """Apply `str.lower` to the text between newer characters, which so act as unassigned ones."""
    parts = _NEWER.split(text)
    parts[::2] = map(str.lower, parts[::2])
    return "".join(parts)
