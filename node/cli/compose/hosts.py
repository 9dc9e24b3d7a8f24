"""Adapts a compose project written for one machine to the cluster: host pinning and relative bind mounts.

Pinning keeps all services of the stack (the deployed project) on one host. A bind mount of a path in the project's
folder is handled in one of three ways: it is mounted in place, it is uploaded as a read-only *copy*, or it becomes
writable *data* on a host. The initial contents of such data are uploaded as a *seed*. Copies and seeds are stored as
secrets.
"""

import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from node.cli.compose.packing import read_local_path
from node.cli.compose.report import Report
from node.cli.compose.revisions import base_name, own_secrets
from node.cli.compose.stack import RemoteStack
from node.cli.errors import CliError
from node.cli.names import REMOVED_STATES
from node.cli.output import clean
from node.cli.session import CLUSTER, ApiSession, own_member
from node.compose.beside import SECRET_NAME, MountContext, RelativeMount, RelativeMountError, plan_relative_mounts
from node.compose.pinning import find_host_dependencies, host_of, pin_project
from node.compose.project import Project
from node.model import LaunchConfig, RefusedError, ServiceConfig
from node.state.resources.volumes import is_folder, is_system_path, local_data, may_lose_data
from node.state.rules.affinity import ON_LABEL
from node.state.tables.secret_files import check_mounts
from node.state.units import launches_of

ORPHANED_AFTER = 3600
"""Age in seconds from which a copy or seed is deleted if its stack does not exist.

A younger one may belong to a first `up` that has not created the stack yet.
"""


class HostPinning(NamedTuple):
    """The options of `up` that pin the stack to a host (--on, --here) or unpin it (--anywhere)."""

    on: str | None = None
    """Name or id of the host to pin the stack to."""
    here: bool = False
    """Whether to pin the stack to the host on which this command runs."""
    anywhere: bool = False

    @property
    def flags(self) -> list[str]:
        """The options as they were typed."""
        return ["--on", self.on] if self.on else ["--here"] if self.here else ["--anywhere"] if self.anywhere else []


KEEP_PINNING = HostPinning()
"""No pinning option was given: the stack stays pinned or unpinned as it is."""


def adapt_to_cluster(project: Project, stack: RemoteStack, report: Report, where: HostPinning) -> Project:
    """Return the project pinned as `where` asks, and with its relative bind mounts resolved.

    Logs how each path is mounted. Raises CliError if the pinning is impossible or would separate a service from its
    data, or if a path cannot be mounted.
    """
    session = stack.session
    if host := _choose_host(project, stack, where):
        project = pin_project(project, host, {} if project.host else {ON_LABEL: host})
        report.info(f"Stack {project.name} is kept on host {host}")
    elif (signs := list(find_host_dependencies(project))) and len(_hosts(session)) > 1:
        report.warn(f"{', '.join(signs[:3])} of whichever host it gets: `up --on HOST` keeps the stack on one host")
    _check_data_stays(project, stack)
    if not project.relative_mounts:
        return project
    named = {host_of(each.config) for each in project.services.values() if each.config.launch.image}
    around = MountContext(
        read_path=lambda path: read_local_path(path, report.warn),
        running=_launches(stack.configs()),
        left_on_hosts=lambda: {row["name"] for row in session.list("volume", removed_null="")},
        is_here=bool(host) and named == {host} and host == _own_host(session),
    )
    try:
        project, found = plan_relative_mounts(project, around)
        for launch in _launches([each.config for each in project.services.values()]):
            check_mounts(launch)
    except RelativeMountError as error:
        raise CliError(clean(error.args[0]), try_=clean(error.args[1])) from None
    except RefusedError as error:
        raise CliError("the files beside the compose file cannot travel", clean(error.refused.message)) from None
    _report_mounts(found, stack, report, host)
    # A seed is used once, and a new value would restart containers for nothing.
    planted = {each.secret: None for each in found if each.has_seed and each.is_running}
    return replace(project, secrets={**project.secrets, **planted})


def _launches(configs: Sequence[ServiceConfig]) -> list[LaunchConfig]:
    return [launch for each in configs for launch in launches_of(each.launch, each.sidekicks)]


def _hosts(session: ApiSession) -> dict[str, str]:
    return {row["id"]: row["name"].lower() for row in session.list("host", removed_null="")}


def _own_host(session: ApiSession) -> str:
    """Return the name of this machine's host; only the socket shows that the daemon is on this machine."""
    identity = session.target.socket and own_member(session.client.get(CLUSTER)).get("hostId")
    return _hosts(session).get(identity, "") if identity else ""


def _choose_host(project: Project, stack: RemoteStack, where: HostPinning) -> str:
    session = stack.session
    if where.here and not (host := _own_host(session)):
        raise CliError("--here works only on a host of the environment, without --url", try_="name one with --on HOST")
    if not where.here:
        kept = (each.launch.labels.get(ON_LABEL, "") for each in stack.configs() if not where.anywhere)
        named = where.on or project.host or max(kept, default="")
        host = named and session.find("host", named).row["name"].lower()
    if project.host and (where.anywhere or host != project.host):
        raise CliError(f"the files keep the stack on host {project.host}", try_="change `on` of `x-corral` there")
    return host


def _check_data_stays(project: Project, stack: RemoteStack) -> None:
    """Raise CliError if a service gets a rule for another host than the one with its data."""
    wanted = {name.lower(): host_of(each.config) for name, each in project.services.items()}
    moved = [each for each in stack.configs() if wanted.get(each.name.lower(), "") not in ("", host_of(each))]
    for config in moved:
        host, row = wanted[config.name.lower()], stack.require(config.name)
        data = [name for launch in _launches([config]) for name in _data_of(launch, project)]
        data += [f"VOLUME {path}" for path in row.get("anonymousVolumes") or ()]
        if data and (others := _hosts_of(stack).get(config.name, set()) - {host}):
            way = f"`up -d -u -c --anywhere`, `node volume move VOLUME {host}`, and then this again"
            if folder := next(filter(is_folder, data), ""):
                forget = "" if is_system_path(folder) else f" `node volume rm {min(others)}:{folder}`,"
                way = f"`node compose stop`, copy the data to {host}, `node compose rm`,{forget} and this again"
            why = f"it has {', '.join(data[:5])} on {', '.join(sorted(others))}"
            raise CliError(f"service {config.name} cannot go to host {host} without its data", clean(why), way)


def _data_of(launch: LaunchConfig, project: Project) -> list[str]:
    """Return a container's data mounts. Writable project paths count even where the cluster tracks none, as in /run."""
    mounts = (each.split(":") for each in launch.data_volumes if not may_lose_data(launch))
    own = (
        path for path, *rest in mounts if path in project.relative_mounts and "ro" not in ",".join(rest[1:]).split(",")
    )
    return list(dict.fromkeys((*local_data(launch), *own)))


def _hosts_of(stack: RemoteStack) -> dict[str, set[str]]:
    """Return the hosts of each service's containers."""
    stack.refresh(with_containers=True)
    names, found = _hosts(stack.session), dict[str, set[str]]()
    for row in stack.services.values():
        present = (each.get("hostId") for each in row.get("instances") or () if each["state"] not in REMOVED_STATES)
        found[row["name"]] = {names[each] for each in present if each in names}
    return found


def _hosts_by_path(stack: RemoteStack) -> Mapping[str, str]:
    """Return the hosts on which containers of the stack have each path."""
    hosts, found = _hosts_of(stack), dict[str, set[str]]()
    for config in stack.configs():
        for text in (text for launch in _launches([config]) for text in launch.data_volumes):
            found.setdefault(text.partition(":")[0], set()).update(hosts[config.name])
    return {path: ", ".join(sorted(names)) for path, names in found.items()}


def _report_mounts(found: Sequence[RelativeMount], stack: RemoteStack, report: Report, host: str) -> None:
    """Report how each path is mounted, and warn of surprising cases."""
    homes, own, names = _hosts_by_path(stack), _own_host(stack.session), [*_hosts(stack.session).values()]
    host = names[0] if len(names) == 1 else host
    for each in found:
        home = homes.get(each.path) or host
        # On this machine the containers mount the project's folder itself, so local changes are their own writes.
        is_in_place = each.way == "data" and own and home == own
        report.info(_describe(replace(each, way="in place") if is_in_place else each, home))
        for warning in () if is_in_place else _warnings(each, stack):
            report.warn(warning)
        if each.way == "data" and each.is_written and not host and is_system_path(each.path):
            why = f"{each.path} is among each host's own files, so containers may move and start without it"
            report.warn(f"{why}: put the project below /srv or /home, or use `up --on HOST`")


def _describe(each: RelativeMount, host: str) -> str:
    if each.way == "copy":
        hint = f"; if containers write to it, say `x-corral: {{data: [{each.shown}]}}`" if each.is_written else ""
        return f"{each.shown} travels as a read-only copy{hint}"
    place = f"{each.path} on {host or 'the host of its first container'}"
    if each.way == "in place":
        return f"{each.shown} is mounted in place: {place}"
    is_filled = each.has_seed and not each.is_running and (each.local.kind == "file" or len(each.local.entries) > 1)
    return f"{each.shown} is data: {place}" + (", filled from here unless the host has it" if is_filled else "")


def _warnings(each: RelativeMount, stack: RemoteStack) -> Iterator[str]:
    if each.way != "data":
        return
    bring = f"`node cp {each.shown}{'/.' if each.local.kind == 'folder' else ''} CONTAINER:PATH` brings it there"
    follow = f"{bring}; `x-corral: {{copy: [{each.shown}]}}` makes it a read-only copy that follows each change"
    has_content = each.local.kind == "file" or len(each.local.entries) > 1
    if each.local.obstacle:
        in_place = "on a host, `up --here` mounts it in place"
        yield f"{each.shown} {each.local.obstacle}, so what is in it here does not travel: {bring}; {in_place}"
    elif each.local.kind == "missing" and not each.declared_as and (each.looks_like_file or not each.is_written):
        yield f"{each.shown} is missing here, so it is an empty folder unless its host or another container fills it"
    elif has_content and not each.has_seed:
        yield f"{each.shown} stays what its host has, and what is in it here does not travel: {follow}"
    elif has_content and each.is_running and not stack.has_value(each.secret, each.value):
        yield f"{each.shown} has changed here, but it is data, which only travels once: {follow}"


def report_data_hosts(project: Project, stack: RemoteStack, report: Report) -> None:
    """Print which hosts hold the data of each path that is mounted from the project's folder."""
    launches = _launches([each.config for each in project.services.values()])
    paths = sorted({path for launch in launches for path in local_data(launch) if path in project.relative_mounts})
    homes = _hosts_by_path(stack) if paths else {}
    for path in filter(homes.get, paths):
        report.info(f"The data of {path} is on {homes[path]}")


def drop_unused_copies(project: Project, stack: RemoteStack, report: Report) -> None:
    """Delete the uploaded files (copies and seeds) and revisions of secrets that neither stack nor releases use.

    The files of stacks that no longer exist are deleted too, once they are ORPHANED_AFTER seconds old.
    """
    session = stack.session
    used = {mount.name for launch in _launches(stack.configs()) for mount in launch.secrets} | {*project.secrets}
    bases, rows = {base_name(each) for each in own_secrets(project)}, session.list("secret")
    made = [(match[1], row) for row in rows if (match := SECRET_NAME.fullmatch(base_name(row["name"])))]
    made += [(project.name, row) for row in rows if base_name(row["name"]) in bases and ".copy." not in row["name"]]
    good = (each for each in (stack.releases() if made else ()) if each["state"] == "succeeded")
    used.update(name for release in good for each in release["services"] for name in each["secrets"])
    stacks = {row["name"].lower() for row in session.list("stack", removed_null="")} if made else set()
    for owner, row in made:
        is_orphan = owner not in stacks and row["createdTS"] / 1000 < time.time() - ORPHANED_AFTER
        if is_orphan or (owner == project.name and row["name"] not in used):
            with suppress(CliError):  # The cluster refuses while a rollback needs it; a later `up` tries again.
                session.client.delete(session.path("secret", row["id"]))
                report.info(f"Removed secret {row['name']}, which nothing uses")
