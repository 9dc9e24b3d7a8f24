"""Login rate limiter: slows down password guessing, without locking out the owner of the password.

Pure; times are in seconds. A *login* is a user name. Three rules, after OWASP's device cookies:
- A *known* client, from which the account has logged in before, is slowed down only by its own failures.
- Unknown clients queue per login. Each IP address holds one *turn* (time slot), so fast clients gain nothing.
- Each address is also slowed down by its failures across all logins.

An attempt counts as a failure from its start, so that parallel attempts gain nothing; success removes it again.
"""

from collections import Counter, OrderedDict
from dataclasses import dataclass, field
from functools import lru_cache
from hashlib import blake2b
from ipaddress import IPv6Address, ip_address

import msgspec

from node.model.timing import backoff

MAX_KEYS = 10_000
"""Size of the LRU tables of addresses, and of accounts with known clients.

An evicted address gets new free attempts, but an attacker with that many addresses has enough attempts anyway.
"""
MAX_CLIENTS = 8
"""The known clients that are remembered for one account."""
QUEUES = 1024
"""Number of queues. Logins, existing or not, are hashed onto them, so a flood of names cannot evict a queue."""
MAX_TURNS = 40
"""Maximum number of turns in one queue.

If the queue is full, a new address may take over a turn from the subnet that holds the most turns.
"""
FORGET_AFTER = 900.0
"""Seconds after the last failure at which a failure count is reset."""
KEEP_TURN = 120.0
"""Seconds for which a turn stays reserved for its address after the turn's time has come."""


class BackoffRule(msgspec.Struct, frozen=True):
    """Exponential backoff: no wait before `free` failures, then 1 s, doubling up to `longest` seconds."""

    free: int
    longest: float

    def pause(self, count: int) -> float:
        """Return the wait in seconds after `count` failures."""
        return backoff(count - self.free + 1, 1.0, self.longest)


BY_LOGIN = BackoffRule(free=5, longest=60.0)
"""The backoff between the turns of one login's queue, and between the failures of one known client."""
BY_ADDRESS = BackoffRule(free=20, longest=300.0)
"""The backoff for one address, across all logins."""


@dataclass(frozen=True, slots=True)
class LoginAttempt:
    """A login attempt."""

    login: str
    address: str
    account_id: int | None = None
    """The account of the login, or None if there is none."""
    device: str | None = None
    """The device cookie, which proves an earlier login from this client, whatever its address."""


@dataclass(frozen=True, slots=True)
class _Failures:
    count: int = 0
    latest: float = float("-inf")

    def wait(self, rule: BackoffRule, now: float) -> float:
        if now - self.latest >= FORGET_AFTER:
            return 0.0
        return max(0.0, self.latest + rule.pause(self.count) - now)

    def more(self, now: float) -> _Failures:
        return _Failures(1 if now - self.latest >= FORGET_AFTER else self.count + 1, now)


@dataclass(slots=True)
class _LoginQueue:
    """The turns of unknown clients for one login."""

    failures: _Failures = _Failures()
    """The latest failure may lie in the future: a turn that was given away counts as used."""
    turns: dict[str, float] = field(default_factory=dict)
    """Address → time of its turn."""

    def start(self, address: str, now: float) -> float:
        """Return 0 if it is this address's turn, else the seconds until then."""
        self.turns = {one: at for one, at in self.turns.items() if now - at < KEEP_TURN}
        at = self.turns.get(address)
        if at is None:
            at = self._assign_turn(address, now)
        if at <= now:
            self.turns.pop(address, None)
        return max(0.0, at - now)

    def _assign_turn(self, address: str, now: float) -> float:
        wait = self.failures.wait(BY_LOGIN, now)
        if wait > 0 and len(self.turns) >= MAX_TURNS:
            return self._take_over(address, now)
        self.turns[address] = now + wait
        self.failures = self.failures.more(now + wait)
        return now + wait

    def _take_over(self, address: str, now: float) -> float:
        """In a full queue, take the last turn of the network with the most, if this network has fewer."""
        held = Counter(_network(one) for one in self.turns)
        network, most = held.most_common(1)[0]
        if held[_network(address)] + 1 >= most:
            return now + BY_LOGIN.longest
        last = max((one for one in self.turns if _network(one) == network), key=self.turns.__getitem__)
        self.turns[address] = self.turns.pop(last)
        return self.turns[address]


class RateLimit:
    """Allows each address `most` requests in a minute."""

    def __init__(self, most: int) -> None:
        self._most = most
        self._counts: OrderedDict[str, tuple[float, int]] = OrderedDict()
        """Address → the start of its minute, and its requests since then."""

    def take(self, address: str, now: float) -> float:
        """Count a request; return 0 if it is allowed, or else the seconds until the address may try again."""
        key = address_key(address)
        start, count = self._counts.get(key, (now, 0))
        if not 0 <= now - start < 60:
            start, count = now, 0
        _put_lru(self._counts, key, (start, count + 1), MAX_KEYS)
        return 0.0 if count < self._most else start + 60 - now


class Throttle:
    """Rate limiter for logins, based on recent failures; `key` must be random bytes that clients do not know."""

    def __init__(self, key: bytes) -> None:
        self._key = key
        self._queues: dict[int, _LoginQueue] = {}
        self._addresses: OrderedDict[str, _Failures] = OrderedDict()
        self._clients: OrderedDict[int, OrderedDict[str, _Failures]] = OrderedDict()
        """Account → clients from which it has logged in."""

    def knows(self, attempt: LoginAttempt) -> bool:
        """Whether the account has logged in from this client before."""
        if attempt.account_id is None:
            return False
        return attempt.device is not None or _client(attempt) in self._clients.get(attempt.account_id, ())

    def start(self, attempt: LoginAttempt, now: float) -> float:
        """Ask whether an attempt may proceed; return 0 if so, or else the seconds that the client must wait.

        An attempt that proceeds counts as a failure until `succeed` is called.
        """
        if self.knows(attempt):
            return self._start_known(attempt, now)
        address, queue = address_key(attempt.address), self._queue(attempt.login)
        if address in queue.turns:
            return queue.start(address, now)
        failures = self._addresses.get(address, _Failures())
        if (wait := failures.wait(BY_ADDRESS, now)) > 0:
            return wait
        if address:
            _put_lru(self._addresses, address, failures.more(now), MAX_KEYS)
        return queue.start(address, now)

    def succeed(self, attempt: LoginAttempt) -> None:
        """Record a successful attempt: the client is now known, and the failure is removed from its address."""
        address = address_key(attempt.address)
        if not self.knows(attempt) and (failures := self._addresses.get(address)) is not None:
            self._addresses[address] = _Failures(failures.count - 1, failures.latest)
        self._remember(attempt, _Failures())

    def retract(self, attempt: LoginAttempt, now: float) -> None:
        """Cancel an attempt whose password was not verified; the client may try again at once."""
        if self.knows(attempt):
            count = max(0, self._failures_of_known(attempt).count - 1)
            self._remember(attempt, _Failures(count, now - BY_LOGIN.longest))
        else:
            self._queue(attempt.login).turns[address_key(attempt.address)] = now

    def __len__(self) -> int:
        turns = sum(len(queue.turns) for queue in self._queues.values())
        return len(self._addresses) + len(self._queues) + turns + sum(map(len, self._clients.values()))

    def _failures_of_known(self, attempt: LoginAttempt) -> _Failures:
        clients = self._clients.get(attempt.account_id or 0, OrderedDict[str, _Failures]())
        return clients.get(_client(attempt), _Failures())

    def _start_known(self, attempt: LoginAttempt, now: float) -> float:
        failures = self._failures_of_known(attempt)
        wait = failures.wait(BY_LOGIN, now)
        if wait == 0:
            self._remember(attempt, failures.more(now))
        return wait

    def _remember(self, attempt: LoginAttempt, failures: _Failures) -> None:
        if attempt.account_id is not None:
            clients = self._clients.get(attempt.account_id, OrderedDict())
            _put_lru(clients, _client(attempt), failures, MAX_CLIENTS)
            _put_lru(self._clients, attempt.account_id, clients, MAX_KEYS)

    def _queue(self, login: str) -> _LoginQueue:
        digest = blake2b(login.lower().encode(errors="surrogatepass"), key=self._key, digest_size=8).digest()
        return self._queues.setdefault(int.from_bytes(digest) % QUEUES, _LoginQueue())


def _put_lru[K, V](table: OrderedDict[K, V], key: K, value: V, most: int) -> None:
    table[key] = value
    table.move_to_end(key)
    while len(table) > most:
        table.popitem(last=False)


def _client(attempt: LoginAttempt) -> str:
    return f"device {attempt.device}" if attempt.device is not None else address_key(attempt.address)


def address_key(address: str) -> str:
    """Return the key under which an IP address is rate-limited: the address itself, or for IPv6 its /64.

    One customer usually has a whole /64.
    """
    return _masked(address, v4=32, v6=64)


def _network(address: str) -> str:
    """Return the network that one customer of a provider may have."""
    return _masked(address, v4=24, v6=48)


@lru_cache(maxsize=1024)
def _masked(address: str, *, v4: int, v6: int) -> str:
    try:
        parsed = ip_address(address)
    except ValueError:
        return address
    if isinstance(parsed, IPv6Address) and parsed.ipv4_mapped is not None:
        parsed = parsed.ipv4_mapped
    free = parsed.max_prefixlen - (v6 if isinstance(parsed, IPv6Address) else v4)
    return str(type(parsed)(int(parsed) >> free << free))
