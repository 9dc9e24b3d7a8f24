"""Stores snapshots of etcd on a host's disk as gzip files, and lets other hosts list and download them.

Every host serves these requests, even without Kubernetes, since a backup may have been restored on any host. `uuid`
identifies a Kubernetes control plane. The keeper is the reconciler that runs Kubernetes on a host.
"""

import gzip
import hashlib
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import suppress
from pathlib import Path

import msgspec
import trio

from node.capabilities.orchestrators.keeper import SNAPSHOT_REQUEST_PREFIX
from node.capabilities.orchestrators.kubernetes import recovery_plan as plan
from node.capabilities.orchestrators.kubernetes.client import JsonClient
from node.model import Host, State
from node.ports import Offload, OrchestratorError
from node.store.files import PRIVATE_MODE, sync_directory, sync_file, write_private

OWN, RESTORED = "snapshots", "restored-snapshots"
"""Directory names for the snapshots that this host has taken (OWN) and those from a backup (RESTORED).

OWN is in the keeper's folder, and RESTORED beside that folder. Each has a subfolder per control plane.
"""
ENDING = ".db.gz"
"""The suffix that follows a snapshot's name in its file name."""
PIECE_BYTES = 512 * 1024
"""Size of the chunks in which a snapshot is sent to another host."""
HASH_BYTES = 32
"""Length of the SHA-256 hash at the end of a snapshot."""
MAX_LINE_BYTES = 4 * 2**20
"""Size limit of one JSON line in etcd's snapshot stream."""
MAX_FILE_BYTES = 4 * 2**30
"""Size limit of a compressed snapshot that is downloaded to restore etcd."""
MAX_BACKUP_BYTES = 128 * 2**20
"""Size limit of all snapshots in one backup, which is built in memory."""
TAKE_TIMEOUT = 55.0
BACKUP_TIMEOUT = 240.0

Ask = Callable[[Host, bytes], Awaitable[bytes]]
"""Sends a request to a host and returns its response; raises OrchestratorError."""


class _SnapshotRequest(msgspec.Struct, frozen=True):
    """A request for a chunk of a snapshot or, without `name`, for the list of names."""

    uuid: str
    name: str = ""
    offset: int = 0


class _Blob(msgspec.Struct):
    blob: bytes = b""


class _Line(msgspec.Struct):
    result: _Blob


class SnapshotWriter:
    """Decodes etcd's snapshot stream into a file; blocking. `check` verifies the SHA-256 that ends the snapshot."""

    def __init__(self, file: gzip.GzipFile) -> None:
        self._file, self._hash, self._line, self._tail = file, hashlib.sha256(), b"", b""

    def feed(self, received: bytes) -> None:
        *lines, self._line = (self._line + received).split(b"\n")
        if len(self._line) > MAX_LINE_BYTES:
            raise OrchestratorError("etcd's answer has a line without an end")
        for line in lines:
            try:
                blob = msgspec.json.decode(line, type=_Line).result.blob
            except msgspec.DecodeError:
                raise OrchestratorError(f"etcd says {line[:200].decode(errors='replace')}") from None
            self._file.write(blob)
            unhashed = self._tail + blob
            self._hash.update(unhashed[:-HASH_BYTES])
            self._tail = unhashed[-HASH_BYTES:]

    def check(self) -> None:
        if self._hash.digest() != self._tail:
            raise OrchestratorError("what etcd has sent does not match its hash")


def names_in(folder: Path) -> list[str]:
    """Return the names, without ENDING, of the snapshots in a control plane's snapshot folder."""
    names = (path.name.removesuffix(ENDING) for path in folder.glob(f"*{ENDING}"))
    return [name for name in names if plan.taken_at(name) is not None]


def folder_of(parent: Path, uuid: str) -> Path:
    """Return a control plane's snapshot folder. The uuid is hashed, since it is untrusted input from another host."""
    return parent / hashlib.sha256(uuid.encode()).hexdigest()[:12]


async def take_snapshot(etcd: JsonClient, folder: Path, name: str, offload: Offload) -> None:
    """Save a snapshot of etcd as `name` in `folder`, and then prune old snapshots.

    Raises OSError, or any error of the client `etcd`.
    """
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    (new := folder / "new").touch(PRIVATE_MODE)
    try:
        with trio.fail_after(TAKE_TIMEOUT), gzip.GzipFile(new, "wb", compresslevel=1) as file:
            writer = SnapshotWriter(file)
            # A read that needs the quorum brings this member up to date.
            await etcd.call("POST", "/v3/kv/range", {"key": "AA=="}, into=msgspec.Raw)
            async with etcd.open("POST", "/v3/maintenance/snapshot", {}) as response:
                while received := await response.receive():
                    await offload(writer.feed, received)
            writer.check()
        await offload(_commit_and_prune, new, name)
    except trio.TooSlowError:
        raise OrchestratorError(f"etcd has not sent it within {TAKE_TIMEOUT:g} s") from None
    finally:
        new.unlink(missing_ok=True)


def _commit_and_prune(new: Path, name: str) -> None:
    sync_file(new)
    new.replace(new.with_name(name + ENDING))
    sync_directory(new.parent)
    for old in plan.surplus_snapshots(names_in(new.parent), name):
        new.with_name(old + ENDING).unlink()


def write_restored(data: Path, snapshots: Mapping[str, tuple[str, bytes]]) -> None:
    """Write the snapshots of a backup below the node's data folder `data`. Blocking.

    `snapshots` maps a control plane's uuid to the name and the content of its snapshot.
    """
    for uuid, (name, content) in snapshots.items():
        folder = folder_of(data / RESTORED, uuid)
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_private(folder / (Path(name).name + ENDING), content)


def handle_snapshot_request(keeper_folder: Path, payload: bytes) -> bytes:
    """List or read local snapshots for a request that begins with SNAPSHOT_REQUEST_PREFIX. Blocking."""
    try:
        request = msgspec.json.decode(payload.removeprefix(SNAPSHOT_REQUEST_PREFIX), type=_SnapshotRequest)
        folders = (folder_of(each, request.uuid) for each in (keeper_folder / OWN, keeper_folder.with_name(RESTORED)))
        paths = {name: folder / (name + ENDING) for folder in folders for name in names_in(folder)}
        if not request.name:
            return msgspec.json.encode(list(paths))
        with paths[request.name].open("rb") as file:
            return os.pread(file.fileno(), PIECE_BYTES, request.offset)
    except msgspec.DecodeError, KeyError, OSError, OverflowError, ValueError:
        raise OrchestratorError("it has no such snapshot, or cannot read it") from None


async def list_snapshots(ask: Ask, holder: Host, uuid: str) -> list[str]:
    """Return the names of a host's snapshots of a control plane; none if it does not respond."""
    with suppress(OrchestratorError, msgspec.DecodeError):
        answer = await ask(holder, SNAPSHOT_REQUEST_PREFIX + msgspec.json.encode(_SnapshotRequest(uuid)))
        return msgspec.json.decode(answer, type=list[str])[:100]
    return []


async def read_snapshot(ask: Ask, holder: Host, uuid: str, name: str, max_bytes: int) -> AsyncIterator[bytes]:
    """Download a snapshot from a host in chunks; raises OrchestratorError, also if it exceeds `max_bytes`."""
    offset = 0
    while piece := await ask(
        holder, SNAPSHOT_REQUEST_PREFIX + msgspec.json.encode(_SnapshotRequest(uuid, name, offset))
    ):
        if (offset := offset + len(piece)) > max_bytes:
            raise OrchestratorError(f"it is larger than the {max_bytes >> 20} MiB that there is room for")
        yield piece


async def gather_snapshots(state: State, ask: Ask) -> tuple[dict[str, tuple[str, bytes]], tuple[str, ...]]:
    """Take and download a snapshot of each control plane, for a backup.

    Returns (name, content) by uuid, and a message for each control plane whose snapshot could not be obtained, unless
    that control plane is still being founded.
    """
    found, missing = dict[str, tuple[str, bytes]](), []
    deadline = trio.current_time() + BACKUP_TIMEOUT
    for plane in state.control_planes.values():
        hosts = (state.hosts.get(each.host_id) for each in plane.hosts if each.step not in ("learning", "gone"))
        room, why = MAX_BACKUP_BYTES - sum(len(each) for _, each in found.values()), "no control host answers"
        with trio.move_on_at(deadline):
            for host in sorted((each for each in hosts if each and not each.removed), key=lambda each: not each.up):
                try:
                    name = (await ask(host, msgspec.json.encode(plan.TakeSnapshot()))).decode(errors="replace")
                    pieces = [piece async for piece in read_snapshot(ask, host, plane.uuid, name, room)]
                    found[plane.uuid] = name, b"".join(pieces)
                    break
                except OrchestratorError as error:
                    why = str(error)[:200] if host.up else why
        if plane.uuid not in found and any(each.step != "founding" for each in plane.hosts):
            missing.append(f"the objects of Kubernetes in {state.environments[plane.environment_id].name} ({why})")
    return found, tuple(missing)
