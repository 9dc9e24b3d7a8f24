"""Helpers and validation for units: a service's primary container and its sidekicks (helper containers).

A unit has one host and one lifecycle, like a Nomad task group. A sidekick may share the volumes or the network of
another container of its unit. The rules follow Rancher (section I of its features) and its v1 API's
`secondaryLaunchConfigs`.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from graphlib import CycleError, TopologicalSorter
from itertools import islice

import msgspec

from node.model import LaunchConfig, RefusedError, Sidekick
from node.model.casing import lowercase
from node.state.resources.published import wanted_ports
from node.state.rules.configs import check_name, check_ports

MAX_SIDEKICKS = 10
PRIMARY_LAUNCH_CONFIG = "io.rancher.service.primary.launch.config"
"""A reserved name by which API clients can refer to the primary container, instead of by the service's name."""
START_AFTER_LABEL = "corral.start_after"
"""A container's label that names those of its unit for which its start waits, as in `vpn:healthy,init:completed`."""


def launches_of(launch: LaunchConfig, sidekicks: Iterable[Sidekick]) -> tuple[LaunchConfig, ...]:
    """Return all launch configs of a unit, the primary's first."""
    return launch, *(each.launch for each in sidekicks)


def resolve_sidekick_name(name: str, parts: Iterable[str]) -> str:
    """Return the sidekick name in `parts` that equals `name`, ignoring case, or "" for the primary container.

    Any unknown name means the primary: it goes by the service's name, and the service may have been renamed.
    """
    wanted = lowercase(name)
    return next((each for each in parts if lowercase(each) == wanted), "")


def unit_dependencies(launch: LaunchConfig) -> tuple[str, ...]:
    """Return the names of the containers whose volumes or network a launch config shares; they must exist first."""
    network = launch.network_launch_config
    return launch.data_volumes_from_launch_configs + (() if network is None else (network,))


def start_conditions(launch: LaunchConfig) -> list[tuple[str, str]]:
    """Return the names in the START_AFTER_LABEL, each with its condition; a name without one waits for `started`."""
    entries = (
        each.strip().partition(":") for each in launch.labels.get(START_AFTER_LABEL, "").split(",", MAX_SIDEKICKS)
    )
    return [(name, condition or "started") for name, _, condition in entries if name]


def join_ports(launches: Sequence[LaunchConfig]) -> LaunchConfig:
    """Return a launch config that publishes the ports of the whole unit."""
    if len(launches) == 1:
        return launches[0]
    ports = tuple(text for each in launches if wanted_ports(each) for text in each.ports)
    return msgspec.structs.replace(launches[0], ports=ports, network_mode="bridge")


def split_ports[T](launches: Iterable[LaunchConfig], joined: Iterable[T]) -> Iterator[tuple[T, ...]]:
    """Undo `join_ports`: split `joined`, which has one item per port, into one tuple per launch config."""
    rest = iter(joined)
    for each in launches:
        yield tuple(islice(rest, len(wanted_ports(each))))


def check_standalone(launch: LaunchConfig) -> None:
    """Raise RefusedError if a standalone container uses options that only a service's containers can have."""
    if launch.is_balancer:
        raise RefusedError("InvalidOption", "a load balancer is a service: see `node lb create`")
    if launch.network_mode == "container" or unit_dependencies(launch):
        message = "only a service's containers share volumes or a network: make a service with sidekicks"
        raise RefusedError("InvalidOption", message, "networkMode" if launch.network_mode == "container" else None)


def check_unit(service: str, launch: LaunchConfig, sidekicks: Sequence[Sidekick]) -> None:
    """Raise RefusedError unless the primary `launch` and `sidekicks` fit together in the service named `service`.

    Checks their number, names, shared volumes and networks, and port conflicts, but not each launch config by itself.
    """
    if len(sidekicks) > MAX_SIDEKICKS:
        message = f"a service has at most {MAX_SIDEKICKS} sidekicks, got {len(sidekicks)}"
        raise RefusedError("MaxLimitExceeded", message, "secondaryLaunchConfigs")
    names = {lowercase(service): launch}
    for each in sidekicks:
        check_name(each.name, "sidekick")
        if lowercase(each.name) in names:
            raise RefusedError("NotUnique", f"two containers of a unit are called {each.name}", "name")
        names[lowercase(each.name)] = each.launch
    uses = {name: _dependency_keys(wanted, service, names) for name, wanted in names.items()}
    try:
        if any(uses.values()):
            TopologicalSorter(uses).prepare()
    except CycleError as error:
        around = " → ".join(reversed(error.args[1]))
        message = f"each waits for the other to start: {around}"
        raise RefusedError("InvalidReference", message, "secondaryLaunchConfigs") from None
    for name, wanted in names.items():
        _check_network(name, wanted, service, names)
    if sidekicks:
        check_ports(join_ports(tuple(names.values())).ports)


def _dependency_keys(launch: LaunchConfig, service: str, names: Mapping[str, LaunchConfig]) -> list[str]:
    """Return the keys in `names` of the containers that must be there first."""
    volumes, network = launch.data_volumes_from_launch_configs, launch.network_launch_config
    found = [_resolve_key(used, service, names, "dataVolumesFromLaunchConfigs") for used in volumes]
    return found if network is None else [*found, _resolve_key(network, service, names, "networkLaunchConfig")]


def _resolve_key(used: str, service: str, names: Mapping[str, LaunchConfig], field: str) -> str:
    """Return the key in `names` of a container that another one uses."""
    key = lowercase(service) if used == PRIMARY_LAUNCH_CONFIG else lowercase(used)
    if key not in names:
        message = f"the service has no launch config {used[:60]!a}: expected one of {', '.join(names)}"
        raise RefusedError("InvalidReference", message, field)
    return key


def _check_network(name: str, launch: LaunchConfig, service: str, names: Mapping[str, LaunchConfig]) -> None:
    """A container without a network of its own has no ports, names or hosts of its own either: Docker refuses them."""
    if launch.network_mode != "container":
        if launch.network_launch_config is not None:
            message = f"{name} names a networkLaunchConfig: that needs the networkMode container"
            raise RefusedError("InvalidOption", message, "networkMode")
        return
    if launch.network_launch_config is None:
        message = f"{name} has the networkMode container: say whose network it shares"
        raise RefusedError("MissingRequired", message, "networkLaunchConfig")
    other = _resolve_key(launch.network_launch_config, service, names, "networkLaunchConfig")
    if names[other].network_mode == "container":
        message = f"{other} has no network of its own: {name} can share that of {names[other].network_launch_config}"
        raise RefusedError("InvalidReference", message, "networkLaunchConfig")
    forbidden = {
        "ports": launch.ports,
        "expose": launch.expose,
        "hostname": launch.hostname,
        "dns": launch.dns,
        "extraHosts": launch.extra_hosts,
    }
    for field, value in forbidden.items():
        if value:
            raise RefusedError("InvalidOption", f"{name} has the network of {other}: set {field} there", field)
