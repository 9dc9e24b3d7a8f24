"""Links between services: the actions that change them, and the API resource `serviceConsumeMap` that shows them.

A service "consumes" the services that it links to.  In the functions, `row` is the service concerned and `data` the
validated request body.  Times are epoch milliseconds.
"""

from collections.abc import Generator, Iterator
from heapq import merge

import msgspec

from dns.zone import DEFAULT_DOMAIN, MAX_NAME_CHARS
from node.api.calls.call import Call
from node.api.calls.ids import format_id, parse_id
from node.api.definitions.common import (
    MAP_STATES,
    account_of,
    common_fields,
    common_values,
    may_see_owned,
    no_rows,
    unavailable_actions,
)
from node.api.definitions.definition import Definition, Input, Relationship, Values, define
from node.api.definitions.field_flags import NULLABLE, REQUIRED
from node.api.derived.index import Index
from node.api.derived.rows import ITEMS_PER_CHECKPOINT, uuid_of
from node.commands import AddServiceLink, RemoveServiceLink, SetServiceLinks
from node.http.server.errors import ApiError
from node.model import Service, ServiceLink, State, WantedLink
from node.runtime.checkpoints import filter_rows
from node.state.tables.service_links import MAX_ENVIRONMENT_LINKS

SORT_BATCH_SIZE = 8192
"""How many link ids are sorted or merged before other tasks may run."""

_MAPS = "links are changed by the actions of the service that has them"


class ConsumeMap(msgspec.Struct, frozen=True, gc=False):
    """A link from `service` to `consumed`, as an API row."""

    link: ServiceLink
    service: Service
    consumed: Service

    @property
    def id(self) -> int:
        return self.link.id

    @property
    def environment_id(self) -> int:
        return self.service.environment_id

    @property
    def created(self) -> int:
        return self.link.created

    @property
    def removed(self) -> int | None:
        """When the first of the two services was removed, or None while both exist."""
        return min((row.removed for row in (self.service, self.consumed) if row.removed is not None), default=None)

    @property
    def uuid(self) -> str:
        return uuid_of(f"serviceConsumeMap/{self.service.uuid}/{self.link.id}")


def maps_of(state: State, row: Service) -> list[ConsumeMap]:
    """Return one `ConsumeMap` for each outgoing link of the service."""
    pairs = ((link, state.services.get(link.service_id)) for link in row.links)
    return [ConsumeMap(link, row, consumed) for link, consumed in pairs if consumed is not None]


def _live_maps(call: Call, row: Service) -> list[ConsumeMap]:
    return [one for one in maps_of(call.state, row) if one.removed is None]


def consumed_services(call: Call, row: Service) -> list[Service]:
    """Return the services that a service links to."""
    return list({one.consumed.id: one.consumed for one in _live_maps(call, row)}.values())


def consuming_services(call: Call, row: Service) -> Iterator[Service | None]:
    """Yield the services that link to `row`, and now and then None so that the caller can let other tasks run."""
    services = call.index.owned("services", row.environment_id)
    return filter_rows(services, lambda one: any(link.service_id == row.id for link in one.links))


def _all_maps(index: Index) -> Generator[None, None, dict[int, ConsumeMap]]:
    maps: dict[int, ConsumeMap] = {}
    work = 0
    for row in index.rows("services"):
        if row.links:
            maps |= {one.id: one for one in maps_of(index.state, row)}
        work += 1 + len(row.links)
        if work >= ITEMS_PER_CHECKPOINT:
            work = 0
            yield
    ids = list(maps)
    pieces = []
    for start in range(0, len(ids), SORT_BATCH_SIZE):
        pieces.append(sorted(ids[start : start + SORT_BATCH_SIZE]))
        yield
    ordered: dict[int, ConsumeMap] = {}
    for link_id in merge(*pieces):
        ordered[link_id] = maps[link_id]
        if len(ordered) % SORT_BATCH_SIZE == 0:
            yield
    return ordered


def _maps_in_order(call: Call) -> Iterator[ConsumeMap | None]:
    yield from call.index.precompute(_all_maps)
    yield from call.index.found(_all_maps).values()


def _find_map(call: Call, text: str) -> ConsumeMap | None:
    number = parse_id(text)
    return None if number is None else call.index.found(_all_maps).get(number)


def _map_values(call: Call, row: ConsumeMap) -> Values:
    is_leaving = "removing" in (row.service.state, row.consumed.state)
    state = "removed" if row.removed is not None else "removing" if is_leaving else "active"
    values = common_values(row, kind="serviceConsumeMap", owner=row.environment_id, state=state)
    return {
        **values,
        "consumedServiceId": format_id("service", row.consumed.id),
        "name": row.link.name or None,
        "ports": list(row.link.ports),
        "selected": row.link.is_selected,
        "serviceId": format_id("service", row.service.id),
    }


SERVICE_CONSUME_MAP = Definition(
    id="serviceConsumeMap",
    prefix="1scm",
    plural="serviceConsumeMaps",
    fields={
        **common_fields(tuple(sorted((*MAP_STATES, "updating-active")))),
        "consumedServiceId": define("reference[service]", NULLABLE, max_length=255),
        "name": define("string", NULLABLE, max_length=255),
        "ports": define("array[string]", NULLABLE | REQUIRED),
        "selected": define("boolean", description="whether the service's `selectorLink` made this link"),
        "serviceId": define("reference[service]", NULLABLE, max_length=255),
    },
    links=(
        Relationship("account", "project", account_of),
        Relationship("consumedService", "service", lambda call, row: row.consumed),
        Relationship("instanceLinks", "instanceLink", no_rows, many=True),
        Relationship("service", "service", lambda call, row: row.service),
    ),
    actions=unavailable_actions("serviceConsumeMap", _MAPS, "create", "remove", "update"),
    acl={"admin": "r", "project": "r"},
    rows=_maps_in_order,
    find=_find_map,
    prepare=lambda call, text: call.index.precompute(_all_maps),
    is_written_back=True,
    may_see=may_see_owned,
    values=_map_values,
)


def _wanted(link: Input) -> WantedLink:
    return WantedLink(service_id=link["serviceId"], name=link.get("name") or "", ports=tuple(link.get("ports") or ()))


def _refuse_built_in(row: Service) -> None:
    if row.balancer is not None and row.balancer.is_built_in:
        raise ApiError("InvalidOption", "the built-in balancer takes its targets from domains: use `node domain add`")


def set_links(call: Call, row: Service, data: Input) -> SetServiceLinks:
    """Return the command that replaces the service's links by `data["serviceLinks"]`, by default by none."""
    links = tuple(_wanted(link) for link in data.get("serviceLinks") or ())
    if links:
        _refuse_built_in(row)
    _check_names(call, row, links, len(links) - len(row.links))
    return SetServiceLinks(id=row.id, links=links)


def add_link(call: Call, row: Service, data: Input) -> AddServiceLink:
    """Return the command that adds `data["serviceLink"]`; only load balancers may repeat an existing link."""
    _refuse_built_in(row)
    link = _wanted(data["serviceLink"])
    is_known = any((each.service_id, each.name) == (link.service_id, link.name) for each in row.links)
    if is_known and row.balancer is None:
        message = f"service {row.name} has this link already: for a second one, give it another name"
        raise ApiError("NotUnique", message, field="serviceId")
    _check_names(call, row, (link,), int(not is_known))
    return AddServiceLink(id=row.id, link=link)


def _check_names(call: Call, row: Service, links: tuple[WantedLink, ...], more: int) -> None:
    """Refuse links with names that DNS cannot serve, or too many links in the environment.

    Two parallel requests may together exceed the limit; hosts then leave out the excess names and report that.
    """
    inside = (each for each in call.state.services.values() if each.environment_id == row.environment_id)
    if more > 0 and sum(len(each.links) for each in inside if each.removed is None) + more > MAX_ENVIRONMENT_LINKS:
        message = f"the services of an environment have at most {MAX_ENVIRONMENT_LINKS} links: remove some first"
        raise ApiError("MaxLimitExceeded", message, field="serviceLinks")
    below = f"{row.name}.{call.state.stacks[row.stack_id].name}.{DEFAULT_DOMAIN}"
    for link in links:
        if len(link.name) + 1 + len(below) > MAX_NAME_CHARS:
            message = (
                f"{link.name[:60]}… below {below} is longer than {MAX_NAME_CHARS} characters: choose a shorter name"
            )
            raise ApiError("MaxLengthExceeded", message, field="name")


def remove_link(call: Call, row: Service, data: Input) -> RemoveServiceLink:
    """Return the command that removes `data["serviceLink"]` from the service."""
    return RemoveServiceLink(id=row.id, link=_wanted(data["serviceLink"]))
