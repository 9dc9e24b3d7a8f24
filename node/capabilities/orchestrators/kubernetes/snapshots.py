"""Snapshots of etcd on a host's disk, as gzip files, and how other hosts list and read them.

Any host answers, since the one on which a backup was restored may be in another environment.
"""

import gzip
import hashlib
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import suppress
from pathlib import Path

import msgspec
import trio

from node.capabilities.orchestrators.keeper import ABOUT_SNAPSHOTS
from node.capabilities.orchestrators.kubernetes import recovery_plan as plan
from node.capabilities.orchestrators.kubernetes.client import JsonClient
from node.model import Host, State
from node.ports import Offload, OrchestratorError
from node.store.files import PRIVATE, sync_directory, sync_file, write_private

OWN, RESTORED = "snapshots", "restored-snapshots"
"""In the keeper's folder, and beside it; each has a folder for a control plane."""
ENDING = ".db.gz"
PIECE_BYTES = 512 * 1024
HASH_BYTES = 32
MAX_LINE_BYTES = 4 * 2**20
MAX_FILE_BYTES = 4 * 2**30
MAX_BACKUP_BYTES = 128 * 2**20
"""Of all snapshots in one backup, which is made in memory."""
TAKE_TIMEOUT = 55.0
BACKUP_TIMEOUT = 240.0

Ask = Callable[[Host, bytes], Awaitable[bytes]]


class _Question(msgspec.Struct, frozen=True):
    """Answered with a piece of a file; without a name, with all names."""

    uuid: str
    name: str = ""
    offset: int = 0


class _Blob(msgspec.Struct):
    blob: bytes = b""


class _Line(msgspec.Struct):
    result: _Blob


class SnapshotWriter:
    """Turns the lines of etcd's gateway into a file; blocks.  A snapshot ends with the SHA-256 of all before."""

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
    """Return the snapshots in a control plane's folder."""
    names = (path.name.removesuffix(ENDING) for path in folder.glob(f"*{ENDING}"))
    return [name for name in names if plan.taken_at(name) is not None]


def folder_of(parent: Path, uuid: str) -> Path:
    """A control plane's uuid is some host's word, and so no name for a folder."""
    return parent / hashlib.sha256(uuid.encode()).hexdigest()[:12]


async def take_snapshot(etcd: JsonClient, folder: Path, name: str, offload: Offload) -> None:
    """Add a snapshot to a folder, and then delete those that are too many; raises as `etcd` does, or OSError."""
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    (new := folder / "new").touch(PRIVATE)
    try:
        with trio.fail_after(TAKE_TIMEOUT), gzip.GzipFile(new, "wb", compresslevel=1) as file:
            writer = SnapshotWriter(file)
            # A read that needs the quorum brings this member up to date.
            await etcd.call("POST", "/v3/kv/range", {"key": "AA=="}, into=msgspec.Raw)
            async with etcd.open("POST", "/v3/maintenance/snapshot", {}) as response:
                while received := await response.receive():
                    await offload(writer.feed, received)
            writer.check()
        await offload(_keep, new, name)
    except trio.TooSlowError:
        raise OrchestratorError(f"etcd has not sent it within {TAKE_TIMEOUT:g} s") from None
    finally:
        new.unlink(missing_ok=True)


def _keep(new: Path, name: str) -> None:
    sync_file(new)
    new.replace(new.with_name(name + ENDING))
    sync_directory(new.parent)
    for old in plan.surplus_snapshots(names_in(new.parent), name):
        new.with_name(old + ENDING).unlink()


def write_restored(data: Path, snapshots: Mapping[str, tuple[str, bytes]]) -> None:
    """Put the snapshots of a backup into a data folder; blocks."""
    for uuid, (name, content) in snapshots.items():
        folder = folder_of(data / RESTORED, uuid)
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_private(folder / (Path(name).name + ENDING), content)


def answer_from_disk(keepers: Path, payload: bytes) -> bytes:
    """Answer a question that begins with ABOUT_SNAPSHOTS; `keepers` is the keeper's folder.  Blocks."""
    try:
        asked = msgspec.json.decode(payload.removeprefix(ABOUT_SNAPSHOTS), type=_Question)
        folders = (folder_of(each, asked.uuid) for each in (keepers / OWN, keepers.with_name(RESTORED)))
        paths = {name: folder / (name + ENDING) for folder in folders for name in names_in(folder)}
        if not asked.name:
            return msgspec.json.encode(list(paths))
        with paths[asked.name].open("rb") as file:
            return os.pread(file.fileno(), PIECE_BYTES, asked.offset)
    except (msgspec.DecodeError, KeyError, OSError, OverflowError, ValueError):
        raise OrchestratorError("it has no such snapshot, or cannot read it") from None


async def list_snapshots(ask: Ask, holder: Host, uuid: str) -> list[str]:
    """Return those that a host has of a control plane; none if it does not answer."""
    with suppress(OrchestratorError, msgspec.DecodeError):
        answer = await ask(holder, ABOUT_SNAPSHOTS + msgspec.json.encode(_Question(uuid)))
        return msgspec.json.decode(answer, type=list[str])[:100]
    return []


async def read_snapshot(ask: Ask, holder: Host, uuid: str, name: str, most: int) -> AsyncIterator[bytes]:
    """Yield the pieces of a host's file, of at most `most` bytes; raises OrchestratorError."""
    offset = 0
    while piece := await ask(holder, ABOUT_SNAPSHOTS + msgspec.json.encode(_Question(uuid, name, offset))):
        if (offset := offset + len(piece)) > most:
            raise OrchestratorError(f"it is larger than the {most >> 20} MiB that there is room for")
        yield piece


async def gather_snapshots(state: State, ask: Ask) -> tuple[dict[str, tuple[str, bytes]], tuple[str, ...]]:
    """Return a new snapshot of each control plane for a backup, by its uuid; and in words those that it lacks."""
    found, lacks = dict[str, tuple[str, bytes]](), []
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
            lacks.append(f"the objects of Kubernetes in {state.environments[plane.environment_id].name} ({why})")
    return found, tuple(lacks)
