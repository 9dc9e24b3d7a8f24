"""The files of kept logs, and searches in them. Everything here blocks, and belongs in a thread.

A file has a header of one line in JSON, and then blocks: lists of lines in MessagePack, compressed with Zstandard.
A search reads one block at a time, and only those in its range of time. Files are not synced to the disk: a damaged one
costs only its own lines.
"""

import shutil
from collections.abc import Generator, Iterable, Iterator, Sequence
from compression import zstd
from heapq import merge
from operator import itemgetter
from pathlib import Path

import msgspec

from node.capabilities.logs.plan import KeptLog, LogBlock, LogOrigin
from node.peers.log_search import match_lines
from node.peers.stream_messages import KeptLine, LineFilter, ReadKeptLogs, batch_lines
from node.ports import LogLine

BLOCK_BYTES = 128 * 1024
MIN_FREE_BYTES = 256 * 1024 * 1024
"""Below this much free space nothing is kept: the cluster's state is on the same disk."""
SUFFIX = ".log"


class LogFolder:
    """A folder with one file for each kept log."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def load(self) -> list[KeptLog]:
        """Return the headers of all logs, and delete the files that are unfinished or have none."""
        logs = []
        for path in self.path.glob("*"):
            try:
                with path.open("rb") as file:
                    log = msgspec.json.decode(file.readline(), type=KeptLog)
            except msgspec.MsgspecError, UnicodeDecodeError:
                log = None
            if log is not None and path == self._file_of(log):
                logs.append(log)
            else:
                path.unlink()
        return logs

    def write(self, origin: LogOrigin, lines: Sequence[LogLine], now: int) -> KeptLog:
        """Store a log, in place of an earlier one of the same Docker container. Raises OSError."""
        self.path.mkdir(mode=0o700, exist_ok=True)
        if shutil.disk_usage(self.path).free < MIN_FREE_BYTES:
            raise OSError(f"{self.path} has less than {MIN_FREE_BYTES >> 20} MiB free")
        blocks, contents = [], []
        for batch in batch_lines(lines, BLOCK_BYTES):
            contents.append(zstd.compress(msgspec.msgpack.encode(batch)))
            times = [line.at for line in batch]
            blocks.append(LogBlock(len(contents[-1]), min(times), max(times)))
        log = KeptLog(origin, now, tuple(blocks))
        unfinished = self.path / "new"
        unfinished.touch(mode=0o600)
        unfinished.write_bytes(b"".join((msgspec.json.encode(log), b"\n", *contents)))
        unfinished.replace(self._file_of(log))
        return log

    def delete(self, logs: Iterable[KeptLog]) -> None:
        for log in logs:
            self._file_of(log).unlink(missing_ok=True)

    def search(self, logs: Iterable[KeptLog], request: ReadKeptLogs) -> Iterator[KeptLine | None]:
        """Yield the lines that `request` selects, oldest first, and None before each block that is read."""
        groups: dict[tuple[int | None, int], list[KeptLog]] = {}
        for log in logs:
            service_id = log.origin.service_id
            groups.setdefault((service_id, 0 if service_id else log.origin.container_id), []).append(log)
        readers = []
        for group in groups.values():
            wanted = request.filter
            if request.lines is not None:
                first = yield from self._find_tail(group, wanted, request.lines)
                wanted = msgspec.structs.replace(wanted, first=max(first, wanted.first))
            readers += [self._read(log, wanted) for log in group]
        yield from map(itemgetter(1), merge(*readers, key=itemgetter(0)))

    def _find_tail(self, logs: Sequence[KeptLog], wanted: LineFilter, count: int) -> Generator[None, None, str]:
        """Return the time from which on `logs` together have `count` matching lines; empty if they have fewer."""
        blocks = [(log, number) for log in logs for number in _blocks_within(log, wanted)]
        times: list[str] = []
        for log, number in sorted(blocks, key=lambda each: each[0].blocks[each[1]].last, reverse=True):
            if len(times) == count and log.blocks[number].last < times[-1]:
                break
            yield None
            times += (line.at for line in match_lines(self._read_block(log, number), wanted))
            times = sorted(times, reverse=True)[:count]
        return times[-1] if len(times) == count else ""

    def _read(self, log: KeptLog, wanted: LineFilter) -> Iterator[tuple[str, KeptLine | None]]:
        """Yield lines with their times. The None before a block keeps a merge from reading it before its time."""
        origin = log.origin
        for number in _blocks_within(log, wanted):
            yield log.blocks[number].first, None
            for line in match_lines(self._read_block(log, number), wanted):
                yield line.at, KeptLine(origin.container_id, origin.service_id, origin.name, line)

    def _read_block(self, log: KeptLog, number: int) -> list[LogLine]:
        """Return the lines of a block; none if it is damaged, or was deleted since the search began."""
        try:
            with self._file_of(log).open("rb") as file:
                file.seek(len(file.readline()) + sum(block.size_bytes for block in log.blocks[:number]))
                content = zstd.decompress(file.read(log.blocks[number].size_bytes))
            return msgspec.msgpack.decode(content, type=list[LogLine])
        except OSError, zstd.ZstdError, msgspec.MsgspecError:
            return []

    def _file_of(self, log: KeptLog) -> Path:
        return self.path / f"{log.origin.container_id}-{log.origin.external_id}{SUFFIX}"


def _blocks_within(log: KeptLog, wanted: LineFilter) -> Iterator[int]:
    for number, block in enumerate(log.blocks):
        if block.last >= wanted.first and (not wanted.last or block.first <= wanted.last):
            yield number
