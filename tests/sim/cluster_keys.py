"""What must hold for the keys of gossip and sessions in a simulated cluster."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

import trio

from node.auth.ring import SIGNING
from node.capabilities.keys.plan import STEP_TIMEOUT
from node.capabilities.keys.shared_keys import NO_ROTATION, progress_of_rotation
from node.model import State
from protocol.ids import NodeId
from protocol.seal import derive_key
from tests.sim.cluster import SimHost

Progress = tuple[int, int]


@dataclass(eq=False)
class KeyWatch:
    """Sees each state that any host applies."""

    _reached: dict[NodeId, Progress] = field(default_factory=dict)
    _steps: dict[Progress, tuple[float, set[NodeId]]] = field(default_factory=dict)
    """When each step was first seen, and the hosts that were down in it."""

    def saw_state(self, host: SimHost, state: State, require: Callable[[bool, str], None]) -> None:
        rotation = state.cluster.key_rotation or NO_ROTATION
        for row in state.hosts.values():
            has_key = row.removed is not None and (not rotation.number or row.node in rotation.copies)
            require(not has_key or bool(rotation.due), f"{row.name} was removed, and keeps the gossip key")
        progress, now = progress_of_rotation(rotation), trio.current_time()
        self._reached[host.node] = max(progress, self._reached.get(host.node, progress))
        before = (progress[0], progress[1] - 1)
        if progress not in self._steps and before in self._steps and now < self._steps[before][0] + STEP_TIMEOUT:
            # A removed host must not get the key, and its row may be purged before any state has shown it as down.
            present = {row.node for row in state.hosts.values() if row.removed is None}
            for node in (rotation.copies.keys() & present) - self._steps[before][1]:
                require(self._reached.get(node, (0, 0)) >= before, f"{node[:8]} is up, and lacks the new key")
        down = self._steps.setdefault(progress, (now, set()))[1]
        down.update(row.node for row in state.hosts.values() if not row.up)


def why_keys_differ(members: Sequence[SimHost], state: State) -> str | None:
    """At rest all hosts have one gossip key and sign with one key, and containers keep their keys as sessions do."""
    rotation = state.cluster.key_rotation or NO_ROTATION
    if rotation.due or rotation.step != "done":
        return f"rotation {rotation.number} of keys is at {rotation.step}, and due is {rotation.due!r}"
    keys = [host.life.node._base.keys for host in members if host.life is not None]
    if len({key for each in keys for key in each.gossip().keys}) > 1 or len({each.signing[0] for each in keys}) > 1:
        return "the hosts have different keys"
    lasting = {each.lasting() for each in keys}
    if len(lasting) > 1 or any((each == derive_key(bytes(32), SIGNING)) == bool(rotation.sessions) for each in lasting):
        return "the keys of containers must end exactly when sessions do"
    return None
