"""Migrates volumes between hosts: sends this host's outgoing moves one at a time, and receives incoming ones.

A move copies the data in several passes, and stops the containers before the last pass. It is never resumed: the source
host reports it as failed after any error, or after a restart of its daemon. Only the source reports `done`, so until
then it may restart its containers without coordination. The steps are in node.state.tables.volume_moves.

A pass is made by rsync, or between two pools by a snapshot. A *failover* has no pass: its target uses its standby copy.
"""

import logging
from collections.abc import Callable, Iterable
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from dataclasses import dataclass, field
from functools import partial
from math import inf
from typing import Any, Protocol

import trio

from node.capabilities.images.builds import Fetch, name_of, pull_image
from node.capabilities.images.puller import PullerReplica
from node.capabilities.volumes.backups.restoring import kept_name
from node.capabilities.volumes.contents import check_data
from node.capabilities.volumes.standbys.transfer import SnapshotTransfers
from node.commands import ReleaseVolumes, ReportVolumeMove
from node.model import UNRESOLVED, Container, Hold, Host, RefusedError, VolumeMove, host_of_node
from node.parts import Part
from node.peers.stream_ends import StreamClosed, StreamEnd
from node.peers.stream_messages import Ended, ExecOutput, Input, ReceiveVolumes, StreamRequest
from node.peers.streams import StreamFailed
from node.plan.host.agent_steps import Pull
from node.plan.host.logins import pull_login
from node.plan.host.missing_data import required_on_host
from node.plan.leader.placement.arrival import check_arrival
from node.ports import OUT, Engine, EngineError
from node.replica_ports import Unavailable
from node.runtime.error_groups import first_error
from node.runtime.slices import in_slices
from node.runtime.wakeup import Wakeup
from node.state.tables.volume_moves import MAX_ERROR, open_moves
from node.state.volumes.migration_groups import MigrationGroup, migration_groups_on, replaced_units
from node.volume_ports import CopyPass, VolumeCopier
from protocol.ids import NodeId

MAX_PASSES = 5
"""Most pre-copy passes, which are made while the containers still run."""
SHORT_PASS = 5.0
"""Pre-copying ends after a pass shorter than this many seconds: little is left for the final pass."""
PROGRESS_EVERY = 5.0
RETRY_AFTER = 1.0
POLL_INTERVAL = 0.05

log = logging.getLogger("corral.volumes")


class MoverAgent(Protocol):
    """What a move needs from the agent, the reconciler that starts and stops this host's containers."""

    at_rest: frozenset[str]
    """The uuids of the moves whose containers the agent has stopped."""
    given_up: set[str]
    """The uuids of the moves that this host has abandoned, so that the agent may start their containers again."""
    wakeup: Wakeup


@dataclass(slots=True, eq=False)
class VolumeMover:
    """Sends and receives the volume moves of this host."""

    me: NodeId
    replica: PullerReplica
    engine: Engine
    agent: MoverAgent
    open_stream: Callable[[int, StreamRequest], AbstractAsyncContextManager[StreamEnd]]
    """Opens a stream to the host with the given id."""
    transfers: SnapshotTransfers
    seal_private: bytes = b""
    """This host's private key, needed to decrypt registry logins when pulling the images of arriving containers."""
    fetch: Fetch | None = None
    """Fetches an image from another host of the cluster."""
    _wakeup: Wakeup = field(default_factory=Wakeup)
    _working: dict[str, trio.CancelScope] = field(default_factory=dict)
    """What this host sends or receives now, by the uuid of the move."""
    _sent: int = 0

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("volume mover", self.run, wakes_on=("hosts",), wake=self._wakeup.set)

    @property
    def _copier(self) -> VolumeCopier:
        return self.engine.copier()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Start and cancel moves as the cluster state demands, and clean up after ended moves, until cancelled."""
        async with trio.open_nursery() as nursery:
            task_status.started()
            while True:
                wait = inf
                try:
                    await self._reconcile(nursery)
                except (EngineError, Unavailable, RefusedError) as error:
                    log.debug("what a move has left is not deleted yet: %s", error)
                    wait = RETRY_AFTER
                await self._wakeup.wait(at_most=wait)

    async def remove_all(self) -> None:
        """Remove the helper containers of all moves, because this host leaves the cluster; raises EngineError.

        A host that was replaced never learns that its move has ended, and Docker would keep the volumes in use.
        """
        await self._copier.tidy(besides=())

    async def _reconcile(self, nursery: trio.Nursery) -> None:
        host = host_of_node(self.replica.state, self.me)
        targets = (move.target_id for each in self.replica.state.hosts.values() for move in each.volume_moves)
        if host is None or not (host.volume_moves or host.holds or host.id in targets):
            return
        moves = open_moves(self.replica.state.hosts)
        self.agent.given_up &= moves.keys()
        for uuid in self._working.keys() - moves.keys():
            self._working[uuid].cancel()
        own = [each for each in host.volume_moves if each.is_open and not each.failover_from]
        if own and self._working.keys().isdisjoint(each.uuid for each in host.volume_moves):
            self._working[own[0].uuid] = trio.CancelScope()
            nursery.start_soon(self._move, host, own[0])
        for hold in host.holds:
            if hold.owner not in moves and hold.owner not in self._working:
                await self._discard(hold)
        for uuid, (_, move) in moves.items():
            if move.failover_from and move.target_id == host.id and uuid not in self._working:
                self._working[uuid] = trio.CancelScope()
                nursery.start_soon(self._fail_over, move)
        hosts = self.replica.state.hosts
        await self._copier.tidy([*open_moves(hosts), *self._working, *(each.owner for each in hosts[host.id].holds)])

    async def _discard(self, hold: Hold) -> None:
        await self._copier.discard(hold.owner, hold.volumes)
        await self.replica.submit(ReleaseVolumes(node=self.me, uuid=hold.owner))

    async def _move(self, host: Host, move: VolumeMove) -> None:
        """Return once the move is over."""
        try:
            with self._working[move.uuid]:
                error = "the daemon of its host has restarted"
                if move.step == "waiting" and move.uuid not in self.agent.given_up:
                    error = await self._try(host, move)
                if error:
                    log.warning("the move of %s has failed: %s", ", ".join(move.volumes), error)
                    with suppress(RefusedError):
                        await self._report_with_retry(move, "failed", error[:MAX_ERROR])
                await trio.sleep_forever()
        finally:
            del self._working[move.uuid]
            self._wakeup.set()

    async def _fail_over(self, move: VolumeMove) -> None:
        """Create the volumes from this host's copy; return once the failover is over."""
        try:
            with self._working[move.uuid]:
                with suppress(RefusedError):
                    await self._report_with_retry(move, "progress")  # A state that is behind may show one that is over.
                    try:
                        await self._promote(move, move.failover_from)
                        await self._report_with_retry(move, "done")
                    except (EngineError, RefusedError) as error:
                        await self._report_with_retry(move, "failed", str(error)[:MAX_ERROR])
                await trio.sleep_forever()
        finally:
            del self._working[move.uuid]
            self._wakeup.set()

    async def _promote(self, move: VolumeMove, snapshot: int) -> None:
        """Create a move's volumes from a snapshot. A state from a backup may name one that newer ones have replaced."""
        pool, stack = self.transfers.own_pool(), self.replica.state.stacks[move.stack_id].uuid
        found = [each for each in await pool.list_snapshots(stack) if each >= snapshot]
        if not found:
            raise EngineError("failed", "its pool does not have the copy: mount the pool's disk")
        kept = {name: kept_name(name, move.uuid) for name in move.volumes}
        with trio.CancelScope(shield=True):  # What a canceled move has made is discarded only afterwards.
            await pool.promote(stack, min(found), move.uuid, kept, overwrites=move.overwrites)

    async def _try(self, host: Host, move: VolumeMove) -> str:
        """Return why the move has failed, or "" if it is done."""
        self._sent, why, may_give_up = 0, "", False
        try:
            await self._report_with_retry(move, "copying")
            may_give_up = True
            await self._copy(host, move)
            may_give_up = False
            await self._report_with_retry(move, "done")
        except* (EngineError, OSError) as errors:
            why = f"{host.name}: {first_error(errors)}"
        except* (RefusedError, StreamFailed, Unavailable) as errors:
            why = str(first_error(errors))
        except* StreamClosed:
            why = "the connection to the target has broken"
        finally:
            if may_give_up:
                self.agent.given_up.add(move.uuid)
                self.agent.wakeup.set()
        return why

    async def _copy(self, host: Host, move: VolumeMove) -> None:
        """Return once the containers are stopped, and the target has all their data on its disk."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._report_progress, move)
            await self._check(host.id, move)
            await check_data(self.engine, required_on_host(self.replica.state, host.id, move.volumes))
            before = inf
            for _ in range(MAX_PASSES):
                began = trio.current_time()
                await self._send(move, is_last=False)
                if not SHORT_PASS < (took := trio.current_time() - began) < 0.8 * before:
                    break
                before = took
            await self._check(host.id, move)
            await self._report(move, "stopping")
            while move.uuid not in self.agent.at_rest:
                await trio.sleep(POLL_INTERVAL)
            await self._send(move, is_last=True)
            nursery.cancel_scope.cancel()
        # With this entry the disk learns that the hold is committed: after a power loss, it starts nothing.
        await self._report(move, "progress")
        await self._check(host.id, move)

    def _migration_group(self, source: Host, move: VolumeMove) -> MigrationGroup:
        found = (each for each in migration_groups_on(self.replica.state, source) if each.volumes == move.volumes)
        if (group := next(found, None)) is None:
            raise RefusedError("Conflict", "its containers have other volumes by now: ask for the move again")
        return group

    async def _check(self, host_id: int, move: VolumeMove) -> None:
        state = self.replica.state
        source, target = state.hosts[host_id], state.hosts.get(move.target_id)
        if target is None:
            raise RefusedError("Conflict", "the target was removed")
        await in_slices(check_arrival(state, source, target, self._migration_group(source, move)))

    async def _report(self, move: VolumeMove, step: Any, error: str = "") -> None:
        await self.replica.submit(
            ReportVolumeMove(node=self.me, uuid=move.uuid, step=step, sent_bytes=self._sent, error=error)
        )

    async def _report_with_retry(self, move: VolumeMove, step: str, error: str = "") -> None:
        """Report until there is an answer; RefusedError also if an earlier attempt has arrived after all."""
        while True:
            with suppress(Unavailable):
                return await self._report(move, step, error)
            await trio.sleep(RETRY_AFTER)

    async def _report_progress(self, move: VolumeMove) -> None:
        """Report progress periodically.

        Raises:
            Unavailable: there was no leader for too long while containers are stopped.
        """
        while True:
            await trio.sleep(PROGRESS_EVERY)
            with nullcontext() if move.uuid in self.agent.at_rest else suppress(Unavailable):
                await self._report(move, "progress")

    async def _send(self, move: VolumeMove, *, is_last: bool) -> None:
        """Make one pass; after the last one both ends must have the same digest of their files' names and modes."""
        if move.stack_id:
            await self._send_snapshot(move, is_last=is_last)
            return
        name, theirs = self.replica.state.hosts[move.target_id].name, b""

        async def receive() -> bytes:
            nonlocal theirs
            while isinstance(message := await stream.receive(), ExecOutput):
                theirs = message.data
            if isinstance(message, Input):
                return message.data
            if not isinstance(message, Ended):
                raise StreamClosed
            if message.error:
                raise StreamFailed(f"{name}: {message.error}")
            return b""

        async def send(data: bytes) -> None:
            self._sent += len(data)
            await stream.send(Input(data))

        async with self.open_stream(move.target_id, ReceiveVolumes(move.uuid, is_last)) as stream:
            ours = await self._copier.copy(CopyPass(move.uuid, move.volumes, True, is_last), receive, send)
        if is_last and ours != theirs:
            raise StreamFailed(f"the copy on {name} has other files, owners or modes than the original")

    async def _send_snapshot(self, move: VolumeMove, *, is_last: bool) -> None:
        """Make one pass with a snapshot; after the last one, the target creates the volumes from it."""

        def count(size: int) -> None:
            self._sent += size

        if other := await self.engine.find_foreign_writer(move.volumes):
            raise EngineError("failed", f"the container {other.container} runs with {other.data}: stop it first")
        target = self.replica.state.hosts[move.target_id]
        snapshot = await self.transfers.refresh(move.stack_id, target, count)
        async with self.open_stream(target.id, ReceiveVolumes(move.uuid, is_last, snapshot)) as stream:
            message = await stream.receive()
        if not isinstance(message, Ended):
            raise StreamClosed
        if message.error:
            raise StreamFailed(f"{target.name}: {message.error}")

    async def receive(self, request: ReceiveVolumes, stream: StreamEnd) -> Ended:
        """Receive one copy pass of a move to this host, pulling missing images first; raises StreamFailed.

        If the move has `overwrites` set, volumes of the same names that it has not created here are deleted first.
        """
        with trio.move_on_after(PROGRESS_EVERY):
            while request.move not in open_moves(self.replica.state.hosts) or request.move in self._working:
                await trio.sleep(POLL_INTERVAL)
        host, found = host_of_node(self.replica.state, self.me), open_moves(self.replica.state.hosts).get(request.move)
        if host is None or found is None or found[1].target_id != host.id or request.move in self._working:
            raise StreamFailed("it expects no such volumes")
        source, move = found
        try:
            with self._working.setdefault(move.uuid, trio.CancelScope()):
                units = replaced_units(self._migration_group(source, move))
                await self.get_images(host, (row for unit in units for row in unit))
                if move.stack_id:
                    if request.is_last:
                        await self._promote(move, request.snapshot)
                    return Ended()
                await self._copier.make_room(move.uuid, move.volumes, overwrites=move.overwrites)
                job = CopyPass(move.uuid, move.volumes, False, request.is_last)
                digest = await self._copier.copy(
                    job, partial(_next_input, stream), lambda data: stream.send(Input(data))
                )
                await stream.send(ExecOutput(OUT, digest))
                return Ended()
        except* (RefusedError, OSError) as errors:
            raise StreamFailed(str(first_error(errors))) from None
        finally:
            del self._working[move.uuid]
            self._wakeup.set()
        raise StreamFailed("the move is over")

    async def get_images(self, host: Host, rows: Iterable[Container]) -> None:
        """Pull the containers' images in advance, so that a pull neither adds downtime nor fails after the switch."""
        rows = list(rows)
        for (image, build), row in {(row.launch.image, row.build or UNRESOLVED): row for row in rows}.items():
            name = image if build == UNRESOLVED else await name_of(self.engine, image, build, self.fetch)
            if not await self.engine.has_image(name):
                login, platform = pull_login(self.replica.state, row, host), row.launch.platform
                step = Pull(key=row.uuid, image=name, platform=platform, login=login, build=build, why="it moves here")
                await pull_image(self.engine, step, self.seal_private, self.fetch)
        for image in sorted({image for row in rows for image in row.launch.content_images}):
            if self.fetch is not None and not await self.engine.has_image(image):
                await self.fetch(image)


async def _next_input(stream: StreamEnd) -> bytes:
    if isinstance(message := await stream.receive(), Input):
        return message.data
    raise StreamClosed
