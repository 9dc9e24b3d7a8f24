"""Redacts secrets from request and response bodies before they enter the audit log.

It hides passwords, secrets that are shown once, fields in which users write secrets, fields with sensitive names, and
the values of free-form maps except labels.  In doubt a value is hidden: a secret that was removed from a service would
otherwise remain readable in the audit log.
"""

import re
from collections.abc import Mapping, Sequence
from functools import cache
from itertools import islice
from typing import Any

import msgspec

from node.api.definitions import BY_ID
from node.api.definitions.definition import Field

HIDDEN = "(hidden)"
ELLIPSIS = "…"
MAX_KEPT = 64
"""Most entries of a list or map that the audit log keeps.

`to_bounded_json` uses the same number as the length, in characters, to which it cuts long texts.
"""
MAX_CHARS = 1024
"""Most characters of a text that the audit log keeps; a longer text is probably a file or a key, and is hidden."""

_SENSITIVE_NAME = re.compile(r"pass|pwd|secret|token|credential|private|auth|jwt|cookie|key\Z", re.IGNORECASE)
_WRAPPED = re.compile(r"(?:array|map)\[(.+)\]\Z")
_WORD = re.compile(r"\S+")
_SECRETS = (
    re.compile(r"(\b(?:basic|bearer)\s)\s*\S+", re.IGNORECASE),
    re.compile(
        r"((?:pass|pwd|secret|token|credential|auth|key)[\w.-]{0,40}+[\"']?\s?[=:]\s?)(?:\"[^\"]*+\"|'[^']*+'|\S+)",
        re.IGNORECASE,
    ),
)
"""Text that precedes a secret, and the secret."""
_SUSPICIOUS = re.compile(r"://|basic|bearer|pass|pwd|secret|token|credential|auth|key", re.IGNORECASE)


def is_sensitive_name(name: str) -> bool:
    """Whether a field of this name probably contains a secret."""
    return _SENSITIVE_NAME.search(name) is not None


class _Rule(msgspec.Struct, frozen=True):
    """What to keep of one field."""

    is_hidden: bool
    inner: str | None
    """The type of the objects in it."""
    shows: bool
    """Whether to keep the values of a map, too."""
    is_free: bool
    """Whether it is free text, and not an option, a date or an id."""
    is_map: bool


@cache
def _rules(type_id: str) -> Mapping[str, _Rule]:
    """Return the rules for a type's fields; cached, since each change needs them twice."""
    return {name: _rule(name, spec) for name, spec in BY_ID[type_id].fields.items()}


def _rule(name: str, spec: Field) -> _Rule:
    wrapped = _WRAPPED.match(spec.type)
    inner = wrapped[1] if wrapped else spec.type
    is_sensitive_text = spec.type in ("string", "array[string]") and is_sensitive_name(name)
    is_hidden = spec.type == "password" or spec.is_once or spec.is_private or is_sensitive_text
    is_free = not inner.startswith(("enum", "date", "reference["))
    return _Rule(is_hidden, inner if inner in BY_ID else None, name == "labels", is_free, spec.type.startswith("map["))


def without_secrets(type_id: str, body: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy of `body` with secrets replaced by HIDDEN, and without empty or unknown fields.

    `type_id` names the body's API resource type, such as `service`.
    """
    rules = _rules(type_id)
    return {name: _redact(rules[name], value) for name, value in body.items() if name in rules and _is_set(value)}


def _is_set(value: Any) -> bool:
    return bool(value) or value is False or value == 0


def _redact(rule: _Rule, value: Any) -> Any:
    if rule.is_hidden:
        return HIDDEN
    match value:
        case str():
            return _scrub(value) if rule.is_free or len(value) > MAX_KEPT else value
        case Mapping() if rule.inner is not None and rule.is_map:
            items = _redact_list(list(islice(value.values(), MAX_KEPT)), rule.inner)
            return {name[:MAX_CHARS]: item for name, item in zip(value, items, strict=False)}
        case Mapping() if rule.inner is not None:
            return without_secrets(rule.inner, value)
        case Mapping():
            return _redact_map(value, shows_values=rule.shows)
        case list():
            return _redact_list(value, rule.inner)
    return value


def _redact_map(items: Mapping[str, Any], *, shows_values: bool) -> dict[str, Any]:
    """Keep all names, but values only where they are meant to be seen."""
    return {
        name[:MAX_CHARS]: _scrub(value)
        if shows_values and isinstance(value, str) and not is_sensitive_name(name)
        else HIDDEN
        for name, value in islice(items.items(), MAX_KEPT)
    }


def _redact_list(items: Sequence[Any], inner: str | None) -> list[Any]:
    redacted: list[Any] = []
    for item in items[:MAX_KEPT]:
        match item:
            case str():
                redacted.append(_scrub(item))
            case Mapping() if inner is not None:
                redacted.append(without_secrets(inner, item))
            case int() | float():
                redacted.append(item)
            case _:
                redacted.append(HIDDEN)
    return redacted if len(items) <= MAX_KEPT else [*redacted, ELLIPSIS]


def _scrub(text: str) -> str:
    """Return a line of text with probable secrets hidden."""
    if len(text) > MAX_CHARS or "\n" in text.strip():
        return HIDDEN
    if _SUSPICIOUS.search(text) is None:
        return text
    text = _WORD.sub(_without_login, text)
    for pattern in _SECRETS:
        text = pattern.sub(rf"\1{HIDDEN}", text)
    return text


def _without_login(match: re.Match[str]) -> str:
    """Hide user and password in a URL, which end at its last `@`."""
    word = match[0]
    begin, end = word.find("://") + 3, word.rfind("@")
    return f"{word[:begin]}{HIDDEN}{word[end:]}" if 3 <= begin < end else word


def to_bounded_json(body: Mapping[str, Any], max_bytes: int) -> str:
    """Return JSON of at most `max_bytes` bytes: cut long texts first, then leave out the longest fields."""
    text = msgspec.json.encode(body)
    if len(text) <= max_bytes:
        return text.decode()
    parts = {name: msgspec.json.encode(_truncate(value)) for name, value in body.items()}
    room = max_bytes - len(f'"{ELLIPSIS}":"{ELLIPSIS}"'.encode()) - 2
    for name in sorted(parts, key=lambda name: len(parts[name]), reverse=True):
        if sum(len(msgspec.json.encode(name)) + len(part) + 2 for name, part in parts.items()) <= room:
            break
        del parts[name]
    return msgspec.json.encode(
        {**{name: msgspec.Raw(part) for name, part in parts.items()}, ELLIPSIS: ELLIPSIS}
    ).decode()


def _truncate(value: Any) -> Any:
    match value:
        case str() if len(value) > MAX_KEPT:
            return value[:MAX_KEPT] + ELLIPSIS
        case Mapping():
            return {name: _truncate(each) for name, each in value.items()}
        case list():
            return [_truncate(each) for each in value]
    return value
