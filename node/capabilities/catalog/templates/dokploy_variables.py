"""Converts the variables of a Dokploy template to catalog questions. Pure.

Dokploy substitutes `[variables]` and its helpers into `config.env` and writes that to `.env`, which Compose substitutes
into the compose file. Here all three steps happen before there are answers, so texts contain *marks*: placeholders for
the answer to a question.
"""

import json
import re
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from typing import Any

from node.capabilities.catalog.templates.template import TemplateError
from node.compose.variables import VariableError, expand, parse_env_file

MAX_CHARACTERS = 2 << 20
"""Expansion budget of one template: counts each text every time it is read, and everything substituted into it."""
MAX_DEPTH = 16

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
    """Return a value of TOML as JavaScript writes it."""
    text = str(value).lower() if isinstance(value, bool) else str(value)
    if "\0" in text or "\1" in text:
        raise TemplateError("template.toml: expected text without control characters")
    return text


def names_in(converted: str) -> set[str]:
    """Return the variables that a converted text uses."""
    return set(re.findall(r"\$\$|\$\{(\w+)", converted))


class Variables:
    """Collects the questions of one template."""

    def __init__(self, declared: Mapping[str, Any]) -> None:
        self.questions: dict[str, dict[str, Any]] = {}
        self.env: dict[str, str] = {}
        """What Dokploy writes to `.env`, with marks."""
        self.written: list[str] = []
        """The names that `config.env` has; the compose file may add others."""
        self._declared = {name: as_text(value) for name, value in declared.items()}
        self._filled: dict[str, str] = {}
        self._expanding: list[str] = []
        self._shared_domain = ""
        self._spent = 0

    def read_env(self, entries: object) -> None:
        """Take `config.env`.  A constant becomes a question too, since Dokploy's users can edit it."""
        for line in _lines(entries):
            name, _, text = line.partition("=")
            if re.fullmatch(r"[\w.-]+", name := name.strip()):
                marked = self._spend(self._unquoted(self.fill(text, name)))
                self.env[name] = marked if "\0" in marked else self._add_question(name, default=marked)
        self.written = list(self.env)

    def read_file(self, marked: str) -> dict[str, str]:
        """Return the variables of an env file as values of a compose file."""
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
        """Return a text of template.toml with marks.  The questions for its helpers are named after the owner."""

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
        key = _MARK.fullmatch(self._variable(secret)) if secret in self._declared else None
        if secret and key is None:
            raise TemplateError(f"template.toml: the secret of the token {name[:60]} must be a plain variable")
        payload_json = self.with_defaults(self.fill(self._declared.get(payload, "{}"), name))
        claims = json.dumps({"iss": "dokploy", **json.loads(payload_json)})
        note = f"A token that is signed with the proposed {key[1]}: change both or neither." if key else ""
        return self._add_question(name, generate=f"jwt:{key[1] if key else ''}:{claims}", description=note)

    def domain(self, host: str) -> str:
        """Return the host of a domain with marks; a constant one would be the same for all who launch the template."""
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
        """Return a text with marks as a value of a compose file."""
        return self._spend(_MARK.sub(r"${\1}", marked.replace("$", "$$")))

    def rewrite(self, text: str) -> str:
        """Return a value of the compose file with the variables of questions in place of those of `.env`."""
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
        """Return what a value of the converted compose file is if no answer is changed."""
        asked = (self.questions[name] for name in names_in(value) if name in self.questions)
        defaults = {each["variable"]: _example(each) for each in asked}
        return self._spend(expand(value, defaults, lambda _: None))

    def with_defaults(self, marked: str) -> str:
        """Return a text with the defaults in place of its marks, for what cannot wait for answers."""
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
