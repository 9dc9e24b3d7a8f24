"""Host port allocation: which published ports are in use, by which container, and which is the lowest free one.

Lookups, additions and removals take about constant time. The dynamic port range is also kept as a bitmap in an int,
whose lowest zero is the lowest free port. All ports of a container are written at once.

In the signatures, `public` is the port number on the host, `bind` is the host address that it is bound to, and `holder`
is the id of the container (or service) that uses it.
"""

from collections import defaultdict
from collections.abc import Sequence

from node.model import PortBinding

FIRST_CHOSEN_PORT = 49153
"""Start of the dynamic port range, which ends at LAST_PORT, as in Rancher's servicesPortRange."""
LAST_PORT = 65535
_ALL_CHOSEN = (1 << (LAST_PORT - FIRST_CHOSEN_PORT + 1)) - 1

ANY_ADDRESS = frozenset({"", "0.0.0.0", "::"})
"""Wildcard bind addresses. In conflicts between containers, each of them covers both IPv4 and IPv6."""
_ANYWHERE = ""
_SOMEWHERE = "*"
"""Stands for all bind addresses together; no real one is written like this."""


def port_bit(public: int) -> int:
    """Return the mask of a port in the bitmap of dynamic ports, or 0 if it is outside the dynamic range."""
    return 1 << (public - FIRST_CHOSEN_PORT) if FIRST_CHOSEN_PORT <= public <= LAST_PORT else 0


def _bits_of(publics: Sequence[int]) -> int:
    """Return the bits of different ports.  A container's ports are mostly neighbours: then the numbers are small."""
    if len(publics) == 1:
        return port_bit(publics[0])
    chosen = [public for public in publics if FIRST_CHOSEN_PORT <= public <= LAST_PORT]
    lowest = min(chosen, default=FIRST_CHOSEN_PORT)
    return sum([1 << (public - lowest) for public in chosen]) << (lowest - FIRST_CHOSEN_PORT)


def count_free(used: int) -> int:
    """Return how many dynamic ports are free in the bitmap `used`."""
    return (~used & _ALL_CHOSEN).bit_count()


def lowest_port(used: int) -> int | None:
    """Return the lowest dynamic port that is free in the bitmap `used`, or None."""
    free = ~used & _ALL_CHOSEN
    return FIRST_CHOSEN_PORT + (free & -free).bit_length() - 1 if free else None


type _Key = tuple[str, int]
"""Protocol and public port."""
type _Claim = tuple[str, int]
"""A bind address, and the only container that has a port there."""
type _Binds = dict[str, tuple[int, ...]]
"""Bind address → containers.  There can be several for a moment, while one state is compared with the next."""


class _Claims:
    """All ports of one container, prepared for adding and removing them at once."""

    __slots__ = ("bits", "claims", "keys", "ports")

    def __init__(self, ports: tuple[PortBinding, ...], holder: int) -> None:
        self.ports = ports
        binds = {port.bind: (_ANYWHERE if port.bind in ANY_ADDRESS else port.bind, holder) for port in ports}
        self.keys = tuple([(port.protocol, port.public) for port in ports])
        self.claims = tuple([binds[port.bind] for port in ports])
        publics = defaultdict[tuple[str, str], list[int]](list)
        for (protocol, public), (bind, _) in zip(self.keys, self.claims, strict=True):
            if public >= FIRST_CHOSEN_PORT:
                publics[protocol, bind].append(public)
        self.bits = tuple([(place, _bits_of(chosen)) for place, chosen in publics.items()])


MANY_PORTS, MAX_ENDED = 16, 640
"""Limits of the cache that makes it cheap to add the ports of a just removed container again.

Only containers with at least MANY_PORTS ports are cached. The cache holds MAX_ENDED containers, which is more than one
change can remove.
"""


class HostPorts:
    """The published ports that are in use on one host.

    Two ports conflict if protocol and number are equal, and their bind addresses are equal or either is a wildcard.
    """

    def __init__(self) -> None:
        self._holders: dict[_Key, _Claim | _Binds] = {}
        """Which container has a port; a `Claim` while it has only ever had one."""
        self._bits: dict[tuple[str, str], int] = {}
        """(protocol, bind) → its ports as bits."""
        self._claims: dict[int, _Claims] = {}
        """Container → what `add_all` wrote, as long as it is unchanged."""
        self._ended: dict[int, _Claims] = {}
        """Cache of recent large removals: the leader dry-runs each change, and adds the ports back afterwards."""

    def add(self, protocol: str, public: int, bind: str, holder: int) -> None:
        """Count a port as used."""
        bind, key = _ANYWHERE if bind in ANY_ADDRESS else bind, (protocol, public)
        claim = bind, holder
        if (binds := self._holders.setdefault(key, claim)) is not claim:
            if isinstance(binds, tuple):
                self._claims.pop(binds[1], None)
                binds = self._holders[key] = {binds[0]: (binds[1],)}
            binds[bind] = (*binds.get(bind, ()), holder)
        if bit := port_bit(public):
            for each in (bind, _SOMEWHERE):
                self._bits[protocol, each] = self._bits.get((protocol, each), 0) | bit

    def discard(self, protocol: str, public: int, bind: str, holder: int) -> None:
        """Undo one `add`; ignore a port that was never added."""
        bind, key = _ANYWHERE if bind in ANY_ADDRESS else bind, (protocol, public)
        self._claims.pop(holder, None)
        binds = self._holders.get(key, {})
        if isinstance(binds, tuple):
            if binds == (bind, holder):
                del self._holders[key]
                self._clear(key, bind, _SOMEWHERE)
            return
        ids = list(binds.get(bind, ()))
        if holder not in ids:
            return
        ids.remove(holder)
        if ids:
            binds[bind] = tuple(ids)
            return
        del binds[bind]
        self._clear(key, bind)
        if not binds:
            del self._holders[key]
            self._clear(key, _SOMEWHERE)

    def _clear(self, key: _Key, *binds: str) -> None:
        if bit := port_bit(key[1]):
            for bind in binds:
                self._bits[key[0], bind] ^= bit  # The bit is set: clearing it with a mask would cost as much again.

    def add_all(self, ports: tuple[PortBinding, ...], holder: int) -> None:
        """Mark all ports of the container `holder` as used.

        This is faster than `add` for each port: hundreds of containers with hundreds of ports may change at once.
        """
        claims = self._ended.pop(holder, None)
        if claims is None or claims.ports != ports:
            claims = _Claims(ports, holder)
        if len(set(claims.keys)) < len(ports) or not self._holders.keys().isdisjoint(claims.keys):
            for port in ports:
                self.add(port.protocol, port.public, port.bind, holder)
            return
        self._holders.update(zip(claims.keys, claims.claims, strict=True))
        self._claims[holder] = claims
        self._flip(claims)

    def discard_all(self, ports: tuple[PortBinding, ...], holder: int) -> None:
        """Undo `add_all`."""
        claims = self._claims.pop(holder, None)
        if claims is None or claims.ports != ports:
            for port in ports:
                self.discard(port.protocol, port.public, port.bind, holder)
            return
        for key in claims.keys:
            del self._holders[key]
        self._flip(claims)
        if len(ports) >= MANY_PORTS:
            if len(self._ended) >= MAX_ENDED:
                self._ended.clear()
            self._ended[holder] = claims

    def _flip(self, claims: _Claims) -> None:
        """Set the bits of ports that were free, or clear those of ports that are free now."""
        somewhere = dict[str, int]()
        for (protocol, bind), bits in claims.bits:
            self._bits[protocol, bind] = self._bits.get((protocol, bind), 0) ^ bits
            somewhere[protocol] = somewhere.get(protocol, 0) ^ bits
        for protocol, bits in somewhere.items():
            self._bits[protocol, _SOMEWHERE] = self._bits.get((protocol, _SOMEWHERE), 0) ^ bits

    def is_free(self, protocol: str, public: int, bind: str) -> bool:
        """Whether this port is free."""
        binds = self._holders.get((protocol, public))
        if binds is None or bind in ANY_ADDRESS:
            return binds is None
        held = binds[:1] if isinstance(binds, tuple) else binds
        return _ANYWHERE not in held and bind not in held

    def has(self, protocol: str, public: int) -> bool:
        """Whether a port is used for any address."""
        return (protocol, public) in self._holders

    def meets(self, other: HostPorts) -> bool:
        """Return whether `other` and this index share any protocol and port number, ignoring bind addresses.

        This is a quick pre-check: False means that no ports conflict.
        """
        return not self._holders.keys().isdisjoint(other._holders.keys())

    def holder(self, protocol: str, public: int, bind: str) -> int | None:
        """Return the first container that conflicts with this port, None if it is free."""
        if self.is_free(protocol, public, bind):
            return None
        binds = self._holders[protocol, public]
        if isinstance(binds, tuple):
            return binds[1]
        overlapping = binds.values() if bind in ANY_ADDRESS else (binds.get(_ANYWHERE, ()), binds.get(bind, ()))
        return min(holder for ids in overlapping for holder in ids)

    def used(self, protocol: str, bind: str) -> int:
        """Return the bitmap of the dynamic ports that are not free for the address `bind`."""
        if bind in ANY_ADDRESS:
            return self._bits.get((protocol, _SOMEWHERE), 0)
        return self._bits.get((protocol, _ANYWHERE), 0) | self._bits.get((protocol, bind), 0)
