"""An index of which services hold each domain name, and which wait for it to become free."""

from collections import Counter
from collections.abc import Iterable

from node.model import Domain, Service

ClaimKey = tuple[int, str]
"""An environment and a domain name."""


def is_leaving(row: Service) -> bool:
    """Return whether the service is being removed or has been removed."""
    return row.state in ("removing", "removed")


def claimed_by(row: Service | None) -> tuple[Domain, ...]:
    """Return the domains that a service holds.  They are free as soon as its removal begins."""
    return () if row is None or is_leaving(row) else row.domains + row.label_domains


class DomainClaims:
    """An index of the services that hold or wait for each domain name; it has no empty entries."""

    def __init__(self, services: Iterable[Service]) -> None:
        self.holders: dict[ClaimKey, set[int]] = {}
        """The ids of the services that hold each name."""
        self.waiting: dict[ClaimKey, set[int]] = {}
        """For each name, the ids of the services that requested it by a label and did not get it."""
        self.counts = Counter[int]()
        """Environment id → number of claimed domains."""
        for row in services:
            self.replace(None, row)

    def replace(self, old: Service | None, new: Service | None) -> None:
        """Update the index for a service that changed from `old` to `new`; None means that there is no row."""
        for row, sign in ((old, -1), (new, 1)):
            if row is None or is_leaving(row) or not (row.domains or row.label_domains or row.refused_names):
                continue
            self.counts[row.environment_id] += sign * len(claimed_by(row))
            _note(self.holders, row, {each.name for each in claimed_by(row)}, sign)
            _note(self.waiting, row, row.refused_names, sign)


def _note(services: dict[ClaimKey, set[int]], row: Service, names: Iterable[str], sign: int) -> None:
    for key in ((row.environment_id, name) for name in names):
        if sign > 0:
            services.setdefault(key, set()).add(row.id)
        else:
            services[key].remove(row.id)
            if not services[key]:
                del services[key]
