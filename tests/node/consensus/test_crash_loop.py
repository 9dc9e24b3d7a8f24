"""An entry that kills the daemon does so three times at most; then the state before it is still served."""

from collections.abc import Callable, Sequence

import msgspec
import pytest
import trio
from hypothesis import given, strategies as st
from trio.testing import MockClock

from node.commands import CreateStack, MigrateState
from node.config import FEATURE_LEVEL
from node.consensus.crash_loop import (
    EMPTY_RECORD,
    MAX_CRASHES,
    RECORD_BYTES,
    CrashLoopError,
    CrashLoopGuard,
    CrashSuspect,
    encode_suspect,
    find_suspect,
)
from node.consensus.driver import Consensus
from node.model import DEFAULT_ENVIRONMENT_ID, Change, RefusedError, State
from node.replica_ports import Unavailable
from protocol.ids import Index, Term
from protocol.raft.messages import Entry, EntryKind, VoteRequest, encode_message
from protocol.raft.vocabulary import SavedState
from tests.fakes.consensus import OTHER, FakeTransport, founded_disk, leading_alone, make_consensus, running
from tests.sim.cluster_parts import SimDisk
from tests.sim.raft_cluster import Disk

OURS, NEXT = "1.0", "1.1"


def new_memory() -> memoryview:
    return memoryview(bytearray(RECORD_BYTES))


def suspect(first: int, last: int, ends: int = 1, *, is_snapshot: bool = False) -> CrashSuspect:
    return CrashSuspect(Index(first), Index(last), is_snapshot, ends)


def log_of(length: int) -> list[Entry]:
    return [Entry(Index(index), Term(1), EntryKind.NOOP, b"") for index in range(1, length + 1)]


def live(memory: memoryview, entries: Sequence[Entry], piece: int, fatal: int, release: str = OURS) -> int | None:
    """Apply a log in pieces, as a run of the daemon that ends at `fatal`; return how far it came, None if it ended."""
    guard, at = CrashLoopGuard(memory, release=release), 0
    while at < len(entries) and (taken := guard.cut(entries[at : at + piece])):
        guard.begin(taken[0].index, taken[-1].index)
        if taken[0].index <= fatal <= taken[-1].index:
            return None
        at = taken[-1].index
        guard.note_applied(Index(at))
    return at


# The decision


def test_clear_record_is_no_reason_for_care() -> None:
    assert find_suspect(EMPTY_RECORD, OURS) is None


def test_start_knows_what_the_run_before_it_did_not_survive() -> None:
    found = suspect(100, 227, 2)
    assert find_suspect(encode_suspect(found, OURS), OURS) == found


def test_another_release_counts_from_the_start_and_is_still_careful() -> None:
    found = find_suspect(encode_suspect(suspect(150, 150, MAX_CRASHES), OURS), NEXT)
    assert found == suspect(150, 150, 0)
    assert not found.is_barred


@pytest.mark.parametrize("place", range(RECORD_BYTES))
def test_altered_record_is_ignored(place: int) -> None:
    record = bytearray(encode_suspect(suspect(150, 150, MAX_CRASHES), OURS))
    record[place] ^= 0x10
    assert find_suspect(bytes(record), OURS) is None


@given(st.binary(max_size=2 * RECORD_BYTES))
def test_odd_content_is_ignored(content: bytes) -> None:
    assert find_suspect(content, OURS) is None


@pytest.mark.parametrize(("first", "last"), [(0, 0), (0, 5), (6, 5)])
def test_record_that_names_no_entry_is_ignored(first: int, last: int) -> None:
    assert find_suspect(encode_suspect(suspect(first, last, MAX_CRASHES), OURS), OURS) is None


# Runs


@given(st.integers(1, 60), st.integers(1, 20), st.data())
def test_third_end_at_an_entry_is_the_last_and_names_it(length: int, piece: int, data: st.DataObject) -> None:
    memory, entries, fatal = new_memory(), log_of(length), data.draw(st.integers(1, length))
    for _ in range(MAX_CRASHES):
        assert live(memory, entries, piece, fatal) is None
    for _ in range(3):  # However often it is started.
        assert live(memory, entries, piece, fatal) == fatal - 1
        assert CrashLoopGuard(memory, release=OURS).barred == suspect(fatal, fatal, MAX_CRASHES)
    assert live(memory, entries, piece, fatal=0, release=NEXT) == length
    assert bytes(memory) == EMPTY_RECORD


@given(st.integers(1, 60), st.integers(1, 20), st.lists(st.integers(1, 60)))
def test_ends_at_an_entry_that_went_well_in_between_do_not_count(length: int, piece: int, kills: list[int]) -> None:
    memory, entries = new_memory(), log_of(length)
    for kill in kills:
        live(memory, entries, piece, fatal=kill)
        assert live(memory, entries, piece, fatal=0) == length
        assert bytes(memory) == EMPTY_RECORD


def test_end_between_pieces_leaves_the_count_as_it_was() -> None:
    memory, entries = new_memory(), log_of(10)
    assert live(memory, entries, 4, fatal=7) is None
    for _ in range(5):
        assert live(memory, entries[:5], 4, fatal=0) == 5
        assert CrashLoopGuard(memory, release=OURS).barred is None
    assert find_suspect(bytes(memory), OURS) == suspect(6, 8, 1)


def test_state_from_a_snapshot_beyond_the_entry_ends_the_care() -> None:
    memory = new_memory()
    memory[:] = encode_suspect(suspect(7, 7, MAX_CRASHES), OURS)
    guard = CrashLoopGuard(memory, release=OURS)
    guard.note_applied(Index(7))
    assert guard.barred is None
    assert bytes(memory) == EMPTY_RECORD


def test_snapshot_that_ends_each_run_is_left_alone() -> None:
    memory = new_memory()
    for _ in range(MAX_CRASHES):
        with pytest.raises(MemoryError), CrashLoopGuard(memory, release=OURS).reading_snapshot(Index(40)):
            raise MemoryError
    guard = CrashLoopGuard(memory, release=OURS, where="/data/applying")
    with pytest.raises(CrashLoopError, match=r"the snapshot at entry 40.*remove /data/applying"):
        guard.reading_snapshot(Index(40)).__enter__()


def test_snapshot_that_cannot_be_read_is_no_end() -> None:
    memory = new_memory()
    with pytest.raises(ValueError, match="odd"), CrashLoopGuard(memory).reading_snapshot(Index(40)):
        raise ValueError("odd")
    assert bytes(memory) == EMPTY_RECORD


# The driver


def stack(name: str) -> CreateStack:
    return CreateStack(uuid=f"uuid-{name}", environment_id=DEFAULT_ENVIRONMENT_ID, name=name)


def names(consensus: Consensus) -> list[str]:
    return [row.name for row in consensus.state.stacks.values()]


def disk_with(*stacks: str) -> SimDisk:
    """The disk of a host on which all of these are known to be committed."""
    disk = founded_disk(*map(stack, stacks))
    disk.commit = disk.disk.saved.entries[-1].index
    return disk


def run_out_of_memory(state: State, changes: Sequence[Change]) -> None:
    """A listener: what it raises comes out of `apply`, as it would if the state itself had no room."""
    if any(row.name == "fatal" for row in state.stacks.values()):
        raise MemoryError


def doomed(disk: SimDisk, memory: memoryview, transport: FakeTransport | None = None) -> Consensus:
    """A driver that ends when it applies the stack called fatal."""
    consensus = make_consensus(disk, transport, crash_loop=CrashLoopGuard(memory, release=OURS, where="/data/applying"))
    consensus.listen(run_out_of_memory)
    return consensus


async def end_as_often_as_allowed(disk: SimDisk, memory: memoryview) -> None:
    for _ in range(MAX_CRASHES):
        with pytest.RaisesGroup(MemoryError, flatten_subgroups=True):
            async with running(doomed(disk, memory)):
                await trio.sleep(10)


async def test_member_that_ended_three_times_at_an_entry_stays_up_read_only(autojump_clock: MockClock) -> None:
    disk, memory, transport = disk_with("before", "fatal", "after"), new_memory(), FakeTransport()
    await end_as_often_as_allowed(disk, memory)
    fatal = disk.commit - 1
    saved = disk.disk.saved
    async with running(doomed(disk, memory, transport)) as consensus:
        last = saved.entries[-1]
        consensus.deliver(OTHER, encode_message(VoteRequest(Term(9), last.index, last.term)))
        consensus.peer_lost(OTHER)
        await trio.sleep(60)
        assert names(consensus) == ["before"]
        assert (consensus.is_leader, consensus.is_current, transport.sent) == (False, False, [])
        assert consensus.consensus.stale_since is not None
        with pytest.raises(Unavailable, match=f"others may: the daemon ended 3 times while it applied entry {fatal};"):
            await consensus.submit(stack("new"))
        assert f"applied entry {fatal}" in consensus.alarms[0]
        assert "upgrade this host" in consensus.alarms[0]
        assert "remove /data/applying" in consensus.alarms[0]
        assert consensus.problem == "log-entry"
    assert disk.disk.saved == saved


async def test_member_goes_on_with_another_release(autojump_clock: MockClock) -> None:
    disk, memory = disk_with("before", "fatal", "after"), new_memory()
    await end_as_often_as_allowed(disk, memory)
    async with running(make_consensus(disk, crash_loop=CrashLoopGuard(memory, release=NEXT))) as consensus:
        await trio.sleep(10)
        await consensus.submit(stack("new"))
        assert names(consensus) == ["before", "fatal", "after", "new"]
        assert consensus.alarms == ()
    assert bytes(memory) == EMPTY_RECORD


async def test_member_ends_with_the_reason_when_there_is_no_earlier_state(autojump_clock: MockClock) -> None:
    memory = new_memory()
    memory[:] = encode_suspect(suspect(1, 1, MAX_CRASHES), OURS)
    with pytest.RaisesGroup(pytest.RaisesExc(CrashLoopError, match="no state from before it"), flatten_subgroups=True):
        async with running(doomed(disk_with(), memory)):
            pass


# A later release


async def test_member_that_comes_back_to_a_cluster_of_a_later_release_stops_where_that_begins(
    autojump_clock: MockClock,
) -> None:
    disk = founded_disk(stack("before"), MigrateState(level=FEATURE_LEVEL + 1), stack("after"))
    disk.commit = disk.disk.saved.entries[-1].index
    saved = disk.disk.saved
    async with running(make_consensus(disk)) as consensus:
        await trio.sleep(60)
        assert names(consensus) == ["before"]
        assert not consensus.is_leader
        assert "the log has a later format than this release's" in consensus.alarms[0]
        assert "upgrade this host" in consensus.alarms[0]
        assert consensus.problem == "release"
        with pytest.raises(Unavailable, match="upgrade this host to the release that the others run"):
            await consensus.submit(stack("new"))
    assert disk.disk.saved == saved


async def test_running_member_stops_where_a_later_release_begins(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        await consensus.submit(stack("before"))
        with pytest.raises(Unavailable, match="later format"):
            await consensus.submit(MigrateState(level=FEATURE_LEVEL + 1))
        with pytest.raises(Unavailable, match="upgrade this host"):
            await consensus.submit(stack("new"))
        assert names(consensus) == ["before"]
        assert "THIS HOST IS READ-ONLY" in consensus.alarms[0]


def with_unknown_field(entry: Entry) -> Entry:
    """Return the entry as a build of the same feature level writes it whose command has one more field."""
    proposal = msgspec.msgpack.decode(entry.data)
    proposal["command"]["is_stuck"] = True
    return Entry(entry.index, entry.term, entry.kind, msgspec.msgpack.encode(proposal))


@pytest.mark.parametrize("is_known_committed", [False, True])
@pytest.mark.parametrize(
    "spoil", [with_unknown_field, lambda entry: Entry(entry.index, entry.term, entry.kind, b"junk")]
)
async def test_member_stops_before_a_committed_entry_that_it_cannot_read(
    spoil: Callable[[Entry], Entry], is_known_committed: bool, autojump_clock: MockClock
) -> None:
    disk = founded_disk(stack("before"), stack("unreadable"), stack("after"))
    *first, unreadable, last = disk.disk.saved.entries
    disk.disk = Disk(SavedState(disk.disk.saved.hard, None, (*first, spoil(unreadable), last)))
    if is_known_committed:
        disk.commit = last.index
    async with running(make_consensus(disk)) as consensus:
        await trio.sleep(60)
        assert (names(consensus), consensus.applied_index) == (["before"], unreadable.index - 1)
        assert not consensus.is_leader
        assert f"READ-ONLY: this release cannot read entry {unreadable.index} of the log" in consensus.alarms[0]
        assert consensus.problem == "release"
        with pytest.raises(Unavailable, match="upgrade this host"):
            await consensus.submit(stack("new"))


async def test_leader_does_not_propose_what_it_cannot_read(autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        last = consensus.raft.last_index
        with pytest.raises(RefusedError, match="a fault in Corral"):
            await consensus.submit(msgspec.structs.replace(stack("ill-typed"), uuid=7))
        assert consensus.raft.last_index == last
        await consensus.submit(stack("shop"))
        assert (names(consensus), consensus.alarms) == (["shop"], ())
