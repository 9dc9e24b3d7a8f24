"""Counts invalid input from other nodes and from unauthenticated clients, and logs it at a bounded rate.

Does not decide what is invalid.  For each kind and source, one warning is logged per WARN_INTERVAL seconds.
"""

import logging
import ssl
from collections import Counter
from dataclasses import dataclass, field
from enum import Enum

from protocol.errors import DecodeError, ProtocolError

WARN_INTERVAL = 60.0
MAX_WARNED = 1024
"""Maximum number of (kind, source) pairs whose last warning is remembered for the rate limit."""
_X509_HOSTNAME_MISMATCH = 62
"""OpenSSL's code for a certificate that has another name than the expected one."""

log = logging.getLogger("corral.refused")


class InvalidInput(Enum):
    """The kinds of invalid input; the value is the key of the count."""

    HANDSHAKE = "handshake"
    """A certificate of another cluster, or a failed TLS handshake."""
    FRAME = "frame"
    """A frame that is too long, of an unknown version, nested, or without an envelope."""
    CUT = "cut"
    """The stream ended within a frame."""
    KIND = "kind"
    """A frame of an unknown kind, or of one that this sender may not use."""
    PAYLOAD = "payload"
    """A request whose payload cannot be decoded."""
    RAFT = "raft"
    """A payload that is not a Raft message."""
    DATAGRAM = "datagram"
    """A gossip datagram that is sealed with another key, altered, or cannot be decoded."""


class TruncatedFrameError(DecodeError):
    """A stream that ended within a frame."""


@dataclass(slots=True, eq=False)
class InvalidInputLog:
    """A node's counters and rate-limited log of invalid input."""

    counts: Counter[str] = field(default_factory=Counter)
    _warned_at: dict[tuple[InvalidInput, str], float] = field(default_factory=dict)

    def note(self, kind: InvalidInput, source: str, why: str, now: float) -> None:
        """Count one invalid input, and log its sender (`source`) and its defect (`why`). `now` is trio time."""
        self.counts[kind.value] += 1
        key = (kind, source)
        is_due = now - self._warned_at.get(key, -WARN_INTERVAL) >= WARN_INTERVAL
        if is_due:
            self._warned_at.pop(key, None)
            while len(self._warned_at) >= MAX_WARNED:
                del self._warned_at[next(iter(self._warned_at))]
            self._warned_at[key] = now
        log.log(logging.WARNING if is_due else logging.DEBUG, "refused what %s sent: %s", source, why)

    def note_error(self, error: BaseException, source: str, now: float) -> bool:
        """Count and log the error that ended a connection, if invalid input caused it.

        Return True in that case, and False for any other error, such as a network failure.
        """
        kind = _kind_of(error)
        if kind is not None:
            self.note(kind, source, _describe(error), now)
        return kind is not None


def _kind_of(error: BaseException) -> InvalidInput | None:
    match error:
        case TruncatedFrameError():
            return InvalidInput.CUT
        case ProtocolError():
            return InvalidInput.FRAME
        case _:
            return InvalidInput.HANDSHAKE if _is_tls(error) or _is_tls(error.__cause__) else None


def _is_tls(error: BaseException | None) -> bool:
    """Tell whether an error is a TLS failure; a peer that only closes the connection is none."""
    return isinstance(error, ssl.SSLError) and not isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError)


def _describe(error: BaseException) -> str:
    cause = error.__cause__ if _is_tls(error.__cause__) else error
    if isinstance(cause, ssl.SSLCertVerificationError):
        if getattr(cause, "verify_code", None) == _X509_HOSTNAME_MISMATCH:
            return "another node answers at this address"
        return f"its certificate is not of this cluster: {cause}"
    return f"TLS failed: {cause}" if isinstance(cause, ssl.SSLError) else str(cause)
