"""Parses the questions of a catalog template, and validates a user's answers (docs/reference/templates.md).

A template is a set of compose files whose `.catalog` section declares input parameters, called questions. The section
is cut out of its file by lines, as Rancher does, because the rest may be a Go template and not valid YAML yet.
Variables in it are not expanded. Errors never quote an answer, which may be a password.
"""

import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import islice

from node.compose import values
from node.compose.document import ParseContext, SourceFile, Value
from node.compose.project import DOCKER_FILE, RANCHER_FILE, ComposeFiles
from node.compose.syntax import parse_yaml

TYPES = (
    *("string", "multiline", "password", "int", "float", "boolean", "enum"),
    *("service", "certificate", "secret", "host", "domain"),
)
"""The supported values of a question's `type`."""
MAX_QUESTIONS = 500
MAX_VALUES = 20_000
"""Maximum number of YAML values in a `.catalog` section or a config.yml."""

_INDENT = re.compile(r"^( *+)(?!---)[\w.\"']", re.MULTILINE)
_SECTION = r"""^{0}(["']?)(\.?)catalog\1[ \t]*:(?=\s).*\n(?:(?:{0}[ \t].*|[ \t]*+(?:#.*|\r)?)\n)*+"""
_OWN_KEY = re.compile(r"\b(?:questions|version)[\"']? *:")
_TYPE_ALIASES = {"integer": "int", "number": "float", "bool": "boolean"}
_LABEL = r"[A-Za-z0-9](?:[A-Za-z0-9-]{0,61}[A-Za-z0-9])?"
_FORMS = {
    "int": (r"[-+]?[0-9]{1,18}", "a whole number"),
    "float": (r"[-+]?(?:[0-9]{1,18}(?:\.[0-9]{0,18})?|\.[0-9]{1,18})", "a number such as 0.5"),
    "boolean": ("true|false", "true or false"),
    "service": (r"(?:[\w.-]{1,63}/)?[\w.-]{1,63}", "SERVICE or STACK/SERVICE"),
    "domain": (rf"(?:\*\.)?{_LABEL}(?:\.{_LABEL}){{0,20}}", "a domain such as app.example.com"),
}


class AnswerError(Exception):
    """An answer is missing or does not fit; the text names the question."""

    def __init__(self, question: Question, message: str) -> None:
        label = f" ({question.label[:80]})" if question.label != question.variable else ""
        super().__init__(f"{question.variable[:80]}{label}: {message}")
        self.variable = question.variable


@dataclass(frozen=True, slots=True, kw_only=True)
class Question:
    """An input parameter of a catalog template; the user's answer becomes the value of `variable`."""

    variable: str
    label: str = ""
    description: str = ""
    type: str = "string"
    """One of TYPES."""
    required: bool = False
    default: str = ""
    options: tuple[str, ...] = ()
    """The allowed answers if `type` is "enum"."""
    min: int | None = None
    max: int | None = None
    min_length: int | None = None
    max_length: int | None = None
    valid_chars: str = ""
    """The characters and ranges that an answer may contain, such as `a-z0-9_`; empty allows all."""
    invalid_chars: str = ""
    generate: str = ""
    """How to generate an answer such as a password, as `KIND[:ARGUMENT]`; empty for none.

    See node.capabilities.catalog.templates.generating.
    """


def read_mapping(content: bytes, name: str, warnings: dict[str, str] | None = None) -> dict[str, Value]:
    """Parse the YAML `content` of the file `name`, and return its top-level entries. Raises ComposeError.

    Warnings are added to `warnings`, which maps each message to its position.
    """
    reading = ParseContext(None, MAX_VALUES, warnings={} if warnings is None else warnings, is_lenient=True)
    source = SourceFile(name, "/", {}, reading)
    return {key: each for document in parse_yaml(content, source) for key, each in document.entries().items()}


def text_of(settings: Mapping[str, Value], key: str) -> str:
    """Return the scalar at `key` without expanding variables; an empty string if it is missing or not a scalar."""
    value = settings.get(key)
    return value.holding(value.content).text() if value is not None and isinstance(value.content, str) else ""


def split_catalog(text: str, name: str, warnings: dict[str, str] | None = None) -> tuple[dict[str, Value] | None, str]:
    """Split a file's `text` into its parsed `.catalog` section (None if absent) and the remaining text.

    Blank lines replace the section, so that line numbers stay valid. `name` and `warnings` are as in `read_mapping`.
    """
    first = _INDENT.search(text) if "catalog" in text else None
    matches = re.finditer(_SECTION.format(first[1][:16]), f"{text}\n", re.MULTILINE) if first else ()
    # In version 1, `catalog` without the dot may be a service.
    for match in islice((each for each in matches if each[2] or _OWN_KEY.search(each[0])), 2):
        above = "\n" * text.count("\n", 0, match.start())
        settings = next(
            iter(read_mapping((above + match[0]).encode(errors="replace"), name, warnings).values())
        ).entries()
        if match[2] or not settings.keys() & {"image", "build", "scale", "extends"}:
            return settings, text[: match.start()] + "\n" * match[0].count("\n") + text[match.end() :]
    return None, text


def find_catalog(files: ComposeFiles) -> dict[str, Value] | None:
    """Return the parsed `.catalog` section of either file, or None if neither has one. Raises ComposeError."""
    found = split_catalog(files.rancher.removeprefix("\ufeff"), RANCHER_FILE)[0]
    return split_catalog(files.docker.removeprefix("\ufeff"), DOCKER_FILE)[0] if found is None else found


def read_questions(files: ComposeFiles) -> tuple[Question, ...]:
    """Return the questions of a template's files; other files have none.  Raises ComposeError."""
    return questions_of(find_catalog(files) or {})


def questions_of(catalog: Mapping[str, Value]) -> tuple[Question, ...]:
    """Return the questions of a parsed `.catalog` section. Raises ComposeError.

    If two questions set the same variable, the later one wins.
    """
    items = catalog["questions"].items() if "questions" in catalog else []
    if len(items) > MAX_QUESTIONS:
        raise catalog["questions"].error(f"expected at most {MAX_QUESTIONS} questions")
    found = (_question(each.entries()) for each in items if each.is_mapping())
    return tuple({each.variable: each for each in found if each.variable}.values())


def _question(settings: Mapping[str, Value]) -> Question:
    kind = text_of(settings, "type").strip().lower()
    kind, default = _TYPE_ALIASES.get(kind, kind), text_of(settings, "default")
    listed = settings["options"].content if "options" in settings else None
    options = tuple(text_of({"": each}, "") for each in listed) if isinstance(listed, list) else ()
    if kind and kind not in TYPES:
        settings["type"].warn(f"there is no type {kind[:40]}: the answer is a string")
    if kind == "boolean":
        default = "true" if default.lower() in ("true", "yes", "on") else "false"

    def number(*keys: str) -> int | None:
        return next(
            (values.integer(settings[key]) for key in keys if re.fullmatch(r"-?[0-9]+", text_of(settings, key))), None
        )

    return Question(
        variable=text_of(settings, "variable").strip(),
        label=text_of(settings, "label") or text_of(settings, "variable"),
        description=text_of(settings, "description").strip(),
        type=kind if kind in TYPES and (options or kind != "enum") else "string",
        required=text_of(settings, "required").lower() in ("true", "yes", "on"),
        default=default,
        options=options,
        min=number("min"),
        max=number("max"),
        min_length=number("min_length", "minLength"),
        max_length=number("max_length", "maxLength"),
        valid_chars=text_of(settings, "valid_chars") or text_of(settings, "validChars"),
        invalid_chars=text_of(settings, "invalid_chars") or text_of(settings, "invalidChars"),
        generate=text_of(settings, "generate"),
    )


def defaults(questions: Iterable[Question]) -> dict[str, str]:
    """Return the default value of each question's variable."""
    return {each.variable: each.default for each in questions}


def check_answers(questions: Iterable[Question], answers: Mapping[str, str]) -> None:
    """Raise AnswerError for the first question whose answer is invalid, or required and missing.

    `answers` is keyed by variable. A missing answer takes the default, which is not validated. Callers must omit
    questions whose answers are already stored as encrypted secrets.
    """
    for each in questions:
        answer = answers.get(each.variable, each.default)
        if not answer and each.required and not (each.type == "enum" and "" in each.options):
            raise AnswerError(each, "this question needs an answer")
        if answer not in ("", each.default) and (expected := _find_expected(each, answer)):
            raise AnswerError(each, f"expected {expected}")


def _find_expected(question: Question, answer: str) -> str | None:
    if question.type in _FORMS and not re.fullmatch(_FORMS[question.type][0], answer):
        return _FORMS[question.type][1]
    if question.type == "enum" and answer not in question.options:
        return f"one of {', '.join(question.options)[:300]}"
    bounds: list[tuple[float, int | None, int | None, str]]
    bounds = [(len(answer), question.min_length, question.max_length, " characters")]
    bounds += [(float(answer), question.min, question.max, "")] if question.type in ("int", "float") else []
    for amount, least, most, unit in bounds:
        if least is not None and amount < least:
            return f"at least {least}{unit}"
        if most is not None and amount > most:
            return f"at most {most}{unit}"
    if question.valid_chars and _without(question.valid_chars, answer):
        return f"only the characters {question.valid_chars[:100]}"
    if question.invalid_chars and _without(question.invalid_chars, answer) != set(answer):
        return f"none of the characters {question.invalid_chars[:100]}"
    return None


def _without(characters: str, answer: str) -> set[str]:
    """Return the characters of `answer` that are not in a class such as `a-z_`.

    The class is untrusted, and compiling it as a regex takes time in proportion to the width of its ranges.
    """
    left = sorted(set(answer))
    for first, last in re.findall(r"(.)(?:-(.))?", characters[:200], re.DOTALL):
        literals = f"{first}-{last}" if last else first
        for low, high in [(first, last)] if first < last else zip(literals, literals, strict=True):
            del left[bisect_left(left, low) : bisect_right(left, high)]
    return set(left)
