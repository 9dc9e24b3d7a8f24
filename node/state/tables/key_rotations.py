"""Command handlers for rotating the gossip and session keys.

A rotation has three steps: `install` (hosts accept the new gossip key), `use` (they send with it) and `done` (they drop
the old key). One rotation runs at a time, and one more may be *due*: requested, but not begun.
"""

from typing import get_args

from msgspec.structs import replace

from node.commands import ConfirmKeyStep, EndKeyStep, InstallKeys, RotateKeys, SealedRing
from node.model import Done, Host, KeyCause, KeyRotation, KeyStep, RefusedError
from node.state.handlers import handles
from node.state.txn import Txn
from protocol.ids import NodeId

MAX_RING_BYTES = 32 * 1024
"""Each demotion adds a key of 32 bytes."""


def request_key_rotation(txn: Txn, cause: KeyCause) -> Done:
    """Mark a rotation as due, so that the leader begins it.

    If one is already due, the two requests become a single rotation. Its cause is whichever of the two is listed later
    in KeyCause.
    """
    rotation = txn.cluster.key_rotation or KeyRotation()
    return _store(txn, replace(rotation, due=max(rotation.due, cause, key=get_args(KeyCause).index)))


def store_ring(txn: Txn, node: NodeId, keys: SealedRing) -> None:
    """Give a host the shared keys for its role."""
    rotation = txn.cluster.key_rotation or KeyRotation()
    if rotation.number != keys.rotation:
        raise RefusedError("Conflict", "the cluster's keys were rotated at this very moment: try again")
    if not 0 < len(keys.box) <= MAX_RING_BYTES:
        raise RefusedError("InvalidFormat", "the host has no key for which secrets can be encrypted")
    _store(txn, replace(rotation, copies=rotation.copies | {node: keys.box}))


@handles(RotateKeys)
def rotate_keys(txn: Txn, command: RotateKeys) -> Done:
    """Request a rotation; see `request_key_rotation`."""
    return request_key_rotation(txn, command.cause)


@handles(InstallKeys)
def install_keys(txn: Txn, command: InstallKeys) -> Done:
    """Begin the rotation that is due, storing the new key encrypted for each host.

    Refused unless the key comes from a current manager and goes to exactly the current hosts in their roles. A
    removed or demoted host may still vote in Raft, or even lead, and must not know the new key.
    """
    before, nodes = _at_step(txn, command.number - 1, "done"), _nodes(txn)
    if not before.due or before.due != command.cause:
        raise RefusedError("Conflict", "no such rotation is due")
    workers = {host.node for host in txn.table(Host).values() if host.removed is None and host.is_worker}
    if command.copies.keys() != nodes or command.node not in nodes - workers or workers != set(command.workers):
        raise RefusedError("Conflict", "other hosts belong to the cluster by now")
    rotation = KeyRotation(
        number=command.number,
        cause=command.cause,
        step="install",
        copies=command.copies,
        box=command.box,
        sessions=before.sessions + (command.cause in ("sessions", "demotion")),
    )
    if command.cause == "demotion":
        txn.set_cluster(replace(txn.cluster, resealing=txn.cluster.resealing or "old key"))
    return _store(txn, rotation)


@handles(ConfirmKeyStep)
def confirm_key_step(txn: Txn, command: ConfirmKeyStep) -> Done:
    """Record that a host has completed the current step."""
    rotation = _at_step(txn, command.number, command.step)
    if command.node not in rotation.copies or command.node in rotation.confirmed:
        raise RefusedError("Conflict", "the rotation does not wait for this host")
    return _store(txn, replace(rotation, confirmed=(*rotation.confirmed, command.node)))


@handles(EndKeyStep)
def end_key_step(txn: Txn, command: EndKeyStep) -> Done:
    """Advance the rotation to its next step. Does not check that all hosts have confirmed the current step."""
    rotation = _at_step(txn, command.number, command.step)
    return _store(txn, replace(rotation, step="use" if command.step == "install" else "done", confirmed=()))


def _at_step(txn: Txn, number: int, step: KeyStep) -> KeyRotation:
    rotation = txn.cluster.key_rotation
    if rotation is None or (rotation.number, rotation.step) != (number, step):
        raise RefusedError("Conflict", "the rotation of keys is at another step")
    return rotation


def _nodes(txn: Txn) -> set[NodeId]:
    return {host.node for host in txn.table(Host).values() if host.removed is None}


def _store(txn: Txn, rotation: KeyRotation) -> Done:
    txn.set_cluster(replace(txn.cluster, key_rotation=rotation))
    return Done("cluster", 0)
