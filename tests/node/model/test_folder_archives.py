"""Hosts unpack archives as root, and any member may have stored them."""

import msgspec
import pytest

from node.model.folder_archives import MAX_ENTRIES, ArchiveEntry, read_archive

ROOT, FILE = ArchiveEntry("", 0o755), ArchiveEntry("a", 0o644, content=b"")


@pytest.mark.parametrize(
    "entries",
    [
        "text",
        [],
        [FILE],
        [ROOT, ROOT],
        [ROOT, FILE, FILE],
        [ROOT, FILE, ArchiveEntry("a/b", 0o755)],
        [ArchiveEntry("", 0o644, content=b""), FILE],
        [ROOT, ArchiveEntry("a", 0o4755, content=b"")],
        [ROOT, ArchiveEntry("a", 0o755, uid=-1)],
        *([ROOT, ArchiveEntry(path, 0o755)] for path in ("..", "/etc", "b/c", ".", "a\0")),
        [ROOT, *(ArchiveEntry(str(number), 0o755) for number in range(MAX_ENTRIES))],
        [ArchiveEntry("/".join("a" * depth), 0o755) for depth in range(40)],
    ],
)
def test_archive_that_is_no_small_plain_tree_is_refused(entries: object) -> None:
    with pytest.raises(ValueError, match=r"format|root|folders"):
        read_archive(msgspec.msgpack.encode(entries))
