"""The leader's loop: runs the planners and submits their commands, and keeps the right voters in the Raft group.

A planner is a pure function that returns the commands which bring the cluster state to what it should be. The loop is
level-triggered: a new state, gossip or a timer wakes it for one round, in which it reads everything again and submits
what the planners return. On a follower it only gives voters their missing copies of the CA key. Section numbers are
those of Ongaro's Raft dissertation.
"""

import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from math import inf
from random import Random

import trio

from node.commands import Batch, MigrateState, RewindTimers, SealCaKey, SingleCommand
from node.config import FEATURE_LEVEL
from node.consensus.driver import Consensus
from node.consensus.errors import ErrorLog
from node.model import RefusedError, State, host_of_node
from node.model.hosts import VOTE_LABEL
from node.parts import Part
from node.plan.barrier import are_changes_paused, is_barrier_due, may_propose
from node.plan.host.problems import nodes_with_problems, read_only_nodes
from node.plan.leader.builder import Failure
from node.plan.leader.hosts import mark_host, next_down_in
from node.plan.leader.members import drained_nodes, plan_members
from node.plan.leader.quotas.limits import commands_within_quota
from node.plan.leader.rounds import ClusterView, Planner, Round
from node.plan.leader.self_upgrade import plan_cluster_upgrade
from node.replica_ports import Unavailable
from node.runtime.slices import in_slices
from node.runtime.wakeup import Wakeup
from node.state.plans import plan_number
from protocol.ids import NodeId
from protocol.raft.messages import Config
from protocol.raft.vocabulary import PeerStatus
from protocol.raft.voters import HostView, plan_voters

DEBOUNCE_DELAY = 0.01
"""Seconds after the first change of a burst; then the leader plans once for all of them."""
MIN_INTERVAL = 0.05
"""Least seconds between two rounds while changes keep coming."""
BUSY_INTERVAL = 1.0
"""Longest pause between two rounds while work is pending, in seconds."""
IDLE_INTERVAL = 5.0
"""Seconds between two rounds while all hosts are healthy and no timer is pending."""
RETRY_AFTER = 0.5
"""Seconds to wait after planning has failed or none of the planned commands took effect."""
SEAL_TIMEOUT = 2.0
"""Seconds that a follower waits for a command that gives a voter its encrypted copy of the CA key."""
TRANSFER_RETRY_INTERVAL = 10.0
"""Seconds between a drained leader's attempts to transfer leadership; during each it takes no changes."""
REMOVAL_GRACE = 1.0
"""Seconds for which a removed host stays in the group as a learner, so that it learns of its removal."""

JOIN_GRACE = 5.0
"""Seconds that a host may take from its admission to its first gossip before it counts as dead."""
SILENCE_TIMEOUT = 2.0
"""Seconds without a reply after which a member counts as missing; heartbeats are much more frequent."""

log = logging.getLogger("corral.leader")


class LeaderLoop:
    """Runs the planners and reconciles Raft membership while this node is the leader."""

    def __init__(
        self,
        me: NodeId,
        consensus: Consensus,
        *,
        dead_since: Callable[[], Mapping[NodeId, float]],
        plan_seals: Callable[[State], Sequence[SealCaKey]],
        now_ms: Callable[[], int],
        rng: Random,
        wanted_voters: int | None = None,
        lost: Callable[[], Collection[NodeId]] | None = None,
    ) -> None:
        """Create the loop for the node `me`.

        `dead_since` returns the dead nodes, each with the trio time since which it is dead. `lost` returns the dead
        nodes whose hosts do not answer either; by default, all dead nodes. `plan_seals` returns the commands that give
        voters their encrypted copies of the CA key. `wanted_voters` overrides the number of voters.
        """
        self._lost = lost
        self._wanted_voters = wanted_voters
        self._me = me
        self._consensus = consensus
        self._dead_since = dead_since
        self._plan_seals = plan_seals
        self._now_ms = now_ms
        self._rng = rng
        self._absent_since: dict[NodeId, float] = {}
        """Hosts that gossip does not know, and since when this leader misses them."""
        self._read_only_since: dict[NodeId, float] = {}
        """Hosts that report to be read-only, and since when this leader knows."""
        self._removed_since: dict[NodeId, float] = {}
        self._transfer_at = -inf
        self._idle_inputs: object = None
        self._idle_until = -inf
        self._planner = Planner()
        self._errors = ErrorLog(log)
        self.wakeup = Wakeup()

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("leader loop", self.run, wakes_on=("any row", "cluster", "gossip", "group"), wake=self.wakeup.set)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Plan whenever this node leads, until cancelled."""
        self._planner = Planner()  # The old one may have stopped halfway and lost track.
        task_status.started()
        while True:
            pause = await (self._plan_once() if self._consensus.leads_currently else self._follow_once())
            if pause == 0:
                await trio.lowlevel.checkpoint()
            else:
                await self.wakeup.wait(at_most=pause, debounce=DEBOUNCE_DELAY, min_interval=MIN_INTERVAL)

    async def _follow_once(self) -> float:
        """Forget what this node knew as a leader; return the seconds until it looks again."""
        self._absent_since.clear()
        self._read_only_since.clear()
        self._transfer_at = self._idle_until = -inf
        self._planner = Planner()
        is_following = self._consensus.is_current and not self._consensus.is_leader
        has_sealed = await self._seal_for_the_leader()
        return IDLE_INTERVAL if is_following and not has_sealed else BUSY_INTERVAL

    async def _plan_once(self) -> float:
        """Run one round; return the seconds until the next, if nothing happens meanwhile."""
        state, now = self._consensus.state, trio.current_time()
        dead_since = self._find_dead(state, now)
        is_group_at_rest = await self._reconcile_members(state, dead_since, now)
        ages = {node: now - since - JOIN_GRACE for node, since in self._absent_since.items()}
        ages |= {node: now - since for node, since in dead_since.items()}
        lost = frozenset(ages if self._lost is None else {*self._lost(), *self._absent_since})
        if are_changes_paused(state):
            return await self._carry_upgrade_on(state, ClusterView(dead_for=ages, lost=lost))
        planned = await self._plan_state(state, ClusterView(dead_for=ages, lost=lost))
        own = (*self._plan_seals(state), *self._plan_upgrade(state))
        commands = commands_within_quota(self._consensus.quotas.usage, state, (*own, *planned.commands))
        if commands:
            await self._submit_round(commands, plan_number(state))
            self.wakeup.set()
        elif planned.more:
            return 0
        is_upgrading = state.cluster.upgrade is not None and state.cluster.upgrade.is_moving
        is_busy = is_upgrading or planned.commands or planned.failures or commands
        timer = max(MIN_INTERVAL, self._planner.next_timer_in(self._now_ms()))
        if is_group_at_rest and not is_busy and self._planner.is_at_rest(state, ages, self._now_ms()):
            return min(IDLE_INTERVAL, timer)
        return min(BUSY_INTERVAL, timer, max(MIN_INTERVAL, now + next_down_in(ages, lost) - trio.current_time()))

    async def _carry_upgrade_on(self, state: State, view: ClusterView) -> float:
        """Run a round while changes are paused: only hosts and the upgrade are planned, and at last the barrier."""
        consensus, self._planner = self._consensus, Planner()
        if is_barrier_due(state, consensus.members, consensus.raft.config.voters, view.dead_for):
            with suppress(RefusedError, Unavailable):
                await consensus.submit(MigrateState(level=FEATURE_LEVEL))
                log.info("the state is migrated to format %d: changes resume", FEATURE_LEVEL)
                return 0
        else:
            marks = (mark_host(each, view.dead_for, view.lost) for each in state.hosts.values() if each.removed is None)
            planned = (*filter(None, marks), *self._plan_upgrade(state))
            if commands := tuple(each for each in planned if may_propose(state, each)):
                await self._submit_round(commands, plan_number(state))
        return BUSY_INTERVAL

    def _find_dead(self, state: State, now: float) -> Mapping[NodeId, float]:
        """Return the dead nodes, and since when.

        A removed host that still votes may be elected.  Nobody gossips with it, so it goes by replies to heartbeats.
        """
        if host_of_node(state, self._me) is not None:
            return self._dead_since()
        peers = self._consensus.raft.peers(now)
        return {node: peers[node].heard_at for node in missed_since(peers, {}, now)}

    async def _submit_round(self, commands: tuple[SingleCommand, ...], plan: int | None) -> None:
        """Submit the commands of a round; wait a little if none took effect."""
        if any(isinstance(each, RewindTimers) for each in commands):
            log.warning("the clock was set back: timers that would begin in the future begin now")
        try:
            if not await self._hand_in(commands, plan):
                log.warning("none of %d planned changes was possible: %s", len(commands), str(commands[0])[:500])
                await trio.sleep(RETRY_AFTER)
        except Unavailable as error:
            log.warning("the planned changes were not accepted: %s", error)
            await trio.sleep(RETRY_AFTER)

    async def _reconcile_members(self, state: State, dead_since: Mapping[NodeId, float], now: float) -> bool:
        """Reconcile Raft membership; return whether it has no work pending.

        This reads every host, so a large, stable cluster does it only every IDLE_INTERVAL unless its inputs change.
        """
        consensus, raft = self._consensus, self._consensus.raft
        rows = state.hosts, state.environments, state.cluster, state.sealed_ca_keys
        facts = *rows, consensus.members, consensus.problem, raft.config
        if consensus.is_large and now < self._idle_until and facts == self._idle_inputs:
            return True
        peers = raft.peers(now) if consensus.is_large or host_of_node(state, self._me) is None else {}
        self._note_absent(state, now, responsive=peers.keys() - missed_since(peers, {}, now).keys())
        self._note_read_only(now)
        is_at_rest = await self._reconcile_group(state, dead_since, now)
        self._idle_inputs, self._idle_until = facts, now + IDLE_INTERVAL if is_at_rest else -inf
        return is_at_rest

    async def _reconcile_group(self, state: State, dead_since: Mapping[NodeId, float], now: float) -> bool:
        """Change the Raft group or its leader if needed; return whether the group is at rest."""
        was_at_rest = self._is_group_at_rest(now)
        try:
            has_changed = await self._plan_group(state, dead_since, now)
        except Exception as error:
            self._errors.note((Failure("who belongs to the Raft group", error),))
            return False
        return was_at_rest and not has_changed and not self._removed_since

    def _is_group_at_rest(self, now: float) -> bool:
        """Whether all members keep up, and no change of the group or of its leader waits for a time."""
        raft = self._consensus.raft
        waits = self._read_only_since or now < self._transfer_at
        is_settled = raft.is_config_committed and not waits and self._consensus.problem is None
        return is_settled and all(peer.is_caught_up for peer in raft.peers(now).values())

    def _plan_upgrade(self, state: State) -> Sequence[SingleCommand]:
        """Return the next step in an upgrade of Corral itself, but none while the voters change."""
        consensus, now = self._consensus, trio.current_time()
        if not (state.cluster.upgrade and consensus.leads_currently and consensus.raft.is_config_committed):
            return ()
        peers = consensus.raft.peers(now)
        missing = missed_since(peers, self._dead_since(), now).keys() | self._read_only_since.keys()
        healthy = {self._me, *(node for node, peer in peers.items() if peer.is_caught_up and node not in missing)}
        return plan_cluster_upgrade(state, consensus.consensus, consensus.members, healthy, self._now_ms())

    async def _plan_state(self, state: State, view: ClusterView) -> Round:
        """Run the planner; after an unexpected error log it and use a new planner."""
        try:
            planned = await in_slices(self._planner.steps(state, view, self._now_ms(), self._rng))
        except Exception as error:
            self._planner = Planner()
            planned = Round((), False, (Failure("the state", error),))
            await trio.sleep(RETRY_AFTER)
        self._errors.note(planned.failures)
        return planned

    async def _hand_in(self, commands: tuple[SingleCommand, ...], plan: int | None) -> int:
        """Submit commands and return how many took effect; one that is refused does not stop the others."""
        try:
            return (await self._consensus.submit(Batch(commands=commands, plan=plan))).id
        except RefusedError as error:
            if len(commands) == 1:
                log.warning("%s was refused: %s", str(commands[0])[:500], error)
                return 0
        half = len(commands) // 2
        done = await self._hand_in(commands[:half], plan)
        return done + await self._hand_in(commands[half:], None if plan is None else plan + done)

    def _lately_removed(self, config: Config, hosts: Collection[NodeId], now: float) -> set[NodeId]:
        """Return members whose host was just removed: they stay in the group until they know that themselves."""
        removed = [node for node in config.members if node not in hosts and node != self._me]
        self._removed_since = {node: self._removed_since.get(node, now) for node in removed}
        return {node for node, since in self._removed_since.items() if now - since < REMOVAL_GRACE}

    async def _seal_for_the_leader(self) -> bool:
        """Give voters their copies of the CA key, since the leader may have none; return whether one was missing."""
        seals = self._plan_seals(self._consensus.state) if self._consensus.is_current else ()
        for seal in seals:
            try:
                await self._consensus.submit(seal, timeout=SEAL_TIMEOUT)
            except (RefusedError, Unavailable) as error:
                log.debug("could not give a voter its copy of the CA key yet: %s", error)
        return bool(seals)

    def _note_absent(self, state: State, now: float, responsive: Collection[NodeId] = ()) -> None:
        """Record hosts that were admitted but never started: they count as dead, so nothing is placed on them.

        Nodes that are `responsive` in Raft are exempt: after a start, gossip takes a minute to discover the last of
        1,000 members, and on a removed host it discovers none.
        """
        known = {*self._consensus.members, *responsive}
        absent = [h.node for h in state.hosts.values() if h.state != "removed" and h.node not in known]
        self._absent_since = {node: self._absent_since.get(node, now) for node in absent}

    def _note_read_only(self, now: float) -> None:
        """Note read-only hosts, but not this one: it leads, so its own label is out of date."""
        found = read_only_nodes(self._consensus.members) - {self._me}
        self._read_only_since = {node: self._read_only_since.get(node, now) for node in sorted(found)}

    async def _plan_group(self, state: State, dead_since: Mapping[NodeId, float], now: float) -> bool:
        """Propose the next change of the group, or transfer leadership; return whether there was one."""
        raft = self._consensus.raft
        if not raft.is_config_committed:
            return False
        live = {host.node: host for host in state.hosts.values() if host.state != "removed"}
        hosts = {node: host for node, host in live.items() if not host.is_worker}
        peers = raft.peers(now)
        # The votes of a promoted host count only once it has a manager's certificate.
        unfit = {node for node, member in self._consensus.members.items() if member.has_worker_certificate}
        caught_up = {node for node, status in peers.items() if status.is_caught_up} - unfit
        drained = drained_nodes(state)
        useless = dead_since.keys() | self._read_only_since.keys()
        transferees = [v for v in raft.config.voters if v in (peers.keys() & hosts.keys()) - drained - useless]
        has_problem = self._consensus.problem is not None
        if has_problem:
            transferees = [
                transferee
                for transferee in transferees
                if transferee not in nodes_with_problems(self._consensus.members)
            ]
        if (self._me in drained or has_problem) and transferees and now >= self._transfer_at:
            # 3.10: a drained leader lets another voter lead, which then takes its vote.  A leader without room for
            # snapshots does so too, before its log is full and it has to refuse changes.
            self._transfer_at = now + TRANSFER_RETRY_INTERVAL
            await self._consensus.step_down(max(transferees, key=lambda v: peers[v].match))
            return True
        missed = missed_since(peers, self._absent_since | dict(dead_since), now)
        config = plan_members(
            raft.config,
            hosts.keys(),
            self._me,
            caught_up=caught_up,
            key_holders=state.sealed_ca_keys.keys(),
            dead=missed.keys() | useless,
            lately_removed=self._lately_removed(raft.config, live.keys(), now),
            workers=live.keys() - hosts.keys(),
        )
        if config is None:
            view = HostView(
                me=self._me,
                dead_since=missed,
                caught_up=caught_up,
                zones={node: host.zone for node, host in hosts.items() if host.zone},
                lost_log={node for node, status in peers.items() if status.has_lost_log},
                drained=drained | {node for node, host in hosts.items() if host.labels.get(VOTE_LABEL) == "no"},
                preferred={node for node, host in hosts.items() if host.labels.get(VOTE_LABEL) == "yes"},
                wanted=self._wanted_voters,
                removed=set(raft.config.members) - hosts.keys(),
                read_only_since=self._read_only_since,
            )
            voters = plan_voters(raft.config, view, now)
            if voters is None:
                return False
            log.info("changing who votes: %s", voters.why)
            config = voters.config
        self._consensus.propose_config(config)
        return True


def missed_since(
    peers: Mapping[NodeId, PeerStatus], dead_since: Mapping[NodeId, float], now: float
) -> dict[NodeId, float]:
    """Return the members that count as missing for a membership change, each with the trio time since when.

    A dead node has its time from `dead_since`. A peer that has not replied lately is included too, because a new leader
    knows few hosts through gossip. Such a peer gets the time `now` at each call, so silence alone never lasts long
    enough to cost it its vote.
    """
    silent = {node for node, peer in peers.items() if peer.match == 0 or now - peer.heard_at >= SILENCE_TIMEOUT}
    return dict.fromkeys(silent, now) | dict(dead_since)
