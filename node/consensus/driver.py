"""Drives the core (protocol.raft, which has no I/O): gives it its input, and its output to node.consensus.output.

One task owns the core, and decides nothing itself. Input that arrives during a disk write becomes the next batch, or
step (group commit). While that task is idle, heartbeat replies go straight to the core, since they cause no output. If
the disk fails, the core is dropped, and this node only answers reads until a new core can start from the disk. A core
that raises an unexpected error is replaced in the same way.

A generation is one Raft group in the cluster's life. Recovering from a lost quorum founds the next generation.
"""

import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import closing, suppress
from functools import partial
from random import Random

import trio

from node.commands import AnyCommand, RemoveHost
from node.consensus.caught_up import CatchUpTracker
from node.consensus.clocks import VoterClocks
from node.consensus.context import ConsensusContext
from node.consensus.core_failure import BrokenCoreError, CoreFailureTracker
from node.consensus.crash_loop import CrashLoopError, CrashLoopGuard
from node.consensus.disk_failure import DiskFailureTracker, make_idle_core, transfer_on_failure
from node.consensus.forwarder import SUBMIT, SUBMIT_MANY
from node.consensus.gate import ProposalGate
from node.consensus.generations import GenerationFence, split_tag
from node.consensus.group import GroupProtocols
from node.consensus.inbox import Inbox
from node.consensus.local_replica import LocalReplica
from node.consensus.log_copies import BackUpLog, LogCopies
from node.consensus.output import OutputRunner, output_replacing_all
from node.consensus.pause_detector import PauseDetector
from node.consensus.ports import CipherOf, Storage, StoreFailedError, Transport
from node.consensus.proposals import Proposals
from node.consensus.snapshots import Snapshots, UnreadableSnapshotError
from node.consensus.state_machine import StateMachine
from node.migrations.reading import Fold
from node.model import Done
from node.parts import Part
from node.peers.rpc import RpcHandler
from node.plan.barrier import explain_pause, is_before_barrier
from node.plan.host.problems import Problem
from node.ports import Offload
from node.replica_ports import MemberView, Unavailable
from node.runtime.alarm import DeadlineTimer
from node.runtime.error_groups import first_error
from node.runtime.logs import describe_error
from node.runtime.notify import notify
from node.runtime.supervisor import Supervisor
from protocol.errors import ProtocolError
from protocol.ids import NodeId
from protocol.messages import Kind
from protocol.raft.core import Raft
from protocol.raft.messages import Config, unwrap
from protocol.raft.vocabulary import (
    DEFAULT_LIMITS,
    ConfigChanged,
    LeaderChanged,
    Limits,
    Output,
    Snapshot,
    Timing,
)
from protocol.raft.workers import counts_from_worker

MAX_STEPS_WITHOUT_TIMER = 8
"""Number of steps after which Raft's timeouts are checked even if more messages are waiting."""
INPUTS_PER_STEP = 256
"""Maximum number of received messages that the core handles in one step."""
SNAPSHOT_EVERY = 4096
"""Entries applied since the last snapshot after which a new one is made."""
COPY_RETRY = 1.0
"""Seconds to pause after a failed backup of the old log and state.

A node makes this backup before it switches to a new generation.
"""

log = logging.getLogger("corral.consensus")


class Consensus(LocalReplica):
    """This node's member of the Raft group, and the state it has applied.

    `members` returns gossip's view of the nodes, and `now_ms` the Unix time. `offload` runs blocking work in a thread.
    `on_unreadable` is called with the sender and the reason when a message is invalid or breaks the core. `keep_old`
    writes the backup for `back_up_old_data`.
    """

    crash_loop: CrashLoopGuard
    """Blocks log entries that have repeatedly crashed the daemon, or that this release cannot read."""
    fence: GenerationFence
    """Tracks this node's generation, and keeps the messages of other generations from the core."""
    _idle_core: Raft | None = None
    """The core while it leads or relays, has committed everything, and the driver waits for input."""
    _founding: tuple[Snapshot, trio.Event] | None = None
    """The first snapshot of a new group until it is saved, and the event that signals completion."""

    def __init__(
        self,
        me: NodeId,
        storage: Storage,
        transport: Transport,
        *,
        members: Callable[[], Mapping[NodeId, MemberView]],
        now_ms: Callable[[], int],
        rng: Random,
        timing: Timing | None = None,
        limits: Limits = DEFAULT_LIMITS,
        snapshot_every: int = SNAPSHOT_EVERY,
        offload: Offload = trio.to_thread.run_sync,
        crash_loop: CrashLoopGuard | None = None,
        supervisor: Supervisor | None = None,
        on_unreadable: Callable[[NodeId, str], None] = lambda node, why: None,
        before_part: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint,
        keep_old: BackUpLog = lambda occasion, saved, snapshot: None,
        fold: Fold | None = None,
        cipher_of: CipherOf | None = None,
    ) -> None:
        """`before_part` is awaited once, with the state from the disk, before this node sends or answers anything."""
        self._me, self._on_unreadable, self._before_part = me, on_unreadable, before_part
        self._storage, self._now_ms, self._rng = storage, now_ms, rng
        self._timing, self._limits = timing or Timing(), limits
        self.crash_loop = crash_loop or CrashLoopGuard()
        self._wake, self._alarm = trio.Event(), DeadlineTimer(self._wake_up)
        self._inbox, self._steps_without_timer = Inbox(), 0
        self._pauses = PauseDetector(self._timing.heartbeat_interval)
        self._calls: list[Callable[[Raft, float], None]] = []
        self._machine = machine = self._make_machine(offload, fold, cipher_of)
        self._context = ConsensusContext(me, transport, machine, members, self._call, self._timing.heartbeat_interval)
        self.fence = GenerationFence(self._context.state)
        self._snapshots = Snapshots(
            self._context, storage, offload, now_ms, every=snapshot_every, guard=self.crash_loop
        )
        self._output = OutputRunner(
            self._context, storage, self._snapshots, self.fence, now_ms, self._timing.heartbeat_interval
        )
        self._gate = ProposalGate(self, machine, self._snapshots)
        self._proposals: Proposals = Proposals(
            me,
            transport,
            leader=self._context.leader,
            state=self._context.state,
            result_of=machine.result_of,
            wake=self._wake_up,
            rng=rng,
            retry_interval=self._timing.heartbeat_interval,
            validate=self._gate.validate,
            seal=lambda command: machine.seal(command, leads=self.leads_currently),
        )
        self._copies: LogCopies = LogCopies(self._context, self._snapshots, keep_old)
        self._group: GroupProtocols = GroupProtocols(self._context, offload=offload, make_snapshot=self._snapshots.make)
        self.quotas, self.supervisor = machine.quotas, supervisor or Supervisor()
        """`quotas` tracks how much of the state's size limits is used. `supervisor` runs the background tasks."""
        self._group_listeners: list[Callable[[], None]] = []
        self._caught_up = CatchUpTracker()
        self._stale_since: int | None = None
        self._disk, self._core, self._clocks = DiskFailureTracker(), CoreFailureTracker(), VoterClocks()

    def _make_machine(self, offload: Offload, fold: Fold | None, cipher_of: CipherOf | None) -> StateMachine:
        return StateMachine(
            self.crash_loop,
            cut=lambda entries: self._group.state_check.cut(entries),
            on_result=lambda proposal, result: self._proposals.note_applied(proposal, result),
            on_progress=lambda: self._group.note_applied(),
            on_installed=lambda state: self._proposals.note_installed(state),
            offload=offload,
            fold=fold,
            before_barrier=lambda: self._copies.before_barrier(),
            cipher_of=cipher_of,
        )

    @property
    def handlers(self) -> Mapping[Kind, RpcHandler]:
        """The RPC handlers for requests of other members, by kind."""
        submitting = SUBMIT.serve(self._proposals.answer) | SUBMIT_MANY.serve(self._proposals.answer_many)
        return submitting | self._group.handlers

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part(
            "consensus",
            self.run,
            handlers=self.handlers,
            alarms=lambda: self.alarms,
            problem=lambda: self.problem,
            is_base=True,
            is_supervised=False,
        )

    @property
    def alarms(self) -> tuple[str, ...]:
        """Alarm messages for the operator, each with its remedy."""
        parts = (self._disk, self.crash_loop, self._core, self._snapshots, self._group, self._machine)
        clocks = self._clocks.alarms(self._me, *self._times())
        state = self._machine.state
        pause = (explain_pause(state, self.members),) if state is not None and is_before_barrier(state) else ()
        return (*(alarm for part in parts for alarm in part.alarms), *clocks, *pause)

    @property
    def why_disk_fails(self) -> str | None:
        """The latest error of the disk, and what to do; None while it works."""
        return self._disk.reason

    @property
    def problem(self) -> Problem | None:
        """A code for what keeps this node from working as a full member, or None. Gossip spreads it to other nodes."""
        if self.crash_loop.is_blocking():
            return "release" if self.crash_loop.barred is None else "log-entry"
        return "disk" if self._disk.reason is not None else self._snapshots.problem

    def time_ms(self) -> int:
        """Return the cluster's time in Unix milliseconds.

        This is normally the local clock. A leader whose clock is far from the voters' median uses that median instead.
        """
        return self._clocks.time(*self._times())

    def _times(self) -> tuple[int, float, Sequence[NodeId], int]:
        voters = self._context.raft.config.voters if self._context.raft else ()
        return self._now_ms(), trio.current_time(), voters, self._machine.last_at

    def listen_group(self, listener: Callable[[], None]) -> None:
        """Call `listener` when the leader or the members of the group have changed; it must not block."""
        self._group_listeners.append(listener)

    @property
    def _takes_part(self) -> bool:
        """Whether the driver runs a core."""
        return self._disk.reason is None and not self.crash_loop.is_blocking()

    def deliver(self, sender: NodeId, payload: bytes) -> None:
        """Queue a Raft message from the peer link.

        The message is dropped if this node is read-only, the sender has recently broken the core, or the queue is full.
        """
        is_accepted = self._takes_part and not self._core.ignores(sender, trio.current_time())
        if is_accepted and not self._handle_idle_reply(sender, payload) and self._inbox.put(sender, payload):
            self._wake.set()

    def deliver_from_worker(self, sender: NodeId, payload: bytes, *, is_neighbour: bool) -> None:
        """`deliver` a message if it counts from a worker. `is_neighbour`: this node is a worker of its environment."""
        try:
            message, raft = split_tag(payload)[1], self._context.raft
        except ProtocolError as error:
            self._on_unreadable(sender, str(error))
            return
        if raft is not None and counts_from_worker(message, raft.term, is_neighbour=is_neighbour):
            self.deliver(sender, payload)

    def _handle_idle_reply(self, sender: NodeId, payload: bytes) -> bool:
        """Give an idle core the reply to a heartbeat without waking the driver; return whether it was one."""
        raft, now = self._idle_core, trio.current_time()
        if raft is None or self._wake.is_set():
            return False
        with suppress(Exception):  # The driver then gets the message, and deals with the error.
            message = self.fence.read(payload, raft.last_index, now)
            if message is not None and raft.handle_idle_reply(sender, message, now):
                self._clocks.note(sender, message, now)
                return True
        return False

    def peer_lost(self, node: NodeId) -> None:
        """Tell the core that the connection to `node` broke, which may mean that the leader is down."""
        self._call(lambda raft, now: raft.handle_peer_lost(node, now))

    def propose_config(self, config: Config) -> None:
        """Queue a Raft membership change.

        A refusal is only logged, so callers must watch the config for the outcome.
        """

        def propose(raft: Raft, now: float) -> None:
            try:
                raft.propose_config(config, now)
            except ProtocolError as error:
                log.debug("membership change not possible now: %s", error)

        self._call(propose)

    async def back_up_old_data(self, generation: int) -> None:
        """Back up the state and the log before the new `generation` replaces them. Raises Unavailable on failure."""
        await self._copies.before_recovery(generation)

    @property
    def is_founding(self) -> bool:
        """Whether a write for `found_group` is pending. The write continues even if that call is cancelled."""
        return self._founding is not None

    async def found_group(self, snapshot: Snapshot, is_still_wanted: Callable[[Raft], bool]) -> None:
        """Found a new generation by replacing the log and the state with `snapshot`, in one write.

        Nothing is written if `is_still_wanted` returns false; the core takes no input between that check and the write.
        To learn whether the write happened, check the generation of `fence` afterwards.
        """
        done = trio.Event()

        def begin(raft: Raft, now: float) -> None:
            if is_still_wanted(raft):
                self._founding = (snapshot, done)
            else:
                done.set()

        self._call(begin)
        await done.wait()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Load the disk and drive the core until cancelled; start again after each failure of the disk or the core."""
        with closing(self._machine):
            await self._run(task_status)

    async def _run(self, task_status: trio.TaskStatus[None]) -> None:
        began = trio.current_time()
        raft = await self._make_core()
        await self._before_part()
        if trio.current_time() - began > self._timing.election_timeout:
            self._inbox = Inbox()  # A heartbeat that has waited so long would pass for proof that there is a leader.
        if self.crash_loop.is_blocking():
            self._stay_read_only(raft)
        task_status.started()
        while not self.crash_loop.is_blocking():
            failed = await self._drive(raft)
            if self.crash_loop.is_blocking():
                self._stay_read_only(raft)
            else:
                raft = await (self._restart_core(raft) if failed is None else self._recover(raft, failed))
        await trio.sleep_forever()

    async def _make_core(self) -> Raft:
        """Make a core from what is on the disk, and from nothing else."""
        saved, commit = await self._storage.load()
        await self._output.restore(saved, commit)
        self._context.raft = Raft(
            self._me,
            saved=saved,
            timing=self._timing,
            limits=self._limits,
            rng=self._rng,
            now=trio.current_time(),
            is_down=self._is_down,
            workers=self._context.workers,
        )
        self._stale_since = self._stale_since or self._now_ms()
        return self._context.raft

    def _is_down(self, node: NodeId) -> bool:
        member = self.members.get(node)
        return member is not None and member.status != "alive"

    async def _restart_core(self, raft: Raft) -> Raft:
        """Replace the core by one made from the disk: it is broken, or this node founds a new group."""
        self._group.read_index.fail()
        await trio.sleep(self._core.pause)
        founding = self._founding
        try:
            if founding is not None:
                await self._storage.write(output_replacing_all(founding[0]), founding[0].meta.index)
            raft = await self._make_core()
        except StoreFailedError as error:
            raft = await self._recover(raft, error)
        if founding is not None:
            self._founding = None
            founding[1].set()
        notify(self._group_listeners)  # Without a leader until one is heard.
        return raft

    async def _drive(self, raft: Raft) -> StoreFailedError | None:
        """Run the core until it stops; return the error if the disk failed.

        None means that the core broke, that this release cannot read the leader's snapshot, or `found_group`.
        """
        failed: StoreFailedError | None = None
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.supervisor.run, "state check", self._group.state_check.run)
                nursery.start_soon(self.supervisor.run, "quotas", self.quotas.run)
                nursery.start_soon(self.supervisor.run, "keepalive", partial(self._output.keep_alive, raft))
                nursery.start_soon(self.supervisor.run, "timer", self._alarm.run)
                while not self.crash_loop.is_blocking() and self._founding is None:
                    await self._wait_for_input()
                    await self._execute_output(raft, self._step(raft), nursery)
                    if self.fence.invited_to is not None:
                        await self._follow_later_group()
                nursery.cancel_scope.cancel()
        except* UnreadableSnapshotError as unreadable:
            log.error("%s", first_error(unreadable))
        except* BrokenCoreError as broken:
            log.error("an unexpected error: the Raft core restarts from the disk", exc_info=broken)
        except* StoreFailedError as errors:
            failed = first_error(errors)
        return failed

    async def _follow_later_group(self) -> None:
        """Switch to the later generation whose leader has contacted this node; that leader then sends its snapshot."""
        later, self.fence.invited_to = self.fence.invited_to, None
        if later is None or self._founding is not None:
            return
        try:
            await self.back_up_old_data(later.number)
        except Unavailable as error:
            log.error("this host does not follow the recovered cluster yet: %s", error)
            await trio.sleep(COPY_RETRY)
            return
        if self.has_state:
            log.warning("the cluster was recovered on node %s: this host follows", later.founder[:8])
        self.fence.move(later, trio.current_time())

    def _suspend(self, raft: Raft, error: StoreFailedError) -> None:
        """Stop taking part in the group.

        The others may have new entries from this node, but no message that says this node saved them.
        """
        log.error("%s; this node does not vote and takes no changes until then", error)
        now = trio.current_time()
        for to, message in transfer_on_failure(raft, now):
            self._output.transmit(to, message)
        self._disk.note_failed(str(error), now)
        self._enter_read_only(raft, str(error))

    def _stay_read_only(self, raft: Raft) -> None:
        """Serve the state from before the entry that this release does not apply; CrashLoopError if there is none."""
        guard = self.crash_loop
        if not self.has_state:
            raise CrashLoopError(f"{guard.detail}, and there is no state from before it; {guard.advice}")
        log.error("%s", guard.alarms[0])
        self._enter_read_only(raft, f"{guard.detail}; {guard.advice}")

    def _enter_read_only(self, raft: Raft, why: str) -> None:
        """Refuse changes, and show readers a core that never runs."""
        self._context.raft = make_idle_core(raft, self._machine.index, self._rng, trio.current_time())
        self._inbox, self._calls, self._founding = Inbox(), [], None
        self._stale_since = self._stale_since or self._now_ms()
        self._proposals.block(why)
        self._group.read_index.fail()
        notify(self._group_listeners)

    async def _recover(self, raft: Raft, error: StoreFailedError) -> Raft:
        """Stop, and retry the disk until it works; return a core made from it."""
        self._suspend(raft, error)
        while True:
            await trio.sleep(self._disk.retry_in)
            try:
                raft = await self._make_core()
            except StoreFailedError as error:
                self._disk.note_still_failing(str(error))
                log.warning("the disk still fails: %s", error)
            else:
                log.warning("the disk works again: this node is back in the group at entry %d", raft.last_index)
                self._disk.note_recovered(trio.current_time())
                self._proposals.block(None)
                return raft

    async def linearizable_read(self, timeout: float) -> None:
        """Wait until this node has applied every change that was committed before the call (Raft's ReadIndex).

        A read of the local state is then linearizable. Raises Unavailable if no majority confirms the leader within
        `timeout` seconds.
        """
        await self._group.read_index.wait(timeout)

    async def transfer_leadership(self, to: NodeId | None = None) -> NodeId:
        """Transfer leadership to the voter `to`, or to any suitable voter, and return the new leader.

        Raises RefusedError or Unavailable if no voter takes over.
        """
        return await self._group.leadership.transfer(to)

    async def step_down(self, to: NodeId | None = None) -> None:
        """If this node leads, try to transfer leadership as `transfer_leadership` does, but keep leading on failure."""
        await self._group.leadership.step_down(to)

    async def submit(self, command: AnyCommand, *, timeout: float = 10.0) -> Done:
        """Submit `command` to the leader, and wait until this node has applied it.

        Raises RefusedError if it is refused, Unavailable if this node takes no changes now, and OutcomeUnknown if it is
        not confirmed within `timeout` seconds; it may then still take effect.

        After a RemoveHost, this also waits briefly for that host to lose its vote.
        """
        if not self.has_state:  # Only the state tells whether the leader has this release's format.
            with trio.move_on_after(timeout):
                await self.wait_state()
            if not self.has_state:
                raise Unavailable("this host takes no changes before it has the cluster's state; try again shortly")
        self._gate.check_not_paused(command)
        done = await self._proposals.submit(command, timeout=timeout)
        if isinstance(command, RemoveHost) and (host := self.state.hosts.get(command.id)) is not None:
            await self._group.wait_without_vote(host.node)
        return done

    def _wake_up(self) -> None:
        self._wake.set()

    def _call(self, call: Callable[[Raft, float], None]) -> None:
        if self._takes_part:
            self._calls.append(call)
            self._wake.set()

    async def _wait_for_input(self) -> None:
        raft = self._context.raft
        if self._inbox or self._proposals.offered or self._calls or raft is None:
            await trio.lowlevel.checkpoint()
        else:
            self._alarm.set(min(self._pauses.time_of(raft.wake_at), self._output.notifier.due))
            self._idle_core = raft if raft.is_replicating and raft.commit_index == raft.last_index else None
            try:
                await self._wake.wait()
            finally:
                self._idle_core = None
        self._wake = trio.Event()

    def _step(self, raft: Raft) -> Output:
        """Give the core its input and return its output; BrokenCoreError if it raises an unexpected error."""
        try:
            self._feed(raft)
            output = raft.take_output()
        except BrokenCoreError, MemoryError:
            raise
        except Exception as error:
            self._core.note_other(trio.current_time())
            raise BrokenCoreError("the core failed by itself") from error
        # Readers see the core's leader at once, so the stale time must not wait for the write to the disk.
        for event in output.events:
            if isinstance(event, LeaderChanged):
                self._stale_since = None if event.leader else self._now_ms()
        return output

    def _feed(self, raft: Raft) -> None:
        """Give the core what has arrived: messages before the timer, so that a late loop suspects no sound leader."""
        now = trio.current_time()
        self.fence.expire(now)
        for sender, payload in self._inbox.take(INPUTS_PER_STEP):
            self._handle_message(raft, sender, payload, now)
        calls, self._calls = self._calls, []
        for call in calls:
            call(raft, now)
            self._output.notifier.release()  # A read may wait for the answers.
        if self._proposals.offered:
            for asker in self._proposals.propose(raft, self._machine.next_at(self.time_ms()), now):
                self._output.notifier.await_on(asker, raft.last_index)
        self._steps_without_timer += 1
        if not self._inbox or self._steps_without_timer >= MAX_STEPS_WITHOUT_TIMER:
            self._steps_without_timer = 0
            self._run_timer(raft, now)

    def _handle_message(self, raft: Raft, sender: NodeId, payload: bytes, now: float) -> None:
        try:
            if (message := self.fence.read(payload, raft.last_index, now)) is None:
                return
            if not self._snapshots.refuses(unwrap(message)):
                raft.handle_message(sender, message, now)
            self._caught_up.note_heard(raft, sender, message)
            self._clocks.note(sender, message, now)
        except ProtocolError as error:
            self._on_unreadable(sender, str(error))
        except MemoryError:
            raise
        except Exception as error:
            self._core.note_message(sender, now)
            self._on_unreadable(sender, f"a message that broke the core: {describe_error(error)}")
            raise BrokenCoreError(f"the core failed at a message of node {sender[:8]}") from error

    def _run_timer(self, raft: Raft, now: float) -> None:
        # Only followers wait: a leader asks the others before it steps down.
        if not raft.is_leader:
            self._pauses.note(raft.wake_at, now)
        if now >= self._pauses.time_of(raft.wake_at):
            raft.handle_timer(now)

    async def _execute_output(self, raft: Raft, output: Output, nursery: trio.Nursery) -> None:
        await self._output.execute(raft, output)
        if output.load_snapshot:
            self._snapshots.begin_loading(nursery, self.supervisor)
        self._note_events(raft, output)
        self._snapshots.begin_if_due(nursery, self.supervisor)

    def _note_events(self, raft: Raft, output: Output) -> None:
        self._group.note_output(output)
        for event in output.events:
            match event:
                case LeaderChanged(leader, term):
                    log.info("term %d: %s", term, f"{leader[:8]} leads" if leader else "no leader")
                    self._proposals.note_leader()
                case ConfigChanged(config, _, True):
                    log.info("Raft group: voters %d, learners %d", len(config.voters), len(config.learners))
        if output.events:
            notify(self._group_listeners)
        self._caught_up.note_applied(raft, self._machine.index)
