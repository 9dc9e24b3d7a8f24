"""Rules in a container's labels that say beside which labels and containers it runs: Rancher's scheduler labels.

`io.rancher.scheduler.affinity:KIND` with `_ne` (not there) and `_soft` (only if possible).  KIND is `host_label`,
`container_label` or `container`; each entry of a list must hold, and case does not count (docs/services.md).
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import ClassVar, Literal, get_args

from node.model import Container, Host, LaunchConfig, State
from node.plan.leader.placement.filters import Filter, brief
from node.state import Allocations
from node.state.rules.affinity import is_global

PREFIX = "io.rancher.scheduler.affinity:"
STACK_LABEL = "io.rancher.stack.name"
SERVICE_LABELS = ("io.rancher.stack_service.name", "io.rancher.project_service.name")
"""Labels that all containers of a service have, with the value `stack/service`."""

Kind = Literal["host_label", "container_label", "container"]


@dataclass(frozen=True)
class HostLabels(Filter):
    """The host has all of these labels, or none of them."""

    remedy: ClassVar[str] = "change a host's labels with `node host label`"
    pairs: tuple[str, ...]
    """As `name=value`, in lower case."""
    are_wanted: bool

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        have = {f"{name}={value}".lower() for name, value in host.all_labels.items()}
        odd = next((pair for pair in self.pairs if (pair in have) != self.are_wanted), None)
        return None if odd is None else f"{'without' if self.are_wanted else 'with'} the label {brief(odd)}"


@dataclass(frozen=True)
class Neighbours(Filter):
    """Containers with each of these labels or names run on the host, or none does."""

    remedy: ClassVar[str] = "change the service's rules or add a host"
    kind: Kind
    texts: tuple[str, ...]
    are_wanted: bool
    state: State = field(compare=False, repr=False)
    """For the names of services and stacks."""
    replaced: str | None = None
    """The unit whose place the new one takes: it does not count.  Nor do those that an upgrade has stopped."""

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        missing = set(self.texts)
        for row in allocations.rows_on_host.get(host.id, {}).values():
            if row.desired == "running" and row.deployment_unit != self.replaced:
                missing -= self._texts_of(row)
            if not missing:
                break
        odd = (
            next((text for text in self.texts if text in missing), None)
            if self.are_wanted
            else next((text for text in self.texts if text not in missing), None)
        )
        if odd is None:
            return None
        what = "a container" if self.kind == "container" else "a container with the label"
        return f"{'without' if self.are_wanted else 'with'} {what} {brief(odd)}"

    def _texts_of(self, row: Container) -> set[str]:
        if self.kind == "container":
            return {row.name.lower(), row.uuid, f"1i{row.id}"}
        found = {f"{name}={value}".lower() for name, value in row.launch.labels.items()}
        if row.service_id is not None:
            path = _path_of(self.state, row.service_id)
            own = f"{path}/{row.sidekick}".lower() if row.sidekick else path
            found |= {f"{label}={own}" for label in SERVICE_LABELS} | {f"{STACK_LABEL}={path.partition('/')[0]}"}
        return found


@dataclass(frozen=True)
class OnePerHost(Filter):
    """A global service has one container on each host."""

    remedy: ClassVar[str] = "add a host"
    service_id: int

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        have = allocations.of_service_on_host.get((self.service_id, host.id), 0)
        return "supplied with a container of this service" if have else None


def affinity_rules(
    state: State, labels: Mapping[str, str], service_id: int | None
) -> tuple[tuple[Filter, ...], tuple[Filter, ...]]:
    """Return the rules that must hold and those that should."""
    hard: list[Filter] = []
    soft: list[Filter] = []
    if service_id is not None and is_global(labels):
        hard.append(OnePerHost(service_id))
    rules = [(label, value) for label, value in labels.items() if label.startswith(PREFIX) and value.strip()]
    own = _path_of(state, service_id) if rules and service_id is not None else "/"
    for label, value in rules:
        if (rule := _read_rule(label.removeprefix(PREFIX), _split(value, own), state)) is not None:
            (soft if "_soft" in label else hard).append(rule)
    return tuple(hard), tuple(soft)


def needs_neighbours(launches: Iterable[LaunchConfig]) -> bool:
    """Whether a container or a sidekick may only run beside others, so that a new container can give it a place."""
    return any(f"{PREFIX}container" in each.labels or f"{PREFIX}container_label" in each.labels for each in launches)


def _read_rule(kind: str, texts: tuple[str, ...], state: State) -> Filter | None:
    are_wanted = not kind.endswith("_ne")
    kind = kind.removesuffix("_ne").removesuffix("_soft")
    if kind == "host_label":
        return HostLabels(texts, are_wanted)
    found = next((each for each in get_args(Kind) if each == kind), None)
    return None if found is None else Neighbours(found, texts, are_wanted, state)


def _path_of(state: State, service_id: int) -> str:
    """Return `stack/service`, in lower case."""
    service = state.services[service_id]
    return f"{state.stacks[service.stack_id].name}/{service.name}".lower()


def _split(value: str, own: str) -> tuple[str, ...]:
    """Split a list of rules; `${stack_name}` and `${service_name}` stand for the service's own."""
    stack, _, service = own.partition("/")
    value = value.lower().replace("${stack_name}", stack).replace("${service_name}", service)
    return tuple(dict.fromkeys(_entries(value)))


def _entries(value: str) -> Iterator[str]:
    for entry in value.split(","):
        name, equals, right = entry.partition("=")
        if entry.strip():
            yield f"{name.strip()}={right.strip()}" if equals else name.strip()
