"""Docker, through its low-level Python client, with each call in a worker thread.

Only containers with this cluster's label are listed or changed.  A list needs one call.  The details that it lacks
(exit code, start time) come from an inspection, which is cached until an event says that the container has changed.

An `external_id` is Docker's id of a container, and a `uuid` is Corral's. A build is an image's id and digest.
"""

import hashlib
import logging
import socket
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from functools import partial
from pathlib import Path
from typing import Any
from weakref import WeakValueDictionary

import docker
import docker.errors
import trio
from docker.transport.unixconn import UnixHTTPConnection
from msgspec.structs import replace

from node.engine.anonymous_volumes import AnonymousMount, VolumeContents, anonymous_mounts
from node.engine.cgroups import Cgroups
from node.engine.client import DEFAULT_URL, fetch_version, new_client
from node.engine.creating import create_container
from node.engine.data_facts import DataInspector
from node.engine.data_folders import find_folders, measure_fullest
from node.engine.errors import engine_error
from node.engine.events import follow_events
from node.engine.foreign_containers import find_foreign_writer, list_compose_containers
from node.engine.image_identity import ImageIdentities
from node.engine.image_store import DockerImages
from node.engine.images import fetch_registry_digest, pull_image, verify_origin
from node.engine.inspecting import NAME_LABEL, inspect_container, is_in_state, network_of, parse_created_container
from node.engine.job_stops import JobStops
from node.engine.log_limits import LogLimits
from node.engine.networks import ensure_network, explain_leaked_port, find_address_holder, remove_network
from node.engine.pools.links import adopt_new
from node.engine.processes import find_containers
from node.engine.project_mounts import Inspected, PayloadMissingError, ProjectMounts
from node.engine.pulled import PulledImages
from node.engine.raw import connect_port, connect_raw, get_raw
from node.engine.restarts import RestartDetector
from node.engine.second_servers import SecondServerGuard, find_second_servers
from node.engine.secret_folder import SecretFolder
from node.engine.selinux import label_for_containers
from node.engine.stopping import ContainerStopper
from node.engine.streaming import DockerStreams
from node.engine.volumes import (
    ensure_volumes,
    find_bind_sources,
    find_empty_volumes,
    list_volumes,
    measure_volumes,
    remove_volume,
    unlink_lost_volumes,
)
from node.installation.container import HOST_ROOT
from node.model import ImageBuild
from node.plan.host.spec import CLUSTER_LABEL, UUID_LABEL
from node.ports import (
    ComposeContainer,
    Connection,
    ContainerNetwork,
    ContainerSpec,
    CopyMode,
    DataFacts,
    DiskSpace,
    EngineContainer,
    EngineError,
    EngineVersion,
    EngineVolume,
    ExecSession,
    ExecSpec,
    ForeignWriter,
    Login,
    LogLine,
    NetworkSpec,
    PulledImage,
    SecretFiles,
    StackClient,
    UsageCounters,
)
from node.runtime.error_groups import first_error
from node.store.files import write_private
from node.volume_ports import Pool, VolumeCopier
lazy from node.engine.pools.pool import BtrfsPool
lazy from node.engine.rsync import RsyncCopier
lazy from node.engine.stacks import DockerStacks

CALLS_AT_ONCE = 8
PULLS_AT_ONCE = 3
OOM_BURST_MS = 10_000
"""OOM kills in one container within this time count as one, since each counted kill is a write to the Raft log."""
RECONNECT_AFTER = 1.0
"""Seconds before Docker's event stream is opened again after it has ended."""
VOLUME_POLL_INTERVAL = 1.0
"""Seconds between two scans of unwritten anonymous volumes; longer if scanning takes over 5 % of the time."""
INSPECT_TIMEOUT = 10.0
"""Seconds after which a look into a volume or folder fails."""
OPEN_TIMEOUT = 5.0
"""Seconds to wait for a response on a new connection; systemd accepts connections while it restarts Docker."""


log = logging.getLogger("corral.engine")


def _connect(connection: UnixHTTPConnection) -> None:
    """Replaces the client's own method, whose socket stays open until the next garbage collection if Docker is away."""
    connection.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)  # From here on, the pool closes it.
    connection.sock.settimeout(connection.timeout)
    connection.sock.connect(connection.unix_socket)


UnixHTTPConnection.connect = _connect  # type: ignore[assignment]


class DockerEngine:
    """The StreamingEngine port for a Docker daemon."""

    def __init__(
        self,
        cluster_id: str,
        *,
        resolv_dir: Path,
        secrets_dir: Path | None = None,
        balancers_dir: Path | None = None,
        url: str = DEFAULT_URL,
        host_root: Path = HOST_ROOT,
    ) -> None:
        """Create the engine without contacting Docker.

        `resolv_dir` holds the containers' resolv.conf files; other records are stored in and beside it. `secrets_dir`
        and `balancers_dir` hold secret files and load balancer configurations. `host_root` is where this process sees
        the file system of Docker's host.
        """
        self._cluster_id = cluster_id
        self._resolv_dir = resolv_dir
        self._secrets = SecretFolder((secrets_dir or resolv_dir / "secrets").absolute())
        self._balancers = (balancers_dir or resolv_dir / "balancers").absolute()
        self._host_root = host_root
        self._project_mounts = ProjectMounts(resolv_dir.with_name("project-files").absolute(), self._secrets, host_root)
        self._deliveries = trio.CapacityLimiter(CALLS_AT_ONCE)
        self._contents = VolumeContents(resolv_dir, host_root)
        self._unwritten: dict[str, list[AnonymousMount]] = {}
        """Container → its anonymous volumes without data.  Others may write to those of one that has ended."""
        self._url = url
        self._pulled = PulledImages(resolv_dir.with_name("pulled-images"))
        self._identities = ImageIdentities(resolv_dir.with_name("image-ids"))
        self._restarts = RestartDetector(resolv_dir.with_name("docker-start"), host_root)
        self._job_stops = JobStops(resolv_dir.with_name("job-stops"))
        self._second_servers = SecondServerGuard(self._call, cluster_id, host_root)
        self._log_limits = LogLimits()
        self._folders: tuple[docker.APIClient, list[str]] | None = None
        """The client that has asked for Docker's data folders, and the folders."""
        self._client: docker.APIClient | None = None
        self._calls = trio.CapacityLimiter(CALLS_AT_ONCE)
        self._pulls = trio.CapacityLimiter(PULLS_AT_ONCE)
        self._registry_calls = trio.CapacityLimiter(CALLS_AT_ONCE)
        """For registries: one that hangs must not take the threads of other calls."""
        self._folder_searches = trio.CapacityLimiter(CALLS_AT_ONCE)
        """For searches of folders, which hang on a network file system whose server is away."""
        self._inspector = DataInspector(host_root)
        self._inspections = WeakValueDictionary[str, trio.CapacityLimiter]()
        self._stopper = ContainerStopper(self._call, self._job_stops)
        self._streams = trio.CapacityLimiter(8)
        self._streaming = DockerStreams(url, self._call, (CLUSTER_LABEL, cluster_id))
        self.local_images = DockerImages(url, self._call, self._identities, resolv_dir.with_name("images"), host_root)
        self._cgroups = Cgroups()
        self._oom_killed_at: dict[str, int] = {}
        """The time of the last `oom` event that counted, by container id. Docker sends it with both cgroup versions."""
        self._has_swept = False
        """Whether files of containers that were removed while no daemon ran are gone."""
        self._kept_mtu: tuple[str, int] | None = None
        """The network's MTU and the wanted one, when they last differed."""
        self._cache: dict[str, EngineContainer] = {}
        self._touched: set[str] = set()
        """Containers that changed during the current inspection: its result may be outdated, and is not cached."""

    async def version(self) -> EngineVersion:
        """Return the engine's version, even if it is too old for this client."""
        try:
            return await self._call(_version)
        except EngineError as error:
            if not isinstance(error.__cause__, docker.errors.InvalidVersion):
                raise
        return await trio.to_thread.run_sync(_version_of_old, self._url, limiter=self._calls, abandon_on_cancel=True)

    async def ping(self) -> None:
        """Ping Docker from the event loop, so that a hung engine occupies no thread."""
        async with get_raw(self._url, "/_ping", {}):
            pass

    async def inherited_exits(self) -> Mapping[str, int]:
        """Return the exits with 0 from before Docker's latest start; raise EngineError if it is stopping."""
        await self._check_not_stopping()  # First, because under systemd the next Docker may be the one that answers.
        return await self._call(self._restarts.refresh)

    async def find_running(self, external_ids: Collection[str]) -> frozenset[str]:
        """Return which of these containers have a live process, without calling Docker."""
        return await trio.to_thread.run_sync(find_containers, frozenset(external_ids))

    async def measure(self, external_ids: Sequence[str]) -> Mapping[str, UsageCounters]:
        """Return the CPU, memory, network and disk counters of those given containers that are running."""
        return await trio.to_thread.run_sync(self._cgroups.measure, external_ids)

    async def list_containers(self) -> tuple[EngineContainer, ...]:
        """List this cluster's containers. The first call also deletes the files of containers that are gone."""
        if not self._has_swept:
            # Before the first container is created: its file must not look like one that is left over.
            await self._call(lambda client: _sweep(client, self._cluster_id, self._resolv_dir, self._job_stops))
            self._has_swept = True
        listed, found = await self._call(lambda client: _list(client, self._cluster_id))
        self._cache = {external_id: known for external_id, known in self._cache.items() if external_id in listed}
        stale = [
            external_id
            for external_id, state in listed.items()
            if external_id not in found
            and ((known := self._cache.get(external_id)) is None or not is_in_state(known, state))
        ]
        found = self._cache | found
        if stale:
            self._touched.clear()
            inspected = await self._call(
                lambda client: [
                    inspect_container(client, each, self._secrets, self._contents, self._job_stops) for each in stale
                ]
            )
            for container, unwritten in filter(None, inspected):
                self._unwritten[container.external_id] = unwritten
                found[container.external_id] = container
                if container.external_id not in self._touched:
                    self._cache[container.external_id] = container
        self._unwritten = {each: mounts for each, mounts in self._unwritten.items() if mounts and each in listed}
        self._oom_killed_at = {each: at for each, at in self._oom_killed_at.items() if each in listed}
        containers = (found[external_id] for external_id in listed if external_id in found)
        return tuple(
            replace(
                each,
                image_id=self._identities.cached_id(each.image_id),
                engine_image_id=each.image_id,
                oom_killed_at=self._oom_killed_at.get(each.external_id),
            )
            for each in containers
        )

    async def has_image(self, image: str) -> bool:
        """Return whether the image is on this host."""
        return await self._call(lambda client: self._identities.inspect(client, image)) is not None

    async def find_image(self, image: str, platform: str | None = None) -> ImageBuild | None:
        """Return the build that this host has under a name or an id."""
        return await self._call(lambda client: self._identities.find_build(client, image, platform))

    async def verify_origin(self, image: str, login: Login | None = None) -> None:
        """Confirm that this host's copy of `image` came from its registry, and was not built locally.

        The registry is asked only if the origin is not known yet. Raises EngineError if it cannot confirm the image.
        """
        await self._call(
            lambda client: verify_origin(client, self._identities, self._pulled, image, login),
            limiter=self._registry_calls,
        )

    async def ask_registry(self, image: str, login: Login | None = None) -> str:
        """Return the digest that the registry has for an image."""
        return await self._call(
            lambda client: fetch_registry_digest(client, image, login), limiter=self._registry_calls
        )

    async def pull(self, image: str, login: Login | None = None, platform: str | None = None) -> None:
        """Pull an image, or raise EngineError with the registry's reason, usually with the code `image-missing`."""

        def pull(client: docker.APIClient) -> None:
            with self._pulled.pulling(client, image):
                pull_image(client, self._identities, image, login, platform)

        try:
            await self._call(pull, limiter=self._pulls)
        except EngineError as error:
            # Registries name hosts and digests in their errors, but rarely the image.
            what = (
                "is here, but cannot be pulled again"
                if await self.has_image(image)
                else "is not here and cannot be pulled"
            )
            raise EngineError(error.code, f"{image} {what}: {error}") from error

    async def list_pulled(self) -> tuple[PulledImage, ...]:
        """Return the images that Corral has pulled to this host."""
        return await self._call(self._pulled.find)

    async def remove_pulled(self, image_id: str) -> bool:
        """Remove an image that Corral pulled, unless it is in use; return whether it was removed."""
        return await self._call(lambda client: self._pulled.remove(client, image_id))

    async def disk_space(self) -> DiskSpace | None:
        """Return the space in the fullest of Docker's data folders; None if none of them can be measured."""
        if self._folders is None or self._folders[0] is not self._client:
            # A Docker that has restarted may have other folders.  While it is down, the last ones count.
            with suppress(EngineError):
                self._folders = await self._call(lambda client: (client, find_folders(client.info(), self._host_root)))
        folders = self._folders[1] if self._folders else []
        return await trio.to_thread.run_sync(measure_fullest, folders, self._host_root, abandon_on_cancel=True)

    async def write_secrets(self, uuid: str, secrets: SecretFiles) -> None:
        """Write the secret files that a container mounts."""
        await trio.to_thread.run_sync(self._secrets.write, uuid, secrets)

    async def drop_secrets(self, besides: Collection[str]) -> None:
        """Delete the secret files of all containers whose uuid is not in `besides`."""
        for folder in (self._secrets, self._project_mounts.folders):
            if folder.path.exists():
                await trio.to_thread.run_sync(folder.drop, besides)

    async def create(self, spec: ContainerSpec) -> str:
        """Create a container, and return Docker's id for it."""
        if image := spec.image:
            spec = replace(spec, image=await self._call(lambda client: self._identities.engine_name(client, image)))

        def create(client: docker.APIClient) -> str:
            adopt = partial(adopt_new, client, spec.pooled, self._cluster_id)
            for name in ensure_volumes(client, spec.launch, is_confined=spec.is_confined):
                adopt(name)
            mounted = replace(spec, launch=self._project_mounts.prepare(client, spec.launch))
            return create_container(
                client,
                self._log_limits.apply(client, mounted),
                self._write_resolv_conf(spec),
                self._secrets,
                self._contents,
                self._balancers,
                adopt,
            )

        return await self._call(create)

    async def _deliver_files(self, container: Inspected, restored: Collection[str] = ()) -> None:
        """Update a container's project files. An image that Docker has lost is restored once from its backup."""
        affected: list[str] = []
        try:
            await self._call(
                lambda client: self._project_mounts.deliver(client, container, affected), limiter=self._deliveries
            )
        except PayloadMissingError as error:
            known = {each.reference: each for each in (await self.local_images.find()).images}
            if error.image in restored or error.image not in known:
                raise
            await self.local_images.keep(known[error.image])
            await self._deliver_files(container, (*restored, error.image))
        finally:
            for each in affected:
                self._invalidate(each)

    async def start(self, external_id: str) -> None:
        """Start a container; starting a running one is no error. A second server on a database's data is refused."""
        if self._project_mounts.folders.path.exists():
            for each in await self._call(lambda client: self._project_mounts.find_recipients(client, external_id)):
                await self._deliver_files(each)
        await self._call(self._restarts.refresh)
        try:
            async with self._second_servers.starting(external_id):
                await self._check_not_stopping()
                await self._call(lambda client: client.start(external_id))
        except EngineError as error:
            message = str(error)
            if error.code == "address-taken":
                cause = await self._call(lambda client: find_address_holder(client, external_id))
            elif error.code == "port-taken":
                cause = await self._call(lambda client: explain_leaked_port(client, message))
            else:
                if "/_data" in message:  # The agent has found that it may start without the data of a lost pool.
                    await self._call(lambda client: unlink_lost_volumes(client, external_id))
                raise
            raise EngineError(error.code, cause or message) from error
        self._invalidate(external_id)

    async def stop(self, external_id: str, timeout: float) -> None:
        """Stop a container, and kill it if it still runs after `timeout` seconds. A missing container is no error."""
        await self._stopper.stop(external_id, timeout)
        self._invalidate(external_id)

    async def remove(self, external_id: str) -> None:
        """Remove a container, and its anonymous volumes that hold no data.

        A running container is killed. A missing container is no error.
        """

        def remove(client: docker.APIClient) -> None:
            found = client.inspect_container(external_id)
            client.remove_container(external_id, force=True)
            labels = found["Config"].get("Labels") or {}
            self._contents.remove_unwritten(client, anonymous_mounts(found), labels.get(NAME_LABEL, ""))
            _delete(self._resolv_conf_of(labels))
            self._job_stops.forget(found["Id"])

        try:
            await self._call(remove)
        except EngineError as error:
            if error.code != "not-found":
                raise
        self._invalidate(external_id)

    async def list_volumes(self) -> tuple[EngineVolume, ...]:
        """List all volumes."""
        return await self._call(lambda client: list_volumes(client, self._cluster_id, self._contents.kept()))

    async def inspect_data(self, name: str) -> DataFacts | None:
        """Look into a volume or folder. Each has a thread of its own, so that a hanging one delays no other."""
        limiter = self._inspections.setdefault(name, trio.CapacityLimiter(1))
        with trio.move_on_after(INSPECT_TIMEOUT):
            return await self._call(lambda client: self._inspector.inspect(client, name), limiter=limiter)
        raise EngineError("failed", f"the file system of {name} does not answer: check that disk or network share")

    async def was_written(self, name: str, since: int) -> bool:
        """Look at the times of the files, in the thread of `inspect_data`."""
        limiter = self._inspections.setdefault(name, trio.CapacityLimiter(1))
        return await self._call(lambda client: self._inspector.was_written(client, name, since), limiter=limiter)

    async def find_folders(self, paths: Collection[str]) -> Mapping[str, bool]:
        """Look for paths in the host's file system."""
        return await self._call(lambda client: find_bind_sources(paths, self._inspector), limiter=self._folder_searches)

    async def find_empty_volumes(self, names: Collection[str]) -> Collection[str]:
        """Look into the volumes' folders in the host's file system."""
        return await self._call(lambda client: find_empty_volumes(client, names, self._inspector))

    async def list_compose_containers(self) -> Sequence[ComposeContainer]:
        """List the containers with Docker Compose's labels."""
        return await self._call(list_compose_containers)

    async def find_foreign_writer(self, names: Collection[str]) -> ForeignWriter | None:
        """Compare `names` with the mounts of the running containers."""
        return await self._call(lambda client: find_foreign_writer(client, self._cluster_id, names, self._host_root))

    async def find_second_servers(self) -> Sequence[Sequence[str]]:
        """Compare the working directories of the servers' processes."""
        return await self._call(lambda client: find_second_servers(client, self._cluster_id))

    async def measure_volumes(self) -> Mapping[str, int]:
        """Return the sizes that `docker system df` shows."""
        return await self._call(measure_volumes)

    async def remove_volume(self, name: str) -> None:
        """Remove a volume that no container has."""
        await self._call(lambda client: remove_volume(client, name))
        await self._call(lambda client: self._contents.forget(name))

    def copier(self) -> VolumeCopier:
        """Return the copier that transfers volumes between hosts."""
        return RsyncCopier(self._call, self._cluster_id, self._resolv_dir.with_name("moves"))

    def pool(self, folder: str) -> Pool:
        """Return the pool in a folder of the host."""
        local = RsyncCopier(self._call, self._cluster_id, self._resolv_dir.with_name("pool-moves"))
        return BtrfsPool(folder, self._cluster_id, self._call, self.copier(), local)

    async def find_network(self, external_id: str) -> ContainerNetwork:
        """Return a running container's process and its resolv.conf."""
        return await self._call(lambda client: network_of(client, external_id, self._host_root))

    async def ensure_network(self, spec: NetworkSpec) -> None:
        """Create or replace the overlay's bridge network; a network in use keeps its MTU."""
        mtu = await self._call(lambda client: ensure_network(client, spec, self._cluster_id))
        if mtu != str(spec.mtu) and self._kept_mtu != (mtu, spec.mtu):
            why = "it is replaced once no container is left on it"
            log.warning("the Docker network %s has MTU %s and should have %d: %s", spec.name, mtu, spec.mtu, why)
        self._kept_mtu = (mtu, spec.mtu)

    async def remove_network(self, name: str) -> None:
        """Remove our network, but not another one with the same name."""
        await self._call(lambda client: remove_network(client, name))

    async def watch(self, wake: Callable[[], None]) -> None:
        """Call `wake` at each event of images, networks and our containers, and when the engine starts or stops."""
        while True:
            try:
                await self._call(self._restarts.refresh)  # For containers that run already, or are started by hand.
                await self._pump_events(wake)
            except* EngineError as errors:
                log.debug("no events: %s", first_error(errors))
            except* Exception:
                # Without events, the agent still polls the engine, so the daemon goes on.
                log.exception("watching the engine's events failed")
            # The next engine may be another release, which does not know this client's version of the API.
            self._client = self._log_limits.default = None
            self._cache.clear()
            wake()
            await trio.sleep(RECONNECT_AFTER)

    def logs(
        self, external_id: str, *, follow: bool, lines: int | None = None, since: float | None = None
    ) -> AbstractAsyncContextManager[AsyncIterator[tuple[LogLine, ...]]]:
        """Read a container's log."""
        return self._streaming.logs(external_id, follow=follow, lines=lines, since=since)

    def exec(self, external_id: str, spec: ExecSpec) -> AbstractAsyncContextManager[ExecSession]:
        """Run a command in a container."""
        return self._streaming.exec(external_id, spec)

    async def exec_detached(self, external_id: str, spec: ExecSpec) -> None:
        await self._streaming.exec_detached(external_id, spec)

    def attach(self, external_id: str) -> AbstractAsyncContextManager[ExecSession]:
        return self._streaming.attach(external_id)

    def archive(self, external_id: str, path: str, mode: CopyMode) -> AbstractAsyncContextManager[ExecSession]:
        """Open a session that stats `path` in a container, or reads or writes it as a tar archive."""
        return self._streaming.archive(external_id, path, mode)

    def stats(self, external_id: str) -> AbstractAsyncContextManager[AsyncIterator[Mapping[str, Any]]]:
        """Read a container's stats."""
        return self._streaming.stats(external_id)

    @property
    def stacks(self) -> StackClient:
        """A client for Docker Swarm stacks."""
        return DockerStacks(self._url, self._call)

    def connect(self) -> AbstractAsyncContextManager[Connection]:
        """Connect to Docker's socket."""
        return connect_raw(self._url)

    def reach(self, address: str, port: int) -> AbstractAsyncContextManager[Connection]:
        """Connect to a port of a container."""
        return connect_port(address, port)

    async def _check_not_stopping(self) -> None:
        """Raise EngineError if Docker is about to end.

        It closes its socket before it stops its containers, but goes on to answer on open connections.  A container
        that is started then can keep remains with which it never starts again (Docker 20.10: "mkdir …: file exists").
        """
        try:
            with trio.fail_after(OPEN_TIMEOUT):
                await self.ping()
        except (EngineError, trio.TooSlowError) as error:
            raise EngineError("unavailable", "Docker is stopping, and takes no new connections") from error

    def _invalidate(self, external_id: str) -> None:
        self._cache.pop(external_id, None)
        self._touched.add(external_id)

    async def _pump_events(self, wake: Callable[[], None]) -> None:
        """Pump until one of the streams ends.  There are two, since a filter by label would apply to images, too."""
        ours = {"type": "container", "label": f"{CLUSTER_LABEL}={self._cluster_id}"}

        def on_event(event: dict[str, Any]) -> None:
            if str(event.get("status", "")).startswith("exec_"):
                return  # Each run of a HEALTHCHECK causes three, and changes nothing; its result has its own event.
            if event.get("Action") == "oom":
                external_id, at = str(event["Actor"]["ID"]), int(event["timeNano"]) // 1_000_000
                if abs(at - self._oom_killed_at.get(external_id, 0)) >= OOM_BURST_MS:
                    self._oom_killed_at[external_id] = at
            self._invalidate(str(event.get("id", "")))
            wake()

        def on_other_event(event: dict[str, Any]) -> None:
            # A running container that is connected to a network again may get another MAC address.
            if event.get("Type") == "network":
                self._invalidate(str(event["Actor"]["Attributes"].get("container", "")))
            wake()

        async def pump(filters: dict[str, Any], on_event: Callable[[dict[str, Any]], None]) -> None:
            await follow_events(self._call, filters, on_event, self._streams)
            nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(pump, ours, on_event)
            nursery.start_soon(pump, {"type": ["image", "network"]}, on_other_event)
            nursery.start_soon(lambda: self._notice_writes(wake, in_large=False))
            nursery.start_soon(lambda: self._notice_writes(wake, in_large=True))

    async def _notice_writes(self, wake: Callable[[], None], *, in_large: bool) -> None:
        """Call `wake` at the first write to an anonymous volume: Docker has no event for that.

        Large volumes are polled by a task of their own, so that their long intervals do not apply to the others.
        """

        def is_written(mount: AnonymousMount) -> bool:
            return (mount.name in self._contents.large) == in_large and self._contents.has_data(mount)

        def find_written(unwritten: Mapping[str, list[AnonymousMount]]) -> list[str]:
            return [each for each, mounts in unwritten.items() if any(map(is_written, mounts))]

        while True:
            began = trio.current_time()
            if self._unwritten:
                for each in await trio.to_thread.run_sync(find_written, dict(self._unwritten), abandon_on_cancel=True):
                    self._invalidate(each)
                    wake()
            await trio.sleep(max(VOLUME_POLL_INTERVAL, 20 * (trio.current_time() - began)))

    async def _call[T](
        self, call: Callable[[docker.APIClient], T], *, limiter: trio.CapacityLimiter | None = None
    ) -> T:
        """Run `call` in a thread; if cancelled, do not wait for it, since a pull or a hung engine may take for ever.

        Whatever an abandoned call still creates has our label, so the next start of the daemon finds it.
        """
        return await trio.to_thread.run_sync(
            self._in_thread, call, limiter=limiter or self._calls, abandon_on_cancel=True
        )

    def _in_thread[T](self, call: Callable[[docker.APIClient], T]) -> T:
        try:
            client = self._client
            if client is None:
                client = new_client(self._url)
                client.trust_env = False  # Else each call looks for proxies and for a .netrc.
                self._client = client
            return call(client)
        except EngineError:
            raise
        except Exception as error:
            # The client library also raises other errors, for example for invalid text in a spec, or an answer that it
            # cannot parse.
            raise engine_error(error) from error

    def _write_resolv_conf(self, spec: ContainerSpec) -> Path | None:
        """Write a container's own file: the container may change it, as VPN clients do, and it survives a reboot."""
        if spec.resolv_conf is None:
            return None
        path = self._resolv_conf_of(spec.launch.labels)
        _delete(path)
        self._resolv_dir.mkdir(mode=0o755, parents=True, exist_ok=True)
        label_for_containers(self._resolv_dir)
        write_private(path, spec.resolv_conf.encode())
        path.chmod(0o644)
        return path

    def _resolv_conf_of(self, labels: Mapping[str, str]) -> Path:
        """Return the path of the resolv.conf for a container with these labels; the untrusted uuid is hashed."""
        name = hashlib.sha256(labels.get(UUID_LABEL, "").encode()).hexdigest()[:32]
        return self._resolv_dir / f"{name}.conf"


# The answers are parsed in the thread, too, so that an unexpected format also becomes an EngineError.


def _version(client: docker.APIClient) -> EngineVersion:
    version, info = client.version(), client.info()
    return EngineVersion(
        version=str(version["Version"]),
        api=str(version["ApiVersion"]),
        kernel=str(info.get("KernelVersion", "")),
        os=str(info.get("OperatingSystem", "")),
        cpus=int(info.get("NCPU", 0)),
        memory_bytes=int(info.get("MemTotal", 0)),
        build=str(version.get("GitCommit", "")),
        storage_driver=str(info.get("Driver", "")),
        architecture=str(version.get("Arch", "")),
        has_memory_cgroup=bool(info.get("MemoryLimit", True)),
        has_selinux="name=selinux" in (info.get("SecurityOptions") or ()),
    )


def _version_of_old(url: str) -> EngineVersion:
    """Return the version of an engine that the client library refuses."""
    try:
        response = fetch_version(url)
        version, api = str(response["Version"]), str(response["ApiVersion"])
        return EngineVersion(version=version, api=api, kernel="", os="", cpus=0, memory_bytes=0)
    except Exception as error:
        raise engine_error(error) from error


def _list(client: docker.APIClient, cluster_id: str) -> tuple[dict[str, str], dict[str, EngineContainer]]:
    """Return the state of each container, and the created ones: inspecting those would wait for their start."""
    rows = client.containers(all=True, filters={"label": [f"{CLUSTER_LABEL}={cluster_id}"]})
    listed = {str(row["Id"]): str(row["State"]) for row in rows}
    return listed, {str(row["Id"]): parse_created_container(row) for row in rows if row["State"] == "created"}


def _sweep(client: docker.APIClient, cluster_id: str, resolv_dir: Path, job_stops: JobStops) -> None:
    """Delete the resolv.conf files that no container has mounted, and load the records of stopped jobs."""
    rows = client.containers(all=True, filters={"label": [f"{CLUSTER_LABEL}={cluster_id}"]})
    job_stops.load({str(row["Id"]) for row in rows})
    mounted = {str(mount.get("Source")) for row in rows for mount in row.get("Mounts") or ()}
    for path in resolv_dir.glob("*.conf"):
        if str(path) not in mounted:
            _delete(path)


def _delete(path: Path) -> None:
    """Delete a resolv.conf, or the folder that Docker made for a mount whose file was missing."""
    if path.is_dir():
        path.rmdir()
    else:
        path.unlink(missing_ok=True)
