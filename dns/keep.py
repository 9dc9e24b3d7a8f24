"""Keeps the last zone on disk, so that a DNS server that starts without a daemon can answer.

Shell.  The file contains the messages that a publisher would send for the zone, each with a checksum, and is replaced
as a whole.  A damaged file is reported and not used.
"""

import os
from collections.abc import Generator, Iterable, Iterator
from pathlib import Path
from zlib import crc32

from dns.messages import FrameError, Full, Message, decode_body, encode_body, parts_of
from dns.zone import GapError, NextZone, Zone, ZoneChange

MAGIC = b"corral dns zone 2\n"


class StateError(Exception):
    """The zone file cannot be used; the message says why."""


def encode_kept(zone: Zone) -> Iterator[bytes]:
    """Yield the file for `zone`, in pieces that take little time each."""
    yield MAGIC
    for part in parts_of(zone):
        body = encode_body(part)
        yield len(body).to_bytes(4, "big") + crc32(body).to_bytes(4, "big") + body


def write_kept(path: Path, pieces: Iterable[bytes]) -> None:
    """Replace the file at `path` by `pieces`, durably; raise OSError."""
    fresh = path.with_name(path.name + ".new")
    with open(os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600), "wb") as file:
        file.writelines(pieces)
        file.flush()
        os.fsync(file.fileno())
    os.replace(fresh, path)


def load_zone(path: Path) -> Zone | None:
    """Return the zone at `path`, None if there is no file; raise StateError if it cannot be used."""
    steps = load_in_steps(path)
    while True:
        try:
            next(steps)
        except StopIteration as end:
            zone: Zone | None = end.value
            return zone


def load_in_steps(path: Path) -> Generator[None, None, Zone | None]:
    """Like `load_zone`, but pause after each part: a large zone takes seconds."""
    try:
        kept = path.read_bytes()
    except FileNotFoundError:
        return None
    except OSError as failed:
        raise StateError(str(failed)) from failed
    messages = _read_messages(kept)
    match next(messages, None):
        case Full(zone, True):
            return (yield from _put_together(zone, messages))
    raise StateError("it holds no zone")


def _read_messages(kept: bytes) -> Iterator[Message]:
    if not kept.startswith(MAGIC):
        raise StateError("it does not start as a kept zone does")
    at = len(MAGIC)
    while at < len(kept):
        end = at + 8 + int.from_bytes(kept[at : at + 4], "big")
        yield _read_message(kept[at + 4 : at + 8], kept[at + 8 : end])
        at = end


def _read_message(checksum: bytes, body: bytes) -> Message:
    if checksum != crc32(body).to_bytes(4, "big"):
        raise StateError("its checksum is wrong")
    try:
        return decode_body(body)
    except FrameError as broken:
        raise StateError(str(broken)) from broken


def _put_together(zone: Zone, changes: Iterator[Message]) -> Generator[None, None, Zone]:
    following = NextZone(zone, parts=1)
    more = True
    for change in changes:
        if not isinstance(change, ZoneChange) or not more:
            raise StateError("its parts are not those of one zone")
        try:
            following.add(change)
        except GapError as gap:
            raise StateError(str(gap)) from gap
        more = change.more
        yield
    if more:
        raise StateError("its last part is missing")
    return following.finish()
