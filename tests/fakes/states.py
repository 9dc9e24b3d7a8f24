"""States for tests: a cluster grown by commands, as in life, with an agent that always succeeds."""

from collections.abc import Collection, Sequence
from random import Random
from typing import Any

import msgspec

from node.capabilities.volumes.plan.search import search_commands, wanted_names
from node.commands import (
    AdmitHost,
    AnyCommand,
    CreateService,
    CreateStack,
    InitCluster,
    Observation,
    RecordVolumeSearch,
    ReportContainers,
    ReportPull,
    SetSetting,
    UpdateEnvironment,
)
from node.config import FEATURE_LEVEL
from node.model import (
    DEFAULT_ENVIRONMENT_ID,
    UNRESOLVED,
    Container,
    ContainerStatus,
    Done,
    Host,
    ImageBuild,
    LaunchConfig,
    State,
    Volume,
)
from node.plan.leader.pull_tasks import pulls_of_host
from node.ports import EngineVolume
from node.replica_ports import ConsensusView
from node.state.apply import apply
from node.state.tables.drains import with_effective_desired
from node.steps import finish
from protocol.ids import Index, NodeId, Term, new_node_id

CLUSTER_ID = "c0" * 16
LOADED = ImageBuild(id=f"sha256:{'1' * 64}")
"""A build that came from no registry."""


def node_id(number: int) -> NodeId:
    """The node of host `h<number>` as made by `grown`."""
    return new_node_id(Random(number))


def group_of(leader: NodeId, voters: Sequence[NodeId]) -> ConsensusView:
    """The group as its leader sees it."""
    indexes: Any = dict.fromkeys(("commit_index", "applied_index", "last_index"), Index(1))
    return ConsensusView(
        node=leader,
        role="leader",
        term=Term(1),
        leader=leader,
        voters=(*voters,),
        learners=(),
        stale_since=None,
        **indexes,
    )


def launch(**fields: object) -> LaunchConfig:
    """A launch config of nginx with the fields given, named as in Python."""
    return msgspec.structs.replace(LaunchConfig(image_uuid="docker:nginx:1.8-alpine"), **fields)


ALLOW_HOST_PRIVILEGES = UpdateEnvironment(id=DEFAULT_ENVIRONMENT_ID, allows_host_privileges=True)
LET_USERS_CREATE_ENVIRONMENTS = SetSetting(name="environment.creators", value="users")


def found(*, network: str = "10.42.0.0/16", bits: int = 24, feature_level: int = FEATURE_LEVEL) -> State:
    """The state right after InitCluster."""
    command = InitCluster(
        cluster_id=CLUSTER_ID,
        ca=b"ca",
        overlay_network=network,
        overlay_subnet_bits=bits,
        feature_level=feature_level,
    )
    state = apply(None, command, at=1).state
    assert state is not None
    return state


def admit(number: int, environment_id: int = DEFAULT_ENVIRONMENT_ID) -> AdmitHost:
    """The command that makes host `h<number>`."""
    return AdmitHost(
        uuid=f"host-{number}",
        environment_id=environment_id,
        node=node_id(number),
        name=f"h{number}",
        address=f"192.0.2.{number % 256}",
        peer_port=8090,
        api_port=8080,
        overlay_port=51820,
        overlay_key=bytes(32),
        seal_key=bytes(32),
    )


def grown(hosts: int = 3, **options: object) -> State:
    """A cluster with hosts h1, h2, … in the default environment."""
    state = found(**options)  # type: ignore[arg-type]
    for number in range(1, hosts + 1):
        state = done(state, admit(number))
    return state


def done(state: State, command: AnyCommand, *, at: int = 1000) -> State:
    """Apply what must succeed."""
    applied = apply(state, command, at=at)
    assert all(isinstance(result, Done) for result in applied.results), applied.results
    return applied.state


def with_stack(state: State, name: str = "shop") -> State:
    return done(state, CreateStack(uuid=f"stack-{name}", environment_id=DEFAULT_ENVIRONMENT_ID, name=name))


def with_service(state: State, name: str = "web", *, stack_id: int = 1, **fields: Any) -> State:
    """Add an activated service of nginx to a stack."""
    command = CreateService(
        uuid=f"service-{stack_id}-{name}", stack_id=stack_id, name=name, launch=launch(), start_on_create=True
    )
    return done(state, msgspec.structs.replace(command, **fields))


def only_host(state: State, number: int) -> Host:
    return next(host for host in state.hosts.values() if host.name == f"h{number}" and host.removed is None)


def seen_as_wanted(container: Container) -> ContainerStatus:
    """What an agent that has done all its work reports."""
    match container.desired:
        case "running":
            started = 5000 + container.id
            starts = max(1, container.restarts_wanted + 1)
            return ContainerStatus(
                status="running", external_id=f"docker-{container.id}", started=started, starts=starts
            )
        case "stopped":
            return ContainerStatus(status="exited", external_id=f"docker-{container.id}", exit_code=0, starts=1)
        case "removed":
            return ContainerStatus(status="gone")


def _has_files(row: Volume) -> bool:
    return row.content != "none" and bool(row.left_at or (row.state == "bound" and not row.is_disposable))


def searches(state: State, outside: Collection[tuple[int, str]] = ()) -> list[RecordVolumeSearch]:
    """What the leader records of its search for volumes. Hosts have those of their rows, and those `outside`."""
    found: list[RecordVolumeSearch] = []
    for environment_id, names in finish(wanted_names(state)).items():
        copies = {*outside, *((row.host_id, row.name) for row in state.volumes.values() if _has_files(row))}
        replies = {
            host.id: {name: EngineVolume(name, is_own=True) for at, name in copies if at == host.id}
            for host in state.hosts.values()
            if host.up
        }
        found += search_commands(state, environment_id, names, replies)
    return found


def reports(state: State) -> list[RecordVolumeSearch | ReportContainers | ReportPull]:
    """What the hosts that are up report after they have done what is wanted."""
    found: list[RecordVolumeSearch | ReportContainers | ReportPull] = [*searches(state)]
    for host in state.hosts.values():
        if host.removed is not None or not host.up:
            continue
        seen = tuple(
            Observation(container_id=row.id, seen=seen)
            for row in state.containers.values()
            if row.host_id == host.id and row.removed is None
            if row.seen != (seen := seen_as_wanted(with_effective_desired(host, row)))
        )
        if seen:
            found.append(ReportContainers(node=host.node, observations=seen))
        found += [ReportPull(node=host.node, id=task.id) for task in pulls_of_host(state, host.id)]
    return found


def carried_out(state: State, *, at: int = 2000) -> State:
    """The state after every host that is up has done what is wanted and reported it."""
    for report in reports(state):
        state = done(state, report, at=at)
    return state


def resolved(state: State, build: ImageBuild = LOADED) -> State:
    """Let hosts report this build for all containers that wait for one."""
    for row in state.containers.values():
        if row.host_id is not None and state.containers[row.id].build == UNRESOLVED:
            for seen in (msgspec.structs.replace(row.seen, build=build), row.seen):
                told = (Observation(container_id=row.id, seen=seen),)
                state = done(state, ReportContainers(node=state.hosts[row.host_id].node, observations=told))
    return state
