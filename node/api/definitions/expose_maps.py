"""The API resource `serviceExposeMap`: a "map" links a service to one container or external address.

For a service's own container, the container's record serves as the map: container `1i5` gives map `1sem5`.  Maps to
external addresses and to adopted containers (others that match the service's label selector) are computed.  Their ids
combine those of service and target, so a map that no longer exists is still found, as `removed`.

Iterators "with pauses" also yield None now and then, so that the caller can let other tasks run.
"""

from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Any
from zlib import crc32

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import format_id, parse_id
from node.api.definitions.common import MAP_STATES, RowsOf, account_of, common_fields, common_values, may_see_owned
from node.api.definitions.definition import Definition, Relationship, Values, define
from node.api.definitions.field_flags import NULLABLE
from node.api.derived.rows import uuid_of
from node.model import Container, Service
from node.runtime.checkpoints import filter_rows
from node.state.service_states import STATE_TRAITS
from node.state.traffic.selectors import adopts

IDS_PER_SERVICE = 10**9
"""The size of each service's id range for derived maps; smaller ids are those of containers."""


class DerivedMap(msgspec.Struct, frozen=True):
    """A computed map from a service to an adopted container, an external address or an external host name."""

    service: Service
    number: int
    """Identifies the map within its service: the container's id, or a checksum of `target`."""
    container: Container | None = None
    target: str = ""
    """The external IP address or host name; empty for an adopted container."""
    is_active: bool = True
    """False if the service no longer has this container or target."""

    @property
    def id(self) -> int:
        return self.service.id * IDS_PER_SERVICE + self.number

    @property
    def environment_id(self) -> int:
        return self.service.environment_id

    @property
    def created(self) -> int:
        """When the later of service and container was created, in epoch milliseconds."""
        return max(self.service.created, self.container.created if self.container else 0)

    @property
    def removed(self) -> int | None:
        """None while the map is active; else the time of the service's last change of state, in epoch milliseconds."""
        return None if self.is_active else self.service.since

    @property
    def uuid(self) -> str:
        return f"{self.service.uuid}/{self.number}"


ExposeMap = Container | DerivedMap


def _external_maps(row: Service) -> list[DerivedMap]:
    if row.external is None or not STATE_TRAITS[row.state].runs:
        return []
    targets = filter(None, (*row.external.addresses, row.external.hostname))
    return [DerivedMap(row, crc32(each.encode()) % IDS_PER_SERVICE, target=each) for each in targets]


def _derived_maps(call: Call, services: Iterable[Service | None]) -> Iterator[DerivedMap | None]:
    for row in filter_rows(services, lambda row: bool(row.external or row.selector_container)):
        yield None
        if row is not None:
            yield from _external_maps(row) if row.external else _adopted_maps(call, row)


def _adopted_maps(call: Call, row: Service) -> Iterator[DerivedMap | None]:
    found = filter_rows(call.index.owned("containers", row.environment_id), lambda each: adopts(row, each))
    return (each and DerivedMap(row, each.id, each) for each in found)


def maps_of_service(call: Call, row: Service) -> Iterator[ExposeMap | None]:
    """Yield the maps of a service, with pauses."""
    return chain(call.index.containers_of_service.get(row.id, ()), _derived_maps(call, (row,)))


def maps_of_container(call: Call, row: Container) -> Iterator[ExposeMap | None]:
    """Yield the maps that lead to a container, with pauses."""
    if row.service_id is not None:
        yield row
    services = call.index.owned("services", row.environment_id) if row.launch.labels else ()
    for each in filter_rows(services, lambda each: bool(each.selector_container) and adopts(each, row)):
        yield each and DerivedMap(each, row.id, row)


def maps_of_environment(call: Call, environment_id: int) -> Iterator[ExposeMap | None]:
    """Yield the maps of an environment, with pauses."""
    own = filter_rows(call.index.owned("containers", environment_id), lambda row: row.service_id is not None)
    return chain(own, _derived_maps(call, call.index.owned("services", environment_id)))


class _AllMaps(RowsOf, frozen=True):
    """The `rows` function for all maps.  Subscribers get events only for those that are container rows."""

    def __call__(self, call: Call) -> Any:
        return chain(super().__call__(call), _derived_maps(call, call.index.rows("services")))


def _find(call: Call, text: str) -> ExposeMap | None:
    service_id, number = divmod(parse_id(text) or 0, IDS_PER_SERVICE)
    row, service = call.state.containers.get(number), call.state.services.get(service_id)
    if not service_id:
        return row if row is not None and row.service_id is not None else None
    if service is not None and service.external is not None:
        dropped = DerivedMap(service, number, is_active=False)
        return next((each for each in _external_maps(service) if each.number == number), dropped)
    if service is None or row is None or row.environment_id != service.environment_id:
        return None
    return DerivedMap(service, number, row, is_active=adopts(service, row))


def _values(call: Call, row: ExposeMap) -> Values:
    container, service = _container_of(call, row), _service_of(call, row)
    is_leaving = container is not None and container.desired == "removed"
    state = "removed" if row.removed is not None else "removing" if is_leaving else "active"
    target = row.target if isinstance(row, DerivedMap) else ""
    is_name = service is not None and service.external is not None and service.external.hostname == target
    return {
        **common_values(row, kind="serviceExposeMap", owner=row.environment_id, state=state),
        "description": None,
        "dnsPrefix": (row.sidekick or None) if isinstance(row, Container) else None,
        "hostname": (target or None) if is_name else None,
        "instanceId": container and format_id("instance", container.id),
        "ipAddress": None if is_name else target or None,
        "managed": container is None or container is row,
        "name": None,
        "serviceId": format_id("service", row.service_id if isinstance(row, Container) else row.service.id),
        "uuid": uuid_of(f"serviceExposeMap/{row.uuid}"),
    }


def _container_of(call: Call, row: ExposeMap) -> Container | None:
    return row if isinstance(row, Container) else row.container


def _service_of(call: Call, row: ExposeMap) -> Service | None:
    return call.state.services.get(row.service_id or 0) if isinstance(row, Container) else row.service


SERVICE_EXPOSE_MAP = Definition(
    id="serviceExposeMap",
    prefix="1sem",
    plural="serviceExposeMaps",
    fields={
        **common_fields(MAP_STATES),
        "dnsPrefix": define("string", NULLABLE, description="the name of the sidekick; null for other containers"),
        "hostname": define(
            "string", NULLABLE, max_length=255, description="the host name that an external service points to"
        ),
        "instanceId": define("reference[instance]", NULLABLE, max_length=255),
        "ipAddress": define("string", NULLABLE, max_length=255),
        "managed": define("boolean", max_length=255),
        "serviceId": define("reference[service]", NULLABLE, max_length=255),
    },
    links=(
        Relationship("account", "project", account_of),
        Relationship("instance", "instance", _container_of),
        Relationship("service", "service", _service_of),
    ),
    acl={"admin": "r", "project": "r"},
    rows=_AllMaps("containers", lambda row: row.service_id is not None),
    find=_find,
    may_see=may_see_owned,
    values=_values,
)
