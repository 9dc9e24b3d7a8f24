"""The simulated disk itself: what it leaves behind is what a real one might leave."""

from pathlib import Path
from random import Random

import pytest
from trio.testing import MockClock

from protocol.ids import Index, Term
from protocol.raft.messages import Entry, EntryKind, SnapshotMeta, make_config
from protocol.raft.vocabulary import HardState, SavedState, Snapshot
from tests.fakes.states import node_id
from tests.sim.sim_disk import StoreDisk, keep

LAST = 40


def snapshot(index: int, size: int) -> Snapshot:
    meta = SnapshotMeta(Index(index), Term(1), make_config([node_id(1)]))
    return Snapshot(meta, Random(index).randbytes(size))


@pytest.mark.parametrize("seed", range(12))
async def test_loss_of_power_while_a_snapshot_is_saved_leaves_a_sound_store(
    seed: int, tmp_path: Path, autojump_clock: MockClock
) -> None:
    rng = Random(seed)
    disk = StoreDisk(tmp_path / "h1", rng)
    disk.path.parent.mkdir(parents=True)
    entries = tuple(Entry(Index(n), Term(1), EntryKind.COMMAND, b"x") for n in range(1, LAST + 1))
    disk.found(SavedState(HardState(Term(1)), None, entries))
    await disk.load()
    # Each fills the write-ahead log about once: it is copied into the main file, and begins anew.
    for index in range(1, LAST, 10):
        await disk.save_snapshot(snapshot(index, rng.randrange(3_000_000, 5_000_000)))
    last = snapshot(LAST, 5_000_000)
    disk._interrupt(lambda: disk._opened().save_snapshot(last), lambda shadow: keep(shadow, last))
    await disk.load()
    assert await disk.load_snapshot() == disk.shadow.snapshot
    disk.close()
