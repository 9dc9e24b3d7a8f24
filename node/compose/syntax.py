"""Parses and renders YAML; the only module that uses PyYAML.

Compose files are parsed with PyYAML's event API, because its loaders drop source positions, keep the last of duplicate
keys, guess types, and overflow the C stack on deep nesting.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

import msgspec
import yaml

from node.compose.document import CHARACTERS_PER_VALUE, ComposeError, SourceFile, Value, decode, error_at_byte

MAX_DEPTH = 48
"""Maximum nesting depth of lists and mappings in a compose file."""
RESET, OVERRIDE = "!reset", "!override"
"""YAML tags with which a later compose file removes (RESET) or replaces (OVERRIDE) a value of an earlier file."""

_STANDARD = "tag:yaml.org,2002:"
_TAGS = {None, "!", RESET, OVERRIDE} | {
    _STANDARD + each for each in ("str", "int", "bool", "float", "null", "map", "seq", "merge")
}
_NULLS = frozenset({"", "~", "null", "Null", "NULL"})
_WORD = re.compile(r"-{0,2}[A-Za-z/$]")
_TYPED_WORDS = frozenset({"y", "n", "yes", "no", "on", "off", "true", "false", "null"})


def parse_yaml(content: bytes, source: SourceFile) -> list[Value]:
    """Return the documents of a file, with aliases and merge keys resolved.  Raises ComposeError."""
    text = decode(content, source.name)
    try:
        return list(_Parser(text, source).documents())
    except yaml.MarkedYAMLError as error:
        line, column = _place(error.problem_mark, source)
        context = f" ({error.context} from line {_place(error.context_mark, source)[0]})" if error.context_mark else ""
        has_tab = "\t" in "".join(text.split("\n")[getattr(error.problem_mark, "line", 0) :][:1])[:column]
        advice = ": indent with spaces, not with tabs" if has_tab else ""
        raise ComposeError(source.name, line, column, f"invalid YAML: {error.problem}{context}{advice}") from None
    except yaml.reader.ReaderError as error:
        raise error_at_byte(source.name, text.encode(), error.position, f"invalid YAML: {error.reason}") from None
    except UnicodeDecodeError:
        raise ComposeError(source.name, 1, 1, "invalid YAML: a tag is not UTF-8") from None


def _place(mark: Any, source: SourceFile) -> tuple[int, int]:
    return source.line_of(mark.line + 1), mark.column + 1


class _Parser:
    def __init__(self, text: str, source: SourceFile) -> None:
        self._events: Iterator[Any] = iter(yaml.CSafeLoader(text).get_event, None)
        self._source = source
        self._anchors: dict[str, Value] = {}

    def documents(self) -> Iterator[Value]:
        for event in self._events:
            if isinstance(event, yaml.DocumentStartEvent):
                yield self._value(next(self._events), "", 0)

    def _value(self, event: Any, key: str, depth: int) -> Value:
        value = Value(None, self._source, _place(event.start_mark, self._source), key=key)
        if isinstance(event, yaml.AliasEvent):
            return self._alias(value, str(event.anchor))
        if event.tag not in _TAGS:
            raise value.error(f"expected no tag but {RESET} or {OVERRIDE}: put text that begins with ! in quotes")
        value.tag, before = event.tag, self._source.reading.spent
        if isinstance(event, yaml.ScalarEvent):
            value.is_plain = not event.style and event.tag != f"{_STANDARD}str"
            value.content = None if value.is_plain and event.value in _NULLS else event.value
            value.spend(1 + len(event.value) // CHARACTERS_PER_VALUE)
        elif depth >= MAX_DEPTH:
            raise value.error(f"values are nested deeper than {MAX_DEPTH} levels")
        else:
            value.spend(1)
            is_list = isinstance(event, yaml.SequenceStartEvent)
            value.content = self._items(key, depth + 1) if is_list else self._entries(depth + 1)
        value.weight = self._source.reading.spent - before
        if event.anchor is not None:
            self._anchors[event.anchor] = value
        return value

    def _alias(self, here: Value, name: str) -> Value:
        if name not in self._anchors:
            raise here.error(f"expected the anchor &{name[:60]} on a value that ends before its alias")
        here.spend(self._anchors[name].weight)
        return replace(self._anchors[name], key=here.key, key_at=None)

    def _items(self, key: str, depth: int) -> list[Value]:
        found = []
        while not isinstance(event := next(self._events), yaml.SequenceEndEvent):
            found.append(self._value(event, key, depth))
        return found

    def _entries(self, depth: int) -> dict[str, Value]:
        """Own keys win over merged ones, the earlier in a list of merges, and the later of two merge keys."""
        own: dict[str, Value] = {}
        merged: dict[str, Value] = {}
        while not isinstance(event := next(self._events), yaml.MappingEndEvent):
            key = self._value(event, "", depth)
            name = getattr(event, "value", key.content)
            if not isinstance(name, str) or "\0" in name:
                raise key.expected("text as a key")
            value = self._value(next(self._events), name, depth)
            value.key_at = key.at
            if name == "<<" and key.is_plain:
                listed: dict[str, Value] = {}
                for each in value.content if isinstance(value.content, list) else [value]:
                    listed |= {name: entry for name, entry in each.entries().items() if name not in listed}
                merged |= listed
            else:
                if name in own:
                    twice = key.error(f"key {name[:60]} is there twice: see line {(own[name].key_at or key.at)[0]}")
                    key.tolerate(twice, "the later one counts")
                own[name] = value
        return merged | own


def parse_plain_yaml(content: bytes) -> Any:
    """Parse YAML that is not a compose file into plain dicts, lists and scalars. Raises ValueError."""
    try:
        return msgspec.to_builtins(yaml.safe_load(content))
    except (yaml.YAMLError, RecursionError) as error:
        # The library's own text quotes the line, which may hold a secret.
        mark = getattr(error, "problem_mark", None)
        raise ValueError("invalid YAML" + (f" in line {mark.line + 1}" if mark else "")) from None


def render_yaml(values: Mapping[str, Any]) -> str:
    """Render `values` as block-style YAML that means the same in YAML 1.1 and 1.2. An empty mapping gives ""."""
    if not values:
        return ""
    events = [yaml.StreamStartEvent(), yaml.DocumentStartEvent(), *_events(values)]
    events += [yaml.DocumentEndEvent(), yaml.StreamEndEvent()]
    return str(yaml.emit(events, Dumper=yaml.CSafeDumper, allow_unicode=True, width=-1))


def _events(value: Any) -> Iterator[yaml.Event]:
    if isinstance(value, str):
        yield yaml.ScalarEvent(None, None, (True, True), value, style=_style(value))
    elif isinstance(value, Mapping):
        yield yaml.MappingStartEvent(None, None, True)
        for key, each in value.items():
            yield from _events(key)
            yield from _events(each)
        yield yaml.MappingEndEvent()
    elif isinstance(value, list | tuple):
        yield yaml.SequenceStartEvent(None, None, True)
        for each in value:
            yield from _events(each)
        yield yaml.SequenceEndEvent()
    else:
        yield yaml.ScalarEvent(
            None, None, (True, False), yaml.representer.SafeRepresenter().represent_data(value).value
        )


def _style(text: str) -> str | None:
    """Return a scalar's quoting style.  Only words stay plain: YAML 1.1 and 1.2 disagree on what a number is."""
    if not text.isprintable():
        # A block that keeps empty lines at its end would also keep those between two services.
        is_block = "\n" in text.strip() and not text.endswith("\n\n") and text.replace("\n", "").isprintable()
        return "|" if is_block else '"'
    return None if _WORD.match(text) and text.lower() not in _TYPED_WORDS else '"'
