"""An index of the labels and names of the containers on each host, for the scheduler's affinity rules.

A rule costs as many look-ups as it has entries, however many containers and labels a host has.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager

from node.model import Container, State
from node.model.casing import lowercase

STACK_LABEL = "io.rancher.stack.name"
SERVICE_LABELS = ("io.rancher.stack_service.name", "io.rancher.project_service.name")
"""Labels that all containers of a service have, with the value `stack/service`."""

Part = tuple[int, str]
"""A container's role in a service: (service id, sidekick name), with "" for the main container."""


def key_of(kind: str, text: str) -> int:
    """Return the index key for a container's name or label. It is a hash, since labels can reach 64 KB.

    `kind` is `container` if `text` is a name or id, and `container_label` if it is `key=value`. `text` must be in lower
    case.
    """
    return hash((kind, text))


def path_of(state: State, service_id: int) -> str:
    """Return `stack/service`, in lower case."""
    service = state.services[service_id]
    return lowercase(f"{state.stacks[service.stack_id].name}/{service.name}")


class NeighbourIndex:
    """Counts for each host how many of its containers have each label and name."""

    def __init__(self, containers: Iterable[Container] = ()) -> None:
        self.keys: dict[int, dict[int, int]] = defaultdict(dict)
        """Host id → key from `key_of` → number of containers with that name or label."""
        self.parts: dict[int, Counter[Part]] = defaultdict(Counter)
        """Host id → Part → number of containers.

        `find` derives STACK_LABEL and SERVICE_LABELS from this. They are not in `keys`, since a stack or service can be
        renamed without a change to its containers.
        """
        self._implied: dict[int, frozenset[int]] = {}
        self._implied_in: State | None = None
        for row in containers:
            self.count(row, 1)

    def count(self, row: Container, change: int) -> None:
        """Add a container to the index (`change` = 1) or remove it (-1).

        Containers that have no host or are not meant to run are ignored.
        """
        if row.host_id is None or row.removed is not None or row.desired != "running":
            return
        counts = self.keys[row.host_id]
        keys = [key_of("container", name) for name in (lowercase(row.name), row.uuid, f"1i{row.id}")]
        keys += [key_of("container_label", lowercase(f"{name}={value}")) for name, value in row.launch.labels.items()]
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
        """Remove the containers `rows` from the index for the duration of the block."""
        for row in rows:
            self.count(row, -1)
        try:
            yield
        finally:
            for row in rows:
                self.count(row, 1)

    def find(self, host_id: int, keys: Mapping[int, str], state: State | None) -> set[int]:
        """Return those of `keys` (from `key_of`) that some container on the host has. The values are ignored.

        If `state` is given, the implicit labels STACK_LABEL and SERVICE_LABELS are matched too.
        """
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
    own = lowercase(f"{path}/{sidekick}") if sidekick else path
    return [f"{STACK_LABEL}={path.partition('/')[0]}", *(f"{label}={own}" for label in SERVICE_LABELS)]
