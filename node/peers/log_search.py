"""Filters logs on the host that has them, so that only matching lines cross the network.

A search is for plain text, never a pattern, so it takes linear time whatever a user types.
"""

from collections import deque
from collections.abc import AsyncIterator, Iterable, Iterator

import trio

from node.peers.stream_ends import StreamEnd
from node.peers.stream_messages import LineFilter, Lines, split_lines
from node.ports import UNFINISHED, LogLine

KEEPALIVE_INTERVAL = 1.0
MAX_TAIL_BYTES = 4 * 1024 * 1024
"""Most memory for the last matches of a search. If they need more, all matches from there on are sent."""
LINE_OVERHEAD_BYTES = 200


def match_lines(lines: Iterable[LogLine], wanted: LineFilter) -> Iterator[LogLine]:
    """Yield the lines that pass a filter. For a search, each fragment of a very long line is a line of its own."""
    text = wanted.text.casefold()
    for line in lines:
        if line.at < wanted.first or (wanted.last and line.at > wanted.last):
            continue
        if not text:
            yield line
        elif text in line.line.decode(errors="replace").casefold():
            yield LogLine(line.kind & ~UNFINISHED, line.at, line.line)


class Keepalive:
    """Tells the requester that a search which finds nothing still runs, so that its host does not count as silent."""

    def __init__(self, stream: StreamEnd) -> None:
        self._stream = stream
        self._due_at = trio.current_time() + KEEPALIVE_INTERVAL

    async def send_if_due(self) -> None:
        if trio.current_time() >= self._due_at:
            await self._stream.send(Lines(()))
            self._due_at = trio.current_time() + KEEPALIVE_INTERVAL


async def send_matches(
    batches: AsyncIterator[tuple[LogLine, ...]], stream: StreamEnd, wanted: LineFilter, count: int | None
) -> None:
    """Send the last `count` lines that pass the filter; with None, send each at once."""
    keepalive, tail, size = Keepalive(stream), deque[LogLine](), 0
    async for batch in batches:
        for line in match_lines(batch, wanted):
            tail.append(line)
            size += len(line.line) + LINE_OVERHEAD_BYTES
            if count is not None and len(tail) > count:
                size -= len(tail.popleft().line) + LINE_OVERHEAD_BYTES
        if count is None or size > MAX_TAIL_BYTES:
            for part in split_lines(tuple(tail)):
                await stream.send(part)
            tail, count = deque(), None
        if batch and wanted.last and batch[0].at > wanted.last:
            break
        await keepalive.send_if_due()
    for part in split_lines(tuple(tail)):
        await stream.send(part)
