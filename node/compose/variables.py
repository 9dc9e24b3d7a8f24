"""Variables in compose files (`$NAME`, `${NAME:-default}`, `$$`), and the files that set them (`.env`, `env_file`).

Rules: "Interpolation" and "Env_file format" of the Compose specification.
"""

import re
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
_ASSIGNMENT = re.compile(r"[ \t]*+(?:export[ \t]++)?([^\s=:#]++)[ \t]*+(?:([=:])|(?=#|\n|\Z))")
_QUOTED = re.compile(r"""[ \t]*+(?:"((?:[^"\\]|\\.)*+)"|'((?:\\'|[^'])*+)')""", re.DOTALL)
_ESCAPE = re.compile(r"\\(.)")
_ESCAPES = {"n": "\n", "r": "\r", "t": "\t", '"': '"', "\\": "\\", "$": "$$"}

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
    text: str, outer: Mapping[str, str], missing: MissingCallback, *, is_raw: bool = False
) -> dict[str, str]:
    """Return the variables of an env file.  Raises VariableError, whose text never quotes a value.

    Values may use variables from earlier lines and from `outer`, which takes precedence. A name without `=` takes its
    value from `outer`, and is ignored if it has none there. With `is_raw`, quotes and dollar signs have no meaning, as
    for `docker run --env-file`.
    """
    found: dict[str, str] = {}
    known = layered(outer, found)
    text, at, size = text.replace("\r\n", "\n") + "\n", 0, 0
    while at < len(text):
        end = text.index("\n", at)
        if text[at:end].strip()[:1] not in ("", "#"):
            try:
                name, value, end = _assignment(text, at, known, missing, is_raw=is_raw)
                size += len(value or "")
                if size > MAX_EXPANDED:
                    raise VariableError(f"the values have more than {MAX_EXPANDED} characters")
            except VariableError as error:
                error.line = text.count("\n", 0, at) + 1
                raise
            if value is not None:
                found[name] = value
        at = end + 1
    return found


def _assignment(
    text: str, at: int, known: Mapping[str, str], missing: MissingCallback, *, is_raw: bool
) -> tuple[str, str | None, int]:
    """Return the name, the value, and the end of the last line of the value."""
    head, end = _ASSIGNMENT.match(text, at), text.index("\n", at)
    if head is None:
        raise VariableError("expected NAME=VALUE")
    name, rest = head[1], text[head.end() : end]
    if head[2] is None:
        return name, known.get(name), end
    if is_raw:
        return name, rest, end
    if not rest.lstrip().startswith(("'", '"')):
        return name, expand(rest.partition(" #")[0].strip(), known, missing), end
    quoted = _QUOTED.match(text, head.end())
    if quoted is None:
        raise VariableError("expected a closing quote")
    end = text.index("\n", quoted.end())
    if text[quoted.end() : end].strip()[:1] not in ("", "#"):
        raise VariableError("expected the end of the line behind the closing quote")
    if quoted[1] is None:
        return name, quoted[2].replace("\\'", "'"), end
    return name, expand(_ESCAPE.sub(lambda each: _ESCAPES.get(each[1], each[0]), quoted[1]), known, missing), end
