"""The ports (as in ports and adapters) between pure code and I/O: the container engine.

They are Protocols, defined here with the records that they exchange. Each has an in-memory implementation, and one
contract test that runs on both. The others are in node.replica_ports and node.volume_ports.

`external_id` is Docker's id of a container, and `uuid` Corral's. A *launch config* is the user's container settings. A
*build* is the exact image (id or digest) that a tag stands for. A *move* migrates volumes to another host.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple, Protocol

import msgspec

from node.model import EngineHealth, ImageBuild, LaunchConfig, PortBinding, SecretMount
from node.model.file_trees import FileNotice
from node.model.local_images import BuildOptions, HostImages, LocalImage, Secrets
from node.volume_ports import Pool, VolumeCopier

USES_LABEL = "io.corral.uses"
"""Label with the engine ids of the containers whose volumes or network a container uses."""

Offload = Callable[..., Awaitable[Any]]
"""Runs a function outside the event loop, as `trio.to_thread.run_sync` does."""


class EngineVersion(msgspec.Struct, frozen=True, kw_only=True):
    """Facts about the container engine and its host."""

    version: str
    api: str
    """The version of the Docker API."""
    kernel: str
    os: str
    cpus: int
    memory_bytes: int
    build: str = ""
    """The commit that it was built from."""
    storage_driver: str = ""
    architecture: str = ""
    """The CPU architecture as Docker names it, such as `amd64`."""
    has_memory_cgroup: bool = True
    has_selinux: bool = False
    """Whether the engine confines containers with SELinux."""


class DiskSpace(msgspec.Struct, frozen=True, kw_only=True):
    """Size and free space of the file system on which the engine stores images, containers and volumes."""

    total_bytes: int
    free_bytes: int


class UsageCounters(NamedTuple):
    """Resource usage of a host or container. All fields but `memory` are totals since its start.

    `received` and `sent` are network bytes; `read` and `written` are disk bytes.
    """

    processors: float = 0
    """CPU time in seconds."""
    memory: float = 0
    """Current memory use in bytes, without reclaimable page cache."""
    received: float = 0
    sent: float = 0
    read: float = 0
    written: float = 0


class PulledImage(msgspec.Struct, frozen=True, kw_only=True):
    """An image that came to this host by a pull of ours."""

    id: str
    names: tuple[str, ...]
    """The image's current references, each with a tag or a digest."""


class NetworkSpec(msgspec.Struct, frozen=True, kw_only=True):
    """This host's bridge network."""

    name: str
    bridge: str
    subnet: str
    gateway: str
    mtu: int
    addresses: Mapping[str, str] = {}
    """The addresses of the containers that belong on it, by the engine's id of each container."""


class ContainerSpec(msgspec.Struct, frozen=True, kw_only=True):
    """A container to create, with all details decided."""

    name: str
    """The container's name in Docker, `r-<name>`."""
    launch: LaunchConfig
    """The user's launch config, with the cluster's labels and without the settings that the cluster handles itself."""
    image: str | None = None
    """The digest or id to create it from, in place of the image of `launch`."""
    network: str = "bridge"
    """`bridge`, `host`, `none`, the name of the overlay's network, or `container:` and the engine's id of another."""
    volumes_from: tuple[str, ...] = ()
    """The engine's ids of containers whose volumes it has as well."""
    replaces: str | None = None
    """The engine's id of a container whose anonymous volumes it takes over."""
    anonymous_volumes: dict[str, str] = {}
    """Further anonymous volumes to take over, whatever the image declares: path in the container → name."""
    address: str | None = None
    ports: tuple[PortBinding, ...] = ()
    """The ports of `launch`, with their public ports decided."""
    resolv_conf: str | None = None
    """The contents of the container's own /etc/resolv.conf; None keeps Docker's."""
    ignores_health: bool = False
    """Whether the engine leaves out the HEALTHCHECK of the image."""
    is_confined: bool = False
    """Whether to refuse volumes whose driver or options `launch` does not declare, as they could expose the host."""
    is_balancer: bool = False
    """Whether the container is a load balancer, and mounts the folders prepared by node.capabilities.balancers."""
    pooled: tuple[str, str] | None = None
    """The folder of a pool and the uuid of a stack, if new volumes belong into that stack's subvolume."""


@dataclass(frozen=True, slots=True)
class Login:
    """The account with which an image is pulled."""

    username: str
    password: str = field(repr=False)


NO_LOGIN = Login("", "")
"""Asks a registry anonymously. With None for a login, the engine would use root's own `docker login` on the host."""


@dataclass(frozen=True, slots=True)
class SecretFiles:
    """The secrets of one container, in the order of its launch config."""

    files: tuple[tuple[SecretMount, bytes], ...] = field(repr=False)
    version: int
    """A number that rises whenever one of the secrets gets a new value."""


class EngineContainer(msgspec.Struct, frozen=True, kw_only=True):
    """A container with this cluster's label, as the engine lists it."""

    external_id: str
    uuid: str
    """The label io.rancher.container.uuid."""
    name: str
    """The container's name in the engine."""
    given_name: str = ""
    """The label io.rancher.container.name, from which `name` was derived."""
    uses: str = ""
    """The label USES_LABEL."""
    image_id: str = ""
    engine_image_id: str = ""
    """The image's id in the engine's own store, which can differ from `image_id`. Corral 0.4 pinned builds by it."""
    command: str = ""
    """The effective command line, with the image's defaults and without single quotes; empty if unknown."""
    drops_net_raw: bool = False
    """Whether the container was created with NET_RAW among its dropped capabilities."""
    status: Literal["created", "running", "exited"]
    address: str | None = None
    """The container's address on Docker's default bridge, while it runs there."""
    overlay_mac: str = ""
    """The MAC address that Docker has given the container on the overlay's bridge, while it is connected there."""
    is_paused: bool = False
    """Whether the container is paused. Its `status` is still `running` then."""
    health: EngineHealth = ""
    is_health_inferred: bool = False
    """Whether `health` is read from the last probes, as after a pause.  It can then change without an engine event."""
    health_output: str = ""
    """What the last check has written, if the container is unhealthy."""
    exit_code: int | None
    """None unless it has exited. The agent also clears it for an interrupted job (node.plan.host.interrupted)."""
    started: int | None
    """The latest start, in milliseconds since the epoch."""
    finished: int | None
    out_of_memory: bool = False
    """Whether the kernel has ended it because it used too much memory."""
    oom_killed_at: int | None = None
    """When the kernel last killed any of its processes for lack of memory; None if this daemon has seen no kill."""
    was_stopped: bool = False
    """Whether `Engine.stop` signalled this run, which has ended. Known only for run-once containers, but durably."""
    secrets_version: int = 0
    """The version of the container's SecretFiles; 0 if it has none, as after a reboot."""
    stop_timeout: int | None = None
    """The launch config's stop timeout in seconds, known once the container has started.

    It is read from the engine, so it applies even if the cluster has forgotten the container.
    """
    anonymous_volumes: dict[str, str] = {}
    """Anonymous volumes that hold or may hold data: path in the container → name.  Known once it has started."""
    has_unwritten_volumes: bool = False
    """Whether the container has further anonymous volumes, which hold no data.  Known once it has started."""
    has_untracked_volumes: bool = False
    """Whether the state has no room for one of its own anonymous volumes. Only Corral 0.4 created such containers."""
    file_notices: dict[FileNotice, str] = {}
    """Which mounts lack the container's version of the project's files, and why."""
    host_volume: str = ""
    """The name of a mounted volume that has options or a driver other than `local`, and so could expose the host.

    Empty if there is none, or if the container has not started yet.
    """


class EngineVolume(msgspec.Struct, frozen=True, array_like=True):
    """A volume on a host's disk."""

    name: str
    is_own: bool
    """Whether this cluster created it as a plain named volume, without a driver or options."""
    size_bytes: int | None = None
    """None until it is measured."""
    left_by: str = ""
    """For an anonymous volume, its last container and mount path, such as `shop_db_1:/data`."""


class DataFacts(msgspec.Struct, frozen=True, kw_only=True):
    """What a host sees in a volume or folder. Empty folders and `lost+found` are no files."""

    inode: int
    """That of its folder; 0 if the host cannot look into it, as into a volume of a plugin or a network file system."""
    has_files: bool
    """True also if that cannot be told."""
    is_written: bool | None
    """Whether it has other files than a project has delivered to it; None if that cannot be told now."""
    is_file: bool = False


class ComposeContainer(msgspec.Struct, frozen=True, kw_only=True):
    """A container that Docker Compose has created."""

    name: str
    project: str
    service: str
    is_running: bool
    data: dict[str, str]
    """The volumes and folders that the container may write to, each with its path in the container."""


class ForeignWriter(msgspec.Struct, frozen=True):
    """A running container that the cluster has not created, and that writes to data of the cluster."""

    container: str
    data: str
    """The volume or folder, by the cluster's name for it."""


class ContainerNetwork(msgspec.Struct, frozen=True, kw_only=True):
    """The network namespace and resolver configuration of a running container."""

    pid: int
    """A process in its network namespace."""
    resolv_conf: str


EngineErrorCode = Literal[
    "unavailable",
    "image-missing",
    "other-platform",
    "outdated",
    "name-taken",
    "port-taken",
    "address-taken",
    "not-found",
    "invalid",
    "spoiled",
    "no-program",
    "missing-data",
    "failed",
]
"""The kind of an EngineError, by which callers decide how to react.

- `unavailable`: the engine does not answer, or the connection to it broke.
- `image-missing`: the image is not on this host, or could not be pulled.
- `other-platform`: the image is for another platform than the required one.
- `outdated`: the registry has another build of the image than this host.
- `name-taken`, `port-taken`, `address-taken`: the container's name, host port or IP address is already in use.
- `not-found`: the container or other object does not exist.
- `invalid`: the request cannot be carried out as given.
- `spoiled`: the engine keeps remains of an earlier run, and cannot start this container again.
- `no-program`: the container's command is missing from the image, or cannot be run.
- `missing-data`: a volume or folder that must exist is not there (node.plan.host.missing_data).
- `failed`: any other error.
"""
NO_PROGRAM = 127
"""The exit code that a host reports after `no-program`, as a shell would."""


class EngineError(Exception):
    """A call to the container engine failed; `code` is for programs, the message for users."""

    def __init__(self, code: EngineErrorCode, message: str) -> None:
        super().__init__(message)
        self.code: EngineErrorCode = code


def address_taken_message(address: str, name: str) -> str:
    """Return the message for an address that another container has."""
    return f"the container {name} has the address {address} already"


BOTH, OUT, ERR = 0, 1, 2
"""The source of a container's output; BOTH if a terminal has mixed them."""
UNFINISHED = 4
"""Flag in `LogLine.kind`: this is a fragment of a long line, continued by the next one from the same source."""


class LogLine(msgspec.Struct, frozen=True, gc=False, array_like=True, forbid_unknown_fields=True):
    """One line of a container's log."""

    kind: int
    """The line's source (OUT, ERR or BOTH), combined with the flag UNFINISHED if the line is only a fragment."""
    at: str
    """RFC 3339 with nanoseconds, from the engine; empty if it gave none."""
    line: bytes
    """Without the line ending."""


class ExecSpec(msgspec.Struct, frozen=True, kw_only=True):
    """A command to run in a container."""

    command: tuple[str, ...]
    tty: bool = False
    stdin: bool = False
    output: bool = True
    user: str = ""
    """Empty for the container's own user; likewise `working_dir`."""
    working_dir: str = ""
    environment: dict[str, str] = {}


CopyMode = Literal["stat", "read", "write"]
"""What `StreamingEngine.archive` does with a path in a container: describe it, copy it out, or copy files into it."""


class ExecSession(Protocol):
    """A running command; each call may raise EngineError."""

    async def send(self, data: bytes) -> None:
        """Write to its standard input; blocks while the command does not read."""

    async def end_input(self) -> None:
        """Close its standard input."""

    async def receive(self) -> tuple[int, bytes] | None:
        """Return the next output and its source, or None at the end."""

    async def resize(self, columns: int, rows: int) -> None:
        """Resize its terminal; does nothing without a terminal."""

    async def exit_code(self) -> int | None:
        """Return the exit code, or None if it still runs or the code is unknown."""


class Connection(Protocol):
    """A connection for bytes in both directions; each call may raise EngineError."""

    async def send(self, data: bytes) -> None: ...

    async def end_input(self) -> None:
        """Close the sending side."""

    async def receive(self) -> bytes:
        """Return the next bytes, or b"" at the end."""


class Engine(Protocol):
    """A container engine.  Each call may raise EngineError; removing something that is gone is no error."""

    async def version(self) -> EngineVersion: ...

    async def ping(self) -> None:
        """Return once the engine answers; if it hangs, this does not return."""

    async def inherited_exits(self) -> Mapping[str, int]:
        """Return the `finished` of each container that exited with 0 before the engine's latest start, by its id.

        Raises EngineError if the engine is shutting down, even if it still answers other calls.
        """

    async def find_running(self, external_ids: Collection[str]) -> frozenset[str]:
        """Return which of these containers are running.

        This bypasses the Docker daemon, so it works while that hangs.
        """

    async def measure(self, external_ids: Sequence[str]) -> Mapping[str, UsageCounters]:
        """Return the usage of each given container that is running, by id. This also bypasses the Docker daemon."""

    async def list_containers(self) -> tuple[EngineContainer, ...]:
        """Return all containers with this cluster's label, in any status."""

    async def has_image(self, image: str) -> bool: ...

    async def find_image(self, image: str, platform: str | None = None) -> ImageBuild | None:
        """Return the build of the image with this name or id on this host, or None if there is none.

        Raises EngineError with the code `other-platform` if the image does not match `platform`.
        """

    async def verify_origin(self, image: str, login: Login | None = None) -> None:
        """Establish the registry origin of an image that Corral did not pull, so that `find_image` reports its digest.

        An engine that does not record origins asks the registry, and raises EngineError if the registry refuses.
        """

    async def ask_registry(self, image: str, login: Login | None = None) -> str:
        """Return the digest that the registry has for an image, without a pull."""

    async def pull(self, image: str, login: Login | None = None, platform: str | None = None) -> None:
        """Pull an image. Without `login`, pull anonymously or with the host's own `docker login`.

        Pulling `name:tag@digest` also points the tag at the result, unless the tag names an image that came from no
        registry.
        """

    async def list_pulled(self) -> tuple[PulledImage, ...]:
        """Return the images that `pull` has fetched to this host, including those from before a daemon restart.

        An image that someone else has tagged is left out.
        """

    async def remove_pulled(self, image_id: str) -> bool:
        """Remove an image if `list_pulled` has it and no container uses it; return whether it was removed."""

    async def disk_space(self) -> DiskSpace | None:
        """Return the size and free space of the engine's disk, or None if this process cannot see its data folder.

        Once the folder is known, this works even while the engine does not answer.
        """

    async def write_secrets(self, uuid: str, secrets: SecretFiles) -> None:
        """Write the secret files that the container `uuid` mounts.

        Call this before the container is created, and before each start.
        """

    async def drop_secrets(self, besides: Collection[str]) -> None:
        """Delete the secret files of all containers except those whose uuids are in `besides`."""

    async def create(self, spec: ContainerSpec) -> str:
        """Create a container and return its id; error `name-taken` if the name is in use."""

    async def start(self, external_id: str) -> None: ...

    async def stop(self, external_id: str, timeout: float) -> None:
        """Stop a container, and kill it after `timeout` seconds; 0 sends only SIGKILL. A stopped one is no error."""

    async def remove(self, external_id: str) -> None:
        """Remove a container, running or not, and its anonymous volumes that hold no data."""

    async def list_volumes(self) -> tuple[EngineVolume, ...]:
        """Return all volumes, also those of others, without sizes."""

    async def inspect_data(self, name: str) -> DataFacts | None:
        """Look into a volume or folder; None if it does not exist. Fails after some seconds if its disk hangs."""

    async def was_written(self, name: str, since: int) -> bool:
        """Whether a volume or folder may have changed after a time in epoch milliseconds; true if that is unknown."""

    async def find_folders(self, paths: Collection[str]) -> Mapping[str, bool]:
        """Return those of the absolute `paths` that exist on the engine's host, and whether each has any file."""

    async def find_empty_volumes(self, names: Collection[str]) -> Collection[str]:
        """Return those of the volumes `names` that are known to have no files; never one with a driver or options."""

    async def list_compose_containers(self) -> Sequence[ComposeContainer]:
        """Return the containers of Docker Compose's projects, running or not."""

    async def find_foreign_writer(self, names: Collection[str]) -> ForeignWriter | None:
        """Return a running foreign container that writes to one of the volumes or folders `names`, or None.

        A database server also counts if its data directory lies within that data, under any path.
        """

    async def find_second_servers(self) -> Sequence[Sequence[str]]:
        """Return the Docker names of containers whose database servers run on one data directory, in groups.

        Each group has at least one of the cluster's containers.
        """

    async def measure_volumes(self) -> Mapping[str, int]:
        """Return the bytes in each local volume, by name; this reads all their folders, and may take minutes."""

    async def remove_volume(self, name: str) -> None:
        """Remove a volume with its data. Raises EngineError if any container, running or stopped, uses the volume."""

    def pool(self, folder: str) -> Pool:
        """Return the pool in a folder of the host."""

    def copier(self) -> VolumeCopier:
        """Return the engine's volume copier, which is loaded on first use."""

    async def ensure_network(self, spec: NetworkSpec) -> None:
        """Create the overlay's bridge network, or replace ours if it differs.

        If only the MTU differs, keep the network as long as containers are on it.
        """

    async def remove_network(self, name: str) -> None: ...

    async def watch(self, wake: Callable[[], None]) -> None:
        """Call `wake` at each event of images and of the cluster's containers, and when the engine starts or stops."""


ReadBytes = Callable[[], Awaitable[bytes]]
"""Returns the next bytes, or b"" at the end."""
WriteBytes = Callable[[bytes], Awaitable[None]]


class ImageStore(Protocol):
    """An engine's *local images*, which are built on or pushed to a host instead of pulled from a registry.

    See node.model.local_images. Each call may raise EngineError.
    """

    async def find(self, name: str = "") -> HostImages:
        """List the local images: all if `name` is empty, otherwise the one with that id or tag.

        A tag matches only an image that did not come from a registry.
        """

    async def clear_tainted_cache(self) -> None:
        """Clear the build cache if a confined build has used it, before this host may serve another environment."""

    async def build(
        self, options: BuildOptions, logins: Mapping[str, Login], read: ReadBytes, say: WriteBytes, secrets: Secrets
    ) -> str:
        """Build an image, and return its id. The image has no name until `keep` is called.

        `read` supplies the build context as a tar archive, and `say` receives the output. `logins` is keyed by
        registry.
        """

    async def find_layers(self, name: str) -> tuple[str, ...]:
        """Return the chain ids of present layers that a new version of the local image `name` may share."""

    async def save(self, image_id: str, write: WriteBytes, known_layers: Collection[str] = ()) -> None:
        """Write the archive of an image, without the `known_layers` that the receiver's `find_layers` has returned."""

    async def load(self, read: ReadBytes, *, is_partial: bool = False) -> str:
        """Load an archive without tags, and return the id of its image.

        With `is_partial` the archive may leave out layers, and the call fails unless the engine has them.
        """

    async def keep(self, image: LocalImage) -> None:
        """Tag a built or loaded image and record its origin. Fails with `other-platform` if this host cannot run it."""

    async def remove(self, image: LocalImage) -> None:
        """Remove an image and the backup that `back_up` made of it, unless a container uses the image."""

    async def back_up(self, references: Collection[str]) -> Mapping[str, str]:
        """Back up exactly these images, so that they survive a prune. Return the reason for each failure, by reference.

        If the engine loses one of them, `find` still lists it, and `keep` and `save` restore it.
        """


STACK_LABEL = "com.docker.stack.namespace"


class StackClient(Protocol):
    """The stacks of the swarm that an engine manages.  Each call may raise EngineError."""

    async def find(self) -> Sequence[tuple[str, Mapping[str, str]]]:
        """List the swarm's objects that have the label STACK_LABEL, as (kind, labels) pairs.

        The kind is `services`, `networks`, `secrets` or `configs`.
        """

    async def run(
        self, words: Sequence[str], files: Mapping[str, str], variables: Mapping[str, str], logins: Mapping[str, Login]
    ) -> tuple[bool, str]:
        """Run `docker stack` with the arguments `words`. Return whether it succeeded, and the end of its output.

        The command sees only `files` (name → content), the environment `variables`, and `logins` (by registry).
        """


class StreamingEngine(Engine, Protocol):
    """An engine that also streams logs, commands and stats, and knows the network of a container.

    When the block of a stream ends, its connection is closed and its command ends.
    """

    def logs(
        self, external_id: str, *, follow: bool, lines: int | None = None, since: float | None = None
    ) -> AbstractAsyncContextManager[AsyncIterator[tuple[LogLine, ...]]]:
        """Open a container's log, and yield batches of lines.

        `lines` limits the log to that many of the latest lines, and `since` skips lines older than that time, in
        seconds since the epoch. None means no limit. With `follow`, the stream stays open and delivers new lines.
        """

    def exec(self, external_id: str, spec: ExecSpec) -> AbstractAsyncContextManager[ExecSession]:
        """Run a command in a running container; at the end of the block its connection is closed."""

    async def exec_detached(self, external_id: str, spec: ExecSpec) -> None:
        """Start a command in a running container, and leave it running."""

    def attach(self, external_id: str) -> AbstractAsyncContextManager[ExecSession]:
        """Connect to the main process of a container, which need not have started."""

    def archive(self, external_id: str, path: str, mode: CopyMode) -> AbstractAsyncContextManager[ExecSession]:
        """Copy files from or to a container, through the output or input of the returned session.

        `read` outputs `path` as a tar archive, and `write` unpacks the input into the folder `path`. `stat` outputs
        Docker's JSON description of `path`, if it exists.
        """

    def stats(self, external_id: str) -> AbstractAsyncContextManager[AsyncIterator[Mapping[str, Any]]]:
        """Read a container's stats about once a second, in the format of Docker's API."""

    async def find_network(self, external_id: str) -> ContainerNetwork:
        """Return a container's network namespace and resolv.conf. Raises EngineError if it is not running."""

    @property
    def local_images(self) -> ImageStore: ...

    @property
    def stacks(self) -> StackClient: ...

    def connect(self) -> AbstractAsyncContextManager[Connection]:
        """Connect to the engine's socket, which gives root rights on this host."""

    def reach(self, address: str, port: int) -> AbstractAsyncContextManager[Connection]:
        """Connect to a port of a container of this host, by its overlay address."""


class OrchestratorError(Exception):
    """An operation on Kubernetes or Swarm failed and will be retried.  The message tells users what to try."""
