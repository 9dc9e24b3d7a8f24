"""Interpreter for Go templates in catalog compose files: `if`, `range`, `with`, variables and pipelines.

It follows Go's package text/template; see docs/reference/templates.md.  A template is untrusted code: its steps, depth
and output are bounded, and it sees only the values that it is given.
"""

import json
import re
from collections import ChainMap
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from node.compose.document import CHARACTERS_PER_VALUE, ComposeError, suggest
from node.compose.go_functions import FUNCTIONS, MAX_TEXT, call, to_text

MAX_STEPS = 100_000
"""The work budget of one rendering. Each token, executed node and evaluated value costs steps."""
MAX_DEPTH = 32
"""Maximum nesting of blocks and parentheses."""

_TEMPLATE_MARKER = re.compile(r"""\{\{(?:[^{}]*?\.(?:Values|Stack|Release)\b|-? ?["`]\{\{)""")
_OPT_OUT = re.compile(r"\s*# ?notemplating")
_OPEN = re.compile(r"(?<!%)\{\{(-\s)?|(?<=%)\{\{(?!\w+\}\})(-\s)?")
"""`%{{stack_name}}` is a macro of Rancher's, and no action."""
_TOKEN = re.compile(
    r"(?P<close>\s+-\}\}|\s*\}\})|"
    r"""\s*+(?P<token>/\*.*?\*/|"(?:[^"\\\n]|\\.)*+"|`[^`]*+`|:=|\)\.\w+|[(),|=]|[-$.\w]++)""",
    re.DOTALL | re.ASCII,
)
_BLOCKS = ("if", "range", "with")

_Term = str | list[list["_Term"]]
"""A word, or a pipeline: its commands, each with its terms."""


@dataclass(slots=True)
class _Node:
    kind: str
    """`text`, `print`, or one of _BLOCKS."""
    line: int
    text: str = ""
    pipeline: list[list[_Term]] = field(default_factory=list)
    names: list[str] = field(default_factory=list)
    """The variables that it sets, and then `:=` or `=`."""
    body: list[_Node] = field(default_factory=list)
    otherwise: list[_Node] = field(default_factory=list)


def is_go_template(text: str) -> bool:
    """Whether a catalog file is a Go template, judged by its content: the API does not get the file name."""
    return bool(_TEMPLATE_MARKER.search(text)) and not _OPT_OUT.match(text)


def render(text: str, name: str, values: Mapping[str, object]) -> tuple[str, list[int]]:
    """Render the template `text` with `values` as its root object (`.`).

    Returns the output, and the template's line number for each output line. Raises ComposeError, with `name` as the
    file name.
    """
    template = _Template()
    try:
        nodes, end = template.parse(template.scan(text), 0)
        if end:
            raise ValueError(f"{end[0]} without if, range or with")
        template.run(nodes, ChainMap({"$": values, ".": values}))
    except (ValueError, ZeroDivisionError) as error:
        raise ComposeError(name, template.line, 1, f"Go template: {error}") from None
    return "".join(template.output), template.lines


class _Template:
    """The state of one rendering.  Its methods raise ValueError; `line` is then the position of the error."""

    def __init__(self) -> None:
        self.line = 1
        self.output: list[str] = []
        self.lines = [1]
        self._steps = self._size = 0

    def _spend(self, steps: int) -> None:
        self._steps += steps
        if self._steps > MAX_STEPS:
            raise ValueError(f"it takes more than {MAX_STEPS} steps")

    def scan(self, text: str) -> Iterator[_Node | list[str]]:
        """Yield texts, and the tokens of each action."""
        at, line, trims = 0, 1, False
        while True:
            opening = _OPEN.search(text, at)
            piece = text[at : opening.start() if opening else len(text)]
            kept = piece.lstrip() if trims else piece
            first = line + piece.count("\n", 0, len(piece) - len(kept))
            yield _Node("text", first, kept.rstrip() if opening and opening.lastindex else kept)
            if opening is None:
                return
            self.line, at, tokens = line + piece.count("\n"), opening.end(), []
            while (token := _TOKEN.match(text, at)) and token["token"]:
                self._spend(1)
                tokens.append(token["token"])
                at = token.end()
            if token is None:
                raise ValueError(f"expected }}}}, got {text[at : at + 20].strip()!r}")
            at, trims = token.end(), "-" in token[0]
            line = self.line + text.count("\n", opening.start(), at)
            if len(tokens) != 1 or not tokens[0].startswith("/*"):
                yield tokens

    def parse(self, items: Iterator[_Node | list[str]], depth: int) -> tuple[list[_Node], list[str]]:
        """Return the nodes up to an `else` or `end`, and the tokens of that."""
        nodes = []
        for item in items:
            if isinstance(item, _Node):
                nodes.append(item)
            elif item[:1] == ["else"] or item == ["end"]:
                return nodes, item
            else:
                nodes.append(self._action(item, items, depth))
        return nodes, []

    def _action(self, tokens: list[str], items: Iterator[_Node | list[str]], depth: int) -> _Node:
        node = _Node(tokens.pop(0) if tokens and tokens[0] in _BLOCKS else "print", self.line)
        count = 4 if node.kind == "range" and tokens[1:2] == [","] else 2
        if tokens[count - 1 : count] in ([":="], ["="]) and tokens[0].startswith("$"):
            node.names, tokens = [each for each in tokens[:count] if each != ","], tokens[count:]
        node.pipeline = _pipeline(iter(tokens), depth, "")
        if node.kind == "print":
            return node
        node.body, end = self.parse(items, depth + 1)
        if end[:2] in (["else", "if"], ["else", "with"]):
            node.otherwise = [self._action(end[1:], items, depth + 1)]
            return node
        if end == ["else"]:
            node.otherwise, end = self.parse(items, depth + 1)
        if end != ["end"]:
            self.line = self.line if end else node.line
            raise ValueError(f"expected {{{{end}}}} for the {node.kind} of line {node.line}")
        return node

    def run(self, nodes: list[_Node], scope: ChainMap[str, object]) -> None:
        """Write the output of nodes; `scope` has the variables and the dot."""
        for node in nodes:
            self.line = node.line
            self._spend(1)
            value = node.text if node.kind == "text" else self._value(node.pipeline, scope)
            if node.kind == "range":
                self._range(node, value, scope)
            elif node.kind in _BLOCKS:
                own = dict.fromkeys([*node.names[:1], *(["."] if node.kind == "with" and value else [])], value)
                self.run(node.body if value else node.otherwise, scope.new_child(own))
            elif node.names:
                holders = (each for each in scope.maps if node.names[0] in each and node.names[1] == "=")
                next(holders, scope.maps[0])[node.names[0]] = value
            else:
                self._write(to_text(value), is_literal=node.kind == "text")

    def _range(self, node: _Node, value: object, scope: ChainMap[str, object]) -> None:
        if not isinstance(value, list | dict):
            raise ValueError('range expects a list, such as `until 3` or `splitList "," .Values.NAME`')
        for key, each in sorted(value.items()) if isinstance(value, dict) else enumerate(value):
            own = dict(zip(reversed(node.names[:-1]), (each, key), strict=False))
            self.run(node.body, scope.new_child({".": each, **own}))
        if not value:
            self.run(node.otherwise, scope.new_child())

    def _write(self, text: str, *, is_literal: bool) -> None:
        self._size += len(text)
        if self._size > MAX_TEXT:
            raise ValueError(f"its output has more than {MAX_TEXT} characters")
        self.output.append(text)
        self.lines += [self.line + (number + 1) * is_literal for number in range(text.count("\n"))]

    def _value(self, term: _Term, scope: Mapping[str, object]) -> object:
        piped = [_word(term, scope)] if isinstance(term, str) else []
        for first, *others in [] if isinstance(term, str) else term:
            arguments = [*(self._value(each, scope) for each in others), *piped]
            if isinstance(first, str) and first in FUNCTIONS:
                piped = [self._charged(call(first, arguments))]
            elif arguments:
                raise ValueError("only a function takes arguments")
            else:
                piped = [self._value(first, scope)]
        return self._charged(piped[0])

    def _charged(self, value: object) -> object:
        """Charge a value's size to the step budget and return it, so that no loop can keep doubling a value."""
        items = value.values() if isinstance(value, dict) else value if isinstance(value, list) else [value]
        self._spend(1 + sum(1 + len(each) // CHARACTERS_PER_VALUE if isinstance(each, str) else 1 for each in items))
        return value


def _pipeline(tokens: Iterator[str], depth: int, closer: str) -> list[list[_Term]]:
    if depth > MAX_DEPTH:
        raise ValueError(f"it is nested deeper than {MAX_DEPTH} levels")
    commands: list[list[_Term]] = [[]]
    while (token := next(tokens, ""))[:1] not in ("", ")"):
        if token == "|":
            commands.append([])
        elif token == "(":
            commands[-1].append(_pipeline(tokens, depth + 1, ")"))
        elif token in FUNCTIONS or re.fullmatch(r'true|false|-?[0-9]{1,18}|["`.$].*', token, re.DOTALL):
            commands[-1].append(token)
        else:
            advice = suggest(token, FUNCTIONS) or ": see docs/reference/templates.md"
            raise ValueError(f"{token[:40]} is not supported{advice}")
    if token[:1] != closer or not all(commands):
        raise ValueError("expected a value" if token[:1] == closer else "the parentheses do not match")
    return [["index", commands, f"`{token[2:]}`"]] if token[2:] else commands


def _word(word: str, scope: Mapping[str, object]) -> object:
    if word[0] == "`":
        return word[1:-1]
    if word in FUNCTIONS:
        raise ValueError(f"put {word} and its arguments in parentheses")
    if word[0] not in ".$":
        return json.loads(word, strict=False)
    name, *fields = word.removesuffix(".").split(".")
    if (name or ".") not in scope:
        raise ValueError(f"the variable {name[:40]} is not set")
    value = scope[name or "."]
    for each in fields:
        if not isinstance(value, Mapping) or (value is scope["$"] and each not in value):
            raise ValueError(f"there is no {word[:60]}: expected .Values.NAME, .Stack.Name or .Release.Version")
        value = value.get(each, "")
    return value
