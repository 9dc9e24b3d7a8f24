"""Validation of health checks, and the request and accepted responses of an HTTP check."""

import re
from collections.abc import Mapping
from typing import Literal

import msgspec

from node.model import LaunchConfig, RefusedError
from node.model.casing import lowercase
from node.state.resources.ports import LAST_PORT

MAX_REQUEST = 1024
"""Maximum length of a health check's `request_line`, including any headers, in characters."""
_DAY = 24 * 3600 * 1000
_METHOD = re.compile(r"[A-Za-z]{1,20}\Z")
_PRINTABLE = re.compile(r"[ -~]*\Z")
_LIMITS: Mapping[str, tuple[str, int, int]] = {
    "port": ("port", 1, LAST_PORT),
    "interval": ("interval", 500, _DAY),
    "response_timeout": ("responseTimeout", 1, 60_000),
    "healthy_threshold": ("healthyThreshold", 1, 1000),
    "unhealthy_threshold": ("unhealthyThreshold", 1, 1000),
    "initializing_timeout": ("initializingTimeout", 1, _DAY),
    "reinitializing_timeout": ("reinitializingTimeout", 1, _DAY),
}
"""Maps each field to its API name, minimum and maximum. Times are in milliseconds."""


def check_health_check(launch: LaunchConfig) -> None:
    """Raise RefusedError if the health check has a value out of range or an invalid request line.

    A check is also refused in a network mode in which other hosts cannot reach the container.
    """
    check = launch.health_check
    if check is None:
        return
    for field, (name, least, most) in _LIMITS.items():
        value = getattr(check, field)
        if value is not None and not least <= value <= most:
            code = "MinLimitExceeded" if value < least else "MaxLimitExceeded"
            raise RefusedError(code, f"{name} of a health check is from {least} to {most}, got {value}", "healthCheck")
    if check.request_line and (len(check.request_line) > MAX_REQUEST or read_request_line(check.request_line) is None):
        message = f"expected a requestLine such as GET /ping HTTP/1.0, got {check.request_line[:80]!a}"
        raise RefusedError("InvalidFormat", message, "healthCheck")
    if launch.network_mode not in ("managed", "host"):
        message = f"other hosts cannot reach a container in the network mode {launch.network_mode}: use managed or host"
        raise RefusedError("InvalidOption", message, "healthCheck")


def _normalize_request_line(line: str) -> str:
    """Add the default method to a request line, and replace its line breaks with backslash escapes."""
    line = line.replace("\r\n", "\n").replace("\n", "\\r\\n")
    return f"GET {line}" if line.lstrip('" ').startswith("/") else line


class HealthRequest(msgspec.Struct, frozen=True):
    """What an HTTP check sends."""

    method: str
    path: str
    version: Literal["HTTP/1.0", "HTTP/1.1"] = "HTTP/1.0"
    headers: tuple[str, ...] = ()
    """Complete header lines, each `Name: value`."""

    def encode(self, host: str) -> bytes:
        """Return the request as bytes. `host` is sent as the Host header, unless `headers` has one."""
        has_host = any(lowercase(each).startswith("host:") for each in self.headers)
        lines = (f"{self.method} {self.path} {self.version}", *(() if has_host else (f"Host: {host}",)), *self.headers)
        return "".join(f"{line}\r\n" for line in (*lines, "Connection: close", "")).encode()


def read_request_line(text: str) -> HealthRequest | None:
    """Parse a health check's request line in HAProxy's syntax; return None if it is invalid.

    Examples are `/ping`, `GET /ping` and `GET "/ping" "HTTP/1.0"`. Headers may follow the HTTP version, each after a
    line break or a literal `\\r\\n`. A backslash escapes a space.
    """
    text = _normalize_request_line(text)
    request, *headers = text.replace("\\ ", "\0").split("\\r\\n")
    words = [word.strip('"') for word in request.split()]
    if not 2 <= len(words) <= 3 or not _METHOD.match(words[0]) or not words[1].startswith(("/", "*")):
        return None
    version = words[2] if len(words) == 3 else "HTTP/1.0"
    header_lines = tuple(each.strip('" ').replace("\0", " ") for each in headers)
    if not _PRINTABLE.match(text) or any(":" not in each for each in header_lines if each):
        return None
    if version not in ("HTTP/1.0", "HTTP/1.1"):
        return None
    plain = words[1].replace("\0", "%20")
    return HealthRequest(
        words[0].upper(), plain, "HTTP/1.1" if version == "HTTP/1.1" else "HTTP/1.0", tuple(filter(None, header_lines))
    )


def status_line_error(line: bytes) -> str | None:
    """Return the error message for an HTTP status line, or None if the status is 2xx or 3xx."""
    words = line.split()
    if len(words) < 2 or not words[0].startswith(b"HTTP/") or not words[1].isdigit():
        return "no HTTP answer"
    return None if words[1][:1] in (b"2", b"3") and len(words[1]) == 3 else f"answers {words[1][:3].decode()}"
