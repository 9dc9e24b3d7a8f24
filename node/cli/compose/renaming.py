"""Notices that a project's folder, or a path in it, was renamed, which would otherwise deploy empty volumes."""

import sys
from collections import defaultdict
from collections.abc import Collection, Sequence
from posixpath import normpath

import click

from node.cli.compose.report import Report
from node.cli.compose.rows import config_of
from node.cli.compose.stack import Json, RemoteStack
from node.cli.errors import CliError, abandon_flags
from node.cli.output import clean
from node.compose.beside import is_relative_volume, relative_volumes
from node.compose.plan import PlanEntry
from node.compose.project import Project, named_volumes
from node.lists import abbreviate
from node.model import LaunchConfig, ServiceConfig
from node.model.images import split_image
from node.model.local_images import is_local
from node.state.units import launches_of
from node.state.volumes.mounts import is_within
from node.state.volumes.needs import local_data


def offer_rename(project: Project, stack: RemoteStack, report: Report, *, only_warns: bool) -> bool:
    """Ask whether a new stack with its folder's name is an existing one; rename that if so, and return whether it did.

    Raises CliError if nobody can be asked, or if several stacks equal the project.
    """
    if stack.row or not project.is_named_after_folder or not (twins := _find_twins(project, stack)):
        return False
    new, old = project.name, twins[0]["name"] if len(twins) == 1 else "OLD"
    names = abbreviate([each["name"] for each in twins], 5)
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


def check_no_path_has_moved(
    project: Project, stack: RemoteStack, plan: Sequence[PlanEntry], given_up: Collection[str]
) -> None:
    """Raise CliError if new services get a new relative path, while one that the stack has written to is left unused.

    That is how `down`, moving `./data`, and `up` look. The plan sees only what an upgrade takes away.
    """
    created = [each.wanted.config for each in plan if each.wanted and "create" in each.steps]
    added = {name for name in named_volumes(created) if is_relative_volume(name)}
    if not stack.row or not added:
        return
    rows = [row for row in stack.session.list("volume", removed_null="") if row["binding"]]
    used = stack.volumes() | named_volumes(each.config for each in project.services.values())
    own = (row for row in rows if row["ownerId"] == stack.row["id"] and row["binding"] == "bound" and row["isWritten"])
    left = {
        row["alias"] or row["name"] for row in own if is_relative_volume(row["name"] or "") and row["name"] not in used
    }
    if (new := sorted(added - {row["name"] for row in rows})) and (lost := sorted(left.difference(given_up))):
        rename = (
            f"node volume rename {lost[0]} {new[0]}" if len(lost) == len(new) == 1 else "node volume rename OLD NEW"
        )
        what = f"{', '.join(new)} would start empty, and the files no longer name the data in {', '.join(lost)}"
        try_ = f"if you have only moved it, run `{rename}`; to leave that data on its host, add {abandon_flags(lost)}"
        raise CliError(clean(what), try_=clean(try_))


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
    left, prefixes = defaultdict[str, set[str]](set), {row["id"]: f"{row['name'].lower()}_" for row in emptied}
    for row in stack.session.list("volume") if emptied and wanted else ():
        name, old = row["alias"] or row["name"] or "", prefixes.get(row["ownerId"])
        if row["externalId"] and row["binding"] != "released" and old and name.startswith(old):
            left[row["ownerId"]].add(name.removeprefix(old))
    return [row for row in emptied if row["id"] in left and left[row["id"]] <= wanted]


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
