"""Which lines and branches of the sources that decide, and do no I/O, the simulator reaches.

Each worker process measures itself, so that every scene runs as it always does and all cores are used.
"""

import json
import sys
from pathlib import Path

import coverage

SOURCES = ("protocol", "node/state", "node/plan")
READERS = ("node/plan/host/stats.py", "node/capabilities/monitoring/plan/machine.py")
"""These decide nothing: they read what the kernel and Docker say of a machine."""
DATA = "reached"
GUARDS = (r"raise ValueError\(", r"assert_never\(")
"""Lines that no seed can reach: they refuse what only our own code could pass, or what its types rule out."""


def command(folder: Path) -> list[str]:
    """Return how a module is run that leaves what it reached in `folder` when it ends; its name follows."""
    options = [
        "--branch",
        "--parallel-mode",
        f"--source={','.join(SOURCES)}",  # What no scene loads counts as well: as not reached.
        f"--omit={','.join(READERS)}",
        f"--data-file={folder / DATA}",
    ]
    return [sys.executable, "-m", "coverage", "run", *options, "-m"]


def report(folder: Path) -> tuple[float, float]:
    """Print what nobody reached; return the shares in percent that somebody did, of lines and of branches."""
    reached = coverage.Coverage(data_file=str(folder / DATA))
    reached.combine([str(folder)])
    for guard in GUARDS:
        reached.exclude(guard)
    reached.report(show_missing=True, skip_covered=True, file=sys.stdout)
    reached.json_report(outfile=str(folder / "totals.json"))
    totals = json.loads((folder / "totals.json").read_text())["totals"]
    return totals["percent_statements_covered"], totals["percent_branches_covered"]
