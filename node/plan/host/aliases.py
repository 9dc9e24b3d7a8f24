"""The DNS names of an environment's services, and the DNS aliases that service links create.

A link creates `alias.service.stack`, which points to the linked service. An alias service (`dnsService`) resolves to
the services that it links to. Services are updated one by one; the affected aliases are rendered afterwards. Pure.
"""

from collections import deque
from collections.abc import Callable, Iterator
from math import inf

from dns.frozenmap import Mutation
from dns.zone import DEFAULT_DOMAIN, MAX_TARGETS, Aname, Record, is_name
from node.model import ServiceLink
from node.state.tables.service_links import MAX_ENVIRONMENT_LINKS, MAX_LINKS, lookup_name

WORK_PER_STEP = 1000
"""Rows read, or addresses and aliases rendered, between two yields: a few milliseconds of work."""

MAX_FOLLOWED = MAX_LINKS
"""Maximum number of links followed to resolve an alias service, including those of nested aliases."""


class Groups[K](dict[K, dict[int, None]]):
    """A multimap from a key to a set of row ids.

    The sets are stored as dicts, because the garbage collector would scan real sets, and there may be as many ids as
    containers.
    """

    def add(self, key: K, row_id: int) -> None:
        self.setdefault(key, {})[row_id] = None

    def discard(self, key: K, row_id: int) -> None:
        rows = self.get(key)
        if rows is not None:
            rows.pop(row_id, None)
            if not rows:
                del self[key]


class ServiceNames:
    """The names of one environment's services, as `service.stack`, and their links."""

    def __init__(self) -> None:
        self.by_id: dict[int, str] = {}
        """Service id → its name, `service.stack`."""
        self.with_name: Groups[str] = Groups()
        """`service.stack` → the ids of the services with that name."""
        self.unserved_links = 0
        """Number of links that get no DNS alias because the environment has too many.

        The newest services lose theirs.
        """

        self._links: dict[int, tuple[ServiceLink, ...]] = {}
        self._consumers: Groups[int] = Groups()
        """Service → the services that have a link to it."""

        self._given: dict[str, tuple[str, ...]] = {}
        """Name of a service → the aliases below it that are in the zone."""

        self._dirty: dict[str, None] = {}
        """Names of services whose aliases must be rendered."""

        self._first_unserved = inf
        self._alias_services: dict[int, None] = {}
        """Services whose own name resolves to the services that they link to."""

        self._changed: dict[int, None] = {}
        """Renamed services, and alias services whose links changed."""

    def note(
        self, service_id: int, name: str | None, links: tuple[ServiceLink, ...], *, is_alias: bool = False
    ) -> bool:
        """Update a service's name (None: it has none) and links; return whether the name changed.

        The name of a service that `is_alias` stands for the services that it is linked to.
        """
        before = self.by_id.get(service_id)
        if is_alias:
            self._alias_services[service_id] = None
        else:
            self._alias_services.pop(service_id, None)
        links = links[:MAX_LINKS] if name is not None else ()
        if links != self._links.get(service_id, ()):
            self._replace_links(service_id, links)
            self._dirty |= dict.fromkeys(each for each in (before, name) if each is not None)
            if is_alias:
                self._changed[service_id] = None
        if name == before:
            return False
        if before is not None:
            self.with_name.discard(before, service_id)
            del self.by_id[service_id]
        if name is not None:
            self.with_name.add(name, service_id)
            self.by_id[service_id] = name
        self._dirty |= dict.fromkeys(each for each in (before, name) if each is not None)
        self._changed[service_id] = None
        return True

    def note_overwritten(self, name: str) -> None:
        """Record that the caller has overwritten the DNS record of `name`.

        If an alias service has that name, the next `render` restores its record.
        """
        if any(each in self._alias_services for each in self.with_name.get(name, ())):
            self._dirty[name] = None

    def has_link(self, name: str) -> bool:
        """Whether `name`, given as `alias.service.stack`, is a DNS alias that a service link has created."""
        return f"{name}.{DEFAULT_DOMAIN}" in self._given.get(".".join(name.split(".")[-2:]), ())

    def render(self, names: Mutation[Record], left_out: list[str], on_drop: Callable[[str], None]) -> Iterator[None]:
        """Write the aliases that may have changed into the DNS records `names`, yielding to let other tasks run.

        Aliases that are not valid DNS names are appended to `left_out` instead. `on_drop` is called with each alias
        that is deleted, as `alias.service.stack`.
        """
        yield from self._find_consumers()
        if self._dirty:
            self._count_links()
        known: dict[tuple[str, ...], Aname] = {}
        work = 0
        for name in self._dirty:
            wanted = self._aliases_below(name)
            given = tuple(alias for alias in wanted if is_name(alias))
            left_out += [alias for alias in wanted if alias not in given] if len(given) < len(wanted) else ()
            if name in self.with_name and all(each in self._alias_services for each in self.with_name[name]):
                own = dict.fromkeys(target for each in self.with_name[name] for target in self._resolve(each))
                names.set(f"{name}.{DEFAULT_DOMAIN}", Aname(tuple(own)[:MAX_TARGETS]) if own else ())
            for alias in given:
                targets = tuple(wanted[alias])[:MAX_TARGETS]
                names.set(alias, known.setdefault(targets, Aname(targets)) if targets else ())
            for alias in set(self._given.pop(name, ())).difference(given):
                names.drop(alias)
                on_drop(alias.removesuffix(f".{DEFAULT_DOMAIN}"))
            if given:
                self._given[name] = given
            # A link counts even if it leads nowhere: all links of an alias behind it were followed.
            work += 1 + sum(map(len, wanted.values()))
            work += sum(len(self._links.get(each, ())) for each in self.with_name.get(name, ()))
            if work >= WORK_PER_STEP:
                work = 0
                yield
        self._dirty = {}

    def _find_consumers(self) -> Iterator[None]:
        """Mark as dirty the services that link to a changed service, directly or through alias services."""
        seen, self._changed = self._changed, {}
        left, work = list(seen), 0
        while left:
            for each in self._consumers.get(left.pop(), ()):
                if (name := self.by_id.get(each)) is not None:
                    self._dirty[name] = None
                if each in self._alias_services and each not in seen:
                    seen[each] = None
                    left.append(each)
                work += 1
                if work % WORK_PER_STEP == 0:
                    yield

    def _resolve(self, service_id: int) -> dict[str, None]:
        """Return the names with addresses behind a service: its own, or those that an alias leads to in the end.

        MAX_FOLLOWED links at most are followed, the same ones on every host.
        """
        found, left, followed = dict[str, None](), deque([service_id]), 0
        seen = {service_id}
        while left:
            each = left.popleft()
            if each not in self._alias_services:
                if (name := self.by_id.get(each)) is not None:
                    found[f"{name}.{DEFAULT_DOMAIN}"] = None
                continue
            links = self._links.get(each, ()) if each < self._first_unserved else ()
            for link in links[: MAX_FOLLOWED - followed]:
                followed += 1
                if link.service_id not in seen:
                    seen.add(link.service_id)
                    left.append(link.service_id)
        return found

    def _replace_links(self, service_id: int, links: tuple[ServiceLink, ...]) -> None:
        for link in self._links.pop(service_id, ()):
            self._consumers.discard(link.service_id, service_id)
        for link in links:
            self._consumers.add(link.service_id, service_id)
        if links:
            self._links[service_id] = links

    def _aliases_below(self, name: str) -> dict[str, dict[str, None]]:
        """Return each alias below a service's name, with the names that it stands for."""
        found: dict[str, dict[str, None]] = {}
        for service_id in sorted(self.with_name.get(name, ())):
            if service_id in self._alias_services:
                continue
            for link in self._links.get(service_id, ()) if service_id < self._first_unserved else ():
                target = self.by_id.get(link.service_id)
                if target is not None:
                    alias = lookup_name(link.name.lower()) or target.partition(".")[0]
                    found.setdefault(f"{alias}.{name}.{DEFAULT_DOMAIN}", {}).update(self._resolve(link.service_id))
        return found

    def _count_links(self) -> None:
        """Find the first service, in order of ids, whose links exceed the limit: the same one on every host."""
        before, self._first_unserved, self.unserved_links = self._first_unserved, inf, 0
        if sum(map(len, self._links.values())) > MAX_ENVIRONMENT_LINKS:
            total = 0
            for service_id in sorted(self._links):
                total += len(self._links[service_id])
                if total > MAX_ENVIRONMENT_LINKS:
                    self._first_unserved = min(self._first_unserved, service_id)
                    self.unserved_links += len(self._links[service_id])
        if before != self._first_unserved:
            first, last = sorted((before, self._first_unserved))
            self._dirty |= {self.by_id[each]: None for each in self._links if first <= each < last}
