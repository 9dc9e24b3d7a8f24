"""Builds and serializes the metadata tree: what a container may know about its environment.

Pure. Lists of rows are rendered lazily, and long computations are generators that yield to the event loop. Names and
formats are those of Rancher's metadata service. Environment variables and commands are left out; secrets appear only
where the `metadata` of a service in the client's stack refers to them.

A *row* is a host, stack, service or container in the cluster state.
"""

from collections import defaultdict
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import compress
from operator import attrgetter, is_not
from typing import Any
from urllib.parse import quote_plus

import msgspec

from node.model import Container, Host, Service, Stack, State
from node.model.launch import HASH_LABEL
from node.plan.host.names import address_of
from node.plan.host.spec import hostname_of, render_labels
from node.state.tables.health import container_health

VERSIONS = ("2015-07-25", "2015-12-19", "2016-07-29", "latest")
"""Supported protocol versions. In the oldest, a service's containers and a stack's services are only names."""
ROWS_AT_A_TIME = 250
"""Rows that `take_inventory` scans between two yields."""

Fields = dict[str, Any]


@dataclass(frozen=True, slots=True)
class ServicePart:
    """One entry of the tree's `services`: a service itself, or one of its sidekicks (sidecar containers)."""

    service: Service
    sidekick: str = ""
    """The sidekick's name; empty for the service itself."""

    @property
    def name(self) -> str:
        return self.sidekick or self.service.name

    @property
    def uuid(self) -> str:
        return self.service.uuid


@dataclass(frozen=True, slots=True)
class LazyRows:
    """A list whose items are computed on demand, as `render(row)`.

    All instances compare equal, because `has_tree_changed` compares each row separately.
    """

    rows: Sequence[Any] = field(compare=False)
    render: Callable[[Any], Any] = field(compare=False)


@dataclass(slots=True)
class Inventory:
    """The rows of one environment in one state; it does not change once it is built."""

    state: State
    hosts: list[Host] = field(default_factory=list)
    stacks: list[Stack] = field(default_factory=list)
    services: list[ServicePart] = field(default_factory=list)
    containers: list[Container] = field(default_factory=list)
    of_stack: dict[int, list[ServicePart]] = field(default_factory=lambda: defaultdict(list))
    """The services by stack id."""
    of_service: dict[tuple[int | None, str], list[Container]] = field(default_factory=lambda: defaultdict(list))
    """The containers by service id and sidekick name."""
    clients_by_address: dict[str, Container] = field(default_factory=dict)
    """The containers on this host that may query metadata, by IP address.

    Load balancers are excluded, since they forward requests from outsiders.
    """


def take_inventory(state: State, host: Host) -> Generator[None, None, Inventory]:
    """Collect and index the rows of `host`'s environment."""
    found = Inventory(state)
    tables = (state.hosts, state.stacks, state.services, state.containers)
    for count, row in enumerate((row for table in tables for row in table.values()), 1):
        if _is_listed(row, host.environment_id):
            _add(found, row, host)
        if count % ROWS_AT_A_TIME == 0:
            yield
    return found


def _is_listed(row: Any, environment_id: int) -> bool:
    return row is not None and row.environment_id == environment_id and row.removed is None


def _add(found: Inventory, row: object, host: Host) -> None:
    match row:
        case Host():
            found.hosts.append(row)
        case Stack():
            found.stacks.append(row)
        case Service():
            found.services += _parts_of(row)
            found.of_stack[row.stack_id] += _parts_of(row)
        case Container() if _is_member(row, found.state):
            found.containers.append(row)
            found.of_service[row.service_id, row.sidekick].append(row)
            if row.host_id == host.id and row.address is not None and not row.launch.is_balancer:
                # An upgrade may leave two with one address.
                found.clients_by_address[row.address] = max(
                    row, found.clients_by_address.get(row.address, row), key=_liveliness
                )


def _is_member(row: Container, state: State) -> bool:
    """Tell whether a container is placed, and not one that an upgrade or a rollback has stopped and replaced."""
    service = state.services.get(row.service_id or 0)
    is_of_another_version = service is not None and row.version_stamp != service.version_stamp
    return row.host_id is not None and (any(_liveliness(row)) or not is_of_another_version)


def _liveliness(row: Container) -> tuple[bool, bool]:
    return row.seen.status == "running", row.desired == "running"


def _parts_of(service: Service) -> list[ServicePart]:
    return [ServicePart(service), *(ServicePart(service, each.name) for each in service.sidekicks)]


def has_tree_changed(before: State, after: State, environment_id: int) -> Generator[None, None, bool]:
    """Return whether the tree of an environment differs between two states."""

    def shown(state: State, row: Any) -> object:
        return MetadataTree(Inventory(state)).show(row) if _is_listed(row, environment_id) else None

    if before.environments[environment_id].name != after.environments[environment_id].name:
        return True
    for table in ("hosts", "stacks", "services", "containers"):
        old, new = getattr(before, table), getattr(after, table)
        if old is new:
            continue
        for key in (
            *compress(new, map(is_not, new.values(), map(old.get, new), strict=True)),
            *(old.keys() - new.keys()),
        ):
            yield
            if shown(before, old.get(key)) != shown(after, new.get(key)):
                return True
    return False


@dataclass(frozen=True, slots=True)
class MetadataTree:
    """Renders the rows of an inventory for one version of the protocol."""

    inventory: Inventory
    protocol: str = "latest"
    metadata_of: Callable[[Service], Mapping[str, Any]] = attrgetter("metadata")
    """Returns a service's user-defined `metadata`; the server overrides this to fill in secrets."""
    only_stack_id: int | None = None
    """The isolated stack of the client, which sees no labels and no `metadata` of others; None for other clients."""

    def root(self, asker: Container, version: str, token_of: Callable[[Service], str]) -> Fields:
        """Return the whole tree as the container `asker` sees it.

        `version` is the change marker that clients poll at `/version`, not the protocol version. `token_of` returns a
        service's secret token, which is shown only under `self`.
        """
        known, state = self.inventory, self.inventory.state
        own = {"container": self.container(asker), "host": self.host(state.hosts[asker.host_id or 0])}
        if (service := state.services.get(asker.service_id or 0)) is not None:
            own["service"] = self.service(ServicePart(service, asker.sidekick)) | {"token": token_of(service)}
            own["stack"] = self.stack(state.stacks[service.stack_id])
        return {
            "containers": LazyRows(known.containers, self.container),
            "hosts": LazyRows(known.hosts, self.host),
            "self": own,
            "services": LazyRows(known.services, self.service),
            "stacks": LazyRows(known.stacks, self.stack),
            "version": version,
        }

    def show(self, row: Host | Stack | Service | Container) -> object:
        """Return a comparable snapshot of what one row contributes to the tree; `has_tree_changed` compares these."""
        if isinstance(row, Service):
            return [self.service(part) for part in _parts_of(row)], row.version_stamp
        if isinstance(row, Container):
            return (self.container(row), _liveliness(row)) if _is_member(row, self.inventory.state) else None
        return self.host(row) if isinstance(row, Host) else (self.stack(row), row.is_isolated)

    def container(self, row: Container) -> Fields:
        state = self.inventory.state
        service, stack = state.services.get(row.service_id or 0), state.stacks.get(row.stack_id or 0)
        host, owner = state.hosts.get(row.host_id or 0), state.containers.get(row.network_of or 0)
        address = address_of(row, state) if host else None
        outside = host.address if host else ""
        return {
            "create_index": row.create_index if service else None,
            "external_id": row.seen.external_id,
            "health_state": container_health(row),
            "host_uuid": host and host.uuid,
            "hostname": hostname_of(row),
            "ips": [address] if address else [],
            "labels": self._visible(row, {**row.launch.labels, **render_labels(row, state)}),
            "name": row.name,
            "network_from_container_uuid": owner and owner.uuid,
            "ports": [f"{one.bind or outside}:{one.public}:{one.private}/{one.protocol}" for one in row.ports],
            "primary_ip": address,
            "service_index": None if row.number is None else str(row.number),
            "service_name": service and (row.sidekick or service.name),
            "stack_name": stack and stack.name,
            "start_count": row.seen.starts,
            "state": "running" if row.seen.status == "running" else "stopped" if row.seen.starts else "starting",
            "uuid": row.uuid,
        }

    def service(self, part: ServicePart) -> Fields:
        row, state = part.service, self.inventory.state
        launch = next((each.launch for each in row.sidekicks if each.name == part.sidekick), row.launch)
        linked = ((state.services.get(link.service_id), link.name) for link in row.links)
        return {
            "containers": self._members(self.inventory.of_service.get((row.id, part.sidekick), ()), self.container),
            "create_index": row.create_index,
            "expose": list(launch.expose),
            "external_ips": list(row.external.addresses) if row.external else [],
            "fqdn": None,
            "hostname": (row.external and row.external.hostname) or None,
            "kind": row.kind,
            "labels": self._visible(row, launch.labels),
            "links": {f"{state.stacks[to.stack_id].name}/{to.name}": name or to.name for to, name in linked if to},
            "metadata": self._visible(row, self.metadata_of(row)),
            "name": part.name,
            "ports": list(launch.ports),
            "primary_service_name": row.name,
            "scale": row.scale,
            "sidekicks": [] if part.sidekick else [each.name for each in row.sidekicks],
            "stack_name": state.stacks[row.stack_id].name,
            "uuid": row.uuid,
            "vip": row.vip or None,
        }

    def stack(self, row: Stack) -> Fields:
        environment = self.inventory.state.environments[row.environment_id]
        return {
            "environment_name": environment.name,
            "environment_uuid": environment.uuid,
            "name": row.name,
            "services": self._members(self.inventory.of_stack.get(row.id, ()), self.service),
            "uuid": row.uuid,
        }

    def host(self, row: Host) -> Fields:
        return {
            "agent_ip": row.address,
            "hostId": row.id,
            "host_id": row.id,
            "hostname": row.name,
            "labels": row.all_labels,
            "name": row.name,
            "uuid": row.uuid,
        }

    def _visible(self, row: Service | Container, values: Mapping[str, Any]) -> Fields:
        """Return what the client may see of a row's labels or metadata."""
        if self.only_stack_id not in (None, row.stack_id):
            return {}
        return {key: value for key, value in values.items() if key != HASH_LABEL}

    def _members(self, rows: Sequence[Any], render: Callable[[Any], Fields]) -> LazyRows:
        return LazyRows(rows, _name_of if self.protocol == VERSIONS[0] else render)


def _name_of(row: Any) -> str:
    return str(row.name)


def walk(value: Any, path: Iterable[str]) -> Any:
    """Return the node at `path` below the tree `value`, or raise LookupError.

    A list item is selected by its index, name or uuid.
    """
    for step in path:
        if isinstance(value, dict):
            value = value[step]
        elif not isinstance(value, list | LazyRows):
            raise LookupError(step)
        elif step.isascii() and step.isdigit() and len(step) < 10:
            value = value[int(step)] if isinstance(value, list) else value.render(value.rows[int(step)])
        else:
            value = _find_named(value, step)
    return value


def _find_named(items: list[Any] | LazyRows, name: str) -> Any:
    if isinstance(items, list):
        found = (each for each in items if isinstance(each, dict) and name in (each.get("name"), each.get("uuid")))
    else:
        wanted = name.lower()
        found = (items.render(row) for row in items.rows if wanted in (row.uuid, row.name.lower()))
    for each in found:
        return each
    raise LookupError(name)


def leaf_text(value: Any) -> str | None:
    """Return a scalar of the metadata tree as plain text; return None if `value` is a map or a list."""
    if isinstance(value, dict | list | LazyRows):
        return None
    return "" if value is None else value if isinstance(value, str) else msgspec.json.encode(value).decode()


def write_text(value: Any) -> Iterator[bytes]:
    """Yield the plain-text response for a node: a scalar's text, or one line per key of a map or item of a list."""
    if isinstance(value, dict):
        lines = (quote_plus(key) + _slash(value[key]) for key in sorted(value))
    elif isinstance(value, LazyRows):
        has_names = value.render is not _name_of
        lines = (f"{at}={quote_plus(row.name)}" if has_names else str(at) for at, row in enumerate(value.rows))
    elif isinstance(value, list):
        lines = (f"{at}{_item_mark(each)}" for at, each in enumerate(value))
    else:
        return iter([(leaf_text(value) or "").encode()])
    return (f"{line}\n".encode() for line in lines)


def _slash(value: Any) -> str:
    return "/" if isinstance(value, dict | list | LazyRows) else ""


def _item_mark(item: Any) -> str:
    name = item.get("name", item.get("uuid")) if isinstance(item, dict) else None
    return f"={quote_plus(name)}" if isinstance(name, str) else _slash(item)


def write_json(value: Any) -> Iterator[bytes]:
    """Yield a value as JSON, in pieces of at most one row."""
    if isinstance(value, LazyRows):
        yield b"["
        for at, row in enumerate(value.rows):
            yield b"," if at else b""
            yield from write_json(value.render(row))
        yield b"]"
    elif isinstance(value, dict) and (LazyRows in map(type, value.values()) or _may_be_self(value)):
        for at, (key, each) in enumerate(value.items()):
            yield (b"," if at else b"{") + msgspec.json.encode(key) + b":"
            yield from write_json(each)
        yield b"}"
    else:
        yield msgspec.json.encode(value)


def _may_be_self(value: Fields) -> bool:
    """Whether it may be `self`, the one map that has lazy lists only further down."""
    return "service" in value
