"""The archive format in which a project's folder of any size reaches a host.

An archive is MAGIC, and then for each entry a line of JSON followed by the content. Equal files give equal bytes, since
it has neither owners nor times. Unlike tar, an untrusted archive can be read with a small, fixed buffer.
"""

from typing import Annotated, Literal

import msgspec

MAGIC = b"corral files 1\n"
RECORD_NAME = ".corral-files"
"""The file at the top of a volume that lists what came from the project."""
PAYLOAD_NAME = "payload"
"""The only file of an image that carries content: a file or an archive, encrypted with its own SHA-256 digest."""
MAX_FILES = 100_000
"""Maximum number of entries in an archive."""
MAX_LEVELS = 64
"""Maximum number of parts in a path."""
MAX_HEADER_BYTES = 16 << 20
"""Maximum size of all JSON lines of an archive."""

FileNotice = Literal["not-updated", "other-version", "kept"]
"""Why a mount lacks its container's version of the project's files.

- `not-updated`: the change would have overwritten data.
- `other-version`: the volume was updated for another container.
- `kept`: the project has nothing there, and the files of an earlier release stay.
"""

TreePath = Annotated[
    str, msgspec.Meta(max_length=4096, pattern=rf"\A(?:(?!\.\.?(?:/|\Z))[^/\x00]+(?:/(?!\Z)|\Z)){{1,{MAX_LEVELS}}}\Z")
]
"""A relative path of at most MAX_LEVELS parts, none of them empty, `.` or `..`. A host opens all parts at once."""


class TreeEntry(msgspec.Struct, frozen=True, array_like=True):
    """A file, folder or symbolic link in an archive. The content of a link is its target."""

    path: TreePath
    kind: Literal["file", "folder", "link"]
    mode: Annotated[int, msgspec.Meta(ge=0, le=0o777)]
    size_bytes: Annotated[int, msgspec.Meta(ge=0)] = 0
    is_tracked: bool = False
    """Whether git tracks the file, which allows a later version to delete it from a volume."""

    def to_line(self) -> bytes:
        """Return the entry as a line of an archive. Without `is_tracked`, it is the same as in Corral 0.5."""
        return msgspec.json.encode(self if self.is_tracked else msgspec.structs.astuple(self)[:-1]) + b"\n"
