"""Collects the traffic counters of load balancers from their hosts on demand; they are never replicated."""

from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass, field

import trio

from node.capabilities.balancers.plan.status import BalancerStatus, combine_statuses
from node.model import Container, Host, State
from node.parts import Part
from node.peers.rpc import PeerClient, Rpc, json_codec, msgpack_codec
from node.ports import Offload
from node.state.traffic.port_rules import port_rules
from protocol.messages import Kind

CACHE_TTL = 1.0
"""Seconds for which a status is cached, so that clients cannot keep the hosts busy."""
REPLY_TIMEOUT = 2.0
"""Seconds to wait for one host's counters."""
MAX_QUERIED_HOSTS = 100


BALANCER_STATUS = Rpc(Kind.BALANCER_STATUS, json_codec(int), msgpack_codec(BalancerStatus), timeout=REPLY_TIMEOUT)
"""The RPC that takes a load balancer's service id, and returns its counters on the called host."""


@dataclass(slots=True, eq=False)
class _LastStatus:
    status: BalancerStatus = field(default_factory=BalancerStatus)
    until: float = float("inf")
    is_known: trio.Event = field(default_factory=trio.Event)


@dataclass(slots=True, eq=False)
class BalancerCounters:
    """Serves this host's load balancer counters to peers, and collects those of other hosts."""

    own_status: Callable[[int], Awaitable[BalancerStatus]]
    """Returns a load balancer's counters on this host, given its service id."""
    link: PeerClient
    offload: Offload = trio.to_thread.run_sync
    _last: dict[int, _LastStatus] = field(default_factory=dict)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part(
            "balancer counters", handlers=BALANCER_STATUS.serve(lambda _, service_id: self.own_status(service_id))
        )

    async def status_of(self, service_id: int, hosts: Collection[Host]) -> BalancerStatus:
        """Return a balancer's status, combined from the hosts that reply in time.

        At most MAX_QUERIED_HOSTS are asked. The result is cached by `service_id` for CACHE_TTL, whatever `hosts` is.
        """
        self._last = {key: each for key, each in self._last.items() if each.until > trio.current_time()}
        if (last := self._last.get(service_id)) is None:
            last = self._last[service_id] = _LastStatus()
            try:
                replies = await BALANCER_STATUS.gather(self.link, list(hosts)[:MAX_QUERIED_HOSTS], service_id)
                last.status = await self.offload(combine_statuses, list(replies.values()))
            finally:
                last.until = trio.current_time() + CACHE_TTL
                last.is_known.set()
        await last.is_known.wait()
        return last.status

    async def wait_drained(self, state: State, uuid: str, timeout: float) -> None:
        """Wait until no load balancer has a request in flight to the container `uuid`, which has left its targets.

        Gives up after about `timeout` seconds, because a websocket or a TCP connection may never end.
        """
        if (container := next((row for row in state.containers.values() if row.uuid == uuid), None)) is None:
            return
        deadline, prefix = trio.current_time() + timeout, f"{container.address}:"
        for service_id, hosts in (await self.offload(_balancers_before, state, container)).items():
            while trio.current_time() < deadline:
                targets = (await self.status_of(service_id, hosts)).targets
                if not any(each.connections and each.target.startswith(prefix) for each in targets):
                    break
                await trio.sleep(CACHE_TTL)


def _balancers_before(state: State, container: Container) -> dict[int, list[Host]]:
    """Return the hosts of each load balancer with a rule for a container's service or a selector, by service id."""
    found: dict[int, set[int]] = {
        row.id: set()
        for row in state.services.values()
        if row.environment_id == container.environment_id
        and any(rule.selector or rule.service_id == container.service_id for rule in port_rules(state, row))
    }
    for row in state.containers.values() if found else ():
        if row.service_id in found and row.host_id and row.seen.status == "running" and row.removed is None:
            found[row.service_id].add(row.host_id)
    return {key: [state.hosts[each] for each in sorted(ids) if state.hosts[each].up] for key, ids in found.items()}
