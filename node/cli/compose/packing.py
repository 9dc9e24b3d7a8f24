"""Reads a local file or small folder into archive entries, for upload to the hosts that mount it."""

import os
import stat
from collections.abc import Callable, Iterator
from pathlib import Path

from node.compose.beside import LocalPath
from node.model.folder_archives import MAX_ENTRIES, ArchiveEntry, read_archive, write_archive
from node.state.secrets import MAX_VALUE_BYTES

EXCLUDED_NAMES = frozenset({
    ".git", ".hg", ".svn", ".bzr", ".jj", ".gitignore", ".gitkeep", ".keep", ".DS_Store", "__pycache__",
})  # fmt: skip
"""File and folder names that are not uploaded with their parent folder."""


def read_local_path(path: str, warn: Callable[[str], None]) -> LocalPath:
    """Read the file or folder at `path` into a LocalPath with its kind and its archive entries.

    If it is too large, unreadable or otherwise unfit for upload, the result has no entries and its `obstacle` says why.
    Special files, and symlinks to anything but a file inside the folder, are skipped and reported to `warn`.
    """
    if not os.path.exists(path):
        return LocalPath("missing")
    if not os.path.isfile(path) and not os.path.isdir(path):
        return LocalPath("other", obstacle="is neither a file nor a folder")
    root = Path(path).resolve()
    entries, size, skipped, obstacle = list[ArchiveEntry](), 0, list[str](), ""
    try:
        for each in _walk(root, root, skipped):
            entries.append(each)
            size += len(each.content or b"")
            if size > MAX_VALUE_BYTES or len(entries) > MAX_ENTRIES:
                break
        if len(entries) > MAX_ENTRIES:
            obstacle = f"has more than {MAX_ENTRIES} files"
        elif len(archive := write_archive(entries)) > MAX_VALUE_BYTES:
            obstacle = f"has more than {MAX_VALUE_BYTES >> 10} KiB"
        else:
            read_archive(archive)
    except OSError as error:
        obstacle = f"cannot be read ({error.filename}: {error.strerror})"
    except (ValueError, RecursionError):
        obstacle = "has names or owners that cannot travel"
    if skipped and not obstacle:
        warn(f"{path} travels without {', '.join(skipped[:5])}: of links, only those to its own files travel")
    return LocalPath("folder" if root.is_dir() else "file", () if obstacle else entries, obstacle)


def _walk(root: Path, path: Path, skipped: list[str]) -> Iterator[ArchiveEntry]:
    name = "" if path == root else path.relative_to(root).as_posix()
    is_own_file = path.is_file() and (not path.is_symlink() or path.resolve().is_relative_to(root))
    if not is_own_file and (path.is_symlink() or not path.is_dir()):
        skipped.append(name)
        return
    found, content = path.stat(), None
    if is_own_file:
        with path.open("rb") as file:
            content = file.read(MAX_VALUE_BYTES + 1)
    yield ArchiveEntry(name, stat.S_IMODE(found.st_mode) & 0o777, found.st_uid, found.st_gid, content)
    for child in () if is_own_file else sorted(path.iterdir()):
        if child.name not in EXCLUDED_NAMES:
            yield from _walk(root, child, skipped)
