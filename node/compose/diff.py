"""Diffs a service in compose files against the deployed service, field by field.

Equivalent notations are not reported: the order of ports, `/tcp`, or a public port that the cluster has chosen.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Literal

import msgspec

from node.compose.project import HASH, ComposeService
from node.compose.write import FIELDS_WITHOUT_KEY, domain_entry, launch_keys, rancher_keys, routing_keys, schedule_keys
from node.model import LaunchConfig, ServiceConfig, ServiceNetwork
from node.state.rules.affinity import is_global
from node.state.rules.backups import backup_labels, own_settings, without_backup_labels
from node.state.rules.engine import without_no_create
from node.state.service_kinds import has_no_image
from node.state.service_ports import keep_public_ports
from node.state.traffic.domains import without_hashes

Effect = Literal["upgrade", "update", "scale", "links", "route", "share", "recreate"]
"""What is needed to apply a difference.

`upgrade` replaces the containers. `update` changes the service's own fields and keeps its containers. `scale`, `links`,
`route` and `share` change only its replica count, links, routing or shared volumes. `recreate` needs a new service.
"""

_SETS = ("ports", "expose", "volumes", "cap_add", "cap_drop", "devices", "extra_hosts", "security_opt", "secrets")


class Difference(msgspec.Struct, frozen=True):
    """A field that differs, named by its key path in compose files.  A value of None means unset."""

    field: str
    old: Any
    new: Any
    effect: Effect


def compare(current: ComposeService, wanted: ComposeService) -> list[Difference]:
    """Return the differences between the deployed service and the one in the compose files."""
    old, new = current.config, _with_backup_change(current.config, wanted.config)
    found = list(_differences(_immutable_fields(old), _immutable_fields(new), "recreate"))
    before = _launches(old)
    effect: Effect = "recreate" if has_no_image(old.launch) or has_no_image(new.launch) else "upgrade"
    for name, launch in _launches(new).items():
        if name in before and old.kind == new.kind:
            after = _keys(new, keep_public_ports(launch, before[name]))
            found += _differences(_keys(old, before[name]), after, effect, f"sidekicks.{name}." if name else "")
    found += _differences(_updatable_fields(old, new), _updatable_fields(new, new), "update")
    if wanted.sets_scale and old.scale != new.scale and not is_global(new.launch.labels):
        found.append(Difference("scale", old.scale, new.scale, "scale"))
    found += _differences(_routing(current), _routing(wanted), "route")
    if old.schedule is not None and new.schedule is not None:
        found += _differences(schedule_keys(old), schedule_keys(new), "route")
    if new.backup is not None:
        found += _differences(own_settings(old.backup, old.launch.labels), new.backup, "route", "backup.")
    return [*found, *_differences(_links(current), _links(wanted), "links")]


def merge_for_upgrade(current: ServiceConfig, wanted: ServiceConfig) -> ServiceConfig:
    """Return `wanted`, completed with the settings of `current` that the compose files do not specify."""
    before, wanted = _launches(current), _with_backup_change(current, wanted)

    def completed(name: str, launch: LaunchConfig) -> LaunchConfig:
        return msgspec.structs.replace(
            launch, **{field: getattr(before.get(name, launch), field) for field in FIELDS_WITHOUT_KEY}
        )

    sidekicks = (
        msgspec.structs.replace(each, launch=completed(each.name.lower(), each.launch)) for each in wanted.sidekicks
    )
    launch, description = completed("", wanted.launch), wanted.description or current.description
    return msgspec.structs.replace(wanted, launch=launch, sidekicks=tuple(sidekicks), description=description)


def _with_backup_change(current: ServiceConfig, wanted: ServiceConfig) -> ServiceConfig:
    """Return `wanted` with the deployed backup labels, and with `backup` set only if the files change the settings.

    Release 0.4 stored `x-corral.backup` as labels, and to remove those would replace the containers. If neither side
    has the field `backup`, the labels are compared like all others.
    """
    if wanted.backup is None and current.backup is None:
        return wanted
    settings = own_settings(wanted.backup, wanted.launch.labels)
    is_omitted = wanted.backup is None and not settings
    stays = is_omitted or settings == own_settings(current.backup, current.launch.labels)
    labels = without_backup_labels(wanted.launch.labels) | backup_labels(current.launch.labels)
    launch = msgspec.structs.replace(wanted.launch, labels=labels)
    return msgspec.structs.replace(wanted, launch=launch, backup=None if stays else settings)


def _launches(config: ServiceConfig) -> dict[str, LaunchConfig]:
    return {"": config.launch, **{each.name.lower(): each.launch for each in config.sidekicks}}


def _immutable_fields(config: ServiceConfig) -> dict[str, Any]:
    sidekicks = sorted(each.name.lower() for each in config.sidekicks)
    kind = config.kind if config.schedule is None else "scheduled job"
    return {"kind": kind, "retain_ip": config.retain_ip, "sidekicks": sidekicks}


def _updatable_fields(config: ServiceConfig, wanted: ServiceConfig) -> dict[str, Any]:
    """Return the fields that change in place.  A description added by a user stays, unless the files have one."""
    return {
        "metadata": {key: value for key, value in config.metadata.items() if key != HASH},
        "depends_on": config.depends_on,
        "description": wanted.description and config.description,
    }


def _routing(service: ComposeService) -> dict[str, Any]:
    config = service.config
    keys: dict[str, Any] = routing_keys(service) | {
        "endpoint_mode": "vip" if config.has_vip else "dnsrr",
        "domains": [domain_entry(without_hashes(each)) for each in config.domains] or None,
        "networks": sorted(map(_describe_network, config.networks)) or None,
        "selector_link": config.selector_link or None,
        "selector_container": config.selector_container or None,
    }
    for rule in keys.get("lb_config", {}).get("port_rules", ()):
        if "service" in rule:
            rule["service"] = rule["service"].lower()
    return keys | {key: sorted(keys[key]) for key in ("certs", "external_ips") if key in keys}


def _describe_network(network: ServiceNetwork) -> str:
    shared = network.shared_name and f" (shared as {network.shared_name})"
    return network.name + shared + (" (internal)" if network.is_internal else "")


def _links(service: ComposeService) -> dict[str, Any]:
    rules = {each.target.lower(): list(each.ports) for each in service.links if each.ports}
    return {
        "links": sorted({f"{each.target}:{each.alias}".lower() for each in service.links}),
        "targets": rules or None,
    }


def _keys(config: ServiceConfig, launch: LaunchConfig) -> dict[str, Any]:
    keys = launch_keys(config, launch) | rancher_keys(launch)
    if "volumes" in keys:  # That a source must exist is no reason to replace containers which have it.
        keys["volumes"] = list(map(without_no_create, launch.data_volumes))
    keys["volume_options"] = msgspec.to_builtins(launch.volume_options)
    if "ports" in keys:
        implied = "" if launch.is_balancer else "/tcp"
        keys["ports"] = [each.lower().removeprefix("0.0.0.0:").removesuffix(implied) for each in launch.ports]
    return keys | {key: sorted(keys[key], key=str) for key in _SETS if key in keys}


def _differences(
    old: Mapping[str, Any], new: Mapping[str, Any], effect: Effect, path: str = ""
) -> Iterator[Difference]:
    for key in {**new, **old}:
        one, other = old.get(key), new.get(key)
        if isinstance(one, dict | None) and isinstance(other, dict | None) and (one or other):
            yield from _differences(one or {}, other or {}, effect, f"{path}{key}.")
        elif one != other:
            yield Difference(path + key, one, other, effect)
