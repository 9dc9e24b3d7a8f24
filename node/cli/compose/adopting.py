"""`compose up --adopt`: stops the containers that Docker Compose runs for a project, so that the stack can take over.

An adoption examines the project on all hosts, and so replaces the check of node.api.compose_projects.

The containers are never removed. They are reached through each host's Docker socket, as with `node docker`, so only
owners of the environment and administrators can adopt a project.
"""

import base64
import json
from collections.abc import Collection, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from itertools import product
from typing import Any, NamedTuple

from node.cli.compose.deployment import Deployment
from node.cli.crashes import fails_to_start
from node.cli.errors import CliError, abandon_flags
from node.cli.names import UNREACHABLE_STATES
from node.cli.output import clean
from node.cli.session import ApiSession
from node.compose.pinning import host_of
from node.compose.plan import PlanEntry
from node.engine.listed_containers import compose_label, data_mounts, is_from_compose, name_of
from node.model import ServiceConfig
from node.model.hosts import DATA_SEARCH_LABEL
from node.plan.host.spec import CLUSTER_LABEL
from node.state.rules.privileges import ANONYMOUS_VOLUME
from node.state.units import launches_of
from node.state.volumes.databases import database_kind, server_in
from node.state.volumes.inherited_mounts import effective_launches
from node.state.volumes.mounts import comparable_name, is_system_path, is_within, mounts_with_targets
from node.state.volumes.needs import local_data
from node.state.volumes.single_writer import SHARED, VOLUMES_LABEL, exclusive_volumes
lazy from node.cli.sockets import SocketEnded, connect_with
lazy from node.http.parser import InvalidMessage, ResponseParser
lazy from node.http.rendering import render_request

Json = dict[str, Any]

DEFAULT_VOLUMES_FOLDER = "/var/lib/docker/volumes"
DOCKER_TIMEOUT = 30.0
"""Seconds to wait for Docker's response. A stop has no limit here, because Docker applies the container's own."""


@dataclass(frozen=True, slots=True)
class Adoptable:
    """A container that Docker Compose has created, and that a service of the stack can replace."""

    host: Json
    """The API's row of the container's host."""
    row: Json
    """The container's entry in Docker's list."""
    successor: ServiceConfig
    """The service of the stack that replaces the container."""

    @property
    def title(self) -> str:
        return clean(f"{name_of(self.row)} on {self.host['name']}")


class _Loss(NamedTuple):
    """Data that an adoption would leave behind, and advice on how to keep it."""

    name: str
    """The container, or the host that is down: consent must name it."""
    data: str
    advice: str


def find_adoptable(
    deployment: Deployment, plan: Sequence[PlanEntry], *, given_up: Collection[str], yes: bool
) -> list[Adoptable]:
    """Return Docker Compose's containers for the services in `plan`, newest first. Changes nothing.

    Raises CliError if there are none, if they are on several hosts, if the plan leaves a service outdated, or if a
    service would not work as its container did. Leaving data behind needs its name in `given_up`. Leaving
    containers of the project running needs `yes`, or the user's consent.
    """
    project, session = deployment.project, deployment.stack.session
    if outdated := [each.name for each in plan if each.warning]:
        try_ = "add --upgrade, or remove the services first with `node compose rm`"
        raise CliError(f"the stack has {', '.join(outdated)} with other settings than the files", try_=try_)
    pins = {host_of(each.wanted.config) for each in plan if each.wanted}
    hosts = session.list("host", removed_null="")
    down = [host["name"] for host in hosts if host.get("agentState") in UNREACHABLE_STATES]
    configs = {each.name: each.wanted.config for each in plan if each.wanted}
    found, staying = list[Adoptable](), list[Json]()
    losses = [each for host in hosts if host["name"] in down for each in _data_on_down_host(host)]
    for host, row in _find_containers(deployment, [host for host in hosts if host["name"] not in down]):
        name, is_chosen_host = project.names.get(_service_of(row), ""), bool(pins & {"", host["name"].lower()})
        if name in configs and is_chosen_host:
            found.append(Adoptable(host, row, configs[name]))
            losses += _data_left_behind(found[-1])
        else:
            staying.append(row)
            losses += _data_without_successor(host, row, name, configs)
    if not found:
        what = f"no host has containers of these services of the Docker Compose project {project.name}"
        if down:
            raise CliError(what, clean(f"no answer from {', '.join(down)}"), "try again when all hosts are back")
        try_ = "name the project with -p; if its containers are gone, `up` finds named volumes without --adopt"
        raise CliError(what, try_=try_)
    places = {f"{compose_label(each.row, 'project')} on {each.host['name']}" for each in found}
    if len(places) > 1:
        raise CliError("several projects match", clean(", ".join(sorted(places))), "choose a host with --on HOST")
    _check_losses(deployment, losses, given_up)
    _check_no_other_writer(session, found)
    _check_no_undeclared_job(deployment, found)
    _confirm_split(deployment, staying, yes=yes)
    return found


def _data_on_down_host(host: Json) -> Iterator[_Loss]:
    """Yield what a host that cannot be searched may have, unless an operator has agreed to go on without that."""
    if (host.get("labels") or {}).get(DATA_SEARCH_LABEL) != "optional":
        label = f"node host label {host['name']} {DATA_SEARCH_LABEL}=optional"
        advice = f"try again when it is back; if it has none of this project, run `{label}`, and undo that later"
        yield _Loss(host["name"], f"any containers on {host['name']}, which is down", advice)


def _data_without_successor(host: Json, row: Json, name: str, planned: Collection[str]) -> Iterator[_Loss]:
    """Yield the data of a container that is not adopted, unless its service is only left for a later adoption.

    `name` is its service's name in the stack, and empty if the files lack that service.
    """
    if (paths := ", ".join(data_mounts(row))) and (not name or name in planned):
        advice = "--adopt takes over one host only, so choose that one with --on, or move the data first"
        if not name:
            advice = (
                f"the files have no service {_service_of(row)}: if you have renamed it, undo that; or remove that"
                " container, which keeps its named volumes and folders usable, but not its anonymous volumes"
            )
        yield _Loss(name_of(row), f"{paths} of {name_of(row)} on {host['name']}", advice)


def _service_of(row: Json) -> str:
    return compose_label(row, "service")


def _check_losses(deployment: Deployment, losses: Sequence[_Loss], given_up: Collection[str]) -> None:
    """Name all data that would be left behind; raise CliError unless all of it is `given_up`."""
    for name, data, advice in losses:
        deployment.report.warn(clean(f"leaving behind {data}" if name in given_up else f"to keep {data}: {advice}"))
    if lost := [each for each in losses if each.name not in given_up]:
        what = f"the stack would start without the data in {'; '.join(each.data for each in lost)}"
        flags = abandon_flags(each.name for each in lost)
        raise CliError(clean(what), try_=f"follow the advice above; to go on without that data, add {flags}")


def _check_no_undeclared_job(deployment: Deployment, containers: Sequence[Adoptable]) -> None:
    """Raise CliError if a container of a running project has completed, and the stack would restart it again and again.

    In a stopped project, servers have exited with 0 too.
    """
    if not any(each.row["State"] == "running" for each in containers):
        return
    for each in containers:
        service = deployment.project.services[each.successor.name]
        is_primary = comparable_name(_service_of(each.row)) == comparable_name(each.successor.name)
        if is_primary and service.restarts_by_default and each.row["Status"].startswith("Exited (0)"):
            what = f"{each.title} has completed, but Corral restarts a service without a `restart` policy when it exits"
            raise CliError(what, try_='give it `restart: "no"` if it is a job, and `restart: always` if it is a server')


def _confirm_split(deployment: Deployment, staying: Sequence[Json], *, yes: bool) -> None:
    """Ask before an adoption that leaves containers of the project running. Raises CliError without consent."""
    if names := ", ".join(name_of(row) for row in staying if row["State"] == "running"):
        effect = "published ports stay taken, and names do not resolve between the project and the stack"
        deployment.report.warn(clean(f"Docker Compose keeps running {names}: {effect}"))
        deployment.stack.session.confirm("Adopt only a part of the project?", yes=yes)


def _check_no_other_writer(session: ApiSession, containers: Sequence[Adoptable]) -> None:
    """Raise CliError if a successor would wait for a container outside Corral that the adoption does not stop.

    This only spares the user an outage. The host enforces the rule, and also resolves symlinks and looks at processes:
    see node.engine.foreign_containers.
    """
    stopped = {each.row["Id"] for each in containers}
    running = json.loads(_ask_docker(session, containers[0].host, "GET", "/containers/json"))
    others = [row for row in running if row["Id"] not in stopped and CLUSTER_LABEL not in (row.get("Labels") or {})]
    for config, row in product((each.successor for each in containers), others):
        launches = effective_launches(config.launch, config.sidekicks)
        names = (name for each in launches for name in exclusive_volumes(each))
        if name := next((name for name in names if _writes_to(row, name)), None):
            try_ = (
                f"stop that container first; if {config.name} only reads there, mount it with `:ro`; if it is no"
                f" second database server, give it the label {VOLUMES_LABEL}={SHARED}"
            )
            what = f"service {config.name} cannot start while {name_of(row)} writes to {name}"
            raise CliError(clean(what), try_=try_)


def _writes_to(row: Json, name: str) -> bool:
    """Whether a container writes to the volume or folder `name`, or is a database with a mount within it."""
    mounts = data_mounts(row)
    is_database = server_in(row.get("Command") or "") or database_kind(row["Image"])
    # Docker's list has no folder for an anonymous volume.
    folders = (
        each["Source"] or DEFAULT_VOLUMES_FOLDER for each in row.get("Mounts") or () if each["Destination"] in mounts
    )
    return name in mounts.values() or bool(is_database and any(is_within(each, [name]) for each in folders))


def _project_volumes(config: ServiceConfig) -> dict[str, str]:
    """Return the volumes that stand for a service's relative paths, by their paths in the containers."""
    return {
        each.target: volume.partition(":")[0]
        for launch in launches_of(config.launch, config.sidekicks)
        for each in launch.secrets
        if each.is_from_project and (volume := launch.volume_at(each.target))
    }


def _find_containers(deployment: Deployment, hosts: Sequence[Json]) -> Iterator[tuple[Json, Json]]:
    """Yield the host, and the entry in Docker's list, of each container that Docker Compose has for the project."""
    wanted = comparable_name(deployment.project.name)
    for host in hosts:
        for row in json.loads(_ask_docker(deployment.stack.session, host, "GET", "/containers/json?all=1")):
            if is_from_compose(row) and comparable_name(compose_label(row, "project")) == wanted:
                yield host, row


def _data_left_behind(container: Adoptable) -> Iterator[_Loss]:
    """Yield each writable mount whose data the container's successor would not get."""
    config, host, name = container.successor, container.host["name"], name_of(container.row)
    launches = launches_of(config.launch, config.sidekicks)
    mounts = (text for launch in launches for text in launch.data_volumes)
    delivered = {each.target for launch in launches for each in launch.secrets}
    ours = {(source, target) for source, target, _ in mounts_with_targets(mounts)}
    for mount in (each for each in container.row.get("Mounts") or () if each["RW"]):
        path = mount["Destination"]
        data = f"{path} of {container.title}"
        if mount["Type"] == "volume" and (mount["Name"], path) not in ours:
            advice = f"declare its volume with `name: {mount['Name']}`"
            if ANONYMOUS_VOLUME.match(mount["Name"]):
                advice = (
                    f"stop the container, copy the volume {mount['Name']} into a named one, mount that in the files,"
                    " and run `docker compose up -d`"
                )
            yield _Loss(name, data, advice)
        elif mount["Type"] == "bind" and any(path == target for _, target in ours):
            is_pinned_there = host_of(config) == host.lower()
            if not (is_pinned_there and (mount["Source"], path) in ours):
                volume = _project_volumes(config).get(path)
                first = f" (if the stack has the volume {volume}, `node compose down` and remove that first)"
                yield _Loss(
                    name, data, f"run this with --here in the project's folder on {host}{first if volume else ''}"
                )
        elif mount["Type"] == "bind" and path not in delivered and not is_system_path(mount["Source"]):
            yield _Loss(name, data, f"mount {mount['Source']} there again")


def take_over(deployment: Deployment, containers: Sequence[Adoptable]) -> None:
    """Stop Docker Compose's `containers`, disable their restart policy, and replace the stack's that fail to start.

    Call this when the stack's services exist, before they start. Raises CliError, without having changed anything, if
    the cluster would use other volumes than those of `containers`.
    """
    stack, report, session = deployment.stack, deployment.report, deployment.stack.session
    chosen = _volumes_to_bind(session, containers)
    way_back = f"`node compose stop`, then `docker compose up -d --force-recreate` on {containers[0].host['name']}"
    report.info(f"The containers of Docker Compose are kept. To go back: {way_back}")
    for each in containers:
        report.info(f"Stopping {each.title}")
        path = f"/containers/{each.row['Id']}"
        # With `restart: always`, Docker would start the container again after a reboot.
        _ask_docker(session, each.host, "POST", f"{path}/update", {"RestartPolicy": {"Name": "no"}})
        _ask_docker(session, each.host, "POST", f"{path}/stop", timeout=None)
    for name in chosen:  # Even an empty one is the project's.
        session.client.post(
            f"{session.path('host', containers[0].host['id'])}/?action=bindvolume", {"name": name, "empty": True}
        )
    # Containers of an earlier `up` have failed on the project's volumes or ports, and would retry only in a minute.
    stack.refresh(with_containers=True)
    for name in {each.successor.name for each in containers}:
        for row in stack.require(name).get("instances") or ():
            if fails_to_start(row):
                session.client.delete(session.path("container", row["id"]))


def _volumes_to_bind(session: ApiSession, containers: Sequence[Adoptable]) -> list[str]:
    """Return the volumes and folders that the stack takes over. Raises CliError if it has its own copy elsewhere."""
    host, names = containers[0].host, set[str]()
    for each in containers:
        launches = launches_of(each.successor.launch, each.successor.sidekicks)
        names |= {name for launch in launches for name in local_data(launch)} & {*data_mounts(each.row).values()}
    for row in session.list("volume", removed_null=""):
        if row["name"] in names and row["binding"] == "bound" and row["hostId"] != host["id"]:
            try_ = (
                f"if the stack has taken over before, leave --adopt out; to use the copy on {host['name']} instead, run"
                f" `node compose stop` and `node volume bind {row['name']} {host['name']}` first"
            )
            raise CliError(clean(f"the cluster has its own {row['name']} on another host"), try_=clean(try_))
    return sorted(names)


def _ask_docker(
    session: ApiSession,
    host: Json,
    method: str,
    target: str,
    body: Json | None = None,
    *,
    timeout: float | None = DOCKER_TIMEOUT,
) -> bytes:
    """Send one request to a host's Docker, and return the body of the response. Raises CliError if it fails."""
    content = b"" if body is None else json.dumps(body).encode()
    request = render_request(method, target, {"Host": "docker", "Content-Type": "application/json"}, content)
    parser, head, response = ResponseParser(method), None, b""
    access = session.client.post(f"{session.path('host', host['id'])}/?action=dockersocket")
    try:
        with closing(connect_with(session.target, access)) as socket:
            socket.post(base64.b64encode(request).decode())
            while head is None or not parser.is_complete:
                try:
                    parser.feed(base64.b64decode(socket.receive(timeout)))
                except SocketEnded as ended:
                    if ended.code != 1000:
                        raise
                    parser.feed(b"")
                if head := head or parser.take_head():
                    response += b"".join(iter(parser.take_body, b""))
    except (SocketEnded, InvalidMessage, TimeoutError) as error:
        raise CliError(f"Docker on {host['name']} does not answer", clean(str(error)), "see `node problems`") from None
    if head.status >= 400:
        raise CliError(f"Docker on {host['name']} refuses", clean(response.decode(errors="replace")))
    return response
