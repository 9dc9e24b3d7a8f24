"""Keeps the addresses in this host's identity current: its own address, and those of the other hosts.

A restarted daemon finds the cluster at the addresses that were saved here.
"""

import logging
from collections.abc import Callable
from dataclasses import dataclass

import trio

from node.consensus.driver import Consensus
from node.membership.local_identity import LocalIdentity
from node.replica_ports import MemberView, Unavailable
from node.store.identity import MAX_SEEDS, Identity

SEEDS_SAVE_INTERVAL = 30.0
"""Seconds between two updates of the saved addresses of other hosts."""
ADDRESS_CHECK_INTERVAL = 5.0
"""Seconds between two checks whether this host's own address has changed."""

log = logging.getLogger("corral.addresses")


@dataclass(slots=True, eq=False)
class AddressTracker:
    """Compares addresses every few seconds, and saves what has changed."""

    identity: LocalIdentity
    consensus: Consensus
    find_address: Callable[[Identity], str | None]
    """Returns the address this host has now; None while that is unclear."""
    on_address: Callable[[], None] = lambda: None
    """Called after this host's address has changed."""
    join_gossip: Callable[[], None] = lambda: None
    """Contacts the saved addresses again. Called while no leader is known."""

    async def track_own(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Follow changes of this host's own address until cancelled."""
        task_status.started()
        while True:
            before = self.identity.current
            address = self.find_address(before) if before.address_is_own else None
            if address is not None and address != before.address:
                await self._change_address(before.address, address)
            await trio.sleep(ADDRESS_CHECK_INTERVAL)

    async def _change_address(self, before: str, address: str) -> None:
        log.warning("this host's address was %s and is %s now", before, address)
        try:
            await self.identity.save(address=address)
        except Unavailable as error:
            # The others are told in any case: they must not look for this host at its old address.
            log.error("this host's new address could not be saved: %s", error)
            self.identity.set_unsaved(address=address)
        self.on_address()

    async def track_others(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Periodically save the addresses of live hosts, until cancelled.

        Without a leader this host may be in a minority partition, so the saved addresses are kept and contacted again.
        """
        task_status.started()
        while True:
            await trio.sleep(SEEDS_SAVE_INTERVAL)
            if self.consensus.stale_since is not None:
                self.join_gossip()
                continue
            me = self.identity.current.node
            seeds = _seeds_of([member for member in self.consensus.members.values() if member.node != me])
            if seeds and seeds != self.identity.current.seeds:
                try:
                    await self.identity.save(seeds=seeds)
                except Unavailable as error:
                    log.warning("the addresses of the other hosts could not be saved: %s", error)


def _seeds_of(others: list[MemberView]) -> tuple[tuple[str, int], ...]:
    alive = sorted((member.address, member.peer_port) for member in others if member.status == "alive")
    return tuple(alive[:MAX_SEEDS])
