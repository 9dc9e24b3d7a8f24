"""Peer messages for a diagnostic DNS lookup, which a host makes on behalf of one of its containers.  Pure."""

from typing import Annotated

import msgspec

MAX_QUERY_BYTES = 512


class LookupAttempt(msgspec.Struct, frozen=True, array_like=True):
    """The outcome of querying one DNS server."""

    server: str
    seconds: float
    """How long the attempt took."""
    answer: bytes = b""
    """The raw DNS response; empty if the attempt failed with `error`."""
    error: str = ""


class Lookup(msgspec.Struct, frozen=True, array_like=True):
    """The result of a lookup; if any server answered, it is the last one in `tries`."""

    resolv_conf: str
    """The text of the container's resolv.conf."""
    tries: tuple[LookupAttempt, ...]
    forwards_to: tuple[str, ...] = ()
    """The upstream resolvers to which the host's DNS server forwards queries for names outside the cluster."""


class LookupFailed(Exception):
    """The query could not be sent; the message is meant for users."""


class LookupQuestion(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A request that a host send `query`, a DNS message, as the container would."""

    container: int
    """The container's id in the state."""
    query: Annotated[bytes, msgspec.Meta(min_length=13, max_length=MAX_QUERY_BYTES)]
    """The query in DNS wire format. It must be longer than the 12-byte header."""
