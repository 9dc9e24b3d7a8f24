"""The volume task that moves volumes into their host's pool."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass

from node.capabilities.volumes.backups.quiescing import Quiescer
from node.capabilities.volumes.backups.restoring import kept_name
from node.capabilities.volumes.contents import check_data
from node.model import State, VolumeTask
from node.plan.host.missing_data import required_on_host
from node.ports import Engine, EngineError
from node.state.volumes.standbys import all_standbys


@dataclass(slots=True, eq=False)
class MoveInRun:
    """One running task of the operation `pool`. It raises EngineError or OSError with messages for users."""

    task: VolumeTask
    state: State
    engine: Engine
    quiescer: Quiescer
    status: str = "copying while the containers run"
    """The message for the task's row."""

    def give_way(self, waiting: VolumeTask) -> None:
        """Do nothing: no step can be left out."""

    async def run(self) -> str:
        """Run the task, and return a summary."""
        host, wanted = self.state.hosts[self.task.host_id], {each.name for each in self.task.volumes}
        views = (each for each in all_standbys(self.state) if each.primary is host and wanted.issubset(each.names))
        if (view := next(views, None)) is None or not host.pool:
            raise EngineError("invalid", "only the volumes of a stack with a standby move into a pool that works")
        await check_data(self.engine, required_on_host(self.state, host.id, wanted))
        pool = self.engine.pool(host.pool)
        kept = {
            name: kept_name(name, self.task.uuid) for name in await pool.find_outside(view.stack.uuid, sorted(wanted))
        }

        @asynccontextmanager
        async def stopped() -> AsyncIterator[None]:
            self.status = "the containers stop, and the rest is copied"
            async with self.quiescer.holding(list(kept), "stopped", "move"):
                yield
                with suppress(EngineError):  # One that has started in the last moment has the old files.
                    await self.quiescer.quiesce("stopped", readers=True)

        if kept:
            await pool.move_in(view.stack.uuid, kept, stopped)
        return "; ".join(f"{name} is in the pool, and its former files are in {old}" for name, old in kept.items())
