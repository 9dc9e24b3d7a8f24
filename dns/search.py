"""Expands short DNS names with a client's search list (`suffixes`), so that clients need not do it.

The order is Rancher's: first the name as given, then with each suffix of the search list, then with the zone's domain.
The first name that exists wins, whatever record type was asked for.  So an AAAA query for a name with A records never
leaves the cluster.  This module does no I/O.
"""

from collections.abc import Iterator
from ipaddress import ip_address

from dns.zone import Aname, Record, Zone, domain_key, parse_networks, tasks_name

TASKS = "tasks."
"""The prefix that asks for the addresses of a service's containers instead of its virtual IP."""


def find_record(zone: Zone, name: str, suffixes: tuple[str, ...]) -> Record | None:
    """Return the record that `name` resolves to with the search list `suffixes`, or None if the zone has none.

    A service with a stable address (virtual IP) resolves to its containers' addresses instead in two cases.  The first
    is a query for `tasks.NAME`, unless that exact name exists.  The second is a query for the client's own service,
    whose name is in `suffixes`, because programs bind to that name.
    """
    full = find_name(zone, name, suffixes)
    wants_tasks = full is None and name.startswith(TASKS)
    if wants_tasks:
        full = find_name(zone, name.removeprefix(TASKS), suffixes)
    if full is None or (wants_tasks and "." not in full.removesuffix(f".{zone.domain}")):
        return None

    def effective_name(each: str) -> str:
        tasks = tasks_name(each, zone.domain)
        return tasks if (wants_tasks or each in suffixes) and tasks in zone.names else each

    record = zone.lookup(effective_name(full))
    if not isinstance(record, Aname):
        return record
    # Among several, a stable address without containers would refuse its share of the connections.
    serving = [each for each in record.targets if zone.names.get(tasks_name(each, zone.domain), zone.names.get(each))]
    return Aname(tuple(map(effective_name, serving or record.targets)))


def find_domain(zone: Zone, name: str, suffixes: tuple[str, ...]) -> Record | None:
    """Return the addresses at which a client reaches the published domain `name`, or None."""
    stack = suffixes[0].partition(".")[0] if len(suffixes) > 1 else ""
    record = zone.names.get(domain_key(name, stack)) or zone.names.get(domain_key(name))
    return zone.resolve(record) if record else None


def find_name(zone: Zone, name: str, suffixes: tuple[str, ...]) -> str | None:
    """Return the first existing name that `name` may mean, or None."""
    return next((full for full in expand_name(zone, name, suffixes) if zone.lookup(full) is not None), None)


def expand_name(zone: Zone, name: str, suffixes: tuple[str, ...]) -> Iterator[str]:
    """Yield the names that `name` may mean, in the order in which they are tried."""
    yield name
    if zone.is_ours(name) or not name:
        return
    for suffix in suffixes:
        yield f"{name}.{suffix}"
    if zone.domain not in suffixes:
        yield f"{name}.{zone.domain}"
    # Within its own stack, the container `shop_web_1` also has Docker Compose's name `shop-web-1`.
    head, _, number = name.replace("_", "-").rpartition("-")
    if suffixes and number.isdecimal() and head.startswith(f"{(stack := suffixes[0].partition('.')[0])}-"):
        yield f"{stack}_{head.removeprefix(f'{stack}-')}_{number}.{zone.domain}"


def is_internal_name(zone: Zone, name: str) -> bool:
    """Return whether `name`, if the zone lacks it, gets NXDOMAIN instead of being forwarded upstream.

    This holds for all names under the zone's domain.  It also holds for a single label with an underscore, which is no
    valid host name (RFC 952) and may be a removed container's name that must not leak.  Other single labels are
    forwarded, as in Rancher: a company's resolver may know `intranet`.
    """
    return zone.is_ours(name) or ("." not in name and "_" in name)


def is_local_name(name: str) -> bool:
    """Return whether `name` is a single label or ends in `.local`.

    If the upstream resolvers report a failure for such a name, the client gets NXDOMAIN instead.  A host's resolver
    usually has no server to ask for these names (RFC 6762), and systemd-resolved reports that as a failure.  After a
    failure, musl would retry for five seconds and then abandon its search list.
    """
    return "." not in name or name.endswith(".local")


class AllowedClients:
    """The clients that may query a zone, and their search lists."""

    def __init__(self, zone: Zone) -> None:
        self._scopes = zone.scopes
        self._allowed = parse_networks(zone.allow)

    def suffixes_of(self, client: str) -> tuple[str, ...] | None:
        """Return the search list, possibly empty, for the IP address `client`; None if that client may not query."""
        suffixes = self._scopes.get(client)
        if suffixes is not None:
            return suffixes
        try:
            address = ip_address(client)
        except ValueError:
            return None
        return () if any(address in allowed for allowed in self._allowed) else None
