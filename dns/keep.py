"""Saves the last zone on disk, so that the DNS server can answer after a restart without the Corral daemon.

The file contains the messages in which the daemon would send the zone (`dns.messages`), each with a checksum, and is
replaced as a whole.  A damaged file is reported and not used.
"""

import os
from collections.abc import Generator, Iterable, Iterator
from pathlib import Path
from zlib import crc32

from dns.messages import FrameError, Full, Message, decode_body, encode_body, parts_of
from dns.zone import GapError, Zone, ZoneChange, ZoneUpdater

MAGIC = b"corral dns zone 2\n"
"""The first bytes of a zone file, which identify its format and the format's version."""


class ZoneFileError(Exception):
    """The zone file cannot be used; the message says why."""


def encode_zone_file(zone: Zone) -> Iterator[bytes]:
    """Yield the contents of the zone file in small chunks, so that the caller can answer queries in between."""
    yield MAGIC
    for part in parts_of(zone):
        body = encode_body(part)
        yield len(body).to_bytes(4, "big") + crc32(body).to_bytes(4, "big") + body


def write_zone_file(path: Path, pieces: Iterable[bytes]) -> None:
    """Replace the file at `path` by `pieces`, durably; raise OSError."""
    fresh = path.with_name(path.name + ".new")
    with open(os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600), "wb") as file:
        file.writelines(pieces)
        file.flush()
        os.fsync(file.fileno())
    os.replace(fresh, path)


def load_in_steps(path: Path) -> Generator[None, None, Zone | None]:
    """Return the zone at `path`, None if there is no file; raise ZoneFileError if it cannot be used.

    This generator yields after each stored message so that the caller can run other tasks: a large zone takes seconds.
    """
    try:
        content = path.read_bytes()
    except FileNotFoundError:
        return None
    except OSError as failed:
        raise ZoneFileError(str(failed)) from failed
    messages = _read_messages(content)
    match next(messages, None):
        case Full(zone, True):
            return (yield from _assemble_zone(zone, messages))
    raise ZoneFileError("it holds no zone")


def _read_messages(content: bytes) -> Iterator[Message]:
    if not content.startswith(MAGIC):
        raise ZoneFileError("it does not start as a kept zone does")
    at = len(MAGIC)
    while at < len(content):
        end = at + 8 + int.from_bytes(content[at : at + 4], "big")
        yield _read_message(content[at + 4 : at + 8], content[at + 8 : end])
        at = end


def _read_message(checksum: bytes, body: bytes) -> Message:
    if checksum != crc32(body).to_bytes(4, "big"):
        raise ZoneFileError("its checksum is wrong")
    try:
        return decode_body(body)
    except FrameError as broken:
        raise ZoneFileError(str(broken)) from broken


def _assemble_zone(zone: Zone, changes: Iterator[Message]) -> Generator[None, None, Zone]:
    builder = ZoneUpdater(zone, parts=1)
    more = True
    for change in changes:
        if not isinstance(change, ZoneChange) or not more:
            raise ZoneFileError("its parts are not those of one zone")
        try:
            builder.add(change)
        except GapError as gap:
            raise ZoneFileError(str(gap)) from gap
        more = change.more
        yield
    if more:
        raise ZoneFileError("its last part is missing")
    return builder.finish()
