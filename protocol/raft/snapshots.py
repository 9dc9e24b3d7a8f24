"""Cuts a Raft snapshot into chunks, and reassembles it in memory (Ongaro's Raft dissertation, section 5.2).

Each chunk and the whole snapshot are verified by CRC-32.
"""

from io import BytesIO
from zlib import crc32

from protocol.ids import Term
from protocol.raft.messages import SnapshotChunk
from protocol.raft.vocabulary import Snapshot


class OutgoingSnapshot:
    """A snapshot that a leader keeps in memory while a follower needs it."""

    def __init__(self, snapshot: Snapshot) -> None:
        self.meta = snapshot.meta
        self.state = snapshot.state
        self._crc = snapshot.checksum

    def cut_chunk(self, term: Term, offset: int, chunk_bytes: int, *, replaces: bool = False) -> SnapshotChunk:
        """Return the message with up to `chunk_bytes` of the state from `offset`. `term` is the sender's term.

        `replaces` tells a receiver whose state has diverged to install the snapshot even if it is already past it.
        """
        piece = self.state[offset : offset + chunk_bytes]
        return SnapshotChunk(term, self.meta, len(self.state), self._crc, offset, piece, crc32(piece), replaces)


class IncomingSnapshot:
    """Reassembles one snapshot at a time. A chunk of a different snapshot discards what was received so far."""

    def __init__(self) -> None:
        self._identity: object = None
        self._pieces = BytesIO()
        self._crc = 0
        self.corrupt_snapshots = 0
        """How many snapshots failed their CRC-32: faults of memory, disk or network that TLS does not cover."""

    @property
    def offset(self) -> int:
        """Where the next chunk must begin."""
        return self._pieces.tell()

    def accept(self, chunk: SnapshotChunk) -> Snapshot | None:
        """Add a chunk; return the snapshot if it is now complete and intact, else None.

        A chunk that is corrupt or does not begin at `offset` is ignored.
        """
        identity = (chunk.meta, chunk.size, chunk.crc)
        if identity != self._identity:
            self._forget()
            self._identity = identity
        if chunk.offset != self.offset:
            return None
        if chunk.piece_crc is not None and chunk.piece_crc != crc32(chunk.data):
            return None
        self._pieces.write(chunk.data)
        self._crc = crc32(chunk.data, self._crc)
        if self.offset < chunk.size:
            return None
        # `getvalue` makes no copy; a copy would take a second for the largest state.
        is_whole = self._crc == chunk.crc
        whole = Snapshot(chunk.meta, self._pieces.getvalue(), self._crc, chunk.replaces) if is_whole else None
        self.corrupt_snapshots += whole is None
        self._forget()
        return whole

    def _forget(self) -> None:
        self._identity, self._pieces, self._crc = None, BytesIO(), 0
