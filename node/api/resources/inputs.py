"""Validates a request body against the fields of an API resource type, converts values and adds defaults.

Unknown fields are dropped. Conversions are as lenient as those of Rancher, whose API this is: numbers may be text, and
a single value may stand for an array. A reference such as `1s3` becomes the numeric id of a row in the cluster state.
"""

import math
import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Literal

from node.api.calls.call import Call
from node.api.calls.times import parse_date
from node.api.definitions import BY_ID
from node.api.definitions.definition import Definition, Field, Input
from node.api.definitions.rights import ADMIN_ROLES
from node.http.server.errors import ApiError, errors_named
from node.state.rules.bounds import MAX_VALUES

Mode = Literal["create", "update"]

MAX_ITEMS = MAX_VALUES
"""Maximum entries in one array or map. No row can hold more, and checking here lets the error name the field."""
MAX_TEXT = 64 * 1024
"""Maximum characters in a text field that has no limit of its own."""
MAX_KEY = 1024
"""The longest key in a map, such as a label or an environment variable."""
LATEST_MS = 253_402_300_799_000
"""The latest accepted date, in milliseconds since the epoch: the end of the year 9999."""
_INT = re.compile(r"-?[0-9]{1,18}\Z")
_WRAPPED = re.compile(r"(array|map|reference)\[(.*)\]\Z")


def read_input(definition: Definition, data: Mapping[str, Any], mode: Mode, call: Call) -> Input:
    """Return the fields of `data` that the caller may set, or raise ApiError for the first invalid one.

    Only in the mode `create` are defaults added and required fields enforced.  Nested objects are always read in
    that mode, even in an update.
    """
    if definition.is_strict and (unknown := data.keys() - definition.fields.keys() - {"type"}):
        name = min(unknown)[:60]
        raise ApiError("InvalidOption", f"expected one of {', '.join(definition.fields)}, got {name!a}", field=name)
    wanted: Input = {}
    for name, spec in definition.fields.items():
        if not may_set(spec, mode, call.role):
            continue
        if name in data:
            _read_field(name, spec, None if _is_unnamed(name, spec, data[name], mode) else data[name], wanted, call)
        if mode == "create" and name not in wanted and spec.default is not None:
            wanted[name] = spec.default
        if mode == "create" and spec.required and wanted.get(name) is None:
            raise ApiError("MissingRequired", f"{name} is needed", field=name)
    return wanted


def _is_unnamed(name: str, spec: Field, value: Any, mode: Mode) -> bool:
    """Whether a form has sent an empty name where none is needed."""
    return name == "name" and value == "" and mode == "create" and spec.nullable and not spec.required


def may_set(spec: Field, mode: Mode, role: str) -> bool:
    """Return whether a caller with `role` may set the field `spec` when creating or updating a resource (`mode`)."""
    if mode == "update":
        return spec.update
    return spec.create and (role in ADMIN_ROLES or not spec.admin_create)


def _read_field(name: str, spec: Field, value: Any, wanted: Input, call: Call) -> None:
    if value is None and spec.default is not None and not spec.nullable:
        return  # Clients send null for what they do not set: a new resource gets the default, an existing one keeps it.
    if value is None:
        if not spec.nullable:
            raise ApiError("NotNullable", f"{name} cannot be null", field=name)
        wanted[name] = None
    elif spec.later is None:
        wanted[name] = convert(spec.type, value, name, spec, call)
    elif value not in (spec.default, "", [], {}, False):
        raise ApiError("InvalidOption", f"{name}: {spec.later}", field=name)


def convert(type_: str, value: Any, name: str, spec: Field, call: Call) -> Any:
    """Convert `value` to an API type such as `int` or `array[string]`, or raise ApiError.

    `name` is the field's name for error messages, and `spec` has its limits. `call`, the request's context, is needed
    to resolve references.
    """
    if match := _WRAPPED.match(type_):
        return _convert_wrapped(match[1], match[2], value, name, spec, call)
    if type_ in _SCALARS:
        return _SCALARS[type_](value, name, spec)
    definition = BY_ID.get(type_)
    if definition is None or not isinstance(value, Mapping):
        raise _invalid_type(name, f"an object of type {type_}", value)
    with errors_named(value.get("name")):
        return read_input(definition, value, "create", call)


def _convert_wrapped(wrapper: str, inner: str, value: Any, name: str, spec: Field, call: Call) -> Any:
    if wrapper == "reference":
        return _to_reference(inner, value, name, call)
    if wrapper == "array":
        items = value if isinstance(value, list) else [value]
        _check_size(items, name, spec.max_items or MAX_ITEMS)
        return [convert(inner, item, name, spec, call) for item in items]
    if not isinstance(value, Mapping):
        raise _invalid_type(name, "an object", value)
    _check_size(value, name)
    if any(len(key) > MAX_KEY for key in value):
        raise ApiError("MaxLengthExceeded", f"a name in {name} has more than {MAX_KEY} characters", field=name)
    if inner == "json":
        return _to_json(value, name, spec)
    return {key: convert(inner, "" if item is None else item, name, spec, call) for key, item in value.items()}


def _to_reference(target: str, value: Any, name: str, call: Call) -> int:
    for kind in ("project", "account") if target == "account" else (target,):
        definition = BY_ID.get(kind)
        if definition is None or definition.find is None or not isinstance(value, str):
            continue
        row = definition.find(call, value)
        if row is not None and definition.may_see(call, row) and row.removed is None:
            return int(row.id)
    raise ApiError("InvalidReference", f"{name}: there is no {target} {str(value)[:40]}", field=name)


def _to_text(value: Any, name: str, spec: Field) -> str:
    if isinstance(value, bool):
        value = "true" if value else "false"
    elif isinstance(value, int | float):
        value = str(value)
    if not isinstance(value, str):
        raise _invalid_type(name, "text", value)
    longest = spec.max_length or MAX_TEXT
    if len(value) > longest:
        raise ApiError("MaxLengthExceeded", f"{name} has more than {longest} characters", field=name)
    if spec.min_length is not None and len(value) < spec.min_length:
        raise ApiError("MinLengthExceeded", f"{name} needs at least {spec.min_length} characters", field=name)
    if "\0" in value or (spec.valid_chars and not _pattern(spec.valid_chars).match(value)):
        allowed = spec.valid_chars or "text without NUL characters"
        raise ApiError("InvalidCharacters", f"{name} may hold {allowed}", field=name)
    return value


@lru_cache(maxsize=64)
def _pattern(valid_chars: str) -> re.Pattern[str]:
    return re.compile(f"[{valid_chars}]*\\Z")


def _to_int(value: Any, name: str, spec: Field) -> int:
    is_digits = isinstance(value, str) and _INT.match(value) is not None
    is_whole = isinstance(value, float) and value.is_integer() and abs(value) < 2**53
    if is_digits or is_whole:
        value = int(value)
    if isinstance(value, bool) or not isinstance(value, int) or not -(2**63) <= value < 2**63:
        raise _invalid_value(name, "a whole number", value)
    if spec.min is not None and value < spec.min:
        raise ApiError("MinLimitExceeded", f"{name} is at least {spec.min}", field=name)
    if spec.max is not None and value > spec.max:
        raise ApiError("MaxLimitExceeded", f"{name} is at most {spec.max}", field=name)
    return value


def _to_boolean(value: Any, name: str, spec: Field) -> bool:
    if isinstance(value, str):
        value = {"true": True, "false": False}.get(value.lower(), value)
    if not isinstance(value, bool):
        raise _invalid_value(name, "true or false", value)
    return value


def _to_option(value: Any, name: str, spec: Field) -> str:
    if value not in spec.options:
        raise ApiError("InvalidOption", f"{name} is one of {', '.join(spec.options)}", field=name)
    return str(value)


def _to_json(value: Any, name: str, spec: Field) -> Any:
    """Refuse numbers that cannot be replicated; the depth was checked when the body was parsed."""
    waiting = [value]
    while waiting:
        match waiting.pop():
            case Mapping() as inner:
                waiting.extend(inner.values())
            case list() as inner:
                waiting.extend(inner)
            case bool() | None | str():
                pass
            case int() as number if -(2**63) <= number < 2**63:
                pass
            case float() as number if math.isfinite(number):
                pass
            case other:
                raise _invalid_value(name, "numbers of at most 64 bits", other)
    return value


def _to_date(value: Any, name: str, spec: Field) -> int:
    """Convert a time to milliseconds since the epoch, from a number or from `2016-04-12T08:00:00Z`."""
    moment = parse_date(value)
    if moment is None or not 0 <= moment <= LATEST_MS:
        raise ApiError("InvalidDateFormat", f"{name}: expected a time such as 2016-04-12T08:00:00Z", field=name)
    return moment


_SCALARS = {
    "date": _to_date,
    "string": _to_text,
    "password": _to_text,
    "int": _to_int,
    "boolean": _to_boolean,
    "enum": _to_option,
    "json": _to_json,
}


def _check_size(items: Any, name: str, most: int = MAX_ITEMS) -> None:
    if len(items) > most:
        raise ApiError("MaxLimitExceeded", f"{name} has more than {most} entries", field=name)


def _invalid_value(name: str, expected: str, value: Any) -> ApiError:
    return ApiError("InvalidFormat", f"{name}: expected {expected}, got {str(value)[:60]!r}", field=name)


def _invalid_type(name: str, expected: str, value: Any) -> ApiError:
    """Return an error that omits the value: a malformed password must not reach a log."""
    kind = "an object" if isinstance(value, Mapping) else "a list" if isinstance(value, list) else "a single value"
    return ApiError("InvalidFormat", f"{name}: expected {expected}, got {kind}", field=name)
