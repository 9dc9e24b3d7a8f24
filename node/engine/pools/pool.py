"""The Pool port for a Docker daemon and btrfs. node.engine.pools.links has the layout."""

import shutil
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import docker
import docker.errors
import trio

from node.engine.client import DockerCall
from node.engine.pools import btrfs, links
from node.engine.rsync import MOVE_LABEL
from node.engine.volumes import OWNER_LABEL
from node.installation.container import on_host
from node.ports import EngineError
from node.runtime.error_groups import first_error
from node.sizes import render_size
from node.store.files import sync_directory
from node.volume_ports import CopyPass, VolumeCopier

SPACE_POLL_INTERVAL = 0.25
"""Seconds between two looks at the free space while data arrives."""
PRECOPIES = 2
"""Passes that copy volumes into the pool while their containers run. The second leaves little for the last one."""
_ARRIVING = ".arriving"
"""The folder in a generation that has the files of volumes until they are complete."""


@dataclass(frozen=True, slots=True)
class BtrfsPool:
    """One pool of this host."""

    folder: str
    cluster_id: str
    call: DockerCall
    copier: VolumeCopier
    """The one for moves between hosts, which marks the volumes of a move."""
    local_copier: VolumeCopier
    """One with other work folders, for copies within this host."""

    def _stack(self, stack: str) -> Path:
        return links.cluster_folder(self.folder, self.cluster_id) / stack

    def _snapshot(self, stack: str, snapshot: int) -> Path:
        return self._stack(stack) / "snapshots" / str(snapshot)

    def _mark(self, stack: str, snapshot: int) -> Path:
        return self._stack(stack) / f"{snapshot}.whole"

    async def _with_docker[Result](self, work: Callable[[docker.APIClient], Result]) -> Result:
        """Run `work` in a thread. An error about a file is not taken for a broken connection to Docker."""

        def run(client: docker.APIClient) -> Result:
            try:
                return work(client)
            except OSError as error:
                raise EngineError("failed", str(error)) if error.filename else error from None

        result: Result = await self.call(run)
        return result

    async def is_full(self) -> bool:
        """Look at the file system, without a program."""
        if not self.folder.startswith("/"):
            raise EngineError("invalid", f"{self.folder[:80]!a} is no absolute path")
        return await _in_thread(btrfs.is_nearly_full, Path(self.folder))

    async def find_outside(self, stack: str, volumes: Sequence[str]) -> list[str]:
        """Follow the link of each volume."""

        def find(client: docker.APIClient) -> list[str]:
            current = links.current_generation(self._stack(stack))
            folders = {}
            for name in volumes:
                with suppress(docker.errors.NotFound):
                    folders[name] = links.pooled_folder(links.mountpoint(client, name))
            return [name for name, found in folders.items() if not current or found != current / name / links.DATA]

        return await self._with_docker(find)

    async def move_in(
        self, stack: str, kept: Mapping[str, str], stopped: Callable[[], AbstractAsyncContextManager[None]]
    ) -> None:
        """Copy with rsync, as between two hosts. Each volume has either its old or its new files at any instant."""
        generation = await self._with_docker(lambda client: links.ensure_generation(client, self._stack(stack)))
        arriving = generation / _ARRIVING
        folders = {name: arriving / name for name in kept}

        def switch(client: docker.APIClient) -> None:
            for name, old in kept.items():
                folder = links.vacant_folder(generation, name)
                on_host(folders[name]).rename(on_host(folder))
                btrfs.run_blocking("sync", "--file-system", folder)
                links.link_empty(point := self._create(client, old), folder)
                links.swap_files(point, links.mountpoint(client, name))

        try:
            for each in folders.values():
                await _in_thread(partial(on_host(each).mkdir, parents=True, exist_ok=True))
            for _ in range(PRECOPIES):
                await self._copy(stack, folders, is_last=False)
            async with stopped():
                await self._copy(stack, folders, is_last=True)
                with trio.CancelScope(shield=True):  # No container may start halfway.
                    await self._with_docker(switch)
        finally:
            with trio.CancelScope(shield=True):
                await _in_thread(lambda: shutil.rmtree(on_host(arriving), ignore_errors=True))
                await self.local_copier.tidy(besides=())

    async def _copy(self, stack: str, folders: Mapping[str, Path], *, is_last: bool) -> None:
        """Make one pass of rsync, with both of its ends on this host."""
        names, digests = tuple(folders), set[bytes]()
        (there, at_target), (back, at_source) = (trio.open_memory_channel[bytes](4) for _ in range(2))

        async def read() -> None:
            digests.add(
                await self.local_copier.copy(
                    CopyPass(f"{stack}-out", names, True, is_last), at_source.receive, there.send
                )
            )

        async with self._while_there_is_room(), trio.open_nursery() as nursery:
            nursery.start_soon(read)
            job = CopyPass(f"{stack}-in", names, False, is_last, tuple(map(str, folders.values())))
            digests.add(await self.local_copier.copy(job, at_target.receive, back.send))
            await back.send(b"")
        if len(digests) > 1:
            raise EngineError("failed", "the copy in the pool has other files, owners or modes than the original")

    def _create(self, client: docker.APIClient, name: str) -> Path:
        """Create a volume unless it exists, and return its mountpoint."""
        return Path(client.create_volume(name, "local", labels={OWNER_LABEL: self.cluster_id})["Mountpoint"])

    @asynccontextmanager
    async def _while_there_is_room(self) -> AsyncIterator[None]:
        """Fail the block before it fills the pool, in which the databases of other stacks may run."""

        async def watch() -> None:
            while not await self.is_full():
                await trio.sleep(SPACE_POLL_INTERVAL)
            raise EngineError("failed", f"the pool {self.folder} is nearly full")

        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(watch)
                yield
                nursery.cancel_scope.cancel()
        except ExceptionGroup as errors:
            raise first_error(errors) from None

    async def take(self, stack: str, snapshot: int) -> None:
        """Take a snapshot of the current generation."""
        if (generation := await _in_thread(links.current_generation, self._stack(stack))) is None:
            raise EngineError("failed", f"{self._stack(stack)} has no volumes: mount the pool's disk")
        await btrfs.snapshot(generation, self._snapshot(stack, snapshot))
        await _in_thread(lambda: on_host(self._mark(stack, snapshot)).touch())

    async def list_stacks(self) -> Collection[str]:
        """List the folders."""
        return await _in_thread(
            lambda: {each.parents[1].name for each in on_host(self._stack("")).glob("*/snapshots/*")}
        )

    async def list_snapshots(self, stack: str) -> Collection[int]:
        """Read the marks."""
        return await _in_thread(lambda: {int(each.stem) for each in on_host(self._stack(stack)).glob("*.whole")})

    async def send(self, stack: str, snapshot: int, parent: int, send: Callable[[bytes], Awaitable[None]]) -> None:
        """Run `btrfs send`."""
        await btrfs.send(self._snapshot(stack, snapshot), self._snapshot(stack, parent) if parent else None, send)

    async def receive(self, stack: str, snapshot: int, receive: Callable[[], Awaitable[bytes]]) -> None:
        """Run `btrfs receive` in confinement."""
        await self._with_docker(lambda client: links.prepare_stack(client, self._stack(stack)))
        await btrfs.delete(path := self._snapshot(stack, snapshot))
        async with self._while_there_is_room():
            try:
                await btrfs.receive(path.parent, receive)
            except EngineError as error:
                raise EngineError("invalid", str(error)) from None
        if not await _in_thread(lambda: links.entry(path).is_dir(follow_symlinks=False)):
            raise EngineError("invalid", "the data was not that of the snapshot")
        await _in_thread(_write_mark, self._mark(stack, snapshot))

    async def prune(self, stack: str, keep: Collection[int]) -> None:
        """Delete the marks first, so that no snapshot counts as whole while it goes."""
        folder, kept = self._stack(stack), set(map(str, keep))

        def unmark() -> list[Path]:
            for mark in (each for each in on_host(folder).glob("*.whole") if each.stem not in kept):
                mark.unlink()
            found = (each.name for each in on_host(folder / "snapshots").glob("*") if not each.is_symlink())
            return [folder / "snapshots" / name for name in found if name not in kept]

        await btrfs.delete(*await _in_thread(unmark))

    async def promote(self, stack: str, snapshot: int, move: str, kept: Mapping[str, str], *, overwrites: bool) -> None:
        """Make a new generation of a snapshot, and link the volumes to it."""
        generation = self._stack(stack) / f"{links.GENERATION}{move}"
        if is_new := not await _in_thread(lambda: on_host(generation).exists()):
            await btrfs.snapshot(self._snapshot(stack, snapshot), generation, is_writable=True)

        def set_aside(client: docker.APIClient) -> None:
            for name in kept:
                _ensure_folder(generation, name)
            links.make_current(generation)
            for name, old in () if overwrites else kept.items():
                with suppress(docker.errors.NotFound):
                    self._keep_as(client, name, old, move)

        try:
            await self._with_docker(set_aside)
            await self.copier.make_room(move, tuple(kept), overwrites=overwrites)
        except EngineError:
            if is_new:
                await btrfs.delete(generation)
            raise
        await self._with_docker(lambda client: _link_volumes(client, generation, kept))

    def _keep_as(self, client: docker.APIClient, name: str, old: str, move: str) -> None:
        """Rename a volume that `move` has not made."""
        found = client.inspect_volume(name)
        if (found.get("Labels") or {}).get(MOVE_LABEL) == move:
            return
        if found["Driver"] != "local" or found.get("Options"):
            raise EngineError("failed", f"it has a volume {name} with a driver or options: remove that")
        if users := client.containers(all=True, filters={"volume": name}):
            raise EngineError("failed", f"its container {users[0]['Names'][0][1:]} has a volume {name}: remove that")
        point = self._create(client, old)
        if not links.pooled_folder(point) and not any(on_host(point).iterdir()):  # Otherwise this is a second attempt.
            links.swap_files(point, Path(found["Mountpoint"]))
        links.remove_volume(client, name)

    async def copy_out(self, stack: str, snapshot: int, volume: str, into: Path) -> None:
        """Copy with `cp`, which shares the blocks if both folders are in the pool."""
        source = self._snapshot(stack, snapshot) / volume / links.DATA
        if not links.host_path(into).is_relative_to(self.folder):
            await trio.to_thread.run_sync(_check_room, source, into)
        await btrfs.run("cp", "--archive", "--reflink=auto", source, links.host_path(into))


def _check_room(source: Path, into: Path) -> None:
    """Refuse a copy that would leave less than a twentieth of another disk free."""
    size, disk = (
        int(btrfs.run_blocking("du", "--summarize", "--block-size=1", source).split()[0]),
        shutil.disk_usage(into.parent),
    )
    if disk.free < size + min(disk.total // 20, btrfs.MAX_RESERVE_BYTES):
        raise EngineError("failed", f"the snapshot has {render_size(size)}, and the disk only {render_size(disk.free)}")


def _link_volumes(client: docker.APIClient, generation: Path, names: Collection[str]) -> None:
    """Let new volumes lead to their folders in a generation, and delete its other folders."""
    for name in names:
        if links.pooled_folder(point := links.mountpoint(client, name)) is None:
            links.link_empty(point, generation / name / links.DATA)
    for other in (each for each in on_host(generation).iterdir() if each.name not in names):
        shutil.rmtree(other, ignore_errors=True)


def _ensure_folder(generation: Path, name: str) -> None:
    """Give a volume that no container had created an empty folder, and refuse a link, which would lead to the host."""
    for folder in (own := on_host(generation) / name, own / links.DATA):
        with suppress(FileExistsError):
            folder.mkdir(mode=0o755)
        if not folder.is_dir(follow_symlinks=False):
            raise EngineError("failed", f"the copy has no folder for {name}")


def _write_mark(mark: Path) -> None:
    on_host(mark).touch()
    sync_directory(on_host(mark.parent))


async def _in_thread[*Arguments, Result](work: Callable[[*Arguments], Result], *arguments: *Arguments) -> Result:
    try:
        return await trio.to_thread.run_sync(partial(work, *arguments))
    except OSError as error:
        raise EngineError("failed", str(error)) from None


@asynccontextmanager
async def frozen(places: Sequence[Path]) -> AsyncIterator[list[Path]]:
    """Yield the folders of pooled volumes in a writable snapshot of their generation, which ends with the block."""
    generation = links.generation_of(links.host_path(places[0]))
    await btrfs.delete(copy := generation.with_name("backup"))
    await btrfs.snapshot(generation, copy, is_writable=True)
    try:
        yield [on_host(copy) / each.parent.name / links.DATA for each in places]
    finally:
        with trio.CancelScope(shield=True), suppress(EngineError):
            await btrfs.delete(copy)
