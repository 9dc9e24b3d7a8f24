"""No regular expression of ours takes more than linear time, whatever text it is given.

Each pattern is tried on texts made of what it looks for: the beginning of a match, then a piece of it repeated, then
something that fits nowhere.  Exponential, cubic and quadratic ones show at lengths where a linear one takes
microseconds.
"""

import ast
import importlib
import re
import time
from collections.abc import Callable, Iterator
from functools import partial
from itertools import product
from math import inf
from pathlib import Path
from typing import Any

import pytest

from tests.test_house import ROOT, SOURCES, name_of

pytestmark = pytest.mark.tier(2)

ops: Any = importlib.import_module("re._parser")
LENGTHS = (24, 400, 6000)
"""Characters at which exponential, cubic and quadratic patterns take milliseconds."""
TOO_LONG = 0.005
SHORTER, STEEP = 8, 24
"""On a slow processor a linear pattern can take too long, too: but 8 times what an eighth of the text takes, not 64."""
SEARCHING = ("search", "sub", "finditer", "findall", "split")
Run = Callable[[Any], object]


def pieces_of(tree: Any) -> list[str]:
    """Return a text for each thing that a pattern looks for, in order; literals in a row are one."""
    found: list[str] = []
    was_literal = False
    for op, argument in tree:
        if op is ops.LITERAL and was_literal:
            found[-1] += chr(argument)
        else:
            found += pieces_of_item(op, argument)
        was_literal = op is ops.LITERAL
    return found


def pieces_of_item(op: Any, argument: Any) -> list[str]:
    match op:
        case ops.LITERAL:
            return [chr(argument)]
        case ops.NOT_LITERAL | ops.ANY:
            return ["a", " "]
        case ops.IN:
            return characters_of(argument)
        case ops.MAX_REPEAT | ops.MIN_REPEAT | ops.POSSESSIVE_REPEAT:
            return pieces_of(argument[2])
        case ops.SUBPATTERN:
            return pieces_of(argument[3])
        case ops.ATOMIC_GROUP:
            return pieces_of(argument)
        case ops.BRANCH:
            return [piece for branch in argument[1] for piece in pieces_of(branch)]
        case ops.ASSERT | ops.ASSERT_NOT:
            return pieces_of(argument[1])
    return []


def characters_of(choices: Any) -> list[str]:
    if choices[0][0] is ops.NEGATE:
        return ["a", " ", *(chr(argument) for op, argument in choices[1:] if op is ops.LITERAL)][:4]
    found = [chr(argument) if op is ops.LITERAL else chr(argument[0]) for op, argument in choices if op in RANGES]
    found += [CATEGORIES[argument] for op, argument in choices if op is ops.CATEGORY and argument in CATEGORIES]
    return found[:4]


RANGES = (ops.LITERAL, ops.RANGE)
CATEGORIES = {
    ops.CATEGORY_SPACE: " ",
    ops.CATEGORY_NOT_SPACE: "a",
    ops.CATEGORY_DIGIT: "0",
    ops.CATEGORY_WORD: "a",
}


def attacks_on(pattern: re.Pattern[Any]) -> Iterator[Callable[[int], Any]]:
    """Return texts of any length that are bad for a pattern if any are."""
    pieces = pieces_of(ops.parse(pattern.pattern, pattern.flags & ~re.DEBUG))
    beginnings = dict.fromkeys("".join(pieces[:count]) for count in range(min(len(pieces), 8) + 1))
    kinds = list(dict.fromkeys([*pieces, "a", " "]))[:12]
    repeated = dict.fromkeys([*kinds, "".join(pieces), *("".join(pair) for pair in product(kinds, repeat=2))])

    def make_text(beginning: str, piece: str, length: int) -> Any:
        made = beginning + piece * (length // len(piece)) + "\0"
        return made if isinstance(pattern.pattern, str) else made.encode("latin-1")

    for beginning, piece in product(beginnings, repeated):
        yield partial(make_text, beginning, piece)


def seconds(run: Run, text: Any) -> float:
    """Return the processor time of a run, the least of some if it is a little long: the machine may have been busy."""
    least = inf
    for _ in range(5):
        began = time.process_time()
        run(text)
        least = min(least, time.process_time() - began)
        if not TOO_LONG <= least < 10 * TOO_LONG:
            break
    return least


def find_slow(pattern: re.Pattern[Any], run: Run) -> str | None:
    """Return the beginning of a text that takes a pattern too long, None if none is found."""
    attacks = list(attacks_on(pattern))
    for length in LENGTHS:
        for attack in attacks:
            text = attack(length)
            took = seconds(run, text)
            if took >= 10 * TOO_LONG or (took >= TOO_LONG and took > STEEP * seconds(run, attack(length // SHORTER))):
                return f"{text[:40]!r}… of {len(text)} characters"
    return None


def patterns_in(path: Path) -> Iterator[tuple[str, re.Pattern[Any], Run]]:
    """Return the patterns of a module, each with the way in which it is used."""
    source = path.read_text()
    module = importlib.import_module(".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"))
    for name, value in vars(module).items():
        for place, pattern in enumerate(value if isinstance(value, tuple) else (value,)):
            if isinstance(pattern, re.Pattern):
                is_search = isinstance(value, tuple) or any(f"{name}.{way}(" in source for way in SEARCHING)
                yield f"{name} {place}", pattern, pattern.search if is_search else pattern.match
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Call(
                func=ast.Attribute(value=ast.Name(id="re"), attr=way),
                args=[ast.Constant(value=str() | bytes() as text), *_],
            ) if way != "compile":
                pattern = re.compile(text)
                yield f"line {node.lineno}", pattern, pattern.search if way in SEARCHING else pattern.match


WITH_PATTERNS = [path for path in SOURCES if "import re\n" in path.read_text()]


@pytest.mark.parametrize("path", WITH_PATTERNS, ids=name_of)
def test_patterns_take_linear_time(path: Path) -> None:
    slow = {name: found for name, pattern, run in patterns_in(path) if (found := find_slow(pattern, run)) is not None}
    assert not slow, "use possessive repeats, bounds, or no pattern at all"


@pytest.mark.parametrize(
    "pattern",
    [
        r"(a+)+\Z",
        r"(?:a|aa)*\Z",
        r"x*y*x*\Z",
        r"[ \t]*([^\s\0]+)?[ \t]*\Z",
        r"(?:[a-z]+:)?[a-z]*[a-z]*\Z",
        r'"(?:[^"\\]++|\\.)*+"',
        r"(://)\S+(?=@)",
        r"\s+\Z",
    ],
)
def test_slow_pattern_is_found(pattern: str) -> None:
    compiled = re.compile(pattern)
    assert find_slow(compiled, compiled.search) is not None
