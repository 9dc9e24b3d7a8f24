"""Loads what every command of `node compose` works on: the project from its files, and its stack from the cluster."""

from collections.abc import Mapping, Sequence

from node.cli.compose.files import FileOptions, load_project
from node.cli.compose.report import Report
from node.cli.compose.stack import RemoteStack
from node.cli.errors import CliError
from node.cli.inputs import check_name
from node.cli.output import clean
from node.cli.session import ApiSession
from node.compose.aliases import with_docker_names
from node.compose.project import Project


def load_with_stack(
    session: ApiSession, options: FileOptions, named: Sequence[str]
) -> tuple[Project, RemoteStack, Report]:
    """Read the files with the variables of their stack. The `named` services are active regardless of profiles."""
    report = Report(session, verbose=options.verbose)
    stacks = []

    def variables(name: str) -> Mapping[str, str]:
        stacks.append(RemoteStack(session, report, check_name(name, "stack")))
        stored = (stacks[0].row or {}).get("environment") or {}
        return stored if options.reads_stack_variables else {}

    project = load_project(options, named, report, variables, lambda: stacks[0].volumes())
    report.is_plain = not project.is_legacy
    try:
        return with_docker_names(project, session.environment.get("volumeAliases") or {}), stacks[0], report
    except ValueError as error:
        raise CliError(clean(str(error))) from None
