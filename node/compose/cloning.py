"""Turns the project of a running stack into that of its clone. Pure.

The one rule: a clone can neither change its source's data nor receive its traffic. Secrets are shared, since the
source's data needs the same passwords; the cluster keeps a secret for as long as any service uses it.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace

from msgspec import structs

from node.compose.beside import FILE_NAME
from node.compose.project import ComposeService, NamedLink, NamedRule, Project
from node.model import ExternalTarget, LaunchConfig, ServiceConfig, Sidekick
from node.state.jobs import launch_of_run
from node.state.rules.affinity import RULE_PREFIX
from node.state.rules.backups import backup_labels
from node.state.rules.engine import without_no_create
from node.state.rules.networks import NETWORKS_OF_LABEL
from node.state.rules.privileges import AGENT_LABEL, host_privileges
from node.state.rules.secret_references import REFERENCE
from node.state.service_kinds import runs_containers
from node.state.traffic.listeners import listeners_of
from node.state.traffic.selectors import matches, parse_selector
from node.state.traffic.traefik import read_labels
from node.state.units import launches_of
from node.state.volumes.mounts import is_folder, is_system_path, is_within, mounts_with_targets, writable_sources

_COPIED = ("kind", "name", "description", "scale", "metadata", "retain_ip", "depends_on", "has_vip")
"""The fields of a service that a clone gets unchanged. A new field is left out until it is listed here."""
_HOST_ACCESS: Mapping[str, object] = {
    "privileged": False,
    "devices": (),
    "device_cgroup_rules": (),
    "pid_mode": None,
    "publish_all_ports": False,
}
"""The fields of a launch config that open a host's disks, processes or ports, each with its harmless value."""
_READABLE_TREES = ("/bin", "/boot", "/etc", "/lib", "/lib64", "/sbin", "/sys", "/usr")
"""The system paths that a clone still mounts, read-only. The others lead to sockets, devices or data."""


@dataclass(frozen=True, slots=True)
class AnonymousVolume:
    """An anonymous volume of a service with one replica, which becomes a named volume of the clone."""

    service: str
    sidekick: str
    path: str
    title: str
    """Its name in snapshots."""


@dataclass(slots=True)
class ClonePlan:
    """The project of a clone, and how it differs from its source."""

    project: Project
    volumes: dict[str, str] = field(default_factory=dict)
    """The name of each of the clone's volumes, by the name that its source has in snapshots."""
    left_out: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


def plan_clone(
    source: Project, name: str, *, selectors: Collection[str] = (), anonymous: Collection[AnonymousVolume] = ()
) -> ClonePlan:
    """Return the clone `name` of a project. `selectors` are all those in the environment, including the source's."""
    return _Cloner(source, name, selectors, anonymous).plan()


class _Cloner:
    def __init__(
        self, source: Project, name: str, selectors: Collection[str], anonymous: Collection[AnonymousVolume]
    ) -> None:
        self._source, self._name, self._selectors, self._anonymous = source, name.lower(), selectors, anonymous
        self._plan = ClonePlan(Project(name, {}, source.names, is_isolated=source.is_isolated))
        configs = [each.config for each in source.services.values()]
        launches = [launch for each in configs for launch in launches_of(each.launch, each.sidekicks)]
        self._written = writable_sources(launches)
        domains = {domain.name for each in configs for domain in each.domains}
        domains |= {domain.name for each in launches for domain in read_labels(each).domains}
        stack = re.escape(source.name)
        words = [rf"\w\.{stack}(?![\w-])", rf"(?<![\w-]){stack}[_-]\w+[_-]\d", *map(re.escape, sorted(domains))]
        self._mention = re.compile("|".join(words), re.IGNORECASE)
        """Matches `SERVICE.STACK`, the name of one of the source's containers, and its domains."""

    def plan(self) -> ClonePlan:
        services = {name: self._service(each) for name, each in self._source.services.items()}
        return replace(self._plan, project=replace(self._plan.project, services=services))

    def _leave_out(self, owner: str, what: str, names: Collection[str] = ("",)) -> None:
        if names:
            self._plan.left_out.append(f"{owner}: {what} {', '.join(sorted(names))}".rstrip())

    def _service(self, service: ComposeService) -> ComposeService:
        old = service.config
        self._note_settings(old)
        launch = self._launch(old.name, "", old.launch)
        fields = {name: getattr(old, name) for name in _COPIED}
        if old.kind == "service" and not runs_containers(old):
            fields["kind"] = "dnsService"  # It consists of selectors, which become links.
        config = ServiceConfig(
            **fields,
            launch=launch_of_run(launch) if old.schedule else launch,
            sidekicks=tuple(
                Sidekick(name=each.name, launch=self._launch(old.name, each.name, each.launch))
                for each in old.sidekicks
            ),
            balancer=old.balancer and structs.replace(old.balancer, port_rules=()),
            external=old.external and ExternalTarget(),
            networks=tuple(structs.replace(each, shared_name="") for each in old.networks),
            shared_volumes=tuple(self._volume(each) for each in old.shared_volumes if each in self._written),
        )
        self._leave_out(old.name, "link to", [each for each in service.targets if "/" in each])
        links = [each for each in service.links if "/" not in each.target]
        selected = self._selected(old.selector_link)
        selected += self._selected(old.selector_container) if config.kind == "dnsService" else []
        linked = {old.name, *(each.target for each in links)}
        links += [NamedLink(each, each) for each in dict.fromkeys(selected) if each not in linked]
        routes = service.routes._replace(rules=tuple(self._rules(service)))
        return replace(service, config=config, links=tuple(links), routes=routes)

    def _note_settings(self, old: ServiceConfig) -> None:
        """Name the settings of a service that `_service` does not copy."""
        rules = old.balancer.port_rules if old.balancer else ()
        selectors = {old.selector_link, old.selector_container, *(each.selector for each in rules)}
        external = old.external or ExternalTarget()
        for what, names in {
            "domain": {each.name + each.path for each in old.domains},
            "schedule": {old.schedule.cron if old.schedule else ""},
            "backup setting": {*(old.backup or ())},
            "shared network": {each.shared_name for each in old.networks},
            "selector": selectors,
            "external target": {*external.addresses, external.hostname},
        }.items():
            self._leave_out(old.name, what, names - {""})

    def _selected(self, selector: str) -> list[str]:
        """Return the source's own services that a selector matches."""
        return [name for name, each in self._source.services.items() if matches(selector, each.config.launch.labels)]

    def _rules(self, service: ComposeService) -> Iterator[NamedRule]:
        for target, rule in service.routes.rules:
            for name in [target] if target else self._selected(rule.selector):
                if "/" not in name and name != service.config.name:
                    yield NamedRule(name, structs.replace(rule, selector=""))

    def _launch(self, service: str, sidekick: str, old: LaunchConfig) -> LaunchConfig:
        owner = sidekick or service
        harmless = {name: value for name, value in _HOST_ACCESS.items() if getattr(old, name) != value}
        harmless |= {"network_mode": "managed"} if old.network_mode == "host" else {}
        harmless |= {"ipc_mode": None} if old.ipc_mode == "host" else {}
        self._leave_out(owner, "host access by", harmless)
        self._leave_out(owner, "published port", old.ports)
        self._leave_out(owner, "driver and options of volume", old.volume_options)
        self._leave_out(owner, "volume driver", {old.volume_driver or "local"} - {"local"})
        own = {
            each.path: each.title for each in self._anonymous if (each.service, each.sidekick) == (service, sidekick)
        }
        mounts = [self._mount(owner, each) for each in old.data_volumes if each.rstrip("/") not in own]
        mounts += [f"{self._volume(title)}:{path}" for path, title in own.items()]
        new = structs.replace(
            old,
            **harmless,
            labels=self._labels(owner, old.labels),
            ports=(),
            expose=_internal_listeners(old) if old.is_balancer else old.expose,
            data_volumes=tuple(filter(None, mounts)),
            volume_driver=None,
            volume_options={},
        )
        self._plan.warnings += (f"{owner}: {each}" for each in self._risks(new))
        return new

    def _labels(self, owner: str, labels: Mapping[str, str]) -> dict[str, str]:
        matching = (each for each in self._selectors if matches(each, labels))
        keys = {AGENT_LABEL, NETWORKS_OF_LABEL, *(term.key for each in matching for term in parse_selector(each))}
        dropped = {key for key in labels if key.lower() in keys or key.lower().startswith("traefik.")}
        dropped.update(backup_labels(labels))
        self._leave_out(owner, "label", dropped)
        own_stack = re.compile(rf"(\.name=){re.escape(self._source.name)}(?![\w-])", re.IGNORECASE)
        return {
            key: own_stack.sub(rf"\g<1>{self._name}", value) if key.startswith(f"{RULE_PREFIX}container") else value
            for key, value in labels.items()
            if key not in dropped
        }

    def _mount(self, owner: str, text: str) -> str:
        """Return the clone's form of an entry of `data_volumes`; empty if it is left out."""
        if ":" not in text:
            return text
        [(source, target, writes)] = mounts_with_targets([text], with_system=True)
        if not is_folder(source):
            return self._volume(source) + without_no_create(text).removeprefix(source)
        is_system = is_system_path(source)
        if is_system and (source.endswith((".sock", ".socket")) or not is_within(source, _READABLE_TREES)):
            self._leave_out(owner, "mount of", [source])
            return ""
        if source in self._written and not FILE_NAME.search(source):
            self._leave_out(owner, f"host folder {source}, replaced by the volume {self._volume(source)}")
            return f"{self._volume(source)}:{target}{'' if writes else ':ro'}"
        self._leave_out(owner, "write access to", [source] if writes else [])
        return f"{source}:{target}:ro" if writes else text

    def _volume(self, title: str) -> str:
        """Return the clone's own name for a volume or folder of the source."""
        volumes = self._plan.volumes
        if title not in volumes:
            key = re.sub(
                rf"\A{re.escape(self._source.name)}[_/]", "", self._source.aliases.get(title, title), flags=re.I
            )
            name = f"{self._name}_{re.sub(r'[^A-Za-z0-9_.-]+', '-', key).strip('-')[-128:]}"
            numbered = (name, *(f"{name}-{number}" for number in range(2, len(volumes) + 2)))
            volumes[title] = next(each for each in numbered if each not in volumes.values())
        return volumes[title]

    def _risks(self, launch: LaunchConfig) -> Iterator[str]:
        """Yield what may still lead a container of the clone to the source. Values are not quoted: some are secret."""
        texts = {f"the variable {name}": value for name, value in launch.environment.items()}
        texts["its command"] = " ".join((*(launch.entry_point or ()), *(launch.command or ())))
        texts["its DNS search list"] = " ".join(f"x.{each}" for each in launch.dns_search)
        for what, text in texts.items():
            if self._mention.search(REFERENCE.sub("", text)):
                yield f"{what} names the stack {self._source.name} or one of its domains"
        if kept := [f"{name} {value}" for name, value in host_privileges(launch)]:
            yield f"it keeps access to its host: {', '.join(kept)}"


def _internal_listeners(launch: LaunchConfig) -> tuple[str, ...]:
    """Return all listeners of a balancer as entries of `expose`."""
    return tuple(
        f"{each.port}:{each.target_port}{'/tcp' if each.protocol in ('tcp', 'tls') else ''}"
        for each in listeners_of(launch)
    )
