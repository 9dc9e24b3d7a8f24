"""Updates a volume to a version of a project's files, without overwriting what containers have written.

This is a three-way merge between the new version, the volume, and a record of the version that the volume has. One
conflict rejects the whole update, so two states of a database are never mixed. The record is in the volume, so moves
and backups keep it. Archive, record and volume are untrusted, and may change meanwhile: no link is followed, and no
device is opened. All functions block, and raise OSError.

Other containers may run meanwhile. So each file is compared again when it is replaced, under a lease that keeps writers
out. A conflict at that time interrupts the update, and the next one finishes or undoes it.
"""

import ctypes
import hashlib
import os
import shutil
import stat
import struct
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from itertools import chain, islice
from pathlib import Path, PurePosixPath
from typing import IO, Annotated, NamedTuple

import msgspec

from node.model.file_trees import MAGIC, MAX_FILES, MAX_HEADER_BYTES, MAX_LEVELS, RECORD_NAME, TreeEntry, TreePath
from node.runtime.untrusted_files import open_regular, pin_inode, read_head, take_lease

CHUNK_BYTES = 1 << 20
_ABSENT, _FOLDER, _UNKNOWN, _ANY = "", "folder", "unknown", "any"
"""The fingerprints that are no digests. A file that is being overwritten in place may have any content."""
_ACL, _ACL_HEADER, _ACL_ENTRY = "system.posix_acl_access", struct.pack("<I", 2), struct.Struct("<HHi")
"""The attribute with a file's access list: a version, and sorted entries of tag, permissions and id (acl(5))."""
_OWNER, _USER, _GROUP, _MASK, _OTHERS = 0x01, 0x02, 0x04, 0x10, 0x20


class FileVersion(NamedTuple):
    """The content and permissions of one entry of the project."""

    fingerprint: str = _ABSENT
    mode: int = 0
    size_bytes: Annotated[int, msgspec.Meta(ge=0)] = 0

    @property
    def is_regular(self) -> bool:
        """Whether the entry is a regular file whose content is known."""
        return len(self.fingerprint) == 2 * hashlib.sha256().digest_size


_Candidates = Annotated[list[FileVersion], msgspec.Meta(max_length=4)]


class SyncRecord(msgspec.Struct, frozen=True):
    """The version of the project's files that a volume has."""

    version: str = ""
    files: Annotated[dict[TreePath, FileVersion], msgspec.Meta(max_length=MAX_FILES)] = {}
    pending: Annotated[dict[TreePath, _Candidates], msgspec.Meta(max_length=2 * MAX_FILES)] = {}
    """What unfinished updates may have put at each path. The next update finishes or undoes them."""
    initial: Annotated[frozenset[TreePath], msgspec.Meta(max_length=MAX_FILES)] = frozenset()
    """The files with which the volume was first filled. They may be data that was migrated with the project."""
    tracked: Annotated[frozenset[TreePath], msgspec.Meta(max_length=MAX_FILES)] = frozenset()
    """The files that git has tracked."""
    added: Annotated[frozenset[TreePath], msgspec.Meta(max_length=MAX_FILES)] = frozenset()
    """The other files that the last update has added."""
    origins: tuple[str, str] = ("", "")
    """The `StagedTree.origin` of the update before the last, and of the last."""


class StagedTree:
    """A version of the project's files, unpacked into a flat folder that no container can reach."""

    def __init__(self, folder: Path, version: str, secret: str = "") -> None:
        self.folder, self.version = folder, version
        self.origin = f"{secret} {version}"
        """The name of the secret with the version. Only a rollback returns to an earlier secret."""
        self.files: dict[str, FileVersion] = {}
        self.tracked: set[str] = set()

    def place_of(self, path: str) -> Path:
        """Return where the entry `path` is staged."""
        return self.folder / hashlib.sha256(path.encode()).hexdigest()

    def unpack(self, archive: IO[bytes]) -> None:
        """Stage all entries of an archive. Raises ValueError if it is malformed."""
        if archive.read(len(MAGIC)) != MAGIC:
            raise ValueError("the secret is no archive")
        left = MAX_HEADER_BYTES
        while line := archive.readline(left + 1):
            entry, left = msgspec.json.decode(line, type=TreeEntry), left - len(line)
            parent = entry.path.rpartition("/")[0]
            is_orphan = parent and self.files.get(parent, FileVersion()).fingerprint != _FOLDER
            is_too_large = left < 0 or len(self.files) >= MAX_FILES
            if is_too_large or is_orphan or entry.path in self.files or entry.path == RECORD_NAME:
                raise ValueError("the archive has a misplaced entry, or too many")
            self.add(entry, archive)

    def add(self, entry: TreeEntry, content: IO[bytes]) -> None:
        """Stage one entry, whose content comes next in `content`."""
        place = self.place_of(entry.path)
        if entry.kind == "link":
            os.symlink(content.read(min(entry.size_bytes, CHUNK_BYTES)), place)
        elif entry.kind == "folder":
            place.mkdir()
        else:
            with place.open("xb") as file:
                while chunk := content.read(min(CHUNK_BYTES, entry.size_bytes - file.tell())):
                    file.write(chunk)
        if entry.kind != "link":
            place.chmod(entry.mode)
        fingerprint = _fingerprint(self.folder, place.name, entry.size_bytes)
        self.files[entry.path] = FileVersion(fingerprint, entry.mode, entry.size_bytes)
        if entry.is_tracked:
            self.tracked.add(entry.path)


def _fingerprint(root: Path, path: str, max_bytes: int) -> str:
    folder, _, name = path.rpartition("/")
    with suppress(FileNotFoundError, NotADirectoryError), pin_inode(root, folder) as parent:
        found = (parent / name).lstat()
        if stat.S_ISDIR(found.st_mode):
            return _FOLDER
        if stat.S_ISLNK(found.st_mode):
            return "link " + hashlib.sha256(os.readlink(bytes(parent / name))).hexdigest()
        if not stat.S_ISREG(found.st_mode) or found.st_size > max_bytes:
            return _UNKNOWN
        with open_regular(parent, name) as file:
            return _digest(file, max_bytes)
    return _ABSENT


def _digest(file: IO[bytes], max_bytes: int) -> str:
    digest = hashlib.sha256()
    while file.tell() <= max_bytes and (chunk := file.read(CHUNK_BYTES)):
        digest.update(chunk)
    return digest.hexdigest()


def read_record(root: Path) -> SyncRecord:
    """Return the record of a volume. Without a valid one, all its files count as data."""
    unusable = FileNotFoundError, NotADirectoryError, ValueError, RecursionError
    with suppress(*unusable), open_regular(root, RECORD_NAME) as file:
        record = msgspec.msgpack.decode(file.read(4 * MAX_HEADER_BYTES), type=SyncRecord)
        # The sizes bound what is hashed, and a sparse file of a container can be far larger than the disk.
        versions = chain(record.files.values(), *record.pending.values())
        if sum(each.size_bytes for each in versions) <= shutil.disk_usage(root).total:
            return record
    return SyncRecord()


def _write_record(root: Path, record: SyncRecord, staging: Path) -> None:
    """Replace the record. Earlier writes reach the disk before it, and later ones after it."""
    (new := staging / RECORD_NAME).write_bytes(msgspec.msgpack.encode(record))
    new.chmod(0o600)
    os.chown(new, root.stat().st_uid, root.stat().st_gid)
    with new.open("rb") as file:
        if ctypes.CDLL(None, use_errno=True).syncfs(file.fileno()):
            raise OSError(os.strerror(ctypes.get_errno()))
    new.replace(root / RECORD_NAME)
    descriptor = os.open(root, os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def sync_tree(root: Path, staged: StagedTree, *, in_place: bool = False) -> str:
    """Update the volume at `root`. Return a path whose data prevents that, or "" if there is none.

    With `in_place`, files keep their inodes, which containers that mount a single file need.
    """
    record = read_record(root)
    kept = _kept_files(record, staged)
    differing = {path for path in {*record.files, *staged.files} if record.files.get(path) != staged.files.get(path)}
    changed = differing.union(record.pending).difference(kept)
    parents = {str(each) for path in changed & staged.files.keys() for each in PurePosixPath(path).parents[:-1]}
    wanted = {path: staged.files.get(path, FileVersion()) for path in sorted(changed | parents)}
    outdated, conflict = _compare(root, record, wanted)
    new = (
        path for path, found in outdated.items() if found.fingerprint == _ABSENT and wanted[path].fingerprint != _FOLDER
    )
    added = frozenset(new) - staged.tracked
    if outdated and not record.pending:
        conflict = _find_endangered_data(root, record, staged, outdated, adds_untracked=bool(added))
    if conflict or not (record.files or wanted):
        return conflict if _has_content(staged.files) else ""
    pending = {
        path: [*{*record.pending.get(path, ()), wanted[path]._replace(fingerprint=_ANY) if in_place else wanted[path]}]
        for path in changed
    }
    _write_record(root, msgspec.structs.replace(record, version="", pending=pending), staged.folder)
    if conflict := _apply(root, staged, outdated, in_place=in_place):
        pending.pop(conflict, None)  # This update has put nothing there, so its rollback has nothing to undo.
        _write_record(root, msgspec.structs.replace(record, version="", pending=pending), staged.folder)
        return conflict
    for path in changed & staged.files.keys():
        with suppress(FileNotFoundError, NotADirectoryError), pin_inode(root, path) as pinned:
            pinned.chmod(wanted[path].mode)
    _finish_record(root, record, staged, kept, added)
    return ""


def _kept_files(record: SyncRecord, staged: StagedTree) -> dict[str, FileVersion]:
    """Return the files of earlier versions that stay although the new one lacks them.

    What git has not tracked may be data that just one checkout has. Only a rollback deletes it, if it is new.
    """
    deletable = record.tracked | record.added if staged.origin == record.origins[0] else record.tracked
    lacking = ((path, each) for path, each in record.files.items() if path not in staged.files)
    return {path: each for path, each in lacking if each.fingerprint != _FOLDER and path not in deletable}


def _finish_record(
    root: Path, old: SyncRecord, staged: StagedTree, kept: Mapping[str, FileVersion], added: frozenset[str]
) -> None:
    """Record a finished update. The `kept` files stay in the record, so that their checkout can still change them."""
    regular = frozenset(path for path, version in staged.files.items() if version.is_regular)
    new = SyncRecord(
        staged.version,
        staged.files | dict(islice(kept.items(), MAX_FILES - len(staged.files))),
        initial=regular & old.initial if _has_content(old.files) else regular,
        tracked=frozenset(staged.tracked),
        added=added,
        origins=(old.origins[1], staged.origin),
    )
    _write_record(root, new, staged.folder)
    if not new.files:
        (root / RECORD_NAME).unlink()  # Databases initialize only an empty folder.


def _has_content(files: Mapping[str, FileVersion]) -> bool:
    return any(each.fingerprint != _FOLDER for each in files.values())


def _compare(root: Path, record: SyncRecord, wanted: Mapping[str, FileVersion]) -> tuple[dict[str, FileVersion], str]:
    """Return what is at the paths that are not as wanted, and the first path that a container has written or writes."""
    outdated = {}
    for path, version in wanted.items():
        known = (FileVersion(), version, record.files.get(path, version), *record.pending.get(path, ()))
        max_bytes = max(each.size_bytes for each in known)
        found = FileVersion(_fingerprint(root, path, max_bytes), size_bytes=max_bytes)
        if found.fingerprint == version.fingerprint:
            continue
        is_known = any(each.fingerprint in (found.fingerprint, _ANY) for each in known)
        if not is_known or (found.is_regular and _has_writer(root, path)):
            return {}, path
        outdated[path] = found
    return outdated, ""


def _has_writer(root: Path, path: str) -> bool:
    with open_regular(root, path) as file:
        return not take_lease(file)


def _find_endangered_data(
    root: Path, record: SyncRecord, staged: StagedTree, outdated: Collection[str], *, adds_untracked: bool
) -> str:
    """Return a written file that the update of the `outdated` paths would not touch, but may belong with; else ""."""
    is_empty_in_one = _has_content(record.files) != _has_content(staged.files)
    if is_empty_in_one or (adds_untracked and not (record.initial - record.tracked).issubset(staged.files)):
        # If containers write here, the project's files are probably data that only some checkouts have.
        return next(_written_files(root, record, staged), "")
    # Binary files in one folder depend on each other, as a database and its write-ahead log do.
    places = {
        os.path.dirname(path)
        for path in outdated
        if _is_binary(root, path) or _is_binary(staged.folder, staged.place_of(path).name)
    }
    neighbours = (path for path in _written_files(root, record, staged) if os.path.dirname(path) in places)
    return next((path for path in neighbours if _is_binary(root, path)), "") if places else ""


def _written_files(root: Path, record: SyncRecord, staged: StagedTree) -> Iterator[str]:
    """Yield the files of the volume that are in neither version of the project, other than Python's caches."""
    for folder, below, names in os.walk(root):
        is_too_deep = len(Path(folder).relative_to(root).parts) >= MAX_LEVELS
        below[:] = () if is_too_deep else (each for each in below if each != "__pycache__")
        for path in (os.path.relpath(f"{folder}/{name}", root) for name in names if name != RECORD_NAME):
            known = [files[path] for files in (record.files, staged.files) if path in files]
            if not any(_fingerprint(root, path, each.size_bytes) == each.fingerprint for each in known):
                yield path


def _is_binary(folder: Path, path: str) -> bool:
    with suppress(OSError):
        return "\0" in read_head(folder, path)
    return False


def _apply(root: Path, staged: StagedTree, outdated: Mapping[str, FileVersion], *, in_place: bool) -> str:
    """Remove and replace the `outdated` entries. Stop at one that has changed since, and return its path; else ""."""
    removed = [path for path in reversed([*outdated]) if path not in staged.files]
    for path in (*removed, *filter(staged.files.get, outdated)):
        folder, _, name = path.rpartition("/")
        with pin_inode(root, folder) as parent:
            if path not in staged.files:
                is_done = _remove(parent / name, outdated[path])
            elif in_place and outdated[path].fingerprint != _ABSENT:
                is_done = _overwrite(parent / name, outdated[path], staged.place_of(path))
            else:
                is_done = _replace(parent / name, outdated[path], staged.place_of(path))
        if not is_done:
            return path
    return ""


def _remove(place: Path, expected: FileVersion) -> bool:
    """Remove an entry. Return False, and leave it, if it is no longer as `expected`."""
    if expected.fingerprint in (_ABSENT, _FOLDER):
        with suppress(OSError):  # A folder with data stays.
            place.rmdir()
        return True
    # No lease prevents a rename.  So the entry is moved aside, and deleted only if it is the one that was compared.
    aside = place.with_name(f".corral-kept-{os.urandom(8).hex()}")
    if expected.is_regular:
        with open_regular(place.parent, place.name) as file:
            if not take_lease(file) or _digest(file, expected.size_bytes) != expected.fingerprint:
                return False
            place.rename(aside)
            is_unchanged = os.path.samestat(aside.lstat(), os.fstat(file.fileno())) and take_lease(file)
    else:
        place.rename(aside)
        is_unchanged = _fingerprint(aside.parent, aside.name, 0) == expected.fingerprint
    if is_unchanged or _link_if_absent(aside, place):
        aside.unlink()
    return is_unchanged


def _link_if_absent(source: Path, place: Path) -> bool:
    try:
        os.link(source, place, follow_symlinks=False)
    except FileExistsError:
        return False
    return True


def _replace(place: Path, expected: FileVersion, staged: Path) -> bool:
    """Put a staged entry in place, with the owner of what it replaces, or else of its folder; False on a conflict."""
    owner = place.lstat() if os.path.lexists(place) else place.parent.stat()
    os.lchown(staged, owner.st_uid, owner.st_gid)
    if not _remove(place, expected):
        return False
    if stat.S_ISDIR(staged.lstat().st_mode):
        staged.rename(place)  # A folder can only replace an empty folder.
        return True
    return _link_if_absent(staged, place)


def _overwrite(place: Path, expected: FileVersion, staged: Path) -> bool:
    """Give a file the staged content. Return False, and leave it, if it is open or no longer as `expected`."""
    # A reader prevents the lease too: a shell reads its script piecemeal, and would run a mix of both versions.
    with staged.open("rb") as source, open_regular(place.parent, place.name, "r+b") as file:
        if not take_lease(file) or _digest(file, expected.size_bytes) != expected.fingerprint:
            return False
        file.seek(0)
        shutil.copyfileobj(source, file)
        file.truncate()
    return True


def give_to(root: Path, uid: int, gid: int) -> None:
    """Change the owner of a volume's top folder, and of the project's files in it."""
    for path in (*read_record(root).files, RECORD_NAME, ""):
        with suppress(FileNotFoundError, NotADirectoryError), pin_inode(root, path) as pinned:
            os.chown(pinned, uid, gid)


def let_read(root: Path, uid: int, *, is_private: bool) -> None:
    """Let a user who does not own a volume read the project's private files in it, by their access lists.

    The files of another user are opened only if the whole path `is_private`. Otherwise they are that user's keys, and
    programs refuse a key that others can read.
    """
    files = read_record(root).files
    private = [path for path, version in files.items() if not version.mode & stat.S_IROTH]
    for path in (*private, "") if is_private and files else private:
        # The file may be gone, and some file systems have no access lists.
        with suppress(OSError), pin_inode(root, path) as pinned:
            if is_private or pinned.stat().st_uid == 0:
                _add_reader(pinned, uid)


def _add_reader(path: Path, uid: int) -> None:
    mode = path.stat().st_mode
    entries = {(_OWNER, -1): mode >> 6 & 7, (_GROUP, -1): mode >> 3 & 7, (_OTHERS, -1): mode & 7}
    if _ACL in os.listxattr(path):
        listed = _ACL_ENTRY.iter_unpack(os.getxattr(path, _ACL).removeprefix(_ACL_HEADER))
        entries = {(tag, who): allowed for tag, allowed, who in listed}
    entries[_USER, uid] = reading = 0o4 | mode >> 6 & 0o1
    entries[_MASK, -1] = mode >> 3 & 7 | reading
    packed = (_ACL_ENTRY.pack(tag, allowed, who) for (tag, who), allowed in sorted(entries.items()))
    os.setxattr(path, _ACL, _ACL_HEADER + b"".join(packed))
