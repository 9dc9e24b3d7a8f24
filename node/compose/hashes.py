"""Computes the config hashes by which rancher-compose 0.7 detects unchanged services (docs/reference/compose.md).

The hashes are stored only for rancher-compose; Corral itself compares field by field. rancher-compose hashes its Go
structs under their YAML names: keys are sorted, a zero byte follows every key and value, and empty values are omitted.
Container settings are hashed as `POST scripts/transform` returns them, so fields that rancher-compose does not know are
left out.
"""

import hashlib
from collections.abc import Iterator, Mapping
from typing import Any

import msgspec

from node.compose.project import HASH, selector_labels
from node.model import LaunchConfig, ServiceConfig, Sidekick
from node.state.resources.published import parse_port
from node.state.rules.engine import without_no_create
from node.state.service_kinds import KINDS

_UNHASHED = frozenset({HASH, "links", "scale", "selector_container", "selector_link", "environment_id"})
"""Keys that are excluded from the hash at any depth."""
_VERBATIM_FIELDS = (
    "cap_add", "cap_drop", "command", "cpu_set", "cpu_shares", "data_volumes_from_launch_configs", "devices", "dns",
    "dns_search", "domain_name", "entry_point", "environment", "extra_hosts", "hostname", "image_uuid", "labels",
    "memory", "memory_swap", "network_launch_config", "network_mode", "pid_mode", "privileged", "read_only",
    "security_opt", "stdin_open", "tty", "user", "working_dir",
)  # fmt: skip


def with_hashes(config: ServiceConfig, health_checks: Mapping[str, Mapping[str, Any]]) -> ServiceConfig:
    """Return `config` with the service's hash in its metadata, and each container's hash in its labels.

    `health_checks` maps the name of the service or of a sidekick (sidecar) to the `health_check` settings that the file
    sets explicitly.
    """
    own = health_checks.get(config.name)
    service = _struct({"name": config.name, "metadata": config.metadata, "retain_ip": config.retain_ip})
    metadata = {**config.metadata, HASH: _digest({"service": service, **_health_check(own)})}
    if not KINDS[config.kind].has_containers:
        return msgspec.structs.replace(config, metadata=metadata)
    sidekicks = tuple(
        Sidekick(
            name=each.name, launch=_hashed(each.launch, name=each.name, **_health_check(health_checks.get(each.name)))
        )
        for each in config.sidekicks
    )
    image = "" if config.launch.is_balancer else config.launch.image_uuid
    labels = config.launch.labels | selector_labels(config)
    launch = _hashed(config.launch, image_uuid=image, labels=labels, **_health_check(own))
    return msgspec.structs.replace(config, metadata=metadata, launch=launch, sidekicks=sidekicks)


def _hashed(launch: LaunchConfig, **more: Any) -> LaunchConfig:
    volumes = list(map(without_no_create, launch.data_volumes))
    ports = sorted(launch.ports, key=lambda text: (parse_port(text).private, parse_port(text).protocol))
    fields = {
        **{name: getattr(launch, name) for name in _VERBATIM_FIELDS},
        "data_volumes": sorted(each for each in volumes if ":" not in each) + [each for each in volumes if ":" in each],
        "ports": [each.removeprefix("0.0.0.0:").removeprefix(":") for each in ports],
        "log_config": _struct({"driver": launch.log_driver, "config": launch.log_options}),
        **more,
    }
    return msgspec.structs.replace(launch, labels={**launch.labels, HASH: _digest(_struct(fields, "container"))})


def _health_check(settings: Mapping[str, Any] | None) -> dict[str, Any]:
    if settings is None:
        return {}
    nested = {
        key: _struct(msgspec.structs.asdict(each)) for key, each in settings.items() if isinstance(each, msgspec.Struct)
    }
    return {"health_check": _struct({**settings, **nested})}


def _struct(fields: Mapping[str, Any], type_: str = "") -> dict[str, Any]:
    return {"resource": {"id": "", "type": type_, "actions": {}}, **{key: each for key, each in fields.items() if each}}


def _digest(fields: Mapping[str, Any]) -> str:
    return hashlib.sha1("".join(f"{word}\0" for word in _words(fields)).encode(), usedforsecurity=False).hexdigest()


def _words(value: Any) -> Iterator[str]:
    if isinstance(value, dict):
        for key in sorted(value.keys() - _UNHASHED):
            yield key
            yield from _words(value[key])
    elif isinstance(value, list | tuple):
        for each in value:
            yield from _words(each)
    elif isinstance(value, float):
        yield repr(value).removesuffix(".0")
    else:
        yield "<nil>" if value is None else str(value).lower() if isinstance(value, bool) else str(value)
