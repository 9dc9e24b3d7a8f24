"""What a Raft member does beyond ordering commands: ReadIndex, leadership transfer, the state check, alarms.

Holds these parts and passes the core's output on to them; decides nothing itself.
"""

import logging
from collections.abc import Awaitable, Callable

import trio

from node.consensus.context import ConsensusContext
from node.consensus.leadership_transfer import TRANSFER, LeadershipTransfer
from node.consensus.read_index import READ_INDEX, ReadIndex
from node.consensus.state_check import DIGEST, StateCheck
from node.model import State, host_of_node
from node.ports import Offload
from node.replica_ports import ConsensusView, FollowerView
from protocol.ids import Index, NodeId
from protocol.raft.core import Raft
from protocol.raft.vocabulary import ConfigChanged, LeaderChanged, LogLost, Output

VOTE_TIMEOUT = 3.0
"""Longest wait, in seconds, for a removed host to lose its vote. It keeps the vote while other hosts are dead."""
VOTE_POLL = 0.02
"""Seconds between two checks whether a removed host still votes."""

log = logging.getLogger("corral.group")


def followers_of(raft: Raft, now: float) -> dict[NodeId, FollowerView]:
    """Return what a leader knows of the other members."""
    return {
        node: FollowerView(
            match=peer.match, state=peer.state.value, heard_ago=now - peer.heard_at, is_caught_up=peer.is_caught_up
        )
        for node, peer in raft.peers(now).items()
    }


def view_of(raft: Raft, applied: Index, *, stale_since: int | None, snapshot_at: int | None) -> ConsensusView:
    """Return what a node knows of its group, as the API shows it."""
    return ConsensusView(
        node=raft.me,
        role=raft.role.value,
        term=raft.term,
        leader=raft.leader,
        voters=raft.config.voters,
        learners=raft.config.learners,
        commit_index=raft.commit_index,
        applied_index=applied,
        last_index=raft.last_index,
        stale_since=stale_since,
        snapshot_index=raft.snapshot_index,
        snapshot_at=snapshot_at,
    )


def may_speak(node: NodeId, state: State | None, raft: Raft | None) -> bool:
    """Whether a node that shows a certificate of this cluster may take part in Raft.

    Every current host is allowed. So is every member of the Raft group, even if its host was removed, because it may
    still have to hand over its vote. A node that `state` does not know is allowed only while this node knows no leader:
    it may have joined and become the leader while the local state was out of date.
    """
    if state is None or raft is None or raft.may_belong(node) or node in (raft.leader, raft.parent):
        return True
    return host_of_node(state, node) is not None or (node not in state.removed_nodes and raft.leader is None)


class GroupProtocols:
    """Bundles the protocols between members other than proposals: ReadIndex, leadership transfer, state check."""

    def __init__(
        self, context: ConsensusContext, *, offload: Offload, make_snapshot: Callable[[], Awaitable[object]]
    ) -> None:
        self._context = context
        self._make_snapshot = make_snapshot
        self._lost_logs: dict[NodeId, str] = {}
        self.read_index = ReadIndex(context)
        self.leadership = LeadershipTransfer(context)
        self.state_check = StateCheck(context, offload, self._replace_state)
        self.handlers = {
            **READ_INDEX.serve(self.read_index.answer),
            **TRANSFER.serve(self.leadership.answer),
            **DIGEST.serve(self.state_check.answer),
        }
        """The handlers that answer other nodes' requests in these three protocols."""

    @property
    def alarms(self) -> tuple[str, ...]:
        """Messages for the operator about members that have lost their log or whose state differs."""
        return (*self._lost_logs.values(), *self.state_check.alarms.values())

    def note_output(self, output: Output) -> None:
        """Pass the reads in the Raft core's output to `read_index`, and raise or clear alarms about lost logs."""
        self.read_index.note_reads(output.reads)
        for event in output.events:
            match event:
                case LogLost(peer, acknowledged, found):
                    self._lost_logs[peer] = (
                        f"node {peer[:8]} had entry {acknowledged} and now has none after {found}: its disk was wiped "
                        "or put back; it votes again once it has caught up as a learner"
                    )
                    log.error("%s", self._lost_logs[peer])
                case ConfigChanged(config, _, True):
                    lost = self._lost_logs.items()
                    self._lost_logs = {peer: text for peer, text in lost if peer in config.voters}
                case LeaderChanged():
                    self._lost_logs.clear()
                    self.read_index.note_progress()
                case _:
                    pass

    def note_applied(self) -> None:
        """Notify waiting reads and the state check that entries were applied."""
        self.read_index.note_progress()
        self.state_check.note_applied()

    async def wait_without_vote(self, node: NodeId) -> None:
        """Wait until the removed host `node` is no longer a voter in the committed Raft configuration.

        Returns after VOTE_TIMEOUT seconds at the latest. The wait protects the quorum: a client that is told of the
        removal may at once turn that host off and remove the next host.
        """
        with trio.move_on_after(VOTE_TIMEOUT):
            while (raft := self._context.raft) and (node in raft.config.voters or not raft.is_config_committed):
                await trio.sleep(VOTE_POLL)

    async def _replace_state(self, peer: NodeId) -> None:
        """Replace the state of `peer` by the leader's; if the leader's own state differs, let another voter lead."""
        if peer == self._context.me:
            await self.leadership.step_down()
            return
        await self._make_snapshot()
        # The core learns of the new snapshot first: `make` has queued that call before this one.
        self._context.call(lambda raft, now: raft.replace_state(peer, now) if raft.is_leader else None)
