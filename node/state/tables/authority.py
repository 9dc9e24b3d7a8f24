"""Command handlers for the rotation of the cluster's CA, and for readmitting hosts without a valid certificate.

A rotation has the phases `asked` (the leader generates the next CA), `trust` (hosts add it), `issue` (hosts get
certificates from it), `drop` (hosts stop trusting the old CA) and `done`. A phase ends only when every host has done
its part, so any two hosts trust each other's certificates at all times.

The *step* is a counter that rises with every phase. A command that carries another step is stale and is refused.

Going on without an absent host would gain nothing, since the old key is harmless only after the last phase.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from node.commands import AnnounceCa, FinishCaStep, ReadmitHost, ReportCaStep, RotateCa
from node.model import CaRotation, Done, Host, JoinToken, RefusedError
from node.state.handlers import handles
from node.state.tables.hosts import check_ca_step, host_by_node, live_host
from node.state.tables.keys import note_former_holder
from node.state.txn import Txn

DIGEST_BYTES = 32
"""Size of the digest of its public key that a host reports when it confirms a phase."""
MAX_PREVIOUS = 4
"""Maximum number of earlier CA certificates that a rotation keeps."""


def hosts_blocking_phase(rotation: CaRotation, hosts: Iterable[Host]) -> list[Host]:
    """Return the hosts that have yet to confirm the current phase.

    Hosts in `rotation.without` and placeholders of lost hosts are left out. The phase `drop` does not wait for a host
    that is down: it drops the old CA when it returns.
    """
    if rotation.phase in ("asked", "done"):
        return []
    late = (host for host in hosts if str(host.id) not in rotation.ready and host.id not in rotation.without)
    # A row without an address only stands for the data of a host that a recovery has given up.
    return [host for host in late if host.removed is None and (host.up or (host.address and rotation.phase != "drop"))]


@handles(RotateCa)
def rotate_ca(txn: Txn, command: RotateCa) -> Done:
    """Request a rotation of the CA, unless one is already running.

    In both cases, the hosts in `command.without` are exempted: no phase waits for their confirmation.
    """
    rotation = _latest(txn)
    without = {live_host(txn, each).id for each in command.without}
    without.update(host.id for host in txn.table(Host).values() if host.removed is None and host.id in rotation.without)
    rotation = replace(rotation, without=tuple(sorted(without)))
    if rotation.phase == "done":
        return _begin(txn, replace(rotation, phase="asked", is_key_lost=False))
    return _put(txn, rotation)


@handles(AnnounceCa)
def announce_ca(txn: Txn, command: AnnounceCa) -> Done:
    """Store the next CA, which the leader has generated, and begin the phase `trust`."""
    check_ca_step(txn, command.step)
    if not command.next.sealed_keys:
        raise RefusedError("MissingRequired", "a CA needs a host that holds its key")
    return _begin(txn, replace(_latest(txn), phase="trust", next=command.next, is_key_lost=not command.next.cross))


@handles(ReportCaStep)
def report_ca_step(txn: Txn, command: ReportCaStep) -> Done:
    """Record that a host has done its part of the current phase. If it was exempted, later phases wait for it again."""
    host, rotation = host_by_node(txn, command.node), txn.cluster.ca_rotation
    check_ca_step(txn, command.step)
    if rotation is None:
        raise RefusedError("Conflict", "the CA was never rotated")
    if len(command.key) > DIGEST_BYTES:
        raise RefusedError("MaxLengthExceeded", f"a digest has {DIGEST_BYTES} bytes", "key")
    ready = {} if rotation.phase == "done" else {**rotation.ready, str(host.id): command.key}
    return _put(txn, replace(rotation, ready=ready, without=tuple(id_ for id_ in rotation.without if id_ != host.id)))


@handles(FinishCaStep)
def finish_ca_step(txn: Txn, command: FinishCaStep) -> Done:
    """Advance the rotation to its next phase; refused while a host has yet to confirm the current phase.

    Leaving `trust` makes the next CA the signer and deactivates all join tokens.
    """
    check_ca_step(txn, command.step)
    rotation = _latest(txn)
    if late := hosts_blocking_phase(rotation, txn.table(Host).values()):
        raise RefusedError("Conflict", f"the rotation of the CA waits for {late[0].name}")
    match rotation.phase:
        case "trust":
            return _switch_to_next_ca(txn, rotation)
        case "issue":
            keys = tuple(sorted(rotation.ready.values()))
            return _begin(txn, replace(rotation, phase="drop", previous=(), host_keys=keys))
        case "drop":
            return _begin(txn, replace(rotation, phase="done", host_keys=()))
        case _:
            raise RefusedError("Conflict", "no host has a step of a rotation to do")


@handles(ReadmitHost)
def readmit_host(txn: Txn, command: ReadmitHost) -> Done:
    """Allow a host, for a limited time, to get a new certificate without presenting a valid one."""
    txn.put(replace(live_host(txn, command.id), readmitted=txn.at))
    return Done("cluster", 0)


def _switch_to_next_ca(txn: Txn, rotation: CaRotation) -> Done:
    """Make the next CA the signer.

    Join tokens are deactivated: they name the old CA, and a removed host may know their secrets.
    """
    new = rotation.next
    assert new is not None
    living = {host.node for host in txn.table(Host).values() if host.removed is None}
    if living.isdisjoint(new.sealed_keys):
        raise RefusedError("Conflict", "no host holds the key of the next CA")
    previous = (txn.cluster.ca, *rotation.previous)[:MAX_PREVIOUS]
    txn.set_cluster(replace(txn.cluster, ca=new.certificate, former_ca_holders=()))
    for node in list(txn.sealed_ca_keys):
        txn.set_sealed(node, None)
    for node, sealed in sorted(new.sealed_keys.items()):
        if node in living:
            txn.set_sealed(node, sealed)
        else:
            note_former_holder(txn, node)
    for token in list(txn.table(JoinToken).values()):
        if token.state == "active":
            txn.put(replace(token, state="inactive"))
    return _begin(txn, replace(rotation, phase="issue", next=None, previous=previous, cross=new.cross))


def _latest(txn: Txn) -> CaRotation:
    return txn.cluster.ca_rotation or CaRotation(step=0, phase="done", since=0)


def _begin(txn: Txn, rotation: CaRotation) -> Done:
    return _put(txn, replace(rotation, step=rotation.step + 1, since=txn.at, ready={}))


def _put(txn: Txn, rotation: CaRotation) -> Done:
    txn.set_cluster(replace(txn.cluster, ca_rotation=rotation))
    return Done("cluster", 0)
