"""The replicated cluster state that every host holds: the tables of all rows.

Rows are frozen; `node.state` alone makes new ones.  Ids are small integers per table as in Rancher (the API adds the
prefix: host 5 is `1h5`).  Times are milliseconds since the epoch, stamped by the leader.  API names differ: an
Environment is the API's `project`, a Stack is its `environment`.
"""

from collections.abc import Mapping
from typing import Any, Literal, get_args, get_origin, get_type_hints

import msgspec

from node.config import FEATURE_LEVEL
from node.model.accounts import Account, EndedSession, Password
from node.model.alerts import AlertReceiver, AlertSilence
from node.model.audit import AuditRow
from node.model.catalog import CatalogSource
from node.model.clouds import CloudMachine
from node.model.cluster import Cluster
from node.model.containers import Container
from node.model.control_plane import ControlPlane
from node.model.domain_certificates import DnsProvider, DomainCertificate, DomainIssuer
from node.model.environments import ApiKey, Environment, JoinToken, ProjectMember
from node.model.git_sources import GitSource
from node.model.history import History
from node.model.hosts import Host
from node.model.login_providers import ExternalAccount, LoginProvider
from node.model.pull_tasks import PullTask
from node.model.results import Result
from node.model.row import Row
from node.model.second_factors import SecondFactor
from node.model.secrets import Certificate, EnvironmentKey, Registry, RegistryCredential, Secret
from node.model.services import Service
from node.model.stacks import Stack
from node.model.standbys import Standby
from node.model.volume_backups import BackupRepository, VolumeTask
from node.model.volumes import Volume
from protocol.ids import NodeId

AnyRow = Row | AuditRow | History


class State(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True):
    """The whole state as one value.  Tables are read-only by convention: `node.state` copies a table before it
    writes."""

    version: int = 1
    feature_level: int = FEATURE_LEVEL
    """The format of the log. It is lower only before the barrier of an upgrade; the rows are migrated even then."""
    cluster: Cluster
    next_ids: dict[str, int] = {}
    """The next row id to assign, by counter name."""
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
    login_providers: dict[int, LoginProvider] = {}
    external_accounts: dict[int, ExternalAccount] = {}
    pull_tasks: dict[int, PullTask] = {}
    registries: dict[int, Registry] = {}
    registry_credentials: dict[int, RegistryCredential] = {}
    certificates: dict[int, Certificate] = {}
    secrets: dict[int, Secret] = {}
    environment_keys: dict[int, EnvironmentKey] = {}
    domain_issuers: dict[int, DomainIssuer] = {}
    domain_certificates: dict[int, DomainCertificate] = {}
    backup_repositories: dict[int, BackupRepository] = {}
    machines: dict[int, CloudMachine] = {}
    volumes: dict[int, Volume] = {}
    volume_tasks: dict[int, VolumeTask] = {}
    catalog_sources: dict[int, CatalogSource] = {}
    second_factors: dict[int, SecondFactor] = {}
    control_planes: dict[int, ControlPlane] = {}
    alert_receivers: dict[int, AlertReceiver] = {}
    alert_silences: dict[int, AlertSilence] = {}
    dns_providers: dict[int, DnsProvider] = {}
    git_sources: dict[int, GitSource] = {}
    """By the id of their stack."""
    standbys: dict[int, Standby] = {}
    """By the id of their stack."""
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
    """The results of recent commands by proposal id, so that a retried command is applied only once.

    They are split into chunks, oldest first; see node.state.recent.
    """
    forgotten: int = 0
    """How many results were dropped from `recent` since the cluster began."""

    def table[R: AnyRow](self, kind: type[R]) -> Mapping[int, R]:
        """Return the rows of a type by their id."""
        rows: Mapping[int, R] = getattr(self, TABLE_OF[kind])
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
    "login_providers",
    "external_accounts",
    "audit_log",
    "histories",
    "pull_tasks",
    "registries",
    "registry_credentials",
    "certificates",
    "secrets",
    "environment_keys",
    "domain_issuers",
    "domain_certificates",
    "backup_repositories",
    "machines",
    "volumes",
    "volume_tasks",
    "catalog_sources",
    "second_factors",
    "control_planes",
    "alert_receivers",
    "alert_silences",
    "dns_providers",
    "git_sources",
    "standbys",
]


"""The fields of State that hold rows by their id."""


def _tables() -> Mapping[Table, type[AnyRow]]:
    hints = ((name, hint) for name, hint in get_type_hints(State).items() if get_origin(hint) is dict)
    rows: dict[Any, Any] = {name: get_args(hint)[1] for name, hint in hints if get_args(hint)[0] is int}
    return rows


TABLES: Mapping[Table, type[AnyRow]] = _tables()
"""The type of each table's rows, as State declares it."""
TABLE_OF: Mapping[type[msgspec.Struct], Table] = {kind: table for table, kind in TABLES.items()}


class Change(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True, omit_defaults=True):
    """A row that a command changed."""

    table: Table
    id: int


def host_of_node(state: State, node: NodeId) -> Host | None:
    """Return the host row of a node, unless it was removed."""
    return next((host for host in state.hosts.values() if host.node == node and host.state != "removed"), None)


def control_plane_of(state: State, environment_id: int) -> ControlPlane | None:
    """Return an environment's Kubernetes control plane, or None until a host has created its CAs."""
    return next((row for row in state.control_planes.values() if row.environment_id == environment_id), None)
