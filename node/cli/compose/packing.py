"""Packs a file or folder of the project, and uploads content that is too large for a secret as a local image.

Every member of an environment can read its images. So an image has the content encrypted, and the secret has the key.
"""

import hashlib
import io
import json
import os
import subprocess
import tarfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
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
        tracks: Callable[[str], bool] | None = None
        try:
            value, size = _value_of(read_content(root, mount_points))
            if is_deployed and root.is_dir() and not is_deployed(value):
                tracks = (lambda name: True) if self.is_from_git else _tracked_files(root).__contains__
                value, size = _value_of(read_content(root, mount_points, tracks))
            mode = _mode_of(root)
            if size <= MAX_VALUE_BYTES:
                entries = () if mount_points else _plain_entries(root)
                return PackedPath(value, mode, entries=entries, is_empty=_is_empty(root, mount_points))
            return PackedPath(value, mode, self._image(_Layer(root, mount_points, tracks, value, size)))
        except (OSError, ValueError) as error:
            advice = (
                "move it out of the project if the stack does not need it; `up --here` on a host mounts it in place"
            )
            raise RelativeMountError(f"{path} cannot be packed: {error}", advice) from None

    @cached_property
    def _inventory(self) -> ImageInventory:
        return ImageInventory.ask(self.session)

    def _image(self, layer: _Layer) -> str:
        """Return the reference of the image with this layer, and upload it if no host has it."""
        name, digest, size = f"{self.stack}/files", hashlib.sha256(), 0
        for chunk in layer:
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
            out.writelines(layer)
            for path, content in ((f"{image_id}.json", config), ("manifest.json", manifest)):
                out.write(tar_header(path, len(content)) + content + bytes(-len(content) % tarfile.BLOCKSIZE))
            out.write(bytes(2 * tarfile.BLOCKSIZE))

        same = (each for each in self._inventory.images if (each["name"], each["id"]) == (name, f"sha256:{image_id}"))
        if known := next(same, None):
            return str(known["image"])
        if not self.uploads:
            return local_reference(name, image_id, platform["architecture"])
        self.report.info(f"Uploading {layer.root}")
        return add_image(self.session, host_id, "loadimage", {"name": name}, write)


@dataclass(frozen=True, slots=True)
class _Layer:
    """The chunks of an image layer with encrypted content. Each iteration reads the files again."""

    root: Path
    mount_points: Mapping[str, PathKind]
    tracks: Callable[[str], bool] | None
    key: bytes
    size_bytes: int

    def __iter__(self) -> Iterator[bytes]:
        encrypt, digest = content_cipher(self.key), hashlib.sha256()
        yield tar_header(PAYLOAD_NAME, self.size_bytes)
        for chunk in read_content(self.root, self.mount_points, self.tracks):
            digest.update(chunk)
            yield encrypt(chunk)
        if digest.digest() != self.key:
            raise ValueError("it has changed while it was read")
        yield bytes(-self.size_bytes % tarfile.BLOCKSIZE + 2 * tarfile.BLOCKSIZE)


def _value_of(content: Iterator[bytes]) -> tuple[bytes, int]:
    """Return the value of the secret for some content, which is its digest if it is too large, and its size."""
    digest, head, size = hashlib.sha256(), io.BytesIO(), 0
    for chunk in content:
        digest.update(chunk)
        if (size := size + len(chunk)) <= MAX_VALUE_BYTES:
            head.write(chunk)
    return head.getvalue() if size <= MAX_VALUE_BYTES else digest.digest(), size


def _tracked_files(folder: Path) -> set[str]:
    """Return the relative paths of the files in a folder that git tracks; none if git cannot tell."""
    command = ["git", "-c", "core.fsmonitor=", "ls-files", "-z", "--recurse-submodules"]
    with suppress(OSError, subprocess.SubprocessError):
        listed = subprocess.run(command, cwd=folder, capture_output=True, timeout=60, check=True).stdout
        return set(os.fsdecode(listed).split("\0"))
    return set()


def read_content(
    root: Path, mount_points: Mapping[str, PathKind], tracks: Callable[[str], bool] | None = None
) -> Iterator[bytes]:
    """Yield the bytes of a file, or the archive of a folder. Raises OSError and ValueError.

    `tracks` returns whether git tracks a file, given its path in the folder.
    """
    if root.is_file():
        yield from _read(root, root.stat().st_size)
        return
    yield MAGIC
    left = MAX_HEADER_BYTES
    for count, entry in enumerate(_walk(root, root, mount_points), 1):
        is_tracked = tracks is not None and entry.kind != "folder" and tracks(entry.path)
        yield (line := msgspec.structs.replace(entry, is_tracked=is_tracked).to_line())
        if (left := left - len(line)) < 0 or count > MAX_FILES:
            raise ValueError("it has too many files")
        if entry.kind == "link":
            yield os.readlink(bytes(root / entry.path))
        elif entry.size_bytes:
            yield from _read(root / entry.path, entry.size_bytes)


def _read(path: Path, size_bytes: int) -> Iterator[bytes]:
    with path.open("rb") as file:
        yield from iter(lambda: file.read(CHUNK_BYTES), b"")
        if file.tell() != size_bytes:
            raise ValueError(f"{path} has changed while it was read")


def _mode_of(path: Path) -> int:
    """Return permission bits that are equal under the usual umasks. Private and world-writable files stay so."""
    mode = path.stat().st_mode if path.exists() else 0o755
    kept = 0o777 if mode & 0o002 else 0o755 if mode & 0o077 else 0o700
    return kept if mode & 0o100 else kept & 0o666


def _walk(root: Path, folder: Path, mount_points: Mapping[str, PathKind]) -> Iterator[TreeEntry]:
    """Yield the entries below `folder`, parents first, without sockets, pipes and devices."""
    names = {*os.listdir(folder)} - EXCLUDED_NAMES if folder.exists() else set()
    names |= {each.relative_to(folder).parts[0] for each in map(Path, mount_points) if folder in each.parents}
    for path in (folder / each for each in sorted(names)):
        name = path.relative_to(root).as_posix()
        if kind := mount_points.get(str(path)):
            yield TreeEntry(name, "file" if kind == "file" else "folder", 0o755)
        elif path.is_symlink():
            yield TreeEntry(name, "link", 0o777, len(os.readlink(bytes(path))))
        elif path.is_file():
            yield TreeEntry(name, "file", _mode_of(path), path.stat().st_size)
        elif kind_of(str(path)) != "other":
            yield TreeEntry(name, "folder", _mode_of(path))
            yield from _walk(root, path, mount_points)


def _is_empty(root: Path, mount_points: Mapping[str, PathKind]) -> bool:
    own = (each for each in _walk(root, root, mount_points) if str(root / each.path) not in mount_points)
    return root.is_dir() and all(each.kind == "folder" for each in own)


def _plain_entries(root: Path) -> list[ArchiveEntry]:
    """Return a small path in the format of node.model.folder_archives; nothing if that cannot express it."""
    below = [*_walk(root, root, {})] if root.is_dir() else []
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
