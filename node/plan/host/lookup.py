"""What came of a DNS question that a host sent for one of its containers, as nodes tell it to each other.  Pure."""

from typing import Annotated

import msgspec

MAX_QUERY_BYTES = 512


class Try(msgspec.Struct, frozen=True, array_like=True):
    """One server that was asked."""

    server: str
    seconds: float
    answer: bytes = b""
    error: str = ""


class Lookup(msgspec.Struct, frozen=True, array_like=True):
    """What came of a question; the last server has answered it, if any has."""

    resolv_conf: str
    """The container's."""
    tries: tuple[Try, ...]
    forwards_to: tuple[str, ...] = ()
    """The resolvers to which the host's DNS server passes questions for names that are not ours."""


class LookupFailed(Exception):
    """The question could not be sent; the text is for people."""


class LookupQuestion(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """Ask a host to send `query`, a DNS message, as a container does."""

    container: int
    """The id of its row."""
    query: Annotated[bytes, msgspec.Meta(min_length=13, max_length=MAX_QUERY_BYTES)]
    """Longer than a DNS header."""
