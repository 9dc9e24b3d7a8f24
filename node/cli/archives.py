"""Unpacks a tar archive from a container, which may be hostile, without writing outside the destination.

`TarFile.extract` is not used: its filters have had holes.
Nothing is written through a symbolic link.  Owners, set-id bits, devices and pipes are left out.
"""

import os
import shutil
import tarfile
import tempfile
from pathlib import Path
from typing import IO

from node.cli.errors import CliError
from node.cli.output import clean


def unpack(source: IO[bytes], top: Path, *, needs_folder: bool = False) -> None:
    """Unpack the tar stream `source`, which holds one file or folder, to the path `top`.

    The archive's top-level name is replaced by `top`. Existing files are overwritten. With `needs_folder`, an archive
    of a single file is refused. Raises CliError for that, and for unsafe entries.
    """
    top = top.parent.resolve() / top.name
    with tarfile.open(fileobj=source, mode="r|") as archive:
        while (member := archive.next()) is not None:
            archive.members.clear()  # type: ignore[attr-defined]  # It would keep all of them.
            path = _safe_path(member.name, top)
            if member.isdir():
                _make_folder(path, member.mode)
            elif path == top and needs_folder:
                raise CliError(f"there is no folder {top}", None, "create it, or leave the last / out")
            elif path == top and member.issym():  # The next copy to this destination would follow it.
                raise CliError(f"the source is a link to {clean(member.linkname)[:200]}", None, "copy what it leads to")
            elif member.isreg() or member.issym() or member.islnk():
                _make_file(archive, member, path, top)


def _safe_path(name: str, top: Path) -> Path:
    parts = [each for each in name.split("/")[1:] if each not in ("", ".")]
    path = top.joinpath(*parts)
    if ".." in parts or "\0" in name or os.path.realpath(path.parent) != str(path.parent):
        raise CliError(f"refused to write {clean(name)[:200]}", "its path has `..` or leads through a symbolic link")
    return path


def _make_folder(path: Path, mode: int) -> None:
    if path.is_symlink() or (path.exists() and not path.is_dir()):
        raise CliError(f"cannot replace {clean(str(path))} with a folder", None, "name another destination")
    path.mkdir(mode & 0o777 | 0o700, exist_ok=True)


def _make_file(archive: tarfile.TarFile, member: tarfile.TarInfo, path: Path, top: Path) -> None:
    """Extract a file or link, replacing an existing one atomically."""
    if path.exists() and not (path.is_symlink() or path.is_file()):
        raise CliError(f"cannot replace {clean(str(path))} with a file", None, "name another destination")
    with tempfile.TemporaryDirectory(dir=path.parent, prefix=".corral-") as folder:
        new = Path(folder) / "new"
        if member.issym():
            new.symlink_to(member.linkname)
        elif member.islnk():
            os.link(_safe_path(member.linkname, top), new, follow_symlinks=False)
        else:
            content = archive.extractfile(member)
            assert content is not None
            with new.open("xb") as file:
                shutil.copyfileobj(content, file)
            new.chmod(member.mode & 0o777)
            os.utime(new, (member.mtime, member.mtime))
        new.replace(path)
