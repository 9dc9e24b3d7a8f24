"""Affinity and anti-affinity rules: turns Rancher's scheduler labels into scheduler filters.

The labels are `io.rancher.scheduler.affinity:KIND`, with `_ne` (negated) and `_soft` (only if possible). KIND is
`host_label`, `container_label` or `container`. Each entry of a list must hold; case is ignored
(docs/reference/labels.md).
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import ClassVar, Literal, get_args

from node.model import Host, LaunchConfig, Service, State
from node.model.casing import lowercase
from node.plan.leader.placement.filters import Filter, host_filters, shorten_name
from node.state.resources.allocations import Allocations
from node.state.resources.neighbours import SERVICE_LABELS, STACK_LABEL, key_of, path_of
from node.state.rules.affinity import ON_HOST, RULE_PREFIX, is_global, split_rule
from node.state.units import launches_of

Kind = Literal["host_label", "container_label", "container"]


@dataclass(frozen=True)
class HostLabels(Filter):
    """Requires that a host has all the labels in `pairs` if `are_wanted`, and otherwise none of them."""

    remedy: ClassVar[str] = "change a host's labels with `node host label`"
    pairs: tuple[str, ...]
    """As `name=value`, in lower case."""
    are_wanted: bool

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        have = {lowercase(f"{name}={value}") for name, value in host.rule_labels.items()}
        violated = next((pair for pair in self.pairs if (pair in have) != self.are_wanted), None)
        if violated is not None and violated.startswith(ON_HOST):
            return f"{'not ' if self.are_wanted else ''}called {shorten_name(violated.removeprefix(ON_HOST))}"
        return (
            None
            if violated is None
            else f"{'without' if self.are_wanted else 'with'} the label {shorten_name(violated)}"
        )


class HostName(HostLabels):
    """A `HostLabels` filter on the pseudo-label that holds the host's name. Only its advice to the user differs."""

    remedy = "name another host, as in `node host ls`"


@dataclass(frozen=True)
class ContainerAffinity(Filter):
    """Requires that each of `texts` matches a container on the host if `are_wanted`, and otherwise that none does."""

    remedy: ClassVar[str] = "change the service's rules or add a host"
    kind: Kind
    texts: tuple[str, ...]
    """Container names if `kind` is `container`, otherwise labels as `name=value`; in lower case."""
    are_wanted: bool
    state: State = field(compare=False, repr=False)
    """The cluster's state, used to match labels that name a service or stack."""
    replaced: str | None = None
    """The deployment unit (a container with its sidecars) that is being replaced, and is ignored when matching.

    Containers that an upgrade has stopped are ignored too.
    """

    @cached_property
    def _keys(self) -> dict[int, str]:
        return {key_of(self.kind, text): text for text in self.texts}

    @cached_property
    def _names_services(self) -> bool:
        return any(text.startswith((STACK_LABEL, *SERVICE_LABELS)) for text in self.texts)

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        index, rows = allocations.neighbours, allocations.rows_on_host.get(host.id, {}).values()
        replaced = () if self.replaced is None else [row for row in rows if row.deployment_unit == self.replaced]
        with index.without(replaced):
            found = index.find(host.id, self._keys, self.state if self._names_services else None)
        if len(found) == (len(self._keys) if self.are_wanted else 0):
            return None
        violated = next(text for key, text in self._keys.items() if (key in found) != self.are_wanted)
        what = "a container" if self.kind == "container" else "a container with the label"
        return f"{'without' if self.are_wanted else 'with'} {what} {shorten_name(violated)}"


@dataclass(frozen=True)
class OnePerHost(Filter):
    """Excludes hosts that already have a container of this service.

    Used for global services, which run one per host.
    """

    remedy: ClassVar[str] = "add a host"
    service_id: int

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        have = allocations.of_service_on_host.get((self.service_id, host.id), 0)
        return "supplied with a container of this service" if have else None


def affinity_rules(
    state: State, labels: Mapping[str, str], service_id: int | None
) -> tuple[tuple[Filter, ...], tuple[Filter, ...]]:
    """Return the (mandatory, preferred) filters for a container's labels. `service_id` is None if it is standalone."""
    hard: list[Filter] = []
    soft: list[Filter] = []
    if service_id is not None and is_global(labels):
        hard.append(OnePerHost(service_id))
    rules = [(label, value) for label, value in labels.items() if label.startswith(RULE_PREFIX) and value.strip()]
    own = path_of(state, service_id) if rules and service_id is not None else "/"
    for label, value in rules:
        if (rule := _read_rule(label.removeprefix(RULE_PREFIX), split_rule(value, own), state)) is not None:
            (soft if "_soft" in label else hard).append(rule)
    return tuple(hard), tuple(soft)


class ServiceRules:
    """The mandatory rules of a service and its sidekicks, which select the hosts of a global service."""

    def __init__(self, state: State, allocations: Allocations, service: Service) -> None:
        launches = launches_of(service.launch, service.sidekicks)
        hard = [rule for each in launches for rule in affinity_rules(state, each.labels, service.id)[0]]
        self._allocations = allocations
        self._on_hosts = [*host_filters(launches), *(rule for rule in hard if isinstance(rule, HostLabels))]
        self._on_containers = [rule for rule in hard if isinstance(rule, ContainerAffinity)]

    @property
    def depend_on_neighbours(self) -> bool:
        """Whether there is an affinity or anti-affinity rule about other containers."""
        return bool(self._on_containers)

    def may_stay(self, host: Host) -> bool:
        """Whether a container that is on `host` may remain there."""
        return not any(rule.excludes(self._allocations, host) for rule in self._on_hosts)

    def may_start(self, host: Host) -> bool:
        """Whether `host` may get a new container, if it has room."""
        is_open = host.state == "active" and host.up and self.may_stay(host)
        return is_open and not any(rule.excludes(self._allocations, host) for rule in self._on_containers)


def needs_neighbours(launches: Iterable[LaunchConfig]) -> bool:
    """Whether any of these launch configs has a mandatory affinity to other containers.

    If so, a container that fits no host may become schedulable when another container is placed.
    """
    return any(f"{RULE_PREFIX}{kind}" in each.labels for each in launches for kind in ("container", "container_label"))


def _read_rule(kind: str, texts: tuple[str, ...], state: State) -> Filter | None:
    are_wanted = not kind.endswith("_ne")
    kind = kind.removesuffix("_ne").removesuffix("_soft")
    if kind == "host_label":
        return (HostName if all(each.startswith(ON_HOST) for each in texts) else HostLabels)(texts, are_wanted)
    found = next((each for each in get_args(Kind) if each == kind), None)
    return None if found is None else ContainerAffinity(found, texts, are_wanted, state)
