"""Validation of a service's `depends_on`.

Entries name services or sidekicks (helper containers) of the same stack. They need not exist yet, but must not form a
cycle. node.plan.leader.services.dependencies decides when a service has waited long enough.
"""

from node.model import RefusedError, Service
from node.model.casing import lowercase
from node.state.rules.configs import check_name
from node.state.txn import Txn

MAX_DEPENDENCIES = 64
"""Maximum direct dependencies of one service."""
MAX_FOLLOWED = 2048
"""Maximum transitive dependencies of one service. It bounds the search for cycles, which every host runs."""
MAX_NAMED = 8
"""Maximum number of a cycle's services that a message names."""


def check_dependencies(txn: Txn, row: Service) -> None:
    """Raise RefusedError if a service's dependencies are too many, are invalid or form a cycle.

    `row` must already be written to `txn`. Only cycles through `row` are searched, since there was none before.
    """
    if len(row.depends_on) > MAX_DEPENDENCIES:
        message = f"a service depends on at most {MAX_DEPENDENCIES} others, got {len(row.depends_on)}"
        raise RefusedError("MaxLimitExceeded", message, "dependsOn")
    try:
        for name in sorted(row.depends_on):
            check_name(name, "service in dependsOn")
    except RefusedError as error:
        raise RefusedError(error.refused.code, error.refused.message, "dependsOn") from None
    for name in sorted(row.depends_on):
        other = txn.table(Service).get(txn.named.services.get((row.stack_id, lowercase(name)), 0))
        if other is not None and other.schedule is not None:
            message = f"nothing can wait for the scheduled job {other.name}: take it out of dependsOn"
            raise RefusedError("InvalidReference", message, "dependsOn")
    if (cycle := _find_cycle(txn, row)) is not None:
        message = f"each would wait for the other: {' → '.join(cycle)}; take one out of dependsOn"
        raise RefusedError("InvalidReference", message, "dependsOn")


def _find_cycle(txn: Txn, row: Service) -> list[str] | None:
    """Return the names on a way from a service back to it.  A new stack runs this for hundreds of services."""
    services, named = txn.table(Service), txn.named
    reached_from: dict[int, Service] = {}
    left, followed = [row], 0
    while left:
        service = left.pop()
        followed += len(service.depends_on)
        if followed > MAX_FOLLOWED:
            message = f"{row.name} has over {MAX_FOLLOWED} dependencies, with those of others: split the stack"
            raise RefusedError("MaxLimitExceeded", message, "dependsOn")
        for name in sorted(service.depends_on):
            key = row.stack_id, lowercase(name)
            other = named.services.get(key) or named.sidekicks.get(key)
            if other == row.id:
                return [*_way_to(service, reached_from), row.name]
            if other and other not in reached_from:
                reached_from[other] = service
                left.append(services[other])
    return None


def _way_to(last: Service, reached_from: dict[int, Service]) -> list[str]:
    way = [last]
    while way[-1].id in reached_from:
        way.append(reached_from[way[-1].id])
    names = [each.name for each in reversed(way)]
    return names if len(names) <= MAX_NAMED else [*names[:MAX_NAMED], "…"]
