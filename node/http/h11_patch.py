"""Workaround for quadratic backtracking in two regular expressions of h11 0.16.

A header or chunk extension with thousands of spaces before an invalid character takes h11 seconds, during which no
other thread of the daemon runs.  httpx offers no way to inspect a response before h11 parses it, so the expressions
themselves are replaced.  Check whether this is still necessary when h11 is upgraded.
"""

import re

from h11 import _abnf, _readers


def prevent_backtracking() -> None:
    """Make h11 parse headers and chunk extensions in linear time, in the whole process.  Idempotent."""
    _readers.header_field_re = re.compile(_abnf.header_field.replace(_abnf.OWS, r"[ \t]*+").encode())
    _readers.chunk_header_re = re.compile(_abnf.chunk_header.replace(_abnf.chunk_ext, r";[^\r\n]*+").encode())
