"""Timing of the failure detector: memberlist's LAN profile, made faster, so that a death is noticed in 3 to 4 s."""

import math

import msgspec


class SwimTiming(msgspec.Struct, frozen=True):
    """SWIM's parameters, with durations in seconds. Members should agree on them, but nothing breaks if they differ."""

    probe_interval: float = 0.5
    probe_timeout: float = 0.2
    """How long to wait for a direct ack before the indirect probes."""
    silent_after: float = 0.35
    """Silence after which a member watched by Raft's heartbeats is probed out of turn; longer than their interval."""
    indirect_probes: int = 3
    gossip_interval: float = 0.2
    gossip_fanout: int = 3
    retransmit_multiplier: int = 4
    suspicion_multiplier: int = 3
    max_suspicion_factor: int = 6
    """How many times longer a suspicion lasts if no other member confirms it."""
    confirmations: int = 2
    sync_interval: float = 30.0
    reconnect_interval: float = 10.0
    """How often a dead member is contacted, so that a partition heals."""
    join_retry_interval: float = 1.0
    gossip_to_dead_timeout: float = 30.0
    """How long dead members still get gossip: one that is alive after all learns of it and refutes."""
    forget_timeout: float = 24 * 3600.0

    def shortest_suspicion(self, members: int) -> float:
        """Return how long a confirmed suspicion lasts in a group of `members`.

        It grows half as fast as memberlist's: a suspect is told directly, so only its refutation has to spread.
        """
        scale = max(1.0, (1.0 + math.log10(max(1, members))) / 2)
        return self.suspicion_multiplier * scale * self.probe_interval
