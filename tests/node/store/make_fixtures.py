"""Makes the samples of each released format in tests/node/store/fixtures: `python -m tests.node.store.make_fixtures`.

It makes only what is not there: a sample of a released format is never made again.
"""

import os
import shutil
import sys
import tempfile
from pathlib import Path
from random import Random

import msgspec

from node.store.files import write_checked
from node.store.log import LogStore
from node.store.records import FORMAT_VERSION
from protocol.ids import Index, Term
from protocol.raft.messages import Entry, EntryKind, SnapshotMeta, make_config
from protocol.raft.vocabulary import HardState, SavedState, Snapshot
from tests.fakes.states import node_id
from tests.node.store.outputs import output
from tests.node.store.test_identity import identity

FIXTURES = Path(__file__).parent / "fixtures"
CONFIG = make_config([node_id(1), node_id(2), node_id(3)], [node_id(4)])
STATE = Random(1).randbytes(3000)
SNAPSHOT = Snapshot(SnapshotMeta(Index(40), Term(3), CONFIG), STATE)
ENTRIES = tuple(Entry(Index(n), Term(1 + n // 20), EntryKind.COMMAND, b"%d" % n * (n % 7)) for n in range(30, 60))
SAVED = SavedState(HardState(Term(7), node_id(2)), SNAPSHOT.meta, ENTRIES)
COMMIT = Index(57)


def write_present(path: Path) -> LogStore:
    """Write the sample with this release, and return the open file."""
    store = LogStore(path)
    store.save_snapshot(SNAPSHOT)
    store.write(output(*ENTRIES, hard=SAVED.hard), COMMIT)
    return store


def main() -> None:
    """Make what is missing."""
    FIXTURES.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "state.db"
        store = write_present(path)
        # As a daemon that was killed leaves it, its write-ahead log beside it.
        _keep(path, f"killed-{FORMAT_VERSION}.db")
        store.close()
        _keep(path, f"state-{FORMAT_VERSION}.db")
        identity_file = FIXTURES / "identity-1"
        if not identity_file.exists():
            write_checked(identity_file, msgspec.json.encode(identity()))


def _keep(path: Path, name: str) -> None:
    if (FIXTURES / name).exists():
        return
    for end in ("", "-wal", "-mark"):
        source = path.with_name(path.name + end)
        if source.exists():
            shutil.copy(source, FIXTURES / (name + end))
            os.chmod(FIXTURES / (name + end), 0o644)
    sys.stdout.write(f"made {name}\n")


if __name__ == "__main__":
    main()
