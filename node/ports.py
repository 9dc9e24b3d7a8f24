"""The ports (as in ports and adapters) between pure code and I/O: the container engine and the replicated state.

They are Protocols, defined here with the records that they exchange. Each has an in-memory implementation, and one
contract test that runs on both.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal, NamedTuple, Protocol

import msgspec

from node.commands import AnyCommand
from node.model import (
    Done,
    EngineHealth,
    ImageBuild,
    LaunchConfig,
    PortBinding,
    SecretMount,
    State,
)
from node.model.local_images import BuildOptions, HostImages, LocalImage
from protocol.ids import Index, NodeId, Term

USES_LABEL = "io.corral.uses"
"""Label with the engine ids of the containers whose volumes or network a container uses."""

Offload = Callable[..., Awaitable[Any]]
"""Runs a function outside the event loop, as `trio.to_thread.run_sync` does."""


class EngineVersion(msgspec.Struct, frozen=True, kw_only=True):
    """Facts about the container engine and its host."""

    version: str
    api: str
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
    """What a host or a container has used since its start, in seconds and bytes."""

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
    """Whether it is refused a volume with options or a driver that `launch` does not declare."""
    is_balancer: bool = False
    """Whether it gets the folders that node.capabilities.balancers has made for it."""


@dataclass(frozen=True, slots=True)
class Login:
    """The account with which an image is pulled."""

    username: str
    password: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class SecretFiles:
    """The secrets of one container, in the order of its launch config."""

    files: tuple[tuple[SecretMount, bytes], ...] = field(repr=False)
    version: int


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
    """The id in the engine's own image store, by which release 0.4 has pinned builds."""
    status: Literal["created", "running", "exited"]
    address: str | None = None
    """The container's address on Docker's default bridge, while it runs there."""
    is_paused: bool = False
    """Such a container has the status `running`."""
    health: EngineHealth = ""
    health_output: str = ""
    """What the last check has written, if the container is unhealthy."""
    exit_code: int | None
    started: int | None
    """The latest start, in milliseconds since the epoch."""
    finished: int | None
    out_of_memory: bool = False
    """Whether the kernel has ended it because it used too much memory."""
    secrets_version: int = 0
    """The version of the container's SecretFiles; 0 if it has none, as after a reboot."""
    stop_timeout: int | None = None
    """The launch config's stop timeout, known once started; it applies even if the cluster has forgotten the container.
    """
    anonymous_volumes: dict[str, str] = {}
    """Anonymous volumes that hold or may hold data: path in the container → name.  Known once it has started."""
    host_volume: str = ""
    """One of its volumes with options or another driver than `local`.  Known once it has started."""


class EngineVolume(msgspec.Struct, frozen=True, array_like=True):
    """A volume on a host's disk."""

    name: str
    is_own: bool
    """Whether this cluster has made it, by its name and without a driver or options."""
    size_bytes: int | None = None
    """None until it is measured."""
    left_by: str = ""
    """For an anonymous volume, its last container and mount path, such as `shop_db_1:/data`."""


class CopyPass(msgspec.Struct, frozen=True):
    """The sending or receiving side of one copy pass of a volume migration."""

    uuid: str
    volumes: tuple[str, ...]
    sends: bool
    is_last: bool
    """Whether this is the final pass, with the containers stopped: a file that changes then is an error."""


class VolumeCopier(Protocol):
    """Copies volumes from one engine to another; all methods raise EngineError."""

    async def make_room(self, uuid: str, volumes: Sequence[str], *, overwrites: bool) -> None:
        """Create a migration's volumes on the target host; idempotent."""

    async def copy(
        self, job: CopyPass, receive: Callable[[], Awaitable[bytes]], send: Callable[[bytes], Awaitable[None]]
    ) -> bytes:
        """Run one end of a pass, and return a digest of the files after the last one.

        The target returns when all is on its disk.  The source returns after `receive` has given b"" for that.
        """

    async def discard(self, uuid: str, volumes: Sequence[str]) -> None:
        """Delete those of these volumes that a move has made."""

    async def tidy(self, besides: Sequence[str]) -> None:
        """Delete the leftovers, except volumes, of all migrations but those in `besides`."""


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
    "failed",
]
"""`spoiled`: the engine keeps remains of an earlier run, and can't start this container again.
`outdated`: the registry has another build of the image than this host.
`no-program`: the image does not have the container's command, or that cannot be run."""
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
    """The source, and UNFINISHED if the line goes on."""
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


CopyMode = Literal["stat", "read", "write"]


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

    async def find_running(self, external_ids: Collection[str]) -> frozenset[str]:
        """Return which of these containers run, without the engine: also while it does not answer."""

    async def measure(self, external_ids: Sequence[str]) -> Mapping[str, UsageCounters]:
        """Return the counters of those of these containers that run, likewise without the engine."""

    async def list_containers(self) -> tuple[EngineContainer, ...]:
        """Return all containers with this cluster's label, in any status."""

    async def has_image(self, image: str) -> bool: ...

    async def find_image(self, image: str, platform: str | None = None) -> ImageBuild | None:
        """Return the build that this host has under a name or an id; error `other-platform` if it is for another."""

    async def verify_origin(self, image: str, login: Login | None = None) -> None:
        """Have `find_image` report the digest of an image that somebody else has pulled to this host.

        An engine that does not record where its images came from asks the registry, and raises its refusal.
        """

    async def ask_registry(self, image: str, login: Login | None = None) -> str:
        """Return the digest that the registry has for an image, without a pull."""

    async def pull(self, image: str, login: Login | None = None, platform: str | None = None) -> None:
        """Pull an image; without a login, anonymously or with the host's own `docker login`.

        A name with a tag and a digest moves the tag, too, unless that names an image from no registry.
        """

    async def list_pulled(self) -> tuple[PulledImage, ...]:
        """Return the images that `pull` has brought here, also before a restart, unless others have tagged them."""

    async def remove_pulled(self, image_id: str) -> bool:
        """Remove an image if `list_pulled` has it and no container uses it; return whether it was removed."""

    async def disk_space(self) -> DiskSpace | None:
        """Return None if this process cannot see the engine's folder.  Once known, it needs no answer of the engine."""

    async def write_secrets(self, uuid: str, secrets: SecretFiles) -> None:
        """Provide the files of a container with secrets: before it is created, and before each start."""

    async def drop_secrets(self, besides: Collection[str]) -> None:
        """Delete the secret files of all containers except those whose uuids are in `besides`."""

    async def create(self, spec: ContainerSpec) -> str:
        """Create a container and return its id; error `name-taken` if the name is in use."""

    async def start(self, external_id: str) -> None: ...

    async def stop(self, external_id: str, timeout: float) -> None:
        """Stop a container, after `timeout` seconds by force; stopping a stopped one is no error."""

    async def remove(self, external_id: str) -> None:
        """Remove a container, running or not, and its anonymous volumes that hold no data."""

    async def list_volumes(self) -> tuple[EngineVolume, ...]:
        """Return all volumes, also those of others, without sizes."""

    async def measure_volumes(self) -> Mapping[str, int]:
        """Return the bytes in each local volume, by name; this reads all their folders, and may take minutes."""

    async def remove_volume(self, name: str) -> None:
        """Remove a volume with its data; an error if any container has it, also a stopped one."""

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
    """The local images of an engine: see node.model.local_images.  Each call may raise EngineError."""

    async def find(self, name: str = "") -> HostImages:
        """List local images: all, the one with an id, or the one with a tag if that came from no registry."""

    async def build(self, options: BuildOptions, logins: Mapping[str, Login], read: ReadBytes, say: WriteBytes) -> str:
        """Build from a tar archive, with logins by registry; return the id of the image, which has no name yet."""

    async def save(self, image_id: str, write: WriteBytes) -> None:
        """Write the archive of an image."""

    async def load(self, read: ReadBytes) -> str:
        """Load an archive without tags, and return the id of its image."""

    async def keep(self, image: LocalImage) -> None:
        """Give an image its name and origin; `other-platform` if this host cannot run it."""

    async def remove(self, image: LocalImage) -> None:
        """Remove an image and its backup, unless a container has it."""

    async def back_up(self, references: Collection[str]) -> Mapping[str, str]:
        """Keep just these images safe from the engine's own pruning; return the reason of each failure, by reference.

        If the engine loses one of them, `find` still lists it, and `keep` and `save` bring it back.
        """


STACK_LABEL = "com.docker.stack.namespace"


class StackClient(Protocol):
    """The stacks of the swarm that an engine manages.  Each call may raise EngineError."""

    async def find(self) -> Sequence[tuple[str, Mapping[str, str]]]:
        """Return kind and labels of the `services`, `networks`, `secrets` and `configs` that have STACK_LABEL."""

    async def run(
        self, words: Sequence[str], files: Mapping[str, str], variables: Mapping[str, str], logins: Mapping[str, Login]
    ) -> tuple[bool, str]:
        """Run `docker stack` with only these files and variables; return whether it succeeded, and its last output."""


class StreamingEngine(Engine, Protocol):
    """An engine that also streams logs, commands and stats, and knows the network of a container.

    When the block of a stream ends, its connection is closed and its command ends.
    """

    def logs(
        self, external_id: str, *, follow: bool, lines: int | None = None, since: float | None = None
    ) -> AbstractAsyncContextManager[AsyncIterator[tuple[LogLine, ...]]]:
        """Read the last `lines` (None: all) since a time in seconds since the epoch; wait for more if `follow`."""

    def exec(self, external_id: str, spec: ExecSpec) -> AbstractAsyncContextManager[ExecSession]:
        """Run a command in a running container; at the end of the block its connection is closed."""

    def attach(self, external_id: str) -> AbstractAsyncContextManager[ExecSession]:
        """Connect to the main process of a container, which need not have started."""

    def archive(self, external_id: str, path: str, mode: CopyMode) -> AbstractAsyncContextManager[ExecSession]:
        """Read a path as a tar archive, or unpack one in a folder; `stat` gives Docker's JSON, if the path exists."""

    def stats(self, external_id: str) -> AbstractAsyncContextManager[AsyncIterator[Mapping[str, Any]]]:
        """Read a container's stats about once a second, in the format of Docker's API."""

    async def find_network(self, external_id: str) -> ContainerNetwork:
        """Return how a running container reaches others; EngineError if it does not run."""

    @property
    def local_images(self) -> ImageStore: ...

    @property
    def stacks(self) -> StackClient: ...

    def connect(self) -> AbstractAsyncContextManager[Connection]:
        """Connect to the engine's socket, which gives root rights on this host."""

    def reach(self, address: str, port: int) -> AbstractAsyncContextManager[Connection]:
        """Connect to a port of a container of this host, by its overlay address."""


class MountingContainer(msgspec.Struct, frozen=True):
    """A container that runs with some volume; it need not be the cluster's."""

    external_id: str
    name: str
    writes: bool
    is_paused: bool


class VolumeFiles(Protocol):
    """Direct access to the files of volumes.  Each call blocks, and may raise EngineError."""

    def locate(self, name: str, *, create: bool = False) -> Path:
        """Return where this process finds a volume or a folder of the host; `create` makes a missing volume."""

    def containers_with(self, names: Collection[str]) -> list[MountingContainer]: ...

    def pause(self, external_id: str) -> None: ...

    def unpause(self, external_id: str) -> None:
        """Unpause a container; does nothing if it is not paused or does not exist."""


class FollowerView(msgspec.Struct, frozen=True, kw_only=True):
    """A leader's view of another member of its Raft group."""

    match: Index
    """The last entry that the member is known to have."""
    state: str
    """probe, replicate or snapshot."""
    heard_ago: float
    is_caught_up: bool


class ConsensusView(msgspec.Struct, frozen=True, kw_only=True):
    """This node's view of its Raft group."""

    node: NodeId
    role: str
    term: Term
    leader: NodeId | None
    voters: tuple[NodeId, ...]
    learners: tuple[NodeId, ...]
    commit_index: Index
    applied_index: Index
    last_index: Index
    stale_since: int | None
    """When the last leader was lost, in milliseconds since the epoch; None while there is a leader."""
    snapshot_index: Index = Index(0)
    snapshot_at: int | None = None
    """When this process has last saved or received a snapshot, if it has."""


class MemberView(msgspec.Struct, frozen=True, kw_only=True):
    """What gossip knows about a node."""

    node: NodeId
    name: str
    address: str
    peer_port: int
    api_port: int
    status: Literal["alive", "suspect", "dead", "left"]
    version: str
    feature_level: int = 0
    """The feature level of its release: see node/model/features.py."""
    problem: str = ""
    """The problem code that the node reports (see node.plan.host.problems); empty if there is none."""


class Unavailable(Exception):
    """No leader accepted the command in time; the text says why, `retry_after` (seconds) when to try again."""

    def __init__(self, message: str, retry_after: float = 1.0) -> None:
        super().__init__(message)
        self.retry_after = retry_after


class OutcomeUnknown(Unavailable):
    """A change was sent but not confirmed.  It may have happened or may still happen, so it must not be repeated."""


class HasState(Protocol):
    """Read-only access to a replica's state."""

    @property
    def state(self) -> State: ...


class Replica(Protocol):
    """The local copy of the state, and the way to change it."""

    @property
    def state(self) -> State:
        """The state as applied on this node: an immutable value, replaced by each change."""

    @property
    def applied_index(self) -> Index:
        """The last log entry that `state` includes."""

    @property
    def consensus(self) -> ConsensusView: ...

    def followers(self) -> Mapping[NodeId, FollowerView]:
        """Return the other members, if this node leads; that takes long in a large cluster."""

    @property
    def stale_since(self) -> int | None:
        """Shortcut for `consensus.stale_since`, which each API response includes."""

    @property
    def members(self) -> Mapping[NodeId, MemberView]: ...

    async def submit(self, command: AnyCommand, *, timeout: float = 10.0) -> Done:
        """Submit a command, and wait until this node has applied it.

        Raises RefusedError if the state refuses it, and Unavailable if no leader accepted it in time.  After
        OutcomeUnknown it may still take effect; a command with the same proposal id is applied only once.
        """

    async def wait_changed(self, since: State) -> State:
        """Wait until the state is another than `since`, and return the newest."""


class OrchestratorError(Exception):
    """An operation on Kubernetes or Swarm failed and will be retried.  The message tells users what to try."""
