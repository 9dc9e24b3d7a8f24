"""The API resource `container`, and its base type `instance`.

A container's state follows from its desired state and what its host has reported.
In the API, a stack is an `environment`, and an environment is a `project` or `account`.
"""

from collections.abc import Iterator
from typing import get_args

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.balances import MIGRATE
from node.api.definitions.common import (
    CONTAINER_STATES,
    REMOVAL_STATES,
    account_of,
    common_fields,
    common_values,
    environment_for_new,
    find_in,
    may_see_owned,
    no_rows,
    rows_of,
    text_or_keep,
)
from node.api.definitions.definition import Action, Creation, Definition, Input, Relationship, Values, define
from node.api.definitions.expose_maps import maps_of_container
from node.api.definitions.field_flags import CREATE, NULLABLE
from node.api.definitions.launch import CONFIG_FIELDS, launch_of, launch_values, version_of
from node.api.definitions.logs import CONTAINER_LOG_ACTION, LOG_FILE
from node.api.definitions.lookups import LOOKUP
from node.api.definitions.networking import labels_named
from node.api.definitions.streams import CONTAINER_LINKS, CONTAINER_STREAMS
from node.api.definitions.usage import USAGE_FILE
from node.api.definitions.volumes import prepare_volumes
from node.api.derived.conditions import CONDITION, container_condition, describe_unknown_condition
from node.api.derived.container_states import container_message
from node.api.derived.exits import EXIT_CAUSES, exit_cause, exit_reason
from node.api.derived.rows import Label, ListedVolume, mounts_of, ports_of, volumes_on
from node.commands import AnyCommand, CreateContainer, RestartContainer, SetContainerDesired, UpdateContainer
from node.http.server.errors import ApiError
from node.model import Container, Host, Service
from node.plan.conditions import container_state
from node.plan.engine_health import describe_engine, is_engine_responsive
from node.plan.host.spec import hostname_of, render_labels
from node.state.builds import build_in_use
from node.state.protection import privileges_of
from node.state.resources.published import mapping_text, wanted_ports
from node.state.tables.drains import is_past_drain_deadline, with_effective_desired
from node.state.tables.health import HealthState, container_health
from node.state.units import resolve_sidekick_name
from node.state.volumes.claims import why_held


def _values(call: Call, row: Container) -> Values:
    host = None if row.host_id is None else call.state.hosts.get(row.host_id)
    state = container_state(row if host is None else with_effective_desired(host, row))
    condition = container_condition(call, row)
    host_message = describe_unknown_condition(call, row) if condition == "unknown" else _engine_message(call, row)
    values = common_values(
        row,
        kind="container",
        owner=row.environment_id,
        state=state,
        message=host_message or container_message(row, state),
        failed=state == "error",
    )
    return {
        **launch_values(row.launch),
        **values,
        "completions": row.completions,
        "condition": condition,
        "createIndex": row.create_index or None,
        "dataVolumesFrom": _volume_providers(call, row),
        "fileNotices": row.seen.file_notices or None,
        "environmentId": format_id("environment", row.stack_id),
        "deploymentUnitUuid": row.deployment_unit or None,
        "exitCause": None if host_message else exit_cause(row),
        "exitCode": row.seen.exit_code,
        "exitReason": exit_reason(row),
        "externalId": row.seen.external_id,
        "finishedAt": row.seen.finished,
        "firstRunning": row.first_started or row.seen.started,
        "healthState": None if condition == "unknown" else container_health(row),
        "hostId": format_id("host", row.host_id),
        "hostname": hostname_of(row),
        "hostPrivileges": [f"{field} {text}" for field, text in privileges_of(row)],
        "imageDigest": build.text if (build := build_in_use(row)) else None,
        "movesToHostId": format_id("host", row.moves_to),
        "labels": {**row.launch.labels, **render_labels(row, call.state)},
        "nativeContainer": False,
        "networkContainerId": format_id("container", row.network_of),
        "ports": _ports_shown(row),
        "primaryIpAddress": row.address,
        "serviceId": format_id("service", row.service_id),
        "startCount": row.seen.starts,
        "startedAt": row.seen.started,
        "version": version_of(row.service_id, row.version_stamp),
    }


def _volume_providers(call: Call, row: Container) -> list[str | None] | None:
    """Return the ids of the containers whose volumes a container shares, or None if it shares none."""
    if not (names := row.launch.data_volumes_from_launch_configs):
        return None
    unit = {each.sidekick: each.id for each in call.index.containers_of_unit.get(row.deployment_unit, ())}
    return [format_id("container", unit[key]) for name in names if (key := resolve_sidekick_name(name, unit)) in unit]


def _ports_shown(row: Container) -> list[str]:
    """Return the published ports, or those to publish; none on a network where ports are not published."""
    if row.ports or not wanted_ports(row.launch):
        return [mapping_text(port) for port in row.ports]
    return list(row.launch.ports)


def _engine_message(call: Call, row: Container) -> str | None:
    """Return why the container waits for Docker on its host: that says more than the last error of a dying Docker."""
    host = None if row.host_id is None else call.state.hosts.get(row.host_id)
    if host is None or row.desired != "running" or row.seen.status == "running" or row.removed:
        return None
    if is_past_drain_deadline(host):
        return f"{host.name} is drained: `node host activate {host.name}` starts it again"
    if is_engine_responsive(host):
        return why_held(host, row)
    return f"{host.name}: {describe_engine(host)}" if host.up else None


def _create(call: Call, data: Input) -> Creation:
    return Creation(
        CreateContainer(
            uuid=call.new_uuid(),
            environment_id=environment_for_new(call),
            name=data.get("name") or "",
            # For a standalone container, `startOnCreate` is the command's `start`.
            launch=launch_of({**data, "startOnCreate": None}),
            description=data.get("description"),
            start=data["startOnCreate"],
        )
    )


def _update(call: Call, row: Container, data: Input) -> UpdateContainer:
    if (data.get("name") or row.name) != row.name:
        raise ApiError("InvalidOption", "a container keeps its name for life: it is Docker's name too", field="name")
    return UpdateContainer(id=row.id, description=text_or_keep(data, "description"))


def _remove(call: Call, row: Container, data: Input | None = None) -> SetContainerDesired:
    return SetContainerDesired(id=row.id, desired="removed", why="removed by a person")


def _stop(call: Call, row: Container, data: Input) -> AnyCommand:
    if data.get("remove"):
        return _remove(call, row)
    return SetContainerDesired(id=row.id, desired="stopped", why="stopped by a person")


def _kill(call: Call, row: Container, data: Input) -> SetContainerDesired:
    if row.desired == "removed":
        return SetContainerDesired(id=row.id, desired="removed", why="killed by a person", kills=True)
    return SetContainerDesired(id=row.id, desired="stopped", why="killed by a person", kills=True)


def _start(call: Call, row: Container, data: Input) -> SetContainerDesired:
    return SetContainerDesired(id=row.id, desired="running", why="started by a person")


def _host(call: Call, row: Container) -> list[Host]:
    host = None if row.host_id is None else call.state.hosts.get(row.host_id)
    return [] if host is None else [host]


def _services(call: Call, row: Container) -> list[Service]:
    service = None if row.service_id is None else call.state.services.get(row.service_id)
    return [] if service is None else [service]


def _labels(call: Call, row: Container) -> Iterator[Label | None]:
    return labels_named(call, row.environment_id, row.launch.labels)


def _volumes(call: Call, row: Container) -> Iterator[ListedVolume | None]:
    yield from prepare_volumes(call.index, row.host_id or 0)
    known = call.index.found(volumes_on, row.host_id or 0)
    numbers = dict.fromkeys(mount.volume_id for mount in mounts_of(row))
    yield from (known[number] for number in numbers if number in known)


_SETTLED = frozenset({"running", "paused", "stopped", "error"})
_LIVE_STATES = frozenset(CONTAINER_STATES) - REMOVAL_STATES
_HEALTH = "the hosts that check a container set its health"

_COMMON = {
    **common_fields(CONTAINER_STATES),
    "environmentId": define("reference[environment]", NULLABLE, description="the container's stack"),
    "externalId": define("string", NULLABLE, max_length=128),
    "hostId": define("reference[host]", NULLABLE),
    "serviceId": define("reference[service]", NULLABLE),
}
_LINKS = (
    Relationship("account", "project", account_of),
    Relationship("healthcheckInstanceHostMaps", "healthcheckInstanceHostMap", no_rows, many=True),
    Relationship("hosts", "host", _host, many=True),
    Relationship("instanceLabels", "label", _labels, many=True),
    Relationship("instanceLinks", "instanceLink", no_rows, many=True),
    Relationship("mounts", "mount", lambda call, row: mounts_of(row), many=True),
    Relationship("ports", "port", lambda call, row: ports_of(row), many=True),
    Relationship("serviceEvents", "serviceEvent", no_rows, many=True),
    Relationship("serviceExposeMaps", "serviceExposeMap", maps_of_container, many=True),
    Relationship("services", "service", _services, many=True),
    Relationship("targetInstanceLinks", "instanceLink", no_rows, many=True),
    Relationship("volumes", "volume", _volumes, many=True),
    *CONTAINER_LINKS,
)
_ACTIONS = (
    Action("update", _SETTLED, output="instance", command=_update),
    Action("start", frozenset({"stopped", "error"}), output="instance", command=_start),
    Action(
        "stop",
        frozenset({"running", "paused", "starting", "restarting", "creating", "requested"}),
        input="instanceStop",
        output="instance",
        command=_stop,
    ),
    Action(
        "restart",
        frozenset({"running", "paused"}),
        output="instance",
        command=lambda call, row, data: RestartContainer(id=row.id),
    ),
    Action("remove", frozenset({"stopped", "error", "requested", "creating"}), output="instance", command=_remove),
    MIGRATE,
    Action("updatehealthy", output="instance", later=_HEALTH),
    Action("updatereinitializing", output="instance", later=_HEALTH),
    Action("updateunhealthy", output="instance", later=_HEALTH),
    Action("console", input="instanceConsoleInput", output="instanceConsole", later="virtual machines are not built"),
)
_CONTAINER_ACTIONS = (
    Action("kill", frozenset({"running", "paused", "restarting", "stopping"}), output="container", command=_kill),
    CONTAINER_LOG_ACTION,
    *CONTAINER_STREAMS,
    LOOKUP,
    Action("setlabels", input="setLabelsInput", output="container", later="labels are set when a container is made"),
)

CONTAINER = Definition(
    id="container",
    prefix="1i",
    plural="containers",
    fields={
        **_COMMON,
        **CONFIG_FIELDS,
        "fileNotices": define(
            "map[string]",
            NULLABLE,
            description="why its volumes differ from the project's files, by codes such as `kept`",
        ),
        "completions": define(
            "int",
            is_filter=False,
            description="how often the container has exited with code 0 after running for less than ten minutes",
        ),
        "condition": CONDITION,
        "createIndex": define("int", NULLABLE, max_length=255),
        "deploymentUnitUuid": define("string", NULLABLE, max_length=128),
        "exitCause": define(
            "enum",
            NULLABLE,
            options=EXIT_CAUSES,
            description=(
                "why the container's process ended or did not start; null if it runs, was stopped, or failed for "
                "another reason"
            ),
        ),
        "exitCode": define(
            "int", NULLABLE, description="the exit code of the container's last process; null once it runs again"
        ),
        "exitReason": define("string", NULLABLE, description="why the container does not run, such as `exit code 3`"),
        "finishedAt": define("date", NULLABLE, description="when the container last exited"),
        "firstRunning": define("date", NULLABLE, max_length=255),
        "healthState": define(
            "enum",
            NULLABLE,
            max_length=128,
            options=(*get_args(HealthState), "updating-healthy", "updating-unhealthy"),
        ),
        "hostPrivileges": define(
            "array[string]",
            description="the settings that give the container privileges on its host, such as `pidMode host`",
        ),
        "imageDigest": define(
            "string",
            NULLABLE,
            description="the digest of the container's image, or else the image id; only in services",
            is_filter=False,
        ),
        "movesToHostId": define(
            "reference[host]", NULLABLE, description="the host to which `migrate` was asked to move the container"
        ),
        "nativeContainer": define("boolean", max_length=255),
        "primaryIpAddress": define("string"),
        "startCount": define("int", NULLABLE, max_length=255),
        "startedAt": define("date", NULLABLE, description="when the container last started"),
        "systemContainer": define("enum", NULLABLE, max_length=128, options=("NetworkAgent", "LoadBalancerAgent")),
    },
    links=_LINKS,
    files=(LOG_FILE, USAGE_FILE),
    actions=(*_ACTIONS, *_CONTAINER_ACTIONS),
    acl={"admin": "crud", "project": "crud"},
    rows=rows_of("containers"),
    find=find_in("containers"),
    may_see=may_see_owned,
    values=_values,
    create=_create,
    update=_update,
    delete=_remove,
    delete_states=_LIVE_STATES,
)

INSTANCE = Definition(
    id="instance",
    prefix="1i",
    plural="instances",
    fields=_COMMON,
    links=_LINKS,
    actions=_ACTIONS,
    acl={"admin": "r", "project": "r"},
    rows=rows_of("containers"),
    find=find_in("containers"),
    may_see=may_see_owned,
    values=_values,
    is_base=True,
)
"""Rancher's base type of containers: it lists the same resources as CONTAINER."""

INSTANCE_STOP = Definition(
    id="instanceStop",
    plural="instanceStops",
    fields={
        "remove": define("boolean", CREATE),
        "timeout": define("int", CREATE, later="a container gets its stopTimeout to stop, or 10 seconds"),
    },
    acl={"admin": "c", "project": "c"},
)
"""The request body of a container's `stop` action."""
