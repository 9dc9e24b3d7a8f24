"""The types of values in compose files: booleans, numbers, sizes, durations, commands, lists and mappings.

Each function converts a Value or raises ComposeError.  Rules: the Compose specification.
"""

import math
import re
from collections.abc import Callable
from decimal import Decimal
from typing import Any

from node.compose.document import Value

MAX_JSON_DEPTH = 24
"""Maximum nesting depth of the lists and mappings that `json_value` converts."""
MAX_COMMAND = 64 * 1024
"""Maximum length of a command given as one string, in characters."""

_BOOLEANS = dict.fromkeys(("true", "yes", "on", "y"), True) | dict.fromkeys(("false", "no", "off", "n"), False)
_INTEGER = re.compile(r"[-+]?[0-9]{1,18}\Z")
_AMOUNT = r"(?:[0-9]{1,18}+(?:\.[0-9]{0,9}+)?|\.[0-9]{1,9}+)"
_NUMBER = re.compile(rf"{_AMOUNT}\Z")
_SIZE = re.compile(rf"({_AMOUNT}) ?(?:([kmgt])i?)?b?\Z")
_SPAN = re.compile(rf"({_AMOUNT})(ns|us|ms|s|m|h|d|w)")
_NANOSECONDS = {"ns": 1, "us": 10**3, "ms": 10**6, "s": 10**9, "m": 60 * 10**9, "h": 3600 * 10**9}
_NANOSECONDS |= {"d": 24 * _NANOSECONDS["h"], "w": 7 * 24 * _NANOSECONDS["h"]}
_PIECE = re.compile(
    r"""(?P<gap>[ \t\r\n]+)|(?P<joint>\\\n)|\\(?P<escaped>.)|'(?P<single>[^']*)'|"(?P<double>(?:[^"\\]|\\.)*)"|"""
    r"""(?P<plain>[^ \t\r\n'"\\]+)|(?P<open>.)""",
    re.DOTALL,
)
_ESCAPED_IN_QUOTES = re.compile(r"""\\([$`"\\\n])""")
_JSON_NUMBER = re.compile(r"-?(?:0|[1-9][0-9]{0,18})(\.[0-9]{1,30}(?:e[-+][0-9]{1,3})?)?\Z")


def text(value: Value) -> str:
    """Return a scalar as a string, with its variables replaced."""
    return value.text()


def texts(value: Value) -> tuple[str, ...]:
    """Return the strings of a list or of a single scalar, without empty strings and duplicates."""
    return tuple(dict.fromkeys(filter(None, map(text, value.items()))))


def boolean(value: Value) -> bool:
    found = _BOOLEANS.get(_word(value))
    if found is None:
        raise value.expected("true or false")
    return found


def integer(value: Value) -> int:
    if not _INTEGER.match(_word(value)):
        raise value.expected("a whole number")
    return int(_word(value))


def thousandths(value: Value) -> int:
    """Parse a decimal number, such as a CPU count, into thousandths, rounded up: `0.5` gives 500."""
    if not _NUMBER.match(_word(value)) or Decimal(_word(value)) > 10**6:
        raise value.expected("a number such as 0.5")
    return math.ceil(Decimal(_word(value)) * 1000)


def size(value: Value) -> int:
    """Parse a size such as `512m` into bytes; -1 means unlimited."""
    if _word(value) == "-1":
        return -1
    match = _SIZE.match(_word(value))
    if match is None:
        raise value.expected("a size such as 512m or 2gb")
    return _bounded(value, Decimal(match[1]) * 1024 ** " kmgt".index(match[2] or " "))


def milliseconds(value: Value) -> int:
    """Parse a duration such as `1m30s` into milliseconds, rounded up."""
    word = _word(value)
    if word != "0" and (not 0 < len(word) < 60 or _SPAN.sub("", word)):
        raise value.expected("a duration such as 10s or 1m30s")
    spans = (Decimal(amount) * _NANOSECONDS[unit] for amount, unit in _SPAN.findall(word))
    return _bounded(value, sum(spans, Decimal()) / 10**6)


def seconds(value: Value) -> int:
    """Parse a duration such as `1m30s` into seconds, rounded up."""
    return -(-milliseconds(value) // 1000)


def microseconds(value: Value) -> int:
    """Parse a duration into microseconds; a plain integer already has that unit."""
    return integer(value) if _INTEGER.match(_word(value)) else _bounded(value, Decimal(milliseconds(value) * 1000))


def _bounded(value: Value, amount: Decimal) -> int:
    if amount >= 10**18:
        raise value.expected("a smaller amount")
    return math.ceil(amount)


def file_mode(value: Value) -> int:
    """Return permission bits: `0440` and `"440"` are octal, `288` is decimal."""
    word = _word(value)
    is_decimal = value.is_plain and word == value.content and not word.startswith("0")
    try:
        mode = int(word[:20], 10 if is_decimal else 8)
    except ValueError:
        mode = -1
    if not 0 <= mode <= 0o7777:
        raise value.expected("a mode such as 0440")
    return mode


def one_of(*choices: str) -> Callable[[Value], str]:
    """Return a parser that returns a scalar's text if it is one of `choices`, and raises ComposeError otherwise."""

    def choose(value: Value) -> str:
        if not isinstance(value.content, str) or value.text() not in choices:
            raise value.expected(" or ".join(choices))
        return choices[choices.index(value.text())]  # msgspec knows a default by its identity.

    return choose


def _word(value: Value) -> str:
    return value.text().strip().lower() if isinstance(value.content, str) else ""


def words(value: Value) -> tuple[str, ...]:
    """Parse a command into its arguments. A YAML list is used as it is; a string is split as a shell would."""
    if not isinstance(value.content, str):
        return tuple(map(text, value.items()))
    if len(value.text()) > MAX_COMMAND:
        raise value.error(f"expected at most {MAX_COMMAND} characters")
    # POSIX, "Quoting".  shlex keeps the backslash of "\$", and makes a word of one at the end of a line.
    found: list[list[str]] = [[]]
    for piece in _PIECE.finditer(value.text()):
        match piece.lastgroup:
            case "open":
                raise value.error("expected a closing quote, or a character behind the last backslash")
            case "gap":
                found.append([])
            case "double":
                found[-1].append(_ESCAPED_IN_QUOTES.sub(lambda each: each[1].strip("\n"), piece["double"]))
            case "escaped" | "single" | "plain" as kind:
                found[-1].append(piece[kind])
    return tuple("".join(each) for each in found if each)


def pairs(value: Value) -> dict[str, Value]:
    """Parse a mapping, or a list of `NAME=VALUE` items, into Values by name. A bare `NAME` gets a null Value."""
    if isinstance(value.content, str) and value.text():
        value.tolerate(value.error("expected a list or a mapping, got one text"), "it is a list of one")
    if isinstance(value.content, dict):
        return value.content
    found = {}
    for each in value.items():
        if not isinstance(each.content, str):
            each.tolerate(each.expected("NAME=VALUE or a name, in quotes if a space follows a colon"))
            continue
        name, equals, rest = each.text().partition("=")
        if name or equals:
            found[name] = each.holding(rest if equals else None)
    return found


def mapping(value: Value) -> dict[str, str]:
    """Parse like `pairs`, but convert each value to a string. Null becomes the empty string."""
    return {name: "" if each.content is None else scalar(each) for name, each in pairs(value).items()}


def scalar(value: Value) -> str:
    """Return a scalar like `text`, but with an unquoted `True` or `False` in lower case, as Docker Compose does.

    Unlike in Docker Compose, a number stays as it is written.
    """
    is_boolean = value.is_plain and not value.is_expanded and value.content in ("True", "TRUE", "False", "FALSE")
    return value.text().lower() if is_boolean else value.text()


def is_reformatted_number(value: Value) -> bool:
    """Return whether Docker Compose reads a value as a number that it prints in another way, as `1.10` or `022`."""
    text = value.content if value.is_plain and not (value.is_expanded or value.source.is_legacy) else None
    return isinstance(text, str) and bool(re.fullmatch(r"-?(\d+\.\d*0|0\d+|0x[0-9a-fA-F]+)", text))


def json_value(value: Value, depth: int = 0) -> Any:
    """Convert a value recursively to dicts, lists, strings, numbers, booleans and None.

    A scalar that is quoted or contains a variable stays a string. `depth` is the current recursion depth.
    """
    if depth > MAX_JSON_DEPTH:
        raise value.error(f"values are nested deeper than {MAX_JSON_DEPTH} levels")
    match value.content:
        case None:
            return None
        case list() as items:
            return [json_value(each, depth + 1) for each in items]
        case dict() as entries:
            return {name: json_value(each, depth + 1) for name, each in entries.items()}
        case str() as word if value.is_plain and word.lower() in _BOOLEANS:
            return _BOOLEANS[word.lower()]
        case str() as word if value.is_plain and (number := _JSON_NUMBER.match(word)):
            if number[1]:
                return float(word) if math.isfinite(float(word)) else word
            return int(word) if -(2**63) <= int(word) < 2**63 else word
    return value.text()
