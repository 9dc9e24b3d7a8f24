"""Reads a template as its launch does, with the answers that it proposes."""

from pathlib import Path
from random import Random

import node.capabilities.catalog.templates
from node.capabilities.catalog.templates.generating import generated_defaults
from node.capabilities.catalog.templates.template import Version
from node.compose.plan import PlanOptions, RunningStack, plan_project
from node.compose.project import DOCKER_FILE, RANCHER_FILE, Project
from node.compose.questions import check_answers, defaults, read_questions
from node.compose.read import ComposeFile, ComposeInput, read_project

_FOLDER = Path(node.capabilities.catalog.templates.__file__).parents[1] / "library"
LIBRARY = {str(each.relative_to(_FOLDER)): each.read_bytes() for each in _FOLDER.rglob("*") if each.is_file()}


def proposed_answers(version: Version, stack: str = "app") -> dict[str, str]:
    questions = read_questions(version.files)
    return defaults(questions) | generated_defaults(questions, stack, 1_800_000_000, Random(1))


def planned(version: Version, **changed: str) -> Project:
    """Return the stack `app`, after it has given a plan."""
    answers = proposed_answers(version) | changed
    check_answers(read_questions(version.files), answers)
    given = ComposeInput(
        files=[ComposeFile(DOCKER_FILE, version.files.docker.encode())],
        rancher_file=ComposeFile(RANCHER_FILE, version.files.rancher.encode()),
        name="app",
        variables=answers,
    )
    project = read_project(given)
    assert [each.note for each in plan_project(project, RunningStack({}), PlanOptions("up")) if each.note] == []
    return project
