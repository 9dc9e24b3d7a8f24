"""Scheduler filters: the constraints that exclude hosts for a container, each with a reason and a remedy.

A filter is a value: containers with equal filters fit on the same hosts and get the same refusal. An excluded host
stays excluded while more containers are placed.

Each filter's docstring states what a host must satisfy. A *unit* is a container with its sidekicks (sidecars), and
`launches` are their configurations. `allocations` is the index of the resources in use on each host.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import ClassVar

from node.model import Host, LaunchConfig, PortBinding
from node.model.local_images import architecture_of
from node.plan.engine_health import is_engine_responsive
from node.state.resources.addresses import Subnet, container_subnet
from node.state.resources.allocations import Allocations
from node.state.resources.ports import (
    ANY_ADDRESS,
    FIRST_CHOSEN_PORT,
    LAST_PORT,
    HostPorts,
    count_free,
    lowest_port,
    port_bit,
)
from node.state.resources.published import (
    PortSpec,
    has_address,
    own_ports,
    port_text,
    wanted_ports,
)
from node.state.resources.reservations import NOTHING, ResourceAmounts, capacity_of, reserved_by, reserved_on
from node.state.units import join_ports

MAX_ON_HOST = 4096
"""Maximum containers per host: removing the host removes them all, in one step on every daemon."""
GPU_DRIVERS = ("nvidia", "amd")
MAX_NAME = 64
"""Maximum characters of a name in a message that lists several."""


def shorten_name(name: str) -> str:
    """Return a name, shortened if it is long."""
    return name if len(name) <= MAX_NAME else f"{name[: MAX_NAME - 1]}…"


@dataclass(frozen=True)
class Filter:
    """A condition that a host must meet.  Messages group the hosts that are excluded for the same reason."""

    remedy: ClassVar[str]
    """Advice to the user if this filter leaves no host."""

    @property
    def advice(self) -> str:
        """The `remedy`, or one that depends on the filter's values."""
        return self.remedy

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        """Return why `host` cannot have the container, None if it can."""
        raise NotImplementedError

    def detail(self, allocations: Allocations, host: Host) -> str:
        """Return the name of an excluded host, with details."""
        return shorten_name(host.name)


@dataclass(frozen=True)
class RequestedHost(Filter):
    """The host is `host_id`, which was explicitly requested for the container."""

    remedy = "request another host"
    host_id: int

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        return None if host.id == self.host_id else f"not the requested host 1h{self.host_id}"


@dataclass(frozen=True)
class ValidHosts(Filter):
    """The host is among the container's `validHostIds`."""

    remedy = "add a host to validHostIds"
    host_ids: frozenset[int]

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        return None if host.id in self.host_ids else "not in validHostIds"


@dataclass(frozen=True)
class OtherHost(Filter):
    """The host is not `host_id`, where the container's predecessor was unhealthy. Used only as a preference."""

    remedy = "add a host"
    host_id: int

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        return "where the last container was unhealthy" if host.id == self.host_id else None


@dataclass(frozen=True)
class Active(Filter):
    """The host takes new containers."""

    remedy = "activate it"

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        return None if host.state == "active" else "drained" if host.drain else host.state


@dataclass(frozen=True)
class Up(Filter):
    """The host answers."""

    remedy = "bring it back"

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        return None if host.up else "down"


@dataclass(frozen=True)
class WorkingEngine(Filter):
    """The host's Docker answers, and can publish ports if the container has some."""

    remedy = "repair Docker there: see `node host ls`"
    publishes: bool
    """Whether the container publishes ports."""

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        if not is_engine_responsive(host):
            return "without a working Docker"
        return "without Docker's firewall rules" if self.publishes and host.engine_trouble else None


@dataclass(frozen=True)
class FreeDisk(Filter):
    """The disk of the host's Docker is not nearly full."""

    remedy = "free some space there: see `docker system df`"

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        return "with a nearly full disk" if host.disk_is_full else None


@dataclass(frozen=True)
class WorkingTunnel(Filter):
    """The host's tunnel reaches other hosts."""

    remedy = "repair the tunnel there: see `node host ls`"

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        return "without a working tunnel" if host.is_tunnel_down and host.up else None


@dataclass(frozen=True)
class BelowContainerLimit(Filter):
    """The host has fewer than MAX_ON_HOST containers."""

    remedy = "remove containers or add a host"

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        return (
            None
            if len(allocations.rows_on_host.get(host.id, ())) < MAX_ON_HOST
            else f"at the most of {MAX_ON_HOST} containers"
        )


@dataclass(frozen=True)
class EnoughResources(Filter):
    """The host has enough unreserved memory and CPU for the new containers."""

    remedy = "reserve less, remove containers or add a host"
    amounts: ResourceAmounts
    replaced: str | None = None
    """The id of the unit being replaced, whose reservations count as free."""

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        lacks = self._lacks(allocations, host)
        return None if lacks is None else f"without {lacks[0]}"

    def detail(self, allocations: Allocations, host: Host) -> str:
        lacks = self._lacks(allocations, host)
        return shorten_name(host.name) if lacks is None else f"{shorten_name(host.name)}: {lacks[1]}"

    def _lacks(self, allocations: Allocations, host: Host) -> tuple[str, str] | None:
        """Return what the host lacks, and how much of it is reserved."""
        rows = allocations.rows_on_host.get(host.id, {}).values()
        capacity, held = capacity_of(host), reserved_on(row for row in rows if row.deployment_unit != self.replaced)
        if self.amounts.memory and held.memory + self.amounts.memory > capacity.memory:
            usage = f"{memory_text(held.memory)} of {memory_text(capacity.memory)} reserved"
            return f"{memory_text(self.amounts.memory)} of unreserved memory", usage
        if self.amounts.milli_cpu and held.milli_cpu + self.amounts.milli_cpu > capacity.milli_cpu:
            usage = f"{cpu_text(held.milli_cpu)} of {cpu_text(capacity.milli_cpu)} reserved"
            return f"{cpu_text(self.amounts.milli_cpu)} unreserved CPUs", usage
        return None


def memory_text(size: int) -> str:
    """Format a number of bytes as MiB or GiB."""
    return f"{size / 2**30:.1f} GiB" if size >= 2**30 else f"{size / 2**20:.0f} MiB"


def cpu_text(milli_cpu: int) -> str:
    """Return a number of processors without trailing zeros."""
    return f"{milli_cpu / 1000:g}"


@dataclass(frozen=True)
class HasGpus(Filter):
    """The host has at least `count` GPUs; containers share them."""

    remedy = "add a host with such a card and its driver, or ask for none"
    driver: str
    """The required GPU driver; empty for any."""
    count: int

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        if any(count >= self.count for driver, count in host.facts.gpus.items() if self.driver in ("", driver)):
            return None
        of = self.driver and f" of {self.driver}"
        return f"without a GPU{of}" if self.count == 1 else f"without {self.count} GPUs{of}"


def _gpu_filters(launches: Sequence[LaunchConfig]) -> Iterator[HasGpus]:
    """Yield a filter for each GPU request.

    Drivers outside GPU_DRIVERS get none, as hosts do not report their devices.
    """
    for each in (request for launch in launches for request in launch.device_requests):
        if each.driver == "cdi":
            yield from (HasGpus(name, 1) for name in GPU_DRIVERS if f"{name}.com/gpu=" in " ".join(each.device_ids))
        elif each.driver in GPU_DRIVERS or (not each.driver and "gpu" in each.capabilities):
            yield HasGpus(each.driver, max(1, each.count, len(each.device_ids)))


@dataclass(frozen=True)
class RunsImage(Filter):
    """The host has the CPU architecture of a local image, or has not reported its own yet."""

    remedy = "build the image for such a host with `node compose up --build`, or use a registry"
    architecture: str

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        own = host.facts.architecture
        return None if own in ("", self.architecture) else f"with {own}, while the image is for {self.architecture}"


def _image_filters(launches: Sequence[LaunchConfig]) -> list[RunsImage]:
    images = (image for each in launches for image in (each.image, *each.content_images))
    return [RunsImage(each) for each in dict.fromkeys(map(architecture_of, images)) if each]


@dataclass(frozen=True)
class HasAddress(Filter):
    """The host has the IP address `bind`, on which the container publishes a port."""

    remedy = "publish the port on an address of a host, or on all"
    bind: str

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        return None if has_address(host, self.bind) else f"without the address {self.bind}"


@dataclass(frozen=True)
class FreePorts(Filter):
    """The host has free ports for all of the unit's published ports.

    Each explicitly requested host port must be free. For mappings that name no host port, enough other ports must be
    free for the scheduler to choose from.
    """

    remedy = "free the port or add a host"
    texts: tuple[str, ...]
    """The port mappings as text, by which filters are compared. `specs` is their parsed form."""
    specs: tuple[PortSpec, ...] = field(compare=False)
    named: HostPorts = field(compare=False)
    """Host ports that the environment's services ask for explicitly. They are never chosen automatically."""

    @cached_property
    def _given(self) -> HostPorts:
        given = HostPorts()
        for spec in self.specs:
            if spec.public is not None:
                given.add(spec.protocol, spec.public, spec.bind, 0)
        return given

    @cached_property
    def _to_choose(self) -> Counter[str]:
        return Counter(spec.protocol for spec in self.specs if spec.public is None)

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        held, own = allocations.ports.get(host.id, _NO_PORTS), own_ports(host)
        if (spec := self._conflict(held, own)) is not None:
            user = own.get((spec.protocol, spec.public or 0))
            return f"port {port_text(spec)} {f'in use as {user} of Corral' if user else 'taken'}"
        are_plenty = all(
            count_free(self._used(held, host, protocol, "")) >= count for protocol, count in self._to_choose.items()
        )
        if not are_plenty and self.bind(allocations, host) is None:
            return f"ports {FIRST_CHOSEN_PORT} to {LAST_PORT} all taken"
        return None

    def _conflict(self, held: HostPorts, own: Mapping[tuple[str, int], str]) -> PortSpec | None:
        """Return the first port that is not free."""
        if not held.meets(self._given) and not any(self._given.has(*key) for key in own):
            return None
        for spec in self.specs:
            if spec.public is not None and (
                (spec.protocol, spec.public) in own or not held.is_free(spec.protocol, spec.public, spec.bind)
            ):
                return spec
        return None

    def detail(self, allocations: Allocations, host: Host) -> str:
        """Return the host's name, with the container that occupies the conflicting port, if any."""
        held = allocations.ports.get(host.id, _NO_PORTS)
        spec = self._conflict(held, own_ports(host))
        holder = None if spec is None else held.holder(spec.protocol, spec.public or 0, spec.bind)
        row = None if holder is None else allocations.rows_on_host[host.id].get(holder)
        return shorten_name(host.name) if row is None else f"{shorten_name(row.title)} on {shorten_name(host.name)}"

    def bind(self, allocations: Allocations, host: Host) -> tuple[PortBinding, ...] | None:
        """Return the port bindings on `host`, or None if too few ports are free. Nothing is reserved.

        A mapping without a host port gets the lowest free one from FIRST_CHOSEN_PORT up.
        """
        held, chosen = allocations.ports.get(host.id, _NO_PORTS), HostPorts()
        used: dict[tuple[str, str], int] = {}
        bound: list[PortBinding] = []
        for spec in self.specs:
            public, place = spec.public, (spec.protocol, spec.bind)
            if public is None:
                if place not in used:
                    used[place] = self._used(held, host, *place)
                public = lowest_port(used[place] | chosen.used(*place))
                if public is None:
                    return None
                chosen.add(spec.protocol, public, spec.bind, 0)
            bound.append(PortBinding(public=public, private=spec.private, protocol=spec.protocol, bind=spec.bind))
        return tuple(bound)

    def _used(self, held: HostPorts, host: Host, protocol: str, bind: str) -> int:
        """Return the ports that are not free, as bits."""
        used = held.used(protocol, bind) | self._given.used(protocol, bind) | self.named.used(protocol, bind)
        for own_protocol, public in own_ports(host):
            if own_protocol == protocol:
                used |= port_bit(public)
        return used


_NO_PORTS = HostPorts()


@dataclass(frozen=True)
class FreeAddress(Filter):
    """The host's overlay subnet has a free address for each container of the unit."""

    remedy = "remove stopped containers or add a host"
    count: int = 1
    has_pods: bool = False
    """Whether the environment runs Kubernetes, whose pods take part of each host's subnet."""

    def subnet_of(self, host: Host) -> Subnet:
        """Return the part of the host's subnet that is available to Corral's containers."""
        return container_subnet(host.subnet, has_pods=self.has_pods)

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        used = len(allocations.addresses.get(host.id, ()))
        return "full" if used + self.count > self.subnet_of(host).places else None

    def detail(self, allocations: Allocations, host: Host) -> str:
        holders = allocations.addresses.get(host.id, {}).values()
        stopped = sum(holder.desired == "stopped" for holder in holders)
        places = self.subnet_of(host).places
        return f"subnet of {shorten_name(host.name)}: {len(holders)} of {places} used, {stopped} by stopped containers"


def host_filters(launches: Sequence[LaunchConfig]) -> list[Filter]:
    """Return the filters for the hosts that a unit names, and for the GPUs and the CPU architecture that it needs."""
    requested = dict.fromkeys(each.requested_host_id for each in launches if each.requested_host_id is not None)
    valid = dict.fromkeys(frozenset(each.valid_host_ids) for each in launches if each.valid_host_ids)
    return [*map(RequestedHost, requested), *map(ValidHosts, valid), *_gpu_filters(launches), *_image_filters(launches)]


def filters_of(
    launches: Sequence[LaunchConfig], named_ports: Callable[[], HostPorts], *, has_pods: bool = False
) -> tuple[Filter, ...]:
    """Return the filters for a unit, in the order in which their reasons are reported.

    `named_ports` supplies `FreePorts.named` on demand, and `has_pods` is passed to `FreeAddress`.
    """
    joined = join_ports(launches)
    specs = wanted_ports(joined)
    filters: list[Filter] = [Active(), Up(), WorkingEngine(publishes=bool(specs)), FreeDisk(), BelowContainerLimit()]
    if (amounts := reserved_by(launches)) != NOTHING:
        filters.append(EnoughResources(amounts))
    filters[:0] = host_filters(launches)
    filters += [HasAddress(bind) for bind in sorted({spec.bind for spec in specs} - ANY_ADDRESS)]
    if specs:
        must_choose = any(spec.public is None for spec in specs)
        filters.append(FreePorts(joined.ports, specs, named_ports() if must_choose else _NO_PORTS))
    if managed := sum(each.network_mode == "managed" for each in launches):
        filters.append(FreeAddress(managed, has_pods))
    return tuple(filters)
