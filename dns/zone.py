"""The DNS zone of an environment: its names, the clients that may query them, and incremental changes.

A `Zone` is immutable: `ZoneUpdater` builds its successor, which shares what did not change, and `diff_zones` finds the
changes between two zones, in parts of limited size.  Names are lower-case, without a final dot.  This module answers no
queries and does no I/O.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import Any

from dns.frozenmap import FrozenMap

MAX_NAME_CHARS = 253
MAX_ADDRESSES = 4096
"""Most addresses of one name: no DNS message has room for more."""

MAX_TARGETS = 256
"""Most targets of one `Aname`."""

MAX_REVERSE = 16
"""Most names that are stored per address for reverse (PTR) queries."""

PART_BYTES = 32 << 10
"""The approximate size of one part of a change: the server reads it in a few milliseconds."""

ENTRY_BYTES = 128
"""The overhead added per entry when a part is measured against PART_BYTES, which also limits its entries."""

DEFAULT_DOMAIN = "rancher.internal"
NAMESERVER_LABEL = "corral-dns"
NAMESERVER_ADDRESS = "169.254.169.250"
"""The link-local address at which containers reach the DNS server of their host."""

TASKS_LABEL = "_tasks"
"""The label below which the container addresses of services are stored; no stack can have this name."""

Network = IPv4Network | IPv6Network

_NAME = re.compile(r"[^.A-Z\x80-\U0010ffff]{1,63}+(?:\.[^.A-Z\x80-\U0010ffff]{1,63}+)*+\Z")
_IPV4 = re.compile(r"(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(?:\.(?!\Z)|\Z)){4}", re.ASCII)


@dataclass(frozen=True, slots=True)
class Alias:
    """A name that points to another name (CNAME)."""

    target: str


@dataclass(frozen=True, slots=True)
class Aname:
    """A record that resolves to the current addresses of the names in `targets` (ANAME).

    Resolution is not recursive: a target that is itself an `Alias` or an `Aname` adds no address.
    """

    targets: tuple[str, ...]


Record = tuple[str, ...] | Alias | Aname
"""The data of one name: a tuple of IP addresses as text, or a reference to other names (`Alias`, `Aname`).

An empty tuple means that the name exists but has no running container.
"""


class GapError(Exception):
    """A change does not follow from the zone's serial or the previous part; the whole zone must be sent."""


@dataclass(frozen=True, slots=True)
class Zone:
    """One version of the names of an environment, as one host serves them."""

    serial: int = 0
    """The version number, which the sending daemon raises with each change; 0 if no zone was ever received."""

    domain: str = DEFAULT_DOMAIN
    names: FrozenMap[Record] = field(default_factory=FrozenMap)
    scopes: Mapping[str, tuple[str, ...]] = frozendict()
    """Address of a client → its search list, most specific first."""

    upstreams: tuple[str, ...] = ()
    """Resolvers for names that are not ours: `address`, `address:port` or `[address]:port`."""

    resolvers: Mapping[str, tuple[str, ...]] = frozendict()
    """Address of a client → the resolvers that it has chosen instead of `upstreams`."""

    allow: tuple[str, ...] = ()
    """CIDR networks whose clients may query even without an entry in `scopes`."""

    networks: tuple[str, ...] = ()
    """CIDR networks for which reverse (PTR) queries are never forwarded: an unknown address gets NXDOMAIN."""

    reverse: FrozenMap[tuple[str, ...]] = field(default_factory=FrozenMap, compare=False, repr=False)
    """Address → its names, in order; derived from `names`, and only in the server."""

    skipped: tuple[str, ...] = field(default=(), compare=False)
    """Names that `make_zone` left out because no DNS message can carry them."""

    def lookup(self, name: str) -> Record | None:
        """Return the record of exactly `name`, or None if the name does not exist."""
        record: Record | None = self.names.get(name)
        if record is None and name == self.nameserver:
            return (NAMESERVER_ADDRESS,)
        return record

    def gather(self, aname: Aname) -> tuple[str, ...]:
        """Return the distinct addresses of all targets of `aname`, at most MAX_ADDRESSES."""
        found: dict[str, None] = {}
        for target in aname.targets:
            found |= dict.fromkeys(self._addresses(target))
            if len(found) >= MAX_ADDRESSES:
                break
        return tuple(found)[:MAX_ADDRESSES]

    def resolve(self, record: Record) -> tuple[str, ...] | Alias:
        """Resolve an `Aname` to the addresses of its targets; return any other record unchanged.

        If no target has an address, return the first target record that is an `Alias`, if any.  Aliases are only a
        fallback because a CNAME cannot stand beside other records.
        """
        if not isinstance(record, Aname):
            return record
        aliases = (each for each in map(self.names.get, record.targets) if isinstance(each, Alias))
        return self.gather(record) or next(aliases, ())

    def is_ours(self, name: str) -> bool:
        """Say whether `name` is the domain or below it."""
        return name == self.domain or name.endswith("." + self.domain)

    @property
    def nameserver(self) -> str:
        """The server name in NS and SOA records."""
        return f"{NAMESERVER_LABEL}.{self.domain}"

    def name_of(self, address: str) -> str | None:
        """Return the name a PTR question for `address` is answered with.

        A container's own name has one address and lies directly under the domain; a service's name lies deeper, so
        the name with the fewest addresses, then the fewest labels, is the container's.
        """
        names: tuple[str, ...] = self.reverse.get(address, ())
        if not names:
            return self.nameserver if address == NAMESERVER_ADDRESS else None
        return min(names, key=lambda name: (len(self._addresses(name)), name.count("."), "_" not in name, name))

    def buckets(self) -> list[dict[str, Any]]:
        """Return the hash buckets of `names` and `reverse`, so that a large zone can be freed in short steps."""
        return [*self.names.buckets(), *self.reverse.buckets()]

    def _addresses(self, name: str) -> tuple[str, ...]:
        record = self.names.get(name, ())
        return record if isinstance(record, tuple) else ()


@dataclass(frozen=True, slots=True)
class ZoneChange:
    """The difference between two versions of a zone, or one part of a large difference.

    `set` adds or replaces entries of `Zone.names`, and `drop` removes names.  The `set_` and `drop_` fields do the same
    for `Zone.scopes` and `Zone.resolvers`.  `upstreams`, `allow` and `networks` replace the zone's fields unless they
    are None.
    """

    from_serial: int
    to_serial: int
    set: Mapping[str, Record] = frozendict()
    drop: tuple[str, ...] = ()
    set_scopes: Mapping[str, tuple[str, ...]] = frozendict()
    drop_scopes: tuple[str, ...] = ()
    upstreams: tuple[str, ...] | None = None
    allow: tuple[str, ...] | None = None
    networks: tuple[str, ...] | None = None
    part: int = 0
    """The number of this part within the change, from 0."""

    more: bool = False
    """Whether another part follows; the change takes effect with the last one."""

    set_resolvers: Mapping[str, tuple[str, ...]] = frozendict()
    drop_resolvers: tuple[str, ...] = ()


def make_zone(
    serial: int,
    names: Mapping[str, Record],
    *,
    domain: str = DEFAULT_DOMAIN,
    scopes: Mapping[str, tuple[str, ...]] | None = None,
    upstreams: Iterable[str] = (),
    resolvers: Mapping[str, tuple[str, ...]] | None = None,
    allow: Iterable[str] = (),
    networks: Iterable[str] = (),
) -> Zone:
    """Build a `Zone` from the values of its fields, leaving out invalid names and records.

    These are listed in `Zone.skipped` instead of raising an error.  A container's name is joined with its stack's and
    service's and may be too long for a label, which must not break the whole zone.
    """
    valid: dict[str, Record] = {}
    skipped = []
    for name, record in names.items():
        lowered = name.lower()
        if is_name(lowered) and is_record(record):
            valid[lowered] = record
        else:
            skipped.append(name)
    empty = Zone(
        serial=serial,
        domain=domain,
        scopes={client: tuple(suffix.lower() for suffix in suffixes) for client, suffixes in (scopes or {}).items()},
        upstreams=tuple(upstreams),
        resolvers=dict(resolvers or {}),
        allow=tuple(allow),
        networks=tuple(networks),
        skipped=tuple(skipped),
    )
    return apply_change(empty, ZoneChange(serial, serial, valid))


class ZoneUpdater:
    """Builds the next version of a zone from the parts of a change; the original zone stays as it is."""

    def __init__(self, zone: Zone, parts: int = 0) -> None:
        """`parts` counts the parts applied so far; pass 1 if `zone` itself arrived as part 0."""
        self._zone = zone
        self.parts = parts
        self._names = zone.names.mutate()
        self._reverse = zone.reverse.mutate()
        self._clients: dict[str, dict[str, tuple[str, ...]]] = {}
        """`scopes` and `resolvers`, if they change."""

    def add(self, change: ZoneChange) -> None:
        """Apply the next part of the change.

        Raises GapError if the part starts from another serial than the zone's, or does not have the next part number.
        """
        if change.from_serial != self._zone.serial:
            raise GapError(f"the change starts from serial {change.from_serial}, this zone is at {self._zone.serial}")
        if change.part != self.parts:
            raise GapError(f"part {change.part} of the change came where part {self.parts} was to come")
        for name in change.drop:
            self._update_reverse(name, ())
            self._names.drop(name)
        for name, record in change.set.items():
            self._update_reverse(name, record)
            self._names.set(name, record)
        self._change_clients("scopes", change.set_scopes, change.drop_scopes)
        self._change_clients("resolvers", change.set_resolvers, change.drop_resolvers)
        given = {"upstreams": change.upstreams, "allow": change.allow, "networks": change.networks}
        settings: dict[str, Any] = {name: value for name, value in given.items() if value is not None}
        # The following parts start from the result of this one.
        self._zone = replace(self._zone, serial=change.to_serial, **settings)
        self.parts += 1

    def finish(self) -> Zone:
        """Return the finished zone; the builder must not be used afterwards."""
        clients: dict[str, Any] = dict(self._clients)
        return replace(self._zone, names=self._names.finish(), reverse=self._reverse.finish(), **clients)

    def _change_clients(self, name: str, wanted: Mapping[str, tuple[str, ...]], dropped: Iterable[str]) -> None:
        if not wanted and not dropped:
            return
        clients = self._clients.setdefault(name, dict(getattr(self._zone, name)))
        clients |= wanted
        for client in dropped:
            clients.pop(client, None)

    def _update_reverse(self, name: str, record: Record) -> None:
        """Update the reverse names for the new record of `name`."""
        before = self._names.get(name)
        old = set(before) if isinstance(before, tuple) else set()
        new = set(record) if isinstance(record, tuple) else set()
        for address in old - new:
            left = tuple(each for each in self._reverse.get(address) or () if each != name)
            if left:
                self._reverse.set(address, left)
            else:
                self._reverse.drop(address)
        for address in new - old:
            others = self._reverse.get(address) or ()
            if len(others) < MAX_REVERSE:
                self._reverse.set(address, tuple(sorted((*others, name))))


def apply_change(zone: Zone, change: ZoneChange) -> Zone:
    """Return the zone after a `change` of one part; raise GapError if it does not start from `zone`."""
    updater = ZoneUpdater(zone)
    updater.add(change)
    return updater.finish()


def diff_zones(old: Zone, new: Zone, *, part: int = 0) -> Iterator[ZoneChange]:
    """Return the difference from `old` to `new`, split into parts of about PART_BYTES, numbered from `part`.

    Raises ValueError if the domains differ; the whole zone must be sent then.
    """
    if old.domain != new.domain:
        raise ValueError(f"a change cannot carry a new domain ({old.domain} -> {new.domain}): send the whole zone")
    return _diff_in_parts(old, new, part)


def _diff_in_parts(old: Zone, new: Zone, part: int) -> Iterator[ZoneChange]:
    settings: dict[str, Any] = {
        name: getattr(new, name)
        for name in ("upstreams", "allow", "networks")
        if getattr(old, name) != getattr(new, name)
    }
    serial, size = old.serial, 0
    entries: list[_Entry] = []
    for entry in _entries(old, new):
        if size >= PART_BYTES:
            change = replace(_change_of(entries), from_serial=serial, to_serial=new.serial, **settings)
            yield replace(change, part=part, more=True)
            # The following parts start from the result of the first one.
            serial, size, part, settings, entries = new.serial, 0, part + 1, {}, []
        entries.append(entry)
        size += ENTRY_BYTES + len(entry[1]) + _size_of(entry[2])
    yield replace(_change_of(entries), from_serial=serial, to_serial=new.serial, part=part, **settings)


_Entry = tuple[str, str, Any]
"""One difference: the field of a `ZoneChange`, the key and the value."""


def _change_of(entries: Iterable[_Entry]) -> ZoneChange:
    fields: dict[str, dict[str, Any]] = {}
    for kind, key, value in entries:
        fields.setdefault(kind, {})[key] = value
    given: dict[str, Any] = {kind: tuple(each) if kind.startswith("drop") else each for kind, each in fields.items()}
    return ZoneChange(0, 0, **given)


def _entries(old: Zone, new: Zone) -> Iterator[_Entry]:
    for changed, dropped in new.names.changes_since(old.names):
        yield from (("set", name, record) for name, record in changed.items())
        yield from (("drop", name, ()) for name in dropped)
    for kind, before, after in (
        ("scopes", old.scopes, new.scopes),
        ("resolvers", old.resolvers, new.resolvers),
    ):
        if before is not after:
            yield from ((f"set_{kind}", key, wanted) for key, wanted in after.items() if before.get(key) != wanted)
            yield from ((f"drop_{kind}", key, ()) for key in before if key not in after)


def _size_of(value: Record) -> int:
    texts = value if isinstance(value, tuple) else value.targets if isinstance(value, Aname) else (value.target,)
    return sum(map(len, texts)) + len(texts)


def tasks_name(name: str, domain: str = DEFAULT_DOMAIN) -> str:
    """Return the name under which the container addresses of the service `name` are stored.

    `web.shop.DOMAIN` gives `web.shop._tasks.DOMAIN`.  It is used for services whose own name resolves to a virtual IP.
    """
    return f"{name.removesuffix(domain)}{TASKS_LABEL}.{domain}"


def domain_key(name: str, stack: str = "") -> str:
    """Return the name under which a published domain is stored for the clients in `stack`, or for all clients.

    No service, link or alias can have such a name.
    """
    return f"{name}.{stack}.@stack" if stack else f"{name}.@all"


def is_name(name: str) -> bool:
    """Say whether `name` is one that the zone may hold: lower-case, no final dot, labels that fit (RFC 1035 2.3.4)."""
    return len(name) <= MAX_NAME_CHARS and _NAME.match(name) is not None


def is_record(record: Record) -> bool:
    """Say whether `record` holds valid addresses or the valid names of others, and not too many."""
    if isinstance(record, Alias):
        return is_name(record.target)
    if isinstance(record, Aname):
        return 0 < len(record.targets) <= MAX_TARGETS and all(map(is_name, record.targets))
    return len(record) <= MAX_ADDRESSES and all(map(is_address, record))


def is_address(text: str) -> bool:
    """Say whether `text` is an IPv4 or IPv6 address in the form the zone uses."""
    if _IPV4.fullmatch(text):
        return True
    try:
        return str(ip_address(text)) == text
    except ValueError:
        return False


def is_prefix(text: str) -> bool:
    """Return whether `text` is a valid CIDR network; host bits may be set, as in `10.0.0.5/24`."""
    try:
        return bool(parse_networks((text,)))
    except ValueError:
        return False


def parse_networks(prefixes: Iterable[str]) -> tuple[Network, ...]:
    """Parse CIDR prefixes; raise ValueError for an invalid one."""
    return tuple(ip_network(prefix, strict=False) for prefix in prefixes)
