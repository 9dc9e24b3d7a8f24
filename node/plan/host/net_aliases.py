"""An index of the DNS names `alias.stack` that containers get through `net_alias`.

It only tracks which names must be rendered again. node.plan.host.names renders them after all other names, which take
precedence.
"""

from collections.abc import Collection

from node.plan.host.aliases import Groups


class NetAliases:
    """Maps network aliases to containers; `due` holds the names to render.  Names are lower-case, without domain."""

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
        """Mark a container's aliases for rendering."""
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
