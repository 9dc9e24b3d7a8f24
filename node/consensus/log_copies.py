"""Keeps a copy of the log before a recovery or a migration replaces it; a daemon can start from such a copy."""

import logging
from collections.abc import Callable
from dataclasses import dataclass, replace

from node.config import FEATURE_LEVEL
from node.consensus.context import ConsensusContext
from node.consensus.ports import StoreFailedError
from node.consensus.snapshots import Snapshots
from node.replica_ports import Unavailable
from protocol.raft.vocabulary import SavedState, Snapshot

BackUpLog = Callable[[str, SavedState, Snapshot], None]
"""Backs up the old log and state, given what is about to replace them: `recovery-GENERATION` or `format-NUMBER`.

It blocks, and raises StoreFailedError or OSError.
"""

log = logging.getLogger("corral.consensus")


@dataclass(slots=True, eq=False)
class LogCopies:
    """Writes the applied state, as a snapshot, with `write`."""

    context: ConsensusContext
    snapshots: Snapshots
    write: BackUpLog

    async def before_recovery(self, generation: int) -> None:
        """Keep the state and the entries after it. Raises Unavailable on failure."""
        machine, raft = self.context.machine, self.context.raft
        if machine.state is None or raft is None:
            return
        try:
            await self._keep(f"recovery-{generation}", raft.saved_from(machine.index))
        except (StoreFailedError, OSError) as error:
            raise Unavailable(f"no copy of the old data can be kept: {error}") from None

    async def before_barrier(self) -> None:
        """Keep the last state of the earlier format. The barrier is committed, so a failure cannot hold it up."""
        machine, raft = self.context.machine, self.context.raft
        if raft is None or machine.index < raft.snapshot_index:
            return  # This start reads the barrier from the disk, so an earlier run has met it.
        try:
            await self._keep(f"format-{FEATURE_LEVEL}", replace(raft.saved_from(machine.index), entries=()))
        except (StoreFailedError, OSError) as error:
            log.warning("no copy of the state from before the upgrade is kept on this host: %s", error)

    async def _keep(self, occasion: str, saved: SavedState) -> None:
        if saved.snapshot is not None:
            snapshot = Snapshot(saved.snapshot, await self.snapshots.encode())
            await self.snapshots.offload(self.write, occasion, saved, snapshot)
