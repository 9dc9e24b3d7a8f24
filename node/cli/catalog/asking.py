"""Collects the answers to a catalog template's questions: from options, from a file, or by prompting.

The questions are untrusted text, so they are sanitized before printing. A password is never echoed.

`version` is the API's JSON for one version of a template. Answers are keyed by variable name.
"""

import json
import os
import re
import sys
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import click

from node.capabilities.catalog.templates.generating import signing_variable
from node.cli.errors import CliError, say
from node.cli.inputs import read_env_file, read_pairs
from node.cli.output import clean
from node.compose.project import DOCKER_FILE, RANCHER_FILE, ComposeFiles
from node.compose.questions import AnswerError, Question, check_answers, read_questions

Json = dict[str, Any]


def questions_in(version: Json) -> list[Question]:
    """Return the questions of a version, with the defaults that the node has generated."""
    defaults = {each["variable"]: each["default"] for each in version["questions"]}
    found = read_questions(ComposeFiles(version["files"][DOCKER_FILE], version["files"][RANCHER_FILE]))
    return [replace(each, default=defaults.get(each.variable, each.default)) for each in found]


def given_answers(version: Json, file: Path | None, pairs: Sequence[str], domains: Sequence[str]) -> dict[str, str]:
    """Return the answers from the options --answers (`file`), --domain (`domains`) and --set (`pairs`).

    Later options in this list override earlier ones. `domains` answer the template's domain questions in order. Raises
    click.UsageError for an unknown variable or too many domains.
    """
    asked = [each["variable"] for each in version["questions"] if each["type"] == "domain"]
    if len(domains) > len(asked):
        raise click.UsageError(f"the template asks for {len(asked) or 'no'} domain(s): `node domain add` adds others")
    given = (_read_answers(file) if file else {}) | dict(zip(asked, domains, strict=False))
    given |= read_pairs(pairs, "--set", os.environ)
    known = set(re.findall(r"\w+", " ".join(version["files"].values())))
    known |= {each["variable"] for each in version["questions"]}
    if unknown := [name for name in given if name not in known]:
        names = ", ".join(each["variable"] for each in version["questions"]) or "nothing"
        raise click.UsageError(clean(f"the template has no variable {unknown[0][:80]}: it asks for {names}"))
    return given


def _read_answers(file: Path) -> dict[str, str]:
    lines = read_env_file(file)
    if not "".join(lines).startswith("{"):
        return read_pairs(lines, "--answers")
    try:
        found = json.loads("\n".join(lines))
    except ValueError as error:
        raise CliError(f"{file} is not JSON", str(error), "write an object, or NAME=VALUE in each line") from None
    return {name: value if isinstance(value, str) else json.dumps(value) for name, value in found.items()}


def complete_answers(questions: Sequence[Question], given: Mapping[str, str], *, yes: bool) -> dict[str, str]:
    """Return the answers `given`, completed by prompting for the remaining questions.

    With `yes`, or without a terminal, the defaults are used instead of prompting. Raises CliError if a given or default
    answer is invalid.
    """
    may_ask = sys.stdin.isatty() and not yes
    for each in questions:  # Before the first question, so that no typing is lost.
        if (each.variable in given or not may_ask) and (fault := _fault(each, given.get(each.variable, each.default))):
            raise CliError(fault, None, clean(f"answer it with --set {each.variable}=VALUE"))
    rest = (each for each in questions if each.variable not in given)
    answers = {**given, **{each.variable: _ask(each) if may_ask else each.default for each in rest}}
    unchanged = {each.variable for each in questions if answers[each.variable] == each.default}
    for each in questions:
        if (key := signing_variable(each)) and each.variable in unchanged and key not in unchanged:
            what = clean(f"the generated {each.variable} is signed with the generated {key}, which is not used")
            raise CliError(what, None, "give both or neither")
    return answers


def _fault(question: Question, answer: str) -> str | None:
    if answer.startswith("${secret:"):  # Only hosts know its value.
        return None
    try:
        check_answers([question], {question.variable: answer})
    except AnswerError as error:
        return clean(str(error))
    return None


def _ask(question: Question) -> str:
    if question.description:
        say(f"# {clean(' '.join(question.description.split()))}")
    while fault := _fault(question, answer := _read_answer(question) or question.default):
        say(fault)
    return answer


def _read_answer(question: Question) -> str:
    is_hidden = question.type == "password"
    options = ("true", "false") if question.type == "boolean" else question.options
    default = ("generated" if question.generate else "the template's") if is_hidden else question.default
    text = question.label + (f" ({', '.join(options)})" if options else "")
    text += " (an empty line ends it)" if question.type == "multiline" else ""
    text += f" [{' '.join(default.split())[:80]}]" if question.default else ""
    lines = [click.prompt(clean(text), default="", show_default=False, hide_input=is_hidden, err=True)]
    while question.type == "multiline" and lines[-1]:
        lines.append(sys.stdin.readline().rstrip("\r\n"))
    return "\n".join(lines)
