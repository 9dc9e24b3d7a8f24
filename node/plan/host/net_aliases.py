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
        """An ordered set of the names whose DNS records must be rendered again. The renderer empties it."""
        self._names: dict[int, tuple[str, ...]] = {}
        self._by_alias: Groups[str] = Groups()
        """Alias with a dot → its containers; it may look like the name of a service in another stack."""

    def note(self, row_id: int, aliases: Collection[str], service: str | None) -> None:
        """Replace the aliases of the container with the id `row_id`, and add its old and new names to `due`.

        `service` is the name of its service, as `service.stack`. Pass None for a standalone or removed container, which
        has no aliases.
        """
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
        """Add to `due` the aliases that collide with `name`, the name of a service, container or link.

        Call this when such a name may have appeared or disappeared, since it takes precedence over an alias.
        """
        if name in self.containers:
            self.due[name] = None
        for row_id in self._by_alias.get(name, ()):
            self.touch(row_id)


def bare_alias(name: str) -> str:
    """Return the alias in `alias.stack`."""
    return name.rpartition(".")[0]
