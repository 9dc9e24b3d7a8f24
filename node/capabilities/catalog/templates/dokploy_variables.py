"""Converts the variables of a Dokploy template to *questions*: variables that the user answers at launch. Pure.

Dokploy substitutes `[variables]` and *helpers* (generators such as `${password:32}`) into `config.env` of
template.toml. It writes the result to `.env`, which Compose substitutes into the compose file. Here these steps run
before there are answers, so intermediate texts are *marked*: they contain *marks*, placeholders for the answer to a
question.
"""

import json
import re
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from typing import Any

from node.capabilities.catalog.templates.template import TemplateError
from node.compose.variables import VariableError, expand, parse_env_file

MAX_CHARACTERS = 2 << 20
"""Maximum number of characters processed while expanding one template, against exponential expansion."""
MAX_DEPTH = 16
"""Maximum nesting of variables that refer to other variables."""

_MARK = re.compile("\0(\\w+)\1")
_REFERENCE = re.compile(r"\$\{([^{}]++)\}")
_NAME = r"[A-Za-z_][A-Za-z0-9_]*+"
_BALANCED = r"(?:[^{}]|\{(?:[^{}]|\{[^{}]*+\})*+\})*+"
_COMPOSE_VARIABLE = re.compile(rf"\$(?:\$|({_NAME})|\{{({_NAME})(?:(:?[-+?])({_BALANCED}))?\}})")
_SECRET_NAME = re.compile(r"(?i)(?:password|passwd|secret|token|apikey|salt|(?<![a-z])(?:pass|pwd|key))\Z")
_SIZED = {"password": ("password", 16), "base64": ("base64", 32), "hash": ("hex", 8)}
_PLAIN = {
    **{each: each for each in ("domain", "email", "username", "uuid")},
    "randomPort": "port",
    "timestamp": "milliseconds",
    "timestampms": "milliseconds",
    "timestamps": "seconds",
}
_TYPES = {"domain": "domain", "port": "int", **dict.fromkeys(("password", "base64", "hex", "jwt", "uuid"), "password")}


def as_text(value: object) -> str:
    """Convert a TOML value to a string, with booleans in lower case as in Dokploy's JavaScript.

    Raises TemplateError if it contains the control characters that delimit marks.
    """
    text = str(value).lower() if isinstance(value, bool) else str(value)
    if "\0" in text or "\1" in text:
        raise TemplateError("template.toml: expected text without control characters")
    return text


def names_in(converted: str) -> set[str]:
    """Return the names of the `${NAME}` references in a text of the converted compose file."""
    return set(re.findall(r"\$\$|\$\{(\w+)", converted))


class Variables:
    """Expands the texts of one template, and collects the questions that they need.

    `declared` is the `[variables]` table of template.toml.
    """

    def __init__(self, declared: Mapping[str, Any]) -> None:
        self.questions: dict[str, dict[str, Any]] = {}
        """The questions so far, in Rancher's catalog format, by variable name."""
        self.env: dict[str, str] = {}
        """The variables of Dokploy's `.env` file, with marked values."""
        self.written: list[str] = []
        """The keys of `env` that come from `config.env`; `rewrite` may add others to `env`."""
        self._declared = {name: as_text(value) for name, value in declared.items()}
        for name in self._declared.keys() & {*_SIZED, "jwt", "uuid"}:
            # In Dokploy a helper takes precedence over a variable of its name, so such a constant is never the secret.
            if "${" not in self._declared[name]:
                self._declared[name] = f"${{{name}}}"
        self._filled: dict[str, str] = {}
        self._expanding: list[str] = []
        self._shared_domain = ""
        self._spent = 0

    def read_env(self, entries: object) -> None:
        """Load the entries of `config.env` into `env`.

        A constant value becomes a question with that default, since Dokploy's users can edit it.
        """
        for line in _lines(entries):
            name, _, text = line.partition("=")
            if re.fullmatch(r"[\w.-]+", name := name.strip()):
                marked = self._spend(self._unquoted(self.fill(text, name)))
                self.env[name] = marked if "\0" in marked else self._add_question(name, default=marked)
        self.written = list(self.env)

    def read_file(self, marked: str) -> dict[str, str]:
        """Parse the marked content of an env file; return its variables, with values as from `for_compose`."""
        found = parse_env_file(self._spend(marked), self.env, lambda _: None)
        return {name: self.for_compose(value) for name, value in found.items()}

    def _unquoted(self, text: str) -> str:
        if "\n" in text.strip() and not text.lstrip().startswith(("'", '"')):
            return text
        try:
            return parse_env_file(f"A={text}", self.env, lambda _: None)["A"]
        except VariableError:
            return text

    def fill(self, text: str, owner: str) -> str:
        """Replace the variables and helpers in a text of template.toml by marks, adding questions as needed.

        `owner` is the name of the setting that has this text; the questions for helpers are named after it.
        """

        def replace(match: re.Match[str]) -> str:
            if match[1] in self._declared and match[1] not in self._expanding:
                return self._spend(self._variable(match[1]))
            is_whole = match[0] == text
            if match[1] == "domain" and not (is_whole and self._expanding):
                # Unless it is a variable of its own, authors mean the same name each time.
                self._shared_domain = self._shared_domain or self._add_question("domain", generate="domain")
                return self._shared_domain
            return self._helper(match[1], owner if is_whole else f"{owner}_{match[1].partition(':')[0]}") or match[0]

        return _REFERENCE.sub(replace, self._spend(text))

    def _variable(self, name: str) -> str:
        if name not in self._filled:
            if len(self._expanding) >= MAX_DEPTH:
                raise TemplateError(f"template.toml: variables are nested deeper than {MAX_DEPTH} levels")
            text = self._declared[name]
            self._expanding.append(name)
            self._filled[name] = self.fill(text, name) if "${" in text else self._add_question(name, default=text)
            self._expanding.pop()
        return self._filled[name]

    def _helper(self, call: str, name: str) -> str | None:
        kind, _, argument = call.partition(":")
        length = int(argument) if re.fullmatch("[0-9]{1,4}", argument) else 0
        if call in _PLAIN:
            return self._add_question(name, generate=_PLAIN[call])
        if kind in _SIZED:
            return self._add_question(name, generate=f"{_SIZED[kind][0]}:{length or _SIZED[kind][1]}")
        if kind == "jwt":
            return self._add_question(name, generate=f"hex:{2 * length}") if length else self._token(name, argument)
        if kind in ("timestamps", "timestampms"):
            moment = datetime.fromisoformat(argument)
            seconds = moment.replace(tzinfo=moment.tzinfo or UTC).timestamp()
            return str(round(seconds * (1000 if kind == "timestampms" else 1)))
        return None

    def _token(self, name: str, argument: str) -> str:
        secret, payload, *_ = *argument.split(":"), ""
        if secret in self._expanding:  # A token cannot be its own secret, so it is signed with a random key.
            secret = ""
        key = _MARK.fullmatch(self._variable(secret)) if secret in self._declared else None
        if secret and key is None:
            raise TemplateError(f"template.toml: the secret of the token {name[:60]} must be a plain variable")
        payload_json = self.with_defaults(self.fill(self._declared.get(payload, "{}"), name))
        claims = json.dumps({"iss": "dokploy", **json.loads(payload_json)})
        note = f"A token that is signed with the proposed {key[1]}: change both or neither." if key else ""
        return self._add_question(name, generate=f"jwt:{key[1] if key else ''}:{claims}", description=note)

    def domain(self, host: str) -> str:
        """Return the marked text for the `host` of a domain entry.

        A constant host name is replaced by a question with a generated name, or everyone who launches the template
        would share it.
        """
        if (whole := _REFERENCE.fullmatch(host)) and "${" not in self._declared.get(whole[1], "${"):
            self._declared[whole[1]] = "${domain}"
        marked = self.fill(host, "domain")
        return marked if "\0" in marked and "${" not in marked else self._add_question("domain", generate="domain")

    def _add_question(self, wanted: str, **fields: str) -> str:
        """Add a question, and return its mark."""
        self._spend(wanted + " " * 1000)
        base = re.sub(r"[^A-Za-z0-9_]|^(?=[0-9])", "_", wanted) or "_"
        names = (f"{base}_{number}" if number > 1 else base for number in range(1, len(self.questions) + 2))
        name = next(each for each in names if each not in self.questions)
        kind = _TYPES.get(fields.get("generate", "").partition(":")[0], "string")
        if "generate" not in fields and _SECRET_NAME.search(name) and fields.get("default") not in ("true", "false"):
            kind = "password"
        more = {key: value for key, value in fields.items() if value} | (
            {"required": True} if "generate" in fields else {}
        )
        self.questions[name] = {"variable": name, "label": name.replace("_", " ").strip().capitalize(), "type": kind}
        self.questions[name] |= more
        return f"\0{name}\1"

    def for_compose(self, marked: str) -> str:
        """Convert a marked text to compose syntax: marks become `${QUESTION}`, and a literal `$` becomes `$$`."""
        return self._spend(_MARK.sub(r"${\1}", marked.replace("$", "$$")))

    def rewrite(self, text: str) -> str:
        """Rewrite a value of the original compose file to refer to questions instead of `.env` variables.

        Variables that `.env` lacks become new questions.
        """
        return _COMPOSE_VARIABLE.sub(self._rewritten, text)

    def _rewritten(self, match: re.Match[str]) -> str:
        name, operator = match[1] or match[2], match[3] or ""
        if name is None:
            return match[0]
        rest = self.rewrite(match[4] or "")
        if name in ("APP_NAME", "COMPOSE_PROJECT_NAME") and name not in self.env:
            return "${COMPOSE_PROJECT_NAME}"
        # Dokploy's users can add to `.env` what it lacks, so that becomes a question too.
        if name not in self.env and operator.endswith(("-", "+")):
            return "" if operator.endswith("+") else rest if "$" in rest else self._optional(name, rest)
        if name not in self.env:
            self.env[name] = self._variable(name) if name in self._declared else self._add_question(name)
        if (question := _MARK.fullmatch(self.env[name])) is None:
            return rest if operator.endswith("+") else self.for_compose(self.env[name])
        if operator == ":?":
            self.questions[question[1]]["required"] = True
        return f"${{{question[1]}{operator}{rest}}}"

    def _optional(self, name: str, default: str) -> str:
        if (key := f"{name}:-{default}") not in self._filled:
            self._filled[key] = self._add_question(name, default=default)
        return self.for_compose(self._filled[key])

    def proposed(self, value: str) -> str:
        """Return what a `value` of the converted compose file would be if the user accepted all default answers.

        A required question without a default gets a sample answer.
        """
        asked = (self.questions[name] for name in names_in(value) if name in self.questions)
        defaults = {each["variable"]: _example(each) for each in asked}
        return self._spend(expand(value, defaults, lambda _: None))

    def preview(self, converted: str) -> str:
        """Return a converted compose file with default answers, and `<domain>` for each domain."""
        answers = {name: "<domain>" if q["type"] == "domain" else _example(q) for name, q in self.questions.items()}

        def answer(match: re.Match[str]) -> str:
            try:
                return self._spend(expand(match[0], answers, lambda _: None))
            except VariableError:
                return ""

        return _COMPOSE_VARIABLE.sub(answer, converted)

    def with_defaults(self, marked: str) -> str:
        """Replace each mark in `marked` by its question's default answer, or by "0" if the question has no default.

        This is for texts that are needed before launch, such as paths.
        """
        return _MARK.sub(lambda mark: self._spend(self.questions[mark[1]].get("default", "0")), marked)

    def _spend(self, text: str) -> str:
        """Count a text against MAX_CHARACTERS, and return it."""
        self._spent += len(text) + 64
        if self._spent > MAX_CHARACTERS:
            raise TemplateError(f"template.toml: the variables expand to more than {MAX_CHARACTERS} characters")
        return text


def _example(question: Mapping[str, Any]) -> str:
    if "default" in question or "required" not in question:
        return str(question.get("default", ""))
    return "app.internal" if question["type"] == "domain" else "1"


def _lines(entries: object) -> Iterator[str]:
    """Yield `NAME=VALUE` for a table, or for a list of lines and tables."""
    for each in entries if isinstance(entries, list) else [entries]:
        if isinstance(each, dict):
            yield from (f"{as_text(name)}={as_text(value)}" for name, value in each.items())
        else:
            yield from re.split(rf"\n(?=#|{_NAME}=)", as_text(each))
