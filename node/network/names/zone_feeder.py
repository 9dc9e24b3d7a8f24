"""Feeds this host's DNS server: renders the names of its environment from the state and gossip, and sends changes.

The server is a separate process that outlives the daemon; it is started here if it does not run. The loop is
level-triggered and retries with backoff; a lasting failure raises an alarm. Each round first programs the kernel's
forwarding of stable addresses (services' virtual IPs), so that no name resolves to an address that is not forwarded
yet.
"""

import logging
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from math import inf
from typing import Literal, Protocol

import trio

from dns.control import ControlError, ServerOptions, ensure_server, terminate_server
from dns.messages import StatusReply
from dns.zone import NAMESERVER_ADDRESS, Zone, is_prefix
from node.consensus.driver import Consensus
from node.model import host_of_node
from node.model.timing import backoff
from node.network.names.resolvers import HostResolvers
from node.parts import Part
from node.plan.host.names import Forward, NameRenderer, bridge_clients
from node.plan.host.overlay_model import TUNNELS
from node.plan.host.vip_rules import pick_abandoned
from node.runtime.wakeup import Wakeup
from node.state.tables.service_links import MAX_ENVIRONMENT_LINKS
from node.state.traffic.vips import VIP_NETWORK
from protocol.ids import NodeId

DEBOUNCE_DELAY = 0.02
MIN_ROUND_INTERVAL = 0.05
"""The shortest time between two rounds, in seconds."""
MAX_ROUND_INTERVAL = 10.0
RETRY_AFTER = 1.0
MAX_RETRY_AFTER = 15.0
"""The longest delay between two attempts, in seconds. The delay starts at RETRY_AFTER and doubles with each failure."""
ALARM_AFTER = 5.0
"""Seconds that a failure must last before it raises an alarm; replacing the DNS server takes a moment."""
MAX_LOGGED_NAMES = 5
"""Omitted names that one log line lists."""
MAX_REASON_LENGTH = 500
STATUS_POLL_INTERVAL = 1.0
"""The shortest time between two checks that the DNS server still runs, in seconds."""
UNHEARD_AFTER = 5.0
"""Seconds from the start after which a host that gossip has never heard of counts as dead."""
REACHABILITY_POLL_INTERVAL = 1.0
"""Seconds between two checks whether the hosts whose daemon is silent are still reachable."""

log = logging.getLogger("corral.names")


class ZoneServer(Protocol):
    """The part of dns.control.ControlClient that this module needs."""

    async def publish(self, zone: Zone) -> int: ...

    async def status(self) -> StatusReply: ...

    async def aclose(self) -> None: ...


class Forwarder(Protocol):
    """What forwards stable addresses: node.network.overlay.vips."""

    problem: str

    async def apply(self, forwards: Mapping[str, Forward], tunnel: str, *, is_current: bool = True) -> None: ...

    async def reset_abandoned(self, pick: Callable[[Collection[str]], set[str]]) -> None: ...


@dataclass(slots=True, eq=False)
class DnsProblems:
    """Tracks this host's DNS problems, and computes retry delays and alarms from them."""

    why: str = ""
    """Why the server does not have the newest names."""
    since: float = inf
    """The trio time at which the current series of failures began; infinity if there is none."""
    failures: int = 0
    """The number of consecutive failures."""
    server: str = ""
    """The DNS server's own report of the addresses on which it cannot listen; empty if there are none."""
    unserved_links: int = 0
    """How many links between services get no DNS alias, because the environment has too many."""
    forwarding: str = ""
    """Why stable addresses are not forwarded as they should be."""
    forwarding_since: float = inf

    def note_forwarding(self, why: str, now: float) -> None:
        """Record why forwarding fails, or with an empty `why` that it works."""
        self.forwarding, self.forwarding_since = (
            why[:MAX_REASON_LENGTH],
            min(self.forwarding_since, now) if why else inf,
        )

    def note_failed(self, why: str, now: float) -> float:
        """Count a failure; return how long to wait."""
        self.why, self.since = why[:MAX_REASON_LENGTH], min(self.since, now)
        self.failures += 1
        return backoff(self.failures, RETRY_AFTER, MAX_RETRY_AFTER)

    def note_recovered(self) -> None:
        self.since, self.failures = inf, 0

    def is_serious(self, now: float) -> bool:
        """Whether containers of this host get wrong answers, or none."""
        return now >= min(self.since, self.forwarding_since) + ALARM_AFTER or bool(self.server)

    def alarms(self, now: float) -> tuple[str, ...]:
        """Return the current problems, each with advice."""
        found = []
        if now >= self.since + ALARM_AFTER:
            found.append(
                f"names on this host may be old: {self.why}; it is tried again by itself, see the daemon's log"
            )
        if now >= self.forwarding_since + ALARM_AFTER:
            found.append(f"stable addresses may not work on this host: {self.forwarding}; it is tried again by itself")
        if self.server:
            find = "see who holds the address with `ss -lntup 'sport = :53'` and stop that"
            found.append(f"the DNS server of this host does not listen everywhere: {self.server}; {find}")
        if self.unserved_links:
            most = f"an environment has names for {MAX_ENVIRONMENT_LINKS} links between services"
            found.append(f"{most}: {self.unserved_links} links of the newest give no alias; remove links")
        return tuple(found)


@dataclass(slots=True, eq=False)
class ZoneFeeder:
    """Keeps the DNS server's zone up to date with the state and gossip."""

    me: NodeId
    consensus: Consensus
    dead: Callable[[], frozenset[NodeId]]
    """Returns the nodes that gossip considers dead."""
    options: ServerOptions
    now_ms: Callable[[], int]
    wakeup: Wakeup = field(default_factory=Wakeup)
    also_allow: tuple[str, ...] = ()
    """Networks that may send queries, besides this host's containers."""
    find_server: Callable[[ServerOptions], Awaitable[ZoneServer]] = ensure_server
    unreachable: Callable[[frozenset[NodeId]], Awaitable[frozenset[NodeId]]] | None = None
    """Given nodes with a dead daemon, returns those whose machine is unreachable too.

    If None, all are assumed to be.
    """
    lost: frozenset[NodeId] = frozenset()
    """The members whose containers answer no more, as far as this host knows."""
    resolvers: HostResolvers = field(default_factory=HostResolvers)
    bridge_addresses: Callable[[], Mapping[str, str]] = dict
    """Returns the addresses of containers on Docker's own bridge, by uuid."""
    forwarder: Forwarder | None = None
    heard: Callable[[], Collection[NodeId]] | None = None
    """Returns the members that gossip knows, dead or alive."""
    on_lost: Callable[[frozenset[NodeId]], None] = lambda nodes: None
    """Gets the nodes that have entered or left `lost`."""
    counts: Mapping[str, int] = field(default_factory=dict)
    """The server's counters of queries, as it has last told them."""
    _unheard: frozenset[NodeId] | None = None
    """The hosts that were in the state at the start, and of which gossip has not heard since."""
    _unheard_at: float = inf
    _needs_polling: bool = False
    """Whether a host is reachable without its daemon: it may go away at any time, and only polling would show that."""
    _client: ZoneServer | None = None
    _status_polled_at: float = -inf
    """When the server's status was last requested."""
    _zone: Zone | None = None
    _renderer: NameRenderer | None = None
    _problem: DnsProblems = field(default_factory=DnsProblems)
    _loop: trio.CancelScope = field(default_factory=trio.CancelScope)
    _is_ending: bool = False
    _ended: trio.Event = field(default_factory=trio.Event)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part(
            "names",
            self.run,
            wakes_on=("containers", "services", "stacks", "hosts", "domain_certificates", "gossip"),
            wake=self.wakeup.set,
            alarms=lambda: self.alarms,
            problem=lambda: self.problem,
        )

    @property
    def alarms(self) -> tuple[str, ...]:
        """The current problems with names on this host, each with advice."""
        return self._problem.alarms(trio.current_time())

    @property
    def is_served(self) -> bool:
        """Whether the DNS server listens, has accepted a zone from this daemon, and did not fail the latest round."""
        return self._zone is not None and not self._problem.failures and not self._problem.server

    @property
    def problem(self) -> Literal["names"] | None:
        """ "names" if DNS on this host has a serious problem, else None.

        Gossiped to other hosts: node.plan.host.problems.
        """
        return "names" if self._problem.is_serious(trio.current_time()) else None

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Publish zones until cancelled, or until `stop_server` is called; when cancelled, leave the server running."""
        task_status.started()
        self._loop, self._ended = trio.CancelScope(), trio.Event()
        try:
            with self._loop:
                if not self._is_ending:
                    await self._run_rounds()
        finally:
            with trio.CancelScope(shield=True, deadline=trio.current_time() + 1):
                await self._close()
            self._ended.set()

    async def _run_rounds(self) -> None:
        while True:
            try:
                await self._publish()
            except ControlError as error:
                log.warning("the DNS server does not accept the newest names: %s", error)
                await self._fail(str(error))
                continue
            self._problem.note_recovered()
            at_most = REACHABILITY_POLL_INTERVAL if self._needs_polling else MAX_ROUND_INTERVAL
            at_most = RETRY_AFTER if self._problem.forwarding else at_most
            await self.wakeup.wait(at_most=at_most, debounce=DEBOUNCE_DELAY, min_interval=MIN_ROUND_INTERVAL)

    async def _fail(self, why: str) -> None:
        """Close the connection to the server, and wait until the next attempt."""
        wait = self._problem.note_failed(why, trio.current_time())
        await self._close()
        await trio.sleep(wait)

    async def stop_server(self) -> None:
        """End `run`, stop forwarding stable addresses, and stop the DNS server, since this host leaves the cluster.

        A failure to stop the server is logged, not raised.
        """
        # Otherwise the loop would start the server again.
        self._is_ending = True
        self._loop.cancel()
        await self._ended.wait()
        await self._forward({})
        try:
            await terminate_server(self.options.control)
        except ControlError as error:
            log.error("%s", error)

    async def _publish(self) -> None:
        is_new = self._client is None
        if self._client is None:
            self._client = await self.find_server(self.options)
        is_current = self.consensus.is_current
        # The server has a zone from before; until this node has caught up, a new one would be older.
        # But the kernel has lost its table if the host has restarted.
        zone = await self._render(await self._find_lost()) if is_current or self.forwarder else None
        if zone is not None and self._renderer is not None:
            await self._forward(self._renderer.table.forwards, is_current=is_current)
        if zone is not None and is_current and (is_new or zone is not self._zone):
            await self._client.publish(zone)
            self._zone = zone
        if trio.current_time() >= self._status_polled_at + STATUS_POLL_INTERVAL:
            # Check that the server still runs and listens.
            status = await self._client.status()
            problem, self.counts = status.problem, status.counts
            if problem and problem != self._problem.server:
                log.warning("the DNS server does not listen everywhere: %s", problem)
            self._problem.server, self._status_polled_at = problem, trio.current_time()

    async def _forward(self, forwards: Mapping[str, Forward], *, is_current: bool = True) -> None:
        if self.forwarder is not None:
            tunnel = TUNNELS[self.consensus.state.cluster.overlay_mode]
            await self.forwarder.apply(forwards, tunnel, is_current=is_current)
            if is_current:
                await self.forwarder.reset_abandoned(partial(pick_abandoned, self.consensus.state))
            self._problem.note_forwarding(self.forwarder.problem, trio.current_time())

    async def _find_lost(self) -> frozenset[NodeId]:
        unheard = self._find_unheard()
        is_early = trio.current_time() < self._unheard_at
        dead = (self.dead() if is_early else self.dead() | unheard) - {self.me}
        lost = dead if self.unreachable is None else await self.unreachable(dead)
        changed, self.lost = lost ^ self.lost, lost
        if changed:
            self.on_lost(changed)
        self._needs_polling = lost != dead or (is_early and bool(unheard))
        return lost

    def _find_unheard(self) -> frozenset[NodeId]:
        """Return the hosts that gossip has not seen since startup.

        Gossip loses its state on a restart, so it never declares a host dead that was already down.
        """
        if self.heard is None:
            return frozenset()
        hosts = self.consensus.state.hosts.values()
        if self._unheard is None:
            self._unheard = frozenset(row.node for row in hosts if row.removed is None)
            self._unheard_at = trio.current_time() + UNHEARD_AFTER
        if self._unheard:
            self._unheard &= {row.node for row in hosts if row.removed is None}.difference(self.heard())
        return self._unheard

    async def _render(self, lost: frozenset[NodeId]) -> Zone | None:
        """Return the zone for the newest state, the same object if nothing changed; None if this node is no host."""
        state = self.consensus.state
        host = host_of_node(state, self.me)
        if host is None:
            return None
        # An interrupted renderer cannot be used again.
        renderer, self._renderer = self._renderer, None
        if renderer is None or (renderer.environment_id, renderer.local_host_id) != (host.environment_id, host.id):
            renderer = NameRenderer(host.environment_id, host.id)
        for _ in renderer.follow(state, lost):
            await trio.lowlevel.checkpoint()
        self._renderer = renderer
        self._problem.unserved_links = renderer.services.unserved_links
        _log_left_out(renderer)
        previous, (scopes, resolvers) = self._zone, bridge_clients(state, host.id, self.bridge_addresses())
        networks = (state.cluster.overlay_network, *([VIP_NETWORK] if renderer.table.forwards else ()))
        # The serial must grow over restarts of the daemon, since the server outlives them.
        zone = Zone(
            serial=max(previous.serial + 1 if previous else 0, self.now_ms()),
            names=renderer.table.names,
            scopes={**renderer.table.scopes, **scopes},
            upstreams=self.resolvers.current().servers,
            resolvers={**renderer.table.resolvers, **resolvers},
            # The host itself asks from our own address.  An invalid prefix would make the server refuse the whole zone.
            allow=tuple(filter(is_prefix, (host.subnet, NAMESERVER_ADDRESS, *self.also_allow))),
            networks=tuple(filter(is_prefix, networks)),
        )
        return previous if previous is not None and _same(previous, zone) else zone

    async def _close(self) -> None:
        if self._client is not None:
            await self._client.aclose()
            self._client = None


def _log_left_out(renderer: NameRenderer) -> None:
    if renderer.left_out:
        some = ", ".join(f"{each!r:.80}" for each in renderer.left_out[:MAX_LOGGED_NAMES])
        log.info("%d names are not valid in DNS and are left out: %s", len(renderer.left_out), some)
        renderer.left_out.clear()


def _same(one: Zone, other: Zone) -> bool:
    return replace(one, serial=other.serial) == other
