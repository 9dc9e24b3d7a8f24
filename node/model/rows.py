"""The environment state that every host holds: rows, and the tables they live in.

Rows are frozen; `node.state` alone makes new ones.  Ids are small integers per table as in Rancher
(the API adds the prefix: host 5 is `1h5`).  Times are milliseconds since the epoch, stamped by the leader.
API names differ: an Environment is the API's `project`, a Stack is its `environment`.
"""

from collections.abc import Mapping
from typing import Any, ClassVar, Literal, TypeVar, get_args, get_origin, get_type_hints

import msgspec

from node.model.drain import Drain
from node.model.health import EngineHealth, Health, ServiceHealth
from node.model.history import History
from node.model.launch import LaunchConfig as LaunchConfig, Sidekick
from node.model.pull_tasks import PullTask
from node.model.results import Result
from node.model.row import Row
from node.model.secrets import Certificate, EnvironmentKey, Registry, RegistryCredential, SealedSecret, Secret
from node.model.upgrade import LaunchVersion, RollingRestart, Succession, Upgrade
from protocol.ids import NodeId

DEFAULT_ENVIRONMENT_ID = 5
"""Rancher's `1a5`, the environment that exists from the first start; ids below it are reserved accounts."""

OverlayMode = Literal["wireguard", "vxlan"]

DOCKER_LABEL = "io.rancher.host.docker_version"
KERNEL_LABEL = "io.rancher.host.linux_kernel_version"
KVM_LABEL = "io.rancher.host.kvm"
FACT_LABELS = frozenset({DOCKER_LABEL, KERNEL_LABEL, KVM_LABEL})
"""Labels of a host that no one sets: they follow from its facts."""


class StatefulRow(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A row with a life cycle: `since` tells how long it has been in its state."""

    since: int | None = None
    """When the row entered its present state, set by `node.state.txn`."""


class Cluster(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """What was decided when the cluster was made."""

    id: str
    """32 hex digits."""
    ca: bytes
    """The CA certificate, DER."""
    created: int
    overlay_network: str = "10.42.0.0/16"
    overlay_mode: OverlayMode = "wireguard"
    overlay_subnet_bits: int = 24
    """Prefix length of each host's own subnet inside `overlay_network`."""
    open_access: bool = False
    """True while access control was turned off with `--access-control none`."""


class Environment(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An isolated set of hosts, stacks and names (the API's project)."""

    name: str
    """Unique if it is not empty."""
    description: str | None = None
    state: Literal["active", "inactive", "removed"] = "active"
    """Inactive: containers keep running, nothing inside can be changed, and members do not see it."""


class HostFacts(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """What a host reports about itself, at its start and after changes."""

    docker_version: str = ""
    docker_api: str = ""
    kernel: str = ""
    os: str = ""
    cpus: int = 0
    cpu_model: str = ""
    cpu_mhz: int = 0
    memory_bytes: int = 0
    has_kvm: bool = False
    file_systems: dict[str, int] = {}
    """Bytes of each file system on a local disk, by device."""
    docker_build: str = ""
    storage_driver: str = ""
    """Docker's."""
    node_version: str = ""
    overlay_kind: str = ""
    """`wireguard kernel`, `wireguard-go` or `vxlan`, as in use."""
    mtu: int = 0
    addresses: tuple[str, ...] = ()
    """Its IPv4 addresses without loopback; empty: unknown."""


EngineTrouble = Literal["", "down", "hangs", "no-rules"]
"""What keeps a host's Docker from running containers; node.plan.engine_health has the texts."""
SILENT_ENGINE: frozenset[EngineTrouble] = frozenset({"down", "hangs"})
"""Troubles with which Docker starts and stops nothing; containers that run may go on."""


class Host(StatefulRow, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One Docker host with its daemon, a member of exactly one environment."""

    environment_id: int
    node: NodeId
    name: str
    description: str | None = None
    state: Literal["active", "inactive", "removed"] = "active"
    up: bool = True
    """Whether the leader considers the host alive, from gossip; False is the agentState `reconnecting` in the API."""
    address: str = ""
    """The address at which other hosts reach it."""
    peer_port: int = 8090
    api_port: int = 8080
    overlay_port: int = 51820
    overlay_key: bytes = b""
    """WireGuard public key, 32 bytes."""
    seal_key: bytes = b""
    """X25519 public key for sealed boxes, 32 bytes."""
    subnet: str = ""
    """Its part of the overlay, e.g. `10.42.1.0/24`; freed with the host."""
    labels: dict[str, str] = {}
    """Labels that users set."""
    facts: HostFacts = HostFacts()
    engine_trouble: EngineTrouble = ""
    engine_silent_since: int | None = None
    """When its Docker ceased to answer; None while it does."""
    start: str = ""
    """The last start of its node that the cluster has granted: see node.plan.host.claims."""
    place: str = ""
    """Where that was."""
    drain: Drain | None = None
    """Set while the host is drained; its state is inactive then."""
    volumes: tuple[tuple[str, int], ...] = ()
    """Named volumes that containers have left there, oldest first, each with the last one's service (0: none)."""

    @property
    def all_labels(self) -> dict[str, str]:
        """The labels that users set, and those that follow from the facts, under Rancher's names."""
        facts = self.facts
        follow = {
            DOCKER_LABEL: ".".join(facts.docker_version.split(".")[:2]),
            KERNEL_LABEL: ".".join(facts.kernel.split(".")[:2]),
            KVM_LABEL: "true" if facts.has_kvm else "",
        }
        return {**self.labels, **{name: value for name, value in follow.items() if value}}

    @property
    def zone(self) -> str:
        """Its label `zone`: hosts with the same one may fail together.  Without one (empty) it is a zone of its own."""
        return self.labels.get("zone", "")

    @property
    def seal_name(self) -> str:
        """The seal_key in hex; copies of keys for this host are stored under it."""
        return self.seal_key.hex()


class StackFiles(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """What a stack was made from, if the API has read its compose files."""

    external_id: str | None = None
    variables: dict[str, str] = {}
    """The API's `environment` map, used by compose files."""
    docker_compose: str | None = None
    rancher_compose: str | None = None
    warnings: tuple[str, ...] = ()
    """What the files say that has no effect, or another one than it seems."""


class StackConfig(StackFiles, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The fields of a stack that a client sets: the row and the command have them."""

    environment_id: int
    name: str
    description: str | None = None


class Stack(StatefulRow, StackConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A named group of services (the API's environment)."""

    state: Literal["active", "removing", "removed"] = "active"
    previous: StackFiles | None = None
    """Its files before an upgrade that is neither finished nor rolled back."""


ServiceState = Literal[
    "inactive",
    "activating",
    "active",
    "updating-active",
    "updating-inactive",
    "deactivating",
    "removing",
    "removed",
    "upgrading",
    "upgraded",
    "canceling-upgrade",
    "canceled-upgrade",
    "rolling-back",
    "finishing-upgrade",
    "restarting",
]


class ServiceLink(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A link: a service's containers find another service under an alias (the API's serviceConsumeMap)."""

    COUNTER: ClassVar[str] = "service_links"
    id: int
    service_id: int
    """The service that the link leads to."""
    name: str = ""
    """The alias; empty: the name of the other service."""
    created: int = 0


class WantedLink(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A requested link to a service; without a name, the other service's name is the alias."""

    service_id: int
    name: str = ""


ServiceKind = Literal["service", "dnsService"]
"""`service` has containers; `dnsService` is a name for other services, those that it is linked to."""

DependencyCondition = Literal["started", "healthy", "completed"]
"""What an activating service waits for in a service that it depends on."""


class ServiceChange(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The fields of a service that can be changed later; None leaves a field as it is."""

    name: str | None = None
    description: str | None = None
    scale: int | None = None
    metadata: dict[str, Any] | None = None
    depends_on: dict[str, DependencyCondition] | None = None


class ServiceConfig(ServiceChange, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The fields of a service that a client sets when it creates one: the row and the commands have them."""

    kind: ServiceKind = "service"
    """Chosen when it is made; node.state.service_kinds says what follows."""
    name: str
    scale: int = 1
    launch: LaunchConfig
    sidekicks: tuple[Sidekick, ...] = ()
    metadata: dict[str, Any] = {}
    external_id: str | None = None
    start_on_create: bool = False
    retain_ip: bool = False
    depends_on: dict[str, DependencyCondition] = {}
    """By the name of a service in the same stack, which need not exist yet."""


class Service(StatefulRow, ServiceConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A wanted number of equal containers under one name."""

    environment_id: int
    stack_id: int
    state: ServiceState = "inactive"
    message: str | None = None
    """Why it is not ready, for users."""
    health: ServiceHealth = ""
    is_stuck: bool = False
    """Whether its rollback may wait for ever, so that an upgrade may end it."""
    create_index: int = 0
    """How many containers it has ever created."""
    retained: dict[str, str] = {}
    """Slot → the address of its last container, for the next one; only with `retain_ip`."""
    links: tuple[ServiceLink, ...] = ()
    launch_number: int = 1
    """Which version of its launch config the service has now."""
    launch_history: tuple[LaunchVersion, ...] = ()
    """The others, limited by node.state.launch_history; the one that was replaced last is at the end."""
    upgrade: Upgrade | None = None
    """The upgrade that is neither finished nor rolled back."""
    upgrade_failure: str = ""
    """Why its last upgrade has rolled back by itself, for users; until they ask for something else."""
    succession: Succession | None = None
    """The same for an upgrade to another service."""
    restart: RollingRestart | None = None
    """The restart in progress."""


class PortBinding(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A published port after its public side was chosen."""

    public: int
    private: int
    protocol: Literal["tcp", "udp"] = "tcp"
    bind: str = ""
    """Host address to bind; empty means every address."""


ContainerPhase = Literal["none", "pulling", "created", "running", "exited", "error", "gone"]


class ContainerStatus(
    msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True
):
    """What its host's agent last reported of a container."""

    status: ContainerPhase = "none"
    external_id: str | None = None
    """Docker's id."""
    exit_code: int | None = None
    message: str | None = None
    started: int | None = None
    starts: int = 0
    paused: bool = False
    """`docker pause`: it exists, and does not answer."""
    health: EngineHealth = ""
    """What Docker finds with the HEALTHCHECK of the image."""
    taken_address: str | None = None
    """Its address, if a container that is not the cluster's has it: then `apply` gives this one another."""
    finished: int | None = None
    """When it last ended, in milliseconds since the epoch."""
    out_of_memory: bool = False
    """Whether the kernel has ended it because it used too much memory."""
    secrets_version: int = 0
    """That of the files with which it has started: `secrets_version` in node.state.tables.secret_files."""
    step_failed: bool = False
    """Whether `message` tells why the host's last step failed: a container that Docker cannot start stays `exited`."""

    @property
    def has_only_exited(self) -> bool:
        """Whether it has exited, and its host knows nothing that keeps it from starting again."""
        return self.status == "exited" and not self.step_failed


class ContainerConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The fields of a stand-alone container that a client sets: the row and the command have them."""

    environment_id: int
    name: str
    """Empty: it has none.  Several containers may have the same."""
    launch: LaunchConfig
    description: str | None = None


class Container(StatefulRow, ContainerConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One container: wanted by a service or a user, and placed on one host for life."""

    service_id: int | None = None
    stack_id: int | None = None
    number: int | None = None
    """Its slot in the service, from 1; None for a stand-alone container."""
    create_index: int = 0
    deployment_unit: str = ""
    """The uuid of the unit's primary: a service's container and its sidekicks are one unit."""
    sidekick: str = ""
    """Its name in the service's `sidekicks`; empty for the primary."""
    network_of: int | None = None
    """The container of the unit whose network it shares."""
    replaces: int | None = None
    """The container of the same slot that moves here: it goes once this one has settled."""
    moves_to: int | None = None
    """The host to which it is to move."""
    host_id: int | None = None
    address: str | None = None
    """In the host's overlay subnet; None unless network mode is managed."""
    ports: tuple[PortBinding, ...] = ()
    desired: Literal["running", "stopped", "removed"] = "running"
    restarts_wanted: int = 0
    """Raised by a restart request; the agent restarts the container until its starts exceed this."""
    message: str | None = None
    """Why it could not be placed, or cannot leave a host that is drained."""
    seen: ContainerStatus = ContainerStatus()
    health: Health | None = None
    """None: no host has told of a health check yet."""

    @property
    def title(self) -> str:
        """What messages call it: its name, or its id in the API if it has none."""
        return self.name or f"1i{self.id}"


AccountKind = Literal["admin", "user", "system", "superadmin", "token", "service"]
MemberRole = Literal["owner", "member", "restricted", "readonly"]
ADMIN_ACCOUNT_ID = 1


class Account(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An account that can log in; ids are shared with environments, so that `1a7` is only one thing."""

    COUNTER: ClassVar[str] = "environments"
    kind: AccountKind = "user"
    name: str | None = None
    description: str | None = None
    external_id: str | None = None
    external_id_type: str | None = None
    state: Literal["active", "inactive", "removed", "purged"] = "active"
    sessions: int = 0
    """Raised by a new password or by deactivation: sessions with a smaller number are invalid."""
    preferences: dict[str, str] = {}
    """What a UI stores for this account, by name."""


class PasswordConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The fields of a password that its command sets: the row and the command have them."""

    account_id: int
    login: str
    """Unique among passwords that are not removed; case does not count."""
    secret_hash: str
    """As made by node.auth.passwords; the password itself is never kept."""
    name: str | None = None
    description: str | None = None


class Password(Row, PasswordConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A login and its password (the API's credential of kind `password`)."""

    COUNTER: ClassVar[str] = "credentials"
    state: Literal["active", "inactive", "removed"] = "active"


class ProjectMember(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The role of an account in an environment; the account is a `rancher_id` such as `1a7`."""

    environment_id: int
    external_id: str
    external_id_type: str = "rancher_id"
    role: MemberRole = "member"
    name: str | None = None
    state: Literal["active", "removed"] = "active"


class EndedSession(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A session that ended early by a logout."""

    account_id: int
    ends: int
    """When it would have expired; it is forgotten after that."""


class ApiKey(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Access to one environment, or with the rights of one account."""

    COUNTER: ClassVar[str] = "credentials"
    environment_id: int | None
    """None: an account's key, or an administrator's."""
    account_id: int | None = None
    """The owner; None for an environment's key, and for an administrator's key without an account."""
    name: str | None = None
    description: str | None = None
    public: str
    secret_hash: bytes
    """Made by node.auth.keys; the secret itself is never stored."""
    state: Literal["active", "inactive", "removed"] = "active"
    role: MemberRole | None = None
    """The member role that the key has in its environment; None: all rights there."""


class JoinTokenConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The fields of a join token that its command sets: the row and the command have them."""

    environment_id: int
    token_id: str
    secret_hash: bytes
    """What tokens are checked against."""
    expires: int | None = None
    secret: SealedSecret | None = None
    """For administrators, who may see the token again; None: it was shown once."""


class JoinToken(Row, JoinTokenConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Lets hosts join one environment (the API's registrationToken).

    node.plan.tokens says whether it is valid, and who made it.
    """

    COUNTER: ClassVar[str] = "credentials"
    state: Literal["active", "inactive", "removed"] = "active"


AuthType = Literal["AdminAuth", "BasicAuth", "RegistrationToken", "TokenAccount", "TokenAuth"]
"""How a caller authenticated, in the words of the v1 API's audit logs."""


class AuditEntry(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """One request or attempt, as the host that received it reports it; contains no secrets."""

    created: int
    """By that host's clock; no two entries of a host have the same time."""
    event: str
    """For example `api.service.create`; types have the names that clients use."""
    who: str = ""
    """For readers: a login, the name of a key, or root on a host."""
    account_id: int | None = None
    """The account whose rights the caller had; None for an unknown caller."""
    auth_type: AuthType | None = None
    client: str = ""
    environment_id: int | None = None
    """The environment whose members see the entry; None: only administrators and the caller."""
    resource_type: str | None = None
    resource_id: str | None = None
    code: int = 200
    """The HTTP status of the answer."""
    request: str = ""
    """JSON."""
    response: str = ""
    before: str = ""
    """The changed resource as it was before; JSON."""
    times: int = 1
    """How many equal refusals this entry stands for."""


class AuditRow(AuditEntry, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """An entry of the audit log; never changed, only dropped when it is too old or the log is full."""

    COUNTER: ClassVar[str] = "audit_log"
    id: int
    host_id: int | None = None
    """The host that received the request: no host can report for another."""


AnyRow = Row | AuditRow | History
AnyRowT = TypeVar("AnyRowT", bound=AnyRow)


class State(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True):
    """The whole state as one value.  Tables are read-only by convention: `node.state` copies a table before it
    writes."""

    version: int = 1
    feature_level: int = 1
    """The feature level that all hosts know: node/features.py."""
    cluster: Cluster
    next_ids: dict[str, int] = {}
    environments: dict[int, Environment] = {}
    hosts: dict[int, Host] = {}
    stacks: dict[int, Stack] = {}
    services: dict[int, Service] = {}
    containers: dict[int, Container] = {}
    api_keys: dict[int, ApiKey] = {}
    tokens: dict[int, JoinToken] = {}
    accounts: dict[int, Account] = {}
    """Accounts that were created or changed; `node.state.tables.accounts` also knows the fixed ones."""
    passwords: dict[int, Password] = {}
    members: dict[int, ProjectMember] = {}
    pull_tasks: dict[int, PullTask] = {}
    registries: dict[int, Registry] = {}
    registry_credentials: dict[int, RegistryCredential] = {}
    certificates: dict[int, Certificate] = {}
    secrets: dict[int, Secret] = {}
    environment_keys: dict[int, EnvironmentKey] = {}
    settings: dict[str, str] = {}
    """Settings that were changed, by name; the API has the defaults."""
    ended_sessions: dict[str, EndedSession] = {}
    """By session id, limited per account: see node/state/tables/accounts.py."""
    audit_log: dict[int, AuditRow] = {}
    """In the order of ids."""
    histories: dict[int, History] = {}
    """What happened to hosts, stacks, services and containers."""
    sealed_ca_keys: dict[NodeId, bytes] = {}
    """The CA's private key, sealed to each voter's seal_key."""
    removed_nodes: dict[NodeId, int] = {}
    """Nodes whose hosts were removed, and when: kept until their certificates have expired."""
    last_at: int = 0
    """The time of the latest entry: time does not run backwards from one entry to the next."""
    recent: tuple[dict[str, Result], ...] = ()
    """Results of the latest proposals by id, oldest first, in the pieces of node.state.recent."""
    forgotten: int = 0
    """How many results were dropped from `recent` since the cluster began."""

    def table(self, kind: type[AnyRowT]) -> Mapping[int, AnyRowT]:
        """Return the rows of a type by their id."""
        rows: Mapping[int, AnyRowT] = getattr(self, TABLE_OF[kind])
        return rows


Table = Literal[
    "environments",
    "hosts",
    "stacks",
    "services",
    "containers",
    "api_keys",
    "tokens",
    "accounts",
    "passwords",
    "members",
    "audit_log",
    "histories",
    "pull_tasks",
    "registries",
    "registry_credentials",
    "certificates",
    "secrets",
    "environment_keys",
]


"""The fields of State that hold rows by their id."""


def _tables() -> Mapping[Table, type[AnyRow]]:
    hints = ((name, hint) for name, hint in get_type_hints(State).items() if get_origin(hint) is dict)
    rows: dict[Any, Any] = {name: get_args(hint)[1] for name, hint in hints if get_args(hint)[0] is int}
    return rows


TABLES: Mapping[Table, type[AnyRow]] = _tables()
"""The type of each table's rows, as State declares it."""
TABLE_OF: Mapping[type[msgspec.Struct], Table] = {kind: table for table, kind in TABLES.items()}


class Change(msgspec.Struct, frozen=True, gc=False):
    """A row that a command changed."""

    table: Table
    id: int


def host_of_node(state: State, node: NodeId) -> Host | None:
    """Return the host row of a node, unless it was removed."""
    return next((host for host in state.hosts.values() if host.node == node and host.state != "removed"), None)
