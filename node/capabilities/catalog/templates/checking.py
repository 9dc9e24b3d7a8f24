"""Validates catalog templates without a cluster, by reading each version and planning it as a new stack.

A *revision* is the id of one version of a template. *Questions* are the variables that a user fills in at launch.
"""

import posixpath
import re
from collections.abc import Iterable
from dataclasses import dataclass
from random import Random

from node.capabilities.catalog.templates.generating import generated_defaults
from node.capabilities.catalog.templates.rancher import DOCKER_FILES, RANCHER_FILES, find_file
from node.capabilities.catalog.templates.reading import read_version
from node.capabilities.catalog.templates.template import Files, Template, TemplateError, Version
from node.compose.document import ComposeError
from node.compose.plan import PlanError, PlanOptions, RunningStack, plan_project, secrets_of
from node.compose.project import DOCKER_FILE, RANCHER_FILE
from node.compose.questions import AnswerError, Question, defaults, read_questions
from node.compose.read import ComposeFile, ComposeInput, read_project
from node.compose.swarm import prepare_stack
from node.state.rules.secret_references import reference_to

_STACK = "check"
_ANSWERS = {"boolean": "true", "float": "1", "service": "other/service", "domain": "app.example.com"}
_BY_NAME = {
    r"(?<![a-z])ports?$|port(?:_|$)": "",
    r"path|dir|folder|mount": "/example",
    r"label": "example=true",
    r"(?<![a-z])ips?(?![a-z])": "192.0.2.1",
}
"""Sample answers by a pattern in the variable's name, since most questions are typed as plain strings."""


@dataclass(frozen=True, slots=True)
class VersionCheck:
    """The error and warnings that launching one template version would produce."""

    template: str
    revision: str
    problem: str = ""
    """The error that prevents a launch; empty if planning succeeds."""
    warnings: tuple[str, ...] = ()


def check_version(files: Files, template: Template, revision: str, now: float, rng: Random) -> VersionCheck:
    """Dry-run the launch of one template version with sample answers, and return its error or warnings.

    `files` are the catalog's files, and messages name them by their paths there. `now` (seconds since the epoch) and
    `rng` are used for generated answers, such as passwords.
    """
    folder = posixpath.join(template.path, revision)
    paths = {
        name: find_file(files, folder, names) or find_file(files, template.path, names) or f"{template.path}/{name}"
        for name, names in ((DOCKER_FILE, DOCKER_FILES), (RANCHER_FILE, RANCHER_FILES))
    }

    def placed(message: str) -> str:
        name, colon, rest = message.partition(":")
        return paths.get(name, name) + colon + rest

    try:
        version = read_version(files, template, revision)
        warnings = (*version.warnings, *_plan(template, version, now, rng))
    except (TemplateError, ComposeError, AnswerError) as error:
        return VersionCheck(template.folder, revision, placed(str(error)))
    except PlanError as error:
        return VersionCheck(
            template.folder, revision, f"{paths[DOCKER_FILE]}: {error.name}: {error.why or error.reason}"
        )
    return VersionCheck(template.folder, revision, warnings=tuple(map(placed, warnings)))


def _plan(template: Template, version: Version, now: float, rng: Random) -> tuple[str, ...]:
    questions = read_questions(version.files)
    answers = defaults(questions) | sample_answers(questions) | generated_defaults(questions, _STACK, now, rng)
    if template.base == "swarm":  # The rest only Docker can judge.
        files = {DOCKER_FILE: version.files.docker, RANCHER_FILE: version.files.rancher}
        return prepare_stack(_STACK, files, answers, "").warnings
    sealed = (each.variable for each in questions if each.type == "password" and answers[each.variable])
    given = ComposeInput(
        files=[ComposeFile(DOCKER_FILE, version.files.docker.encode())],
        rancher_file=ComposeFile(RANCHER_FILE, version.files.rancher.encode()),
        name=_STACK,
        variables=answers | dict.fromkeys(sealed, reference_to("password")),
    )
    project = read_project(given)
    certificates = {name for each in project.services.values() for name in each.routes.all_certificates}
    targets = {name.lower() for each in project.services.values() for name in each.targets}
    secrets = dict.fromkeys(secrets_of(project, PlanOptions()), True)
    plan_project(project, RunningStack({}, secrets, targets, certificates), PlanOptions())
    return project.warnings


def sample_answers(questions: Iterable[Question]) -> dict[str, str]:
    """Return plausible answers, by variable name, to the required questions that have no default."""
    unanswered = (each for each in questions if each.required and not each.default)
    return {each.variable: _sample_answer(each, 8000 + number) for number, each in enumerate(unanswered)}


def _sample_answer(question: Question, port: int) -> str:
    name = question.variable.lower()
    text = next((answer or str(port) for words, answer in _BY_NAME.items() if re.search(words, name)), "example")
    if question.type == "int":
        return str(question.min) if question.min is not None else text if text.isdigit() else "1"
    return question.options[0] if question.options else _ANSWERS.get(question.type, text)
