"""The names that containers have through `net_alias`: `alias.stack`, for as long as a container has the alias.

Only an index, which says what to render again; node.plan.host.names renders it after all other names, which win.
"""

from collections.abc import Collection

from node.plan.host.aliases import Groups


class NetAliases:
    """Names are in lower case and without the domain."""

    def __init__(self) -> None:
        self.containers: Groups[str] = Groups()
        """Name → the containers that have it."""
        self.due: dict[str, None] = {}
        self._names: dict[int, tuple[str, ...]] = {}
        self._by_alias: Groups[str] = Groups()
        """Alias with a dot → its containers; it may look like the name of a service in another stack."""

    def note(self, row_id: int, aliases: Collection[str], service: str | None) -> None:
        """Update a container; `service` is its `service.stack`, None if it has none or is gone."""
        self.touch(row_id)
        for name in self._names.pop(row_id, ()):
            self.containers.discard(name, row_id)
            self._by_alias.discard(bare_alias(name), row_id)
        if service is None or not aliases:
            return
        self._names[row_id] = tuple(f"{each.lower()}.{service.partition('.')[2]}" for each in aliases)
        for name in self._names[row_id]:
            self.containers.add(name, row_id)
            if "." in bare_alias(name):
                self._by_alias.add(bare_alias(name), row_id)
        self.touch(row_id)

    def touch(self, row_id: int) -> None:
        """Mark the names of a container."""
        self.due |= dict.fromkeys(self._names.get(row_id, ()))

    def note_other(self, name: str) -> None:
        """Mark the aliases that depend on a name of another kind, which may have come or gone."""
        if name in self.containers:
            self.due[name] = None
        for row_id in self._by_alias.get(name, ()):
            self.touch(row_id)


def bare_alias(name: str) -> str:
    """Return the alias in `alias.stack`."""
    return name.rpartition(".")[0]
