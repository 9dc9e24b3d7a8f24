"""What came of a DNS question that a host sent for one of its containers, as nodes tell it to each other.  Pure."""

import msgspec

from protocol.errors import DecodeError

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
    query: bytes


_questions = msgspec.msgpack.Decoder(LookupQuestion)
_lookups = msgspec.msgpack.Decoder(Lookup)


def decode_question(payload: bytes) -> LookupQuestion:
    """Return the question; raise DecodeError for anything else, and for one that is too long."""
    try:
        question = _questions.decode(payload)
    except msgspec.MsgspecError as error:
        raise DecodeError(f"expected a DNS question: {error}") from None
    if not 12 < len(question.query) <= MAX_QUERY_BYTES:
        raise DecodeError(f"expected a DNS message of at most {MAX_QUERY_BYTES} bytes")
    return question


def decode_lookup(payload: bytes) -> Lookup:
    """Return what came of a question; raise DecodeError for anything else."""
    try:
        return _lookups.decode(payload)
    except msgspec.MsgspecError as error:
        raise DecodeError(f"expected the answer to a DNS question: {error}") from None


def encode(message: LookupQuestion | Lookup) -> bytes:
    """Return a message for the peer link."""
    return msgspec.msgpack.encode(message)
