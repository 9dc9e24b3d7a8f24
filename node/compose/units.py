"""Combines the parsed entries under `services` into services, resolving sidekicks, links and dependencies.

Entries that share volumes or a network namespace must run on one host, so they form a *unit*, like a pod: one primary
entry and its sidekicks (sidecars). The result is validated with the rules of node.state, so that errors have a line
number and precede any change.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from graphlib import CycleError, TopologicalSorter
from typing import Any

from node.compose import values
from node.compose.document import ComposeError, MisplacedSecretError, Value, suggest
from node.compose.entry import ServiceEntry
from node.compose.hashes import with_hashes
from node.compose.keys import read_keys
from node.compose.mending import build_leniently
from node.compose.networks import networks_of
from node.compose.project import (
    HASH,
    SIDEKICKS,
    TARGET_LABEL,
    ComposeService,
    NamedLink,
    NamedRoutes,
    UpgradeStrategy,
    service_name,
)
from node.compose.traffic import (
    declares_domains,
    is_haproxy_image,
    locate_errors,
    read_balancer,
    read_domains,
    read_external,
)
from node.model import LaunchConfig, RefusedError, ServiceConfig, ServiceKind, ServiceNetwork, Sidekick, UpgradePace
from node.state.clashes import check_start_first, find_shared_port
from node.state.jobs import START_ONCE
from node.state.resources.published import check_dns_port, check_metadata_address, port_text
from node.state.rules.backups import without_backup_labels
from node.state.rules.configs import (
    check_image_name,
    check_labels,
    check_launch,
    check_metadata,
    check_name,
    check_scale,
)
from node.state.rules.engine import check_for_engine
from node.state.rules.schedules import check_scheduled_job
from node.state.rules.secret_references import UnsupportedReferenceError, check_references
from node.state.service_kinds import KINDS, NO_IMAGE, has_no_image, labels_only
from node.state.tables.secret_files import check_mounts
from node.state.tables.upgrades import check_pace
from node.state.traffic.balancers import balancer_launch, check_link_rules, check_listeners
from node.state.traffic.traefik import is_traefik, read_labels
from node.state.units import MAX_SIDEKICKS, START_AFTER_LABEL, check_unit, launches_of
from node.state.volumes.single_writer import check_writers

CONDITIONS = {"service_started": "started", "service_healthy": "healthy", "service_completed_successfully": "completed"}
"""Maps each `depends_on` condition of the Compose specification to Corral's name for it."""
_KEY_OF_FIELD = {
    "data_volumes": "volumes",
    "volume_options": "volumes",
    "log_config": "log_options",
    "interval_millis": "interval_ms",
}
_WITHOUT_CONTAINERS = ("image", "labels", "label_file", "metadata", "description", "profiles", "x-corral")
_KEYS_OF_KIND: Mapping[ServiceKind, tuple[str, ...]] = {
    "service": (*_WITHOUT_CONTAINERS, "links", "external_links", "deploy"),
    "dnsService": (*_WITHOUT_CONTAINERS, "links", "external_links"),
    "externalService": (*_WITHOUT_CONTAINERS, "external_ips", "hostname", "health_check"),
}
"""The keys that have an effect on a service without containers, by its kind."""


class UnitResolver:
    """Groups a project's entries into units, and builds a service from each.  Raises ComposeError."""

    def __init__(
        self, stack: str, entries: Sequence[ServiceEntry], placeholders: Collection[str], off: Collection[str]
    ) -> None:
        """Group `entries`, which are modified in place, for the project named `stack`.

        `placeholders` names the services that the files list without settings, and that must already be deployed. `off`
        names the services of inactive profiles.
        """
        self._stack, self._placeholders, self._off = stack, placeholders, off
        self._named = {each.raw["container_name"].text(): each for each in entries if "container_name" in each.raw}
        self._named |= {each.value.key: each for each in entries}
        self._declared = self._read_sidekicks(entries)
        self._uses = {each: self._read_uses(each) for each in entries}
        self._start_order = {each: [self._uses[each][-1].name] if each.network_of else [] for each in entries}
        """The names of the entries of its unit that must run before each entry starts."""
        self._units = [self._arrange(group) for group in self._groups(entries)]
        self._unit_of = {each: unit for unit in self._units for each in unit}
        self.primary = {each: unit[0] for each, unit in self._unit_of.items()}
        """Maps each entry to the primary entry of its unit; a primary maps to itself."""
        for unit in self._units:
            self._share_own_volumes(unit)

    def services(self, networks: Mapping[str, ServiceNetwork]) -> dict[str, ComposeService]:
        """Build and validate one service for each unit, and return them by name. `networks` are the declared ones."""
        for unit in self._units:
            unit[0].service["networks"] = networks_of(unit, networks) if KINDS[unit[0].kind].has_containers else ()
        # Both change other entries, so they come before any launch config is made.
        links = {unit[0]: sorted({link for each in unit for link in self._links(each)}) for unit in self._units}
        needs = {unit[0]: dict(need for each in unit for need in self._dependencies(each)) for unit in self._units}
        primaries = {each.name: primary.name for each, primary in self.primary.items()}
        if cycle := _find_cycle({each: [primaries.get(name, name) for name in own] for each, own in needs.items()}):
            where = cycle[0].raw.get("depends_on", cycle[0].value)
            raise where.key_error(f"services depend on each other in a cycle: {_arrows(cycle)}")
        linked = {each: [link.target for link in own if link.target != each.name] for each, own in links.items()}
        if cycle := _find_cycle(linked):
            where = cycle[0].raw.get("links", cycle[0].value)
            where.warn(f"links form a cycle, so these services start in any order: {_arrows(cycle)}")
        found = {unit[0]: self._service(unit, links[unit[0]], needs[unit[0]]) for unit in self._units}
        for entry, each in found.items():
            try:
                check_writers(each.config, (), stack=self._stack, is_new=True)
            except RefusedError as error:
                raise entry.value.error(error.refused.message) from None
        _warn_of_traefik({entry: each.config for entry, each in found.items()})
        _check_shared_ports({entry: each.config for entry, each in found.items() if each.config.scale})
        return {entry.name: each for entry, each in found.items()}

    def _service(self, unit: Sequence[ServiceEntry], links: list[NamedLink], needs: dict[str, Any]) -> ComposeService:
        primary, routes = unit[0], NamedRoutes()
        for each in unit if len(unit) > 1 else ():
            if each.kind != "service" or _selects_only(each):
                raise each.value.key_error(f"{each.raw['image'].text()} cannot have a sidekick, or be one")
            if "schedule" in each.service:
                raise each.value.key_error("a scheduled job cannot have a sidekick, or be one: use a named volume")
        if primary.kind == "loadBalancerService":
            primary.service["balancer"], routes = read_balancer(primary.raw, self._target)
            # Since Rancher 1.2 only rules lead to services.
            links = [] if is_haproxy_image(primary.raw["image"].text()) else self._with_rules(primary, links)
        elif primary.kind == "externalService":
            primary.service["external"], links = read_external(primary.raw, primary.launch), []
        elif primary.kind == "service" and primary.backup is not None:
            primary.service["backup"], primary.labels = primary.backup, without_backup_labels(primary.labels)
        fields = {"name": primary.name, "kind": primary.kind, "depends_on": needs, **primary.service}
        is_legacy = primary.value.source.is_legacy
        service = build_leniently(unit, lambda: _service(unit, {"has_vip": not is_legacy, **fields}))
        service = replace(service, keeps_domains=not declares_domains(primary.raw), links=tuple(links), routes=routes)
        sets_batches = not primary.strategy.keys().isdisjoint(("batch_size", "interval_ms"))
        service = replace(service, sets_order="start_first" in primary.strategy, sets_batches=sets_batches)
        return replace(service, keeps_vip=is_legacy and "has_vip" not in fields)

    def _with_rules(self, entry: ServiceEntry, links: Iterable[NamedLink]) -> list[NamedLink]:
        """Return the links of a balancer: they have no aliases, but the rules that its labels give them."""
        where = entry.raw.get("labels", entry.value)
        found = {each.target.lower(): NamedLink(each.target, each.target.rpartition("/")[2]) for each in links}
        for label in [name for name in entry.labels if name.startswith(TARGET_LABEL)]:
            rules = tuple(filter(None, map(str.strip, entry.labels.pop(label).split(","))))
            with locate_errors(where):
                check_link_rules(rules)
            target = self._target(where.holding(label.removeprefix(TARGET_LABEL))).lower()
            if target in found:
                found[target] = found[target]._replace(ports=rules)
            else:
                where.warn(f"{label} is ignored: {entry.name} has no link to that service")
        return list(found.values())

    def _target(self, value: Value) -> str:
        """Return `SERVICE` or `STACK/SERVICE` as a link has it; the files need not have that service."""
        stack, _, name = value.text().strip().rpartition("/")
        if not service_name(name):
            raise value.expected("SERVICE or STACK/SERVICE")
        if stack.lower() not in ("", self._stack.lower()):
            return f"{stack}/{service_name(name)}"
        return self.primary[self._named[name]].name if name in self._named else service_name(name)

    def _find(self, name: str, where: Value) -> ServiceEntry:
        if name in self._off:
            raise where.error(f"service {name} is in a profile that is not active: add it with --profile")
        if name not in self._named:
            raise where.error(f"the files have no service {name[:60]}{suggest(name, self._named)}")
        return self._named[name]

    def _is_missing(self, name: str, where: Value) -> bool:
        """Whether a catalog's files name a service that they do not have: a condition may have left it out."""
        with where.optional():
            self._find(name, where)
        return name not in self._named

    def _read_sidekicks(self, entries: Sequence[ServiceEntry]) -> dict[ServiceEntry, ServiceEntry]:
        """Return the sidekicks that labels name, each with its primary."""
        found: dict[ServiceEntry, ServiceEntry] = {}
        for entry in entries:
            where = entry.raw.get("labels", entry.value)
            for name in filter(None, map(str.strip, entry.labels.get(SIDEKICKS, "").split(","))):
                if self._is_missing(name, where):
                    continue
                if (other := found.setdefault(self._find(name, where), entry)) is not entry:
                    raise where.error(f"{name} is a sidekick of {other.name} already: copy it under another name")
        for entry in filter(found.__contains__, found.values()):
            raise entry.value.key_error(f"{entry.name} is a sidekick, and cannot have sidekicks itself")
        return found

    def _read_uses(self, entry: ServiceEntry) -> list[ServiceEntry]:
        """Note and return the entries whose volumes or network this one has."""
        found = []
        for each in entry.items("volumes_from"):
            name, _, mode = each.text().removeprefix("container:").removeprefix("service:").partition(":")
            if mode and values.one_of("ro", "rw")(each.holding(mode)) == "ro":
                each.warn("volumes_from ignores :ro, so the volumes can be written: name them in `volumes` instead")
            found += [] if self._is_missing(name, each) else [self._find(name, each)]
        entry.launch["data_volumes_from_launch_configs"] = tuple(dict.fromkeys(each.name for each in found))
        if entry.network_of is not None:
            found.append(self._find(entry.network_of.text(), entry.network_of))
            entry.launch["network_launch_config"] = found[-1].name
        return found

    def _groups(self, entries: Sequence[ServiceEntry]) -> Iterable[tuple[ServiceEntry, ...]]:
        groups: dict[ServiceEntry, tuple[ServiceEntry, ...]] = {each: (each,) for each in entries}
        pairs = [(primary, each) for each, primary in self._declared.items()]
        for one, other in (*pairs, *((each, used) for each in entries for used in self._uses[each])):
            if other not in groups[one]:
                group = groups[one] + groups[other]
                if len(group) > 1 + MAX_SIDEKICKS:
                    raise one.value.key_error(f"at most {1 + MAX_SIDEKICKS} services share volumes or a network")
                groups |= dict.fromkeys(group, group)
        return dict.fromkeys(groups.values())

    def _arrange(self, group: Sequence[ServiceEntry]) -> list[ServiceEntry]:
        """Put the primary first: the one that names sidekicks, else one with a network that lends no volumes."""
        lenders = {name for each in group for name in each.launch["data_volumes_from_launch_configs"]}
        leaders = list(dict.fromkeys(self._declared[each] for each in group if each in self._declared))
        if len(leaders) > 1:
            message = f"{leaders[0].name} and {leaders[1].name} share volumes or a network: only one can name sidekicks"
            raise leaders[1].value.key_error(message)
        primary = min(leaders or group, key=lambda each: (each.network_of is not None, each.name in lenders, each.name))
        sidekicks = [each for each in group if each is not primary]
        for each in sidekicks:
            if each not in self._declared:
                each.aliases.add(each.value.key)
                if each.name in lenders and "restart" not in each.raw:
                    each.labels.setdefault(START_ONCE, "true")  # A container that only holds data ends at once.
            for name, value in each.service.items():
                if value != {"scale": 1, **primary.service}.get(name):
                    message = f"{name} of {each.name} is ignored, as it is a sidekick of {primary.name}: set it there"
                    each.places.get(name, each.value).warn(message)
        return [primary, *sidekicks]

    def _share_own_volumes(self, unit: Sequence[ServiceEntry]) -> None:
        """Share each `per_container` volume within a unit: the container that starts first lends it to the others."""
        before = TopologicalSorter({each: self._uses[each] for each in unit})
        owners: dict[str, tuple[ServiceEntry, str]] = {}
        with suppress(CycleError):  # The check of the unit reports it.
            for entry in before.static_order():
                for path, source in entry.own_volumes.items():
                    owner, its_path = owners.setdefault(source.text(), (entry, path))
                    if its_path != path:
                        source.warn(f"{entry.name} has its own {source.text()}: to share it, mount it at {its_path}")
                    elif owner is not entry:
                        launch, lenders = entry.launch, "data_volumes_from_launch_configs"
                        launch["data_volumes"] = tuple(each for each in launch["data_volumes"] if each != path)
                        launch[lenders] = tuple(dict.fromkeys((*launch[lenders], owner.name)))

    def _links(self, entry: ServiceEntry) -> Iterator[NamedLink]:
        for each in entry.items("links"):
            name, _, alias = map(str.strip, each.text().partition(":"))
            if name not in self._placeholders and self._is_missing(name, each):
                continue
            other = None if name in self._placeholders else self._find(name, each)
            if other is None or self.primary[other] is other:
                yield NamedLink(service_name(name) if other is None else other.name, alias or name)
            else:
                other.aliases.add(alias or name)
        for each in entry.items("external_links"):
            target, _, alias = map(str.strip, each.text().partition(":"))
            stack, _, name = target.rpartition("/")
            if not service_name(name):
                each.tolerate(each.expected("STACK/SERVICE[:ALIAS]"))
                continue
            prefix = "" if stack.lower() in ("", self._stack.lower()) else f"{stack}/"
            yield NamedLink(prefix + service_name(name), alias or name)

    def _dependencies(self, entry: ServiceEntry) -> Iterator[tuple[str, str]]:
        for name, each in (values.pairs(entry.raw["depends_on"]) if "depends_on" in entry.raw else {}).items():
            # A container restarts with the provider of its network in any case.
            is_provider = entry.network_of is not None and self._named.get(name) is self._uses[entry][-1]
            given = {key: one for key, one in each.entries().items() if key != "restart"} if is_provider else None
            settings = read_keys(each if given is None else replace(each, content=given), "service.depends_on")
            condition = (
                CONDITIONS[values.one_of(*CONDITIONS)(settings["condition"])] if "condition" in settings else "started"
            )
            if name in self._placeholders:
                yield service_name(name), condition
                continue
            if "required" in settings and not values.boolean(settings["required"]) and name not in self._named:
                continue
            if self._is_missing(name, each):
                continue
            other = self._find(name, each)
            if "schedule" in other.service:
                raise each.error(f"nothing can wait for the scheduled job {other.name}: take it out of depends_on")
            if condition == "completed":
                other.labels.setdefault(START_ONCE, "true")
            if self.primary[other] is not self.primary[entry]:
                yield other.name, condition
            elif other is entry:
                raise each.error("a service cannot depend on itself")
            elif condition != "started" or other not in self._uses[entry]:
                self._start_after(entry, other, condition, each)

    def _start_after(self, entry: ServiceEntry, other: ServiceEntry, condition: str, where: Value) -> None:
        """Make `entry` wait for another entry of its unit, unless that closes a cycle."""
        order = {each: self._start_order[each] for each in self._unit_of[entry]}
        order[entry] = [*order[entry], other.name]
        if cycle := _find_cycle(order):
            where.warn(f"{entry.name} cannot wait for {other.name} ({_arrows(cycle)}): take it out of depends_on")
            return
        self._start_order[entry] = order[entry]
        entries = (entry.labels.get(START_AFTER_LABEL), f"{other.name}:{condition}")
        entry.labels[START_AFTER_LABEL] = ",".join(filter(None, entries))


def _find_cycle(edges: Mapping[ServiceEntry, Iterable[str]]) -> list[ServiceEntry]:
    named = {each.name: each for each in edges}
    try:
        TopologicalSorter({each.name: targets for each, targets in edges.items()}).prepare()
    except CycleError as error:
        return [named[name] for name in reversed(error.args[1])]
    return []


def _arrows(cycle: Sequence[ServiceEntry]) -> str:
    return " → ".join(each.name for each in cycle)


def _selects_only(entry: ServiceEntry) -> bool:
    return has_no_image(LaunchConfig(image_uuid=entry.launch["image_uuid"]))


def _service(unit: Sequence[ServiceEntry], fields: dict[str, Any]) -> ComposeService:
    primary, *others = unit
    strategy = UpgradeStrategy(**primary.strategy)
    with _locate_refusal(primary):
        check_name(primary.name, "service")
        _check_selectors(primary)
        if not KINDS[primary.kind].has_containers or _selects_only(primary):
            return ComposeService(with_hashes(_without_containers(primary, fields), {}))
        sidekicks = tuple(Sidekick(name=each.name, launch=_launch(each)) for each in others)
        launch = _launch(primary)
        config = ServiceConfig(launch=launch, sidekicks=sidekicks, domains=read_domains(primary.raw, launch), **fields)
        check_scale(config.scale)
        check_scheduled_job(config)
        check_unit(config.name, config.launch, sidekicks)
        check_metadata(config.metadata)
        _check_strategy(config, strategy)
    checks = {each.name: _health_keys(each) for each in unit if "health_check" in each.launch}
    return ComposeService(with_hashes(config, checks), (), strategy, primary.sets_scale, primary.sets_restart)


def _check_selectors(entry: ServiceEntry) -> None:
    for name, kinds in (("selector_link", KINDS.keys() - {"externalService"}), ("selector_container", {"service"})):
        if name in entry.service and entry.kind not in kinds:
            raise entry.places[name].key_error(f"{KINDS[entry.kind].label} {entry.name} cannot have this selector")
    if _selects_only(entry) and not entry.service.keys() & {"selector_link", "selector_container"}:
        raise entry.raw["image"].error(f"{NO_IMAGE} needs the label io.rancher.service.selector.container")


def _warn_of_traefik(configs: Mapping[ServiceEntry, ServiceConfig]) -> None:
    """Warn of problems in Traefik labels, unless the project runs Traefik itself."""
    if not any(is_traefik(each.launch) for each in configs.values()):
        for entry, config in configs.items():
            for warning in read_labels(config.launch).warnings:
                entry.raw.get("labels", entry.value).warn(f"{entry.name}: {warning}")


def _check_strategy(config: ServiceConfig, strategy: UpgradeStrategy) -> None:
    """Refuse now what the next upgrade of the service could not do."""
    pace = UpgradePace(
        batch_size=strategy.batch_size, interval_ms=strategy.interval_ms, start_first=strategy.start_first
    )
    check_pace(config, pace)
    if pace.start_first:
        launches = launches_of(config.launch, config.sidekicks)
        check_start_first(config.name, launches, launches)


def _check_shared_ports(configs: Mapping[ServiceEntry, ServiceConfig]) -> None:
    if found := find_shared_port([launches_of(each.launch, each.sidekicks) for each in configs.values()]):
        holder, other, port = list(configs)[found[0]], list(configs)[found[1]], port_text(found[2])
        message = f"{holder.name} runs on every host and has port {port} there: give {other.name} another one"
        raise other.raw.get("ports", other.value).key_error(message)


def _health_keys(entry: ServiceEntry) -> dict[str, Any]:
    return {
        key: getattr(entry.launch["health_check"], key) for key in read_keys(entry.raw["health_check"], "health_check")
    }


def _without_containers(entry: ServiceEntry, fields: Mapping[str, Any]) -> ServiceConfig:
    what = NO_IMAGE if entry.kind == "service" else f"an {KINDS[entry.kind].label}"
    for key, each in entry.raw.items():
        if key not in _KEYS_OF_KIND[entry.kind]:
            each.warn(f"{key} of {what} is ignored: it has no containers")
    labels = {name: value for name, value in entry.labels.items() if name != HASH}
    launch = labels_only(entry.kind, LaunchConfig(image_uuid="", labels=labels))
    dropped = (
        "scale",
        "retain_ip",
        "shared_volumes",
        "depends_on",
        "schedule",
        *(() if KINDS[entry.kind].has_containers else ("has_vip",)),
    )
    kept = {name: value for name, value in fields.items() if name not in dropped}
    return ServiceConfig(scale=0, launch=launch, domains=read_domains(entry.raw, launch), **kept)


def _launch(entry: ServiceEntry) -> LaunchConfig:
    has_names = entry.launch.get("network_mode", "managed") in ("managed", "container")
    labels = {name: value for name, value in entry.labels.items() if name != HASH}
    launch = LaunchConfig(labels=labels, net_alias=tuple(sorted(entry.aliases)) if has_names else (), **entry.launch)
    with _locate_refusal(entry):
        if entry.kind == "loadBalancerService":
            launch = _for_balancer(entry, launch)
        check_references(launch)
        check_image_name(launch.image, "imageUuid")
        check_launch(launch)
        check_for_engine(launch)
        check_dns_port(launch)
        check_metadata_address(launch)
        check_labels(labels)
        check_mounts(launch)
    return launch


def _for_balancer(entry: ServiceEntry, given: LaunchConfig) -> LaunchConfig:
    """Return a balancer's launch config, and warn of ignored keys: the cluster substitutes its own image."""
    launch = balancer_launch(given.image, given)
    for name in ("command", "entry_point", "health_check"):
        if getattr(given, name) not in (None, getattr(launch, name)):
            entry.places[name].warn(f"{entry.places[name].key} of a load balancer is ignored: it has its own")
    check_listeners(launch)
    return launch


@contextmanager
def _locate_refusal(entry: ServiceEntry) -> Iterator[None]:
    """Convert a RefusedError in the block to a ComposeError at the key of the refused field."""
    try:
        yield
    except RefusedError as error:
        field = re.sub("[A-Z]", lambda upper: f"_{upper[0].lower()}", error.field or "")
        where = entry.places.get(_KEY_OF_FIELD.get(field, field), entry.value)
        kind = MisplacedSecretError if isinstance(error, UnsupportedReferenceError) else ComposeError
        raise where.key_error(f"{where.key[:80]}: {error.refused.message}", kind) from None
