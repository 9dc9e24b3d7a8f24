"""Why a container does not run, in a few words and as a code, from what its host has reported."""

import signal

from node.model import Container
from node.ports import NO_PROGRAM

EXIT_CAUSES = ("exited", "out-of-memory", "no-program", "twin")
"""The results of `exit_cause`. `no-program`: the command was not found. `twin`: see node.plan.host.twins."""


def exit_cause(row: Container) -> str | None:
    """Return the entry of EXIT_CAUSES that explains why a container that should run does not.

    Returns None if the container runs, was stopped on purpose, or failed for another reason.
    """
    seen = row.seen
    if row.desired != "running":
        return None
    if seen.awaits_twin:
        return "twin"
    if seen.has_only_exited and seen.exit_code is not None:
        return "out-of-memory" if seen.out_of_memory else "exited"
    return "no-program" if seen.status == "error" and seen.exit_code == NO_PROGRAM else None


def exit_reason(row: Container) -> str | None:
    """Return a short text on why the container exited or failed to start, such as `exit code 3`; else None."""
    seen = row.seen
    if seen.status == "error" or seen.awaits_twin:
        return f"cannot start: {seen.message}" if seen.message else "cannot start"
    if seen.status != "exited":
        return None
    if seen.out_of_memory:
        return "killed: out of memory"
    if seen.exit_code is None:
        return seen.message or "ended"
    return f"exit code {seen.exit_code}{_signal_of(seen.exit_code)}"


def _signal_of(code: int) -> str:
    """Return the signal that an exit code stands for, if it does."""
    known = {each.value: each.name for each in signal.Signals}
    return f" ({known[code - 128]})" if code - 128 in known else ""
