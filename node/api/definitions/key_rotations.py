"""Rotation of the gossip encryption key and the session signing key, as part of the `cluster` resource.

Administrators start a rotation with an action, and follow it in the field `keyRotation`.
"""

from typing import get_args

from node.api.calls.call import Call
from node.api.definitions.definition import Action, Definition, Values, define
from node.api.definitions.field_flags import NULLABLE
from node.capabilities.keys.plan import awaited_hosts
from node.commands import RotateKeys
from node.model import KeyCause, KeyRotation, KeyStep


def key_rotation_values(call: Call) -> Values | None:
    """Return the progress of the latest key rotation; None unless the caller is an administrator."""
    if call.caller.kind != "admin":
        return None
    rotation = call.state.cluster.key_rotation or KeyRotation()
    return {
        "type": "keyRotation",
        "cause": rotation.cause or None,
        "down": [host.name for host in call.state.hosts.values() if host.removed is None and not host.up],
        "due": rotation.due or None,
        "number": rotation.number,
        "step": rotation.step,
        "waitingFor": [host.name for host in awaited_hosts(call.state)],
    }


_ACTIVE = frozenset({"active"})
_CAUSES = get_args(KeyCause)[1:]
KEY_ROTATION_ACTIONS = (
    Action("rotategossip", _ACTIVE, output="cluster", command=lambda call, row, data: RotateKeys(cause="gossip")),
    Action("rotatesessions", _ACTIVE, output="cluster", command=lambda call, row, data: RotateKeys(cause="sessions")),
)
"""The `cluster` actions that start a rotation: of the gossip key, and of the session signing key.

`rotatesessions` also ends all login sessions.
"""
KEY_ROTATION = Definition(
    id="keyRotation",
    plural="keyRotations",
    fields={
        "cause": define(
            "enum",
            NULLABLE,
            options=_CAUSES,
            description=(
                "the reason for the latest rotation: a host's `removal`, or the action `rotategossip` or "
                "`rotatesessions`"
            ),
        ),
        "down": define(
            "array[string]", description="the names of the hosts that are down; they get the keys when they are back"
        ),
        "due": define(
            "enum",
            NULLABLE,
            options=_CAUSES,
            description="the reason for a further rotation that follows this one; null if none does",
        ),
        "number": define("int", description="how many rotations have begun"),
        "step": define(
            "enum",
            options=get_args(KeyStep),
            description="the rotation's step: in `install` hosts accept the new gossip key, in `use` they send with it",
        ),
        "waitingFor": define(
            "array[string]", description="the names of the hosts that have yet to take the current `step`"
        ),
    },
    acl={"admin": "", "project": ""},
)
"""The API type of the field `keyRotation`, whose value `key_rotation_values` returns."""
