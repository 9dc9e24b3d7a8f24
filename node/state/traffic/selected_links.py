"""Keeps the links that `selector_link` stands for in the rows of services, after every command that may change them.

They are stored like other links, so names, balancers and clients need not know about selectors.  A command pays for the
services that it has written, times the selectors of their environment; and for one pass over all services if it has
changed a selector, or the links beside one.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from typing import Any

import msgspec

from node.model import RefusedError, Service, ServiceLink
from node.state.tables.service_links import MAX_LINKS
from node.state.traffic.selectors import MAX_SELECTING, has_selector, label_keys, matches, selector_keys
from node.state.txn import Txn


def follow_selectors(txn: Txn, changed: Iterable[tuple[Any, Any]]) -> None:
    """Add and drop selected links; `changed` are the rows of a command, before and after."""
    relabelled: dict[int, list[Service]] = {}
    reselecting: dict[int, Service | None] = {}
    for old, new in changed:
        if not isinstance(new, Service):
            continue
        if has_selector(new) and not (old and has_selector(old)):
            _check_room(txn, new)
        if old is None or _labels(old) != _labels(new):
            relabelled.setdefault(new.environment_id, []).append(new)
        if new.removed is None and _selection(old) != _selection(new):
            reselecting[new.id] = old
    if reselecting:
        _select_again(txn, reselecting)
    for environment_id, rows in relabelled.items():
        for each in sorted(txn.selecting.of(environment_id) - reselecting.keys()):
            row = txn.table(Service)[each]
            if row.selector_link:
                _link(txn, row, row.links, [*_linked(txn, row.links), *rows])


def _labels(row: Service) -> Mapping[str, str]:
    return row.launch.labels if row.removed is None else {}


def _selection(row: Service | None) -> object:
    return (row.selector_link, row.links) if row is not None and row.selector_link else None


def _check_room(txn: Txn, row: Service) -> None:
    if len(txn.selecting.of(row.environment_id)) > MAX_SELECTING:
        message = f"at most {MAX_SELECTING} services of an environment have selectors: use links for some"
        raise RefusedError("MaxLimitExceeded", message, "selectorLink" if row.selector_link else "selectorContainer")


def _select_again(txn: Txn, before: Mapping[int, Service | None]) -> None:
    """Match the selectors of these services against all others."""
    rows = [txn.table(Service)[each] for each in before]
    found: dict[str, list[Service]] = {key: [] for row in rows for key in selector_keys(row.selector_link)}
    for other in txn.table(Service).values():
        for key in found.keys() & label_keys(other.launch.labels) if other.launch.labels else ():
            found[key].append(other)
    for row, old in zip(rows, before.values(), strict=True):
        candidates = [each for key in selector_keys(row.selector_link) for each in found[key]]
        _link(txn, row, old.links if old else (), candidates)


def _linked(txn: Txn, links: Iterable[ServiceLink]) -> list[Service]:
    rows = (txn.table(Service).get(link.service_id) for link in links if link.is_selected)
    return [row for row in rows if row is not None]


def _link(txn: Txn, row: Service, before: Sequence[ServiceLink], candidates: Iterable[Service]) -> None:
    """Make a service's selected links those to the matching candidates, the oldest first while there is room.

    Links that were there `before` keep their ids.  One that a client has given rules is the client's from then on.
    """
    own = [msgspec.structs.replace(link, is_selected=False) for link in row.links if link.ports or not link.is_selected]
    taken = {row.id, *(link.service_id for link in own if not link.name)}
    wanted = (
        each
        for each, other in sorted({other.id: other for other in candidates}.items())
        if other.environment_id == row.environment_id and each not in taken
        if matches(row.selector_link, _labels(other))
    )
    known = {link.service_id: link for link in before if link.is_selected}
    selected = [
        known.get(each) or ServiceLink(id=txn.next_id(ServiceLink), service_id=each, created=txn.at, is_selected=True)
        for each in islice(wanted, max(0, MAX_LINKS - len(own)))
    ]
    txn.put(msgspec.structs.replace(row, links=(*own, *selected)))
