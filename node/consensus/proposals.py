"""Brings proposals to the leader's core, and their results back once they are applied.

A proposal keeps its id over all attempts, so the state applies it once even if the log has it several times.
Which node may submit which command is decided in `node.plan.authorization`.

A proposal is a command with a unique id. The core is the pure Raft algorithm, which the driver runs in steps. To offer
a proposal is to queue it for the core.
"""

import itertools
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from random import Random

import msgspec
import trio

from node.commands import AnyCommand, Proposal, decode_command, decode_proposal, encode_command, encode_proposal
from node.consensus.forwarder import SUBMIT_TIMEOUT, ProposalForwarder
from node.consensus.ports import Transport
from node.model import Done, Refused, RefusedError, Result, State
from node.peers.rpc import PeerCaller, RpcError
from node.plan.authorization import authorize_command
from node.plan.barrier import is_before_barrier
from node.replica_ports import OutcomeUnknown, Unavailable
from node.runtime.logs import describe_error
from node.sizes import render_size
from node.state.apply import FAULTY, TOO_OLD, is_sweeping
from node.state.recent import count_results, find_result
from protocol.errors import AuthenticityError, DecodeError, ProtocolError
from protocol.ids import NodeId
from protocol.messages import (
    Submit,
    SubmitReply,
)
from protocol.raft.core import Raft
from protocol.raft.messages import MAX_BATCH_ENTRIES, MAX_ENTRY_BYTES
from protocol.raft.vocabulary import NotLeader, ProposalsFull, TransferInProgress

MAX_WAITING = 4096
"""Limit on the proposals that callers on this node wait for, and also on those queued for the core."""
MAX_OFFERED_BYTES = 64 * 1024 * 1024
"""Maximum total size of the commands queued for the core."""
PROPOSED_BYTES_PER_STEP = 256 * 1024
"""Size of the commands that the leader checks in one step; those with the most ports take half a millisecond."""
MAX_PROPOSED_BYTES = MAX_ENTRY_BYTES - 1024
"""Maximum size of one command; the rest of a log entry is reserved for its Proposal envelope."""
BLOCKED_RETRY = 5.0
"""Seconds after which a client is told to retry while `Proposals.block` is in effect."""

NO_LEADER = "no leader is known here; is a majority of the voters up? If it is lost for good, see `node recover`"

UNREADABLE = (msgspec.MsgspecError, ValueError, RecursionError)
"""The errors of decoding bytes that are no command, such as broken text or too deep nesting."""

log = logging.getLogger("corral.consensus")

_encode = msgspec.msgpack.Encoder().encode


def encode_result(result: Result) -> bytes:
    """Return a command's result as bytes for a reply."""
    return _encode(result)


def _decode_refusal(data: bytes) -> Refused:
    try:
        return msgspec.msgpack.decode(data, type=Refused)
    except UNREADABLE as error:
        raise DecodeError(f"not a refusal: {describe_error(error)}") from None


Verdicts = Mapping[str, AnyCommand | Refused | None]
"""By proposal id: the command to propose, or why it is refused; None if the leader cannot tell yet."""
ProposalValidator = Callable[[Mapping[str, AnyCommand], int], Verdicts]
"""Takes commands by proposal id and the time in epoch milliseconds, and returns the leader's verdict on each."""
PendingReply = Callable[[], Awaitable[SubmitReply]]
"""Waits for the reply to a proposal that has been queued, or declined."""


class ChangeRefusedError(ProtocolError):
    """The leader refuses a change for good."""

    def __init__(self, refused: Refused) -> None:
        super().__init__(refused.message)
        self.refused = refused


@dataclass(slots=True, eq=False)
class PendingProposal:
    """A proposal of this node that a caller waits for."""

    submit: Submit
    woken: trio.Event = field(default_factory=trio.Event)
    """Ends the wait of the present attempt: there is a result, or another leader."""
    result: Result | None = None
    may_be_logged: bool = False
    """Whether the proposal may be in a Raft log already: a leader accepted an attempt, or its reply was lost."""

    def end(self, result: Result) -> None:
        self.result = result
        self.woken.set()


@dataclass(slots=True, eq=False)
class QueuedProposal:
    """A proposal that waits in the queue for this node's Raft core.

    Whoever takes it from the queue calls `settle`, after setting `refusal` if the core has not accepted it.
    """

    proposal: str
    """The proposal's id."""
    command: AnyCommand
    size: int
    """The size of the encoded command in bytes."""
    settled: Callable[[QueuedProposal], None]
    """The callback that `settle` calls once the core has accepted or refused the proposal."""
    since: int | None = None
    """How many results the submitter's state had counted before this proposal could be in a log; None if unknown."""
    asker: NodeId | None = None
    """The other node that submitted the proposal and waits for its result; None if this node did."""
    refusal: ProtocolError | None = None

    def settle(self) -> None:
        self.settled(self)


@dataclass(slots=True, eq=False)
class Proposals:
    """Submits this node's commands to the leader and, on the leader, queues those of all nodes for the Raft core."""

    me: NodeId
    transport: Transport
    leader: Callable[[], NodeId | None]
    state: Callable[[], State | None]
    wake: Callable[[], None]
    """Wakes the driver after a proposal was offered."""
    rng: Random
    retry_interval: float
    validate: ProposalValidator = lambda commands, at: commands
    seal: Callable[[AnyCommand], AnyCommand | None] = lambda command: command
    """Returns a command with its private texts sealed; None if the leader cannot do that yet."""
    result_of: Callable[[str], Result | None] = lambda proposal: None
    """Returns the result of a proposal that was applied here recently."""
    offered: list[QueuedProposal] = field(default_factory=list)
    """The proposals queued for this node's core, oldest first."""
    _offered_bytes: int = 0
    _waiting: dict[str, PendingProposal] = field(default_factory=dict)
    _blocked: str | None = None
    _forwarder: ProposalForwarder = field(init=False)

    def __post_init__(self) -> None:
        self._forwarder = ProposalForwarder(self.transport)

    async def submit(self, command: AnyCommand, *, timeout: float) -> Done:
        """Send `command` to the leader, and return its result once it is applied on this node.

        Raises RefusedError if it is refused, Unavailable if this node takes no changes now, and OutcomeUnknown if it is
        not confirmed within `timeout` seconds.
        """
        encoded = encode_command(command)
        if len(encoded) > MAX_PROPOSED_BYTES:
            size = render_size(len(encoded))
            raise RefusedError("MaxLengthExceeded", f"the change is {size}, more than a log entry holds")
        if len(self._waiting) >= MAX_WAITING:
            raise Unavailable(f"{MAX_WAITING} changes wait for the leader already; try again shortly")
        if self._blocked is not None:
            raise Unavailable(f"this host takes no changes now, others may: {self._blocked}", retry_after=BLOCKED_RETRY)
        proposal = f"{self.rng.getrandbits(128):032x}"
        waiting = self._waiting[proposal] = PendingProposal(Submit(proposal, encoded))
        detail = "no leader is known"
        try:
            with trio.move_on_after(timeout):
                while waiting.result is None and self._blocked is None:
                    detail = await self._attempt(waiting, command)
        finally:
            del self._waiting[proposal]
        return self._result_of(waiting, detail, timeout)

    def _result_of(self, waiting: PendingProposal, detail: str, timeout: float) -> Done:
        """Return the result of a proposal after the wait; raise if it was refused or is unknown."""
        match waiting.result:
            case Done() as done:
                return done
            case Refused(code=TOO_OLD.code):
                raise OutcomeUnknown(f"the change was not confirmed: {TOO_OLD.message}; look whether it did")
            case Refused(code="Service Unavailable", message=why) if waiting.may_be_logged:
                # The leader refuses changes now, but it may have taken an earlier copy.
                raise OutcomeUnknown(f"the change was not confirmed: {why}; an earlier attempt may still happen")
            case Refused() as refused:
                raise RefusedError.of(refused)
            case None if self._blocked is not None:
                raise OutcomeUnknown(f"the change was not confirmed: {self._blocked}; it may still happen")
            case None:
                raise OutcomeUnknown(
                    f"the change was not confirmed within {timeout:g} s: {detail}; it may still happen"
                )

    def _result_count(self) -> int | None:
        """Return how many results the state here has counted."""
        state = self.state()
        return None if state is None else count_results(state)

    async def answer(self, caller: PeerCaller, submit: Submit) -> SubmitReply:
        """Answer a SUBMIT request: take another node's proposal if this node leads."""
        return await self._offer_here(submit, self._read(caller, submit), caller.node)()

    async def answer_many(self, caller: PeerCaller, submits: list[Submit]) -> list[SubmitReply]:
        """Answer a SUBMIT_MANY request. A command that its sender may not submit holds up no other."""
        replies: list[PendingReply] = []
        for submit in submits:
            try:
                replies.append(self._offer_here(submit, self._read(caller, submit), caller.node))
            except (AuthenticityError, DecodeError) as error:
                replies.append(partial(self._decline, str(error)))
        return [await each() for each in replies]

    def _read(self, caller: PeerCaller, submit: Submit) -> AnyCommand:
        """Read the command of another node; AuthenticityError if that node may not submit it."""
        sender = caller.node or NodeId("")
        try:
            command = decode_command(submit.command)
        except UNREADABLE as error:
            what = f"node {sender[:8]} sent a command this release cannot read"
            raise DecodeError(f"{what}: {describe_error(error)}") from None
        if (why := authorize_command(command, sender, self.state(), is_worker=caller.is_worker)) is not None:
            raise AuthenticityError(why)
        return command

    def take_offered(self) -> list[QueuedProposal]:
        """Remove and return the oldest proposals, as many as one step takes."""
        first = self.offered[:MAX_BATCH_ENTRIES]
        most = next((place for place, each in enumerate(first, 1) if is_sweeping(each.command)), len(first))
        if len(self.offered) == most and self._offered_bytes <= PROPOSED_BYTES_PER_STEP:
            offered, self.offered, self._offered_bytes = self.offered, [], 0
            return offered
        sizes = itertools.accumulate(each.size for each in first[:most])
        count = max(1, sum(size <= PROPOSED_BYTES_PER_STEP for size in sizes))
        offered, self.offered = self.offered[:count], self.offered[count:]
        self._offered_bytes -= sum(each.size for each in offered)
        return offered

    def propose(self, raft: Raft, at: int, now: float) -> set[NodeId]:
        """Hand the next batch of queued proposals to the core, and return the other nodes that wait for them.

        `at` is the timestamp for the log entries, in epoch milliseconds. `now` is trio time.
        """
        offered = self.take_offered()
        fitting: list[tuple[QueuedProposal, bytes]] = []
        for each in self._validated(offered, at):
            entry = encode_proposal(Proposal(id=each.proposal, at=at, command=each.command, since=each.since))
            each.refusal = _check_entry(entry)
            if each.refusal is None:
                fitting.append((each, entry))
        try:
            if fitting:
                raft.propose(tuple(entry for _, entry in fitting), now)
        except (NotLeader, ProposalsFull, TransferInProgress) as error:
            for each, _ in fitting:
                each.refusal = error
        for each in offered:
            each.settle()
        return {each.asker for each in offered if each.asker is not None and each.refusal is None}

    def _validated(self, offered: Sequence[QueuedProposal], at: int) -> list[QueuedProposal]:
        """Return the offers that may be proposed, and set `refusal` on the others."""
        sound = []
        sealed = {each.proposal: command for each in offered if (command := self.seal(each.command)) is not None}
        verdicts = self.validate(sealed, at)
        for each in offered:
            judged = verdicts.get(each.proposal)
            if judged is None:
                each.refusal = ProtocolError("the leader is new, or must first save a snapshot; see `node problems`")
                continue
            each.command = sealed[each.proposal] if isinstance(judged, Refused) else judged
            if isinstance(judged, Refused) and self.result_of(each.proposal) is None:
                each.refusal = ChangeRefusedError(judged)
                continue
            # A change that took effect before is proposed again: its caller then gets the first result.
            sound.append(each)
        return sound

    def note_applied(self, proposal: str, result: Result) -> None:
        """Deliver the result of an applied proposal to its caller, if one waits on this node."""
        if waiting := self._waiting.get(proposal):
            waiting.end(result)

    def note_installed(self, state: State) -> None:
        """Deliver the results that an installed snapshot contains to the waiting callers."""
        for proposal in self._waiting:
            if (result := find_result(state.recent, proposal)) is not None:
                self.note_applied(proposal, result)

    def block(self, why: str | None) -> None:
        """Reject all proposals with the reason `why`, and wake their callers; None unblocks."""
        self._blocked = why
        if why is not None:
            while self.offered:
                for offered in self.take_offered():
                    offered.refusal = ProtocolError(why)
                    offered.settle()
            self.note_leader()

    def note_leader(self) -> None:
        """The leader has changed: start the next attempt at once."""
        for waiting in self._waiting.values():
            waiting.woken.set()

    async def _attempt(self, waiting: PendingProposal, command: AnyCommand) -> str:
        """Offer the proposal to the leader once, and wait for its result until it is time to offer it again."""
        waiting.woken = trio.Event()
        if not waiting.may_be_logged:  # So none of the results until now is its own.
            waiting.submit = msgspec.structs.replace(waiting.submit, since=self._result_count())
        reply = await self._offer(waiting, command)
        with trio.move_on_after(SUBMIT_TIMEOUT if reply.accepted else self.retry_interval):
            await waiting.woken.wait()
        return reply.detail or "the leader took it, and a majority has not confirmed it"

    async def _offer(self, waiting: PendingProposal, command: AnyCommand) -> SubmitReply:
        submit, leader = waiting.submit, self.leader()
        if leader == self.me:
            reply = await self._offer_here(submit, command, waiting=waiting)()
            waiting.may_be_logged |= reply.accepted
            return reply
        if leader is None:
            return SubmitReply(False, None, NO_LEADER)
        try:
            may_share = (state := self.state()) is not None and not is_before_barrier(state)
            reply = await self._forwarder.forward(leader, submit, may_share=may_share)
            waiting.may_be_logged |= reply.accepted
            if reply.refused is not None:
                waiting.end(_decode_refusal(reply.refused))
            return reply
        except (RpcError, DecodeError) as error:
            waiting.may_be_logged = True  # The leader may have it, and only the reply was lost.
            return SubmitReply(False, None, f"the leader {leader[:8]} did not take it: {error}")

    def _offer_here(
        self, submit: Submit, command: AnyCommand, asker: NodeId | None = None, waiting: PendingProposal | None = None
    ) -> PendingReply:
        if (why := self._why_not_here(len(submit.command))) is not None:
            return partial(self._decline, why)
        taken = trio.Event()
        offered = QueuedProposal(
            submit.proposal, command, len(submit.command), lambda _: taken.set(), submit.since, asker
        )
        self._put(offered)
        return partial(self._reply_to, offered, taken, waiting)

    async def _decline(self, why: str) -> SubmitReply:
        return SubmitReply(False, self.leader(), why)

    async def _reply_to(
        self, offered: QueuedProposal, taken: trio.Event, waiting: PendingProposal | None
    ) -> SubmitReply:
        if not taken.is_set():  # Those of a shared request are mostly taken together.
            await taken.wait()
        if offered.refusal is None:
            return SubmitReply(True, self.me)
        if not isinstance(offered.refusal, ChangeRefusedError):
            return SubmitReply(False, self.leader(), str(offered.refusal))
        if waiting is not None:
            waiting.end(offered.refusal.refused)
        # No leader is named, so that the sender does not try again.
        return SubmitReply(False, None, str(offered.refusal), encode_result(offered.refusal.refused))

    def _why_not_here(self, size: int) -> str | None:
        if self.leader() != self.me:
            return "this node does not lead"
        if len(self.offered) >= MAX_WAITING or size + self._offered_bytes > MAX_OFFERED_BYTES:
            return "the leader has too many changes waiting"
        return None

    def _put(self, offered: QueuedProposal) -> None:
        self.offered.append(offered)
        self._offered_bytes += offered.size
        self.wake()


def _check_entry(entry: bytes) -> ProtocolError | None:
    """Return why these bytes may not enter the log.  An entry that no replica can read would stop them all."""
    if len(entry) > MAX_ENTRY_BYTES:
        why = f"the change is {render_size(len(entry))} with its variables sealed, more than a log entry holds"
        return ChangeRefusedError(Refused("MaxLengthExceeded", f"{why}: change fewer services at once"))
    try:
        decode_proposal(entry)
    except UNREADABLE as error:
        log.error("a change is not proposed: this release cannot read it again: %s", describe_error(error))
        return ChangeRefusedError(FAULTY)
    return None
