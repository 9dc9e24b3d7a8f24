"""Stores the archives of an upgrade: receives them in chunks from a client or another host, and serves them to others.

A file gets its final name only after its digest is verified. Only the latest MAX_ARCHIVES files are kept.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import trio

from node.installation.archives import ArchiveManifest, read_manifest
from node.installation.layout import InstallError
from node.model import CorralRelease, RefusedError, ReleaseArchive
from node.peers.file_transfer import PART_REQUEST, PartRequest, file_digest, request_parts, serve_file_part
from node.peers.rpc import BYTES, PeerCaller, PeerClient, Rpc
from node.ports import Offload
from node.state.tables.self_upgrade import DIGEST, MAX_ARCHIVE_BYTES, MAX_ARCHIVES
from protocol.ids import NodeId
from protocol.messages import Kind

ARCHIVE_PART = Rpc(Kind.ARCHIVE, PART_REQUEST, BYTES)
"""The RPC that returns one chunk of the called host's archive."""


@dataclass(slots=True, eq=False)
class UpgradeStore:
    """A folder with the archives of an upgrade."""

    folder: Path
    link: PeerClient
    offload: Offload
    _writing: trio.Lock = field(default_factory=trio.Lock)

    def path(self, digest: str) -> Path:
        """Return the path at which the archive with the SHA-256 `digest` is stored once it has been verified.

        The file need not exist. Raises RefusedError if the digest is malformed.
        """
        if not DIGEST.fullmatch(digest):
            raise RefusedError("InvalidFormat", "a digest is a SHA-256 in 64 hex digits, in lower case", "digest")
        return self.folder / f"{digest}.xz"

    async def add(self, digest: str, offset: int, part: bytes) -> None:
        """Write the chunk `part` of an archive at `offset`. Offset 0 starts over.

        Raises RefusedError if earlier chunks are missing, the archive is too large, or the disk fails.
        """
        if offset + len(part) > MAX_ARCHIVE_BYTES:
            raise RefusedError("MaxLimitExceeded", f"an archive has at most {MAX_ARCHIVE_BYTES >> 20} MiB", "data")
        try:
            async with self._writing:
                await self.offload(_write, self.path(digest).with_suffix(".part"), offset, part)
        except OSError as error:
            raise RefusedError("Conflict", f"the archive cannot be saved in {self.folder}: {error.strerror}") from None

    async def complete(self, digests: Sequence[str]) -> CorralRelease:
        """Verify the received files, move each to its `path`, and return their release. A bad file is deleted.

        Raises RefusedError unless the files have these digests, and are archives of one release of Corral.
        """
        async with self._writing:
            found = [await self.offload(_complete, self.path(digest)) for digest in digests]
        if len({(manifest.version, manifest.feature_level) for manifest, _ in found}) != 1:
            raise RefusedError("InvalidFormat", "the archives are of different releases", "digest")
        manifest, archives = found[0][0], tuple(archive for _, archive in found)
        return CorralRelease(version=manifest.version, feature_level=manifest.feature_level, archives=archives)

    async def fetch(self, archive: ReleaseArchive, node: NodeId) -> None:
        """Download and verify an archive from `node`.

        Raises RpcError if the transfer fails, and RefusedError if the data cannot be saved or does not match the
        digest.
        """
        write = partial(self.add, archive.digest)
        await request_parts(self.link, node, ARCHIVE_PART, archive.digest, size=archive.size, write=write)
        await self.complete([archive.digest])

    async def answer(self, caller: PeerCaller, request: PartRequest) -> bytes:
        """Return the chunk of the archive that another host has requested."""
        return await serve_file_part(request, self.path, self.offload)


def _write(path: Path, offset: int, part: bytes) -> None:
    if offset == 0:
        path.parent.mkdir(mode=0o700, exist_ok=True)
        others = [each for each in path.parent.iterdir() if DIGEST.fullmatch(each.stem)]
        others.sort(key=lambda each: (each.stem == path.stem, -each.stat().st_mtime_ns))
        for rank, other in enumerate(others, start=1):
            if rank >= MAX_ARCHIVES or other.stem == path.stem:
                other.unlink()
        path.touch()
    if not path.exists() or path.stat().st_size < offset:
        raise RefusedError("Conflict", "the parts before this one are not here: send all parts to one host", "offset")
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(part)


def _complete(path: Path) -> tuple[ArchiveManifest, ReleaseArchive]:
    found = path if path.exists() else path.with_suffix(".part")
    try:
        digest = file_digest(found)
    except OSError:
        raise RefusedError("Conflict", "this host has no archive with this digest: upload it first", "digest") from None
    if digest != path.stem:
        found.unlink()
        raise RefusedError("Conflict", f"the bytes that have come have another digest: {digest}", "digest")
    try:
        manifest = read_manifest(found)
    except InstallError:
        found.unlink()
        raise RefusedError("InvalidFormat", "this is no archive of Corral: `scripts/build` makes one", "data") from None
    found.replace(path)
    return manifest, ReleaseArchive(digest=digest, size=path.stat().st_size, architecture=manifest.architecture)
