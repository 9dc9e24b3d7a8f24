"""Takes the snapshots of stacks, and passes them from one host's pool to another's over a stream.

The sender offers the snapshots that it has, and the receiver names the newest one that it has too. Only the changes
since that *parent* travel. The receiver itself reports the copy, once that is whole and on its disk.
"""

from collections import defaultdict
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field

import trio

from node.capabilities.volumes.contents import check_data
from node.capabilities.volumes.plan.standbys import snapshots_to_keep
from node.commands import ReportSnapshot, ReportStandbyCopy
from node.model import Host, PoolSnapshot, RefusedError, host_of_node
from node.peers.stream_ends import StreamClosed, StreamEnd
from node.peers.stream_messages import Ended, Input, InputEnd, ReceiveSnapshot, SnapshotParent, StreamRequest
from node.peers.streams import StreamFailed
from node.plan.host.missing_data import required_on_host
from node.ports import Engine, EngineError
from node.replica_ports import Replica, Unavailable
from node.runtime.error_groups import first_error
from node.state.volumes.standbys import StandbyView, standby_of
from node.volume_ports import Pool
from protocol.ids import NodeId

STALL_TIMEOUT = 600.0
"""Seconds that a receiver waits for data. `btrfs send` may compare large trees for long without finding a change."""
STATE_TIMEOUT = 5.0
"""Seconds that a receiver waits until its state has the snapshot."""
POLL_INTERVAL = 0.02
TRANSFER_ERRORS = (EngineError, OSError, RefusedError, StreamClosed, StreamFailed, Unavailable)


@dataclass(slots=True, eq=False)
class _StackLocks:
    """What this host does with the snapshots of one stack. No snapshot is deleted while a lock is held."""

    taking: trio.Lock = field(default_factory=trio.Lock)
    transfer: trio.Lock = field(default_factory=trio.Lock)
    receiving: trio.CancelScope = field(default_factory=trio.CancelScope)
    misfit: int = 0
    """A parent to which received data did not fit, so that it is not named again."""


@dataclass(slots=True, eq=False)
class SnapshotTransfers:
    """This host's side of all snapshots. The methods raise TRANSFER_ERRORS, also in groups."""

    me: NodeId
    replica: Replica
    engine: Engine
    open_stream: Callable[[int, StreamRequest], AbstractAsyncContextManager[StreamEnd]]
    now_ms: Callable[[], int]
    _locks: defaultdict[str, _StackLocks] = field(default_factory=lambda: defaultdict(_StackLocks))

    def own_pool(self) -> Pool:
        """Return this host's pool."""
        if (host := host_of_node(self.replica.state, self.me)) is None or not host.pool:
            raise EngineError("failed", "it has no pool that works")
        return self.engine.pool(host.pool)

    def _view(self, stack_id: int) -> StandbyView:
        if (view := standby_of(self.replica.state, stack_id)) is None or view.primary is None:
            raise RefusedError("Conflict", "the stack has no standby any more")
        return view

    async def take(self, stack_id: int, release: int = 0) -> int:
        """Take and report a snapshot of a stack whose primary this is, and return its time.

        Missing data is an error, since an empty copy must not replace a good one.
        """
        async with self._locks[self._view(stack_id).stack.uuid].taking:
            view, pool = self._view(stack_id), self.own_pool()
            host_id = view.primary.id if view.primary else 0
            await check_data(self.engine, required_on_host(self.replica.state, host_id, view.names))
            if outside := await pool.find_outside(view.stack.uuid, view.names):
                raise EngineError("failed", f"{outside[0]} is not in the pool")
            snapshot = PoolSnapshot(taken_at=self.now_ms(), volume_ids=view.volume_ids, release=release)
            await pool.take(view.stack.uuid, snapshot.taken_at)
            await self.replica.submit(ReportSnapshot(node=self.me, id=stack_id, snapshot=snapshot))
            return snapshot.taken_at

    async def refresh(
        self, stack_id: int, target: Host | None, on_sent: Callable[[int], None] = lambda size: None
    ) -> int:
        """Take a snapshot, bring it to `target` if there is one, and return its time."""
        stack, pool = self._view(stack_id).stack.uuid, self.own_pool()
        async with self._locks[stack].transfer:
            snapshot = await self.take(stack_id)
            if target is None:
                return snapshot
            parents = tuple(sorted(await pool.list_snapshots(stack)))
            async with self.open_stream(target.id, ReceiveSnapshot(stack_id, snapshot, parents)) as stream:

                async def send(data: bytes) -> None:
                    await stream.send(Input(data))
                    on_sent(len(data))

                async def send_all(parent: int) -> None:
                    await pool.send(stack, snapshot, parent, send)
                    await stream.send(InputEnd())

                async with trio.open_nursery() as nursery:
                    while isinstance(message := await stream.receive(), SnapshotParent):
                        nursery.start_soon(send_all, message.taken_at if message.taken_at in parents else 0)
                    nursery.cancel_scope.cancel()
        if not isinstance(message, Ended):
            raise StreamFailed(f"the connection to {target.name} has broken")
        if message.error:
            raise StreamFailed(f"{target.name}: {message.error}")
        return snapshot

    async def receive(self, request: ReceiveSnapshot, stream: StreamEnd) -> Ended:
        """Receive a snapshot, and report the copy; raises StreamFailed. An earlier transfer of the stack ends."""
        try:
            with trio.move_on_after(STATE_TIMEOUT):
                while not self._is_expected(request):
                    await trio.sleep(POLL_INTERVAL)
            if not self._is_expected(request):
                raise StreamFailed("it expects no such snapshot")
            locks = self._locks[stack := self._view(request.stack).stack.uuid]
            locks.receiving.cancel()
            with trio.CancelScope() as locks.receiving:
                async with locks.transfer:
                    await self._receive(stack, request, stream)
                    return Ended()
        except* (OSError, RefusedError, Unavailable) as errors:
            raise StreamFailed(str(first_error(errors))) from None
        raise StreamFailed("another snapshot has overtaken this one")

    def _is_expected(self, request: ReceiveSnapshot) -> bool:
        view, host = standby_of(self.replica.state, request.stack), host_of_node(self.replica.state, self.me)
        if view is None or host is None or host is view.primary or host.environment_id != view.row.environment_id:
            return False
        return any(each.taken_at == request.taken_at for each in view.snapshots)

    async def _receive(self, stack: str, request: ReceiveSnapshot, stream: StreamEnd) -> None:
        pool, locks, size = self.own_pool(), self._locks[stack], 0

        async def take() -> bytes:
            nonlocal size
            message = None
            with trio.move_on_after(STALL_TIMEOUT):
                message = await stream.receive()
            if isinstance(message, InputEnd):
                return b""
            if not isinstance(message, Input) or not message.data:
                raise StreamClosed
            size += len(message.data)
            return message.data

        common = set(await pool.list_snapshots(stack)).intersection(request.parents)
        if request.taken_at not in common:
            await stream.send(SnapshotParent(parent := max(common - {locks.misfit}, default=0)))
            try:
                await pool.receive(stack, request.taken_at, take)
            except EngineError as error:
                locks.misfit = parent if error.code == "invalid" else locks.misfit
                raise
        report = ReportStandbyCopy(node=self.me, id=request.stack, taken_at=request.taken_at, sent_bytes=size)
        await self.replica.submit(report)

    async def prune(self, stack: str) -> bool:
        """Delete the snapshots of a stack that are not needed; return False if it is being worked on."""
        pool, locks = self.own_pool(), self._locks[stack]
        if locks.taking.locked() or locks.transfer.locked():
            return False
        async with locks.transfer, locks.taking:
            found, state = await pool.list_snapshots(stack), self.replica.state
            host = host_of_node(state, self.me)
            if host is not None and (keep := snapshots_to_keep(state, host, stack, found)) is not None:
                await pool.prune(stack, keep)
        return True
