"""What Go's encoding/json does with answers and requests, by the structs that Rancher's clients declare.

Reading: a field that the struct lacks is ignored; null leaves a number or text as it was and empties the rest; maps
and structs are merged into what was there; any value of another type fails the whole answer: an int takes `2`, neither
`2.0` nor `"2"`.  Writing: zero values are left out, except a resource's links and actions.
"""

import json
from typing import Any

Record = dict[str, Any]
"""A struct: its fields by their JSON names, zero values absent."""

SCALARS = {"string": str, "int": int, "bool": bool}
LIST, MAP = "[]", "map[string]"


def _fields(*declared: str) -> dict[str, str]:
    """Return kinds by field, from lines that each name a kind, as Go writes it, and its fields."""
    return {name: kind for kind, *names in map(str.split, declared) for name in names}


_RESOURCE = _fields("string id type", "map[string]string links actions")
_ROW = _RESOURCE | _fields(
    "string accountId created description kind name removed removeTime state",
    "string transitioning transitioningMessage uuid",
    "int transitioningProgress",
    "map[string]any data",
)
_CONTAINER = _ROW | _fields(
    "string agentId allocationState cpuSet deploymentUnitUuid domainName externalId firstRunning healthState",
    "string hostname imageUuid networkContainerId networkMode pidMode primaryIpAddress registryCredentialId",
    "string requestedHostId systemContainer token user version volumeDriver workingDir",
    "int count cpuShares createIndex memory memorySwap startCount",
    "bool nativeContainer privileged publishAllPorts readOnly startOnCreate stdinOpen tty",
    "[]string capAdd capDrop command dataVolumes dataVolumesFrom devices dns dnsSearch entryPoint expose",
    "[]string extraHosts networkIds ports securityOpt",
    "map[string]string dataVolumeMounts environment instanceLinks labels lxcConf",
    "map[string]any build",
    "healthCheck healthCheck",
    "logConfig logConfig",
    "restartPolicy restartPolicy",
)
_SERVICE = _ROW | _fields(
    "string environmentId externalId fqdn healthState selectorContainer selectorLink vip",
    "int createIndex currentScale scale",
    "bool assignServiceIpAddress retainIp startOnCreate",
    "map[string]any metadata",
    "[]any publicEndpoints",
    "launchConfig launchConfig",
    "[]launchConfig secondaryLaunchConfigs",
    "serviceUpgrade upgrade",
)
_TEMPLATE = _RESOURCE | _fields(
    "string catalogId category defaultVersion description isSystem license maintainer minimumRancherVersion",
    "string name path templateBase",
    "map[string]any files upgradeVersionLinks versionLinks",
)

STRUCTS = {
    "resource": _RESOURCE,
    "collection": _fields(
        "string type resourceType",
        "map[string]string links createTypes actions sortLinks",
        "pagination pagination",
        "sort sort",
        "map[string][]condition filters",
        "map[string]any createDefaults",
    ),
    "pagination": _fields("string marker first previous next", "int limit total", "bool partial"),
    "sort": _fields("string name order reverse"),
    "condition": _fields("string modifier", "any value"),
    "schema": _RESOURCE
    | _fields(
        "string pluralName",
        "[]string resourceMethods collectionMethods includeableLinks",
        "map[string]field resourceFields collectionFields",
        "map[string]action resourceActions collectionActions",
        "map[string]filter collectionFilters",
    ),
    "field": _fields(
        "string type validChars invalidChars",
        "any default",
        "bool unique nullable create required update",
        "int minLength maxLength min max",
        "[]string options",
    ),
    "action": _fields("string input output"),
    "filter": _fields("[]string modifiers"),
    "environment": _ROW
    | _fields(
        "string dockerCompose externalId healthState previousExternalId rancherCompose",
        "map[string]string environment outputs previousEnvironment",
        "bool startOnCreate",
    ),
    "service": _SERVICE,
    "loadBalancerService": _SERVICE
    | _fields("string defaultCertificateId", "[]string certificateIds", "map[string]any loadBalancerConfig"),
    "dnsService": _SERVICE,
    "externalService": _SERVICE | _fields("string hostname", "[]string externalIpAddresses"),
    "container": _CONTAINER,
    "launchConfig": _CONTAINER
    | _fields(
        "string networkLaunchConfig requestedIpAddress userdata",
        "int memoryMb vcpu",
        "[]string dataVolumesFromLaunchConfigs",
        "[]any disks",
    ),
    "healthCheck": _fields(
        "string requestLine strategy",
        "int healthyThreshold initializingTimeout interval port reinitializingTimeout responseTimeout",
        "int unhealthyThreshold",
        "map[string]any recreateOnQuorumStrategyConfig",
    ),
    "logConfig": _RESOURCE | _fields("string driver", "map[string]any config"),
    "restartPolicy": _fields("string name", "int maximumRetryCount"),
    "serviceConsumeMap": _ROW | _fields("string consumedServiceId serviceId", "[]string ports"),
    "serviceLink": _RESOURCE | _fields("string name serviceId"),
    "setServiceLinksInput": _RESOURCE | _fields("[]serviceLink serviceLinks"),
    "serviceUpgrade": _RESOURCE | _fields("inService inServiceStrategy", "toService toServiceStrategy"),
    "inService": _RESOURCE
    | _fields(
        "int batchSize intervalMillis",
        "bool startFirst",
        "launchConfig launchConfig previousLaunchConfig",
        "[]launchConfig secondaryLaunchConfigs previousSecondaryLaunchConfigs",
    ),
    "toService": _RESOURCE
    | _fields("string toServiceId", "int batchSize finalScale intervalMillis", "bool updateLinks"),
    "serviceRestart": _RESOURCE | _fields("rollingRestart rollingRestartStrategy"),
    "rollingRestart": _RESOURCE | _fields("int batchSize intervalMillis"),
    "hostAccess": _RESOURCE | _fields("string token url"),
    "pullTask": _ROW | _fields("string image mode", "map[string]string labels status"),
    "host": _ROW
    | _fields(
        "string agentId agentState apiProxy hostname physicalHostId",
        "int computeTotal",
        "any info",
        "map[string]any labels",
        "[]any publicEndpoints",
    ),
    "instance": _ROW | _fields("string externalId hostId"),
    "machine": _ROW | _fields("string driver externalId", "map[string]any labels"),
    "project": _ROW
    | _fields(
        "bool allowSystemRole kubernetes mesos publicDns swarm", "[]any members", "map[string]any servicesPortRange"
    ),
    "volume": _ROW
    | _fields(
        "string driver externalId imageId instanceId uri",
        "bool isHostPath",
        "map[string]any driverOpts",
    ),
    "setting": _RESOURCE | _fields("string activeValue name source value", "bool inDb"),
    "template": _TEMPLATE,
    "templateVersion": _TEMPLATE | _fields("string projectURL version", "[]any questions"),
}


class UnmarshalError(Exception):
    """An answer that a client in Go cannot read."""


def unmarshal(raw: bytes, kind: str, into: Record | None = None) -> Record:
    """Read an answer into a struct, a new one unless given."""
    return _read(kind, _parse(raw), into, kind) or {}


def unmarshal_collection(raw: bytes, kind: str) -> list[Record]:
    """Read a list of one type's rows, and all that is said about the list."""
    unmarshal(raw, "collection")
    return _read(LIST + kind, _parse(raw).get("data"), None, f"{kind} data") or []


def marshal(kind: str, record: Record | None) -> bytes:
    """Write a struct as a request's body."""
    return json.dumps(None if record is None else _written(kind, record)).encode()


def _parse(raw: bytes) -> Any:
    if not raw:
        raise UnmarshalError("unexpected end of JSON input")
    return json.loads(raw)


def _read(kind: str, value: Any, old: Any, at: str) -> Any:
    if kind == "any":
        return value
    if value is None:
        return old if kind in SCALARS else None
    if not _fits(kind, value):
        raise UnmarshalError(f"cannot unmarshal {json.dumps(value)[:80]} into Go value of type {kind}: {at}")
    if kind in SCALARS:
        return value
    if kind.startswith(LIST):
        return [_read(kind.removeprefix(LIST), item, None, f"{at}[{number}]") for number, item in enumerate(value)]
    old = dict(old or {})
    if kind.startswith(MAP):
        each = kind.removeprefix(MAP)
        return old | {key: _read(each, item, None, f"{at}.{key}") for key, item in value.items()}
    return old | _read_struct(kind, value, old, at)


def _fits(kind: str, value: Any) -> bool:
    # Not isinstance: bool is an int to Python, not to Go.
    return type(value) is SCALARS.get(kind, list if kind.startswith(LIST) else dict)


def _read_struct(kind: str, value: Record, old: Record, at: str) -> Record:
    fields = STRUCTS[kind]
    # Go takes a key in any case where no field has it exactly.
    by_lower = {name.lower(): name for name in fields}
    named = {key if key in fields else by_lower.get(key.lower()): item for key, item in value.items()}
    return {
        name: _read(fields[name], item, old.get(name), f"{at}.{name}")
        for name, item in named.items()
        if name is not None
    }


def _written(kind: str, record: Record) -> Record:
    fields = STRUCTS[kind]
    written: Record = {"links": None, "actions": None} if "links" in fields else {}
    for name, value in record.items():
        each = fields[name].removeprefix(LIST)
        if not value:
            continue
        if each not in STRUCTS:
            written[name] = value
        else:
            written[name] = [_written(each, item) for item in value] if each != fields[name] else _written(each, value)
    return written
