"""The polling loop of the commands that wait for an accepted change, modelled on the monitor of Nomad's command line.

A command supplies one function that reads the current status.  `follow` owns everything else: the pauses, the progress
display, --no-wait, --wait-timeout and Ctrl-C.  It never cancels the change that it waits for.
"""

import math
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from node.cli.errors import CliError, ContactLost, Interrupted, NotConverged
from node.cli.progress import Transfer, display_for
from node.cli.session import ApiSession
from node.cli.settings import WAIT_TIMEOUT

POLL_SECONDS = 0.15
"""Seconds between two polls at first, and for as long as the change makes progress."""
SLOW_POLL_SECONDS = 1.0
SLOW_AFTER = 10.0
"""Seconds without progress after which polls are SLOW_POLL_SECONDS apart."""
PROGRESS_DELAY = 2.0
"""Seconds for which a wait that is usually short prints nothing."""


@dataclass(frozen=True, slots=True)
class PollResult[T]:
    """The result of one poll."""

    value: T
    """What `follow` returns if this poll is the last."""
    is_done: bool
    lines: Sequence[str | Transfer] = ()
    """The progress lines to display."""
    why: str = ""
    """The explanation for the error if the wait times out; if empty, `lines` are used."""
    milestone: object = None
    """Any value that represents the progress so far. The timeout restarts whenever it differs from the last poll's."""
    extra_timeout: float = 0.0
    """Seconds that are added to the timeout, because the cluster itself waits that long."""
    min_pause: float = 0.0
    """Least number of seconds until the next poll."""


def patience(session: ApiSession) -> int | None:
    """Return --wait-timeout in whole seconds and up to a day, for a change that the cluster would give up by itself."""
    timeout = session.settings.wait_timeout
    return None if timeout is None else math.ceil(min(timeout, 86_400))


def follow[T](
    session: ApiSession,
    poll: Callable[[], PollResult[T]],
    subject: str,
    advice: str,
    *,
    default_timeout: float = WAIT_TIMEOUT,
    clock: Callable[[], float] = time.monotonic,
    sleep: Callable[[float], None] = time.sleep,
    must_finish: bool = False,
) -> T:
    """Call `poll` until it reports that a change is done, and return the last result's `value`.

    With --no-wait, returns after the first poll, unless `must_finish` is set. `default_timeout` is the limit in seconds
    if --wait-timeout is not given. The limit counts from the last change of the result's `milestone`.

    Raises NotConverged after the timeout, ContactLost if the node becomes unreachable, and Interrupted at Ctrl-C.
    `subject` names the change for their messages, as in "the drain of h2", and `advice` says how to watch or undo it.
    """
    settings, display = session.settings, display_for(session)
    timeout = default_timeout if settings.wait_timeout is None else settings.wait_timeout
    milestone, progressed_at = None, clock()
    try:
        while True:
            status = poll()
            if not settings.wait and not must_finish:
                return status.value
            display.show(status.lines)
            if status.is_done:
                return status.value
            if status.milestone != milestone:
                milestone, progressed_at = status.milestone, clock()
            waited = clock() - progressed_at
            if waited >= timeout + status.extra_timeout:
                what = "not complete after" if milestone is None else "nothing has moved for"
                why = status.why or "; ".join(map(str, status.lines))
                raise NotConverged(f"accepted, but {what} {timeout:g} s", why, f"it continues: {advice}")
            sleep(max(status.min_pause, POLL_SECONDS if waited < SLOW_AFTER else SLOW_POLL_SECONDS))
    except CliError as error:
        if not error.is_failed_read:
            raise
        why = f"{error.message}: {error.why}"
        raise ContactLost("accepted, but its progress cannot be read", why, f"{subject} continues: {advice}") from None
    except KeyboardInterrupt:
        raise Interrupted(f"stopped waiting; {subject} continues", try_=advice) from None
