"""A model of Docker's swarms, with the real keepers of several hosts on one state.

The model fails the test where a keeper endangers a majority, or touches what is not Corral's.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from random import Random
from typing import Any, cast

import msgspec
from msgspec.structs import replace

from node.capabilities.orchestrators.keeper import KeeperDependencies
from node.capabilities.orchestrators.swarm.docker_api import DockerSwarm
from node.capabilities.orchestrators.swarm.keeper import SwarmKeeper
from node.capabilities.orchestrators.swarm.membership import hosts_of, status_of
from node.capabilities.orchestrators.swarm.model import (
    HOST_LABEL,
    Availability,
    LocalSwarm,
    SurvivalReport,
    SwarmNode,
    with_port,
)
from node.capabilities.orchestrators.swarm.recovery import plan_recovery
from node.commands import MarkHostDown, MarkHostUp, RecoverSwarm, ReportOrchestrator, UpdateEnvironment
from node.model import DEFAULT_ENVIRONMENT_ID, Environment, Host, RefusedError, host_of_node
from node.ports import EngineError, OrchestratorError
from node.replica_ports import Unavailable
from tests.fakes.replica import FakeReplica
from tests.fakes.states import admit, grown, node_id

STEP_MS = 5000


@dataclass(eq=False)
class Group:
    """One Raft group of managers; a forced one has the id of the old one."""

    id: str
    mark: str
    nodes: dict[str, SwarmNode] = field(default_factory=dict)
    token: str = "token-0"


class ModelDocker(DockerSwarm):
    """The Docker of one host."""

    def __init__(self, world: SwarmWorld, address: str) -> None:
        self.world, self.address = world, address
        self.is_on, self.is_manager, self.is_locked, self.has_live_restore = True, False, False, False
        self.has_stuck_task = False
        self.is_walled = False
        """Whether a firewall keeps other managers out."""
        self.group: Group | None = None
        self.node_id, self.advertised, self.bridge = "", "", False

    @property
    def has_majority(self) -> bool:
        own = self.group and self.group.nodes.get(self.node_id)
        return bool(self.is_on and self.group and own and own.is_voter and self.world.has_majority(self.group))

    def _managed(self) -> Group:
        if not self.has_majority or self.group is None:
            raise EngineError("failed", "the swarm does not have a leader")
        return self.group

    def _enter(self, group: Group, address: str, **fields: Any) -> None:
        assert self.group is None
        self.group, self.node_id, self.advertised, self.bridge = group, f"n{next(self.world.ids)}", address, True
        group.nodes[self.node_id] = SwarmNode(id=self.node_id, address=with_port(address), **fields)

    async def local(self) -> LocalSwarm:
        if not self.is_on:
            raise EngineError("unavailable", "Docker does not answer")
        if self.group is None or self.is_locked:
            return LocalSwarm(state="locked" if self.is_locked else "inactive", has_live_restore=self.has_live_restore)
        known = {"swarm_id": self.group.id, "mark": self.group.mark} if self.has_majority else {}
        managers = {each.address: each.id for each in self.group.nodes.values() if each.is_voter}
        own = {"node_id": self.node_id, "address": self.advertised, "is_manager": self.is_manager, "managers": managers}
        return msgspec.convert({"state": "active", **own, **known}, LocalSwarm)

    async def found(self, address: str, mark: str, pool: str, data_port: int) -> None:
        self._enter(Group(f"s{next(self.world.ids)}", mark), address, role="manager", is_voter=True)
        self.is_manager = True
        self.world.founded += 1
        self.world.may_crash()

    async def force_new(self, address: str) -> None:
        assert self.group is not None
        old = self.group
        nodes = {name: replace(each, is_voter=False) for name, each in old.nodes.items()}
        own = nodes.get(self.node_id) or SwarmNode(id=self.node_id, address=with_port(self.advertised))
        nodes[self.node_id] = replace(own, role="manager", is_voter=True)  # With its old address.
        self.group, self.advertised = Group(old.id, old.mark, nodes), address
        for other in self.world.dockers.values():
            if other.group is old and not other.is_manager:
                other.group = self.group
        self.world.may_crash()

    async def join(self, address: str, manager: str, token: str, availability: Availability) -> None:
        group = next(each for each in self.world.dockers.values() if with_port(each.address) == manager)._managed()
        assert group.id == self.world.recorded, "joins a swarm that is not the recorded one"
        assert token == group.token
        self._enter(group, address, availability=availability)
        self.world.may_crash()

    async def leave(self) -> None:
        group = self.group
        assert group is not None
        assert group.mark, "leaves a swarm that Corral has not made"
        had = self.world.has_majority(group) and group is self.world.group
        self.group, self.is_manager = None, False
        assert not had or self.world.has_majority(group), "leaving ends the majority"
        self.world.may_crash()

    async def worker_token(self) -> str:
        return self._managed().token

    async def rotate_tokens(self) -> None:
        self._managed().token = f"token-{next(self.world.ids)}"

    async def nodes(self, node_id: str = "") -> list[SwarmNode]:
        return [each for each in self.world.listed(self._managed()) if node_id in ("", each.id)]

    async def update_node(self, node: SwarmNode) -> None:
        group = self._managed()
        old, voters = group.nodes[node.id], [each for each in self.world.listed(group) if each.is_voter]
        assert node.id not in self.world.strangers, "changes a node that Corral does not know"
        if (old.role, node.role, old.is_voter) == ("manager", "worker", False):
            raise EngineError("not-found", "can't find manager in raft memberlist")
        if node.role != old.role and (node.role == "manager") != old.is_voter:
            after = len(voters) + (1 if node.role == "manager" else -1)
            sure = sum(each.is_reachable for each in voters if each.id != node.id)
            assert 2 * sure > after or (len(voters), after) == (1, 2), "a change of role endangers the majority"
        group.nodes[node.id] = replace(old, role=node.role, availability=node.availability, labels=node.labels)

    async def remove_node(self, node_id: str) -> None:
        node = self._managed().nodes.pop(node_id)
        assert HOST_LABEL in node.labels
        assert not node.is_voter

    async def has_tasks(self) -> bool:
        return self.has_stuck_task

    async def has_bridge(self) -> bool:
        return self.bridge

    async def remove_bridge(self) -> None:
        self.bridge = False


class CrashError(Exception):
    """The daemon ends right after a call to Docker."""


class _OwnReplica:
    """The one state, as the replica of one node."""

    def __init__(self, shared: FakeReplica, number: int) -> None:
        self._shared, self.consensus = shared, replace(shared.consensus, node=node_id(number))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._shared, name)


async def _at_once(function: Callable[[], Any]) -> Any:
    return function()


class SwarmWorld:
    """Hosts h1, h2, … of an environment that has chosen Swarm."""

    def __init__(self, folder: Path, hosts: int, seed: int = 0) -> None:
        self.folder, self.rng, self.ids = folder, Random(seed), count(1)
        self.replica = FakeReplica(grown(0))
        self.replica.apply(UpdateEnvironment(id=DEFAULT_ENVIRONMENT_ID, orchestration="swarm"))
        self.dockers: dict[int, ModelDocker] = {}
        self.keepers: dict[int, SwarmKeeper] = {}
        self.strangers: set[str] = set()
        self.founded, self.crashes = 0, 0.0
        for _ in range(hosts):
            self.add()

    @property
    def environment(self) -> Environment:
        return self.replica.state.environments[DEFAULT_ENVIRONMENT_ID]

    @property
    def recorded(self) -> str:
        return self.environment.swarm.id if self.environment.swarm else ""

    @property
    def hosts(self) -> list[Host]:
        return hosts_of(self.replica.state, DEFAULT_ENVIRONMENT_ID)

    @property
    def group(self) -> Group | None:
        """The recorded swarm, as the managers of this epoch have it."""
        record = self.environment.swarm
        current = [each for each in self.hosts if record and status_of(each).swarm_epoch == record.epoch]
        groups = (self.dockers[each.id].group for each in current if self.dockers[each.id].has_majority)
        return next((each for each in groups if each and each.id == self.recorded), None)

    @property
    def managers(self) -> list[int]:
        """The numbers of the hosts that are voters."""
        voters = {each.id for each in self.group.nodes.values() if each.is_voter} if self.group else set()
        return [number for number, each in self.dockers.items() if each.node_id in voters]

    def node(self, number: int) -> SwarmNode:
        assert self.group is not None
        return self.group.nodes[self.dockers[number].node_id]

    def add(self) -> None:
        number = len(self.dockers) + 1
        self.replica.apply(admit(number))
        self.dockers[number] = ModelDocker(self, self.replica.state.hosts[number].address)
        (self.folder / str(number)).mkdir(parents=True)
        self.restart(number)

    async def ask(self, host: Host, payload: bytes) -> bytes:
        try:
            return await self.keepers[host.id].answer(host, payload)
        except EngineError as error:
            raise OrchestratorError(str(error)) from None

    def restart(self, number: int) -> None:
        outside = KeeperDependencies(
            replica=cast(Any, _OwnReplica(self.replica, number)),
            engine=cast(Any, None),
            folder=self.folder / str(number),
            ask=self.ask,
            seal_private=b"",
            now_ms=self.replica.now_ms,
            rng=self.rng,
            offload=_at_once,
        )
        self.keepers[number] = SwarmKeeper(outside, self.dockers[number])

    def power(self, number: int, is_on: bool) -> None:
        self.dockers[number].is_on = is_on
        self.replica.apply((MarkHostUp if is_on else MarkHostDown)(id=number, why=""))
        self.restart(number)

    def may_crash(self) -> None:
        if self.rng.random() < self.crashes:
            raise CrashError

    def listed(self, group: Group) -> list[SwarmNode]:
        on = {each.node_id: each for each in self.dockers.values() if each.is_on and each.group is group}
        there = on.keys() | self.strangers
        leader = min((each.id for each in group.nodes.values() if each.is_voter and each.id in there), default="")
        return [
            replace(
                each, is_ready=name in there, is_reachable=each.is_voter and name in there, is_leader=name == leader
            )
            for name, each in group.nodes.items()
        ]

    def has_majority(self, group: Group) -> bool:
        return 2 * sum(each.is_reachable for each in self.listed(group)) > sum(n.is_voter for n in group.nodes.values())

    def _follow_roles(self) -> None:
        """Do what Swarm does by itself, now and then; a manager that was demoted while it was off never notices."""
        for docker in self.dockers.values():
            for group in {each.group for each in self.dockers.values() if each.group and self.has_majority(each.group)}:
                for node in [each for each in group.nodes.values() if each.role == "worker" and each.is_voter]:
                    if node.id == docker.node_id and docker.group is group and docker.is_on:
                        docker.is_manager = False
                    elif any(each.node_id == node.id and each.is_on and each.group for each in self.dockers.values()):
                        continue
                    group.nodes[node.id] = replace(node, is_voter=False)
            own = docker.group and docker.group.nodes.get(docker.node_id)
            is_due = docker.is_on and not docker.is_walled and own and own.role == "manager" and self.rng.random() < 0.5
            if is_due and own and docker.group and self.has_majority(docker.group):
                docker.group.nodes[own.id], docker.is_manager = replace(own, is_voter=True), True

    async def step(self, number: int) -> None:
        host = host_of_node(self.replica.state, node_id(number))
        if host is None or not self.dockers[number].is_on:
            return
        try:
            with suppress(RefusedError, Unavailable):
                status = await self.keepers[number].step(self.replica.state, host)
                assert not status.serves_api or cast(Group, self.dockers[number].group).id == self.recorded
                if status != host.orchestrator:
                    await self.replica.submit(ReportOrchestrator(node=host.node, status=status))
        except CrashError:
            self.restart(number)

    async def run(self, seconds: int) -> None:
        for _ in range(seconds * 1000 // STEP_MS):
            self.replica.now += STEP_MS
            for number in self.rng.sample(list(self.dockers), len(self.dockers)):
                await self.step(number)
            self._follow_roles()

    async def recover(self) -> bool:
        """Do as the API does; return whether the new swarm is empty."""
        on = [each for each in self.hosts if self.dockers[each.id].is_on]
        answers = {each.id: await self.keepers[each.id].answer(each, b'{"type":"AskSurvival"}') for each in on}
        said = {number: msgspec.json.decode(answer, type=SurvivalReport) for number, answer in answers.items()}
        row = self.environment
        plan = plan_recovery(row.swarm, self.hosts, said)
        assert row.swarm is not None
        seen = {"chosen_at": row.chosen_at, "epoch": row.swarm.epoch}
        self.replica.apply(RecoverSwarm(host_id=plan.founder.id, is_empty=plan.is_empty, **cast(Any, seen)))
        return plan.is_empty
