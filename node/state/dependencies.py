"""Rules for `depends_on`: it names services or sidekicks of the same stack, which need not exist, without a cycle.

node.plan.leader.dependencies decides when a service has waited long enough.
"""

from collections.abc import Iterator

from node.model import RefusedError, Service
from node.state.rules import check_name
from node.state.txn import Txn

MAX_DEPENDENCIES = 64
"""That one service names."""
MAX_FOLLOWED = 2048
"""Dependencies of a service and of all that it depends on: each replica follows them in one step."""
MAX_NAMED = 8
"""Services of a cycle in a message."""


def check_dependencies(txn: Txn, row: Service) -> None:
    """Check a service that has just been written.  There was no cycle before, so a new one leads through it."""
    if len(row.depends_on) > MAX_DEPENDENCIES:
        message = f"a service depends on at most {MAX_DEPENDENCIES} others, got {len(row.depends_on)}"
        raise RefusedError("MaxLimitExceeded", message, "dependsOn")
    try:
        for name in sorted(row.depends_on):
            check_name(name, "service in dependsOn")
    except RefusedError as error:
        raise RefusedError(error.refused.code, error.refused.message, "dependsOn") from None
    if (cycle := _find_cycle(txn, row)) is not None:
        message = f"each would wait for the other: {' → '.join(cycle)}; take one out of dependsOn"
        raise RefusedError("InvalidReference", message, "dependsOn")


def _find_cycle(txn: Txn, row: Service) -> tuple[str, ...] | None:
    paths: dict[int, tuple[str, ...]] = {row.id: (row.name,)}
    left, followed = [row], 0
    while left:
        service = left.pop()
        path = paths[service.id]
        followed += len(service.depends_on)
        if followed > MAX_FOLLOWED:
            message = f"{row.name} has over {MAX_FOLLOWED} dependencies, with those of others: split the stack"
            raise RefusedError("MaxLimitExceeded", message, "dependsOn")
        for other in _dependencies_of(txn, service):
            if other.id == row.id:
                return *path, row.name
            if other.id not in paths:
                paths[other.id] = (*path[:MAX_NAMED], other.name if len(path) < MAX_NAMED else "…")
                left.append(other)
    return None


def _dependencies_of(txn: Txn, service: Service) -> Iterator[Service]:
    for name in sorted(service.depends_on):
        key = service.stack_id, name.lower()
        if found := txn.named.services.get(key) or txn.named.sidekicks.get(key):
            yield txn.table(Service)[found]
