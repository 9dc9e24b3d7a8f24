"""An index of the labels and names of the containers on each host, for the scheduler's affinity rules.

A rule costs as many look-ups as it has entries, however many containers and labels a host has.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager

from node.model import Container, State

STACK_LABEL = "io.rancher.stack.name"
SERVICE_LABELS = ("io.rancher.stack_service.name", "io.rancher.project_service.name")
"""Labels that all containers of a service have, with the value `stack/service`."""

Part = tuple[int, str]
"""A service, and the name of a sidekick or "" for the primary."""


def key_of(kind: str, text: str) -> int:
    """Return the index key for a lower-case `container` or `container_label` text: a hash, as labels reach 64 KB."""
    return hash((kind, text))


def path_of(state: State, service_id: int) -> str:
    """Return `stack/service`, in lower case."""
    service = state.services[service_id]
    return f"{state.stacks[service.stack_id].name}/{service.name}".lower()


class NeighbourIndex:
    """Counts for each host how many of its containers have each label and name."""

    def __init__(self, containers: Iterable[Container] = ()) -> None:
        self.keys: dict[int, dict[int, int]] = defaultdict(dict)
        """Host → `key_of` → containers."""
        self.parts: dict[int, Counter[Part]] = defaultdict(Counter)
        """Host → part → containers; their labels follow from names that can change without the containers."""
        self._implied: dict[int, frozenset[int]] = {}
        self._implied_in: State | None = None
        for row in containers:
            self.count(row, 1)

    def count(self, row: Container, change: int) -> None:
        """Add a container with 1, take it out with -1."""
        if row.host_id is None or row.removed is not None or row.desired != "running":
            return
        counts = self.keys[row.host_id]
        keys = [key_of("container", name) for name in (row.name.lower(), row.uuid, f"1i{row.id}")]
        keys += [key_of("container_label", f"{name}={value}".lower()) for name, value in row.launch.labels.items()]
        for key in keys:
            if left := counts.pop(key, 0) + change:
                counts[key] = left
        if row.service_id is not None:
            parts, part = self.parts[row.host_id], (row.service_id, row.sidekick)
            if left := parts.pop(part, 0) + change:
                parts[part] = left
            if left in (0, change):
                self._implied.pop(row.host_id, None)

    @contextmanager
    def without(self, rows: Collection[Container]) -> Iterator[None]:
        """Leave out some of the containers for a while."""
        for row in rows:
            self.count(row, -1)
        try:
            yield
        finally:
            for row in rows:
                self.count(row, 1)

    def find(self, host_id: int, keys: Mapping[int, str], state: State | None) -> set[int]:
        """Return which of the keys a host has; with a state, also among the labels that name services and stacks."""
        found = keys.keys() & self.keys[host_id].keys()
        if state is None:
            return found
        if state is not self._implied_in:
            self._implied, self._implied_in = {}, state
        if host_id not in self._implied:
            labels = (label for part in self.parts[host_id] for label in _implied_labels(state, *part))
            self._implied[host_id] = frozenset(key_of("container_label", label) for label in labels)
        return found | {key for key in keys if key in self._implied[host_id]}


def _implied_labels(state: State, service_id: int, sidekick: str) -> list[str]:
    path = path_of(state, service_id)
    own = f"{path}/{sidekick}".lower() if sidekick else path
    return [f"{STACK_LABEL}={path.partition('/')[0]}", *(f"{label}={own}" for label in SERVICE_LABELS)]
