"""Recovery from quorum loss (`node recover`): the surviving host with the most complete log founds a new Raft group.

Recovery is atomic: nothing changes before the founder's single disk write, and everything after it is automatic.
node.plan.host.recovery has the rules, and "Recovering a lost majority" in docs/architecture.md the reasons.
"""

import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from random import Random
from typing import Protocol

import msgspec
import trio

from node.config import FEATURE_LEVEL
from node.consensus.driver import Consensus
from node.consensus.generations import generation_of
from node.consensus.proposals import UNREADABLE
from node.migrations.cores import FoldError
from node.model import RefusedError, State
from node.parts import Part
from node.peers.rpc import PeerCaller, PeerClient, Rpc, RpcError, msgpack_codec
from node.plan.host.recovery import (
    LogReport,
    RecoveryPlan,
    Survey,
    Voters,
    describe_recovery,
    given_up_alarms,
    host_names,
    lost_voters,
    pick_founder,
    why_locked_out,
    why_no_recovery,
)
from node.ports import Offload
from node.replica_ports import OutcomeUnknown, Unavailable
from node.state.recovery import first_snapshot, next_generation, recovered_state
from protocol.ids import Index, NodeId
from protocol.messages import Kind
from protocol.raft.core import Raft
from protocol.raft.messages import Entry

SURVEY_TIMEOUT, ALIVE_SURVEY_TIMEOUT = 0.8, 3.0
"""Seconds that a host has for its report; longer while gossip counts it as alive."""
SURVEY_RETRY_DELAY = 0.1
FOUND_TIMEOUT = 120.0
"""Seconds allowed for founding the new Raft group; enough for the largest state on a slow disk."""
FOLLOW_TIMEOUT, FOLLOW_POLL = 10.0, 0.02
"""Seconds that `recover` waits for this host to join the new group, and seconds between its checks."""
MAX_REFERRALS = 3
"""The most hosts that are asked in turn for a plan, when each refers to another with a more complete log."""
CHANGED = "the hosts or their logs have changed meanwhile, and nothing was done: run `node recover` again"
"""The refusal message for a recovery plan that is out of date."""

log = logging.getLogger("corral.recovery")


class RecoveryRequest(msgspec.Struct, frozen=True):
    """Requests that a host plan a recovery from its own log, or execute it."""

    give_up: Voters | None = None
    """The lost voters that the operator has agreed to expel. With None, the host only plans the recovery."""


class RecoveryReply(msgspec.Struct, frozen=True):
    """A plan, a referral to another host, or a refusal.  Exactly one field is set."""

    plan: RecoveryPlan | None = None
    ask: NodeId | None = None
    """A host with a more complete log."""
    refusal: str = ""


SURVEY: Rpc[Voters, LogReport] = Rpc(
    Kind.SURVEY, msgpack_codec(Voters), msgpack_codec(LogReport), timeout=ALIVE_SURVEY_TIMEOUT
)
"""The RPC that asks a host for a report on its Raft log, and on which of the given voters it finds alive."""
RECOVER = Rpc(Kind.RECOVER, msgpack_codec(RecoveryRequest), msgpack_codec(RecoveryReply), timeout=FOUND_TIMEOUT)
"""The RPC that asks a host to plan or execute a recovery.

Any host may send it: root on any host is an administrator.
"""


class SurvivorLink(PeerClient, Protocol):
    """The part of the peer link that a recovery needs."""

    refusals: dict[NodeId, str]
    """The nodes that refuse connections from this node, each with its reason."""
    with_other_ca: set[NodeId]
    """The nodes whose certificate is from a CA that this node does not trust."""

    def hint_changed(self, node: NodeId) -> None:
        """Allow `node` to be dialed again at once, without backoff."""


@dataclass(slots=True, eq=False)
class Recoverer:
    """Plans and executes recoveries, and serves the recovery RPCs of other hosts."""

    me: NodeId
    consensus: Consensus
    link: SurvivorLink
    takes_part: Callable[[], bool]
    """Returns whether this node has passed the check for cloned hosts in node.membership.claims."""
    now_ms: Callable[[], int]
    rng: Random
    offload: Offload
    has_met_leader: Callable[[], bool] = lambda: False
    """Returns whether a leader has answered this host's request for a certificate to replace its invalid one."""
    _founding: trio.Lock = field(default_factory=trio.Lock)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        handlers = SURVEY.serve(self._handle_survey) | RECOVER.serve(lambda _, request: self._handle_request(request))
        return Part("recovery", handlers=handlers)

    async def plan(self) -> RecoveryPlan:
        """Return what a recovery would do now, without changing anything; RefusedError if a recovery is not allowed."""
        answer = RecoveryReply(ask=self.me)
        for _ in range(MAX_REFERRALS):
            if answer.ask is not None:
                answer = await self._send_request(answer.ask, RecoveryRequest())
        return _plan_in(answer)

    async def recover(self, founder: NodeId, give_up: Sequence[NodeId]) -> RecoveryPlan:
        """Make `founder` start a new Raft group without the voters `give_up`, and return the executed plan.

        Both arguments come from `plan`; raises RefusedError if they are out of date. Waits up to FOLLOW_TIMEOUT for
        this host to join the new group, and returns the plan even if it has not joined by then.
        """
        if founder not in {*host_names(self.consensus.state), *self.consensus.members}:
            raise RefusedError("Conflict", CHANGED)
        plan = _plan_in(await self._send_request(founder, RecoveryRequest(tuple(give_up))))
        with trio.move_on_after(FOLLOW_TIMEOUT):
            while generation_of(self.consensus.state).founder != founder or self.consensus.stale_since is not None:
                await trio.sleep(FOLLOW_POLL)
        return plan

    async def _handle_survey(self, caller: PeerCaller, voters: Voters) -> LogReport:
        await trio.lowlevel.checkpoint()
        return self._report(voters)

    async def _send_request(self, node: NodeId, request: RecoveryRequest) -> RecoveryReply:
        try:
            return await RECOVER.call(self.link, node, request)
        except RpcError as error:
            why = f"the host with the most complete log did not finish: {error}"
            raise OutcomeUnknown(
                f"{why}; see `node status`, and run `node recover` again if there is no leader"
            ) from None

    async def _handle_request(self, request: RecoveryRequest) -> RecoveryReply:
        try:
            if request.give_up is None:
                return await self._attempt(None)
            # Reports show the lock from before the survey on: of two founders, at least one sees the other.
            async with self._founding:
                return await self._attempt(request.give_up)
        except RefusedError as refusal:
            return RecoveryReply(refusal=str(refusal))

    async def _attempt(self, give_up: Sequence[NodeId] | None) -> RecoveryReply:
        """Plan a recovery from this host's log, and carry it out if it gives up exactly `give_up`."""
        consensus, survey = self.consensus, await self._survey()
        if (founder := pick_founder(survey)) != self.me:
            return RecoveryReply(ask=founder)
        index, lost = consensus.applied_index, lost_voters(survey, self.me)
        if index < consensus.raft.snapshot_index or (give_up is not None and set(give_up) != set(lost)):
            raise RefusedError("Conflict", CHANGED)
        entries = consensus.raft.saved_from(index).entries
        before = await self._replay(entries)
        if self.me not in host_names(before):
            raise RefusedError("Conflict", "the most complete log is on a host that was removed: turn that one off")
        now = self.now_ms()
        generation = next_generation(max(each.highest_index for each in survey.values()), now, self.rng)
        after: State = await self.offload(recovered_state, before, self.me, generation, lost, now, self.rng)
        plan: RecoveryPlan = await self.offload(describe_recovery, before, after, survey, self.me, len(entries))
        if give_up is None:
            return RecoveryReply(plan)
        await self._found_group(after, generation, survey)
        log.warning("this host has recovered the cluster, and given up %s", ", ".join(plan.give_up.values()) or "none")
        return RecoveryReply(msgspec.structs.replace(plan, is_done=True))

    async def _replay(self, entries: Sequence[Entry]) -> State:
        """Return the state after the entries that are not known to be committed."""
        with suppress(FoldError, *UNREADABLE):
            if (state := await self.consensus.replay(entries)).feature_level <= FEATURE_LEVEL:
                return state
        advice = "the most complete log has entries of a later release: upgrade Corral on the hosts that are left"
        raise RefusedError("Conflict", advice)

    async def _found_group(self, state: State, generation: Index, survey: Survey) -> None:
        consensus, own = self.consensus, survey[self.me]

        def is_unchanged(raft: Raft) -> bool:
            """Return whether the survey still holds; the old majority may have come back since."""
            is_same = (raft.last_term, raft.last_index) == (own.last_term, own.last_index)
            return is_same and raft.leader is None and not consensus.fence.is_moving

        snapshot = await self.offload(first_snapshot, state, max(each.term for each in survey.values()))
        await consensus.back_up_old_data(generation)
        with trio.move_on_after(FOUND_TIMEOUT):
            await consensus.found_group(snapshot, is_unchanged)
            if generation_of(consensus.state).number != generation:
                raise RefusedError("Conflict", CHANGED)
            return
        raise Unavailable("the new group could not be saved on the host with the most complete log: see its log")

    async def _survey(self) -> Survey:
        """Ask all managers for their reports; RefusedError if they speak against a recovery."""
        consensus, state = self.consensus, self.consensus.state
        if self.me in consensus.workers:
            raise RefusedError("Conflict", "this host is a worker: run `node recover` on a manager")
        voters, survey = consensus.raft.config.voters, dict[NodeId, LogReport]()
        known = {*host_names(state), *consensus.members} - {*state.removed_nodes, *consensus.workers}
        async with trio.open_nursery() as nursery:
            for node in sorted({*known, *consensus.raft.config.members} - {self.me, *consensus.workers}):
                nursery.start_soon(self._ask, node, voters, survey)
        survey[self.me] = self._report(voters)
        refusing = {*self.link.refusals, *self.link.with_other_ca} & (known - survey.keys())
        why = next(iter(given_up_alarms(self.link.refusals)), None)
        why = why or why_locked_out(refusing, self.has_met_leader(), host_names(state))
        if why := why or why_no_recovery(survey, self.me, host_names(state)):
            raise RefusedError("Conflict", why)
        return survey

    async def _ask(self, node: NodeId, voters: Voters, survey: dict[NodeId, LogReport]) -> None:
        with trio.move_on_after(ALIVE_SURVEY_TIMEOUT if self._is_alive(node) else SURVEY_TIMEOUT):
            while node not in survey:
                self.link.hint_changed(node)
                with suppress(RpcError):
                    survey[node] = await SURVEY.call(self.link, node, voters)
                    return
                await trio.sleep(SURVEY_RETRY_DELAY)

    def _report(self, asked: Voters) -> LogReport:
        consensus, raft = self.consensus, self.consensus.raft
        return LogReport(
            generation=generation_of(consensus.state).number,
            highest_index=max(raft.last_index, consensus.fence.current.number),
            term=raft.term,
            last_term=raft.last_term,
            last_index=raft.last_index,
            voters=raft.config.voters,
            leader=raft.leader,
            is_fit=self.takes_part() and consensus.why_disk_fails is None and not consensus.crash_loop.is_blocking(),
            is_founding=self._founding.locked() or consensus.is_founding,
            alive=tuple(filter(self._is_alive, asked)),
        )

    def _is_alive(self, node: NodeId) -> bool:
        member = self.consensus.members.get(node)
        return member is not None and member.status == "alive"


def _plan_in(answer: RecoveryReply) -> RecoveryPlan:
    if answer.plan is None:
        raise RefusedError("Conflict", answer.refusal or CHANGED)
    return answer.plan
