"""No archive writes outside the destination of `node cp`."""

import io
import tarfile
from pathlib import Path

import pytest

from node.cli.archives import unpack
from node.cli.errors import CliError

Entry = tuple[str, bytes, str]
FOLDER: Entry = ("top", tarfile.DIRTYPE, "")
FILE, LINK, HARD = tarfile.REGTYPE, tarfile.SYMTYPE, tarfile.LNKTYPE


def archive_of(*entries: Entry) -> bytes:
    made = io.BytesIO()
    with tarfile.open(fileobj=made, mode="w") as archive:
        for name, kind, text in entries:
            member = tarfile.TarInfo(name)
            member.type, member.mode = kind, 0o4755
            member.linkname, member.size = ("", len(text)) if kind == FILE else (text, 0)
            archive.addfile(member, io.BytesIO(text.encode()))
    return made.getvalue()


@pytest.mark.parametrize(
    "entries",
    [
        [FOLDER, ("top/../outside", FILE, "evil")],
        [FOLDER, ("top/up", LINK, ".."), ("top/up/outside", FILE, "evil")],
        [("top", LINK, "outside")],
        [FOLDER, ("top/up", LINK, ".."), ("top/up", tarfile.DIRTYPE, "")],
        [FOLDER, ("top/up", LINK, ".."), ("top/same", HARD, "top/up/outside")],
        [FOLDER, ("top/same", HARD, "top/../outside")],
    ],
)
def test_way_out_of_the_destination_is_refused(tmp_path: Path, entries: list[Entry]) -> None:
    (outside := tmp_path / "outside").write_text("good")
    with pytest.raises(CliError):
        unpack(io.BytesIO(archive_of(*entries)), tmp_path / "copy")
    assert (outside.read_text(), outside.stat().st_nlink) == ("good", 1)


def test_links_are_replaced_not_followed_and_nothing_gives_rights(tmp_path: Path) -> None:
    (outside := tmp_path / "outside").write_text("good")
    entries = [FOLDER, ("top/a", LINK, str(outside)), ("top/a", FILE, "new"), ("/b", HARD, "top/a")]
    unpack(io.BytesIO(archive_of(*entries, ("top/disk", tarfile.BLKTYPE, ""))), tmp_path / "copy")
    assert {each.name: each.read_text() for each in (tmp_path / "copy").iterdir()} == {"a": "new", "b": "new"}
    assert (outside.read_text(), (tmp_path / "copy/a").stat().st_mode & 0o7777) == ("good", 0o755)


def test_file_stays_if_the_transfer_breaks_off(tmp_path: Path) -> None:
    (old := tmp_path / "copy").write_text("good")
    with pytest.raises(tarfile.TarError):
        unpack(io.BytesIO(archive_of(("top", FILE, "x" * 2000))[:1500]), old)
    assert (old.read_text(), list(tmp_path.iterdir())) == ("good", [old])
