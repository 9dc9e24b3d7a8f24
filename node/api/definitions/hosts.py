"""The API resource `host` with its actions, and `hostData`: the volumes and folders that only one host has."""

from collections.abc import Sequence

from msgspec.structs import replace

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.common import (
    DEFAULT_STATES,
    account_of,
    common_fields,
    common_values,
    find_in,
    may_see_owned,
    no_rows,
    rows_of,
    text_or_keep,
)
from node.api.definitions.definition import Action, Deferred, Definition, Input, Relationship, Values, define
from node.api.definitions.endpoints import endpoints_of
from node.api.definitions.field_flags import NULLABLE, UPDATE
from node.api.definitions.hardware import info_of
from node.api.definitions.host_roles import ROLE_ACTIONS, ROLES, role_name
from node.api.definitions.local_images import IMAGE_ACTIONS
from node.api.definitions.networking import labels_named, physical_host_of
from node.api.definitions.orchestration import drain_waits_for, status_values
from node.api.definitions.rescues import PLAN_RESCUE
from node.api.definitions.storage import pool_of
from node.api.definitions.streams import HOST_LINKS, HOST_STREAMS
from node.api.definitions.usage import USAGE_FILE
from node.api.definitions.volume_binding import BIND_ACTION
from node.api.definitions.volume_moves import MOVE_ACTIONS, move_values
from node.api.derived.drains import awaited_host_report, drain_values, pods_left
from node.api.derived.reach import describe_absence, describe_isolation, is_reachable
from node.api.derived.rows import IpAddressRow, host_address
from node.commands import DrainHost, RemoveHost, SetHostState, UpdateHost
from node.http.server.errors import ApiError
from node.model import FACT_LABELS, Container, Host
from node.model.hosts import VOTE_LABEL
from node.plan.engine_health import describe_engine, is_engine_responsive
from node.plan.host.problems import orchestrator_problem, problem_text
from node.plan.tunnel_health import describe_tunnel
from node.state.host_removal import describe_host_data, host_removal, is_only_control
from node.state.resources.published import own_ports_by_text
from node.state.resources.reservations import capacity_of, reserved_on
from node.state.tables.clouds import machine_of_host

MAX_LISTED = 100
"""Most volumes and folders that a `hostData` response names."""
COMPUTE_TOTAL = 1_000_000
"""The fixed value of a host's field `computeTotal`, which exists only for compatibility with Rancher."""


def _containers(call: Call, row: Host) -> Sequence[Container]:
    return call.index.containers_of_host.get(row.id, ())


def _addresses(call: Call, row: Host) -> list[IpAddressRow]:
    address = host_address(row)
    return [] if address is None else [address]


async def _refresh(call: Call, text: str | None) -> None:
    """Request the load of the hosts that the answer will show."""
    rows = rows_of("hosts")(call) if text is None else [find_in("hosts")(call, text)]
    await call.node.usages.refresh([row for row in rows if row and row.up and may_see_owned(call, row)])


def _agent_state(call: Call, row: Host) -> str | None:
    if row.state == "removed":
        return None
    # Rancher's agent was a container: without Docker it did not answer either.
    return "active" if row.up and is_engine_responsive(row) and is_reachable(call, row) else "reconnecting"


def _message(call: Call, row: Host) -> str | None:
    """Return the problems that the host reports, or that it is unreachable."""
    if row.removed is not None:
        return None
    absence = describe_isolation(call) if row.node == call.consensus.node else describe_absence(call, row)
    orchestrator_message = orchestrator_problem(row)
    problems = (
        absence,
        describe_engine(row),
        describe_tunnel(row),
        problem_text(call.members.get(row.node)),
        orchestrator_message,
        awaited_host_report(call.state, row) if row.drain else None,
    )
    return "; ".join(each for each in problems if each) or None


def _drain(call: Call, row: Host) -> Values | None:
    if row.drain is None:
        return None
    pods = pods_left(call.state, row)
    values = drain_values(call.state, row.drain, _containers(call, row), call.index.containers_of_service, pods)
    awaited = awaited_host_report(call.state, row)
    is_waiting = awaited or drain_waits_for(call.state, row)
    return values | {"state": "draining"} if is_waiting else values


def _values(call: Call, row: Host) -> Values:
    # `transitioning` stays "no": clients that wait for a host would take "error" for the result of their change.
    values = common_values(row, kind="docker", owner=row.environment_id, state=row.state, message=_message(call, row))
    capacity, reserved = capacity_of(row), reserved_on(_containers(call, row))
    return {
        **values,
        "agentIpAddress": row.address or None,
        "agentState": _agent_state(call, row),
        "computeTotal": COMPUTE_TOTAL,
        "drain": _drain(call, row),
        "hostname": row.name,
        "info": info_of(call, row),
        "labels": row.all_labels,
        "memory": capacity.memory or None,
        "memoryReserved": reserved.memory,
        "milliCpu": capacity.milli_cpu or None,
        "milliCpuReserved": reserved.milli_cpu,
        "nodeId": row.node,
        "orchestration": status_values(call.state, row),
        "physicalHostId": format_id("physicalHost", row.id),
        "overlaySubnet": row.subnet or None,
        "publicEndpoints": endpoints_of(call, _containers(call, row)),
        "reservedPorts": own_ports_by_text(row),
        "role": role_name(row.is_worker),
        "volumeMoves": move_values(row),
    }


def _update(call: Call, row: Host, data: Input) -> UpdateHost:
    labels = data.get("labels")
    if labels is not None and labels.get(VOTE_LABEL) != row.labels.get(VOTE_LABEL) and call.caller.kind != "admin":
        why = f"voters hold the cluster's CA key, so only administrators change the label {VOTE_LABEL}: ask one"
        raise ApiError("Forbidden", why, field="labels")
    return UpdateHost(
        id=row.id,
        name=data.get("name"),
        description=text_or_keep(data, "description"),
        # Clients send back all labels that they were shown.
        labels=None if labels is None else {name: text for name, text in labels.items() if name not in FACT_LABELS},
    )


def _remove(call: Call, row: Host, data: Input | None = None) -> Deferred:
    return lambda access: _checked_removal(call, row)


async def _checked_removal(call: Call, row: Host) -> RemoveHost:
    if call.state.cluster.is_paused and not row.is_placeholder:  # `resume` would no longer check that it is off.
        advice = f"first run `node backup resume`, with `--without {row.name}` if that host is off"
        raise ApiError("Conflict", f"no host is removed while the restored cluster is paused: {advice}")
    removal = host_removal(call.state, row, lose_data=call.query.get("loseData") == "true")
    if (machine := machine_of_host(call.state, row)) is None:
        return removal
    if call.caller.kind != "admin":
        raise ApiError("Forbidden", f"{row.name} is a machine at {machine.driver}: ask an administrator to remove it")
    if (fate := call.query.get("machine")) not in ("destroy", "keep"):
        choices = "add machine=destroy to destroy it with its disk, or machine=keep to go on paying for it"
        raise ApiError("Conflict", f"{row.name} is a machine at {machine.driver}: {choices}")
    return replace(removal, machine=fate)


def _data_values(call: Call, row: Host) -> Values:
    found = describe_host_data(call.state, row) if row.removed is None else []
    return {"count": len(found), "volumes": found[:MAX_LISTED], "isOnlyControl": is_only_control(call.state, row)}


HOST_DATA = Definition(
    id="hostData",
    plural="hostData",
    fields={
        "count": define("int", description="the number of volumes and folders that only this host has"),
        "isOnlyControl": define(
            "boolean",
            description=(
                "whether only this host has the objects of Kubernetes or Swarm; these are then the first entry of "
                "`volumes`"
            ),
        ),
        "volumes": define(
            "array[string]", description=f"the first {MAX_LISTED} volumes and folders, each with its users in brackets"
        ),
    },
    acl={"admin": "", "project": ""},
    values=_data_values,
    is_ephemeral=True,
)


_INACTIVE = frozenset({"inactive"})
_ACTIVE = frozenset({"active"})

HOST = Definition(
    id="host",
    prefix="1h",
    plural="hosts",
    fields={
        **common_fields(DEFAULT_STATES),
        "agentIpAddress": define("string", NULLABLE),
        "agentState": define("string", NULLABLE, max_length=128),
        "computeTotal": define("int", NULLABLE, max_length=255),
        "drain": define(
            "json",
            NULLABLE,
            description="the progress of `evacuate`: `state`, `deadline`, `containers`; null without a drain",
        ),
        "hostname": define("string"),
        "info": define("json"),
        "labels": define("map[string]", UPDATE),
        "memory": define("int", NULLABLE, description="the host's total memory in bytes, which containers can reserve"),
        "memoryReserved": define(
            "int", description="the sum of `memoryReservation` of the host's containers, in bytes"
        ),
        "milliCpu": define(
            "int",
            NULLABLE,
            description="the host's total CPU in thousandths of a processor, which containers can reserve",
        ),
        "milliCpuReserved": define("int", description="the sum of `milliCpuReservation` of the host's containers"),
        "nodeId": define("string", description="the id of the Corral daemon on the host"),
        "orchestration": define(
            "json",
            NULLABLE,
            description="the status of Kubernetes or Swarm on the host: `phase`, `message`, `control`, `api`",
        ),
        "overlaySubnet": define("string", NULLABLE, description="the host's subnet of the overlay network"),
        "physicalHostId": define("reference[physicalHost]", NULLABLE, max_length=255),
        "publicEndpoints": define("array[publicEndpoint]", NULLABLE),
        "reservedPorts": define(
            "map[string]", description="what Corral itself uses ports of the host for, by port, such as `8080/tcp`"
        ),
        "role": define(
            "enum", options=ROLES, description="root on a manager controls the cluster; on a worker, its environment"
        ),
        "volumeMoves": define(
            "array[json]",
            description=(
                "the latest moves of volumes away from the host: `uuid`, `volumes`, `toHostId`, `step`, `sentBytes`, "
                "`error`"
            ),
        ),
    },
    links=(
        Relationship("account", "project", account_of),
        Relationship("containerEvents", "containerEvent", no_rows, many=True),
        Relationship("healthcheckInstanceHostMaps", "healthcheckInstanceHostMap", no_rows, many=True),
        Relationship(
            "hostLabels", "label", lambda call, row: labels_named(call, row.environment_id, row.all_labels), many=True
        ),
        Relationship("instances", "instance", _containers, many=True),
        Relationship("ipAddresses", "ipAddress", _addresses, many=True),
        Relationship("localData", "hostData", lambda call, row: row),
        Relationship("physicalHost", "physicalHost", lambda call, row: physical_host_of(row)),
        Relationship("serviceEvents", "serviceEvent", no_rows, many=True),
        Relationship("storagePools", "storagePool", lambda call, row: [pool_of(row)], many=True),
        *HOST_LINKS,
    ),
    files=(USAGE_FILE,),
    actions=(
        Action("update", _ACTIVE | _INACTIVE, output="host", command=_update),
        Action(
            "activate",
            _INACTIVE,
            output="host",
            command=lambda call, row, data: SetHostState(id=row.id, state="active"),
        ),
        Action(
            "deactivate",
            _ACTIVE,
            output="host",
            command=lambda call, row, data: SetHostState(id=row.id, state="inactive"),
        ),
        Action(
            "evacuate",  # The name that later releases of Rancher 1 have for it.
            _ACTIVE | _INACTIVE,
            input="hostEvacuation",
            output="host",
            command=lambda call, row, data: DrainHost(id=row.id, deadline_ms=data.get("deadlineMillis")),
        ),
        Action("remove", _INACTIVE, output="host", command=_remove),
        *ROLE_ACTIONS,
        *MOVE_ACTIONS,
        PLAN_RESCUE,
        BIND_ACTION,
        *HOST_STREAMS,
        *IMAGE_ACTIONS,
    ),
    acl={"admin": "rud", "project": "rud"},
    rows=rows_of("hosts"),
    find=find_in("hosts"),
    refresh=_refresh,
    may_see=may_see_owned,
    values=_values,
    update=_update,
    delete=_remove,
    delete_states=_INACTIVE,
)
