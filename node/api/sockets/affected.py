"""Maps changed state rows to the API resources that have changed or disappeared, for the event feed.

One row can appear as several resources, and one resource can show parts of several rows. Pure.

A `Change` names a changed row of the cluster state by table and id. `call` is a subscriber's request context, with its
permissions and the new state.
"""

import logging
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from typing import Any

import msgspec
import trio

from node.api.calls.call import Call
from node.api.definitions import BY_PATH, DEFINITIONS, definition_of_row, listed_types
from node.api.definitions.common import RowsOf
from node.api.definitions.definition import Definition
from node.api.definitions.domains import DOMAIN
from node.api.derived.conditions import reported_condition
from node.api.derived.domains import DomainRow, DomainRows, domain_rows
from node.api.derived.index import Index
from node.api.resources.output import id_of, is_visible
from node.model import TABLES, Change, Container, GitSource, Host, Service, Standby, State, Table
from node.plan.engine_health import is_engine_responsive
from node.state.tables.drains import is_past_drain_deadline
from node.state.traffic.domains import backend_service_ids

log = logging.getLogger(__name__)

CHANGES_AT_A_TIME = 100
"""Number of changes after which `find_gone` lets other tasks run."""
_DOMAIN_TABLES = ("services", "containers", "domain_certificates", "environments")

Key = tuple[str, str]
"""Type and id of a resource."""


class ChangedResource(msgspec.Struct, frozen=True):
    """A resource whose API representation has changed."""

    definition: Definition
    row: Any


async def diff_states(old: State, new: State) -> list[Change]:
    """Compare two states, and return a Change for each row that was added, changed or deleted.

    This is the fallback for a new state that arrives without a list of its changes.
    """
    found: list[Change] = []
    for table in TABLES:
        known: dict[int, Any] = getattr(old, table)
        for number, row in getattr(new, table).items():
            if known.get(number) != row:
                found.append(Change(table, number))
            if number % 200 == 0:
                await trio.lowlevel.checkpoint()
        found += [Change(table, number) for number in known.keys() - getattr(new, table).keys()]
        await trio.lowlevel.checkpoint()
    return found


def affected_resources(call: Call, changes: Iterable[Change], before: State | None = None) -> Iterable[ChangedResource]:
    """Yield the API resources whose JSON is affected by `changes`, without duplicates.

    Resources whose rows no longer exist are left out; `find_gone` reports those. `before` is the state before the
    changes, if known; it is used to find resources that are affected indirectly.
    """
    seen: set[tuple[str, int]] = set()
    touched = list[Change]()
    for change in _with_derived(call, changes, before):
        touched.append(change)
        try:
            found = tuple(_resources_of(call, change, seen))
        except Exception:
            log.exception("row %d of %s cannot be shown to subscribers", change.id, change.table)
            continue
        yield from found
    yield from (ChangedResource(DOMAIN, row) for row in _changed_domains(call, set(touched), before))


def _changed_domains(call: Call, changes: Collection[Change], before: State | None) -> Iterator[DomainRow]:
    """Return the domains that are new, and those whose service, balancer or certificate is among the changes."""
    found = call.index.found(domain_rows) if any(each.table in _DOMAIN_TABLES for each in changes) else DomainRows()
    known = Index(before, call.index).found(domain_rows).rows if found.rows and before is not None else {}
    for row in found.rows.values():
        balancer = found.balancers.get(row.service.environment_id)
        certificate = found.certificates.get((row.service.environment_id, row.domain.name))
        services = (*backend_service_ids(row.service), *([] if balancer is None else [balancer.id]))
        if (
            row.id not in known
            or any(Change("services", each) in changes for each in services)
            or (certificate is not None and Change("domain_certificates", certificate.id) in changes)
        ):
            yield row


def _resources_of(call: Call, change: Change, seen: set[tuple[str, int]]) -> Iterable[ChangedResource]:
    """Return the resources that show a row, without those in `seen`."""
    row = getattr(call.state, change.table).get(change.id)
    for asked in () if row is None else _DEFINITIONS_BY_TABLE.get(change.table, ()):
        definition = definition_of_row(row, asked)
        if (definition.id, change.id) in seen or definition.find is None:
            continue
        seen.add((definition.id, change.id))
        identity = id_of(definition, row)
        if identity is not None and definition.find(call, identity) is not None:
            yield ChangedResource(definition, row)


def find_gone(call: Call, changes: Iterable[Change], before: State) -> Iterator[Key | None]:
    """Yield the resources that the caller could see in the state `before`, and cannot see any more.

    None is yielded now and then, as a signal to let other tasks run.
    """
    earlier = replace(call, state=before, index=Index(before, call.index))
    for number, change in enumerate(changes, 1):
        if number % CHANGES_AT_A_TIME == 0:
            yield None
        row = getattr(before, change.table).get(change.id)
        for asked in () if row is None else _DEFINITIONS_BY_TABLE.get(change.table, ()):
            definition = definition_of_row(row, asked)
            identity = id_of(definition, row)
            if identity is None or not is_visible(call, definition) or _may_find(call, definition, identity):
                continue
            if _may_find(earlier, definition, identity):
                yield definition.id, identity
    if is_visible(call, DOMAIN) and (known := earlier.index.found(domain_rows).rows):
        left = call.index.found(domain_rows).rows
        yield from ((DOMAIN.id, key) for key, row in known.items() if key not in left and DOMAIN.may_see(call, row))


def _may_find(call: Call, definition: Definition, identity: str) -> bool:
    row = None if definition.find is None else definition.find(call, identity)
    return row is not None and definition.may_see(call, row)


def event_types(name: str) -> frozenset[str]:
    """Return the `resourceType` values that events can have for the collection `name`, such as `services`.

    The result is empty if the collection is unknown, or has no events.
    """
    definition = BY_PATH.get(name.lower())
    if definition is None or not (isinstance(definition.rows, RowsOf) or definition is DOMAIN):
        return frozenset()
    return frozenset(each.id for each in listed_types(definition))


def _with_derived(call: Call, changes: Iterable[Change], before: State | None) -> Iterable[Change]:
    """Add the rows that show something of the changed ones: containers show whether their host answers, services the
    addresses and conditions of their containers, stacks those of their services, and drained hosts what is there."""
    for change in changes:
        yield change
        new = getattr(call.state, change.table).get(change.id)
        old = None if before is None else getattr(before, change.table).get(change.id)
        if isinstance(new, Container):
            yield from _owners(new, condition_changed=old is None or reported_condition(old) != reported_condition(new))
            yield from _drained_hosts(call.state, new)
        elif isinstance(new, Service) and _stack_condition_inputs(new) != _stack_condition_inputs(old):
            yield Change("stacks", new.stack_id)
        elif change.table in ("git_sources", "standbys") and (new is None or _stack_fields(old) != _stack_fields(new)):
            yield Change("stacks", change.id)
        elif isinstance(new, Host) and old is not None and _host_condition_inputs(old) != _host_condition_inputs(new):
            for row in call.index.containers_of_host.get(new.id, ()):
                yield Change("containers", row.id)
                yield from _owners(row, condition_changed=True)


def _stack_fields(row: GitSource | Standby | None) -> object:
    """Return what a stack shows of its git source or standby."""
    return (row.every_ms, row.wanted_host_id) if isinstance(row, Standby) else row is not None


def _host_condition_inputs(host: Host) -> object:
    """Return what a host adds to the conditions of its containers."""
    return host.up, is_engine_responsive(host), is_past_drain_deadline(host), host.holds, host.outdated_volumes


def _owners(row: Container, *, condition_changed: bool) -> Iterator[Change]:
    """Return the service of a container, and its stack if the container has another condition."""
    if row.service_id is not None:
        yield Change("services", row.service_id)
    if row.stack_id is not None and condition_changed:
        yield Change("stacks", row.stack_id)


def _drained_hosts(state: State, row: Container) -> Iterator[Change]:
    """Return the host of a container, and that of the one that it replaces, if they are being drained."""
    old = None if row.replaces is None else state.containers.get(row.replaces)
    for each in (row, old):
        host = None if each is None or each.host_id is None else state.hosts.get(each.host_id)
        if host is not None and host.drain is not None:
            yield Change("hosts", host.id)


def _stack_condition_inputs(service: Service | None) -> object:
    """Return what a service's own row adds to the condition, the health and the state of its stack."""
    if service is None or service.removed is not None:
        return None
    return service.name, service.state, service.health, service.is_stuck, service.message is None


def _definitions_by_table() -> dict[Table, tuple[Definition, ...]]:
    """Return the types that show the rows of each table."""
    found: dict[Table, tuple[Definition, ...]] = {}
    for definition in DEFINITIONS:
        if isinstance(definition.rows, RowsOf):
            table = definition.rows.table
            found[table] = (*found.get(table, ()), definition)
    return found


_DEFINITIONS_BY_TABLE = _definitions_by_table()
