"""The share of kept logs, those of removed containers, in the merged log stream: what to ask for, and what to show.

The last lines of a service may be on any of its hosts. So each host sends its own last lines, and `KeptTail` drops
those that are not among the last of all.
"""

from collections import Counter, deque
from collections.abc import Iterable

from msgspec.structs import replace

from node.api.derived.logs import LogFrame, LogQuery, environment_of, filter_of, format_log_time
from node.model import Container, State
from node.peers.log_search import LINE_OVERHEAD_BYTES, MAX_TAIL_BYTES
from node.peers.stream_messages import LineFilter, ReadKeptLogs


def plan_kept_request(state: State, query: LogQuery, live: Iterable[Container]) -> ReadKeptLogs | None:
    """Return what to ask all hosts of the environment, if anything. The logs of `live` are read from Docker.

    A client that resumes has got all lines in time order, so it lacks only those after its last one.
    """
    environment_id = environment_of(state, query)
    if not query.kept or environment_id is None or (query.lines == 0 and not query.after):
        return None
    bounds = [time for _, time in query.after] or ([] if query.later_than is None else [query.later_than])
    subject = frozenset((query.id,))
    return ReadKeptLogs(
        environment_id,
        containers=subject if query.kind == "container" else query.containers,
        services=subject if query.kind == "service" else query.services,
        stacks=subject if query.kind == "environment" else frozenset(),
        besides=frozenset((row.id, row.seen.external_id or "") for row in live),
        filter=replace(filter_of(query) or LineFilter(), first=format_log_time(max(bounds) + 1) if bounds else ""),
        lines=None if query.after else query.lines,
    )


class KeptTail:
    """Delays lines in time order, to drop the kept ones that are not among the last `count` of their service.

    If the lines need more than MAX_TAIL_BYTES, the oldest are decided early, so that more may pass than were asked for.
    """

    def __init__(self, count: int) -> None:
        self._count = count
        self._held: deque[tuple[int | str, LogFrame]] = deque()
        self._held_by_owner: Counter[int | str] = Counter()
        self._size = 0

    def feed(self, frame: LogFrame, service_id: int | None) -> list[LogFrame]:
        """Add the next line, and return the lines that can be sent now."""
        self._held.append((owner := service_id or frame.id, frame))
        self._held_by_owner[owner] += 1
        self._size += len(frame.line) + LINE_OVERHEAD_BYTES
        return self.release(MAX_TAIL_BYTES)

    def release(self, room: int = 0) -> list[LogFrame]:
        """Decide on the oldest lines until at most `room` bytes are held, and return those to send."""
        passed = []
        while self._size > room:
            owner, frame = self._held.popleft()
            if not frame.removed or self._held_by_owner[owner] <= self._count:
                passed.append(frame)
            self._held_by_owner[owner] -= 1
            self._size -= len(frame.line) + LINE_OVERHEAD_BYTES
        return passed
