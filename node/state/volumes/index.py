"""An index of the rows of volumes, by name, by the folders above them, and by service."""

from collections.abc import Iterable, Iterator

from node.model import Volume
from node.state.volumes.mounts import parent_folders

type _Key = tuple[str, int, str]


class VolumeIndex:
    """A mutable index; a planner adds what it intends to bind. All results are in the order of ids."""

    def __init__(self, volumes: Iterable[Volume]) -> None:
        self.rows: dict[_Key, dict[int, Volume]] = {}
        for volume in volumes:
            self.replace(None, volume)

    def replace(self, old: Volume | None, new: Volume | None) -> None:
        """Update the index for a row that changed from `old` to `new`; None means that there is no row."""
        if old is not None:
            for key in _keys_of(old):
                del self.rows[key][old.id]
                if not self.rows[key]:
                    del self.rows[key]
        if new is not None:
            for key in _keys_of(new):
                self.rows.setdefault(key, {})[new.id] = new

    def named(self, environment_id: int, name: str) -> list[Volume]:
        """Return all rows of a name."""
        return self._find(("name", environment_id, name))

    def at(self, environment_id: int, name: str, host_id: int | None) -> Volume | None:
        """Return a host's copy, or with None the row on shared storage."""
        rows = self.rows.get(("name", environment_id, name), {}).values()
        return next((row for row in rows if row.host_id == host_id and row.state != "unbound"), None)

    def unbound(self, environment_id: int, name: str) -> Volume | None:
        """Return the row with the hosts' answers about a name, if they have been asked."""
        rows = self.rows.get(("name", environment_id, name), {}).values()
        return next((row for row in rows if row.state == "unbound"), None)

    def around(self, environment_id: int, path: str) -> list[Volume]:
        """Return the rows of the folders above and below a folder; none for a named volume."""
        above = (row for parent in parent_folders(path) for row in self.named(environment_id, parent))
        return [*above, *self._find(("below", environment_id, path))]

    def of_service(self, service_id: int) -> list[Volume]:
        """Return the rows that have a service among their `service_ids`."""
        return self._find(("service", service_id, ""))

    def _find(self, key: _Key) -> list[Volume]:
        rows = self.rows.get(key, {})
        return [rows[each] for each in sorted(rows)]


def _keys_of(volume: Volume) -> Iterator[_Key]:
    yield "name", volume.environment_id, volume.name
    yield from (("below", volume.environment_id, parent) for parent in parent_folders(volume.name))
    yield from (("service", each, "") for each in volume.service_ids)
