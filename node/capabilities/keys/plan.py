"""Planner for rotating the gossip and session keys: when the leader starts a rotation or advances it.

Pure. The steps are those of memberlist's keyring: install on all, use on all, retire. Hosts that are one step apart
understand each other. Hosts that are down are not waited for: they catch up through node.capabilities.keys.key_rotator.
"""

from typing import Literal

from node.model import Host, State

REMOVAL_DELAY = 10.0
"""Seconds between the removal of a host and the rotation that it triggers.

More removals may follow, and a leaving host still needs the old key to gossip its departure.
"""
STEP_TIMEOUT = 60.0
"""Seconds after which the leader advances although a host that is up has not confirmed the step."""


def awaited_hosts(state: State) -> list[Host]:
    """Return the hosts that are up and have not confirmed the current step.

    Hosts that joined during the rotation are left out, since they started with the new key.
    """
    rotation = state.cluster.key_rotation
    if rotation is None or rotation.step == "done":
        return []
    missing = rotation.copies.keys() - rotation.confirmed
    return [host for host in state.hosts.values() if host.removed is None and host.up and host.node in missing]


def plan_key_rotation(
    state: State, waited: float, *, has_keys: bool = True
) -> Literal["begin", "go on", "hand over", "wait"]:
    """Return the leader's next action: `begin` a requested rotation, `go on` to the next step, or `wait`.

    `waited` is the number of seconds since this leader first saw the current step or request. A leader without
    `has_keys` would make a ring that opens no variable, so it must `hand over` as long as there is another manager.
    """
    rotation = state.cluster.key_rotation
    if rotation is None:
        return "wait"
    if rotation.step != "done":
        return "wait" if awaited_hosts(state) and waited < STEP_TIMEOUT else "go on"
    if not rotation.due or (rotation.due == "removal" and waited < REMOVAL_DELAY):
        return "wait"
    managers = sum(host.removed is None and not host.is_worker for host in state.hosts.values())
    return "begin" if has_keys or managers == 1 else "hand over"
