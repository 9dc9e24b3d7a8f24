"""Writes the samples of the present format into a folder, for make_samples.py.

A sample is a folder as a killed daemon leaves it, with the snapshot that the release itself makes of it, and a
backup. The logs come from the simulator. The tests supply states with the tables that those leave empty.
"""

import os
import sys
from pathlib import Path
from random import Random

import msgspec
import pytest

from node.capabilities.state_backups import file
from node.commands import encode_proposal
from node.config import FEATURE_LEVEL, VERSION
from node.model import State
from node.state.apply import apply_proposals
from node.state.codec import encode_state
from node.state.txn import Txn
from node.store.log import LogStore
from protocol.raft.messages import Entry, EntryKind, SnapshotMeta, encode_config, make_config
from protocol.raft.vocabulary import HardState, Output, Snapshot
from protocol.seal import public_of
from tests.sim.state_scene import StateStory

TABLES = {each.name for each in msgspec.structs.fields(State) if each.default_factory is dict}
CONFIG = make_config(["1" * 32], [])
BACKUP_KEY = bytes(range(32))
OPEN = []
"""The stores, which are never closed."""


def filled(state):
    return {table for table in TABLES if getattr(state, table)}


def write_sample(folder, state, start, tail):
    """Write a log with a snapshot of `start`, if any, and then the proposals in `tail`, which lead to `state`."""
    folder.mkdir()
    OPEN.append(store := LogStore(folder / "state.db"))
    entries = [Entry(2 + at, 1, EntryKind.COMMAND, encode_proposal(each)) for at, each in enumerate(tail)]
    if start is None:
        entries.insert(0, Entry(1, 1, EntryKind.CONFIG, encode_config(CONFIG)))
    else:
        store.save_snapshot(Snapshot(SnapshotMeta(1, 1, CONFIG), encode_state(start)))
    # The last ten are not known to be committed.
    store.write(Output(HardState(1), None, None, None, tuple(entries), (), (), False, (), 0.0), max(1, len(tail) - 9))
    (folder / "expected").write_bytes(encode_state(state))
    (folder / "backup").write_bytes(backup_of(state))


def backup_of(state):
    recipient = file.Recipient(public_of(BACKUP_KEY)).text
    facts = {"cluster": state.cluster.id, "created": state.last_at, "feature_level": state.feature_level}
    header = file.BackupHeader(**facts, index=1, version=VERSION, host="h1", recipient=recipient)
    contents = file.BackupContents(state=encode_state(state), term=1, gossip_key=bytes(32), keys={})
    return file.encode_backup(header, contents, Random(0))


def states_of_tests(missing):
    """Return, by table, a state with rows in each of the `missing` ones."""
    found, finish = {}, Txn.finish

    def watch(txn):
        state = finish(txn)
        if state.feature_level == FEATURE_LEVEL:
            found.update(dict.fromkeys((filled(state) & missing) - found.keys(), state))
        if found.keys() == missing:
            pytest.exit("all tables have had rows")
        return state

    Txn.finish = watch
    options = ["-q", "-o", "addopts=", "-o", "filterwarnings=", "--continue-on-collection-errors"]
    pytest.main([*options, "tests/node/state", "tests/node/api"])
    assert found.keys() == missing, missing - found.keys()
    return found


def main(into):
    missing = set(TABLES)
    for seed, has_snapshot in ((10, False), (11, True)):
        story = StateStory(seed, lambda line: None)
        story.run()
        log, cut = story._log, len(story._log) // 2 if has_snapshot else 0
        state = apply_proposals(None, log).state
        assert state.feature_level == FEATURE_LEVEL
        write_sample(into / f"log-{seed}", state, apply_proposals(None, log[:cut]).state, log[cut:])
        missing -= filled(state)
    for table, state in states_of_tests(missing).items() if missing else ():
        write_sample(into / table, state, state, [])


if __name__ == "__main__":
    main(Path(sys.argv[1]))
    os._exit(0)
