"""Restart policy after an unexpected exception in the Raft core: back-off, and which senders to ignore.

Pure.  The exception may leave the core inconsistent, so the driver rebuilds it from disk, as after a crash.  The sender
of a message that broke the core is ignored for a while, so that it cannot keep this member busy.

The core is the Raft algorithm without I/O, and the driver is the task that runs it. `now` is trio time in seconds.
"""

from dataclasses import dataclass, field

from node.model.timing import backoff
from protocol.ids import NodeId

FIRST_IGNORED, LAST_IGNORED = 60.0, 3600.0
"""Initial and maximum back-off, in seconds, for ignoring a sender whose message broke the core."""
FIRST_PAUSE, LAST_PAUSE = 0.5, 10.0
"""Initial and maximum back-off, in seconds, before restarting a core whose failure no message caused."""
BACKOFF_RESET_AFTER = 60.0
"""Seconds without a failure after which the restart delay falls back to FIRST_PAUSE."""


class BrokenCoreError(Exception):
    """The Raft core raised an unexpected error and may be inconsistent; its last output was neither saved nor sent."""


@dataclass(slots=True, eq=False)
class CoreFailureTracker:
    """Counts failures of the Raft core, and derives the restart delay and the senders to ignore."""

    failures: int = 0
    """The total number of core failures since the daemon started."""
    pause: float = 0.0
    """Seconds to wait before restarting the core after its latest failure."""
    _ignored: dict[NodeId, tuple[float, int]] = field(default_factory=dict)
    """Until when each sender is ignored, and how often it has broken the core."""
    _failed_at: float = 0.0
    _consecutive_failures: int = 0

    @property
    def alarms(self) -> tuple[str, ...]:
        """Alarm messages for the operator."""
        if not self.failures:
            return ()
        return (f"the Raft core failed {self.failures} times and was started again: report the errors in the log",)

    def ignores(self, sender: NodeId, now: float) -> bool:
        """Return whether messages from `sender` must be dropped, because one of them recently broke the core."""
        return sender in self._ignored and now < self._ignored[sender][0]

    def note_message(self, sender: NodeId, now: float) -> None:
        """Record that a message broke the core, and ignore its sender for a while."""
        _, earlier = self._ignored.get(sender, (0.0, 0))
        self._ignored[sender] = (now + backoff(earlier + 1, FIRST_IGNORED, LAST_IGNORED), earlier + 1)
        self.failures, self.pause = self.failures + 1, 0.0

    def note_other(self, now: float) -> None:
        """Record a failure not caused by a message, and back off: the same data on disk may break the next core."""
        is_first = self.pause == 0.0 or now - self._failed_at >= BACKOFF_RESET_AFTER
        self._consecutive_failures = 1 if is_first else self._consecutive_failures + 1
        self.pause = backoff(self._consecutive_failures, FIRST_PAUSE, LAST_PAUSE)
        self.failures, self._failed_at = self.failures + 1, now
