"""Stores the Python wheel of an upgrade: receives it in chunks from a client or another host, and serves it to others.

A file gets its final name only after its digest is verified. There is one wheel at a time.
"""

from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import trio

from node.installation.offered_wheel import describe_wheel
from node.model import RefusedError, Wheel
from node.peers.file_transfer import PART_REQUEST, PartRequest, file_digest, request_parts, serve_file_part
from node.peers.rpc import BYTES, PeerCaller, PeerClient, Rpc
from node.ports import Offload
from node.state.tables.self_upgrade import DIGEST, MAX_WHEEL_BYTES
from protocol.ids import NodeId
from protocol.messages import Kind

WHEEL_PART = Rpc(Kind.WHEEL, PART_REQUEST, BYTES)
"""The RPC that returns one chunk of the called host's wheel."""


@dataclass(slots=True, eq=False)
class WheelStore:
    """A folder with at most one wheel."""

    folder: Path
    link: PeerClient
    offload: Offload
    _writing: trio.Lock = field(default_factory=trio.Lock)

    def path(self, digest: str) -> Path:
        """Return the path at which the wheel with the SHA-256 `digest` is stored once it has been verified.

        The file need not exist. Raises RefusedError if the digest is malformed.
        """
        if not DIGEST.fullmatch(digest):
            raise RefusedError("InvalidFormat", "a digest is a SHA-256 in 64 hex digits, in lower case", "digest")
        return self.folder / f"{digest}.whl"

    async def add(self, digest: str, offset: int, part: bytes) -> None:
        """Write the chunk `part` of a wheel at `offset`. Offset 0 starts over, and deletes any stored wheel.

        Raises RefusedError if earlier chunks are missing, the wheel is too large, or the disk fails.
        """
        if offset + len(part) > MAX_WHEEL_BYTES:
            raise RefusedError("MaxLimitExceeded", f"a wheel has at most {MAX_WHEEL_BYTES >> 20} MiB", "data")
        try:
            async with self._writing:
                await self.offload(_write, self.path(digest).with_suffix(".part"), offset, part)
        except OSError as error:
            raise RefusedError("Conflict", f"the wheel cannot be saved in {self.folder}: {error.strerror}") from None

    async def complete(self, digest: str) -> Wheel:
        """Verify the received file, move it to `path(digest)` and return its metadata. A bad file is deleted.

        Raises:
            RefusedError: the file is not a Corral wheel with this digest.
        """
        async with self._writing:
            wheel: Wheel = await self.offload(_complete, self.path(digest))
        return wheel

    async def fetch(self, wheel: Wheel, node: NodeId) -> None:
        """Download and verify a wheel from `node`.

        Raises RpcError if the transfer fails, and RefusedError if the data cannot be saved or does not match the
        digest.
        """
        write = partial(self.add, wheel.digest)
        await request_parts(self.link, node, WHEEL_PART, wheel.digest, size=wheel.size, write=write)
        await self.complete(wheel.digest)

    async def answer(self, caller: PeerCaller, request: PartRequest) -> bytes:
        """Return the chunk of the wheel that another host has requested."""
        return await serve_file_part(request, self.path, self.offload)


def _write(path: Path, offset: int, part: bytes) -> None:
    if offset == 0:
        path.parent.mkdir(mode=0o700, exist_ok=True)
        for other in (*path.parent.glob("*.whl"), *path.parent.glob("*.part")):
            other.unlink()
        path.touch()
    if not path.exists() or path.stat().st_size < offset:
        raise RefusedError("Conflict", "the parts before this one are not here: send all parts to one host", "offset")
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(part)


def _complete(path: Path) -> Wheel:
    found = path if path.exists() else path.with_suffix(".part")
    try:
        digest = file_digest(found)
    except OSError:
        raise RefusedError("Conflict", "this host has no wheel with this digest: upload it first", "digest") from None
    if digest != path.stem:
        found.unlink()
        raise RefusedError("Conflict", f"the bytes that have come have another digest: {digest}", "digest")
    if (wheel := describe_wheel(found, digest)) is None:
        found.unlink()
        raise RefusedError("InvalidFormat", "this is no wheel of Corral: `scripts/build wheel` makes one", "data")
    found.replace(path)
    return wheel
