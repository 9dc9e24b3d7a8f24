"""Self-fencing: a host that learns that the cluster has replaced it stops its containers, and keeps their data.

Its services run elsewhere by then, perhaps from a backup. Clients that still reach this host would write to a database
that nobody reads again. Only a peer's statement of a committed removal or recovery fences a host; the mere lack of a
leader never does. The fence is saved, so it outlasts a reboot during which no peer is reachable.

The stops cap the grace period: a kill leaves the data as a power loss would, but a server that drained its sessions
would go on acknowledging writes that its successor never sees.
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from pathlib import Path

import msgspec
import trio

from node.consensus.driver import Consensus
from node.parts import Part
from node.plan.host.recovery import describe_fencing, generation_of, is_fencing_refusal
from node.ports import Offload
from node.runtime.wakeup import Wakeup
from node.store.files import write_private

SAVE_RETRY = 60.0
"""Seconds until the next attempt to write the file, as on a full disk."""

log = logging.getLogger("corral.fence")


class _FenceRecord(msgspec.Struct, frozen=True):
    """The content of the file."""

    generation: int
    """The generation of the Raft group in this host's state when it was fenced."""
    why: str
    """The peer's refusal."""


@dataclass(slots=True, eq=False)
class Fence:
    """Remembers whether this host is fenced.  The agent and the orchestrator ask it, and halt their workloads."""

    consensus: Consensus
    file: Path
    offload: Offload
    on_fenced: Callable[[], None]
    """Called when the host becomes fenced."""
    why_not_halted: Callable[[], str] = str
    """Returns why workloads may still run on the fenced host; empty once all are halted."""
    _record: _FenceRecord | None = None
    _saved: _FenceRecord | None = None
    _wakeup: Wakeup = field(default_factory=Wakeup)

    def __post_init__(self) -> None:
        with suppress(OSError, msgspec.DecodeError):
            self._record = self._saved = msgspec.json.decode(self.file.read_bytes(), type=_FenceRecord)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("fence", self.run, alarms=self.alarms)

    @property
    def is_fenced(self) -> bool:
        """Whether this host is fenced, and so must not run any containers.

        The fence ends when this host joins another generation of the Raft group, as when a cluster that was restored
        from a backup takes the host back.
        """
        return self._record is not None and self._record.generation == self._generation()

    def note_refusal(self, why: str) -> None:
        """Fence this host if a peer's reason for refusing its connection proves that it was replaced."""
        has_leader = self.consensus.stale_since is None
        if (
            self.consensus.has_state
            and not self.is_fenced
            and is_fencing_refusal(why, self._generation(), has_leader=has_leader)
        ):
            log.error("stopping Corral's containers on this host, and keeping their data: %s", why)
            self._record = _FenceRecord(self._generation(), why)
            self._wakeup.set()
            self.on_fenced()

    def alarms(self) -> tuple[str, ...]:
        """Return the alarm of a fenced host, which says what to do with it."""
        if self._record is None or not self.is_fenced:
            return ()
        advice = "to use it again, run `node leave --force`, which keeps its volumes too, and join"
        return (f"THIS HOST IS FENCED: {self._record.why}; {describe_fencing(self.why_not_halted())}; {advice}",)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Save each new fence, until cancelled."""
        task_status.started()
        while True:
            if (record := self._record) != self._saved:
                try:
                    await self.offload(write_private, self.file, msgspec.json.encode(record))
                    self._saved = record
                except OSError as error:
                    log.warning("the fence is not saved yet, so a restart would end it: %s", error)
            await self._wakeup.wait(at_most=inf if self._record == self._saved else SAVE_RETRY)

    def _generation(self) -> int:
        return generation_of(self.consensus.state) if self.consensus.has_state else 0
