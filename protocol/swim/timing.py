"""Timing of the failure detector: memberlist's LAN profile, made faster, so that a death is noticed in 3 to 4 s."""

import math

import msgspec


class SwimTiming(msgspec.Struct, frozen=True):
    """SWIM's parameters, with durations in seconds. Members should agree on them, but nothing breaks if they differ."""

    probe_interval: float = 0.5
    probe_timeout: float = 0.2
    """How long to wait for a direct ack before the indirect probes."""
    silent_after: float = 0.35
    """A member that normally exchanges Raft heartbeats with us is probed out of turn after this much silence.

    It must be longer than the heartbeat interval.
    """
    indirect_probes: int = 3
    """How many other members are asked to ping a member that has not answered a direct ping."""
    gossip_interval: float = 0.2
    gossip_fanout: int = 3
    """To how many random members pending updates are sent in each `gossip_interval`."""
    retransmit_multiplier: int = 4
    """Each update is sent this many times the logarithm of the group's size."""
    suspicion_multiplier: int = 3
    """The length of a confirmed suspicion in a group of up to ten members, in probe intervals."""
    max_suspicion_factor: int = 6
    """How many times longer a suspicion lasts if no other member confirms it."""
    confirmations: int = 2
    """How many other members must confirm a suspicion to cut it to `shortest_suspicion`."""
    sync_interval: float = 30.0
    """Average time between exchanges of the whole member table with a random member."""
    reconnect_interval: float = 10.0
    """How often a dead member is contacted, so that a partition heals."""
    join_retry_interval: float = 1.0
    gossip_to_dead_timeout: float = 30.0
    """For how long a member that was declared dead is told so, to let it refute that if it is alive."""
    forget_timeout: float = 24 * 3600.0
    """How long a dead or departed member stays in the member table."""

    def shortest_suspicion(self, members: int) -> float:
        """Return how long a fully confirmed suspicion lasts before the suspect is declared dead.

        The time grows with the logarithm of `members`, the group's size, at half the rate of HashiCorp's memberlist:
        here a suspect is notified directly, so only its refutation has to spread.
        """
        scale = max(1.0, (1.0 + math.log10(max(1, members))) / 2)
        return self.suspicion_multiplier * scale * self.probe_interval
