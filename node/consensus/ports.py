"""The interfaces that the Raft driver depends on: a disk, a transport, and listeners for new states.

The driver does the I/O for the core, which is the pure Raft algorithm.
"""

from collections.abc import Callable, Sequence
from typing import Protocol

from node.model import Change, State
from node.peers.rpc import PeerClient
from node.state.texts.cipher import TextCipher
from node.store.errors import (
    CorruptStoreError as CorruptStoreError,
    DiskSpaceError as DiskSpaceError,
    StoreFailedError as StoreFailedError,
)
from protocol.ids import Index, NodeId
from protocol.raft.vocabulary import Output, SavedState, Snapshot


class Storage(Protocol):
    """Keeps the core's log, term and vote; each call returns when its data is durable.  Calls run one at a time.

    Every call may raise StoreFailedError: the disk is full, a flush failed, the file cannot be opened.  Then all calls
    raise it until `load` has succeeded, because it is unknown what the failed call left on the disk.  CorruptStoreError
    means that the disk returns something other than what was written; no later call repairs that.
    """

    async def load(self) -> tuple[SavedState, Index]:
        """Open and check what is on the disk; return it with the highest index known to be committed.

        This is the first call, and the only one that may follow a StoreFailedError.  What it returns is durable; a
        write that failed before is there as a whole or not at all.  It raises StoreFailedError while the disk is full.
        """

    async def load_snapshot(self) -> Snapshot | None:
        """Return the latest snapshot, checked."""

    async def write(self, output: Output, commit: Index) -> None:
        """Save the durable part of `output`, all of it or nothing; `commit` is a hint and may get lost."""

    async def save_snapshot(self, snapshot: Snapshot) -> None:
        """Replace the snapshot by a newer one; an older one changes nothing.

        DiskSpaceError means that the disk has too little room: nothing was written, and all other calls still work.
        """


class Transport(PeerClient, Protocol):
    """Sends messages to other members; node.peers.link is the real one."""

    def send(self, node: NodeId, payload: bytes) -> None: ...


StateListener = Callable[[State, Sequence[Change]], None]
"""Gets each new state with the rows that changed.  After a snapshot there are no rows: read everything."""


CipherOf = Callable[[State], TextCipher | None]
"""Returns this host's keys for the private texts of a state, or None if it has none."""
