"""All resource types of the API.  Their fields, links, actions and rights are declared here and nowhere else.

A row is the record behind one resource.  Some collections mix types: `services` lists all kinds of services, `accounts`
also lists environments (type `project`), and the base type `instance` lists containers.
"""

from collections.abc import Mapping
from typing import Any

from node.api.definitions.accounts import ACCOUNT, CHANGE_SECRET_INPUT, LOCAL_AUTH_CONFIG, PASSWORD
from node.api.definitions.alerts import ALERTS
from node.api.definitions.audit import AUDIT_LOG
from node.api.definitions.authority import AUTHORITY
from node.api.definitions.backup_repositories import BACKUP_REPOSITORIES
from node.api.definitions.balancers import LOAD_BALANCER_SERVICE, PORT_RULE
from node.api.definitions.balances import BALANCE
from node.api.definitions.catalog import CATALOG_SOURCES
from node.api.definitions.certificates import CERTIFICATE
from node.api.definitions.change_plans import CHANGE_EFFECT, CHANGE_PLAN
from node.api.definitions.client_configs import CLIENT_CONFIG
from node.api.definitions.clouds import MACHINES
from node.api.definitions.cluster import (
    CLUSTER,
    CLUSTER_MEMBER,
    CONTACT_INPUT,
    DOCTOR_INPUT,
    DOCTOR_REPORT,
    LEAVE_INPUT,
    TRANSFER_LEADER_INPUT,
)
from node.api.definitions.composing import COMPOSE_CONFIG, COMPOSE_CONFIG_INPUT
from node.api.definitions.containers import CONTAINER, INSTANCE, INSTANCE_STOP
from node.api.definitions.definition import Definition, define
from node.api.definitions.dns_providers import DNS_PROVIDER
from node.api.definitions.domain_options import DOMAIN_OPTIONS
from node.api.definitions.domains import DOMAIN
from node.api.definitions.endpoints import PUBLIC_ENDPOINT
from node.api.definitions.expose_maps import SERVICE_EXPOSE_MAP
from node.api.definitions.external_services import EXTERNAL_SERVICE
from node.api.definitions.field_flags import CREATE
from node.api.definitions.forecasts import FORECAST, FORECAST_EFFECT
from node.api.definitions.git_sources import GIT_DEPLOYMENT, GIT_SOURCE
from node.api.definitions.history import HISTORY_EVENT
from node.api.definitions.host_roles import HOST_DEMOTION
from node.api.definitions.hosts import HOST, HOST_DATA
from node.api.definitions.identities import IDENTITY
from node.api.definitions.job_runs import JOB_RUN, JOB_SCHEDULE
from node.api.definitions.key_rotations import KEY_ROTATION
from node.api.definitions.keys import API_KEY, REGISTRATION_TOKEN
from node.api.definitions.kubernetes_recovery import ETCD_RECOVERY
from node.api.definitions.launch import (
    DEVICE_REQUEST,
    LAUNCH_CONFIG,
    LOG_CONFIG,
    RESTART_POLICY,
    ULIMIT,
    VOLUME_OPTIONS,
)
from node.api.definitions.links import SERVICE_CONSUME_MAP
from node.api.definitions.local_images import LOCAL_IMAGES
from node.api.definitions.login_approvals import LOGIN_APPROVAL
from node.api.definitions.login_providers import LOGIN_PROVIDERS
from node.api.definitions.logs import CONTAINER_LOGS
from node.api.definitions.lookups import DNS_LOOKUP, DNS_LOOKUP_INPUT
from node.api.definitions.members import CHANGE_MEMBER_INPUT, PROJECT_MEMBER, SET_PROJECT_MEMBERS_INPUT
from node.api.definitions.networking import NETWORKING
from node.api.definitions.payloads import PAYLOADS
from node.api.definitions.placements import SERVICE_PLACEMENT
from node.api.definitions.preferences import USER_PREFERENCE
from node.api.definitions.problems import PROBLEM
from node.api.definitions.process_instances import PROCESS_INSTANCE
from node.api.definitions.projects import PROJECT
from node.api.definitions.pull_tasks import PULL_TASK
from node.api.definitions.recovery import RECOVER_INPUT, RECOVERY_PLAN
from node.api.definitions.registries import REGISTRY, REGISTRY_CREDENTIAL
from node.api.definitions.releases import RELEASES
from node.api.definitions.remedies import REMEDY
from node.api.definitions.rescues import RESCUES
from node.api.definitions.second_factors import SECOND_FACTORS
from node.api.definitions.secret_uses import SECRET_USE
from node.api.definitions.secrets import SECRETS
from node.api.definitions.self_upgrade import CLUSTER_UPGRADES
from node.api.definitions.service_networks import SERVICE_NETWORK
from node.api.definitions.services import DNS_SERVICE, SERVICE
from node.api.definitions.settings import ACTIVE_SETTING, SETTING
from node.api.definitions.stack_clones import STACK_CLONES
from node.api.definitions.stack_plans import STACK_PLAN
from node.api.definitions.stack_specs import STACK_SPECS
from node.api.definitions.stacks import STACK
from node.api.definitions.standbys import FAILOVER_INPUT, STANDBY
from node.api.definitions.state_backups import STATE_BACKUPS
from node.api.definitions.storage import STORAGE
from node.api.definitions.streams import (
    CONTAINER_COPY,
    CONTAINER_EXEC,
    CONTAINER_FORWARD,
    CONTAINER_PROXY,
    HOST_ACCESS,
    STATS_ACCESS,
    SUBSCRIBE,
)
from node.api.definitions.swarm_recovery import SWARM_RECOVERY
from node.api.definitions.swarm_stacks import COMPOSE_PROJECT
from node.api.definitions.unsupported import UNSUPPORTED
from node.api.definitions.upgrades import LAUNCH_VERSION, UPGRADE_PACE
from node.api.definitions.volume_backups import VOLUME_TASK
from node.api.definitions.volume_binding import VOLUME_BINDING
from node.api.definitions.volume_moves import VOLUME_MOVES
from node.api.definitions.volumes import VOLUME_RENAMING
from node.api.definitions.webhooks import REDEPLOY, REDEPLOY_STEP, WEBHOOK
from node.model import Environment, ServiceKind

SCHEMA = Definition(
    id="schema",
    plural="schemas",
    fields={
        "collectionActions": define("map[json]", CREATE),
        "collectionFields": define("map[json]", CREATE),
        "collectionFilters": define("map[json]", CREATE),
        "collectionMethods": define("array[string]", CREATE),
        "includeableLinks": define("array[string]", CREATE),
        "pluralName": define("string", CREATE, is_filter=False),
        "resourceActions": define("map[json]", CREATE),
        "resourceFields": define("map[json]", CREATE),
        "resourceMethods": define("array[string]", CREATE),
    },
    acl={"admin": "r", "project": "r"},
)
"""The type of the entries of `/v1/schemas`, each of which describes one resource type."""

DEFINITIONS: tuple[Definition, ...] = (
    SCHEMA, LOG_CONFIG, RESTART_POLICY, PUBLIC_ENDPOINT, API_KEY, CONTAINER, INSTANCE_STOP, PROJECT, LAUNCH_CONFIG,
    STACK, HOST, INSTANCE, SERVICE, DNS_SERVICE, SERVICE_EXPOSE_MAP, REGISTRATION_TOKEN, CLUSTER, CLUSTER_MEMBER,
    RECOVER_INPUT, RECOVERY_PLAN,
    LEAVE_INPUT, TRANSFER_LEADER_INPUT, CHANGE_MEMBER_INPUT, CONTAINER_PROXY, CONTAINER_COPY, CONTAINER_FORWARD,
    DOCTOR_INPUT, DOCTOR_REPORT, LAUNCH_VERSION, SERVICE_CONSUME_MAP, *STORAGE, *NETWORKING, *PAYLOADS,
    *BACKUP_REPOSITORIES, VOLUME_TASK, *STACK_CLONES,
    COMPOSE_CONFIG, COMPOSE_CONFIG_INPUT, DNS_LOOKUP, DNS_LOOKUP_INPUT, SERVICE_PLACEMENT, PULL_TASK, PROCESS_INSTANCE,
    VOLUME_BINDING, VOLUME_RENAMING, *VOLUME_MOVES, *LOCAL_IMAGES, *MACHINES, DNS_PROVIDER, GIT_SOURCE, GIT_DEPLOYMENT,
    STANDBY, FAILOVER_INPUT,
    DEVICE_REQUEST, CLIENT_CONFIG, SWARM_RECOVERY, ETCD_RECOVERY, PROBLEM, FORECAST, FORECAST_EFFECT,
    BALANCE, DOMAIN, HOST_DATA, STACK_PLAN, ULIMIT, VOLUME_OPTIONS, LOAD_BALANCER_SERVICE, PORT_RULE, SERVICE_NETWORK,
    HOST_DEMOTION, REMEDY, *RESCUES, CHANGE_EFFECT, CHANGE_PLAN, SECRET_USE,
    *STATE_BACKUPS, *CATALOG_SOURCES, *ALERTS, DOMAIN_OPTIONS, JOB_SCHEDULE, JOB_RUN,
    WEBHOOK, REDEPLOY, REDEPLOY_STEP, UPGRADE_PACE, *RELEASES, *STACK_SPECS, *SECOND_FACTORS, LOGIN_APPROVAL,
    CONTAINER_LOGS, CONTAINER_EXEC, HOST_ACCESS, STATS_ACCESS, SUBSCRIBE, COMPOSE_PROJECT, *UNSUPPORTED,
    ACCOUNT, PASSWORD, CHANGE_SECRET_INPUT, LOCAL_AUTH_CONFIG, IDENTITY, PROJECT_MEMBER, SET_PROJECT_MEMBERS_INPUT,
    *LOGIN_PROVIDERS,
    SETTING, ACTIVE_SETTING, AUDIT_LOG, HISTORY_EVENT, USER_PREFERENCE, REGISTRY, REGISTRY_CREDENTIAL, CERTIFICATE,
    *SECRETS, *CLUSTER_UPGRADES, *AUTHORITY, KEY_ROTATION, CONTACT_INPUT, EXTERNAL_SERVICE,
)  # fmt: skip

SERVICE_KINDS: Mapping[ServiceKind, Definition] = {
    "service": SERVICE,
    "dnsService": DNS_SERVICE,
    "externalService": EXTERNAL_SERVICE,
    "loadBalancerService": LOAD_BALANCER_SERVICE,
}
"""The resource type of each kind of service; the collection `services` lists all of them."""

BY_ID = {definition.id: definition for definition in DEFINITIONS}
BY_PATH = {
    **{definition.id.lower(): definition for definition in DEFINITIONS},
    **{definition.plural.lower(): definition for definition in DEFINITIONS},
}
"""Definitions by their name in a URL path, singular or plural, in lower case."""

LINKED_ONLY = {"agents": "agent"}
"""Link name → type, for links that a project shows even to callers who cannot see that type.

These links lead to empty lists.
"""


def definition_of_row(row: Any, requested: Definition) -> Definition:
    """Return the concrete type with which `row` is shown in the collection of the type `requested`."""
    return CONTAINER if requested.is_base else definition_for_changes(row, requested)


def listed_types(requested: Definition) -> tuple[Definition, ...]:
    """Return the types of the rows in a list of `requested`."""
    if requested is SERVICE:
        return tuple(SERVICE_KINDS.values())
    if requested is ACCOUNT:
        return (ACCOUNT, PROJECT)
    return (CONTAINER,) if requested.is_base else (requested,)


def definition_for_changes(row: Any, requested: Definition) -> Definition:
    """Return the type whose rules apply when `row` is changed through the collection of `requested`.

    Unlike `definition_of_row`, this does not replace a base type by its concrete type.
    """
    if requested is SERVICE and row is not None:
        return SERVICE_KINDS[row.kind]
    return PROJECT if requested is ACCOUNT and isinstance(row, Environment) else requested
