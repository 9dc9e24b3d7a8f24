"""Sanitises an untrusted compose file for `docker stack deploy`, which runs as root on a Swarm manager.

Docker validates and converts the file.  It gets YAML that is generated here, so that the two parsers cannot disagree.
All files and variables in it have generated names: a user's could be /etc/shadow, or LD_PRELOAD.
"""

import posixpath
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from node.compose.document import ComposeError, ParseContext, SourceFile, Value
from node.compose.merging import is_legacy
from node.compose.project import DOCKER_FILE, RANCHER_FILE, ComposeFiles
from node.compose.questions import check_answers, defaults, read_questions, split_catalog
from node.compose.syntax import parse_yaml, render_yaml

EXTERNAL_ID = "io.corral.external_id"
"""The service label that records from which catalog template its stack was deployed."""
VERSION = "3.8"
"""The default compose format version, which is the latest that Docker 19.03 supports.

A file that declares a version 3.x of at least 3.1 keeps its own version.
"""
MAX_FILES = 64
"""Maximum number of env files, secret files and config files that a stack may refer to."""

_INTEGER = re.compile(r"0|-?[1-9][0-9]{0,17}")
_OCTAL = re.compile(r"0o?[0-7]{1,4}")
_RATIO = re.compile(r"[01]?\.[0-9]{1,9}")
_REFUSED = ("extends", "include", "label_file", "<<")


@dataclass(frozen=True, slots=True)
class SwarmFiles:
    """The sanitised files and environment variables for `docker stack deploy`."""

    files: Mapping[str, str] = field(repr=False)
    """The content of each file to write, by name: docker-compose.yml and the files that it refers to."""
    variables: Mapping[str, str] = field(repr=False)
    warnings: tuple[str, ...]


def prepare_stack(name: str, templates: Mapping[str, str], answers: Mapping[str, str], external_id: str) -> SwarmFiles:
    """Return the sanitised files and variables with which to deploy the stack `name`.

    `templates` holds the text of the uploaded files by name, including docker-compose.yml. `answers` holds the values
    of their variables, which are validated against the questions in the files' `.catalog` section. A non-empty
    `external_id` becomes each service's EXTERNAL_ID label. Raises ComposeError and AnswerError.
    """
    text = templates.get(DOCKER_FILE, "").removeprefix("\ufeff")
    questions = read_questions(ComposeFiles(text, templates.get(RANCHER_FILE, "")))
    check_answers(questions, answers)
    variables = {"COMPOSE_PROJECT_NAME": name, **defaults(questions), **answers}
    source = SourceFile(DOCKER_FILE, "/", variables, ParseContext(None))
    documents = parse_yaml(split_catalog(text, DOCKER_FILE)[1].encode(errors="replace"), source)
    if len(documents) != 1:
        raise ComposeError(DOCKER_FILE, 1, 1, "expected a file of this name, with one YAML document")
    writer = _SwarmWriter(templates, external_id)
    written = render_yaml(writer.top(documents[0]))
    warnings = (f"{place}: {message}" for message, place in source.reading.warnings.items())
    return SwarmFiles({DOCKER_FILE: written, **writer.files}, writer.variables, tuple(warnings))


class _SwarmWriter:
    def __init__(self, templates: Mapping[str, str], external_id: str) -> None:
        self._templates, self._external_id = templates, external_id
        self.files: dict[str, str] = {}
        self.variables: dict[str, str] = {}

    def top(self, document: Value) -> dict[str, Any]:
        settings = {"services": document} if is_legacy(document.entries()) else _entries(document)
        if not settings.get("services", document.holding(None)).entries():
            raise document.error("expected the key services, with at least one service")
        writers = {"services": self._service, "secrets": self._secret, "configs": self._secret}
        found = {key: self._plain(each) for key, each in settings.items() if key not in writers}
        for key in (each for each in writers if each in settings):
            found[key] = {name: writers[key](each) for name, each in _entries(settings[key]).items()}
        version = settings["version"].text() if "version" in settings else ""
        return found | {"version": version if re.fullmatch(r"3\.[1-9][0-9]?", version) else VERSION}

    def _service(self, service: Value) -> dict[str, Any]:
        settings = _entries(service)
        found = {key: self._plain(each) for key, each in settings.items()}
        for each in settings["volumes"].items() if "volumes" in settings else ():
            _check_mount(each)
        if "env_file" in settings:
            found["env_file"] = [self._file(each, self._uploaded_file(each)) for each in settings["env_file"].items()]
        if "environment" in settings:
            found["environment"] = self._pairs(settings["environment"], service.source.variables)
        if self._external_id:
            deploy = settings["deploy"].entries() if "deploy" in settings else {}
            labels = self._pairs(deploy["labels"], {}) if "labels" in deploy else {}
            labels[EXTERNAL_ID] = self._variable(self._external_id)
            found["deploy"] = {**(found.get("deploy") or {}), "labels": labels}
        return found

    def _secret(self, secret: Value) -> dict[str, Any]:
        """Compose's `content` and `environment` become files: so an answer can be a secret of Swarm."""
        found = {}
        for key, each in _entries(secret).items():
            if key == "file":
                found["file"] = self._file(each, self._uploaded_file(each))
            elif key == "content":
                found["file"] = self._file(each, each.text())
            elif key == "environment":
                if each.text() not in each.source.variables:
                    raise each.error(f"variable {each.text()[:80]} is not set")
                found["file"] = self._file(each, each.source.variables[each.text()])
            else:
                found[key] = self._plain(each)
        return found

    def _pairs(self, value: Value, known: Mapping[str, str]) -> dict[str, str | None]:
        """Return a list of NAME=VALUE or a mapping as a mapping; a name alone takes the known value."""
        pairs: dict[str, str | None]
        if isinstance(value.content, list):
            parts = (each.text().partition("=") for each in value.content)
            pairs = {name: text if sign else known.get(name) for name, sign, text in parts}
        else:
            settings = value.entries().items()
            pairs = {name: known.get(name) if each.content is None else each.text() for name, each in settings}
        return {name: text and self._variable(text) for name, text in pairs.items()}

    def _uploaded_file(self, path: Value) -> str:
        name = posixpath.normpath(path.text())
        if name not in self._templates:
            raise path.error(f"{name[:80]} is not among the files that were sent, and those of hosts are not read")
        return self._templates[name]

    def _file(self, place: Value, content: str) -> str:
        if len(self.files) >= MAX_FILES:
            raise place.error(f"a stack names at most {MAX_FILES} files")
        name = f"file-{len(self.files)}"
        self.files[name] = content
        return name

    def _variable(self, text: str) -> str:
        """Return a reference to a new variable with this text: Docker coerces only such text to numbers or booleans."""
        name = f"V{len(self.variables)}"
        self.variables[name] = text
        return f"${{{name}}}"

    def _plain(self, value: Value) -> Any:
        content = value.content
        if isinstance(content, dict):
            return {key: self._plain(each) for key, each in content.items()}
        if isinstance(content, list):
            return list(map(self._plain, content))
        if content is None:
            return None
        if "$" in content:
            return self._variable(value.text())
        return _typed(value.key, content) if value.is_plain else value.text()


def _entries(value: Value) -> dict[str, Value]:
    """Return a mapping's entries, rejecting _REFUSED.  Docker rejects most too, but may one day read their files."""
    for key in (each for each in _REFUSED if each in value.entries()):
        raise value.entries()[key].key_error(f"{key} is not supported in a stack of Swarm: put all into one file")
    return value.entries()


def _check_mount(mount: Value) -> None:
    """Reject a relative source: Docker would resolve it in its working folder, which is deleted before tasks start."""
    source = mount.content.get("source") if isinstance(mount.content, dict) else mount
    if source is not None and source.text().startswith((".", "~")):
        raise replace(source, key="volumes").error("a stack has no folder: use a volume, a config or an absolute path")


def _typed(key: str, text: str) -> str | int | float:
    if _INTEGER.fullmatch(text):
        return int(text)
    if key == "mode" and _OCTAL.fullmatch(text):
        return int(text, 8)
    if key == "max_failure_ratio" and _RATIO.fullmatch(text):
        return float(text)
    return {"true": True, "false": False}.get(text.lower(), text)
