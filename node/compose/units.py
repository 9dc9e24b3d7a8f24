"""Puts the entries of compose files together to services: sidekicks, links and dependencies.

Entries that share volumes or a network must run on one host, so they become one service with sidekicks.  The result is
checked with the rules of node.state, so that errors have a line and come before anything is changed.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from graphlib import CycleError, TopologicalSorter
from typing import Any

from node.compose import values
from node.compose.document import Value, suggest
from node.compose.entry import ServiceEntry
from node.compose.hashes import with_hashes
from node.compose.keys import known
from node.compose.project import ALIAS_IMAGE, HASH, SIDEKICKS, ComposeService, NamedLink, UpgradeStrategy, service_name
from node.model import LaunchConfig, RefusedError, ServiceConfig, Sidekick, UpgradePace
from node.state.jobs import START_ONCE
from node.state.rules.clashes import check_start_first, find_shared_port
from node.state.rules.configs import (
    check_image_name,
    check_labels,
    check_launch,
    check_metadata,
    check_name,
    check_scale,
)
from node.state.rules.engine import check_for_engine
from node.state.rules.published import check_dns_port, port_text
from node.state.service_kinds import NO_LAUNCH
from node.state.tables.secret_files import check_mounts
from node.state.tables.upgrades import check_pace
from node.state.units import MAX_SIDEKICKS, check_unit, launches_of

CONDITIONS = {"service_started": "started", "service_healthy": "healthy", "service_completed_successfully": "completed"}
_KEY_OF_FIELD = {
    "data_volumes": "volumes",
    "volume_options": "volumes",
    "log_config": "log_options",
    "interval_millis": "interval_ms",
}


class Units:
    """The entries of a project, each with its primary.  Raises ComposeError."""

    def __init__(
        self, stack: str, entries: Sequence[ServiceEntry], placeholders: Collection[str], off: Collection[str]
    ) -> None:
        """`placeholders` and `off` are names in the files: those without settings, and those of other profiles."""
        self._stack, self._placeholders, self._off = stack, placeholders, off
        self._named = {each.said["container_name"].text(): each for each in entries if "container_name" in each.said}
        self._named |= {each.value.key: each for each in entries}
        self._declared = self._read_sidekicks(entries)
        self._uses = {each: self._read_uses(each) for each in entries}
        self._units = [self._arrange(group) for group in self._groups(entries)]
        self.primary = {each: unit[0] for unit in self._units for each in unit}

    def services(self) -> dict[str, ComposeService]:
        """Return the services by name."""
        # Both change other entries, so they come before any launch config is made.
        links = {unit[0]: sorted({link for each in unit for link in self._links(each)}) for unit in self._units}
        needs = {unit[0]: dict(need for each in unit for need in self._needs(each)) for unit in self._units}
        primaries = {each.name: primary.name for each, primary in self.primary.items()}
        if cycle := _find_cycle({each: [primaries.get(name, name) for name in own] for each, own in needs.items()}):
            where = cycle[0].said.get("depends_on", cycle[0].value)
            raise where.key_error(f"services depend on each other in a cycle: {_arrows(cycle)}")
        linked = {each: [link.target for link in own if link.target != each.name] for each, own in links.items()}
        if cycle := _find_cycle(linked):
            where = cycle[0].said.get("links", cycle[0].value)
            where.warn(f"links form a cycle, so these services start in any order: {_arrows(cycle)}")
        found = {unit[0]: _service(unit, tuple(links[unit[0]]), needs[unit[0]]) for unit in self._units}
        _check_shared_ports({entry: each.config for entry, each in found.items() if each.config.scale})
        return {entry.name: each for entry, each in found.items()}

    def _find(self, name: str, where: Value) -> ServiceEntry:
        if name in self._off:
            raise where.error(f"service {name} is in a profile that is not active: add it with --profile")
        if name not in self._named:
            raise where.error(f"the files have no service {name[:60]}{suggest(name, self._named)}")
        return self._named[name]

    def _read_sidekicks(self, entries: Sequence[ServiceEntry]) -> dict[ServiceEntry, ServiceEntry]:
        """Return the sidekicks that labels name, each with its primary."""
        found: dict[ServiceEntry, ServiceEntry] = {}
        for entry in entries:
            where = entry.said.get("labels", entry.value)
            for name in filter(None, map(str.strip, entry.labels.get(SIDEKICKS, "").split(","))):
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
            found.append(self._find(name, each))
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
                each.value.warn(f"{each.name} becomes a sidekick of {primary.name}: they share volumes or a network")
                each.aliases.add(each.value.key)
                if each.name in lenders and "restart" not in each.said:
                    each.labels.setdefault(START_ONCE, "true")  # A container that only holds data ends at once.
            for name, value in each.service.items():
                if value != {"scale": 1, **primary.service}.get(name):
                    each.places.get(name, each.value).warn(f"{name} of the sidekick {each.name} is ignored")
        return [primary, *sidekicks]

    def _links(self, entry: ServiceEntry) -> Iterator[NamedLink]:
        for each in entry.items("links"):
            name, _, alias = map(str.strip, each.text().partition(":"))
            other = None if name in self._placeholders else self._find(name, each)
            if other is None or self.primary[other] is other:
                yield NamedLink(service_name(name) if other is None else other.name, alias or name)
            else:
                other.aliases.add(alias or name)
        for each in entry.items("external_links"):
            target, _, alias = map(str.strip, each.text().partition(":"))
            stack, _, name = target.rpartition("/")
            if not service_name(name):
                raise each.expected("STACK/SERVICE[:ALIAS]")
            prefix = "" if stack.lower() in ("", self._stack.lower()) else f"{stack}/"
            yield NamedLink(prefix + service_name(name), alias or name)

    def _needs(self, entry: ServiceEntry) -> Iterator[tuple[str, str]]:
        for name, each in (values.pairs(entry.said["depends_on"]) if "depends_on" in entry.said else {}).items():
            said = known(each, "service.depends_on")
            condition = CONDITIONS[values.one_of(*CONDITIONS)(said["condition"])] if "condition" in said else "started"
            if name in self._placeholders:
                yield service_name(name), condition
                continue
            if "required" in said and not values.boolean(said["required"]) and name not in self._named:
                continue
            other = self._find(name, each)
            if condition == "completed":
                other.labels.setdefault(START_ONCE, "true")
            if self.primary[other] is not self.primary[entry]:
                yield other.name, condition
            elif other is entry:
                raise each.error("a service cannot depend on itself")
            elif condition != "started" or other not in self._uses[entry]:
                each.warn(f"{entry.name} does not wait for {other.name}: a service and its sidekicks start together")


def _find_cycle(edges: Mapping[ServiceEntry, Iterable[str]]) -> list[ServiceEntry]:
    named = {each.name: each for each in edges}
    try:
        TopologicalSorter({each.name: targets for each, targets in edges.items()}).prepare()
    except CycleError as error:
        return [named[name] for name in reversed(error.args[1])]
    return []


def _arrows(cycle: Sequence[ServiceEntry]) -> str:
    return " → ".join(each.name for each in cycle)


def _service(unit: Sequence[ServiceEntry], links: tuple[NamedLink, ...], needs: dict[str, Any]) -> ComposeService:
    primary, *others = unit
    fields: dict[str, Any] = {"name": primary.name, "depends_on": needs, **primary.service}
    fields.setdefault("has_vip", not primary.value.source.is_legacy)
    strategy = UpgradeStrategy(**primary.strategy)
    with _placed(primary):
        check_name(primary.name, "service")
        if not others and primary.said["image"].text() == ALIAS_IMAGE:
            return ComposeService(with_hashes(_alias(primary, fields), {}), links)
        sidekicks = tuple(Sidekick(name=each.name, launch=_launch(each)) for each in others)
        config = ServiceConfig(launch=_launch(primary), sidekicks=sidekicks, **fields)
        check_scale(config.scale)
        check_unit(config.name, config.launch, sidekicks)
        check_metadata(config.metadata)
        _check_strategy(config, strategy)
    checks = {each.name: _health_keys(each) for each in unit if "health_check" in each.said}
    return ComposeService(with_hashes(config, checks), links, strategy, primary.sets_scale, primary.says_restart)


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
        raise other.said.get("ports", other.value).key_error(message)


def _health_keys(entry: ServiceEntry) -> dict[str, Any]:
    return {
        key: getattr(entry.launch["health_check"], key) for key in known(entry.said["health_check"], "health_check")
    }


def _alias(entry: ServiceEntry, fields: Mapping[str, Any]) -> ServiceConfig:
    for key, each in entry.said.items():
        if key not in ("image", "links", "external_links", "metadata", "description", "profiles"):
            each.warn(f"{key} of an alias is ignored: it has no containers")
    kept = {name: fields[name] for name in ("name", "metadata", "description") if name in fields}
    return ServiceConfig(kind="dnsService", scale=0, launch=NO_LAUNCH, **kept)


def _launch(entry: ServiceEntry) -> LaunchConfig:
    has_names = entry.launch.get("network_mode", "managed") in ("managed", "container")
    labels = {name: value for name, value in entry.labels.items() if name != HASH}
    launch = LaunchConfig(labels=labels, net_alias=tuple(sorted(entry.aliases)) if has_names else (), **entry.launch)
    with _placed(entry):
        check_image_name(launch.image, "imageUuid")
        check_launch(launch)
        check_for_engine(launch)
        check_dns_port(launch)
        check_labels(labels)
        check_mounts(launch)
    return launch


@contextmanager
def _placed(entry: ServiceEntry) -> Iterator[None]:
    """Give a refusal the place of the key that it is about."""
    try:
        yield
    except RefusedError as error:
        field = re.sub("[A-Z]", lambda upper: f"_{upper[0].lower()}", error.field or "")
        where = entry.places.get(_KEY_OF_FIELD.get(field, field), entry.value)
        raise where.key_error(f"{where.key[:80]}: {error.refused.message}") from None
