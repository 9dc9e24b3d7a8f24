"""Parses requests before authentication: method, path, parameters and body."""

import re
from collections.abc import Mapping
from typing import Any
from urllib.parse import parse_qsl, unquote
lazy from compression import zstd

import msgspec

from node.api.definitions import BY_PATH, LINKED_ONLY
from node.api.definitions.stack_specs import MAX_SPEC_BYTES, MAX_SPEC_VALUES
from node.http.server.errors import ApiError
from node.http.server.messages import Request

MAX_JSON_DEPTH = 32
MAX_PARAMS = 256
METHODS = ("GET", "POST", "PUT", "DELETE")

MAX_BODY_VALUES = 20_000
"""Maximum number of values in a JSON body; each is converted and validated before a row's limits apply.

Clients send whole resources back, and a service has its launch configs three times during an upgrade.
"""
MAX_FRACTIONS = 10_000
"""Maximum number of fractions and exponents in a JSON body; such numbers take up to 6 µs each to parse."""
MAX_FORM_BYTES = 64 * 1024

_BRACKETS = bytes.maketrans(b"{}", b"[]")
_OTHERS = bytes(byte for byte in range(256) if byte not in b"[]{}")
_UNSCOPED = ("projectmember", "projectmembers")
"""Types below a project that are read outside of its scope."""

_NO_TYPES = ("scripts",)
"""Names below a scope that are not types."""


class ResourcePath(msgspec.Struct, frozen=True):
    """A parsed path: `[/v1][/projects/SCOPE][/TYPE[/ID[/LINK]]]`, or with `/actions/NAME` in place of the link."""

    version: str | None = None
    scope: str | None = None
    """The id of the project (environment) to which the request is confined, if the path names one."""
    type: str | None = None
    id: str | None = None
    link: str | None = None
    """The name of a relationship of the resource, such as `instances` in `/v1/hosts/1h1/instances`."""
    action: str | None = None
    """The NAME of `/actions/NAME`, an alias of `?action=NAME`: OpenAPI cannot tell operations apart by their query."""


def parse_path(path: str) -> ResourcePath:
    """Split a URL path into its parts; raise ApiError if it does not have the shape of an API path.

    `/v1/projects/ID` is a scope only if it is followed by `scripts` or a known type other than `projectmembers`.
    Otherwise `projects` is the type, and ID the resource id.
    """
    segments = [unquote(segment) for segment in path.removesuffix("/").split("/")[1:]]
    if not segments or segments == [""]:
        return ResourcePath()
    version, *rest = segments
    if version.lower() != "v1":
        if re.fullmatch(r"v[0-9][\w.-]*", version):
            raise ApiError("UnsupportedVersion", "this node serves /v1")
        raise ApiError("Not Found", "the API is at /v1")
    scope = None
    if len(rest) >= 3 and rest[0].lower() in ("projects", "project") and _is_scoped(rest[2]):
        scope, rest = rest[1], rest[2:]
    if len(rest) == 4 and all(rest) and rest[2].lower() == "actions":
        return ResourcePath("v1", scope, rest[0], rest[1], action=rest[3])
    if len(rest) == 3 and all(rest) and rest[1].lower() == "actions":
        return ResourcePath("v1", scope, rest[0], action=rest[2])
    if len(rest) > 3 or not all(rest):
        raise ApiError("Not Found")
    type_, identity, link = (*rest, None, None, None)[:3]
    return ResourcePath("v1", scope, type_, identity, link)


def _is_scoped(name: str) -> bool:
    lowered = name.lower()
    is_known = lowered in BY_PATH or lowered in _NO_TYPES or any(lowered == link.lower() for link in LINKED_ONLY)
    return is_known and lowered not in _UNSCOPED


def parse_params(query: str) -> list[tuple[str, str]]:
    """Return the parameters of a query in order, including empty ones."""
    try:
        return parse_qsl(query, keep_blank_values=True, max_num_fields=MAX_PARAMS) if query else []
    except ValueError:
        raise ApiError("InvalidFormat", f"a query has at most {MAX_PARAMS} parameters", status=400) from None


def method_of(request: Request, params: list[tuple[str, str]]) -> str:
    """Return the effective HTTP method: a query or form field `_method` overrides POST, and HEAD becomes GET."""
    method = request.method
    if method == "POST":
        given = [*params, *(_parse_form(request.body) if _is_form(request) else ())]
        method = next((value.upper() for name, value in given if name == "_method"), method)
    method = "GET" if method == "HEAD" else method
    if method not in METHODS:
        raise ApiError("Method not allowed", f"use one of {', '.join(METHODS)}")
    return method


def parse_body(request: Request, params: list[tuple[str, str]]) -> dict[str, Any]:
    """Parse a JSON or form body, and return its fields merged over the query's `params`.

    An empty body or `null` contributes no fields. Raises ApiError if the body is invalid.
    """
    if _is_form(request):
        return {**_flatten(params), **_flatten(_parse_form(request.body))}
    return {**_flatten(params), **_parse_json(request.body, MAX_BODY_VALUES)}


def parse_spec(request: Request) -> Mapping[str, Any]:
    """Parse the JSON of a stack spec, which is larger than other bodies; run it in a thread. Raises ApiError."""
    body = request.body
    if request.header("content-encoding") == "zstd":
        reader = zstd.ZstdDecompressor(options={zstd.DecompressionParameter.window_log_max: 24})
        try:
            body = reader.decompress(body, MAX_SPEC_BYTES)
        except zstd.ZstdError as error:
            raise ApiError("InvalidBodyContent", f"the body is not Zstandard: {error}") from None
        if not reader.eof:
            raise ApiError("InvalidBodyContent", f"the body is cut off, or has more than {MAX_SPEC_BYTES >> 20} MiB")
    return _parse_json(body, MAX_SPEC_VALUES)


def _is_form(request: Request) -> bool:
    is_form = (request.header("content-type") or "").lower().startswith("application/x-www-form-urlencoded")
    # Plain `curl -d '{…}'` sends JSON with the type of a form; no field name begins with a brace.
    return is_form and not request.body.lstrip().startswith((b"{", b"[")) and request.body.strip() != b"null"


def _parse_form(body: bytes) -> list[tuple[str, str]]:
    if len(body) > MAX_FORM_BYTES:
        raise ApiError("InvalidBodyContent", f"a form has at most {MAX_FORM_BYTES} bytes; send JSON instead")
    return parse_params(body.decode("utf-8", "replace"))


def _flatten(params: list[tuple[str, str]]) -> dict[str, Any]:
    """Return a value for a name that occurs once, and a list for one that occurs several times."""
    found: dict[str, Any] = {}
    for name, value in params:
        if name not in found:
            found[name] = value
        elif isinstance(found[name], list):
            found[name].append(value)
        else:
            found[name] = [found[name], value]
    return found


def _parse_json(body: bytes, max_values: int) -> Mapping[str, Any]:
    if not body.strip():
        return {}
    _check_cost(_without_strings(body), max_values)
    try:
        value = msgspec.json.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise ApiError("InvalidBodyContent", f"the body is not JSON: {error}") from None
    if value is None:
        return {}
    if not isinstance(value, dict):
        raise ApiError("InvalidBodyContent", "the body must be a JSON object")
    return value


def _check_cost(outside: bytes, max_values: int) -> None:
    """Refuse JSON that takes long to parse; `outside` is the body without its strings."""
    if is_deeper(outside, MAX_JSON_DEPTH):
        raise ApiError(
            "InvalidBodyContent",
            f"the JSON is nested deeper than {MAX_JSON_DEPTH} levels, or its brackets do not match",
        )
    if sum(map(outside.count, (b"[", b"{", b","))) > max_values:
        raise ApiError("InvalidBodyContent", f"the JSON has more than {max_values} values")
    words = outside.count(b"true") + outside.count(b"false")  # Their `e` is no exponent.
    if len(outside) - len(outside.translate(None, delete=b".eE")) - words > MAX_FRACTIONS:
        raise ApiError("InvalidBodyContent", f"the JSON has more than {MAX_FRACTIONS} fractions and exponents")


def is_deeper(body: bytes, depth: int) -> bool:
    """Whether a JSON text is nested deeper than `depth`, or has unbalanced brackets. Fast: it is not parsed."""
    brackets = _without_strings(body).translate(_BRACKETS, delete=_OTHERS)
    for _ in range(depth):
        if not brackets:
            return False
        # Each pass removes the innermost brackets.
        brackets = brackets.replace(b"[]", b"")
    return bool(brackets)


def _without_strings(body: bytes) -> bytes:
    """Return JSON without its strings, in linear time for any input."""
    # Remove escaped backslashes first: a quote after one ends the string.
    return b"".join(body.replace(rb"\\", b"").replace(rb"\"", b"").split(b'"')[::2])
