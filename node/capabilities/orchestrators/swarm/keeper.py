"""The keeper (per-host reconciler) of Docker Swarm: keeps this host in its environment's swarm.

On one manager it also syncs the swarm's nodes with the hosts. The modules `membership` and `nodes` make the decisions.
Join tokens pass from a manager to a host, and are never stored.
"""

import logging
from contextlib import AbstractAsyncContextManager, suppress
from functools import partial
from typing import Literal

import msgspec
import trio
from msgspec.structs import replace

from node.capabilities.orchestrators.keeper import Keeper, KeeperDependencies
from node.capabilities.orchestrators.swarm import membership, nodes
from node.capabilities.orchestrators.swarm.docker_api import DockerSwarm
from node.capabilities.orchestrators.swarm.membership import SwarmAction, hosts_of, status_of
from node.capabilities.orchestrators.swarm.model import (
    AskStanding,
    AskSurvival,
    LocalSwarm,
    MembershipNote,
    StandingResponse,
    SurvivalReport,
    with_port,
)
from node.capabilities.orchestrators.swarm.stack_messages import StackRequest
from node.capabilities.orchestrators.swarm.stacks import SwarmStacks
from node.commands import ClaimSwarm, RecordSwarm
from node.model import Environment, Host, OrchestratorStatus, State, SwarmRecord
from node.ports import Connection, EngineError, OrchestratorError
from node.store.files import write_private

ASK_TIMEOUT = 10.0
"""Seconds to wait for a manager's response."""
ASK_EVERY_MS = 10_000
"""How often a worker asks a manager whether it is still listed as ready."""
PROMOTION_COOLDOWN_MS = 3600_000
"""How long a host whose promotion to manager has not taken effect is not promoted again."""
LEADER_TIMEOUT_MS = 30_000
"""How long it may take to elect a leader, or to reach one, before that is a problem."""

FOREIGN = (
    "Docker is in a swarm that is not this environment's: if nobody needs it, run `docker swarm leave --force` there"
)
"""Status message for a host whose Docker is in a swarm that does not belong to its environment."""
LIVE_RESTORE = "Swarm does not work with live-restore: turn that off in /etc/docker/daemon.json, and reload Docker"
"""Status message for a host whose Docker has `live-restore` enabled."""
LOCKED = "the swarm is locked (autolock): run `docker swarm unlock` on this host"
"""Status message for a manager that waits for its autolock key."""
NO_MAJORITY = (
    "no manager with a majority answers; running tasks go on. Bring the managers back. If they are lost for good, run "
    "`node swarm recover`; if `node status` shows no leader either, `node recover` comes first"
)
"""Status message for a host that reaches no manager with a quorum."""
STALE_ADDRESS = (
    "Swarm keeps this manager's old address, {}, so no other host can become one: give the host that address back"
)
"""Status message for a sole manager whose IP has changed; `{}` stands for the address that Swarm still lists."""
UNREACHABLE = "the managers cannot reach this host: open TCP 2377 between the hosts, and see Docker's log"
"""Status message for a host that the managers do not list as ready."""

log = logging.getLogger("corral.swarm")


def make_keeper(outside: KeeperDependencies) -> Keeper:
    return SwarmKeeper(outside, DockerSwarm(outside.engine.connect))


class SwarmKeeper:
    """Runs Docker Swarm on this host; implements node.capabilities.orchestrators.keeper.Keeper.

    `outside` holds the services that the Corral daemon provides.
    """

    def __init__(self, outside: KeeperDependencies, docker: DockerSwarm) -> None:
        self._outside = outside
        self._docker = docker
        self._stacks = SwarmStacks(outside)
        self._file = outside.folder / "swarm.json"
        self._made_bridge = outside.folder / "made-bridge"
        self._paused_tasks = outside.folder / "paused-tasks"
        self._note = (
            msgspec.json.decode(self._file.read_bytes(), type=MembershipNote | None) if self._file.exists() else None
        )
        self._unhealthy_since: dict[str, int] = {}
        """When each unhealthy node's grace period began, by node id."""
        self._promoted: dict[int, int] = {}
        """When each host was promoted, until it is a voter."""
        self._waits_since: int | None = None
        self._confirmed_at = 0
        """When the managers last listed this host as ready."""
        self._majority_at = 0

    async def step(self, state: State, host: Host) -> OrchestratorStatus:
        """Reconcile once: create, join, leave or manage the swarm as needed, and return this host's status."""
        environment = state.environments[host.environment_id]
        try:
            if self._paused_tasks.exists():
                await self._docker.set_tasks_paused(is_paused=False)
                await self._outside.offload(self._paused_tasks.unlink)
            local, note = await self._inspect(state, host)
            if local.state != "inactive" and note is not None:
                await self._write(note)
            move = membership.next_move(local, note, environment.swarm, host, hosts_of(state, environment.id))
            if move == "foreign":
                return OrchestratorStatus(phase="problem", message=FOREIGN)
            if local.state == "locked" and move != "leave":
                return self._status("problem", LOCKED)
            if move == "stay":
                status = await self._stay(state, host, local)
                if status.phase == "ready" and host.drain is not None and await self._docker.has_tasks():
                    return replace(status, phase="starting", message="its tasks move to other hosts")
                return status
            if not self._may_change:
                return self._status("starting", "waits for the cluster's current state")
            if local.has_live_restore:
                return self._status("problem", LIVE_RESTORE)
            return await self._move(move, state, host)
        except EngineError as error:
            return self._status("problem", str(error))

    async def fence(self) -> None:
        """Pause this host's tasks. Swarm would replace a stopped task, and delete its anonymous volumes."""
        if await self._is_in_own_swarm():
            await self._outside.offload(self._paused_tasks.touch)
            await self._docker.set_tasks_paused(is_paused=True)

    async def remove(self) -> None:
        """Leave the swarm if it is Corral's, and delete `docker_gwbridge` if it was created for that swarm."""
        if await self._is_in_own_swarm():
            await self._leave()
        elif self._note and (await self._docker.local()).state == "inactive":
            await self._forget_swarm()
        if self._made_bridge.exists() and (await self._docker.local()).state == "inactive":
            await self._docker.remove_bridge()

    async def answer(self, asker: Host, payload: bytes) -> bytes:
        """Handle a JSON request for a join token, a node's status, a recovery report, or an operation on stacks."""
        try:
            request = msgspec.json.decode(payload, type=AskStanding | AskSurvival | StackRequest)
        except ValueError, RecursionError:
            raise OrchestratorError("the keeper of Swarm does not know this question") from None
        if isinstance(request, StackRequest):
            return msgspec.json.encode(await self._stacks.answer(request))
        state, me = self._outside.replica.state, self._outside.replica.consensus.node
        host = next((each for each in state.hosts.values() if each.node == me and each.removed is None), None)
        if host is not None and isinstance(request, AskSurvival):
            return msgspec.json.encode(await self._recovery_report(state, host))
        if host is None or isinstance(request, AskSurvival) or asker.environment_id != host.environment_id:
            raise OrchestratorError("a swarm answers only the hosts of its environment")
        note = (await self._inspect(state, host))[1]
        if note is None or note.epoch != request.epoch:
            raise OrchestratorError("this host does not manage that swarm")
        if not request.node_id:
            return msgspec.json.encode(StandingResponse(token=await self._docker.worker_token()))
        return msgspec.json.encode(StandingResponse(node=next(iter(await self._docker.nodes(request.node_id)), None)))

    async def contents(self) -> list[str]:
        """List the swarm's services, secrets and configs, each as kind and name: `service web`."""
        return await self._docker.contents()

    def connect(self) -> AbstractAsyncContextManager[Connection]:
        """Connect to the local Docker API; raises OrchestratorError unless this host is a manager."""
        if self._note is None or not self._note.is_manager:
            raise OrchestratorError("this host is no manager of the swarm")
        return self._outside.engine.connect()

    @property
    def _may_change(self) -> bool:
        replica = self._outside.replica
        return self._outside.is_current() and replica.stale_since is None and not replica.state.cluster.is_paused

    async def _is_in_own_swarm(self) -> bool:
        return bool(self._note and membership.recognise(await self._docker.local(), self._note, "", None, ()))

    async def _inspect(self, state: State, host: Host) -> tuple[LocalSwarm, MembershipNote | None]:
        environment, local = state.environments[host.environment_id], await self._docker.local()
        hosts = hosts_of(state, environment.id)
        return local, membership.recognise(local, self._note, _choice(environment), environment.swarm, hosts)

    async def _write(self, note: MembershipNote | None) -> None:
        if note != self._note:
            await self._outside.offload(partial(write_private, self._file, msgspec.json.encode(note)))
            self._note = note

    def _status(self, phase: Literal["starting", "ready", "problem"], message: str = "") -> OrchestratorStatus:
        note = self._note or MembershipNote(choice="", epoch=0)
        if phase == "ready":
            self._waits_since = None
        return OrchestratorStatus(
            phase=phase,
            message=message,
            is_control=note.is_manager,
            serves_api=note.is_manager and phase == "ready",
            swarm_node=note.node_id,
            swarm_epoch=note.epoch,
        )

    def _waiting(self, message: str, problem: str) -> OrchestratorStatus:
        now = self._outside.now_ms()
        self._waits_since = self._waits_since or now
        is_late = now - self._waits_since > LEADER_TIMEOUT_MS
        return self._status("problem", problem) if is_late else self._status("starting", message)

    async def _move(self, move: SwarmAction, state: State, host: Host) -> OrchestratorStatus:
        environment = state.environments[host.environment_id]
        record = environment.swarm or SwarmRecord(epoch=0, founder=host.node)
        note = MembershipNote(choice=_choice(environment), epoch=record.epoch, swarm_id=record.id)
        submit, chosen_at = self._outside.replica.submit, environment.chosen_at
        if move in ("found", "join"):
            await self._forget_swarm()
        if move == "wait":
            return self._waiting(
                "waits for the swarm's founder", "the swarm's founder makes no progress: see its status"
            )
        if move == "join":
            return await self._join(state, host, note)
        log.info("swarm of %s: %s", environment.name, move)
        if move == "claim":
            await submit(ClaimSwarm(node=host.node, chosen_at=chosen_at, epoch=record.epoch))
        elif move == "found":
            everyone = list(state.hosts.values())
            pool = membership.choose_pool(state.cluster.overlay_network, everyone)
            await self._prepare(note)
            await self._docker.found(host.address, note.mark, pool, membership.choose_data_port(everyone))
        elif move == "leave":
            await self._leave()
        elif self._note is not None:
            if move == "force":
                await self._docker.force_new(host.address)
            if move != "follow":
                swarm_id = self._note.swarm_id
                await submit(RecordSwarm(node=host.node, chosen_at=chosen_at, epoch=record.epoch, swarm_id=swarm_id))
            await self._write(replace(self._note, epoch=record.epoch))
        self._waits_since = None
        return self._status("starting", "joins the swarm")

    async def _prepare(self, note: MembershipNote) -> None:
        if not await self._docker.has_bridge():
            await self._outside.offload(self._made_bridge.touch)
        await self._write(note)

    async def _join(self, state: State, host: Host, note: MembershipNote) -> OrchestratorStatus:
        if (answered := await self._ask_managers(state, host, AskStanding(note.epoch))) is None:
            return self._waiting("waits for a manager", NO_MAJORITY)
        manager, standing = answered
        await self._prepare(replace(note, via=with_port(manager.address)))
        log.info("joins the swarm at %s", manager.name)
        await self._docker.join(host.address, with_port(manager.address), standing.token, nodes.availability_of(host))
        self._waits_since = None
        return self._status("starting", "joins the swarm")

    async def _leave(self) -> None:
        await self._docker.leave()
        await self._forget_swarm()
        self._confirmed_at = 0

    async def _forget_swarm(self) -> None:
        """Delete the note of a swarm that Docker has left, once its tasks have stopped."""
        if self._note is not None:
            await self._docker.wait_for_tasks_to_stop()
            await self._write(None)

    async def _ask_managers(
        self, state: State, host: Host, request: AskStanding
    ) -> tuple[Host, StandingResponse] | None:
        others = (each for each in hosts_of(state, host.environment_id) if each.id != host.id and each.up)
        for other in (each for each in others if status_of(each).serves_api):
            with trio.move_on_after(ASK_TIMEOUT), suppress(OrchestratorError, msgspec.DecodeError):
                answer = await self._outside.ask(other, msgspec.json.encode(request))
                return other, msgspec.json.decode(answer, type=StandingResponse)
        return None

    async def _stay(self, state: State, host: Host, local: LocalSwarm) -> OrchestratorStatus:
        assert self._note is not None
        note, now = self._note, self._outside.now_ms()
        has_moved = local.address not in ("", host.address)
        if local.is_manager and local.swarm_id:
            return await self._as_manager(state, host, note, has_moved)
        if not note.is_manager and local.state == "active" and now - self._confirmed_at < ASK_EVERY_MS:
            return self._status("ready")
        if (answered := await self._ask_managers(state, host, AskStanding(note.epoch, note.node_id or "-"))) is None:
            return self._waiting("waits for a majority of the managers", NO_MAJORITY)
        node, knows_manager = answered[1].node, with_port(answered[0].address) in local.managers
        if node is not None and node.is_ready and not (note.is_manager or has_moved) and local.state == "active":
            self._confirmed_at = now
            return self._status("ready")
        status = self._waiting("waits for the managers", f"{UNREACHABLE} {local.error}".strip())
        # The managers have a majority without this node, so nothing is lost with it.
        is_stuck = status.phase == "problem" and (note.is_manager or local.state == "error" or not knows_manager)
        is_out = bool(note.node_id) or is_stuck if node is None else not node.is_voter and (has_moved or is_stuck)
        if is_out and self._may_change:
            log.info("leaves the swarm to join it again")
            await self._leave()
        return status

    async def _as_manager(self, state: State, host: Host, note: MembershipNote, has_moved: bool) -> OrchestratorStatus:
        listed, hosts = await self._docker.nodes(), hosts_of(state, host.environment_id)
        self._majority_at = self._outside.now_ms()
        addresses = [each.address for each in listed if each.is_voter]
        if has_moved and len(addresses) == 1 and self._may_change:
            await self._docker.force_new(host.address)
            return self._status("starting", "announces its new address")
        has_stale_address = len(addresses) == 1 and addresses != [with_port(host.address)]
        roster = nodes.make_roster(
            listed, hosts, note.epoch, [h.id for h in hosts] if has_stale_address else self._promoted
        )
        if self._may_change and nodes.is_in_charge(roster, note.node_id):
            await self._manage(roster)
        else:
            self._unhealthy_since = {}
        status = self._status("ready")
        return (
            replace(status, phase="problem", message=STALE_ADDRESS.format(addresses[0]))
            if has_stale_address
            else status
        )

    async def _manage(self, roster: nodes.Roster) -> None:
        now = self._outside.now_ms()
        self._unhealthy_since = {node: self._unhealthy_since.get(node, now) for node in roster.unhealthy}
        overdue = {node for node, since in self._unhealthy_since.items() if now - since >= nodes.GRACE_MS}
        voters = {each.id for each in roster.nodes if each.is_voter}
        tried = {host.id for node, host in roster.hosts.items() if node in voters or not host.up}
        self._promoted = {
            host: at for host, at in self._promoted.items() if host not in tried and now - at < PROMOTION_COOLDOWN_MS
        }
        try:
            changed = {each.id: each for each in nodes.plan_node_updates(roster)}
            if (node := nodes.next_role(roster, overdue)) is not None:
                log.info("the swarm's node %s becomes a %s", node.id, node.role)
                await self._docker.update_node(replace(changed.pop(node.id, node), role=node.role))
                if node.role == "manager":
                    self._promoted[roster.hosts[node.id].id] = now
            for node in changed.values():
                await self._docker.update_node(node)
            for node in nodes.to_remove(roster, overdue):
                await self._docker.rotate_tokens()
                await self._docker.remove_node(node.id)
        except EngineError as error:  # Mostly a node has changed since it was listed.
            log.info("a change of the swarm's nodes is repeated: %s", error)

    async def _recovery_report(self, state: State, host: Host) -> SurvivalReport:
        local, note = await self._inspect(state, host)
        record = state.environments[host.environment_id].swarm
        if note is None or record is None or note.swarm_id != record.id:
            return SurvivalReport(
                can_found=(note is not None or local.state == "inactive") and not local.has_live_restore
            )
        return SurvivalReport(
            has_data=note.is_manager,
            has_majority=local.is_manager and bool(local.swarm_id),
            is_locked=local.state == "locked",
            can_found=True,
            epoch=note.epoch,
            majority_at=self._majority_at,
        )


def _choice(environment: Environment) -> str:
    return f"{environment.uuid} {environment.chosen_at}"
