"""`POST scripts/transform`: converts a container from the format of `docker inspect` to that of the API.

Pure.  Equal bodies give identical answers: clients hash them to find changes of a service.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from node.api.definitions.launch import CONFIG_FIELDS
from node.engine.docker_names import CONFIG, HOST_CONFIG
from node.http.server.errors import ApiError

Json = dict[str, Any]

_OMITTED_FIELDS = ("volumeDriver",)
"""Fields that Rancher's answer lacks, since clients take them from their own files."""
_LEGACY_CONFIG_FIELDS = {"cpuSet": "Cpuset", "cpuShares": "CpuShares", "memory": "Memory", "memorySwap": "MemorySwap"}
"""Resource limits that clients of old Docker engines put into `Config`."""
_NETWORK_MODES = ("bridge", "host", "none")


def transform(body: Mapping[str, Any]) -> Json:
    """Convert Docker's `{"Name", "Config", "HostConfig"}` to a container resource of the API.

    An empty body gives an empty result. Raises ApiError for a value of the wrong type, or an unsupported network mode.
    """
    if not body:
        return {}
    config, host = _object(body, "Config"), _object(body, "HostConfig")
    image = _text(config, "Image")
    found: Json = {
        **{
            name: _plain(name, host, docker_name)
            for name, docker_name in HOST_CONFIG.items()
            if name not in _OMITTED_FIELDS
        },
        **{name: _plain(name, config, docker_name) for name, (docker_name, _) in CONFIG.items()},
        "dataVolumes": [*sorted(_object(config, "Volumes")), *_texts(host, "Binds")],
        "devices": _devices(host),
        "environment": _environment(config),
        "extraHosts": _texts(host, "ExtraHosts") if host.get("ExtraHosts") is not None else None,
        "imageUuid": f"docker:{image}" if image else None,
        "kind": "container",
        "logConfig": _log_config(host),
        "name": (_text(body, "Name") or "").removeprefix("/") or None,
        "networkMode": _network_mode(config, host),
        "ports": _ports(config, host),
        "restartPolicy": _restart_policy(host),
        "securityOpt": _texts(host, "SecurityOpt") if host.get("SecurityOpt") is not None else None,
    }
    found |= {
        name: found[name] or _plain(name, config, docker_name) for name, docker_name in _LEGACY_CONFIG_FIELDS.items()
    }
    return {"type": "container", "links": {}, "actions": {}, **dict(sorted(found.items()))}


def _plain(name: str, source: Mapping[str, Any], docker_name: str) -> Any:
    """Return a field that has the same format in Docker."""
    return _READERS[CONFIG_FIELDS[name].type](source, docker_name)


def _network_mode(config: Mapping[str, Any], host: Mapping[str, Any]) -> str:
    mode = _text(host, "NetworkMode") or "bridge"
    if _flag(config, "NetworkDisabled"):
        return "none"
    if mode == "default":
        return "bridge"
    if mode.startswith("container:"):
        detail = "a container's network is named by an id that only its host knows; use networkLaunchConfig"
        raise ApiError("InvalidOption", detail, field="networkMode")
    if mode not in _NETWORK_MODES:
        detail = f"there is no network {mode[:60]}: expected one of {', '.join(_NETWORK_MODES)}"
        raise ApiError("InvalidOption", detail, field="networkMode")
    return mode


def _ports(config: Mapping[str, Any], host: Mapping[str, Any]) -> list[str]:
    """Return the published ports, without those that are only exposed."""
    bindings = _object(host, "PortBindings")
    ports = []
    for port in sorted(_object(config, "ExposedPorts"), key=_port_order):
        for binding in _objects(bindings, port):
            public, address = _text(binding, "HostPort") or "", _text(binding, "HostIp")
            # Keep the address: without it, the port would be open on all addresses.
            where = f"{address}:" if address not in (None, "0.0.0.0") else ""
            ports.append(f"{where}{public}:{port}" if public or where else port)
    return ports


def _port_order(port: str) -> tuple[int, str]:
    number = port.partition("/")[0]
    return (int(number) if number.isascii() and number.isdigit() and len(number) < 6 else 0, port)


def _devices(host: Mapping[str, Any]) -> list[str]:
    names = (("PathOnHost", ""), ("PathInContainer", ""), ("CgroupPermissions", "rwm"))
    return [":".join(_text(device, name) or default for name, default in names) for device in _objects(host, "Devices")]


def _environment(config: Mapping[str, Any]) -> dict[str, str]:
    pairs = (item.partition("=") for item in _texts(config, "Env"))
    return {name: value for name, _, value in pairs}


def _log_config(host: Mapping[str, Any]) -> Json | None:
    """Return the log config, even with empty values: Rancher's clients read it without a null check."""
    config = _object(host, "LogConfig")
    if config.get("Type") is None and config.get("Config") is None:
        return None
    options = None if config.get("Config") is None else _strings(config, "Config")
    return {"driver": _text(config, "Type") or "", "config": options}


def _restart_policy(host: Mapping[str, Any]) -> Json | None:
    policy = _object(host, "RestartPolicy")
    name = _text(policy, "Name")
    count = _number(policy, "MaximumRetryCount") or 0
    return None if name is None else {"name": name, "maximumRetryCount": count}


def _invalid_format(name: str, wanted: str) -> ApiError:
    return ApiError("InvalidFormat", f"{name} must be {wanted}", field=name[:60])


def _object(source: Mapping[str, Any], name: str) -> Mapping[str, Any]:
    value = source.get(name)
    if value is None:
        return {}
    if not isinstance(value, Mapping):
        raise _invalid_format(name, "an object")
    return value


def _list(source: Mapping[str, Any], name: str) -> Sequence[Any]:
    value = source.get(name)
    if value is None:
        return []
    if isinstance(value, str):
        return [value]
    if not isinstance(value, list):
        raise _invalid_format(name, "an array")
    return value


def _objects(source: Mapping[str, Any], name: str) -> list[Mapping[str, Any]]:
    items = _list(source, name)
    if not all(isinstance(item, Mapping) for item in items):
        raise _invalid_format(name, "an array of objects")
    return list(items)


def _texts(source: Mapping[str, Any], name: str) -> list[str]:
    items = _list(source, name)
    if not all(isinstance(item, str) for item in items):
        raise _invalid_format(name, "an array of texts")
    return list(items)


def _strings(source: Mapping[str, Any], name: str) -> dict[str, str]:
    items = _object(source, name)
    if not all(isinstance(item, str) for item in items.values()):
        raise _invalid_format(name, "an object of texts")
    return {key: items[key] for key in sorted(items)}


def _text(source: Mapping[str, Any], name: str) -> str | None:
    """Return a text; None if it is missing or empty."""
    value = source.get(name)
    if value is not None and not isinstance(value, str):
        raise _invalid_format(name, "text")
    return value or None


def _number(source: Mapping[str, Any], name: str) -> int | None:
    """Return a whole number; None if it is missing or 0."""
    value = source.get(name)
    if value is not None and (isinstance(value, bool) or not isinstance(value, int)):
        raise _invalid_format(name, "a whole number")
    return value or None


def _flag(source: Mapping[str, Any], name: str) -> bool:
    value = source.get(name)
    if value is not None and not isinstance(value, bool):
        raise _invalid_format(name, "true or false")
    return bool(value)


_READERS: Mapping[str, Callable[[Mapping[str, Any], str], Any]] = {
    "array[enum]": _texts,
    "array[string]": _texts,
    "boolean": _flag,
    "enum": _text,
    "int": _number,
    "map[string]": _strings,
    "string": _text,
}
"""Converters by the type of a field in the API."""
