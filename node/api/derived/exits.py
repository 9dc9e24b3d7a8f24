"""Why a container does not run, in a few words and as a code, from what its host has reported."""

import signal

from node.model import Container
from node.ports import NO_PROGRAM

EXIT_CAUSES = ("exited", "out-of-memory", "no-program")


def exit_cause(row: Container) -> str | None:
    """Return one of EXIT_CAUSES if a container that should run does not, and its own process is the cause."""
    seen = row.seen
    if row.desired != "running":
        return None
    if seen.has_only_exited and seen.exit_code is not None:
        return "out-of-memory" if seen.out_of_memory else "exited"
    return "no-program" if seen.status == "error" and seen.exit_code == NO_PROGRAM else None


def exit_reason(row: Container) -> str | None:
    """Return why a container that should run does not, or why it has ended; None while it runs or was never started."""
    seen = row.seen
    if seen.status == "error":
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
