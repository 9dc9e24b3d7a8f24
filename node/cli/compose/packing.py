"""Packs a file or folder of the project, and uploads content that is too large for a secret as a local image.

Every member of an environment can read its images. So an image has the content encrypted, and the secret has the key.
"""

import hashlib
import json
import os
import subprocess
import tarfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from itertools import islice
from pathlib import Path
from stat import S_ISDIR, S_ISLNK, S_ISREG
from typing import IO

import msgspec

from node.cli.compose.report import Report
from node.cli.local_images import ImageInventory, add_image
from node.cli.session import ApiSession
from node.compose.beside import PackedPath, PathKind, RelativeMountError
from node.model.file_trees import MAGIC, MAX_FILES, MAX_HEADER_BYTES, PAYLOAD_NAME, RECORD_NAME, TreeEntry
from node.model.folder_archives import ArchiveEntry, read_archive, write_archive
from node.model.local_images import local_reference
from node.plan.host.image_archives import tar_header
from node.state.secrets import MAX_VALUE_BYTES
lazy from protocol.seal import content_cipher

EXCLUDED_NAMES = frozenset({
    ".git", ".hg", ".svn", ".bzr", ".jj", ".gitignore", ".gitkeep", ".keep", ".DS_Store", "__pycache__", RECORD_NAME,
})  # fmt: skip
"""File and folder names that are not uploaded with their parent folder."""
CHUNK_BYTES = 1 << 20
KEPT_BYTES = 128 << 20
"""Content up to this size stays in memory, so that its files are opened only once."""


def kind_of(path: str) -> PathKind:
    """Return what this machine has at `path`, following links."""
    if not os.path.exists(path):
        return "missing"
    return "file" if os.path.isfile(path) else "folder" if os.path.isdir(path) else "other"


@dataclass
class Packer:
    """Packs the paths of one stack. Without `uploads`, it only computes the names of images."""

    session: ApiSession
    report: Report
    stack: str
    uploads: bool
    is_from_git: bool = False
    """Whether the project is a commit that the cluster has fetched, so that git tracks all its files."""
    host: str = ""
    """The lower-case name of the host on which the stack is kept, if any."""

    def pack(
        self, path: str, mount_points: Mapping[str, PathKind], is_deployed: Callable[[bytes], bool] | None
    ) -> PackedPath:
        """Pack a file or folder, with empty entries at the paths `mount_points`. Raises RelativeMountError.

        `is_deployed` is given for a volume, whose archive marks the files that git tracks. The marks are left out if
        the stack runs the same files without any, as Corral 0.5 has packed them.
        """
        root = Path(path)
        try:
            entries = list_entries(root, mount_points)
            marked = self._marked(root, entries) if is_deployed and root.is_dir() else entries
            content = _PathContent.read(root, marked)
            if is_deployed and marked != entries and not is_deployed(content.value):
                unmarked = _PathContent.read(root, entries)
                content = unmarked if is_deployed(unmarked.value) else content
            mode = _mode_of(root.stat().st_mode if root.exists() else 0o755)
            if content.size_bytes <= MAX_VALUE_BYTES:
                plain = () if mount_points else _plain_entries(root, entries)
                own = (each for each in entries if str(root / each.path) not in mount_points)
                is_empty = root.is_dir() and all(each.kind == "folder" for each in own)
                return PackedPath(content.value, mode, entries=plain, is_empty=is_empty)
            return PackedPath(content.value, mode, self._image(content))
        except (OSError, ValueError) as error:
            advice = (
                "move it out of the project if the stack does not need it; `up --here` on a host mounts it in place"
            )
            raise RelativeMountError(f"{path} cannot be packed: {error}", advice) from None

    def _marked(self, root: Path, entries: list[TreeEntry]) -> list[TreeEntry]:
        """Return the entries of a folder with a mark on the files that git tracks."""
        tracked = {each.path for each in entries} if self.is_from_git else _tracked_files(root)
        return [
            msgspec.structs.replace(each, is_tracked=True) if each.kind != "folder" and each.path in tracked else each
            for each in entries
        ]

    @cached_property
    def _inventory(self) -> ImageInventory:
        return ImageInventory.ask(self.session)

    def _image(self, content: _PathContent) -> str:
        """Return the reference of the image with this content, and upload it if no host has it."""
        name, digest, size = f"{self.stack}/files", hashlib.sha256(), 0
        for chunk in content.layer():
            digest.update(chunk)
            size += len(chunk)
        kinds = self._inventory.architectures.items()
        pinned = next((kind for key, kind in kinds if self._inventory.host_name(key).lower() == self.host), None)
        host_id = self._inventory.pick_host(name, pinned)
        rootfs = {"type": "layers", "diff_ids": [f"sha256:{digest.hexdigest()}"]}
        platform = {"architecture": self._inventory.architectures[host_id], "os": "linux"}
        config = json.dumps({**platform, "config": {}, "rootfs": rootfs}).encode()
        image_id, layer_path = hashlib.sha256(config).hexdigest(), f"{digest.hexdigest()}/layer.tar"
        manifest = json.dumps([{"Config": f"{image_id}.json", "Layers": [layer_path]}]).encode()

        def write(out: IO[bytes]) -> None:
            out.write(tar_header(layer_path, size))
            out.writelines(content.layer())
            for path, data in ((f"{image_id}.json", config), ("manifest.json", manifest)):
                out.write(tar_header(path, len(data)) + data + bytes(-len(data) % tarfile.BLOCKSIZE))
            out.write(bytes(2 * tarfile.BLOCKSIZE))

        same = (each for each in self._inventory.images if (each["name"], each["id"]) == (name, f"sha256:{image_id}"))
        if known := next(same, None):
            return str(known["image"])
        if not self.uploads:
            return local_reference(name, image_id, platform["architecture"])
        self.report.info(f"Uploading {content.root}")
        return add_image(self.session, host_id, "loadimage", {"name": name}, write)


@dataclass(frozen=True, slots=True)
class _PathContent:
    """A file, or the archive of a folder with these entries."""

    root: Path
    entries: Sequence[TreeEntry]
    value: bytes
    """The value of its secret: the content itself, or its digest if that is too large."""
    size_bytes: int
    kept: Sequence[bytes] | None
    """Its chunks; None if it is larger than KEPT_BYTES."""

    @classmethod
    def read(cls, root: Path, entries: Sequence[TreeEntry]) -> _PathContent:
        digest, chunks, size = hashlib.sha256(), list[bytes](), 0
        for chunk in read_content(root, entries):
            digest.update(chunk)
            if (size := size + len(chunk)) <= KEPT_BYTES:
                chunks.append(chunk)
        value = b"".join(chunks) if size <= MAX_VALUE_BYTES else digest.digest()
        return cls(root, entries, value, size, chunks if size <= KEPT_BYTES else None)

    def layer(self) -> Iterator[bytes]:
        """Yield the chunks of an image layer with the content, encrypted with `value`."""
        encrypt = content_cipher(self.value)
        yield tar_header(PAYLOAD_NAME, self.size_bytes)
        yield from map(encrypt, self.kept or self._read_again())
        yield bytes(-self.size_bytes % tarfile.BLOCKSIZE + 2 * tarfile.BLOCKSIZE)

    def _read_again(self) -> Iterator[bytes]:
        digest = hashlib.sha256()
        for chunk in read_content(self.root, self.entries):
            digest.update(chunk)
            yield chunk
        if digest.digest() != self.value:
            raise ValueError("it has changed while it was read")


def _tracked_files(folder: Path) -> set[str]:
    """Return the relative paths of the files in a folder that git tracks; none if git cannot tell."""
    command = ["git", "-c", "core.fsmonitor=", "ls-files", "-z", "--recurse-submodules"]
    with suppress(OSError, subprocess.SubprocessError):
        listed = subprocess.run(command, cwd=folder, capture_output=True, timeout=60, check=True).stdout
        return set(os.fsdecode(listed).split("\0"))
    return set()


def read_content(root: Path, entries: Sequence[TreeEntry]) -> Iterator[bytes]:
    """Yield the bytes of a file, or the archive of a folder with these entries. Raises OSError and ValueError."""
    if root.is_file():
        yield from _read(str(root), root.stat().st_size)
        return
    yield MAGIC
    left, above = MAX_HEADER_BYTES, os.path.join(root, "")
    for entry in entries:
        yield (line := entry.to_line())
        if (left := left - len(line)) < 0:
            raise ValueError(f"the paths of its files are longer than {MAX_HEADER_BYTES >> 20} MiB together")
        if entry.kind == "link":
            yield os.readlink(os.fsencode(above + entry.path))
        elif entry.size_bytes:
            yield from _read(above + entry.path, entry.size_bytes)


def _read(path: str, size_bytes: int) -> Iterator[bytes]:
    with open(path, "rb", buffering=0) as file:
        yield from iter(lambda: file.read(min(size_bytes + 1, CHUNK_BYTES)), b"")
        if file.tell() != size_bytes:
            raise ValueError(f"{path} has changed while it was read")


def _mode_of(mode: int) -> int:
    """Return permission bits that are equal under the usual umasks. Private and world-writable files stay so."""
    kept = 0o777 if mode & 0o002 else 0o755 if mode & 0o077 else 0o700
    return kept if mode & 0o100 else kept & 0o666


def list_entries(root: Path, mount_points: Mapping[str, PathKind]) -> list[TreeEntry]:
    """Return the entries below a folder, parents first, without sockets, pipes and devices; none for a file.

    Raises OSError, and ValueError if there are too many.
    """
    entries = [] if root.is_file() else list(islice(_walk(str(root), "", mount_points), MAX_FILES + 1))
    if len(entries) > MAX_FILES:
        raise ValueError(f"it has more than {MAX_FILES:,} files and folders")
    return entries


def _walk(folder: str, prefix: str, mount_points: Mapping[str, PathKind]) -> Iterator[TreeEntry]:
    names = {*os.listdir(folder)} - EXCLUDED_NAMES if os.path.exists(folder) else set()
    above = os.path.join(folder, "")
    needed = {each.removeprefix(above).partition("/")[0] for each in mount_points if each.startswith(above)}
    for each in sorted(names | needed):
        path, name = above + each, prefix + each
        if kind := mount_points.get(path):
            yield TreeEntry(name, "file" if kind == "file" else "folder", 0o755)
            continue
        found = os.lstat(path) if each in names or os.path.lexists(path) else None
        if found is None or S_ISDIR(found.st_mode):
            yield TreeEntry(name, "folder", _mode_of(found.st_mode) if found else 0o755)
            yield from _walk(path, f"{name}/", mount_points)
        elif S_ISLNK(found.st_mode):
            yield TreeEntry(name, "link", 0o777, len(os.readlink(os.fsencode(path))))
        elif S_ISREG(found.st_mode):
            yield TreeEntry(name, "file", _mode_of(found.st_mode), found.st_size)


def _plain_entries(root: Path, below: Sequence[TreeEntry]) -> list[ArchiveEntry]:
    """Return a small path in the format of node.model.folder_archives; nothing if that cannot express it."""
    if any(each.kind == "link" for each in below):
        return []
    entries = []
    for name in ("", *(each.path for each in below)):
        found, content = (root / name).stat(), (root / name).read_bytes() if (root / name).is_file() else None
        uid, gid = (0, 0) if found.st_mode & 0o004 else (found.st_uid, found.st_gid)
        entries.append(ArchiveEntry(name, found.st_mode & 0o755, uid, gid, content))
    with suppress(ValueError):
        if len(archive := write_archive(entries)) <= MAX_VALUE_BYTES:
            return read_archive(archive)
    return []
