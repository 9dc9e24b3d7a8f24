"""Frame kinds of the peer link (the TLS connections between nodes), and its records other than Raft's and join's.

A frame is (kind, number, payload); a request and its reply share the number, one-way frames use 0.
"""

from enum import IntEnum

import msgspec

from protocol.errors import DecodeError
from protocol.ids import Index, NodeId

MAX_SUBMIT_BYTES = 1024 * 1024 + 1024
MAX_PROPOSAL = 64
"""Maximum length of `Submit.proposal`, in characters. Every host stores thousands of these ids; Corral's have 32."""


class Kind(IntEnum):
    """What a frame's payload is.  The module that serves a request declares its format and who may send it."""

    RAFT = 1
    """One way: an encoded message of protocol.raft."""
    REPLY = 2
    """The successful response to the request with the same number."""
    FAILED = 3
    """The request failed; the payload is a human-readable error message."""
    SUBMIT = 4
    """Ask the leader to append a command to the Raft log: a Submit, answered by a SubmitReply."""
    PREFLIGHT = 5
    """Run the checks before a join: protocol.join. Needs a join token, but no certificate."""
    JOIN = 6
    """Join the cluster: protocol.join. Needs a join token, but no certificate."""
    ADMIT = 7
    """A member forwards a join request to the leader."""
    RENEW = 8
    """Ask the leader to sign a new certificate for the sender: node.membership.admission."""
    PROBE = 9
    """Ask a host to take part in a test of the network path between two hosts: node.capabilities.monitoring.doctor."""
    # 10 stays unused: releases up to 0.4.0 answer it, though no node sends it.
    READ_INDEX = 11
    """Ask the leader which log index must be applied before a linearizable read. Has no payload."""
    TRANSFER = 12
    """Ask the leader to transfer leadership, to the named node if there is one; the reply is a TransferReply."""
    DIGEST = 13
    """The leader asks for the digest of a host's state at a log index. The reply is empty if the host is past it."""
    STREAM = 14
    """As its first request, dedicate a connection to logs, exec or a transfer: node.peers.stream_ends."""
    USAGE = 15
    """Ask a host how busy it is; node.capabilities.monitoring.plan.machine has the reply."""
    LOOKUP = 16
    """Ask a host to send a DNS question as one of its containers does; node.network.names.lookups has both messages."""
    CLAIM = 17
    """A starting node asks for confirmation that it is not a clone of another node: protocol.claim."""
    JOIN_SECRET = 18
    """Ask a host with an environment's key for the secret of a join token."""
    COMPARE_SECRET = 19
    """Ask a host with an environment's key whether a secret has a certain value:
    node.capabilities.keys.secret_comparer."""
    VOLUMES = 20
    """Ask a host for the volumes on its disk; the reply is a list of node.ports.EngineVolume."""
    REMOVE_VOLUME = 21
    """Have a host remove the named volume; the reply is empty, or says why Docker has refused."""
    ARCHIVE = 22
    """Ask a host for a part of an upgrade's archive: node.capabilities.self_upgrade.archive_store."""
    PROBE_BRIDGE = 23
    """Ask a host to probe the caller's container bridge from its own: node.capabilities.monitoring.doctor.

    The reply is a ProbeReply.
    """
    BALANCER_STATUS = 24
    """Ask a host for the counters of a load balancer, by the id of its service:
    node.capabilities.balancers.counters."""
    SURVEY = 30
    """Ask a host how complete its log is, and whether it hears a leader: node.membership.recovery."""
    RECOVER = 31
    """Ask the host with the most complete log for the plan of a recovery, or to carry it out."""
    SNAPSHOTS = 46
    """Ask a host that has an environment's key to list the volume backups in its restic repository.

    See node.capabilities.volumes.backups.repositories.
    """
    KEY_ROTATION = 39
    """Exchange the latest rotation of the gossip keys. Sent by a host that knows no leader.

    See node.capabilities.keys.key_rotator.
    """
    READMIT = 35
    """A host without a valid certificate requests a new one: protocol.readmission."""
    BACKUP_KEY = 42
    """Ask a host to encrypt one of its private keys for a state backup: node.capabilities.state_backups.keys."""
    UNKNOWN_CONTAINERS = 43
    """Ask a host which of its running containers the restored state does not know; the reply is a list of names."""
    INTRODUCE = 44
    """A leader or candidate announces its address.

    Accepted from any node with a valid certificate, even if the receiver does not know it as a host.
    """
    CATALOG_PART = 54
    """Ask a host for a part of the archive of a catalog: node.capabilities.catalog.store."""
    CATALOG_FETCH = 55
    """Ask a host to fetch a catalog with git: node.capabilities.catalog.part."""
    IMAGES = 60
    """Ask a host for its local images: node.capabilities.images.local_images."""
    FIND_BUILDS = 61
    """Ask which hosts have a locally built image with a given tag: node.capabilities.images.manual_builds."""
    SEEN_FROM = 77
    """Ask for the request's source address: node.cli.joining.nat. Has no payload, and needs no certificate."""
    ORCHESTRATOR = 78
    """A request to the component that manages Kubernetes or Swarm on a host: node.capabilities.orchestrators.part."""
    OUTAGE_ALERTS = 82
    """Ask a host which receivers it has alerted that there is no leader: node.capabilities.alerts.outage."""
    USAGE_HISTORY = 84
    """Ask a host for an hour or a day of usage: node.capabilities.monitoring.usage_history."""
    EXAMINE = 86
    """Ask a host to examine itself, or its paths to others: node.capabilities.monitoring.cluster_doctor."""
    BUNDLE = 87
    """Ask a host for its part of a debug bundle: node.capabilities.monitoring.bundles."""
    METRICS = 96
    """Ask a worker for its metrics: node.api.metrics.workers."""
    COMPOSE_CONTAINERS = 88
    """Ask a host for Docker Compose's containers of the named project: node.capabilities.volumes.inventory."""
    VOLUME_WRITES = 95
    """Ask a host whether volumes were written to after a time: node.capabilities.volumes.inventory."""
    SUBMIT_MANY = 97
    """Several requests of the kind SUBMIT in one: node.consensus.forwarder."""


class Submit(msgspec.Struct, frozen=True, forbid_unknown_fields=True, array_like=True):
    """Asks the leader to append an encoded command to the Raft log."""

    proposal: str
    """Random id of the proposal; proposals with the same id are applied once."""
    command: bytes
    since: int | None = None
    """How many proposal results the sender's state had ever recorded at the first attempt; None if it has no state.

    The state detects a retry by a bounded cache of recent results. If results beyond this count have been evicted, a
    duplicate could go unnoticed, so the proposal is refused.
    """


class SubmitReply(msgspec.Struct, frozen=True, forbid_unknown_fields=True, array_like=True):
    """Whether the leader accepted a Submit. The command takes effect when its log entry is applied."""

    accepted: bool
    leader: NodeId | None
    """The leader, if it is another node."""
    detail: str = ""
    """Why the command is not accepted at present; the sender may try again."""
    refused: bytes | None = None
    """The encoded result of a command that is refused for good."""


class TransferReply(msgspec.Struct, frozen=True, forbid_unknown_fields=True, array_like=True):
    """The new leader, or why the transfer is refused.  A transfer that failed is answered with FAILED instead."""

    leader: NodeId | None
    refusal: str = ""
    """Why the transfer is impossible at present, if there is no `leader`."""


_UNREADABLE = (msgspec.MsgspecError, ValueError, RecursionError)
"""The errors of decoding bytes that are no record, such as broken text or too deep nesting."""

_encoder = msgspec.msgpack.Encoder()
_submit = msgspec.msgpack.Decoder(Submit)


def encode(record: Submit | SubmitReply | TransferReply) -> bytes:
    """Return the record's bytes."""
    return _encoder.encode(record)


def decode_submit(data: bytes) -> Submit:
    """Read a Submit, or raise DecodeError."""
    if len(data) > MAX_SUBMIT_BYTES:
        raise DecodeError(f"a submit of {len(data)} bytes; the limit is {MAX_SUBMIT_BYTES}")
    try:
        submit = _submit.decode(data)
    except _UNREADABLE as error:
        raise DecodeError(f"not a submit: {error}") from None
    if len(submit.proposal) > MAX_PROPOSAL:
        raise DecodeError(f"a proposal's id of {len(submit.proposal)} characters; the limit is {MAX_PROPOSAL}")
    return submit


def encode_index(index: Index) -> bytes:
    """Return an index of the log as the payload of a frame."""
    return index.to_bytes(8, "big")


def decode_index(data: bytes) -> Index:
    """Read what `encode_index` wrote, or raise DecodeError."""
    if len(data) != 8:
        raise DecodeError(f"expected an index of 8 bytes, got {len(data)}")
    return Index(int.from_bytes(data, "big"))
