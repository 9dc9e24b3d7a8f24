"""The world of the scene `volumes`: that of `services`, with disks, late plans and searches, and hosts that move data.

The disks are the engines' own volumes and folders. They know nothing of the rows.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import cast

import msgspec

from node import commands as c
from node.capabilities.volumes.contents import watched_volumes
from node.capabilities.volumes.plan.search import search_commands, wanted_names
from node.model import Done, Result, VolumeMove
from node.plan.leader.rounds import ClusterView, Planner
from node.ports import EngineVolume
from node.state.apply import FAULTY, apply
from node.state.plans import plan_number
from node.state.tables.volume_moves import open_moves
from node.steps import finish
from tests.fakes.invariants import check_invariants
from tests.fakes.states import node_id
from tests.sim.estimates import check_estimate
from tests.sim.services_world import AWAY, TICK_MS, Machine, TroubledEngine, World
from tests.sim.volumes_check import Mount, Search, VolumeRules, mounts_of

NAMES = ("one", "two", "three", "/srv/a", "/srv/a/inner", "/srv/b")
"""The named volumes and folders. All folders are on a disk of their own."""
ANONYMOUS = "/anonymous"
IDLE = "IDLE"
"""A container with this variable writes nothing."""
DELAYS = (0, 0, 0, 0, 1, 4)
"""Ticks that a plan or the result of a search takes to reach the log."""


@dataclass(frozen=True)
class _Unmounted:
    folders: dict[str, bool]
    inodes: dict[str, int]


class Disk(TroubledEngine):
    """An engine whose folders can be unmounted, and which tells of each start."""

    on_start: Callable[[str], None]
    unmounted: _Unmounted | None = None

    def has_data(self, name: str) -> bool:
        return bool(self.volumes.get(name) or self.folders.get(name))

    def write(self, name: str) -> list[str]:
        """Put a file there; return the names that have it, which includes the folders above."""
        if not name.startswith("/"):
            self.named_volumes.setdefault(name, EngineVolume(name, is_own=False, size_bytes=0))
            self.volumes.setdefault(name, set()).add("file")
            return [name]
        names = [each for each in NAMES if f"{name}/".startswith(f"{each}/")]
        self.folders |= dict.fromkeys(names, True)
        return names

    def empty(self, name: str) -> None:
        self.folders.pop(name, None)
        self.volumes.get(name, set()).clear()

    def unmount(self, *, leaves_mount_points: bool) -> None:
        inodes = {name: self.inodes.pop(name) for name in self.folders if name in self.inodes}
        self.unmounted = _Unmounted(self.folders, inodes)
        self.folders = dict.fromkeys(self.folders if leaves_mount_points else (), False)

    def remount(self) -> None:
        if self.unmounted is not None:
            self.inodes = {name: inode for name, inode in self.inodes.items() if name not in self.folders}
            self.inodes |= self.unmounted.inodes
            self.folders, self.unmounted = self.unmounted.folders, None

    def copies(self) -> dict[str, EngineVolume]:
        own = {name for name, each in self.named_volumes.items() if each.is_own}
        names = (*self.named_volumes, *self.folders)
        return {name: EngineVolume(name, name in own, None if self.has_data(name) else 0) for name in names}

    def mounts(self, external_id: str) -> list[Mount]:
        """Return all that a container has mounted: also its anonymous volumes, and what it has from others."""
        held = self._find(external_id)
        inherited = (each for other in held.spec.volumes_from if other in self._held for each in self.mounts(other))
        return [*mounts_of(held.spec.launch), *(Mount(name, True) for name in held.mounts.values()), *inherited]

    def running(self) -> Iterator[tuple[str, str]]:
        """Yield the uuid and the engine's id of each container that runs."""
        return ((one.uuid, one.external_id) for one in self.held() if one.status == "running")

    async def start(self, external_id: str) -> None:
        await super().start(external_id)
        self.on_start(external_id)


def disk_of(machine: Machine) -> Disk:
    return cast(Disk, machine.engine)


class VolumeWorld(World):
    """Each change of the state, and each start of a container, is shown to `rules`."""

    def __init__(self, rng: Random, show: Callable[[str], None]) -> None:
        super().__init__(rng, show)
        self.disks = {each: Disk(lambda: self.now) for each in self.state.hosts}
        self.machines = [Machine(each, disk, self.state) for each, disk in self.disks.items()]
        self.rules = VolumeRules(self.disks)
        for host_id, disk in self.disks.items():
            disk.on_start = partial(self._started, host_id)
        self._late: list[tuple[int, str, Callable[[], object]]] = []
        """When something reaches the log, who has sent it, and what applies it."""

    def submit(self, command: c.AnyCommand, *, is_consent: bool = False) -> Result:
        before, applied = self.state, apply(self.state, command, at=self.now)
        assert FAULTY not in applied.results, f"a handler fails in {command}"
        self.state = applied.state
        check_estimate(command, before, self.state)
        parts = command.commands if isinstance(command, c.Batch) else (command,)
        for part, result in zip(parts, applied.results, strict=False):
            self.note(_brief(part), "" if isinstance(result, Done) else result)
        self.rules.applied(command, applied.result, before, self.state, is_consent=is_consent)
        return applied.result

    def ask(self, command: c.SingleCommand) -> bool:
        return isinstance(self.submit(command), Done)

    def change_leader(self) -> None:
        """The new leader does not wait for what the old one has proposed, which may still arrive."""
        self._planner = Planner()
        self._late = [(due, "deposed", work) for due, _, work in self._late if self.rng.random() < 0.5]

    async def tick(self) -> None:
        before = self.state
        self.now += TICK_MS
        for machine in self.machines:
            if self.now >= machine.trouble_until:
                machine.engine.trouble = ""
        self._search()
        self._lead()
        due, self._late = ([each for each in self._late if (each[0] <= self.now) == now] for now in (True, False))
        for _, _, work in due:
            work()
        for machine in (each for each in self.machines if each.trouble != "without power"):
            self._write(machine)
            await self._work(machine)
            if machine.trouble not in AWAY and self.rng.random() < 0.5:
                await self._report_contents(machine)
        self._carry_moves()
        if self.state is not before:
            check_invariants(self.state)

    def _send(self, sender: str, work: Callable[[], object]) -> None:
        """The log keeps the order of proposals, also of those that a deposed leader has left."""
        due = max([self.now + self.rng.choice(DELAYS) * TICK_MS, *(each[0] for each in self._late)])
        self._late.append((due, sender, work))

    def _is_waiting(self, sender: str) -> bool:
        return any(each[1] == sender for each in self._late)

    def _search(self) -> None:
        for environment_id, names in ({} if self._is_waiting("search") else finish(wanted_names(self.state))).items():
            heard = [each.id for each in self.machines if each.trouble not in AWAY and self.state.hosts[each.id].up]
            replies = {each: self.disks[each].copies() for each in heard}
            commands = list(search_commands(self.state, environment_id, names, replies))
            found = {name: self.rules.look(self.state, name, heard) for name in names}
            self._send("search", partial(self._record, commands, found))

    def _record(self, commands: list[c.RecordVolumeSearch], found: dict[str, Search]) -> None:
        self.rules.searches |= found
        for command in commands:
            self.submit(command)

    def _lead(self) -> bool:
        if not self._is_waiting("plan"):
            away = (each for each in self.machines if each.trouble in AWAY)
            dead_for = {node_id(each.id): (self.now - each.trouble_from) / 1000 for each in away}
            planned = self._planner.round(self.state, ClusterView(dead_for, frozenset(dead_for)), self.now, self.rng)
            assert not planned.failures, planned.failures
            if planned.commands:
                batch = c.Batch(commands=planned.commands, plan=plan_number(self.state))
                self._send("plan", partial(self.submit, batch))
        return True

    def _started(self, host_id: int, external_id: str) -> None:
        disk = self.disks[host_id]
        running = {uuid: disk.mounts(each) for uuid, each in disk.running()}
        self.rules.started(host_id, next(uuid for uuid, each in disk.running() if each == external_id), running)

    def _write(self, machine: Machine) -> None:
        disk = disk_of(machine)
        for uuid, external_id in disk.running():
            if IDLE not in self.rules.containers[uuid].launch.environment and self.rng.random() < 0.4:
                for mount in (each for each in disk.mounts(external_id) if each.writes):
                    self.rules.wrote(machine.id, disk.write(mount.name) if mount.name in NAMES else [mount.name])
                disk.touch(external_id, f"{ANONYMOUS}/file")

    async def _report_contents(self, machine: Machine) -> None:
        """Do what `ContentWatch` does in one round."""
        inodes = {}
        for row in watched_volumes(self.state, node_id(machine.id)):
            found = await machine.engine.inspect_data(row.name)
            if (inode := found.inode if found and found.is_written else 0) or row.content == "unknown":
                inodes[row.id] = inode
        if inodes:
            self.submit(c.ReportVolumes(node=node_id(machine.id), inodes=inodes))
            machine.state = self.state

    def _carry_moves(self) -> None:
        """Take each move one step on, as the movers of its hosts would. The scene `moves` has the real ones."""
        reachable = {each.id for each in self.machines if each.trouble not in AWAY}
        for source, move in open_moves(self.state.hosts).values():
            if source.id in reachable:
                self._carry(source.id, move, is_reachable=move.target_id in reachable)
        under_way = open_moves(self.state.hosts)
        for host in (self.state.hosts[each] for each in sorted(reachable)):
            for hold in (each for each in host.holds if each.owner not in under_way):
                self.submit(c.ReleaseVolumes(node=host.node, uuid=hold.owner))

    def _carry(self, source_id: int, move: VolumeMove, *, is_reachable: bool) -> None:
        report = partial(c.ReportVolumeMove, node=node_id(source_id), uuid=move.uuid)
        source, target = self.disks[source_id], self.disks[move.target_id]
        if not is_reachable or source.unmounted or target.unmounted or self.rules.lacks(source_id, move.volumes):
            self.submit(report(step="failed"))
        elif move.step != "stopping":
            if not self.ask(report(step="copying" if move.step == "waiting" else "stopping")):
                self.submit(report(step="failed"))
        elif not any(each.name in move.volumes for _, one in source.running() for each in source.mounts(one)):
            if not self.ask(report(step="done")):
                self.submit(report(step="failed"))
                return
            for name in move.volumes:
                if source.has_data(name):
                    self.rules.wrote(move.target_id, target.write(name))
                else:
                    target.empty(name)


def _brief(command: c.AnyCommand) -> str:
    """Return a command without its empty fields."""
    return repr(_filled(msgspec.to_builtins(command)))


def _filled(value: object) -> object:
    if isinstance(value, dict):
        return {name: _filled(each) for name, each in value.items() if each or isinstance(name, int)}
    return [_filled(each) for each in value] if isinstance(value, list | tuple) else value
