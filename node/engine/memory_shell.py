"""Fake shell of the in-memory engine: `sh -c` with `echo`, `printf`, `seq`, `sleep` and `exit`, separated by `;`.

The commands behave as in Docker's containers.  So `sh -c 'seq 100000; sleep 1d'` is a container with a long log,
`printf 'half \\303'` prints a partial character, and an exec writes to its container's log with `>/proc/1/fd/1`.
"""

import re
import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import islice

import msgspec

from node.ports import ERR, OUT

MAX_WIDTH = 1_000_000
"""Maximum field width in `printf`."""
MAX_LINES = 1_000_000
"""The limit at which the output of `seq` is cut off."""
LINES_PER_CHUNK = 500
"""Lines of `seq` in one piece of output."""
_FORMAT = re.compile(rb"%(?:([0-9]{0,9})[sd]|%)")
_ESCAPE = re.compile(rb"\\(?:([0-7]{1,3})|(.))", re.DOTALL)
_LETTERS = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"a": b"\a", b"b": b"\b", b"\\": b"\\"}
_LOGS = {"/proc/1/fd/1": OUT, "/proc/1/fd/2": ERR}


class Print(msgspec.Struct, frozen=True):
    """A script step that writes output; with `to_log` to the container's log instead of the caller."""

    kind: int
    """The output stream: OUT, ERR, or BOTH for a terminal."""
    data: bytes
    to_log: bool = False


class Sleep(msgspec.Struct, frozen=True):
    """A script step that sleeps indefinitely."""


class Exit(msgspec.Struct, frozen=True):
    """A script step that exits with a status code."""

    code: int


Step = Print | Sleep | Exit


class _Statement(msgspec.Struct, frozen=True):
    words: tuple[str, ...]
    kind: int = OUT
    to_log: bool = False


def run_script(command: Sequence[str]) -> Iterator[Step] | None:
    """Return what a command does, step by step; None if this is no command that is known here."""
    match tuple(command):
        case ("sh" | "/bin/sh", "-c", script):
            try:
                statements = [*_parse(script)]
            except ValueError:
                return None
            return _run(statements) if all(each.words[0] in _BUILTINS for each in statements) else None
    return None


def _parse(script: str) -> Iterator[_Statement]:
    words: list[str] = []
    for word in (*_split(script), ";"):
        if word != ";":
            words.append(word)
        elif words:
            yield _redirected(words)
            words = []


def _split(script: str) -> Iterator[str]:
    lexer = shlex.shlex(script, posix=True, punctuation_chars=";>&|<()")
    lexer.whitespace_split, lexer.commenters = True, ""
    return iter(lexer)


def _redirected(words: list[str]) -> _Statement:
    match words:
        case [*rest, ">", path] if rest and path in _LOGS:
            return _Statement(tuple(rest), _LOGS[path], to_log=True)
        case [*rest, ">&", "2"] if rest:
            return _Statement(tuple(rest), ERR)
    if set("".join(words[:1])) & set(";>&|<()") or any(
        word in (">", ">&", "|", "&&", "||", "&", "<") for word in words
    ):
        raise ValueError("more of a shell than there is")
    return _Statement(tuple(words))


def _run(statements: Sequence[_Statement]) -> Iterator[Step]:
    for statement in statements:
        name, *words = statement.words
        if name == "exit":
            yield Exit(int(words[0]) & 255 if words and words[0].isdecimal() else 0)
            return
        if name == "sleep":
            yield Sleep()
            continue
        for piece in _BUILTINS[name](words):
            yield Print(statement.kind, piece, statement.to_log)
    yield Exit(0)


def _echo(words: Sequence[str]) -> Iterator[bytes]:
    yield " ".join(words).encode() + b"\n"


def _seq(words: Sequence[str]) -> Iterator[bytes]:
    numbers = [int(word) for word in words if word.isdecimal()]
    first, last = (1, *numbers)[-2:] if numbers else (1, 0)
    rest = iter(range(first, min(last, first + MAX_LINES) + 1))
    while some := tuple(islice(rest, LINES_PER_CHUNK)):
        yield b"".join(b"%d\n" % number for number in some)


def _printf(words: Sequence[str]) -> Iterator[bytes]:
    if not words:
        return
    left = iter(words[1:])

    def fill(match: re.Match[bytes]) -> bytes:
        if match[0] == b"%%":
            return b"%"
        width, value = min(int(match[1] or 0), MAX_WIDTH), next(left, "").encode()
        return value.rjust(width, b"0" if match[1].startswith(b"0") else b" ")

    yield _FORMAT.sub(fill, _ESCAPE.sub(_unescape, words[0].encode()))


def _unescape(match: re.Match[bytes]) -> bytes:
    if match[1]:
        return bytes([int(match[1], 8) & 255])
    return _LETTERS.get(match[2], match[0])


_BUILTINS: Mapping[str, Callable[[Sequence[str]], Iterator[bytes]]] = {
    "echo": _echo,
    "printf": _printf,
    "seq": _seq,
    "sleep": _echo,
    "exit": _echo,
    "true": lambda words: iter(()),
}
