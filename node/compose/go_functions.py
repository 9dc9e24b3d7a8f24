"""The functions of Go templates: Go's own, and those of the library Sprig that templates of Rancher 1.6 use.

Each raises ValueError or ZeroDivisionError for arguments that it cannot take.
"""

import json
import math
import operator
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any

MAX_TEXT = 1 << 20
"""Size limit, in characters, for the text that a template generates."""
MAX_ITEMS = 10_000
"""Maximum length of the lists that `until` and `untilStep` generate."""

_VERB = re.compile(r"%(-?0?[0-9]{0,2})(?:\.([0-9]{1,4}))?(.?)", re.DOTALL)


def to_text(value: object) -> str:
    """Return a value as Go prints it."""
    if isinstance(value, list):
        return f"[{_join(' ', value)}]"
    if isinstance(value, Mapping):
        raise ValueError("expected one value, such as .Values.NAME")
    return str(value).lower() if isinstance(value, bool) else str(value)


def _to_number(value: object) -> int:
    """Convert a value to an integer; as in Sprig, anything non-numeric is 0."""
    return int(text) if re.fullmatch(r"[-+]?[0-9]{1,18}", text := to_text(value)) else 0


def _to_list(value: object) -> list[object]:
    return value if isinstance(value, list) else [value]


def _join(between: str, items: Sequence[object]) -> str:
    texts = [to_text(each) for each in items]
    if len(between) * len(texts) > MAX_TEXT:
        raise ValueError(f"the text has more than {MAX_TEXT} characters")
    return between.join(texts)


def _split(at: str, text: str) -> list[str]:
    return text.split(at) if at else list(text)


def _indent(width: int, text: str) -> str:
    return " " * min(width, 200) + _join("\n" + " " * min(width, 200), text.split("\n"))


def _count(start: int, stop: int, step: int) -> list[int]:
    if len(range(start, stop, step)) > MAX_ITEMS:
        raise ValueError(f"expected at most {MAX_ITEMS} numbers")
    return list(range(start, stop, step))


def _printf(form: str, *arguments: object) -> str:
    left = list(reversed(arguments))

    def fill(verb: re.Match[str]) -> str:
        if verb[3] == "%":
            return "%"
        if verb[3] not in ("s", "v", "d", "t", "q") or not left:
            raise ValueError("expected %s, %v, %d, %t or %q, and an argument for each")
        value = left.pop()
        text = _quote(value) if verb[3] == "q" else to_text(value)[: int(verb[2]) if verb[2] else None]
        width = int(verb[1].lstrip("-") or 0)
        return text.ljust(width) if verb[1][:1] == "-" else text.rjust(width, "0" if verb[1][:1] == "0" else " ")

    return _VERB.sub(fill, form)


def _quote(value: object) -> str:
    return json.dumps(to_text(value), ensure_ascii=False)


def _index(items: object, key: object) -> object:
    if isinstance(items, Mapping):
        return items.get(to_text(key), "")
    if not 0 <= _to_number(key) < len(_to_list(items)):
        raise ValueError(f"there is no item {_to_number(key)}")
    return _to_list(items)[_to_number(key)]


def _ordered(compare: Callable[[Any, Any], bool]) -> Callable[[object, object], bool]:
    def ordered(one: object, other: object) -> bool:
        convert: Callable[[object], object] = to_text if isinstance(one, str) and isinstance(other, str) else _to_number
        return compare(convert(one), convert(other))

    return ordered


FUNCTIONS: Mapping[str, tuple[str, Callable[..., object]]] = {
    "and": ("a*", lambda *all_: next((each for each in all_ if not each), all_[-1])),
    "or": ("a*", lambda *all_: next((each for each in all_ if each), all_[-1])),
    **dict.fromkeys(("not", "empty"), ("a", operator.not_)),
    "eq": ("tt*", lambda one, *others: one in others),
    "ne": ("tt", operator.ne),
    **{name: ("aa", _ordered(getattr(operator, name))) for name in ("lt", "le", "gt", "ge")},
    "default": ("aa", lambda default, value: value or default),
    "ternary": ("aaa", lambda yes, no, condition: yes if condition else no),
    "len": ("a", lambda value: len(value if isinstance(value, list | dict) else to_text(value))),
    "index": ("aa", _index),
    "list": ("a*", lambda *items: [to_text(each) for each in items]),
    "print": ("t*", lambda *texts: "".join(texts)),
    "printf": ("t*", _printf),
    "toString": ("t", str),
    "quote": ("t", _quote),
    "squote": ("t", "'{}'".format),
    "contains": ("tt", lambda part, text: part in text),
    "hasPrefix": ("tt", lambda part, text: text.startswith(part)),
    "hasSuffix": ("tt", lambda part, text: text.endswith(part)),
    "lower": ("t", str.lower),
    "upper": ("t", str.upper),
    "trim": ("t", str.strip),
    "trimAll": ("tt", lambda characters, text: text.strip(characters[:100])),
    "trimPrefix": ("tt", lambda part, text: text.removeprefix(part)),
    "trimSuffix": ("tt", lambda part, text: text.removesuffix(part)),
    "trunc": ("nt", lambda length, text: text[:length]),
    "substr": ("nnt", lambda start, stop, text: text[max(start, 0) : None if stop < 0 else stop]),
    "replace": ("ttt", lambda old, new, text: _join(new, _split(old, text))),
    "indent": ("nt", _indent),
    "nindent": ("nt", lambda width, text: "\n" + _indent(width, text)),
    "join": ("ta", lambda between, items: _join(between, _to_list(items))),
    "split": ("tt", lambda at, text: {f"_{number}": each for number, each in enumerate(_split(at, text))}),
    "splitList": ("tt", _split),
    "splitPreserveQuotes": ("t", re.compile(r'(?:[^\s"]|"[^"]*+"?)++').findall),
    **dict.fromkeys(("atoi", "int", "int64"), ("n", int)),
    "until": ("n", lambda stop: _count(0, stop, 1 if stop > 0 else -1)),
    "untilStep": ("nnn", _count),
    "add": ("n*", lambda *numbers: sum(numbers)),
    "add1": ("n", lambda number: number + 1),
    "sub": ("nn", operator.sub),
    "mul": ("nn", operator.mul),
    "div": ("nn", lambda one, other: math.trunc(one / other)),
    "mod": ("nn", operator.mod),
    "max": ("nn*", max),
    "min": ("nn*", min),
}
"""The (signature, implementation) of each template function, by name.

A signature has one letter per argument: `t` for text, `n` for a number, `a` for any value. A final `*` allows more
arguments of the last type.
"""
_CONVERTERS: Mapping[str, Callable[[object], object]] = {"t": to_text, "n": _to_number, "a": lambda value: value}


def call(name: str, arguments: Sequence[object]) -> object:
    """Call a template function, after checking and converting its arguments."""
    signature, function = FUNCTIONS[name]
    kinds = signature.rstrip("*")
    if len(arguments) < len(kinds) or (len(arguments) > len(kinds) and kinds == signature):
        raise ValueError(f"{name} takes {'' if kinds == signature else 'at least '}{len(kinds)} arguments")
    kinds = kinds.ljust(len(arguments), kinds[-1])
    return function(*(_CONVERTERS[kind](each) for kind, each in zip(kinds, arguments, strict=True)))
