"""After an unexpected error in the Raft core the daemon goes on, and no member can cause such errors for ever."""

import pytest
import trio
from trio.testing import MockClock

from node.consensus.core_failure import FIRST_IGNORED, FIRST_PAUSE, LAST_IGNORED, LAST_PAUSE, CoreFailureTracker
from protocol.ids import Index, NodeId, Term
from protocol.raft.core import Raft
from protocol.raft.messages import AppendRequest, RaftMessage, TimeoutNow, encode_message
from tests.fakes.consensus import ME, OTHER, Follower, running, two_voters

POISON = TimeoutNow(Term(77))


class BrittleRaft(Raft):
    """Breaks halfway at one message, and at each timer while it is told to."""

    breaks_by_itself = False

    def handle_message(self, sender: NodeId, message: RaftMessage, now: float) -> None:
        if message == POISON:
            self._log.append([])
            raise IndexError("list index out of range")
        super().handle_message(sender, message, now)

    def handle_timer(self, now: float) -> None:
        if BrittleRaft.breaks_by_itself:
            raise ZeroDivisionError("division by zero")
        super().handle_timer(now)


@pytest.fixture
def follower(monkeypatch: pytest.MonkeyPatch) -> Follower:
    monkeypatch.setattr("node.consensus.driver.Raft", BrittleRaft)
    monkeypatch.setattr(BrittleRaft, "breaks_by_itself", False)
    return Follower(two_voters())


async def test_member_that_breaks_the_core_loses_its_link_and_is_ignored_for_a_while(
    follower: Follower, autojump_clock: MockClock
) -> None:
    dropped: list[NodeId] = []
    last = follower.disk.disk.saved.entries[-1]
    async with running(follower.consensus) as consensus:
        consensus._on_unreadable = lambda node, why: dropped.append(node)
        await follower.append(last, (), 3)
        before, first = consensus.state, consensus.raft
        for _ in range(3):
            consensus.deliver(OTHER, encode_message(POISON))
            await trio.sleep(0.1)
        assert dropped == [OTHER]
        assert consensus.raft is not first
        assert consensus.state is before
        assert any("core failed 1 times" in alarm for alarm in consensus.alarms)
        await follower.append(last, (), 3)
        assert consensus.raft.leader is None
        await trio.sleep(FIRST_IGNORED)
        await follower.append(last, (), 3, term=consensus.raft.term)
        assert consensus.raft.leader == OTHER


async def test_listeners_hear_that_a_new_core_knows_no_leader(follower: Follower, autojump_clock: MockClock) -> None:
    stale: list[bool] = []
    async with running(follower.consensus) as consensus:
        consensus.listen_group(lambda: stale.append(consensus.stale_since is not None))
        await follower.append(follower.disk.disk.saved.entries[-1], (), 3)
        consensus.deliver(OTHER, encode_message(POISON))
        await trio.sleep(0.1)
        assert stale == [False, True]


async def test_core_that_breaks_by_itself_is_started_again_and_reads_go_on(
    follower: Follower, autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with running(follower.consensus) as consensus:
        await follower.append(follower.disk.disk.saved.entries[-1], (), 3)
        monkeypatch.setattr(BrittleRaft, "breaks_by_itself", True)
        await trio.sleep(600)
        assert consensus.state.hosts
        assert 600 / (LAST_PAUSE + 2) < consensus._core.failures < 600 / LAST_PAUSE + 10
        monkeypatch.setattr(BrittleRaft, "breaks_by_itself", False)
        await trio.sleep(2 * LAST_PAUSE)
        await follower.append(follower.disk.disk.saved.entries[-1], (), 3, term=consensus.raft.term)
        assert consensus.raft.leader == OTHER


@pytest.mark.parametrize("where", ["handle_timer", "handle_message"])
async def test_core_that_runs_out_of_memory_ends_the_daemon(
    follower: Follower, autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch, where: str
) -> None:
    """To start another core beside the old one takes more of it; a new process begins with what it needs."""

    def fail(*_: object) -> None:
        raise MemoryError

    monkeypatch.setattr(BrittleRaft, where, fail)
    with pytest.RaisesGroup(MemoryError, flatten_subgroups=True):
        async with running(follower.consensus) as consensus:
            consensus.deliver(OTHER, encode_message(POISON))
            await trio.sleep(60)


async def test_commit_that_another_member_claims_keeps_no_node_from_being_current(autojump_clock: MockClock) -> None:
    follower, liar = Follower(two_voters()), NodeId("9" * 32)
    last = follower.disk.disk.saved.entries[-1]
    async with running(follower.consensus) as consensus:
        await follower.append(last, (), 3, term=1)
        lie = AppendRequest(Term(1), Index(0), Term(0), (), Index(1 << 62), 1)
        consensus.deliver(liar, encode_message(lie))
        await follower.append(last, (), last.index, term=1)
        assert consensus.is_current


def test_member_that_breaks_the_core_again_is_ignored_for_longer_up_to_an_hour() -> None:
    failure, now = CoreFailureTracker(), 5.0
    spans = []
    for _ in range(9):
        failure.note_message(OTHER, now)
        assert not failure.ignores(ME, now)
        began = now
        while failure.ignores(OTHER, now):
            now += 30.0
        spans.append(now - began)
    assert spans[:3] == [FIRST_IGNORED, 2 * FIRST_IGNORED, 4 * FIRST_IGNORED]
    assert spans[-1] == LAST_IGNORED


def test_pause_starts_over_once_a_core_has_worked_for_a_while() -> None:
    failure = CoreFailureTracker()
    failure.note_other(0.0)
    failure.note_other(1.0)
    assert failure.pause == 2 * FIRST_PAUSE
    failure.note_other(100.0)
    assert failure.pause == FIRST_PAUSE
