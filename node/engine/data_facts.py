"""Looks into named volumes and folders: whether they exist, have files, and have been written to.

Nothing here creates or changes anything. All functions block, and hang on a dead network share.
"""

import errno
import hashlib
import os
import stat
from collections.abc import Iterator
from itertools import count
from pathlib import Path

import docker
import docker.errors

from node.installation.container import on_host
from node.model.file_trees import RECORD_NAME
from node.ports import DataFacts
from node.runtime.untrusted_files import open_regular
from node.state.volumes.mounts import is_folder
lazy from node.engine.tree_sync import CHUNK_BYTES, FileVersion, SyncRecord, read_record

MAX_ENTRIES = 1000
"""Most entries that are read, besides a project's own. A folder with more counts as having files that were written."""
MAX_TIMED_ENTRIES = 500_000
"""Most entries whose times are read. A folder with more counts as modified."""
_ABSENT = (errno.ENOENT, errno.ENOTDIR, errno.ENAMETOOLONG)
_CACHE = "__pycache__"
"""Python writes this folder beside any code that it runs, which makes no data of a project's files."""
_NOT_LOOKED_AT = DataFacts(inode=0, has_files=True, is_written=None)


class DataInspector:
    """Examines the data of one host. `host_root` is where this process sees the host's files."""

    def __init__(self, host_root: Path) -> None:
        self._host_root = host_root
        self._as_delivered: dict[Path, int] = {}
        """A hash of the names and change times with which a project's files were last found unchanged, by folder."""

    def inspect(self, client: docker.APIClient, name: str) -> DataFacts | None:
        """Return what is in a volume or folder; None if it does not exist."""
        try:
            folder, may_hold_project = _folder_of(client, name)
        except docker.errors.NotFound:
            return None
        return self.inspect_folder(folder, may_hold_project=may_hold_project) if folder else _NOT_LOOKED_AT

    def was_written(self, client: docker.APIClient, name: str, since: int) -> bool:
        """Whether a file or folder was modified after a time in epoch milliseconds; true if that cannot be told."""
        try:
            folder, _ = _folder_of(client, name)
            return not folder or any(each > since * 10**6 for each in _times_in(on_host(folder, self._host_root)))
        except OSError:  # Docker's errors are of this kind too.
            return True

    def inspect_folder(self, folder: str, *, may_hold_project: bool = False) -> DataFacts | None:
        """Return what is in a folder of the host, or in a single file; None if it does not exist."""
        try:
            found = (root := on_host(folder, self._host_root)).stat()
        except OSError as error:
            return None if error.errno in _ABSENT else _NOT_LOOKED_AT
        has_files = _has_files(root) if stat.S_ISDIR(found.st_mode) else found.st_size > 0
        is_written = self._is_written(root) if has_files and may_hold_project else has_files
        return DataFacts(
            inode=found.st_ino, has_files=has_files, is_written=is_written, is_file=stat.S_ISREG(found.st_mode)
        )

    def _is_written(self, root: Path) -> bool | None:
        """Return whether a volume has other files than a project has delivered; None if a delivery has interfered."""
        try:
            record = read_record(root)
        except OSError:
            return True
        try:
            is_written = self._differs(root, record)
        except OSError:
            is_written = True
        return is_written if read_record(root) == record else None

    def _differs(self, root: Path, record: SyncRecord) -> bool:
        found = {}
        for path, entry in _walk(root, MAX_ENTRIES + len(record.files) + len(record.pending), skipped=_CACHE):
            if path in record.pending or (record.pending and entry.name.startswith(".corral-kept-")):
                continue  # An update is replacing it.
            if path not in record.files:
                return True
            found[path] = entry.stat(follow_symlinks=False)
        delivered = {path for path, each in record.files.items() if each.is_regular and _CACHE not in path.split("/")}
        if delivered.difference(found, record.pending):
            return True
        listing = hash((record.version, *((path, each.st_ctime_ns) for path, each in found.items())))
        if self._as_delivered.get(root) != listing:
            if not all(_matches(root, path, each, record.files[path]) for path, each in found.items()):
                return True
            self._as_delivered[root] = listing
        return False


def _folder_of(client: docker.APIClient, name: str) -> tuple[str, bool]:
    """Return the host's folder with the files of a volume, empty if it has none, and whether Docker has made it."""
    if is_folder(name):
        return name, False
    volume = client.inspect_volume(name)
    options = volume.get("Options") or {}
    if volume["Driver"] == "local" and not options:
        return volume["Mountpoint"], True
    is_bound = volume["Driver"] == "local" and not {"bind", "rbind"}.isdisjoint(options.get("o", "").split(","))
    return options["device"] if is_bound else "", False


def _times_in(root: Path) -> Iterator[int]:
    """Yield when `root` and all that is in it were modified. A folder's time shows that an entry has come or gone."""
    yield root.stat().st_mtime_ns
    for _, entry in _walk(root, MAX_TIMED_ENTRIES, with_folders=True) if root.is_dir() else ():
        yield entry.stat(follow_symlinks=False).st_mtime_ns


def _has_files(root: Path) -> bool:
    try:
        return any(_walk(root, MAX_ENTRIES))
    except OSError:
        return True


def _walk(
    root: Path, max_entries: int, skipped: str = "", *, with_folders: bool = False
) -> Iterator[tuple[str, os.DirEntry[str]]]:
    """Yield the entries with their relative paths, except in folders named `skipped`. Follows no link.

    Folders are left out unless `with_folders` is set. Raises OSError, also after `max_entries` entries.
    """
    folders, numbers = [""], count(1)
    while folders:
        with os.scandir(root / (folder := folders.pop())) as entries:
            for entry in entries:
                if next(numbers) > max_entries:
                    raise OSError(f"it has more than {max_entries} entries")
                if (path := folder + entry.name) in ("lost+found", RECORD_NAME):
                    continue
                if not (is_dir := entry.is_dir(follow_symlinks=False)) or with_folders:
                    yield path, entry
                if is_dir and entry.name != skipped:
                    folders.append(f"{path}/")


def _matches(root: Path, path: str, found: os.stat_result, version: FileVersion) -> bool:
    """Whether a file has the content that was delivered. A link only needs to be one still."""
    if not version.is_regular:
        return stat.S_ISLNK(found.st_mode)
    if found.st_size != version.size_bytes:
        return False
    digest = hashlib.sha256()
    with open_regular(root, path) as file:
        for _ in range(0, version.size_bytes, CHUNK_BYTES):
            digest.update(file.read(CHUNK_BYTES))
    return digest.hexdigest() == version.fingerprint
