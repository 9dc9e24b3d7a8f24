"""Restores a cluster from a backup onto a new host, which becomes its only Raft voter and holds all its keys.

The cluster starts paused (it touches no container), since its state is older than what the hosts run.
node.state.recovery creates the new Raft group, which the retained hosts follow. The host's identity is written last, so
after a crash the data folder still counts as unused.
"""

from collections.abc import Collection
from dataclasses import dataclass, field
from random import Random

import msgspec
from msgspec.structs import replace

from node.capabilities.state_backups.file import BackupError, BackupHeader, decode_backup, read_header
from node.capabilities.state_backups.keys import CA, open_keys
from node.commands import SealCaKey, ShareEnvironmentKey, SingleCommand, UpdateHost
from node.config import FEATURE_LEVEL, VERSION
from node.membership.admission import seal_ca_key
from node.membership.bootstrap import ClusterSettings, admit_founder, new_identity
from node.migrations.reading import read_snapshot
from node.model import GivenUpHost, Refused, Restore, State, host_of_node
from node.model.sealing import seal_key_to
from node.state.apply import apply
from node.state.clock import next_time
from node.state.recovery import first_snapshot, next_generation, recovered_state
from node.store.identity import DataFolder, Identity
from node.store.log import LogStore
from node.store.recovery_logs import write_first_log
from protocol.errors import ProtocolError
from protocol.ids import NodeId
from protocol.pki import certificate_from_der, certificate_to_der, key_from_pem, key_to_pem, new_ca, new_key, utc
from protocol.raft.vocabulary import Snapshot
from protocol.seal import public_of
lazy from node.capabilities.orchestrators.kubernetes.snapshots import write_restored

MAX_SEEDS = 64
"""Most addresses of retained hosts that the new host stores for its first contact."""
MAX_CLOCK_BEHIND_MS = 3_600_000
"""A restore is refused if this machine's clock is more than this many milliseconds behind the backup's time."""


@dataclass(frozen=True, slots=True)
class OpenedBackup:
    """The decrypted and validated contents of a backup."""

    header: BackupHeader
    state: State = field(repr=False)
    term: int
    gossip_key: bytes = field(repr=False)
    keys: dict[str, bytes] = field(repr=False)
    """The private keys: the CA's under `ca`, and those for secrets under their ids."""
    etcd: dict[str, tuple[str, bytes]] = field(repr=False, default_factory=dict)
    """Name and gzip content of each etcd snapshot, by the uuid of its Kubernetes control plane."""


@dataclass(frozen=True, slots=True)
class RestoredCluster:
    """The initial data of the host on which a cluster is restored."""

    identity: Identity = field(repr=False)
    state: State = field(repr=False)
    snapshot: Snapshot = field(repr=False)
    """The Raft snapshot of `state`, with which the new log begins."""
    etcd: dict[str, tuple[str, bytes]] = field(repr=False)
    """The same as `OpenedBackup.etcd`."""

    def write(self, folder: DataFolder) -> None:
        """Write the Raft log, etcd snapshots and identity to an unused data folder.

        Blocks, and raises StoreFailedError or OSError.
        """
        LogStore.create(folder.log_file).close()
        write_first_log(folder.log_file, self.snapshot)
        if self.etcd:
            write_restored(folder.path, self.etcd)
        folder.save(self.identity)


def open_backup(data: bytes, private: bytes) -> OpenedBackup:
    """Decrypt the backup file `data` with the key `private`, and validate it; raises BackupError."""
    header = read_header(data)
    if header.feature_level > FEATURE_LEVEL:
        knows = f"this release ({VERSION}) knows {FEATURE_LEVEL}: install {header.version}"
        raise BackupError(f"its cluster has feature level {header.feature_level}, and {knows}")
    contents = decode_backup(data, private)
    try:
        state = replace(read_snapshot(contents.state).state, feature_level=FEATURE_LEVEL)
        keys = open_keys(contents.keys, private)
        is_sound = all(public_of(keys[name]) == state.environment_keys[int(name)].public for name in keys.keys() - {CA})
        if CA in keys:
            is_sound &= key_from_pem(keys[CA]).public_key() == certificate_from_der(state.cluster.ca).public_key()
    except msgspec.MsgspecError, ProtocolError, KeyError, ValueError:
        is_sound = False
    if not is_sound:
        raise BackupError(
            f"its state or one of its keys cannot be used; {header.host} has made it with {header.version}"
        )
    return OpenedBackup(header, state, contents.term, contents.gossip_key, keys, contents.snapshots)


def restore_cluster(
    backup: OpenedBackup,
    settings: ClusterSettings,
    environment_id: int,
    kept: Collection[NodeId],
    now: int,
    rng: Random,
) -> RestoredCluster:
    """Build the restored cluster in memory: add this host, and remove all old hosts that are not in `kept`.

    This host gets its name and address from `settings`, and joins the environment `environment_id`. `now` is in Unix
    milliseconds. A backup without the CA key gets a new CA, which no old host trusts. Raises BackupError if the clock
    is behind or the host cannot be admitted.
    """
    if now < backup.header.created - MAX_CLOCK_BEHIND_MS:
        raise BackupError("by this machine's clock the backup is from the future: set the clock")
    at = next_time(backup.state.last_at, now)
    state = _paused(backup.state, kept, at)
    ca_key = key_from_pem(backup.keys[CA]) if CA in backup.keys else new_key()
    if CA not in backup.keys:
        state = _with_new_ca(state, certificate_to_der(new_ca(state.cluster.id, ca_key, utc(now / 1000))))
    cluster = state.cluster
    ca = certificate_from_der(cluster.ca)
    identity = new_identity(settings, cluster.id, environment_id, (ca, ca_key), now / 1000, rng)
    seeds = tuple((host.address, host.peer_port) for host in state.hosts.values() if host.node in kept)
    identity = replace(identity, gossip_key=backup.gossip_key, seeds=seeds[:MAX_SEEDS])
    lost = {host.node for host in state.hosts.values() if host.removed is None and host.node not in kept}
    state = _with_founder(state, identity, settings, at)
    state = _with_keys(state, identity, {**backup.keys, CA: key_to_pem(ca_key)}, at, rng)
    state = recovered_state(state, identity.node, next_generation(backup.header.index, now, rng), lost, now, rng)
    host = host_of_node(state, identity.node)
    assert host is not None
    state = _applied(state, UpdateHost(id=host.id, name=settings.name), at)
    return RestoredCluster(identity, state, first_snapshot(state, backup.term), backup.etcd)


def _paused(state: State, kept: Collection[NodeId], at: int) -> State:
    """Pause the cluster and abort operations in progress: repeating them would overwrite or delete newer data."""
    given_up = tuple(
        GivenUpHost(node=host.node, name=host.name, address=host.address, peer_port=host.peer_port)
        for host in state.hosts.values()
        if host.removed is None and host.address and host.node not in kept
    )
    cluster = replace(state.cluster, upgrade=None, restore=Restore(at=at, is_paused=True, given_up=given_up))
    ended = {
        id_: replace(row, finished=at, has_failed=True, message="its end is not in the restored state")
        for id_, row in state.volume_tasks.items()
        if row.finished is None
    }
    hosts = {id_: replace(host, volume_moves=(), holds=()) for id_, host in state.hosts.items()}
    return replace(state, cluster=cluster, hosts=hosts, volume_tasks=state.volume_tasks | ended)


def _with_new_ca(state: State, ca: bytes) -> State:
    """Replace the CA, and deactivate the join tokens, since they name the old one."""
    ended = {id_: replace(row, state="inactive") for id_, row in state.tokens.items() if row.state == "active"}
    cluster = replace(state.cluster, ca=ca, ca_rotation=None, former_ca_holders=())
    return replace(state, cluster=cluster, sealed_ca_keys={}, tokens=state.tokens | ended)


def _with_founder(state: State, identity: Identity, settings: ClusterSettings, at: int) -> State:
    """Admit the new host under a temporary name: its real name may be that of a host that is yet to be given up."""
    admit = replace(admit_founder(identity, settings), name=f"h{identity.node}", ca_step=state.cluster.ca_step)
    return _applied(state, admit, at)


def _with_keys(state: State, identity: Identity, keys: dict[str, bytes], at: int, rng: Random) -> State:
    """Seal all keys to the new host. Other environments then replace theirs, as after any copy for an outside host."""
    own = public_of(identity.seal_private)
    sealed = seal_ca_key(keys[CA], own, rng)
    state = _applied(state, SealCaKey(node=identity.node, sealed=sealed, ca_step=state.cluster.ca_step), at)
    for key in list(state.environment_keys.values()):
        if str(key.id) in keys:
            copies = {own.hex(): seal_key_to(own, keys[str(key.id)], rng)}
            state = _applied(state, ShareEnvironmentKey(id=key.id, copies=copies), at)
    return state


def _applied(state: State, command: SingleCommand, at: int) -> State:
    applied = apply(state, command, at=at)
    if isinstance(applied.result, Refused):
        raise BackupError(applied.result.message.replace("join with", "use"))
    return applied.state
