"""Keeps each service linked to the services that match its label selector, `selector_link`.

These *selected links* are stored like links made by hand, so DNS, balancers and clients need not know about selectors.
The update after a command scans only the services that the command wrote. It scans all services if a selector changed,
or the links of a service with a selector.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import msgspec

from node.model import RefusedError, Service, ServiceLink
from node.state.tables.service_links import MAX_LINKS
from node.state.traffic.selectors import MAX_SELECTING, has_selector, select
from node.state.txn import Txn


def sync_selected_links(txn: Txn, changed: Iterable[tuple[Any, Any]]) -> None:
    """Update the selected links after a command. `changed` holds an (old, new) pair for each written row.

    Raises RefusedError if too many services of an environment would have selectors.
    """
    relabelled: dict[int, dict[int, Service]] = {}
    reselecting: dict[int, dict[int, Sequence[ServiceLink]]] = {}
    for old, new in changed:
        if not isinstance(new, Service):
            continue
        if has_selector(new) and not (old and has_selector(old)):
            _check_room(txn, new)
        if old is None or _labels(old) != _labels(new):
            relabelled.setdefault(new.environment_id, {})[new.id] = new
        if new.removed is None and _selection(old) != _selection(new):
            reselecting.setdefault(new.environment_id, {})[new.id] = old.links if old else ()
    for environment_id in sorted({*relabelled, *reselecting}):
        _sync_environment(txn, environment_id, relabelled.get(environment_id, {}), reselecting.get(environment_id, {}))


def _sync_environment(
    txn: Txn, environment_id: int, relabelled: Mapping[int, Service], before: Mapping[int, Sequence[ServiceLink]]
) -> None:
    """Update one environment's links. `before` holds the old links of the services that need a full rematch."""
    services = txn.table(Service)
    rows = [services[each] for each in sorted({*before, *(txn.selecting.of(environment_id) if relabelled else ())})]
    candidates = services if before else relabelled
    labelled = ((row.id, _labels(row)) for row in candidates.values() if row.environment_id == environment_id)
    found = select([row.selector_link for row in rows], labelled)
    for row in rows:
        if row.selector_link or row.id in before:
            kept = {link.service_id for link in row.links if link.is_selected and link.service_id not in candidates}
            _link(txn, row, before.get(row.id, row.links), found[row.selector_link] | (kept & services.keys()))


def _labels(row: Service) -> Mapping[str, str]:
    return row.launch.labels if row.removed is None else {}


def _selection(row: Service | None) -> object:
    return (row.selector_link, row.links) if row is not None and row.selector_link else None


def _check_room(txn: Txn, row: Service) -> None:
    if len(txn.selecting.of(row.environment_id)) > MAX_SELECTING:
        message = f"at most {MAX_SELECTING} services of an environment have selectors: use links for some"
        raise RefusedError("MaxLimitExceeded", message, "selectorLink" if row.selector_link else "selectorContainer")


def _link(txn: Txn, row: Service, before: Sequence[ServiceLink], matching: set[int]) -> None:
    """Make a service's selected links those to the matching services, the oldest first while there is room.

    Links that were there `before` keep their ids.  One that a client has given rules is the client's from then on.
    """
    own = [msgspec.structs.replace(link, is_selected=False) for link in row.links if link.ports or not link.is_selected]
    taken = {row.id, *(link.service_id for link in own if not link.name)}
    known = {link.service_id: link for link in before if link.is_selected}
    selected = [
        known.get(each) or ServiceLink(id=txn.next_id(ServiceLink), service_id=each, created=txn.at, is_selected=True)
        for each in sorted(matching - taken)[: max(0, MAX_LINKS - len(own))]
    ]
    txn.put(msgspec.structs.replace(row, links=(*own, *selected)))
