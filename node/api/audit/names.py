"""The names that an audit entry records, so that it can be read and found after its resource is renamed or deleted.

Pure.  Names come only from what the caller was shown or allowed to find, never from an id in the request.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import accumulate
from typing import Any

from node.api.calls.ids import parse_id
from node.model import AuditedService, Container, Service, Stack, State
from node.state.tables.audit import MAX_SERVICES_BYTES, MAX_WORD, encoded_bytes
from node.state.tables.releases import differing_fields, snapshot_service

_SERVICE_TYPES = ("dnsService", "externalService", "loadBalancerService", "service")


def resource_name(state: State, resource_type: str, values: Mapping[str, Any]) -> str:
    """Return the name of the resource with these API `values`; that of a service is `STACK/SERVICE`."""
    name = str(values.get("name") or (values.get("publicValue") if resource_type == "password" else None) or "")
    stack = state.stacks.get(parse_id(str(values.get("environmentId"))) or 0)
    return (f"{stack.name}/{name}" if name and stack and resource_type in _SERVICE_TYPES else name)[:MAX_WORD]


def affected_services(before: State, after: State, row: object) -> tuple[AuditedService, ...]:
    """Return the services for which a request on `row` counts too: a container's own, or those changed with a stack."""
    if isinstance(row, Container) and (service := before.services.get(row.service_id or 0)):
        return _named(before, [service])
    return _named(after, _changed_services(before, after, row.id)) if isinstance(row, Stack) else ()


def _changed_services(before: State, after: State, stack_id: int) -> Iterator[Service]:
    released = _released_ids(before.stacks.get(stack_id), after.stacks.get(stack_id))
    for row in after.services.values():
        if row.stack_id == stack_id and (row.id in released or _has_changed(before.services.get(row.id), row)):
            yield row


def _released_ids(old: Stack | None, new: Stack | None) -> frozenset[int]:
    """Return the services of a release that has just begun: the leader changes some of them only later."""
    known = old.releases[-1].number if old and old.releases else 0
    latest = new.releases[-1] if new and new.releases else None
    return frozenset((*latest.watched, *latest.retired) if latest and latest.number > known else ())


def _has_changed(old: Service | None, new: Service) -> bool:
    if old is None or old.state != new.state:
        return True
    return old is not new and bool(differing_fields(snapshot_service(old, {}), snapshot_service(new, {})))


def _named(state: State, rows: Iterable[Service]) -> tuple[AuditedService, ...]:
    """Return the first services with their full names, as many as an entry has room for."""
    found = [AuditedService(id=row.id, name=f"{state.stacks[row.stack_id].name}/{row.name}") for row in rows]
    sizes = accumulate(map(encoded_bytes, found))
    return tuple(each for each, size in zip(found, sizes, strict=True) if size <= MAX_SERVICES_BYTES)
