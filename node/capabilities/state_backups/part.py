"""Makes backups of the cluster state, on request and on a schedule, and supplies keys for other hosts' backups.

A backup is taken from one immutable value of the local state, so it is consistent and needs no leader. Its recipient is
the public key to which it is encrypted. The hosts that hold the CA key and the keys for secrets seal (encrypt) them to
that recipient, so the host that makes the backup never sees them.
"""

import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from random import Random

import msgspec
import trio

from node.auth.ring import ring_of
from node.capabilities.state_backups.file import (
    BackupContents,
    BackupError,
    BackupHeader,
    encode_backup,
    read_recipient,
    recipient_of_passphrase,
)
from node.capabilities.state_backups.keys import HeldKey, KeyRequest, held_keys, reseal_for_recipient
from node.capabilities.state_backups.plan import (
    TURN_MS,
    StateSchedule,
    backup_turn,
    file_name,
    read_schedule,
    surplus_files,
)
from node.capabilities.volumes.backups.restic import RepositoryLockedError, Restic, ResticError, open_repository
from node.commands import RecordBackup
from node.config import FEATURE_LEVEL, VERSION, Folders
from node.installation.container import on_host
from node.membership.local_identity import LocalIdentity
from node.model import Host, RefusedError, State
from node.parts import Part
from node.peers.rpc import (
    BYTES,
    PeerCaller,
    PeerClient,
    Rpc,
    RpcError,
    msgpack_codec,
)
from node.ports import Offload
from node.replica_ports import Replica, Unavailable
from node.runtime.logs import describe_error
from node.runtime.wakeup import Wakeup
from node.state.codec import encode_state
from node.store.files import write_private
from protocol.messages import Kind
lazy from node.capabilities.orchestrators.kubernetes.snapshots import gather_snapshots

REPLY_TIMEOUT = 3.0
GATHER_TIMEOUT = 20.0
"""Seconds allowed for collecting all private keys from other hosts."""
KEYS_AT_ONCE = 8
"""Number of keys that are requested concurrently."""
RECORD_TIMEOUT = 3.0
CHECK_EVERY = 60.0
"""Most seconds between two checks of the schedule."""
RESTIC_TIMEOUT = 900.0

log = logging.getLogger("corral.backups")


BACKUP_KEY = Rpc(Kind.BACKUP_KEY, msgpack_codec(KeyRequest), BYTES, timeout=REPLY_TIMEOUT)
"""Returns a key sealed to the recipient of a backup, or no bytes if the host cannot open its copy."""


@dataclass(slots=True, eq=False)
class StateBackups:
    """Creates backups of the cluster state, and supplies this host's keys to the backups of other hosts."""

    identity: LocalIdentity
    replica: Replica
    link: PeerClient
    now_ms: Callable[[], int]
    rng: Random
    offload: Offload
    ask_keeper: Callable[[Host, bytes], Awaitable[bytes]]
    """Sends a request to a host's Kubernetes reconciler and returns the response; used for etcd snapshots."""
    folders: Folders
    """Corral's own folders, in which restic must not store or restore anything."""
    wakeup: Wakeup = field(default_factory=Wakeup)
    _making: trio.Lock = field(default_factory=trio.Lock)
    """Serializes backups, since each holds several copies of the state in memory."""

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        handlers = BACKUP_KEY.serve(self._handle_key_request)
        return Part("state backups", self.run, wakes_on=("cluster",), wake=self.wakeup.set, handlers=handlers)

    async def make(self, recipient: str, passphrase: str = "") -> tuple[BackupHeader, bytes]:
        """Create a backup, and return its header and the bytes of its file.

        A non-empty `passphrase` is used instead of `recipient`. Keys and snapshots that cannot be obtained are listed
        in the header. Raises BackupError if the recipient is invalid or the passphrase too short.
        """
        async with self._making:
            if passphrase:
                recipient = (await self.offload(recipient_of_passphrase, passphrase, self.rng)).text
            public = read_recipient(recipient).public
            state, index, me = self.replica.stored_state, self.replica.applied_index, self.identity.current
            term, created = self.replica.consensus.term, self.now_ms()
            wanted, keys = await self.offload(held_keys, state), dict[str, bytes]()
            with trio.move_on_after(GATHER_TIMEOUT):
                async with trio.open_nursery() as nursery:
                    for first in range(KEYS_AT_ONCE):
                        nursery.start_soon(self._gather, wanted[first::KEYS_AT_ONCE], public, keys)
            snapshots, lacks = await self._snapshots(state)
            header = BackupHeader(
                cluster=state.cluster.id,
                created=created,
                index=index,
                feature_level=FEATURE_LEVEL,
                version=VERSION,
                host=me.name,
                recipient=recipient.strip(),
                missing=tuple(each.described for each in wanted if each.name not in keys),
                missing_snapshots=lacks,
            )
            gossip_key = ring_of(me, state.cluster.key_rotation).newest
            contents = partial(BackupContents, term=term, gossip_key=gossip_key, keys=keys, snapshots=snapshots)
            data = await self.offload(lambda: encode_backup(header, contents(state=encode_state(state)), self.rng))
        return header, data

    async def _snapshots(self, state: State) -> tuple[dict[str, tuple[str, bytes]], tuple[str, ...]]:
        if not state.control_planes:
            return {}, ()
        return await gather_snapshots(state, self.ask_keeper)

    async def _gather(self, wanted: Sequence[HeldKey], public: bytes, keys: dict[str, bytes]) -> None:
        silent: set[int] = set()
        for key in wanted:
            for host, copy in key.copies:
                if host.id in silent:
                    continue
                try:
                    if box := await BACKUP_KEY.call(self.link, host.node, KeyRequest(key.name, copy, public)):
                        keys[key.name] = box
                        break
                except RpcError:
                    silent.add(host.id)

    async def _handle_key_request(self, caller: PeerCaller, request: KeyRequest) -> bytes:
        await trio.lowlevel.checkpoint()
        if caller.node != self.identity.current.node:
            log.info("%s asks for the key %a, for a backup", caller.host(self.replica.state).name, request.name[:40])
        return reseal_for_recipient(request, self.identity.current.seal_private, self.rng)

    async def record(self, place: str, size_bytes: int, problem: str) -> None:
        """Record a backup in the cluster state if there is a leader; the backup is valid either way.

        `place` says where the backup went. `problem` says why it failed or is incomplete, and is empty on success.
        """
        command = RecordBackup(node=self.identity.current.node, place=place, size_bytes=size_bytes, problem=problem)
        if self.replica.stale_since is None:
            with suppress(RefusedError, Unavailable):
                await self.replica.submit(command, timeout=RECORD_TIMEOUT)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Follow the schedule until cancelled."""
        task_status.started()
        due_since: float | None = None
        while True:
            state, now = self.replica.state, trio.current_time()
            schedule = read_schedule(state.settings) if self.replica.stale_since is None else None
            turn = None if schedule is None else backup_turn(state, schedule, self.identity.current.node, self.now_ms())
            due_since = None if turn is None else now if due_since is None else due_since
            if schedule and turn is not None and due_since is not None and now >= due_since + turn * TURN_MS / 1000:
                await self._make_scheduled(state, schedule)
                await trio.sleep(CHECK_EVERY / 2)  # It is still due if the cluster has not heard of it.
                due_since = None
            await self.wakeup.wait(at_most=CHECK_EVERY)

    async def _make_scheduled(self, state: State, schedule: StateSchedule) -> None:
        try:
            header, data = await self.make(schedule.recipient)
            name = file_name(header.cluster, header.created, "incomplete" if header.problem else "")
            if schedule.environment_id is None:
                await self.offload(_store_in_folder, schedule, header.cluster, name, data)
            else:
                restic = await open_repository(
                    state, schedule.environment_id, self.identity.current.seal_private, self.folders
                )
                await _store_in_repository(restic, schedule, header, name, data)
            size_bytes, problem = len(data), header.problem
        except (BackupError, ResticError, OSError, msgspec.MsgspecError) as error:
            size_bytes, problem = 0, f"it has failed: {describe_error(error)}"
        log.log(logging.WARNING if problem else logging.INFO, "backup to %s: %s", schedule.to, problem or "done")
        await self.record(schedule.to, size_bytes, problem)


def _store_in_folder(schedule: StateSchedule, cluster_id: str, name: str, data: bytes) -> None:
    """Write a backup and delete surplus ones. The folder is never created: its file system may not be mounted."""
    folder: Path = on_host(schedule.to)
    try:
        write_private(folder / name, data)
    except FileNotFoundError:
        raise BackupError(f"the folder {schedule.to} does not exist: create or mount it on all hosts") from None
    finally:
        (folder / f".{name}.new").unlink(missing_ok=True)
    for old in surplus_files((each.name for each in folder.iterdir()), cluster_id, schedule.keep, name):
        (folder / old).unlink(missing_ok=True)


class _StateSnapshot(msgspec.Struct, frozen=True):
    """As restic lists it."""

    id: str
    tags: tuple[str, ...] = ()


async def _store_in_repository(
    restic: Restic, schedule: StateSchedule, header: BackupHeader, name: str, data: bytes
) -> None:
    """Store a backup with restic and prune surplus ones.

    The file's name is a tag, so that `restic dump --tag corral-state latest` needs no name but `state.backup`.
    """
    run, tag = partial(restic.run, timeout=RESTIC_TIMEOUT), "corral-incomplete" if header.problem else "corral-state"
    await run("backup", "--quiet", "--stdin", "--stdin-filename=state.backup", f"--tag={tag},{name}", stdin=data)
    printed = await run("snapshots", "--json", "--tag=corral-state", "--tag=corral-incomplete")
    ids = {tag: each.id for each in msgspec.json.decode(printed, type=list[_StateSnapshot]) for tag in each.tags}
    if surplus := surplus_files(ids, header.cluster, schedule.keep, name):
        try:
            await run("forget", "--quiet", "--prune", "--", *(ids[each] for each in surplus), waits_for_lock=False)
        except RepositoryLockedError:  # The backup is stored, and the next one prunes.
            await restic.remove_stale_locks()
