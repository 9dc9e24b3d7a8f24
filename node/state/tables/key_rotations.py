"""Command handlers for rotating the gossip and session keys. One rotation runs at a time, and one more may be due."""

from typing import get_args

from msgspec.structs import replace

from node.commands import ConfirmKeyStep, EndKeyStep, InstallKeys, RotateKeys
from node.model import Done, Host, KeyCause, KeyRotation, KeyStep, RefusedError
from node.state.handlers import handles
from node.state.txn import Txn
from protocol.ids import NodeId


def request_key_rotation(txn: Txn, cause: KeyCause) -> Done:
    """Have the leader rotate the keys; all requests made before it begins share one rotation."""
    rotation = txn.cluster.key_rotation or KeyRotation()
    return _store(txn, replace(rotation, due=max(rotation.due, cause, key=get_args(KeyCause).index)))


@handles(RotateKeys)
def rotate_keys(txn: Txn, command: RotateKeys) -> Done:
    return request_key_rotation(txn, command.cause)


@handles(InstallKeys)
def install_keys(txn: Txn, command: InstallKeys) -> Done:
    """Begin the rotation that is due.

    A removed host may still vote, or even lead: it must neither receive the new key nor have generated it.
    """
    before, nodes = _at_step(txn, command.number - 1, "done"), _nodes(txn)
    if not before.due or before.due != command.cause:
        raise RefusedError("Conflict", "no such rotation is due")
    if command.copies.keys() != nodes or command.node not in nodes:
        raise RefusedError("Conflict", "other hosts belong to the cluster by now")
    rotation = KeyRotation(
        number=command.number,
        cause=command.cause,
        step="install",
        copies=command.copies,
        box=command.box,
        sessions=before.sessions + (command.cause == "sessions"),
    )
    return _store(txn, rotation)


@handles(ConfirmKeyStep)
def confirm_key_step(txn: Txn, command: ConfirmKeyStep) -> Done:
    rotation = _at_step(txn, command.number, command.step)
    if command.node not in rotation.copies or command.node in rotation.confirmed:
        raise RefusedError("Conflict", "the rotation does not wait for this host")
    return _store(txn, replace(rotation, confirmed=(*rotation.confirmed, command.node)))


@handles(EndKeyStep)
def end_key_step(txn: Txn, command: EndKeyStep) -> Done:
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
