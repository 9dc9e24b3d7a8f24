"""Failpoints: named sites in the code at which a test can kill the daemon, as with SIGKILL.

`CORRAL_FAILPOINT=store.after-flush:3` kills it the third time it reaches that site.  With `CORRAL_FAILPOINT=@FILE`, the
site is read from FILE as soon as that exists.  Without the variable, a site costs one comparison.
`CORRAL_SNAPSHOT_EVERY=40` makes snapshots more frequent, since many sites are in their code.
"""

import os
import signal
from dataclasses import dataclass
from pathlib import Path

VARIABLE = "CORRAL_FAILPOINT"
SNAPSHOT_VARIABLE = "CORRAL_SNAPSHOT_EVERY"

SITES = {
    "store.before-write": "an output's write is about to begin",
    "store.before-flush": "its rows are written, the transaction is not committed",
    "store.after-flush": "it is durable, but not acknowledged",
    "consensus.sent-early": "a leader's new entries are sent, nothing of them is on its own disk",
    "consensus.before-send": "it is durable, its messages are not sent",
    "consensus.after-send": "they are sent, what is committed is not applied",
    "consensus.within-apply": "an entry is being applied, and the record that a next start looks at says so",
    "consensus.mid-apply": "one entry of several is applied",
    "consensus.mid-install": "a leader's snapshot is durable, the state is still the old one",
    "snapshot.begun": "a snapshot is to be saved, nothing of it is written",
    "snapshot.mid-save": "some of its chunks are written",
    "snapshot.before-switch": "all of its chunks are written, the old snapshot still counts",
    "snapshot.after-switch": "the new snapshot counts, the old one's chunks are still there",
}
"""Site name → how far the Raft driver has got at that site.

An *output* is one batch of work from the Raft core, which is written to disk, then sent, then applied.
"""


@dataclass(slots=True)
class Failpoint:
    """An armed failpoint, which counts down the visits of one site until the crash."""

    site: str = ""
    left: int = 0
    """Visits remaining until the crash; 1 means the next visit."""
    path: Path | None = None
    """A file from which `SITE[:COUNT]` is read as soon as it exists; None once the site is known."""

    @classmethod
    def parse(cls, text: str) -> Failpoint:
        """Parse `SITE`, `SITE:COUNT` or `@FILE`; ValueError for an unknown site."""
        if text.startswith("@"):
            return cls(path=Path(text[1:]))
        site, _, count = text.strip().partition(":")
        if site not in SITES:
            raise ValueError(f"{VARIABLE}: there is no site {site!r}; there are {', '.join(sorted(SITES))}")
        return cls(site, int(count or "1"))

    def is_hit(self, site: str) -> bool:
        """Count a visit of `site`; return whether to crash now."""
        if self.path is not None and self.path.exists():
            found = self.parse(self.path.read_text())
            self.site, self.left, self.path = found.site, found.left, None
        if site == self.site:
            self.left -= 1
        return site == self.site and self.left <= 0


_failpoint = Failpoint.parse(os.environ[VARIABLE]) if os.environ.get(VARIABLE) else None


def failpoint(site: str) -> None:
    """Kill this process with SIGKILL if the failpoint at `site` is armed and its count is reached."""
    if _failpoint is not None and _failpoint.is_hit(site):
        os.kill(os.getpid(), signal.SIGKILL)


def entries_per_snapshot(usual: int) -> int:
    """Return the number of Raft log entries between snapshots: CORRAL_SNAPSHOT_EVERY if it is set, else `usual`."""
    return int(os.environ.get(SNAPSHOT_VARIABLE) or usual)
