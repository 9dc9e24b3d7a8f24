"""A container engine in memory, for tests, simulations and the light demo.

It has the same rules as Docker (names, addresses and published ports are unique on a host), but starts nothing.  Logs
have what the commands of node.engine.memory_shell print.  Tests can request errors by name.

An `external_id` is the engine's id of a container. A build is an image's id and digest.
"""

import hashlib
import itertools
import os
import posixpath
from collections.abc import AsyncIterator, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

import msgspec
import trio

from node.engine.memory_copier import MemoryCopier
from node.engine.memory_images import MemoryImages
from node.engine.memory_shell import Exit, Print, Sleep, Step, run_script
from node.engine.memory_streams import MemoryExec, MemoryLog, MemoryServer, make_stats, read_log
from node.engine.pools.memory import MemoryPool
from node.model import EngineHealth, ImageBuild
from node.model.local_images import is_local
from node.plan.host.spec import UUID_LABEL
from node.ports import (
    BOTH,
    NO_LOGIN,
    USES_LABEL,
    ComposeContainer,
    ContainerNetwork,
    ContainerSpec,
    DataFacts,
    DiskSpace,
    EngineContainer,
    EngineError,
    EngineVersion,
    EngineVolume,
    ExecSpec,
    ForeignWriter,
    Login,
    LogLine,
    NetworkSpec,
    PulledImage,
    SecretFiles,
    StackClient,
    UsageCounters,
    address_taken_message,
)
from node.state.jobs import runs_once
from node.state.volumes.mounts import is_folder, mounts_with_targets
from node.state.volumes.slots import limit_anonymous_volumes, untracked_volume_error

NAME_LABEL = "io.rancher.container.name"
WEB_PORT = 80
"""The port on which each running container answers HTTP requests with its own address."""
EMPTY_IMAGE = "docker:scratch"
"""An image without programs: its containers run, but every exec in them fails."""
PRIVATE_REGISTRY = "private.invalid"
"""A registry that has every image but requires a login.  At all registries the password is the reversed user name."""


def first_digest(text: str) -> str:
    """Return the fake digest of the image named `text`, which applies unless `MemoryEngine.pushed` overrides it."""
    return f"sha256:{hashlib.sha256(text.encode(errors='replace')).hexdigest()}"


def build_with(digest: str) -> ImageBuild:
    """Return a fake image build that has this registry digest, and an id derived from the digest."""
    return ImageBuild(id=first_digest(digest), digest=digest)


@dataclass(frozen=True, slots=True)
class _MemoryContainer:
    spec: ContainerSpec
    seen: EngineContainer
    mounts: Mapping[str, str] = field(default_factory=dict)
    """Its anonymous volumes: path → name."""


@dataclass(slots=True, eq=False)
class MemoryEngine:
    """A fake container engine that implements the Engine port in memory.  With `images` None, every image exists."""

    now_ms: Callable[[], int]
    images: Collection[str] | None = None
    """The names of the images on this host. None means that every image is present and can be pulled."""
    host_login: Login | None = field(default=None, kw_only=True)
    """Stands for root's own `docker login`."""
    pullable: set[str] = field(default_factory=set)
    """The names of the images that can be pulled; ignored if `images` is None."""
    is_up: bool = True
    _inherited_exits: dict[str, int] = field(default_factory=dict)
    pushed: dict[str, str] = field(default_factory=dict)
    """The registry's digest for each tag that was pushed again; other tags have their `first_digest`."""
    builds: dict[str, ImageBuild] = field(default_factory=dict)
    """What was pulled, by each of its names and by its id."""
    space: DiskSpace | None = None
    switches: Path | None = None
    """A folder for fault injection: the files `engine-down` and `engine-full` in it simulate these faults."""
    _pulled_ids: set[str] = field(default_factory=set)
    """The ids of images that were not here before their pull."""
    _held: dict[str, _MemoryContainer] = field(default_factory=dict)
    _numbers: itertools.count[int] = field(default_factory=lambda: itertools.count(1))
    _logs: dict[str, MemoryLog] = field(default_factory=dict)
    _watchers: list[Callable[[], None]] = field(default_factory=list)
    networks: dict[str, NetworkSpec] = field(default_factory=dict)
    secrets: dict[str, SecretFiles] = field(default_factory=dict)
    """The secret files, by the uuid of their container."""
    named_volumes: dict[str, EngineVolume] = field(default_factory=dict)
    """The named volumes, and the anonymous ones that have outlived a container."""
    volumes: dict[str, set[str]] = field(default_factory=dict)
    """The paths of the files written to each volume, by volume name."""
    folders: dict[str, bool] = field(default_factory=dict)
    """The paths that exist on the host, and whether each has any file."""
    inodes: dict[str, int] = field(default_factory=dict)
    """The inodes of the volumes and folders that were inspected. One that is created again gets another."""
    _inode_numbers: itertools.count[int] = field(default_factory=lambda: itertools.count(1))
    compose_containers: list[ComposeContainer] = field(default_factory=list)
    """The foreign containers."""
    second_servers: Sequence[Sequence[str]] = ()
    """The result of `find_second_servers`, since this engine has no processes."""
    pools: dict[str, MemoryPool] = field(default_factory=dict)
    volume_makers: dict[str, str] = field(default_factory=dict)
    """The uuid of the move between hosts that created a volume, by volume name."""
    local_images: MemoryImages = field(init=False)

    def __post_init__(self) -> None:
        self.local_images = MemoryImages(lambda image: any(each.seen.image_id == image for each in self._held.values()))

    async def version(self) -> EngineVersion:
        await self._reach()
        return EngineVersion(version="memory", api="1.41", kernel="", os="in memory", cpus=2, memory_bytes=2**32)

    async def ping(self) -> None:
        await self._reach()

    async def inherited_exits(self) -> Mapping[str, int]:
        await self._reach()
        return self._inherited_exits

    def restart(self) -> None:
        """Simulate a new start of the engine, which inherits all exits so far."""
        exited = (held.seen for held in self._held.values() if held.seen.exit_code == 0)
        self.is_up, self._inherited_exits = True, {each.external_id: each.finished or 0 for each in exited}

    async def find_running(self, external_ids: Collection[str]) -> frozenset[str]:
        await trio.lowlevel.checkpoint()
        running = (each for each, held in self._held.items() if held.seen.status == "running")
        return frozenset(external_ids).intersection(running)

    async def measure(self, external_ids: Sequence[str]) -> Mapping[str, UsageCounters]:
        """Return synthetic counters for a constant load."""
        now, running = self.now_ms(), await self.find_running(external_ids)
        ages = {each: (now - (held.seen.started or now)) / 1000 for each, held in self._held.items() if each in running}
        return {each: UsageCounters(age / 5, 12e6, age * 15e4, age * 4e4, 0, age * 5e4) for each, age in ages.items()}

    async def list_containers(self) -> tuple[EngineContainer, ...]:
        await self._reach()
        return tuple(held.seen for held in self._held.values())

    async def has_image(self, image: str) -> bool:
        await self._reach()
        return self._build_of(image) is not None

    async def find_image(self, image: str, platform: str | None = None) -> ImageBuild | None:
        await self._reach()
        return self._build_of(image)

    def _build_of(self, image: str) -> ImageBuild | None:
        if is_local(image):
            return ImageBuild(id=found.id) if (found := self.local_images.kept.get(image)) else None
        if image in self.builds:
            return self.builds[image]
        if image_id := self.local_images.id_of(image):
            return ImageBuild(id=image_id)
        if self.images is None:
            return build_with(image.partition("@")[2] or first_digest(image))
        return ImageBuild(id=build_with(first_digest(image)).id) if image in self.images else None

    async def verify_origin(self, image: str, login: Login | None = None) -> None:
        """Do nothing: like Docker's classic store, this engine knows where its images came from."""

    async def ask_registry(self, image: str, login: Login | None = None) -> str:
        await self._reach()
        return self._digest_of(image, login)

    def _digest_of(self, image: str, login: Login | None) -> str:
        name, _, digest = image.partition("@")
        login = None if login == NO_LOGIN else login or self.host_login
        if login is None and image.startswith(f"{PRIVATE_REGISTRY}/"):
            raise EngineError("image-missing", f"{image} cannot be pulled: unauthorized: authentication required")
        if login is not None and login.password != login.username[::-1]:
            raise EngineError(
                "image-missing", f"{image} cannot be pulled: unauthorized: incorrect username or password"
            )
        is_pullable = not self.pullable.isdisjoint((image, name, name.removesuffix(":latest")))
        if not (self.images is None or is_pullable or image.startswith(f"{PRIVATE_REGISTRY}/")):
            raise EngineError("image-missing", f"manifest for {image} not found")
        return digest or self.pushed.get(image) or first_digest(image)

    async def pull(self, image: str, login: Login | None = None, platform: str | None = None) -> None:
        await self._reach()
        build, name = build_with(self._digest_of(image, login)), image.partition("@")[0]
        before = self._build_of(image)
        if build.id not in self.builds and (before is None or before.id != build.id):
            self._pulled_ids.add(build.id)
        self.builds |= dict.fromkeys((image, name, build.reference(name), build.id), build)
        if self.images is not None:
            self.images = {*self.images, name}

    async def list_pulled(self) -> tuple[PulledImage, ...]:
        await self._reach()
        return tuple(PulledImage(id=each, names=self._names_of(each)) for each in sorted(self._pulled_ids))

    def _names_of(self, image_id: str) -> tuple[str, ...]:
        return tuple(name for name, build in self.builds.items() if build.id == image_id != name)

    async def remove_pulled(self, image_id: str) -> bool:
        await self._reach()
        if image_id not in self._pulled_ids or any(held.seen.image_id == image_id for held in self._held.values()):
            return False
        if self.images is not None:
            self.images = set(self.images).difference(self._names_of(image_id))
        self.builds = {name: build for name, build in self.builds.items() if build.id != image_id}
        self._pulled_ids.remove(image_id)
        return True

    async def disk_space(self) -> DiskSpace | None:
        await trio.lowlevel.checkpoint()
        return DiskSpace(total_bytes=2**30, free_bytes=0) if self._has_fault("full") else self.space

    def _has_fault(self, fault: str) -> bool:
        return self.switches is not None and (self.switches / f"engine-{fault}").exists()

    async def write_secrets(self, uuid: str, secrets: SecretFiles) -> None:
        self.secrets[uuid] = secrets

    async def drop_secrets(self, besides: Collection[str]) -> None:
        self.secrets = {uuid: files for uuid, files in self.secrets.items() if uuid in besides}

    async def create(self, spec: ContainerSpec) -> str:
        await self._reach()
        image = spec.image or spec.launch.image
        if (build := await self.find_image(image)) is None:
            raise EngineError("image-missing", f"no such image: {image}")
        network = spec.network.removeprefix("container:") if spec.network.startswith("container:") else None
        for other in (*spec.volumes_from, *filter(None, (network,))):
            self._find(other)
        if any(held.spec.name == spec.name for held in self._held.values()):
            raise EngineError("name-taken", f"the container name {spec.name} is already in use by container")
        if spec.replaces is None and (message := untracked_volume_error(spec.launch, spec.anonymous_volumes)):
            raise EngineError("invalid", message)
        external_id = f"{next(self._numbers):064x}"
        mounts = self._mounts_for(spec, external_id)
        seen = EngineContainer(
            external_id=external_id,
            uuid=spec.launch.labels.get(UUID_LABEL, ""),
            given_name=spec.launch.labels.get(NAME_LABEL, ""),
            uses=spec.launch.labels.get(USES_LABEL, ""),
            name=spec.name,
            image_id=build.id,
            drops_net_raw="NET_RAW" in spec.launch.cap_drop,
            status="created",
            exit_code=None,
            started=None,
            finished=None,
            stop_timeout=spec.launch.stop_timeout,
        )
        for name in (each for each in spec.launch.named_volumes if each not in self.named_volumes):
            self.named_volumes[name] = EngineVolume(name, name not in spec.launch.volume_options, 0)
            self.inodes.pop(name, None)
        self._put(external_id, _MemoryContainer(spec, seen, mounts))
        return external_id

    def _mounts_for(self, spec: ContainerSpec, external_id: str) -> dict[str, str]:
        """Make or take over the anonymous volumes of a new container; images declare none."""
        volumes = [each.split(":") for each in spec.launch.data_volumes]
        old = {} if spec.replaces is None else self._find(spec.replaces).mounts
        made_for = f"{spec.launch.labels.get(UUID_LABEL)} {external_id}"
        mounts = {
            path: old.get(path) or hashlib.sha256(f"{made_for} {path}".encode()).hexdigest()
            for path in (posixpath.normpath(parts[0]) for parts in volumes if len(parts) == 1)
        } | spec.anonymous_volumes
        taken = {posixpath.normpath(parts[1]) for parts in volumes if len(parts) > 1}
        mounts = {path: name for path, name in mounts.items() if path not in taken}
        self.volumes |= {name: set() for name in mounts.values() if name not in self.volumes}
        return mounts

    def touch(self, external_id: str, file: str) -> None:
        """Write a file, as a container would; only its volumes and folders keep it."""
        writer = self._find(external_id)
        named = {path: name for name, path, writes in mounts_with_targets(writer.spec.launch.data_volumes) if writes}
        for name in (name for path, name in {**writer.mounts, **named}.items() if file.startswith(f"{path}/")):
            if is_folder(name):
                self.folders[name] = True
            else:
                self.volumes.setdefault(name, set()).add(file)
        for each, held in list(self._held.items()):
            self._put(each, held)

    async def start(self, external_id: str) -> None:
        await self._reach()
        held = self._find(external_id)
        self._check_free(held)
        if held.spec.network.startswith("container:"):
            self._find_running(held.spec.network.removeprefix("container:"))
        seen = msgspec.structs.replace(
            held.seen, status="running", started=self.now_ms(), exit_code=None, was_stopped=False
        )
        if held.spec.launch.secrets:
            if seen.uuid not in self.secrets:
                raise EngineError("invalid", "bind source path does not exist")
            seen = msgspec.structs.replace(seen, secrets_version=self.secrets[seen.uuid].version)
        for name, _, _ in mounts_with_targets(held.spec.launch.data_volumes):
            if is_folder(name) and name not in self.folders:
                self.folders[name] = False
                self.inodes.pop(name, None)
        self._put(external_id, replace(held, seen=seen))
        if (command := held.spec.launch.command) and command[0] == "touch":
            self.touch(external_id, command[-1])
        if (steps := run_script(held.spec.launch.command or ())) is not None:
            await self._run(external_id, steps)

    async def stop(self, external_id: str, timeout: float) -> None:
        await self._reach()
        if (held := self._held.get(external_id)) is not None:
            self.exit(external_id, 0 if timeout else 137, was_stopped=timeout > 0 and runs_once(held.spec.launch))

    async def remove(self, external_id: str) -> None:
        await self._reach()
        if (held := self._held.pop(external_id, None)) is not None:
            in_use = {name for other in self._held.values() for name in other.mounts.values()}
            for name, path in {name: path for path, name in held.mounts.items() if name not in in_use}.items():
                if not self.volumes[name]:
                    del self.volumes[name]
                else:
                    self.named_volumes[name] = EngineVolume(name, True, 0, f"{held.seen.given_name}:{path}")
        if (log := self._logs.pop(external_id, None)) is not None:
            log.wake()
        self._wake()

    async def list_volumes(self) -> tuple[EngineVolume, ...]:
        await self._reach()
        return tuple(msgspec.structs.replace(each, size_bytes=None) for each in self.named_volumes.values())

    async def inspect_data(self, name: str) -> DataFacts | None:
        await self._reach()
        if name not in self.folders and name not in self.named_volumes and name not in self.volumes:
            return None
        has_size = name in self.named_volumes and self.named_volumes[name].size_bytes != 0
        has_files = has_size or bool(self.folders.get(name) or self.volumes.get(name))
        if name not in self.inodes:
            self.inodes[name] = next(self._inode_numbers)
        return DataFacts(inode=self.inodes[name], has_files=has_files, is_written=has_files)

    async def was_written(self, name: str, since: int) -> bool:
        """Files have no times here, so any file counts."""
        found = await self.inspect_data(name)
        return found is None or found.has_files

    async def find_folders(self, paths: Collection[str]) -> Mapping[str, bool]:
        await self._reach()
        return {path: self.folders[path] for path in paths if path in self.folders}

    async def find_empty_volumes(self, names: Collection[str]) -> Collection[str]:
        await self._reach()
        found = (each for each in self.named_volumes.values() if each.name in names and each.size_bytes == 0)
        return {each.name for each in found if not self.volumes.get(each.name)}

    async def list_compose_containers(self) -> Sequence[ComposeContainer]:
        await self._reach()
        return tuple(self.compose_containers)

    async def find_foreign_writer(self, names: Collection[str]) -> ForeignWriter | None:
        running = (each for each in self.compose_containers if each.is_running)
        return next((ForeignWriter(each.name, name) for each in running for name in names if name in each.data), None)

    async def find_second_servers(self) -> Sequence[Sequence[str]]:
        return self.second_servers

    async def measure_volumes(self) -> Mapping[str, int]:
        await self._reach()
        return {name: each.size_bytes or 0 for name, each in self.named_volumes.items()}

    def pool(self, folder: str) -> MemoryPool:
        """Return the pool of this name."""
        return self.pools.setdefault(folder, MemoryPool(self.copier, self._has_fault))

    def copier(self) -> MemoryCopier:
        """Return the copier that transfers volumes between hosts."""
        return MemoryCopier(self.named_volumes, self.volumes, self.volume_makers)

    async def remove_volume(self, name: str) -> None:
        await self._reach()
        if any(name in (*held.spec.launch.named_volumes, *held.mounts.values()) for held in self._held.values()):
            raise EngineError("failed", f"remove {name}: volume is in use")
        self.named_volumes.pop(name, None)
        self.volumes.pop(name, None)
        self.inodes.pop(name, None)

    async def find_network(self, external_id: str) -> ContainerNetwork:
        await self._reach()
        return ContainerNetwork(pid=os.getpid(), resolv_conf=self._find_running(external_id).spec.resolv_conf or "")

    async def ensure_network(self, spec: NetworkSpec) -> None:
        await self._reach()
        self.networks[spec.name] = spec

    async def remove_network(self, name: str) -> None:
        await self._reach()
        self.networks.pop(name, None)

    async def watch(self, wake: Callable[[], None]) -> None:
        self._watchers.append(wake)
        try:
            await trio.sleep_forever()
        finally:
            self._watchers.remove(wake)

    @asynccontextmanager
    async def logs(
        self, external_id: str, *, follow: bool, lines: int | None = None, since: float | None = None
    ) -> AsyncIterator[AsyncIterator[tuple[LogLine, ...]]]:
        await self._reach()
        self._find(external_id)
        log = self._logs.setdefault(external_id, MemoryLog())

        def goes_on() -> bool:
            held = self._held.get(external_id)
            return follow and held is not None and held.seen.status == "running"

        async with aclosing(read_log(log, log.count, log.tail(lines, since), should_follow=goes_on)) as batches:
            yield batches

    @asynccontextmanager
    async def exec(self, external_id: str, spec: ExecSpec) -> AsyncIterator[MemoryExec]:
        await self._reach()
        image = self._find_running(external_id).spec.launch.image_uuid
        session = MemoryExec(spec, partial(self._write, external_id), is_empty=image == EMPTY_IMAGE)
        try:
            yield session
        finally:
            session.close()

    async def exec_detached(self, external_id: str, spec: ExecSpec) -> None:
        await self._reach()
        self._find_running(external_id)

    def attach(self, external_id: str) -> NoReturn:
        raise EngineError("invalid", "containers in memory have no process to attach to")

    def archive(self, external_id: str, path: str, mode: str) -> NoReturn:
        raise EngineError("invalid", "containers in memory have no files")

    @asynccontextmanager
    async def stats(self, external_id: str) -> AsyncIterator[AsyncIterator[Mapping[str, Any]]]:
        await self._reach()
        self._find_running(external_id)
        async with aclosing(make_stats()) as stats:
            yield stats

    @property
    def stacks(self) -> StackClient:
        raise EngineError("failed", "an engine in memory has no Swarm")

    @asynccontextmanager
    async def connect(self) -> AsyncIterator[MemoryServer]:
        """Connect to a fake Docker API, which serves only `/_ping`."""
        await self._reach()
        server = MemoryServer(lambda path: (200, b"OK") if path == "/_ping" else (404, b'{"message":"page not found"}'))
        try:
            yield server
        finally:
            server.close()

    @asynccontextmanager
    async def reach(self, address: str, port: int) -> AsyncIterator[MemoryServer]:
        """Connect to the fake web server of the running container at `address`. Only WEB_PORT is open."""
        await self._reach()
        running = (held for held in self._held.values() if held.seen.status == "running")
        if port != WEB_PORT or not any(held.spec.address == address for held in running):
            raise EngineError("failed", f"nothing answers on port {port} of the container")
        server = MemoryServer(lambda path: (200, f"this is {address}{path}\n".encode()))
        try:
            yield server
        finally:
            server.close()

    def say(self, external_id: str, line: bytes, *, kind: int = 1) -> None:
        """Write a line to a container's log. `kind` is 1 for stdout or 2 for stderr, and is ignored with a terminal."""
        self._write(external_id, kind, line + b"\n")

    def _write(self, external_id: str, kind: int, data: bytes) -> None:
        held = self._find(external_id)
        log = self._logs.setdefault(external_id, MemoryLog())
        log.write(self.now_ms(), BOTH if held.spec.launch.tty else kind, data)

    async def _run(self, external_id: str, steps: Iterator[Step]) -> None:
        """Write what a container's command prints, and end it with the command."""
        for step in steps:
            match step:
                case Print(kind=kind, data=data):
                    self._write(external_id, kind, data)
                    await trio.lowlevel.checkpoint()
                case Sleep():
                    return
                case Exit(code=code):
                    self.exit(external_id, code)

    def load(self, image: str) -> None:
        """Add an image without a pull, as `docker load` does."""
        if self.images is not None:
            self.images = {*self.images, image}
        self._wake()

    def exit(self, external_id: str, code: int, *, was_stopped: bool = False) -> None:
        """End a container; by default as if it had exited by itself."""
        held = self._find(external_id)
        if held.seen.status == "running":
            seen = msgspec.structs.replace(
                held.seen,
                status="exited",
                is_paused=False,
                health="",
                health_output="",
                exit_code=code,
                was_stopped=was_stopped,
                finished=self.now_ms(),
            )
            self._put(external_id, replace(held, seen=seen))
            if external_id in self._logs:
                self._logs[external_id].end(self.now_ms())
                self._logs[external_id].wake()

    def pause(self, external_id: str, *, paused: bool = True) -> None:
        """Pause a running container, or let it go on."""
        held = self._find_running(external_id)
        self._put(external_id, replace(held, seen=msgspec.structs.replace(held.seen, is_paused=paused)))

    def set_health(self, external_id: str, health: EngineHealth, output: str = "") -> None:
        """Set the health of a running container, as the HEALTHCHECK of its image would."""
        held = self._find_running(external_id)
        self._put(
            external_id, replace(held, seen=msgspec.structs.replace(held.seen, health=health, health_output=output))
        )

    def _find_running(self, external_id: str) -> _MemoryContainer:
        held = self._find(external_id)
        if held.seen.status != "running":
            raise EngineError("failed", f"container {external_id[:12]} is not running")
        return held

    def _find(self, external_id: str) -> _MemoryContainer:
        held = self._held.get(external_id)
        if held is None:
            raise EngineError("not-found", f"no such container: {external_id[:12]}")
        return held

    def _check_free(self, wanted: _MemoryContainer) -> None:
        for held in self._held.values():
            if held is wanted or held.seen.status != "running":
                continue
            if wanted.spec.address is not None and held.spec.address == wanted.spec.address:
                raise EngineError("address-taken", address_taken_message(wanted.spec.address, held.spec.name))
            taken = {(port.public, port.protocol) for port in held.spec.ports}
            for port in wanted.spec.ports:
                if (port.public, port.protocol) in taken:
                    raise EngineError("port-taken", f"port is already allocated: {port.public}/{port.protocol}")

    def _put(self, external_id: str, held: _MemoryContainer) -> None:
        if held.mounts and held.seen.status != "created":
            written = {path: name for path, name in held.mounts.items() if self.volumes[name]}
            seen = msgspec.structs.replace(
                held.seen,
                anonymous_volumes=written,
                has_unwritten_volumes=written != held.mounts,
                has_untracked_volumes=limit_anonymous_volumes(dict(held.mounts)) != held.mounts,
            )
            held = replace(held, seen=seen)
        self._held[external_id] = held
        self._wake()

    def _wake(self) -> None:
        for wake in self._watchers:
            wake()

    async def _reach(self) -> None:
        await trio.lowlevel.checkpoint()
        if not self.is_up or self._has_fault("down"):
            raise EngineError("unavailable", "the engine does not answer")
