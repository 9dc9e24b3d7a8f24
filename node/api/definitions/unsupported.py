"""Types of Rancher that Corral does not support yet: their lists are empty.

Their schemas are complete, so that clients find what they expect.  Creating one is refused with the reason.
"""

from collections.abc import Mapping

from node.api.definitions.common import (
    CONTAINER_STATES,
    CREATED_STATES,
    DEFAULT_PROCESSES,
    DEFAULT_STATES,
    LABEL_CHARS,
    MAP_STATES,
    SERVICE_STATES,
    common_fields,
    unavailable_actions,
)
from node.api.definitions.definition import Action, Definition, Field, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UNIQUE, UPDATE
from node.api.definitions.launch import CONFIG_FIELDS

_COMPOSE_AGENT = "Swarm's services are read with Docker's API, at /r/projects/ID/swarm"
_KUBERNETES = "Kubernetes has its own API, behind /r/projects/ID/kubernetes"
_VIRTUAL = "virtual machines are not built"
_AGENTS = "Corral has no agents apart from its nodes: see clusterMember"
_SNAPSHOTS = "snapshots of volumes are not built"
_REGISTERING = "hosts join by running the command of a registrationToken"
_EVENTS = "a host's agent reports what it sees to the cluster itself, not through the API"
_HEALTH = "the hosts that check a container report to the cluster, and not by the API"
_LINKS = "containers reach each other by name without links"
_PROXIES = "a service's ports are reached directly, not through the API"


def _unsupported_type(
    id_: str,
    why: str,
    fields: Mapping[str, Field],
    actions: tuple[Action, ...] = (),
    *,
    plural: str | None = None,
    is_admins_only: bool = False,
) -> Definition:
    return Definition(
        id=id_,
        plural=plural or f"{id_}s",
        fields=fields,
        actions=actions,
        acl={"admin": "r"} if is_admins_only else {"admin": "r", "project": "r"},
        later=why,
        rows=lambda call: (),
    )


_SERVICE_NAME = define(
    "string", CREATE | UPDATE | NULLABLE | REQUIRED, min_length=1, max_length=63, valid_chars=LABEL_CHARS
)
_SERVICE_FIELDS: dict[str, Field] = {
    **common_fields(SERVICE_STATES),
    "assignServiceIpAddress": define("boolean", CREATE, default=False, is_filter=False),
    "environmentId": define("reference[environment]", CREATE | REQUIRED, max_length=255),
    "externalId": define("string", NULLABLE, max_length=255),
    "fqdn": define("string", NULLABLE, is_filter=False),
    "healthState": define("string", NULLABLE, max_length=128),
    "launchConfig": define("launchConfig", CREATE | NULLABLE),
    "metadata": define("map[json]", CREATE | UPDATE | NULLABLE),
    "name": _SERVICE_NAME,
    "publicEndpoints": define("array[publicEndpoint]", NULLABLE),
    "retainIp": define("boolean", CREATE | NULLABLE, is_filter=False),
    "scale": define("int", CREATE | UPDATE, default=1, is_filter=False),
    "selectorContainer": define("string", CREATE | UPDATE | NULLABLE, max_length=4096),
    "selectorLink": define("string", CREATE | UPDATE | NULLABLE, max_length=4096),
    "startOnCreate": define("boolean", CREATE | NULLABLE, default=False, is_filter=False),
    "upgrade": define("serviceUpgrade", NULLABLE),
    "vip": define("string", CREATE | NULLABLE, max_length=255),
}


def _service_fields(*missing: str, **more: Field) -> dict[str, Field]:
    return {**{name: spec for name, spec in _SERVICE_FIELDS.items() if name not in missing}, **more}


def _service_actions(why: str) -> tuple[Action, ...]:
    """Return the actions that all services have."""
    plain = (
        "activate", "cancelrollback", "cancelupgrade", "create", "deactivate", "finishupgrade", "remove", "rollback",
        "update",
    )  # fmt: skip
    return (
        *unavailable_actions("service", why, *plain),
        *unavailable_actions("service", why, "restart", input="serviceRestart"),
        *unavailable_actions("service", why, "upgrade", input="serviceUpgrade"),
        *unavailable_actions("service", why, "addservicelink", "removeservicelink", input="addRemoveServiceLinkInput"),
        *unavailable_actions("service", why, "setservicelinks", input="setServiceLinksInput"),
    )


_SERVICES = (
    _unsupported_type(
        "composeService",
        _COMPOSE_AGENT,
        _service_fields("assignServiceIpAddress", "metadata", "retainIp", "upgrade"),
        _service_actions(_COMPOSE_AGENT),
    ),
    _unsupported_type(
        "kubernetesService",
        _KUBERNETES,
        _service_fields(
            "assignServiceIpAddress", "fqdn", "launchConfig", "metadata", "publicEndpoints", "retainIp", "scale",
            "selectorLink", "startOnCreate", "upgrade",
            selectorContainer=define("string", NULLABLE, max_length=4096),
            template=define("json"),
            vip=define("string", NULLABLE, max_length=255),
        ),
        _service_actions(_KUBERNETES),
    ),
)  # fmt: skip

_NO_MACHINE_FIELDS = (
    "build", "capAdd", "capDrop", "dataVolumeMounts", "dataVolumes", "dataVolumesFrom", "devices", "entryPoint",
    "environment", "lxcConf", "networkContainerId", "pidMode", "privileged", "publishAllPorts", "readOnly",
    "stdinOpen", "tty", "user", "workingDir",
)  # fmt: skip
_INSTANCE_PROCESSES = (
    "allocate", "create", "deallocate", "error", "migrate", "purge", "remove", "restart", "restore", "start", "update",
    "updatehealthy", "updatereinitializing", "updateunhealthy",
)  # fmt: skip
_MACHINES_AND_HOSTS = (
    _unsupported_type(
        "virtualMachine",
        _VIRTUAL,
        {
            **common_fields(CONTAINER_STATES),
            **{name: spec for name, spec in CONFIG_FIELDS.items() if name not in _NO_MACHINE_FIELDS},
            "createIndex": define("int", NULLABLE, max_length=255),
            "deploymentUnitUuid": define("string", NULLABLE, max_length=128),
            "disks": define("array[virtualMachineDisk]", CREATE | NULLABLE),
            "externalId": define("string", NULLABLE, max_length=128),
            "firstRunning": define("date", NULLABLE, max_length=255),
            "healthState": define(
                "enum",
                NULLABLE,
                max_length=128,
                options=("healthy", "unhealthy", "updating-healthy", "updating-unhealthy", "initializing"),
            ),
            "hostId": define("reference[host]", NULLABLE, is_filter=False),
            "memoryMb": define("int", CREATE | NULLABLE, default=512, max_length=255),
            "nativeContainer": define("boolean", max_length=255),
            "primaryIpAddress": define("string", is_filter=False),
            "startCount": define("int", NULLABLE, max_length=255),
            "systemContainer": define("enum", NULLABLE, max_length=128, options=("NetworkAgent", "LoadBalancerAgent")),
            "userdata": define("string", CREATE | NULLABLE, max_length=65535, is_private=True),
            "vcpu": define("int", CREATE | NULLABLE, default=1, is_filter=False),
        },
        (
            *unavailable_actions("instance", _VIRTUAL, *_INSTANCE_PROCESSES),
            *unavailable_actions("instance", _VIRTUAL, "stop", input="instanceStop"),
            *unavailable_actions("instanceConsole", _VIRTUAL, "console", input="instanceConsoleInput"),
            *unavailable_actions("hostAccess", _VIRTUAL, "logs", input="containerLogs"),
            *unavailable_actions("hostAccess", _VIRTUAL, "execute", input="containerExec"),
            *unavailable_actions("hostAccess", _VIRTUAL, "proxy", input="containerProxy"),
            *unavailable_actions("container", _VIRTUAL, "setlabels", input="setLabelsInput"),
        ),
    ),
    _unsupported_type(
        "agent",
        _AGENTS,
        {
            **common_fields(tuple(sorted((*DEFAULT_STATES, "reconnecting")))),
            "managedConfig": define("boolean", default=True, max_length=255),
            "uri": define("string", NULLABLE | UNIQUE, max_length=255),
        },
        unavailable_actions("agent", _AGENTS, *DEFAULT_PROCESSES, "reconnect"),
        is_admins_only=True,
    ),
    _unsupported_type(
        "register",
        _REGISTERING,
        {
            **common_fields(DEFAULT_STATES),
            "accessKey": define("string", is_filter=False),
            "key": define("string", CREATE | NULLABLE | REQUIRED, max_length=255),
            "secretKey": define("string", is_filter=False),
        },
        (
            *unavailable_actions("genericObject", _REGISTERING, *DEFAULT_PROCESSES),
            *unavailable_actions("instance", _REGISTERING, "stop", input="instanceStop"),
        ),
        plural="register",
    ),
)  # fmt: skip

_STORED = (
    _unsupported_type(
        "snapshot",
        _SNAPSHOTS,
        {
            **common_fields(("backed-up", "backing-up", "created", "creating", "removed", "removing", "requested")),
            "managedVolumeUUID": define("string", NULLABLE, is_filter=False),
            "volumeId": define("reference[volume]", CREATE | REQUIRED, max_length=255),
        },
        unavailable_actions("snapshot", _SNAPSHOTS, "backup", "create", "remove"),
    ),
)  # fmt: skip


def _event_fields(*missing: str, **more: Field) -> dict[str, Field]:
    common = {name: spec for name, spec in common_fields(CREATED_STATES).items() if name not in missing}
    return {**common, **more}


_REPORTED = define("reference[account]", NULLABLE, max_length=255)
_PLAIN = define("string", NULLABLE, max_length=255)
_EVENTS_TYPES = (
    _unsupported_type(
        "containerEvent",
        _EVENTS,
        _event_fields(
            "description", "name", "removed", "uuid",
            dockerInspect=define("json"),
            externalFrom=_PLAIN,
            externalId=_PLAIN,
            externalStatus=_PLAIN,
            externalTimestamp=define("int", NULLABLE, max_length=255),
            hostId=define("reference[host]", NULLABLE, max_length=255),
            reportedHostUuid=_PLAIN,
        ),
        unavailable_actions("containerEvent", _EVENTS, "create", "remove"),
    ),
    _unsupported_type(
        "serviceEvent",
        _HEALTH,
        _event_fields(
            externalTimestamp=define("int", NULLABLE, max_length=255),
            healthcheckUuid=_PLAIN,
            hostId=define("reference[host]", NULLABLE, max_length=255),
            instanceId=define("reference[instance]", NULLABLE, max_length=255),
            reportedHealth=_PLAIN,
        ),
        unavailable_actions("serviceEvent", _HEALTH, "create", "remove"),
    ),
    _unsupported_type(
        "externalEvent",
        _EVENTS,
        _event_fields(
            "description", "name", "removed", eventType=_PLAIN, externalId=_PLAIN, reportedAccountId=_REPORTED
        ),
        unavailable_actions("externalEvent", _EVENTS, "create", "remove"),
    ),
    _unsupported_type(
        "externalHostEvent",
        _EVENTS,
        _event_fields(
            "description", "name", "removed",
            deleteHost=define("boolean", CREATE, default=False, is_filter=False),
            eventType=define("string", CREATE | NULLABLE, max_length=255),
            externalId=_PLAIN,
            hostId=define("reference[host]", CREATE | NULLABLE, is_filter=False),
            hostLabel=define("string", CREATE | NULLABLE, is_filter=False),
            reportedAccountId=_REPORTED,
        ),
        unavailable_actions("externalEvent", _EVENTS, "create", "remove"),
    ),
    _unsupported_type(
        "healthcheckInstanceHostMap",
        _HEALTH,
        {
            **common_fields(MAP_STATES),
            "healthState": define("string", NULLABLE, max_length=128),
            "hostId": define("reference[host]", NULLABLE, max_length=255),
            "instanceId": define("reference[instance]", NULLABLE, max_length=255),
        },
        unavailable_actions("healthcheckInstanceHostMap", _HEALTH, "create", "remove"),
    ),
    _unsupported_type(
        "instanceLink",
        _LINKS,
        {
            **common_fields(DEFAULT_STATES),
            "instanceId": define("reference[instance]", NULLABLE, max_length=255),
            "linkName": _PLAIN,
            "ports": define("array[json]", admin_only=True),
            "targetInstanceId": define("reference[instance]", UPDATE | NULLABLE, max_length=255),
        },
        unavailable_actions("instanceLink", _LINKS, *DEFAULT_PROCESSES),
    ),
    _unsupported_type(
        "serviceProxy",
        _PROXIES,
        {
            "port": define("int", CREATE | NULLABLE, default=80, min=0, is_filter=False),
            "scheme": define("enum", CREATE, default="http", options=("http", "https"), is_filter=False),
            "service": define("string", CREATE | REQUIRED, min_length=1, is_filter=False),
            "token": define("string", is_filter=False),
            "url": define("string", is_filter=False),
        },
        plural="serviceProxies",
    ),
)  # fmt: skip

UNSUPPORTED: tuple[Definition, ...] = (*_SERVICES, *_MACHINES_AND_HOSTS, *_STORED, *_EVENTS_TYPES)
