"""Backups of local images outside Docker, where `docker system prune` and a change of the image store cannot reach.

A backup is the archive of `docker save`, taken apart: an index `KEY.json`, and each file in `blobs/` as `SHA256-SIZE`,
so that the versions of an image share their layers.  The index is written last, and makes the backup exist.
All methods block, and raise OSError; the caller runs one change at a time.
"""

import hashlib
import os
import shutil
import tarfile
from collections.abc import Generator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import IO

import msgspec

from node.engine.image_identity import find_config
from node.model.local_images import LocalImage
from node.plan.host.disk import is_nearly_full
from node.plan.host.image_archives import BLOCK, tar_header
from node.ports import DiskSpace
from node.store.files import sync_directory, write_private

PIECE_BYTES = 256 * 1024
"""The chunk size in which blobs are read and written."""


class _BackupIndex(msgspec.Struct, frozen=True):
    image: LocalImage
    blobs: dict[str, str] = {}
    """The name of each file's blob, by the file's path in the archive."""
    links: dict[str, str] = {}
    """The target of each symbolic link, by its path in the archive."""


class ImageBackups:
    """A folder with backups of images."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._blobs = folder / "blobs"

    def find(self) -> list[LocalImage]:
        """Return the images that have a backup in which no blob is missing or truncated."""
        return [each.image for each in self._read_indexes() if all(map(self._is_whole, each.blobs.values()))]

    def check_room(self, size_bytes: int) -> None:
        """Raise OSError if so many more bytes would nearly fill the disk."""
        disk = shutil.disk_usage(self._folder if self._folder.exists() else self._folder.parent)
        if is_nearly_full(DiskSpace(total_bytes=disk.total, free_bytes=disk.free - size_bytes), was_full=True):
            raise OSError(f"{self._folder} has too little room: free some, or try `node image prune`")

    def find_blob(self, digest: str) -> str | None:
        """Return the name of the sound blob with this digest, if there is one."""
        names = (each.name for each in self._blobs.glob(f"{digest.removeprefix('sha256:')}-*"))
        return next(filter(self._is_sound, names), None)

    def write(self, image: LocalImage, archive: tarfile.TarFile, omitted: Mapping[str, str] = frozendict()) -> None:
        """Store an image's archive, unless that would nearly fill the disk, which also holds the cluster's state.

        `omitted` has the result of `find_blob` for each path that the archive leaves out.
        Raises OSError if there is too little room, and EngineError if the archive is incomplete.
        """
        self._folder.mkdir(mode=0o700, exist_ok=True)
        self._blobs.mkdir(exist_ok=True)
        index = _BackupIndex(image, dict(omitted))
        try:
            for member in archive:
                if member.issym():
                    index.links[member.name] = member.linkname
                elif member.isreg() and (file := archive.extractfile(member)):
                    index.blobs[member.name] = self._write_blob(file, member.size)
            manifest = (self._blobs / name).read_bytes() if (name := index.blobs.get("manifest.json")) else b""
            find_config(manifest, {*index.blobs, *index.links})
            sync_directory(self._blobs)
            write_private(self._index_path(image), msgspec.json.encode(index))
        finally:
            self._delete_unused_blobs()

    def share(self, image: LocalImage, *, is_checked: bool = False) -> bool:
        """Back an image up with the blobs of a sound backup that has its id; return False if there is none.

        `is_checked` means that such a backup has just been written or shared, so its blobs are not read again.
        """
        for index in (each for each in self._read_indexes() if each.image.id == image.id):
            if all(map(self._is_whole if is_checked else self._is_sound, index.blobs.values())):
                write_private(self._index_path(image), msgspec.json.encode(msgspec.structs.replace(index, image=image)))
                return True
        return False

    def read(self, image: LocalImage) -> Generator[bytes]:
        """Yield an image's archive, in pieces that are never empty."""
        index = msgspec.json.decode(self._index_path(image).read_bytes(), type=_BackupIndex)
        for path, blob in index.blobs.items():
            with (self._blobs / blob).open("rb") as file:
                yield tar_header(path, os.fstat(file.fileno()).st_size)
                while piece := file.read(PIECE_BYTES):
                    yield piece + bytes(-len(piece) % BLOCK)
        yield from (tar_header(path, 0, target) for path, target in index.links.items())
        yield bytes(2 * BLOCK)

    def delete(self, image: LocalImage) -> None:
        """Delete an image's backup, if it has one."""
        self._index_path(image).unlink(missing_ok=True)
        self._delete_unused_blobs()

    def _write_blob(self, source: IO[bytes], size_bytes: int) -> str:
        self.check_room(size_bytes)
        digest, partial = hashlib.sha256(), self._blobs / "partial"
        with partial.open("wb") as file:
            while piece := source.read(PIECE_BYTES):
                digest.update(piece)
                file.write(piece)
            file.flush()
            blob = self._blobs / f"{digest.hexdigest()}-{size_bytes}"
            # An existing blob may have been damaged. Flushing a sound one again would slow the host's other writes.
            if _read_digest(blob) == digest.digest():
                partial.unlink()
            else:
                os.fsync(file.fileno())
                partial.replace(blob)
        return blob.name

    def _is_sound(self, blob: str) -> bool:
        digest = _read_digest(self._blobs / blob)
        return digest is not None and blob.startswith(digest.hex())

    def _is_whole(self, blob: str) -> bool:
        try:
            return blob.endswith(f"-{(self._blobs / blob).stat().st_size}")
        except FileNotFoundError:
            return False

    def _delete_unused_blobs(self) -> None:
        used = {blob for index in self._read_indexes() for blob in index.blobs.values()}
        for path in self._blobs.glob("*"):
            if path.name not in used:
                path.unlink()

    def _read_indexes(self) -> list[_BackupIndex]:
        found = []
        for path in sorted(self._folder.glob("*.json")):
            with suppress(FileNotFoundError, msgspec.DecodeError):  # A damaged backup is written again.
                found.append(msgspec.json.decode(path.read_bytes(), type=_BackupIndex))
        return found

    def _index_path(self, image: LocalImage) -> Path:
        return self._folder / f"{hashlib.sha256(image.reference.encode()).hexdigest()}.json"


def _read_digest(path: Path) -> bytes | None:
    with suppress(OSError), path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").digest()
    return None
