"""The launch config, which specifies how to run a container.  The API, the state and the engine share this record.

A unit is a service's main container (the primary) together with its sidecars (sidekicks).
"""

from typing import Literal

import msgspec

from node.model.health import HealthCheck

CAPABILITIES = (
    "ALL", "AUDIT_CONTROL", "AUDIT_READ", "AUDIT_WRITE", "BLOCK_SUSPEND", "BPF", "CHECKPOINT_RESTORE", "CHOWN",
    "DAC_OVERRIDE", "DAC_READ_SEARCH", "FOWNER", "FSETID", "IPC_LOCK", "IPC_OWNER", "KILL", "LEASE", "LINUX_IMMUTABLE",
    "MAC_ADMIN", "MAC_OVERRIDE", "MKNOD", "NET_ADMIN", "NET_BIND_SERVICE", "NET_BROADCAST", "NET_RAW", "PERFMON",
    "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYSLOG", "SYS_ADMIN", "SYS_BOOT", "SYS_CHROOT", "SYS_MODULE", "SYS_NICE",
    "SYS_PACCT", "SYS_PTRACE", "SYS_RAWIO", "SYS_RESOURCE", "SYS_TIME", "SYS_TTY_CONFIG", "WAKE_ALARM",
)  # fmt: skip


class Ulimit(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A resource limit of a container's processes, such as `nofile`; -1 is no limit."""

    name: str
    soft: int
    hard: int


class DeviceRequest(
    msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, rename="camel", omit_defaults=True
):
    """Devices that a driver of Docker gives to a container, as with `docker run --gpus`."""

    driver: str = ""
    """Empty: any that has the capabilities."""
    count: int = 0
    """How many devices to request. With 0, those in `device_ids`, or all if that is empty."""
    device_ids: tuple[str, ...] = ()
    capabilities: tuple[str, ...] = ()
    options: dict[str, str] = {}


class VolumeOptions(
    msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True
):
    """How a host creates a named volume, as with `docker volume create`."""

    driver: str | None = None
    """None: the launch config's `volume_driver`."""
    options: dict[str, str] = {}


HASH_LABEL = "io.rancher.service.hash"
"""The digest of a launch config for rancher-compose: node.compose.hashes. It would confirm guesses at variables."""
PROJECT_KINDS = ("project-file", "project-folder")


class SecretMount(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True, omit_defaults=True):
    """A secret of the environment as a read-only file in a container."""

    name: str
    target: str
    """The absolute path of the file."""
    uid: int = 0
    gid: int = 0
    mode: int = msgspec.field(default_factory=lambda: 0o444)
    """The file's permission bits.

    The factory makes msgspec always encode this field. It would detect a plain default by object identity, which for
    this number differs between replicas.
    """
    kind: Literal["file", "folder", "project-file", "project-folder"] = "file"
    """How the secret is delivered.

    A `file` or `folder` is mounted. For a `folder`, the secret's value is an archive (node.model.folder_archives).

    A `project-file` or `project-folder` (node.model.file_trees) updates the named volume at `target`, or is mounted
    read-only if there is none. An empty `project-folder` secret leaves the volume as it is.
    """
    image: str = ""
    """The local image with the content, if that is too large for the secret. The secret then has the key."""
    shared: bool = False
    """Whether several containers may write to the volume at `target`."""

    @property
    def is_from_project(self) -> bool:
        """Whether the kind is one of PROJECT_KINDS."""
        return self.kind in PROJECT_KINDS


class LaunchConfig(
    msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, rename="camel", omit_defaults=True
):
    """How to run a container: the v1 API's launchConfig (docs/reference/api-types.md), names as there."""

    image_uuid: str
    """`docker:<image>`."""
    command: tuple[str, ...] | None = None
    entry_point: tuple[str, ...] | None = None
    environment: dict[str, str] = {}
    labels: dict[str, str] = {}
    ports: tuple[str, ...] = ()
    """`[bind:][public:]private[/tcp|/udp]`; without `public`, the scheduler chooses one."""
    expose: tuple[str, ...] = ()
    data_volumes: tuple[str, ...] = ()
    volume_driver: str | None = None
    secrets: tuple[SecretMount, ...] = ()
    tty: bool = False
    stdin_open: bool = False
    privileged: bool = False
    read_only: bool = False
    publish_all_ports: bool = False
    data_volumes_from_launch_configs: tuple[str, ...] = ()
    """The sidekicks whose volumes this container mounts, by name. Any other name stands for the primary."""
    network_mode: Literal["managed", "bridge", "host", "none", "container"] = "managed"
    network_launch_config: str | None = None
    """With the mode `container`: the container of the same unit whose network it shares."""
    hostname: str | None = None
    domain_name: str | None = None
    user: str | None = None
    working_dir: str | None = None
    cap_add: tuple[str, ...] = ()
    cap_drop: tuple[str, ...] = ()
    devices: tuple[str, ...] = ()
    dns: tuple[str, ...] = ()
    dns_search: tuple[str, ...] = ()
    extra_hosts: tuple[str, ...] = ()
    security_opt: tuple[str, ...] = ()
    pid_mode: Literal["host"] | None = None
    memory: int | None = None
    """Bytes."""
    memory_swap: int | None = None
    memory_reservation: int | None = None
    """Bytes that its host keeps for it: node.state.resources.reservations."""
    milli_cpu_reservation: int | None = None
    """The CPU that the host reserves for the container, in thousandths of a core."""
    cpu_shares: int | None = None
    cpu_set: str | None = None
    log_driver: str | None = None
    log_options: dict[str, str] = {}
    restart_policy: str | None = None
    """For stand-alone containers only: `no`, `always`, `on-failure[:n]`; the agent restarts containers of services."""
    requested_host_id: int | None = None
    valid_host_ids: tuple[int, ...] = ()
    """The hosts among which the scheduler chooses; empty for all."""
    start_on_create: bool = True
    """If not, new containers stay stopped until they are started by hand."""
    health_check: HealthCheck | None = None
    registry_credential_id: int | None = None
    """The login to pull the image with; None: the newest that fits its registry."""
    ulimits: tuple[Ulimit, ...] = ()
    tmpfs: dict[str, str] = {}
    """Path in the container → mount options, which may be empty."""
    sysctls: dict[str, str] = {}
    storage_opt: dict[str, str] = {}
    shm_size: int | None = None
    """Bytes."""
    ipc_mode: Literal["host", "private", "shareable", "none"] | None = None
    uts: Literal["host"] | None = None
    userns_mode: Literal["host"] | None = None
    cgroup_parent: str | None = None
    runtime: str | None = None
    stop_signal: str | None = None
    stop_timeout: int | None = None
    """Seconds between the stop signal and SIGKILL."""
    run_init: bool = False
    group_add: tuple[str, ...] = ()
    cpu_quota: int | None = None
    """Microseconds of processor time in each `cpu_period`."""
    cpu_period: int | None = None
    pids_limit: int | None = None
    oom_score_adj: int | None = None
    memory_swappiness: int | None = None
    oom_kill_disable: bool = False
    dns_opt: tuple[str, ...] = ()
    device_cgroup_rules: tuple[str, ...] = ()
    platform: str | None = None
    health_cmd: tuple[str, ...] = ()
    """Docker's own check: `("CMD", program, …)`, `("CMD-SHELL", line)` or `("NONE",)`; empty: that of the image."""
    health_interval_millis: int | None = None
    health_timeout_millis: int | None = None
    health_start_period_millis: int | None = None
    health_start_interval_millis: int | None = None
    health_retries: int | None = None
    volume_options: dict[str, VolumeOptions] = {}
    """By the name that a volume has in `data_volumes`."""
    net_alias: tuple[str, ...] = ()
    """More DNS names of the container in its stack."""
    device_requests: tuple[DeviceRequest, ...] = ()
    is_balancer: bool = False
    """Whether it runs a load balancer: then `ports` and `expose` are listeners, `[bind:]port[:target][/tcp]`.  Clients
    neither set nor see it."""
    is_system: bool = False
    """Whether the container belongs to the stack that runs Kubernetes: node.state.tables.system_stacks.

    Hidden from clients.
    """
    secret_references: tuple[str, ...] = ()
    """The names of the secrets that this launch config refers to as `${secret:NAME}`.

    The container's host substitutes their values; see node.state.rules.secret_references.
    """

    @property
    def secret_names(self) -> tuple[str, ...]:
        """The secrets that it mounts or refers to."""
        return (*(each.name for each in self.secrets), *self.secret_references)

    @property
    def image(self) -> str:
        """The image as Docker names it."""
        return self.image_uuid.removeprefix("docker:")

    @property
    def content_images(self) -> tuple[str, ...]:
        """The local images with the content of mounted secrets."""
        return tuple(each.image for each in self.secrets if each.image)

    @property
    def shared_volumes(self) -> set[str]:
        """The volumes for which a secret mount permits several writers."""
        return {self.volume_at(each.target).partition(":")[0] for each in self.secrets if each.shared}

    def volume_at(self, target: str) -> str:
        """Return the entry of `data_volumes` that mounts a named volume at exactly `target`, or ""."""
        named = (each for each in self.data_volumes if not each.startswith("/"))
        return next((each for each in named if each.split(":")[1:2] == [target]), "")

    @property
    def named_volumes(self) -> tuple[str, ...]:
        """The names of the named volumes in `data_volumes`, without duplicates, bind mounts and anonymous volumes."""
        return tuple(dict.fromkeys(each.partition(":")[0] for each in self.data_volumes if not each.startswith("/")))


class Sidekick(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A container that runs beside each container of a service, on the same host: the API's secondaryLaunchConfig."""

    name: str
    launch: LaunchConfig
