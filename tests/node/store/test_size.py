"""The file and its write-ahead log stay small however much is written, and give back what a large snapshot took."""

import time
from pathlib import Path

import pytest

from node.store.database import WAL_LIMIT_BYTES
from node.store.log import LogStore
from protocol.ids import Index, Term
from protocol.raft.messages import Entry, EntryKind
from tests.node.store.outputs import output, snapshot

MEGABYTE = 1024 * 1024


def entries(first: int, count: int) -> tuple[Entry, ...]:
    return tuple(Entry(Index(first + n), Term(1), EntryKind.COMMAND, b"x" * 500) for n in range(count))


def size(path: Path, end: str = "") -> int:
    return path.with_name(path.name + end).stat().st_size


def test_endless_writes_with_snapshots_keep_both_files_bounded(tmp_path: Path) -> None:
    store = LogStore(tmp_path / "state.db")
    sizes = []
    for number in range(60):
        store.write(output(*entries(1 + number * 500, 500)), Index(0))
        if number % 4 == 3:
            last = (number + 1) * 500
            store.save_snapshot(snapshot(last, bytes(MEGABYTE)))
            store.write(output(compact_to=last - 500), Index(last))
        sizes.append((size(store.path), size(store.path, "-wal")))
    store.close()
    assert max(main for main, _ in sizes) < 8 * MEGABYTE, sizes
    assert max(wal for _, wal in sizes) <= WAL_LIMIT_BYTES + MEGABYTE, sizes
    # 15 MB of entries went through, and the second half needed no more room than the first.
    assert max(sizes[30:])[0] <= max(sizes[:30])[0] + MEGABYTE


def test_room_of_a_large_snapshot_is_given_back_when_a_small_one_follows(tmp_path: Path) -> None:
    store = LogStore(tmp_path / "state.db")
    store.save_snapshot(snapshot(1, bytes(40 * MEGABYTE)))
    store.save_snapshot(snapshot(2, b"small"))
    store.close()
    assert size(tmp_path / "state.db") < 15 * MEGABYTE
    store = LogStore(tmp_path / "state.db")
    assert store.load_snapshot() == snapshot(2, b"small")
    store.close()


def test_write_ahead_log_is_short_again_after_a_large_write(tmp_path: Path) -> None:
    store = LogStore(tmp_path / "state.db")
    store.write(output(*entries(1, 40_000)), Index(0))
    assert size(store.path, "-wal") > 2 * WAL_LIMIT_BYTES
    for number in range(10):
        store.write(output(*entries(40_001 + number * 500, 500)), Index(0))
    assert size(store.path, "-wal") <= WAL_LIMIT_BYTES + MEGABYTE
    store.close()


@pytest.mark.tier(4)
def test_hundred_thousand_entries_open_soon(tmp_path: Path) -> None:
    store = LogStore(tmp_path / "state.db")
    for number in range(20):
        store.write(output(*entries(1 + number * 5000, 5000)), Index(0))
    store.close()
    began = time.process_time()
    store = LogStore(tmp_path / "state.db", must_exist=True)
    saved, _ = store.load()
    # The processor's time: others may use the machine too.  The benchmark has the goal.
    assert time.process_time() - began < 4
    assert len(saved.entries) == 100_000
    store.close()
