"""Translates exceptions of Docker's client into EngineErrors with a code.

The code depends on the HTTP status and, where Docker uses one status for several causes, on the text of the message
(Docker Engine API 1.24 to 1.47).
"""

import errno
import http.client
import re

import docker.errors
import requests.exceptions
import urllib3.exceptions

from node.ports import EngineError, EngineErrorCode
from node.runtime.logs import describe_error

MAX_TEXT = 2000
"""The length, in characters, to which `without_ids` truncates a message."""
_CODES_BY_PHRASE: tuple[tuple[str, EngineErrorCode], ...] = (
    ("port is already allocated", "port-taken"),
    ("bind: address already in use", "port-taken"),
    ("address already in use", "address-taken"),
    ("is already in use by container", "name-taken"),
    ("does not match the specified platform", "other-platform"),
    ("does not provide the specified platform", "other-platform"),
    ("no such image", "image-missing"),
    ("pull access denied", "image-missing"),
    ("manifest unknown", "image-missing"),
    ("not found: manifest", "image-missing"),
    ("no basic auth credentials", "image-missing"),
)

_STALE_TASK = re.compile(
    r"io\.containerd\.runtime\.v2\.task[^\s:]{0,256}+: file exists|container with id exists|task \S+: already exists"
)
"""Matches containerd's errors about stale state of a container that exited together with containerd."""

HOW_TO_CLEAN = "Docker kept remains of an earlier run; `systemctl restart containerd docker` removes them"
"""The advice added to errors with the code `spoiled`, which means that containerd has stale state of the container."""

_WRAPPERS = re.compile(
    r"(?:(?:failed to create (?:task for container|shim task|shim)|OCI runtime create failed|runc create failed"
    r"|(?:container|process)_linux\.go:\d+|starting container process caused|container init caused"
    r"|unable to start container process|error during container init): )+"
)
"""What each layer below Docker puts in front of the reason why a container does not start."""

_ID_NAMES = "(?:request|host|correlation|trace|tracking|ray)"
_VOLATILE_PARTS: tuple[tuple[re.Pattern[str], str], ...] = tuple(
    (re.compile(pattern, re.IGNORECASE), kept)
    for pattern, kept in (
        (rf"<{_ID_NAMES}-?id>[^<]*</[a-z-]+>", ""),
        (rf"[,;.]?\s?\(?\b{_ID_NAMES}[ _-]?id\b[\"']?\s?[:=]?\s?[\"']?[\w/+=-]{{6,}}[\"']?\)?", ""),
        (r"(https?://[^\s\"'?]+)\?[^\s\"']+", r"\1"),  # Signatures and tokens.
        (r"\s?\((?:[0-9a-f]{64}|[0-9a-f]{12})\)", ""),
        (r"(?<!sha256:)\b[0-9a-f]{64}\b", "…"),
        (r"(\b(?:tcp|udp) [0-9a-f.:\[\]]+):\d+->", r"\1->"),  # The port of the asking side.
        (r"(/tmp/[a-z._-]*)\d+", r"\1…"),
        (r"\b0x[0-9a-f]{6,}\b", "…"),
    )
)
"""Patterns for the parts of a message that vary between attempts, each with its replacement."""

_UNAVAILABLE_ERRORS = (
    requests.exceptions.RequestException,
    docker.errors.DockerException,
    urllib3.exceptions.HTTPError,
    http.client.HTTPException,
    OSError,
)
_ARGUMENT_ERRORS = (
    docker.errors.InvalidArgument,
    docker.errors.InvalidRepository,
    docker.errors.InvalidVersion,
    docker.errors.NullResource,
)
"""Errors that the client library raises before it calls the engine."""


def engine_error(error: Exception) -> EngineError:
    """Return the EngineError for an exception of the client library."""
    if isinstance(error, docker.errors.ImageNotFound):
        return EngineError(code_of_message(_explain(error)) or "image-missing", _explain(error))
    if isinstance(error, docker.errors.APIError):
        code, text = _code_of(error), _explain(error)
        return EngineError(code, f"{HOW_TO_CLEAN}: {text}" if code == "spoiled" else text)
    if isinstance(error, _ARGUMENT_ERRORS):
        return EngineError("invalid", f"Docker cannot be asked for this: {str(error)[:1000] or type(error).__name__}")
    if isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT):
        return EngineError("failed", f"a disk of this host is full ({error.strerror}): free some space there")
    if isinstance(error, _UNAVAILABLE_ERRORS):
        return EngineError(
            "unavailable", f"Docker does not answer ({_cause(error)}): is it running? `systemctl status docker`"
        )
    return EngineError("failed", f"Docker's client failed: {describe_error(error)}"[:1000])


def pull_error(text: str) -> EngineError:
    """Return the EngineError for what the engine says during a pull."""
    return EngineError(code_of_message(text) or "image-missing", without_ids(text)[:1000])


def without_ids(text: str) -> str:
    """Strip request ids and other varying parts from a message: users compare messages, and each new one is stored."""
    text = text[:MAX_TEXT]
    for pattern, replacement in _VOLATILE_PARTS:
        text = pattern.sub(replacement, text)
    return text


def code_of_message(text: str) -> EngineErrorCode | None:
    """Return the code for a message of the engine, or None if it contains no known phrase."""
    lowered = text.lower()
    if _STALE_TASK.search(lowered) is not None:
        return "spoiled"
    return next((code for words, code in _CODES_BY_PHRASE if words in lowered), None)


def _code_of(error: docker.errors.APIError) -> EngineErrorCode:
    if (code := code_of_message(_explain(error))) is not None:
        return code
    if _explain(error).startswith('exec: "'):
        return "no-program"
    match error.status_code:
        case 404:
            return "not-found"
        case 400:
            return "invalid"
        case _:
            return "failed"


def _explain(error: docker.errors.APIError) -> str:
    text = without_ids(_without_mount_options(str(error.explanation or error))).strip()
    wrapped = _WRAPPERS.match(text)
    return (text if wrapped is None else text[wrapped.end() :].removesuffix(": unknown"))[:1000]


def _without_mount_options(text: str) -> str:
    """Strip the mount options, which may hold a password, from Docker's error; keep the reason that follows them."""
    before, found, rest = text.partition(", data: ")
    _, colon, reason = rest.rpartition(": ")
    return f"{before}: {reason}" if found and colon else before


def _cause(error: BaseException) -> str:
    """Return the original cause: the client wraps `connection refused` several times."""
    while (inner := error.__cause__ or error.__context__) is not None:
        error = inner
    return str(error)[:200] or type(error).__name__
