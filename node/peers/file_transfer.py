"""Copies a file from another host in parts.  A request is an offset of 8 bytes and the file's name."""

import hashlib
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import NamedTuple

from node.model import RefusedError
from node.peers.rpc import Codec, PeerClient, Rpc
from node.ports import Offload
from protocol.errors import DecodeError
from protocol.ids import Index, NodeId
from protocol.messages import decode_index, encode_index

PART_BYTES = 128 * 1024
"""Maximum file content in one reply. It is small because Raft heartbeats share the connection."""
_MAX_OFFSET = 1 << 40


class PartRequest(NamedTuple):
    """A request for up to PART_BYTES of a file."""

    offset: int
    name: str


PART_REQUEST: Codec[PartRequest] = Codec(
    lambda request: encode_index(Index(request.offset)) + request.name.encode(),
    lambda payload: PartRequest(min(decode_index(payload[:8]), _MAX_OFFSET), payload[8:].decode("latin-1")),
)


async def request_parts(
    link: PeerClient,
    node: NodeId,
    rpc: Rpc[PartRequest, bytes],
    name: str,
    *,
    size: int,
    write: Callable[[int, bytes], Awaitable[None]],
) -> None:
    """Download the file `name` of `size` bytes from `node`, calling `write(offset, part)` for each part.

    Stops early, without an error, if the node returns an empty part, so the caller must verify the file's digest.
    Raises RpcError if a request fails.
    """
    for offset in range(0, size, PART_BYTES):
        await write(offset, part := await rpc.call(link, node, PartRequest(offset, name)))
        if not part:
            return


async def serve_file_part(
    request: PartRequest, path_of: Callable[[str], Path], offload: Offload, *, missing_ok: bool = False
) -> bytes:
    """Return the requested part of a file; `path_of` raises RefusedError for a name that it does not serve.

    With `missing_ok`, a missing file yields no bytes instead of an error.  Use it where hosts query several peers for a
    file, because each error is logged as a warning.

    `path_of` maps the requested name to a local path, and `offload` runs the read in a thread. Raises DecodeError if
    the name is refused or the file cannot be read.
    """
    try:
        part: bytes = await offload(_read, path_of(request.name), request.offset)
    except (OSError, RefusedError) as error:
        if missing_ok and isinstance(error, FileNotFoundError):
            return b""
        raise DecodeError("this host does not have that file") from None
    return part


def file_digest(path: Path) -> str:
    """Return the SHA-256 of a file; it blocks."""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def _read(path: Path, offset: int) -> bytes:
    with path.open("rb") as file:
        file.seek(offset)
        return file.read(PART_BYTES)
