"""A deterministic archive format that stores a small folder or file as the value of one secret.

Equal files give equal bytes: there are no timestamps, and no compression that could differ between versions.  The
format has no links and no devices, so unpacked files stay below their root.
"""

from collections.abc import Iterable
from typing import Annotated

import msgspec

MAX_ENTRIES = 1000
"""The most files and folders in an archive. Unpacked, each takes at least a page of the host's memory."""
MAX_DEPTH = 32

_Id = Annotated[int, msgspec.Meta(ge=0, lt=2**31)]


class ArchiveEntry(msgspec.Struct, frozen=True, array_like=True):
    """A file or a folder."""

    path: Annotated[str, msgspec.Meta(max_length=1024)]
    """Below the root, which has the empty path."""
    mode: Annotated[int, msgspec.Meta(ge=0, le=0o777)]
    uid: _Id = 0
    gid: _Id = 0
    content: bytes | None = None
    """None: it is a folder."""


def write_archive(entries: Iterable[ArchiveEntry]) -> bytes:
    """Return the archive of a root and what is below it."""
    return msgspec.msgpack.encode(sorted(entries, key=lambda each: each.path))


def read_archive(archive: bytes) -> list[ArchiveEntry]:
    """Parse and validate an untrusted archive, and return its entries, parents first.  Raises ValueError."""
    try:
        entries = msgspec.msgpack.decode(archive, type=list[ArchiveEntry])
    except msgspec.DecodeError, RecursionError, UnicodeError:
        raise ValueError("it has another format") from None
    if not 1 <= len(entries) <= MAX_ENTRIES or entries[0].path:
        raise ValueError(f"expected a root and at most {MAX_ENTRIES} entries")
    is_folder = {"": entries[0].content is None}
    for each in entries[1:]:
        parts = each.path.split("/")
        is_plain = len(parts) <= MAX_DEPTH and not {"", ".", ".."}.intersection(parts) and "\0" not in each.path
        if not is_plain or each.path in is_folder or not is_folder.get("/".join(parts[:-1])):
            raise ValueError("an entry is not in one of its folders")
        is_folder[each.path] = each.content is None
    return entries
