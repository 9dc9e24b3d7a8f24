"""Notices that a project's folder was renamed, which would otherwise deploy a second stack with empty volumes."""

import sys
from collections import defaultdict
from collections.abc import Sequence
from posixpath import normpath

import click

from node.cli.compose.report import Report
from node.cli.compose.stack import Json, RemoteStack, config_of
from node.cli.errors import CliError
from node.compose.beside import relative_volumes
from node.compose.project import Project
from node.model import LaunchConfig, ServiceConfig
from node.model.images import split_image
from node.model.local_images import is_local
from node.state.resources.volume_needs import local_data
from node.state.resources.volumes import is_within
from node.state.units import launches_of


def offer_rename(project: Project, stack: RemoteStack, report: Report, *, only_warns: bool) -> bool:
    """Ask whether a new stack with its folder's name is an existing one; rename that if so, and return whether it did.

    Raises CliError if nobody can be asked, or if several stacks equal the project.
    """
    if stack.row or not project.is_named_after_folder or not (twins := _find_twins(project, stack)):
        return False
    new, old = project.name, twins[0]["name"] if len(twins) == 1 else "OLD"
    names = " and ".join(each["name"] for each in twins)
    what = f"the new stack {new} equals {names}, and would start without that data"
    ways = (
        f"if the folder was renamed, run `node stack rename {old} {new}`, or keep the name with `-p {old}`;"
        f" for a separate copy, say `-p {new}`"
    )
    if only_warns:
        report.warn(f"{what}: {ways}")
        return False
    if len(twins) > 1 or not sys.stdin.isatty():
        raise CliError(what, "it is named after its folder", ways)
    report.warn(what)
    question = f"Rename {old} to {new}, or deploy a separate copy?"
    if click.prompt(question, type=click.Choice(["rename", "copy"]), err=True) == "copy":
        return False
    stack.session.client.put(stack.session.path("stack", twins[0]["id"]), {"name": new})
    del stack.session.environment  # Its volumes have new aliases.
    report.info(f"Renamed stack {old} to {new}")
    return True


def _find_twins(project: Project, stack: RemoteStack) -> list[Json]:
    """Return the stacks that have data, and the project's services with the same images and mount targets."""
    wanted = {name.lower(): _outline(each.config, project) for name, each in project.services.items()}
    inactive = {name.lower() for name in project.names.values()} - wanted.keys()
    stacks = defaultdict[str, dict[str, Json]](dict)
    for row in stack.session.list("service", removed_null=""):
        if row["name"].lower() not in inactive:
            stacks[row["environmentId"]][row["name"].lower()] = row
    found = [
        identity
        for identity, rows in stacks.items()
        if rows.keys() == wanted.keys() and any(map(_has_data, rows.values()))
        if all(_outline(config_of(row), project) == wanted[name] for name, row in rows.items())
    ]
    rows = stack.session.list("stack")
    emptied = [row for row in rows if row["id"] not in stacks]
    return [row for row in rows if row["id"] in found] or _with_same_volumes(project, stack, emptied)


def _with_same_volumes(project: Project, stack: RemoteStack, emptied: Sequence[Json]) -> list[Json]:
    """Return those of the stacks without services, as after `down`, whose volumes the project has under its prefix."""
    configs = [each.config for each in project.services.values()]
    own, prefix = project.own_volumes | relative_volumes(project, configs), f"{project.name}_"
    wanted = {name.removeprefix(prefix) for name in own if name.startswith(prefix)}
    left = defaultdict[str, set[str]](set)
    for row in stack.session.list("volume") if emptied and wanted else ():
        if row["externalId"] and row["name"] and row["binding"] != "released":
            left[row["ownerId"]].add(row["alias"] or row["name"])
    return [
        row for row in emptied if wanted and {f"{row['name'].lower()}_{each}" for each in wanted} == left[row["id"]]
    ]


def _has_data(row: Json) -> bool:
    config = config_of(row)
    return bool(row.get("anonymousVolumes")) or any(map(local_data, launches_of(config.launch, config.sidekicks)))


def _outline(config: ServiceConfig, project: Project) -> set[tuple[str, frozenset[str]]]:
    """Return the repository and the mount targets of each container. Built images have their stack's name, so none."""
    return {
        ("" if is_local(each.image) or each.image in project.builds else split_image(each.image)[0], _targets(each))
        for each in launches_of(config.launch, config.sidekicks)
    }


def _targets(launch: LaunchConfig) -> frozenset[str]:
    """Return the outermost mount points: deployed relative paths may be secrets, and have further mounts within."""
    paths = {normpath(each.split(":")[:2][-1]) for each in launch.data_volumes} | {
        each.target for each in launch.secrets
    }
    return frozenset(each for each in paths if not is_within(each, paths - {each}))
