"""The API type `launchConfig` (how to run a container), and its conversion to and from node.model.LaunchConfig.

Containers have the same fields.  Fields marked `later` are unsupported and accept only their default: no setting is
accepted and then ignored.

Functions that take `data` convert validated request data to the model; the `*_values` functions render the model for
responses.  A sidekick (`secondaryLaunchConfig`) is a container that runs next to each main container of a service.
"""

from collections.abc import Iterable, Mapping
from typing import Any

import msgspec

from node.api.calls.ids import format_id
from node.api.definitions.definition import Definition, Field, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UPDATE
from node.api.derived.rows import uuid_of
from node.http.server.errors import ApiError
from node.model import HealthCheck, LaunchConfig, Sidekick
from node.model.launch import CAPABILITIES
from node.state.rules.configs import check_labels
from node.state.tables.secret_files import MAX_MOUNTS

_TEXTS = "array[string]"
_SIDEKICKS = "only a service's containers share volumes or a network: make a service with sidekicks"
_MACHINES = "virtual machines are not built"

_RANCHER_FIELDS: dict[str, Field] = {
    "build": define(
        "dockerBuild",
        CREATE | NULLABLE,
        later="use `node compose build` or `node image push`, and name the image in imageUuid",
    ),
    "capAdd": define("array[enum]", CREATE | NULLABLE, options=CAPABILITIES),
    "capDrop": define("array[enum]", CREATE | NULLABLE, options=CAPABILITIES),
    "command": define(_TEXTS, CREATE | NULLABLE, is_private=True),
    "count": define("int", CREATE | NULLABLE, later="create one container per request, or a service with that scale"),
    "cpuSet": define("string", CREATE | NULLABLE, max_length=255),
    "cpuShares": define("int", CREATE | NULLABLE),
    "dataVolumeMounts": define("map[reference[volume]]", CREATE | NULLABLE, later="name volumes in dataVolumes"),
    "dataVolumes": define(_TEXTS, CREATE | NULLABLE),
    "dataVolumesFrom": define("array[reference[container]]", CREATE | NULLABLE, later=_SIDEKICKS),
    "devices": define(_TEXTS, CREATE | NULLABLE),
    "dns": define(_TEXTS, CREATE | NULLABLE),
    "dnsSearch": define(_TEXTS, CREATE | NULLABLE),
    "domainName": define("string", CREATE | NULLABLE, max_length=255),
    "entryPoint": define(_TEXTS, CREATE | NULLABLE, is_private=True),
    "environment": define("map[string]", CREATE),
    "expose": define(_TEXTS, CREATE | NULLABLE),
    "extraHosts": define(_TEXTS, CREATE | NULLABLE),
    "healthCheck": define("instanceHealthCheck", CREATE | NULLABLE),
    "hostname": define("string", CREATE | NULLABLE, min_length=1, max_length=255, is_filter=True),
    "imageUuid": define("string", CREATE | NULLABLE, max_length=512),
    "instanceLinks": define(
        "map[reference[instance]]", CREATE | NULLABLE, later="containers reach each other by name without links"
    ),
    "labels": define("map[string]", CREATE),
    "logConfig": define("logConfig", CREATE | NULLABLE),
    "lxcConf": define("map[string]", CREATE | NULLABLE, later="Docker has no LXC driver any more"),
    "memory": define("int", CREATE | NULLABLE),
    "memoryReservation": define(
        "int", CREATE | NULLABLE, description="the memory that the host reserves for the container, in bytes"
    ),
    "memorySwap": define("int", CREATE | NULLABLE),
    "milliCpuReservation": define(
        "int",
        CREATE | NULLABLE,
        description="the CPU that the host reserves for the container, in thousandths of a processor",
    ),
    "networkContainerId": define("reference[container]", CREATE | NULLABLE, max_length=255, later=_SIDEKICKS),
    "networkIds": define("array[reference[network]]", CREATE | NULLABLE, later="choose a network by networkMode"),
    "networkMode": define(
        "enum",
        CREATE | NULLABLE,
        options=("none", "bridge", "host", "managed", "container"),
        default="managed",
        is_filter=False,
    ),
    "pidMode": define("enum", CREATE | NULLABLE, options=("host",), is_filter=False),
    "ports": define(_TEXTS, CREATE | NULLABLE),
    "privileged": define("boolean", CREATE, default=False),
    "publishAllPorts": define("boolean", CREATE, default=False),
    "readOnly": define("boolean", CREATE, default=False),
    "registryCredentialId": define("reference[registryCredential]", CREATE | NULLABLE, max_length=255),
    "requestedHostId": define("reference[host]", CREATE | NULLABLE),
    "restartPolicy": define("restartPolicy", CREATE | NULLABLE),
    "secrets": define("array[secretMount]", CREATE | NULLABLE, max_items=MAX_MOUNTS),
    "secretReferences": define(
        _TEXTS,
        CREATE | NULLABLE,
        description="the names of the secrets whose values replace `${secret:NAME}` in the other fields",
    ),
    "securityOpt": define(_TEXTS, CREATE | NULLABLE),
    "startOnCreate": define("boolean", CREATE, default=True),
    "stdinOpen": define("boolean", CREATE, default=False),
    "tty": define("boolean", CREATE, default=False),
    "user": define("string", CREATE | NULLABLE, min_length=1, max_length=255),
    "validHostIds": define("array[reference[host]]", CREATE | NULLABLE, description="the only hosts that may run it"),
    "version": define("string", default="0", max_length=255),
    "volumeDriver": define("string", CREATE | NULLABLE, max_length=255),
    "workingDir": define("string", CREATE | NULLABLE, min_length=1, max_length=4096),
}


def _option(type_: str, description: str, **more: Any) -> Field:
    return define(type_, CREATE | NULLABLE, description=description, is_filter=False, **more)


NEWER_FIELDS: dict[str, Field] = {
    "cgroupParent": _option("string", "the parent of the container's control group", max_length=255),
    "cpuPeriod": _option("int", "the period in which cpuQuota is counted, in microseconds; by default 100000"),
    "cpuQuota": _option("int", "the processor time allowed in each cpuPeriod, in microseconds"),
    "deviceCgroupRules": _option(_TEXTS, "rules for the devices that the container may open, such as `c 188:* rw`"),
    "deviceRequests": _option("array[deviceRequest]", "graphics cards, as with docker run --gpus", max_items=8),
    "dnsOpt": _option(_TEXTS, "options in the container's resolv.conf, such as timeout:2"),
    "groupAdd": _option(_TEXTS, "additional groups of the container's user"),
    "healthCmd": _option(
        _TEXTS, "Docker's health check: CMD and arguments, CMD-SHELL and a command line, or NONE", is_private=True
    ),
    "healthIntervalMillis": _option("int", "the time between two runs of Docker's health check"),
    "healthRetries": _option("int", "how many failed health checks in a row make the container unhealthy"),
    "healthStartIntervalMillis": _option("int", "the time between two health checks of a starting container"),
    "healthStartPeriodMillis": _option("int", "the time after a start in which failed health checks do not count"),
    "healthTimeoutMillis": _option("int", "the time that one run of Docker's health check may take"),
    "ipcMode": _option("enum", "the container's IPC namespace", options=("host", "private", "shareable", "none")),
    "memorySwappiness": _option("int", "how readily the kernel swaps out the container's memory, from 0 to 100"),
    "netAlias": _option(_TEXTS, "additional DNS names of a service's containers in their stack"),
    "oomKillDisable": _option(
        "boolean", "whether the container waits instead of being killed when it is out of memory"
    ),
    "oomScoreAdj": _option("int", "the OOM score adjustment, -1000 to 1000; higher values are killed first"),
    "pidsLimit": _option("int", "the maximum number of processes; -1 for no limit"),
    "platform": _option("string", "the platform of the image, such as linux/arm64", max_length=255),
    "runInit": _option("boolean", "whether Docker's init runs as the container's first process"),
    "runtime": _option("string", "the container runtime, which the host's Docker must have", max_length=255),
    "shmSize": _option("int", "the size of /dev/shm, in bytes"),
    "stopSignal": _option("string", "the signal that stops the container, such as SIGQUIT", max_length=255),
    "stopTimeout": _option("int", "seconds between the stop signal and SIGKILL"),
    "storageOpt": _option("map[string]", "options of the storage driver, such as size"),
    "sysctls": _option("map[string]", "kernel parameters of the container's own namespaces"),
    "tmpfs": _option("map[string]", "the paths of in-memory file systems, each with its mount options"),
    "ulimits": _option("array[ulimit]", "resource limits of the container's processes", max_items=32),
    "usernsMode": _option("enum", "the container's user namespace", options=("host",)),
    "uts": _option("enum", "the container's UTS namespace", options=("host",)),
    "volumeOptions": _option(
        "map[volumeOptions]", "the driver and options of the named volumes in dataVolumes", is_private=True
    ),
}
"""Options of Docker that Rancher 1.0 lacks."""

CONFIG_FIELDS = dict(sorted((_RANCHER_FIELDS | NEWER_FIELDS).items()))
"""The fields that the types `container` and `launchConfig` share."""

_LAUNCH_ONLY: dict[str, Field] = {
    "dataVolumesFromLaunchConfigs": define(_TEXTS, CREATE | NULLABLE),
    "description": define("string", CREATE | NULLABLE, max_length=1024),
    "disks": define("array[virtualMachineDisk]", CREATE | NULLABLE, later=_MACHINES),
    "kind": define(
        "enum", CREATE | NULLABLE, max_length=255, options=("container", "virtualMachine"), default="container"
    ),
    "memoryMb": define("int", CREATE | NULLABLE, max_length=255, later=_MACHINES),
    "networkLaunchConfig": define("string", CREATE | NULLABLE),
    "requestedIpAddress": define("string", CREATE | NULLABLE, later="addresses are chosen by the cluster"),
    "userdata": define("string", CREATE | NULLABLE, max_length=65535, is_private=True, later=_MACHINES),
    "vcpu": define("int", CREATE | NULLABLE, default=1, later=_MACHINES),
}

LAUNCH_CONFIG = Definition(
    id="launchConfig",
    plural="launchConfigs",
    fields=dict(sorted({**CONFIG_FIELDS, **_LAUNCH_ONLY}.items())),
    acl={"admin": "c", "project": "c"},
)
RESTART_POLICY = Definition(
    id="restartPolicy",
    plural="restartPolicys",
    fields={"maximumRetryCount": define("int", CREATE), "name": define("string", CREATE | UPDATE)},
    acl={"admin": "c", "project": "c"},
)
LOG_CONFIG = Definition(
    id="logConfig",
    plural="logConfigs",
    fields={"config": define("map[string]", CREATE | NULLABLE), "driver": define("string", CREATE | NULLABLE)},
    acl={"admin": "c", "project": "c"},
)
ULIMIT = Definition(
    id="ulimit",
    plural="ulimits",
    fields={
        "hard": define("int", CREATE | REQUIRED),
        "name": define("string", CREATE | REQUIRED),
        "soft": define("int", CREATE | REQUIRED),
    },
    acl={"admin": "c", "project": "c"},
)
DEVICE_REQUEST = Definition(
    id="deviceRequest",
    plural="deviceRequests",
    fields={
        "capabilities": define(_TEXTS, CREATE, description="the capabilities that the driver must have, such as gpu"),
        "count": define(
            "int", CREATE, description="the number of devices; without it, those in `deviceIds`, or else all"
        ),
        "deviceIds": define(_TEXTS, CREATE),
        "driver": define(
            "string",
            CREATE,
            max_length=255,
            description="the device driver, such as nvidia; without it, any that has the capabilities",
        ),
        "options": define("map[string]", CREATE),
    },
    acl={"admin": "c", "project": "c"},
)
"""One entry of `deviceRequests`: devices that a driver gives to a container, as with `docker run --gpus`."""
VOLUME_OPTIONS = Definition(
    id="volumeOptions",
    plural="volumeOptionses",
    fields={
        "driver": define("string", CREATE | NULLABLE, max_length=255),
        "options": define("map[string]", CREATE | NULLABLE),
    },
    acl={"admin": "c", "project": "c"},
)
"""One value of `volumeOptions`: the driver and options with which a host creates a named volume."""

_MODEL_NAMES = tuple(field.encode_name for field in msgspec.structs.fields(LaunchConfig))
"""Fields with the same name and format in the model and in the API; the others are converted one by one."""


def launch_of(data: Input) -> LaunchConfig:
    """Convert checked input to the model's record."""
    if data.get("imageUuid") is None:
        raise ApiError("MissingRequired", "an image is needed, such as docker:nginx:1.30-alpine", field="imageUuid")
    if data.get("kind") == "virtualMachine":
        raise ApiError("InvalidOption", f"{_MACHINES}; leave kind out", field="kind")
    check_labels(data.get("labels") or {})
    wanted = {name: data[name] for name in _MODEL_NAMES if data.get(name) is not None}
    log = data.get("logConfig") or {}
    wanted |= {"logDriver": log.get("driver") or None, "logOptions": log.get("config") or {}}
    wanted["restartPolicy"] = _restart_text(data.get("restartPolicy") or {})
    wanted |= {name: _without_nulls(wanted[name]) for name in ("healthCheck", "volumeOptions") if name in wanted}
    wanted |= {name: [*map(_without_nulls, wanted[name])] for name in ("deviceRequests", "secrets") if name in wanted}
    try:
        return msgspec.convert(wanted, LaunchConfig)
    except msgspec.ValidationError as error:
        raise ApiError("InvalidFormat", str(error), field="launchConfig") from None


def labels_of(data: Input | None) -> LaunchConfig:
    """Return a LaunchConfig with only the labels from `data`, for a service that runs no containers."""
    return LaunchConfig(image_uuid="", labels=(data or {}).get("labels") or {})


def health_check_of(data: Input | None) -> HealthCheck | None:
    """Convert a checked instanceHealthCheck."""
    try:
        return None if data is None else msgspec.convert(_without_nulls(data), HealthCheck)
    except msgspec.ValidationError as error:
        raise ApiError("InvalidFormat", str(error), field="healthCheck") from None


def sidekicks_of(data: Iterable[Input]) -> tuple[Sidekick, ...]:
    """Convert checked secondaryLaunchConfigs."""
    return tuple(Sidekick(name=each["name"], launch=launch_of(each)) for each in data)


def _without_nulls(values: Mapping[str, Any]) -> Values:
    found = {name: value for name, value in values.items() if value is not None}
    return {name: _without_nulls(value) if isinstance(value, Mapping) else value for name, value in found.items()}


def _restart_text(policy: Input) -> str | None:
    name = policy.get("name")
    count = policy.get("maximumRetryCount")
    return f"{name}:{count}" if name == "on-failure" and count is not None else name


def launch_values(launch: LaunchConfig) -> Values:
    """Render the launch fields of a container: those that are set, and the defaults that clients expect."""
    values: Values = msgspec.to_builtins(launch)
    values.pop("isBalancer", None)
    values.pop("isSystem", None)
    driver, options = values.pop("logDriver", None), values.pop("logOptions", {})
    if driver is not None or options:
        values["logConfig"] = {"type": "logConfig", "config": options, "driver": driver}
    if (restart := values.pop("restartPolicy", None)) is not None:
        name, _, count = str(restart).partition(":")
        retries = int(count) if count.isdigit() else None
        values["restartPolicy"] = {"type": "restartPolicy", "maximumRetryCount": retries, "name": name}
    if launch.health_check is not None:
        values["healthCheck"] = health_values(launch.health_check)
    values["requestedHostId"] = format_id("host", launch.requested_host_id)
    values["validHostIds"] = [format_id("host", each) for each in launch.valid_host_ids] or None
    values["registryCredentialId"] = format_id("registryCredential", launch.registry_credential_id)
    return {**_CONFIG_DEFAULTS, **values}


def health_values(check: HealthCheck) -> Values:
    """Render a health check with all of its fields, including those left at their defaults."""
    values: Values = dict(zip(check.__struct_encode_fields__, msgspec.structs.astuple(check), strict=True))
    quorum = check.recreate_on_quorum_strategy_config
    if quorum is not None:
        shown = {"type": "recreateOnQuorumStrategyConfig", "quorum": quorum.quorum}
        values["recreateOnQuorumStrategyConfig"] = shown
    return {"type": "instanceHealthCheck", **values}


def version_of(service_id: int | None, stamp: int) -> str:
    """Return the API field `version`, by which clients tell a service's old containers from its new ones.

    `stamp` is the `version_stamp` of the service or container.  It is 0 before any upgrade, which gives "0"; any other
    stamp gives a uuid.
    """
    return uuid_of(f"version/{service_id}/{stamp}") if stamp else "0"


def launch_config_values(launch: LaunchConfig, version: str | None) -> Values:
    """Return a service's launchConfig: fields that are set, and defaults, but no nulls.

    `version` is the result of `version_of`; None omits that field.
    """
    values = {**_LAUNCH_DEFAULTS, **launch_values(launch), "imageUuid": launch.image_uuid or None, "version": version}
    shown = {name: values[name] for name in sorted(values) if values[name] is not None}
    return {"type": "launchConfig", **shown}


def sidekick_values(sidekicks: Iterable[Sidekick], version: str | None) -> list[Values]:
    """Return a service's secondaryLaunchConfigs."""
    return [
        {**launch_config_values(each.launch, version), "type": "secondaryLaunchConfig", "name": each.name}
        for each in sidekicks
    ]


def _defaults(fields: dict[str, Field]) -> Values:
    return {name: spec.default for name, spec in fields.items() if spec.default is not None}


_CONFIG_DEFAULTS, _LAUNCH_DEFAULTS = _defaults(CONFIG_FIELDS), _defaults(_LAUNCH_ONLY)
