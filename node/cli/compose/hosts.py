"""Adapts a compose project written for one machine to the cluster: host pinning and relative bind mounts.

Pinning keeps all services of the stack (the deployed project) on one host. node.compose.beside decides what becomes
of relative paths.
"""

import os
import shlex
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, NamedTuple

from node.cli.compose.packing import Packer, kind_of
from node.cli.compose.report import Report
from node.cli.compose.revisions import base_name, own_secrets
from node.cli.compose.stack import RemoteStack
from node.cli.errors import CliError
from node.cli.names import REMOVED_STATES, UNREACHABLE_STATES
from node.cli.output import clean
from node.cli.releasing import Json, list_releases
from node.cli.session import CLUSTER, ApiSession, own_member
from node.compose.beside import (
    SECRET_NAME,
    MountContext,
    RelativeMount,
    RelativeMountError,
    may_be_checkout_of,
    plan_relative_mounts,
)
from node.compose.pinning import find_host_dependencies, host_of, pick_common_host, pin_project, why_one_host
from node.compose.project import Project, named_volumes
from node.model import LaunchConfig, RefusedError, ServiceConfig
from node.model.file_trees import MAGIC
from node.state.rules.affinity import ON_LABEL
from node.state.tables.secret_files import check_mounts
from node.state.units import launches_of
from node.state.volumes.mounts import is_folder, is_system_path, may_lose_data
from node.state.volumes.needs import local_data

ORPHANED_AFTER = 3600
"""Age in seconds from which a secret with project files is deleted if its stack does not exist.

A younger one may belong to a first `up` that has not created the stack yet.
"""


class HostPinning(NamedTuple):
    """The options of `up` that pin the stack to a host (--on, --here) or unpin it (--anywhere)."""

    on: str | None = None
    """Name or id of the host to pin the stack to."""
    here: bool = False
    """Whether to pin the stack to the host on which this command runs."""
    anywhere: bool = False
    adopts: bool = False
    """Whether containers of Docker Compose are taken over, whose host is not known yet."""

    @property
    def flags(self) -> list[str]:
        """The options as they were typed."""
        return ["--on", self.on] if self.on else ["--here"] if self.here else ["--anywhere"] if self.anywhere else []


KEEP_PINNING = HostPinning()
"""No pinning option was given: the stack stays pinned or unpinned as it is."""


def adapt_to_cluster(
    project: Project, stack: RemoteStack, report: Report, where: HostPinning, *, uploads: bool, is_from_git: bool
) -> Project:
    """Return the project pinned as `where` asks, and with its relative bind mounts resolved.

    Logs how each path is mounted. With `uploads`, large content is sent to a host. Raises CliError if the pinning is
    impossible or would separate a service from its data, or if a path cannot be mounted.
    """
    session = stack.session
    if host := _choose_host(project, stack, where):
        project = pin_project(project, host, {} if project.host else {ON_LABEL: host})
        report.info(f"Stack {project.name} is kept on host {host}")
    elif host := _default_host(project, stack, where):
        why = why_one_host(project)
        stack.creation_query["requireAllHosts"] = "true"  # The user has not agreed to do without the others' data.
        project = pin_project(project, host, {ON_LABEL: host})
        report.info(f"Stack {project.name} is kept on host {host}, since {why}: --on HOST and --anywhere change that")
    elif (signs := list(find_host_dependencies(project))) and len(_hosts(session)) > 1:
        report.warn(f"{', '.join(signs[:3])} of whichever host it gets: `up --on HOST` keeps the stack on one host")
    _check_data_stays(project, stack)
    if not project.relative_mounts:
        return project
    named = {host_of(each.config) for each in project.services.values() if each.config.launch.image}
    volumes = [row for row in session.list("volume", removed_null="") if row["name"]]
    around = MountContext(
        kind_of=kind_of,
        pack=Packer(session, report, project.name, uploads, is_from_git, host).pack,
        has_value=stack.has_secret,
        running=stack.configs(),
        on_hosts={row["name"] for row in volumes},
        is_here=where.here and named == {host},
    )
    try:
        planned, found = plan_relative_mounts(project, around)
        for launch in _launches([each.config for each in planned.services.values()]):
            check_mounts(launch)
    except RelativeMountError as error:
        raise CliError(clean(error.args[0]), try_=clean(error.args[1])) from None
    except RefusedError as error:
        raise CliError("the files beside the compose file cannot travel", clean(error.refused.message)) from None
    hosts = _hosts(session)
    for each in found:
        _check_no_data_left(each, around, stack, volumes)
        homes = {row["hostId"] for row in volumes if row["name"] == each.source}
        where_is = ", ".join(sorted(name for key, name in hosts.items() if key in homes)) or host
        shown = replace(each, source=project.aliases.get(each.source, each.source))
        report.info(clean(_describe(shown, project.name, where_is)))
        for warning in _warnings(each, is_in_place=bool(host) and host == _own_host(session)):
            report.warn(clean(warning))
    return planned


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


def _default_host(project: Project, stack: RemoteStack, where: HostPinning) -> str:
    """Return the host for a new stack that needs one: that with its data, or else that with the fewest containers."""
    if stack.services or where.anywhere or where.adopts or not why_one_host(project):
        return ""
    rows, volumes, containers = (stack.session.list(kind, removed_null="") for kind in ("host", "volume", "container"))
    load = Counter(each.get("hostId") for each in containers)
    rows.sort(
        key=lambda row: (row["state"] != "active" or row.get("agentState") in UNREACHABLE_STATES, load[row["id"]])
    )
    held = {
        row["name"].lower(): [each["name"] or "" for each in volumes if each["hostId"] == row["id"]] for row in rows
    }
    return pick_common_host(project, held)


def _check_data_stays(project: Project, stack: RemoteStack) -> None:
    """Raise CliError if a service gets a rule for another host than the one with its data."""
    wanted = {name.lower(): host_of(each.config) for name, each in project.services.items()}
    moved = [each for each in stack.configs() if wanted.get(each.name.lower(), "") not in ("", host_of(each))]
    for config in (each for each in moved if not all(map(may_lose_data, _launches([each])))):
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


def _describe(each: RelativeMount, stack: str, host: str) -> str:
    """Say what becomes of a path. `host` is where its volume is, or empty if that is not known yet."""
    if not each.source:
        hint = "; `:rw` makes it writable" if each.is_written and not each.declared_as else ""
        return f"{each.shown} travels as a read-only copy{hint}"
    if is_folder(each.source):
        return f"{each.shown} is mounted in place: {each.source} of its host"
    place = f"{each.shown} is the volume {each.source}{host and f' on {host}'}"
    if each.writer and each.kind != "file" and each.value in (None, b"", MAGIC):
        # Files that are fetched into the path itself would travel back with the next release.
        service, sidekick, target = each.writer
        container = f"{stack}_{service}_{sidekick}_1" if sidekick else f"{stack}/{service}"
        fetch = shlex.join(("node", "cp", f"{container}:{target}/.", f"{os.path.basename(each.path)}-copy"))
        return f"{place}; what containers write there does not appear here: `{fetch}` fetches it"
    hint = "; if it is only read, `:ro` lets its services run on any host and upgrade without a gap"
    rule = ", from which releases delete only what git has tracked" if each.kind == "folder" else ""
    return place + (rule + hint if each.value and each.value != MAGIC and not each.declared_as else "")


def _warnings(each: RelativeMount, *, is_in_place: bool) -> Iterator[str]:
    if is_folder(each.source):
        if each.kind != "missing" and not (is_in_place and each.source == each.path):
            bring = f"`node cp` brings files there, and `x-corral: {{copy: [{each.shown}]}}` makes it a read-only copy"
            yield f"{each.shown} stays what its host has, and nothing travels: {bring}"
    elif not each.source and each.kind == "missing":
        yield f"{each.shown} is missing here, so it is an empty folder"
    elif each.source and each.kind == "file" and (each.value or b"").startswith(b"#!"):
        yield f"{each.shown} is a writable script, which cannot be updated while another container runs it: add `:ro`"


def _hidden_folders(each: RelativeMount, around: MountContext) -> list[str]:
    """Return the folders of hosts that may have the data of a path which is about to get a new volume."""
    if not each.source or is_folder(each.source) or each.source in {*around.on_hosts, *named_volumes(around.running)}:
        return []
    # Any folder could be a checkout of `.`, so its name must be that of this one.
    ending = "/" + each.path.rpartition("/")[2]
    return sorted(name for name in around.on_hosts if may_be_checkout_of(name, each) and name.endswith(ending))


def _check_no_data_left(
    each: RelativeMount, around: MountContext, stack: RemoteStack, volumes: Sequence[dict[str, Any]]
) -> None:
    """Raise CliError if a path would start empty although the stack may have left its data in another checkout.

    A folder counts if its checkout is named like the stack, or if nothing uses it and the stack is not new; but never
    if it is another stack's, and no service of this one uses it.
    """
    hidden, own = _hidden_folders(each, around), {row["id"] for row in stack.services.values()}
    for row in (row for row in volumes if row["name"] in hidden):
        users = {user["id"] for user in row["usedBy"] if user["kind"] == "service"}
        is_foreign = users or row["ownerId"] not in (None, (stack.row or {}).get("id"))
        if is_foreign and users.isdisjoint(own):
            continue
        left = row["name"]
        is_named_alike = left.endswith(f"/{stack.name}{each.shown.removeprefix('.')}")
        if is_named_alike or (stack.row and not row["usedBy"]):
            host = _hosts(stack.session).get(row["hostId"], row["hostId"])
            raise CliError(
                clean(f"{each.shown} would start without the data that host {host} has in {left}"),
                try_=clean(
                    f"to use it, write {left} in place of {each.shown} for one `up`;"
                    f" to do without, `node volume rm {host}:{left}`, which deletes no files"
                ),
            )


def check_files_arrived(project: Project, stack: RemoteStack, names: Sequence[str]) -> None:
    """Raise CliError if data has kept a change of the project's files from a container of the services `names`."""
    if not project.relative_mounts:
        return
    stack.refresh(with_containers=True)
    for name in filter(project.services.get, names):
        mounts = (each for launch in _launches([project.services[name].config]) for each in launch.secrets)
        rows = (each for each in stack.require(name).get("instances") or () if each["state"] not in REMOVED_STATES)
        notices = filter(None, ((each.get("fileNotices") or {}).get("not-updated") for each in rows))
        if any(project.secrets.get(each.name) is not None for each in mounts) and (why := next(notices, "")):
            advice = (
                "to keep the data, list the path under `x-corral: {data: […]}`; otherwise make your changes"
                " there with `node cp` or `node compose exec`, and run `up --force-recreate`; if the file is only"
                " open, run `node compose stop` and `up`"
            )
            raise CliError(f"service {name} is deployed, but with its earlier files", clean(why), advice)


def drop_unused_copies(project: Project, stack: RemoteStack, report: Report) -> None:
    """Delete the uploaded files and revisions of secrets that neither stack nor releases use.

    The files of stacks that no longer exist are deleted too, once they are ORPHANED_AFTER seconds old.
    """
    session = stack.session
    used = {mount.name for launch in _launches(stack.configs()) for mount in launch.secrets} | {*project.secrets}
    bases, rows = {base_name(each) for each in own_secrets(project)}, session.list("secret")
    made = [(match[1], row) for row in rows if (match := SECRET_NAME.fullmatch(base_name(row["name"])))]
    made += [(project.name, row) for row in rows if base_name(row["name"]) in bases and (project.name, row) not in made]
    used |= _secrets_of(stack.releases() if made else ())
    stacks = {row["name"].lower(): row for row in session.list("stack", removed_null="")} if made else {}
    unused = [(owner, row) for owner, row in made if row["name"] not in used]
    long_ago = time.time() - ORPHANED_AFTER
    if orphans := {row["name"] for owner, row in unused if owner not in stacks and row["createdTS"] / 1000 < long_ago}:
        for other in (each for each in stacks.values() if each["release"]):  # It may have had that name before.
            orphans -= _secrets_of(list_releases(session, other))
    for owner, row in unused:
        if owner == project.name or row["name"] in orphans:
            with suppress(CliError):  # The cluster refuses while a rollback needs it; a later `up` tries again.
                session.client.delete(session.path("secret", row["id"]))
                report.info(f"Removed secret {row['name']}, which nothing uses")


def _secrets_of(releases: Iterable[Json]) -> set[str]:
    """Return the secrets that a rollback to one of these releases would need."""
    good = (each for each in releases if each["state"] == "succeeded")
    return {name for release in good for each in release["services"] for name in each["secrets"]}
