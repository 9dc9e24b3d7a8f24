"""Read-only API resources for networks, addresses, ports, labels and physical hosts.

They are not stored, but computed from hosts, containers and environments.  Iterators "with pauses" also yield None now
and then, so that the caller can let other tasks run.
"""

from collections.abc import Callable, Iterator

from node.api.calls.call import Call
from node.api.calls.ids import format_id, parse_id
from node.api.definitions.common import (
    CREATED_STATES,
    DEFAULT_PROCESSES,
    DEFAULT_STATES,
    MACHINE_STATES,
    account_of,
    common_fields,
    common_values,
    may_see_owned,
    rows_of,
    unavailable_actions,
)
from node.api.definitions.definition import Definition, Relationship, Values, define
from node.api.definitions.field_flags import NULLABLE, UPDATE
from node.api.definitions.storage import find_container_position
from node.api.derived.rows import (
    HostPart,
    IpAddressRow,
    Label,
    Network,
    Port,
    addresses_of,
    container_address,
    host_address,
    host_part,
    label_id,
    labels_of,
    network_of,
    ports_of,
)
from node.model import Container, Host
from node.plan.conditions import container_state

_ADDRESS_STATES = tuple(sorted((*DEFAULT_STATES, "associated", "associating", "disassociating")))
_PORTS = "ports are published by a container's launch configuration"
_ADDRESSES = "addresses are chosen by the cluster"
_NETWORKS = "an environment has one managed network for as long as it exists"
_LABELS = "labels belong to their host (PUT its labels) or to a container's launch configuration"
_MACHINES = "a physicalHost only shows a host: create a machine, or run the command of a registrationToken"


def _state_of_container(row: Container) -> str:
    """Return the state of something that exists with its container; it is active while the container runs."""
    state = container_state(row)
    if state in ("removing", "removed"):
        return state
    return "active" if state == "running" else "inactive"


def _port_values(call: Call, row: Port) -> Values:
    values = common_values(row, kind="userPort", owner=row.environment_id, state=_state_of_container(row.container))
    private, public = _private_address(call, row), _public_address(call, row)
    return {
        **values,
        "bindAddress": row.binding.bind or None,
        "instanceId": format_id("instance", row.container.id),
        "privateIpAddressId": None if private is None else format_id("ipAddress", private.id),
        "privatePort": row.binding.private,
        "protocol": row.binding.protocol,
        "publicIpAddressId": None if public is None else format_id("ipAddress", public.id),
        "publicPort": row.binding.public,
    }


def _private_address(call: Call, row: Port) -> IpAddressRow | None:
    return container_address(row.container)


def _public_address(call: Call, row: Port) -> IpAddressRow | None:
    host = call.state.hosts.get(row.container.host_id or 0)
    return None if host is None else host_address(host)


def _find_port(call: Call, text: str) -> Port | None:
    container, place = find_container_position(call, text)
    ports = [] if container is None else ports_of(container)
    return ports[place - 1] if 0 < place <= len(ports) else None


PORT = Definition(
    id="port",
    prefix="1p",
    plural="ports",
    fields={
        **common_fields(DEFAULT_STATES),
        "bindAddress": define("string", NULLABLE, is_filter=False),
        "instanceId": define("reference[instance]", NULLABLE, max_length=255),
        "privateIpAddressId": define("reference[ipAddress]", NULLABLE, max_length=255),
        "privatePort": define("int", NULLABLE, max_length=255),
        "protocol": define("string", NULLABLE, max_length=128),
        "publicIpAddressId": define("reference[ipAddress]", NULLABLE, max_length=255),
        "publicPort": define("int", UPDATE | NULLABLE, max_length=255),
    },
    links=(
        Relationship("account", "project", account_of),
        Relationship("instance", "instance", lambda call, row: row.container),
        Relationship("privateIpAddress", "ipAddress", _private_address),
        Relationship("publicIpAddress", "ipAddress", _public_address),
    ),
    actions=unavailable_actions("port", _PORTS, *DEFAULT_PROCESSES),
    acl={"admin": "r", "project": "r"},
    later=_PORTS,
    rows=lambda call: (port for row in rows_of("containers")(call) for port in ports_of(row)),
    find=_find_port,
    may_see=may_see_owned,
    values=_port_values,
)


def _address_state(row: IpAddressRow) -> str:
    if isinstance(row.owner, Container) and container_state(row.owner) in ("removing", "removed"):
        return container_state(row.owner)
    return "active" if row.removed is None else "removed"


def _address_values(call: Call, row: IpAddressRow) -> Values:
    values = common_values(row, kind="ipAddress", owner=row.environment_id, state=_address_state(row))
    network = _network(call, row)
    return {
        **values,
        "address": row.text,
        "networkId": None if network is None else format_id("network", network.id),
    }


def _network(call: Call, row: IpAddressRow) -> Network | None:
    environment = call.state.environments.get(row.environment_id)
    return network_of(environment) if environment is not None and isinstance(row.owner, Container) else None


def _find_address(call: Call, text: str) -> IpAddressRow | None:
    number = parse_id(text) or 0
    if number % 2:
        container = call.state.containers.get(number // 2)
        return None if container is None else container_address(container)
    host = call.state.hosts.get(number // 2)
    return None if host is None else host_address(host)


def _private_ports(call: Call, row: IpAddressRow) -> list[Port]:
    return ports_of(row.owner) if isinstance(row.owner, Container) else []


def _public_ports(call: Call, row: IpAddressRow) -> Iterator[Port]:
    containers = call.index.containers_of_host.get(row.owner.id, ()) if isinstance(row.owner, Host) else ()
    return (port for container in containers for port in ports_of(container))


IP_ADDRESS = Definition(
    id="ipAddress",
    prefix="1ia",
    plural="ipAddresses",
    fields={
        **common_fields(_ADDRESS_STATES),
        "address": define("string", NULLABLE, max_length=255),
        "networkId": define("reference[network]", NULLABLE, max_length=255),
    },
    links=(
        Relationship("account", "project", account_of),
        Relationship("hosts", "host", lambda call, row: [row.owner] if isinstance(row.owner, Host) else [], many=True),
        Relationship("network", "network", _network),
        Relationship("privatePorts", "port", _private_ports, many=True),
        Relationship("publicPorts", "port", _public_ports, many=True),
    ),
    actions=(
        *unavailable_actions("ipAddress", _ADDRESSES, *DEFAULT_PROCESSES, "disassociate"),
        *unavailable_actions("ipPool", _ADDRESSES, "associate", input="ipAddressAssociateInput"),
    ),
    acl={"admin": "r", "project": "r"},
    rows=lambda call: addresses_of(call.index.rows("hosts"), call.index.rows("containers")),
    find=_find_address,
    may_see=may_see_owned,
    values=_address_values,
)


def _network_values(call: Call, row: Network) -> Values:
    state = "active" if row.removed is None else "removed"
    values = common_values(row, kind="network", owner=row.environment_id, state=state)
    return {**values, "name": "managed"}


def _find_network(call: Call, text: str) -> Network | None:
    number = parse_id(text)
    environment = None if number is None else call.state.environments.get(number)
    return None if environment is None else network_of(environment)


def _addresses_in(call: Call, row: Network) -> Iterator[IpAddressRow]:
    return addresses_of((), call.index.owned("containers", row.id))


NETWORK = Definition(
    id="network",
    prefix="1n",
    plural="networks",
    fields=common_fields(DEFAULT_STATES),
    links=(
        Relationship("account", "project", account_of),
        Relationship("ipAddresses", "ipAddress", _addresses_in, many=True),
    ),
    actions=unavailable_actions("network", _NETWORKS, *DEFAULT_PROCESSES),
    acl={"admin": "r", "project": "r"},
    rows=lambda call: [network_of(environment) for environment in rows_of("environments")(call)],
    find=_find_network,
    may_see=may_see_owned,
    values=_network_values,
)


def _label_values(call: Call, row: Label) -> Values:
    values = common_values(row, kind="label", owner=row.environment_id, state="created")
    return {**values, "key": row.name, "name": None, "value": row.value}


def _find_label(call: Call, text: str) -> Label | None:
    number = parse_id(text)
    return None if number is None else call.index.found(labels_of).get(number)


def all_labels(call: Call) -> Iterator[Label | None]:
    """Yield all labels ordered by id, with pauses."""
    yield from call.index.precompute(labels_of)
    yield from call.index.found(labels_of).values()


LABEL = Definition(
    id="label",
    prefix="1l",
    plural="labels",
    fields={
        **common_fields(CREATED_STATES),
        "key": define("string", NULLABLE, max_length=1024),
        "value": define("string", NULLABLE, max_length=4096),
    },
    links=(
        Relationship("account", "project", account_of),
        Relationship("hosts", "host", lambda call, row: row.hosts, many=True),
        Relationship("instances", "instance", lambda call, row: row.containers, many=True),
    ),
    actions=unavailable_actions("label", _LABELS, "create", "remove"),
    acl={"admin": "r", "project": "r"},
    rows=all_labels,
    find=_find_label,
    prepare=lambda call, text: call.index.precompute(labels_of),
    may_see=may_see_owned,
    values=_label_values,
)


def physical_host_of(host: Host) -> HostPart:
    """Return the `physicalHost` resource of a host: Rancher's clients expect one for each host."""
    return host_part(host, "physicalHost")


def _machine_values(call: Call, row: HostPart) -> Values:
    state = "removed" if row.removed is not None else "active"
    values = common_values(row, kind="physicalHost", owner=row.environment_id, state=state)
    return {**values, "externalId": row.host.node, "name": row.host.name}


def _find_machine(call: Call, text: str) -> HostPart | None:
    number = parse_id(text)
    host = None if number is None else call.state.hosts.get(number)
    return None if host is None else physical_host_of(host)


def _each_host(make: Callable[[Host], HostPart]) -> Callable[[Call], list[HostPart]]:
    return lambda call: [make(host) for host in rows_of("hosts")(call)]


PHYSICAL_HOST = Definition(
    id="physicalHost",
    prefix="1ph",
    plural="physicalHosts",
    fields={
        **common_fields(MACHINE_STATES),
        "driver": define("string", NULLABLE, max_length=128),
        "externalId": define("string", NULLABLE, max_length=128),
    },
    links=(
        Relationship("account", "project", account_of),
        Relationship("hosts", "host", lambda call, row: [row.host], many=True),
    ),
    actions=unavailable_actions("physicalHost", _MACHINES, "bootstrap", "create", "error", "remove", "update"),
    acl={"admin": "r", "project": "r"},
    rows=_each_host(physical_host_of),
    find=_find_machine,
    may_see=may_see_owned,
    values=_machine_values,
)


def labels_named(call: Call, environment_id: int, labels: dict[str, str]) -> Iterator[Label | None]:
    """Yield the environment's `Label` resource for each name and value in `labels`, with pauses."""
    yield from call.index.precompute(labels_of)
    known = call.index.found(labels_of)
    numbers = sorted(label_id(environment_id, name, value) for name, value in labels.items())
    yield from (known[number] for number in numbers if number in known)


NETWORKING = (PORT, IP_ADDRESS, NETWORK, LABEL, PHYSICAL_HOST)
"""All API types of this module."""
