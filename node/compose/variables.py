"""Variables in compose files (`$NAME`, `${NAME:-default}`, `$$`), and the files that set them (`.env`, `env_file`).

Rules: "Interpolation" and "Env_file format" of the Compose specification.
"""

import re
import unicodedata
from collections import ChainMap
from collections.abc import Callable, Mapping
from typing import cast

from node.state.rules.secret_references import REFERENCE

MAX_NESTING = 16
"""Maximum depth of nested expressions, such as `${A:-${B}}`."""
MAX_EXPANDED = 1 << 20
"""Maximum length of one value after expansion, in characters."""

_MARK = re.compile(r"\$(?:\$|\{|[A-Za-z_][A-Za-z0-9_]*+)")
_BRACED = re.compile(r"([A-Za-z_][A-Za-z0-9_]*+)(\}|:?[-+?])")
_BRACE = re.compile(r"[{}]")
_SPACE = " \t\v\f\r\x85\xa0"
"""What Docker Compose skips around names and values."""
_BETWEEN = re.compile(r"(?:\s|#[^\n]*+)*+")
_ASSIGNMENT = re.compile(rf"(?:export[{_SPACE}]++(?![=:]))?([^\s=:#]*+)[{_SPACE}]*+(?:([=:])|(?=#|\n))")
_RAW_ASSIGNMENT = re.compile(r"([^\s=]++)(=)")
_QUOTED = re.compile(rf"""[{_SPACE}]*+(?:"((?:[^"\\]|\\.)*+)"|'((?:[^'\\]|\\.)*+)')""", re.DOTALL)
_ESCAPE = re.compile(r"\\(0[0-3][0-7]{2}|.)")
_ESCAPES = dict(zip('abfnrtv"\\', '\a\b\f\n\r\t\v"\\', strict=True)) | {"$": "$$"}

MissingCallback = Callable[[str], None]
"""Called with the name of each variable that has neither a value nor a default."""


class VariableError(ValueError):
    """A text cannot be expanded, or a line of an env file cannot be read."""

    line = 1
    """The line of the env file that has the error, counted from 1."""


class VariableSyntaxError(VariableError):
    """A `${…}` expression is malformed."""


def expand(text: str, variables: Mapping[str, str], missing: MissingCallback, depth: int = 0) -> str:
    """Return `text` with its variables replaced. Raises VariableError.

    A `$` that does not start a variable is kept, and so is the secret reference `${secret:NAME}`. An unset variable is
    reported to `missing` and becomes empty. `depth` is the current recursion depth.
    """
    if depth > MAX_NESTING:
        raise VariableError(f"variables are nested deeper than {MAX_NESTING} levels")
    parts, at, size = [], 0, 0
    while mark := _MARK.search(text, at):
        parts.append(text[at : mark.start()])
        if mark[0] == "${":
            value, at = _braced(text, mark.end(), variables, missing, depth)
        else:
            value, at = "$" if mark[0] == "$$" else _value(mark[0][1:], variables, missing), mark.end()
        parts.append(value)
        size += len(value)
        if size > MAX_EXPANDED:
            raise VariableError(f"with its variables the value has more than {MAX_EXPANDED} characters")
    return "".join(parts) + text[at:]


def _value(name: str, variables: Mapping[str, str], missing: MissingCallback) -> str:
    if name not in variables:
        missing(name)
    return variables.get(name, "")


def _braced(text: str, at: int, variables: Mapping[str, str], missing: MissingCallback, depth: int) -> tuple[str, int]:
    """Return the value of the variable whose name begins at `at`, and the place behind its closing brace."""
    if reference := REFERENCE.match(text, at - 2):
        return reference[0], reference.end()
    head = _BRACED.match(text, at)
    if head is None:
        raise VariableSyntaxError("expected ${NAME}, ${NAME:-default} or ${NAME:?message}; write $$ for a dollar sign")
    name, operator = head.groups()
    if operator == "}":
        return _value(name, variables, missing), head.end()
    end = _closing_brace(text, head.end())
    is_set = bool(variables.get(name)) if operator[0] == ":" else name in variables
    if is_set != (operator[-1] == "+"):
        return variables.get(name, ""), end + 1
    other = expand(text[head.end() : end], variables, missing, depth + 1)
    if operator[-1] == "?":
        raise VariableError(f"variable {name} needs a value: {other[:500] or 'set it in the shell or in .env'}")
    return other, end + 1


def _closing_brace(text: str, at: int) -> int:
    depth = 1
    for brace in _BRACE.finditer(text, at):
        depth += 1 if brace[0] == "{" else -1
        if depth == 0:
            return brace.start()
    raise VariableSyntaxError("expected } at the end of the variable")


def layered(*maps: Mapping[str, str]) -> Mapping[str, str]:
    """Return a combined view of `maps`, in which earlier maps take precedence.

    The maps are not copied, because a map may track its lookups.
    """
    return ChainMap(*cast("tuple[dict[str, str], ...]", maps))


def parse_env_file(
    text: str,
    outer: Mapping[str, str],
    missing: MissingCallback,
    *,
    is_raw: bool = False,
    earlier: Mapping[str, str] | None = None,
) -> dict[str, str]:
    """Return the variables of an env file.  Raises VariableError, whose text never quotes a value.

    Values may use variables from `outer`, from earlier lines, and from the `earlier` files, in this precedence. A name
    without `=` takes its value from there, and is ignored if it has none. With `is_raw`, quotes and dollar signs have
    no meaning, as for `docker run --env-file`.
    """
    found: dict[str, str] = {}
    known = layered(outer, found, earlier or {})
    text, at, size = text + "\n", 0, 0
    while (gap := _BETWEEN.match(text, at)) and (at := gap.end()) < len(text):
        try:
            name, value, end = _assignment(text, at, known, missing, is_raw=is_raw)
            size += len(value or "")
            if size > MAX_EXPANDED:
                raise VariableError(f"the values have more than {MAX_EXPANDED} characters")
        except VariableError as error:
            error.line = text.count("\n", 0, at) + 1
            raise
        if name and value is not None:
            found[name] = value
        at = end
    return found


def _assignment(
    text: str, at: int, known: Mapping[str, str], missing: MissingCallback, *, is_raw: bool
) -> tuple[str, str | None, int]:
    """Return the name, the value, and the place behind the value. Another assignment may follow a closing quote."""
    head = (is_raw and _RAW_ASSIGNMENT.match(text, at)) or _ASSIGNMENT.match(text, at)
    _check_visible(head[1] if head else text[at : text.index("\n", at)].partition("=")[0])
    if text[at - 1] in "'\"" and not (head and head[1].isidentifier()):
        raise VariableError("expected the end of the line behind the closing quote")
    if head is None:
        raise VariableError("expected NAME=VALUE")
    name = head[1]
    if head[2] is None:
        return name, known.get(name), head.end()
    if is_raw or not (quoted := _QUOTED.match(text, head.end())):
        rest = text[head.end() : (end := text.index("\n", at))]
        if is_raw:
            return name, rest.removesuffix("\r"), end
        if rest.lstrip(_SPACE).startswith(("'", '"')):
            raise VariableError("expected a closing quote")
        return name, expand(rest.partition(" #")[0].lstrip(_SPACE).rstrip(), known, missing), end
    if quoted[1] is None:
        return name, _ESCAPE.sub(lambda each: "'" if each[1] == "'" else each[0], quoted[2]), quoted.end()
    return name, expand(_ESCAPE.sub(_unescape, quoted[1]), known, missing), quoted.end()


def _unescape(escape: re.Match[str]) -> str:
    return chr(int(escape[1], 8)) if len(escape[1]) > 1 else _ESCAPES.get(escape[1], escape[0])


def _check_visible(name: str) -> None:
    """Raise VariableError if a name has a character that an editor does not show, such as a zero-width space."""
    if not name.isprintable() and (hidden := next((c for c in name if not c.isprintable() and c not in _SPACE), "")):
        title = "byte order mark" if hidden == "\ufeff" else unicodedata.name(hidden, "control character").lower()
        raise VariableError(f"the invisible character U+{ord(hidden):04X} ({title}) is outside a value: delete it")
