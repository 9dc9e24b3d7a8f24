"""A compose file as a tree of values that know their file, line and column.

Scalars stay text until their key's parser converts them, so `22:22` is never a number, and `yes` is true only where a
boolean is expected. Variables are replaced when a value is used. Parsing is charged to a work budget, since YAML
aliases can make small files huge. Catalog templates (third-party compose files written for Rancher) are parsed
leniently: many errors become warnings.
"""

import difflib
import posixpath
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace

from node.compose.variables import VariableError, VariableSyntaxError, expand, layered, parse_env_file
from node.state.rules.secret_references import PLACES, references_in

MAX_FILE_BYTES = 4 << 20
MAX_VALUES = 1_000_000
"""Maximum number of values in all files of a project; each repetition by an alias or `extends` counts."""
CHARACTERS_PER_VALUE = 64
"""Number of characters of text that cost as much as one value in the work budget."""
MAX_WARNINGS = 100
"""Maximum number of distinct warnings for a project; further warnings are replaced by one note."""

_INVALID_CHARACTER = re.compile("[\0\ud800-\udfff]")
_WITHOUT_BLANKS = frozenset({"volumes", "volumes_from", "links", "external_links", "depends_on"})
"""Keys of lists from which empty items, left by unanswered catalog questions, are dropped."""

ReadFile = Callable[[str], bytes]
"""Returns the file at an absolute path, or its first MAX_FILE_BYTES + 1 bytes; raises OSError."""


class ComposeError(Exception):
    """Compose files cannot be used; the text is `file:line:column: what was expected`."""

    def __init__(self, file: str, line: int, column: int, message: str) -> None:
        super().__init__(f"{file}:{line}:{column}: {message}")
        self.file, self.message = file, message


class MisplacedSecretError(ComposeError):
    """A `${secret:NAME}` reference appears in a setting that does not support secrets.

    This is an error even in a catalog template, because ignoring the setting would drop a password that Rancher had
    used.
    """


@dataclass(slots=True)
class ParseContext:
    """Parser state shared by all files of one project: file access, work budget and warnings."""

    read_file: ReadFile | None
    """Reads referenced files; None where there is no file access, as in the API."""
    budget: int = MAX_VALUES
    """The most work that parsing may take, counted in values."""
    spent: int = 0
    """The part of `budget` that is used up."""
    warnings: dict[str, str] = field(default_factory=dict)
    """The first `file:line:column` of each warning, by its message."""
    references: set[str] = field(default_factory=set)
    """The names in all `${secret:NAME}` references found so far, not counting the escaped form `$${secret:NAME}`."""
    is_lenient: bool = False
    """Whether errors that Rancher tolerated are only warnings: set for catalog templates, which users cannot fix."""


@dataclass(slots=True, eq=False)
class SourceFile:
    """A compose file that is being parsed, with the variables that apply to it."""

    name: str
    folder: str
    """The folder against which the file's relative paths are resolved."""
    variables: Mapping[str, str]
    reading: ParseContext
    """The parser state of the whole project."""
    is_legacy: bool = False
    """Whether the file has compose format 1, in which services are top-level keys."""
    lines: Sequence[int] = ()
    """For a Go template, the source line of each rendered line."""

    def line_of(self, line: int) -> int:
        """Map a line number of the parsed text to the line number in the original file."""
        return self.lines[min(line, len(self.lines)) - 1] if self.lines else line


@dataclass(slots=True, eq=False)
class Value:
    """A scalar, list or mapping of a file; None is YAML's null.  Its methods raise ComposeError."""

    content: str | list[Value] | dict[str, Value] | None
    source: SourceFile
    at: tuple[int, int]
    """Line and column, from 1."""
    is_plain: bool = False
    """Whether it is a scalar without quotes."""
    tag: str | None = None
    """The YAML tag, such as `!reset`."""
    weight: int = 1
    """Cost of this value and its children in the work budget."""
    key: str = ""
    """The mapping key under which this value, or the list that contains it, appears."""
    key_at: tuple[int, int] | None = None
    """Line and column of `key`, if known."""
    is_expanded: bool = False
    """Whether `content` is final, so that `text` must not replace variables in it."""

    def error(self, message: str, kind: type[ComposeError] = ComposeError) -> ComposeError:
        """Return, without raising it, an error located at this value and prefixed with its key."""
        return kind(self.source.name, *self.at, f"{self.key[:80]}: {message}" if self.key else message)

    def key_error(self, message: str, kind: type[ComposeError] = ComposeError) -> ComposeError:
        """Return, without raising it, an error located at this value's key."""
        return kind(self.source.name, *(self.key_at or self.at), message)

    def expected(self, what: str) -> ComposeError:
        """Return an "expected X, got Y" error.  The value is quoted unexpanded, since a variable may hold a secret."""
        kinds = {list: "a list", dict: "a mapping", type(None): "nothing"}
        got = kinds.get(type(self.content)) or repr(str(self.content)[:60])
        if isinstance(self.content, str) and any(references_in(self.text())):
            got += f", which has a secret: secrets work in the values of {PLACES}"
            return self.error(f"expected {what}, got {got}", MisplacedSecretError)
        return self.error(f"expected {what}, got {got}")

    def warn(self, message: str) -> None:
        """Note a warning; equal messages count once."""
        line, column = self.key_at or self.at
        warnings = self.source.reading.warnings
        if len(warnings) >= MAX_WARNINGS and message not in warnings:
            message = f"there are more than {MAX_WARNINGS} warnings: the others are not shown"
        warnings.setdefault(message[:400], f"{self.source.name}:{line}:{column}")

    def tolerate(self, error: ComposeError, outcome: str = "it is ignored") -> None:
        """Raise `error`, or in a catalog template record it as a warning.

        `outcome` tells the user what happens instead. A MisplacedSecretError is always raised.
        """
        if not self.source.reading.is_lenient or isinstance(error, MisplacedSecretError):
            raise error
        self.warn(f"{error.message} ({outcome})")

    @contextmanager
    def optional(self) -> Iterator[None]:
        """In a catalog template, turn a ComposeError in the block into a warning, and so skip the invalid setting."""
        try:
            yield
        except ComposeError as error:
            self.tolerate(error)
            self.spend(0)

    def spend(self, values: int) -> None:
        """Charge `values` to the project's work budget. Raises ComposeError if the budget is exceeded."""
        reading = self.source.reading
        reading.spent += values
        if reading.spent > reading.budget:
            raise self.error(f"the files expand to more than {reading.budget} values: use fewer aliases, or split them")

    def holding(self, text: str | None) -> Value:
        """Return a copy of this Value, at the same source position, whose content is the literal `text` (or null)."""
        return replace(self, content=text, is_expanded=True)

    def text(self) -> str:
        """Return a scalar with its variables replaced."""
        text = self.content
        if not isinstance(text, str):
            raise self.expected("text")
        if "$" in text and not self.is_expanded:
            self.source.reading.references.update(references_in(text.replace("$$", "_")))
            try:
                text = expand(text, self.source.variables, self._missing)
            except VariableSyntaxError as error:
                self.tolerate(self.error(str(error)), "the text stays as it is")
            except VariableError as error:
                raise self.error(str(error)) from None
            self.spend(len(text) // CHARACTERS_PER_VALUE)
        if _INVALID_CHARACTER.search(text):
            raise self.error("expected UTF-8 text without NUL characters")
        return text

    def _missing(self, name: str) -> None:
        self.warn(f"variable {name} is not set: using an empty string")

    def items(self) -> list[Value]:
        """Return this value as a list. A scalar becomes a single item; null and an empty string give an empty list."""
        if isinstance(self.content, dict):
            raise self.expected("a list")
        if isinstance(self.content, list) and self.source.reading.is_lenient and self.key in _WITHOUT_BLANKS:
            return [each for each in self.content if isinstance(each.content, dict | list) or each.items()]
        if isinstance(self.content, list):
            return self.content
        return [self] if self.content and self.text() else []

    def entries(self) -> dict[str, Value]:
        """Return the entries of a mapping; null gives an empty dict."""
        if self.content is not None and not isinstance(self.content, dict):
            raise self.expected("a mapping")
        return self.content or {}

    def is_mapping(self) -> bool:
        """Return True for a mapping or null.  Otherwise raise, or in a catalog template warn and return False."""
        if not (fits := isinstance(self.content, dict | None)):
            self.tolerate(self.expected("a mapping"))
        return fits

    def path(self) -> str:
        """Return this scalar as an absolute path, resolved against the compose file's folder."""
        text = self.text()
        if self.source.reading.read_file is None:
            raise self.error(f"the API has no file or folder {text[:80]}: use `node compose up` where it is")
        if text == "~" or text.startswith("~/"):
            text = self.source.variables.get("HOME", "~") + text[1:]
        return posixpath.normpath(posixpath.join(self.source.folder, text))

    def read(self, *, is_required: bool = True) -> bytes:
        """Return the content of the file at this scalar's path; empty if it is missing and not `is_required`."""
        if self.source.reading.read_file is None and not is_required:
            return b""
        path, read_file = self.path(), self.source.reading.read_file
        assert read_file is not None
        try:
            content = read_file(path)
        except OSError as error:
            if isinstance(error, FileNotFoundError | IsADirectoryError) and not is_required:
                return b""
            raise self.error(f"cannot read {path}: {error.strerror}") from None
        if len(content) > MAX_FILE_BYTES:
            raise self.error(f"{path} has more than {MAX_FILE_BYTES >> 20} MiB")
        self.spend(1 + len(content) // CHARACTERS_PER_VALUE)
        return content

    def read_variables(
        self,
        *,
        is_required: bool = True,
        is_raw: bool = False,
        own: Mapping[str, str] | None = None,
        earlier: Mapping[str, str] | None = None,
    ) -> dict[str, str]:
        """Read the env file at this scalar's path, as `read` does, and return its variables.

        With `is_raw`, quotes and dollar signs in the file have no special meaning. Its values may also use a service's
        `own` environment, and the variables of its `earlier` files.
        """
        text = decode_env_file(self.read(is_required=is_required), self.text())
        try:
            outer = layered(self.source.variables, own or {})
            found = parse_env_file(text, outer, self._missing, is_raw=is_raw, earlier=earlier)
        except VariableError as error:
            raise ComposeError(self.text(), error.line, 1, str(error)) from None
        for name in (name for name, value in found.items() if "\ufffd" in value):
            self.warn(f"the value of {name[:80]} is not UTF-8, and loses characters: save {self.text()} as UTF-8")
        self.source.reading.references.update(() if is_raw else references_in(text.replace("$$", "_")))
        self.spend(sum(1 + len(each) // CHARACTERS_PER_VALUE for each in found.values()))
        return found


def decode(content: bytes, name: str) -> str:
    """Return the text of a file; raises ComposeError if it is too long or not UTF-8."""
    if len(content) > MAX_FILE_BYTES:
        raise ComposeError(name, 1, 1, f"the file has more than {MAX_FILE_BYTES >> 20} MiB")
    try:
        return content.decode().removeprefix("\ufeff")
    except UnicodeDecodeError as error:
        raise error_at_byte(name, content, error.start, "expected UTF-8 text") from None


def decode_env_file(content: bytes, name: str) -> str:
    """Return the text of an env file, in which Docker Compose tolerates other encodings. Raises ComposeError."""
    if (offset := content.find(b"\0")) >= 0:
        raise error_at_byte(
            name, content, offset, "the invisible character U+0000, as in UTF-16: save the file as UTF-8"
        )
    return content.decode("utf-8-sig", "replace")


def error_at_byte(name: str, content: bytes, offset: int, message: str) -> ComposeError:
    """Return an error located at the byte `offset` in `content`, which is that of the file `name`."""
    return ComposeError(name, content.count(b"\n", 0, offset) + 1, offset - content.rfind(b"\n", 0, offset), message)


def suggest(word: str, known: Iterable[str]) -> str:
    """Return the suffix ": did you mean X?" with the closest known word, or "" if none is close."""
    near = difflib.get_close_matches(word[:80].lower(), list(known), n=1)
    return f": did you mean {near[0]}?" if near else ""
