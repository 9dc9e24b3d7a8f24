"""The scene of one service on bad days: it is upgraded, taken back, restarted, moved and healed, one act after another.

Each act promises how few containers may serve and how many may run, and how it ends.  That is checked in the engines,
not in the state.  A slot that a fault has hit may cost one container; all others must keep the promise.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import groupby
from random import Random
from typing import Any, Literal

from msgspec.structs import replace

from node import commands as c
from node.capabilities.monitoring.plan.forecast import ForecastInputs, Scenario, forecast
from node.capabilities.redeploys.releases import plan_release
from node.capabilities.redeploys.rollbacks import StackView
from node.model import Container, HealthCheck, LaunchConfig, Service, Sidekick
from node.plan.leader import move_delay
from node.plan.leader.rounds import ClusterView, Planner
from node.ports import EngineVolume
from node.state.host_removal import data_on_host
from node.state.jobs import START_ONCE
from node.state.rules.affinity import GLOBAL_LABEL, pinned_to
from node.state.units import PRIMARY_LAUNCH_CONFIG
from tests.fakes.states import done
from tests.sim.cluster import run_seeded
from tests.sim.consent import with_consent
from tests.sim.services_world import AWAY, HOSTS, IMAGES, MEMORY, START_MS, TROUBLES, WRITTEN_AT_STOP, Machine, World
from tests.sim.state_placement import APART
from tests.sim.state_secrets import MOUNT, type_value

ACTS = 3
PATIENCE = 400
"""Ticks in which anything must come about."""
PER_HOST = {"corral.volumes": "per-host"}
RENAMED_DATA = ("rows:/rows",)
"""The mounts of a service that a release renames."""
STORM_MS = 30_000
"""How long faults begin in an act that has any."""
KINDS: dict[str, dict[str, Any]] = {
    "plain": {},
    "balanced": {"labels": {"corral.rebalance": "yes"}},
    "with a port": {"ports": ("8088:80/tcp",)},
    "kept apart": {"labels": APART},
    "with data": {"data_volumes": ("data:/data",), "labels": {"corral.volumes": "per-host"}},
    "with a folder": {"data_volumes": ("/srv/web:/data",), "labels": {"corral.volumes": "per-host"}},
    "with an anonymous volume": {"data_volumes": ("/data",)},
    "global": {"labels": {GLOBAL_LABEL: "true"}},
}
WRITING = ("with data", "with a folder", "with an anonymous volume")
STAYING = (*WRITING, "global")
"""Kinds whose containers wait for their host."""
_BESIDE = LaunchConfig(
    image_uuid=f"docker:{IMAGES[0]}", network_mode="container", network_launch_config=PRIMARY_LAUNCH_CONFIG
)

Slot = tuple[int | None, int | None]


@dataclass(slots=True)
class Promise:
    """What holds at each moment of an act."""

    fewest: int = 0
    """Slots that serve."""
    most: int = 1000
    """Units that run."""
    kept: list[Container] = field(default_factory=list)
    """Containers that stay on their hosts, with their addresses."""
    overlaps: bool = False
    """Whether two containers of a slot may run on one host."""
    harmed: set[Slot] = field(default_factory=set)


class ServicesStory:
    """One life of a service from one seed."""

    def __init__(self, seed: int, show: Callable[[str], None]) -> None:
        self.seed = seed
        self.rng = Random(f"{seed} services")
        self.world = World(self.rng, show)
        self.kind = self.rng.choice(list(KINDS))
        last_acts = (self._rotate, self._crowd, self._return, self._give_up, self._drain_server, self._run_job)
        self._last_act = last_acts[seed % len(last_acts)]
        """They take turns, so that a few seeds play all of them."""
        self._promise = Promise()
        self._storm_until = 0
        self._act = "start"
        self._data: dict[int | None, tuple[int, str | None]] = {}
        """Slot → the host with its data, and the anonymous volume if it is in one."""
        self._known: dict[str, Container] = {}
        """By uuid, also those that the state has forgotten."""
        self._job_runs: dict[tuple[Slot, str], tuple[str, int]] = {}
        """Slot and image of a job → uuid and start time of its run."""
        self._writers: dict[tuple[int, str], str] = {}
        """Start time and uuid of each run of a container with RENAMED_DATA → the id of its image."""

    @property
    def trace(self) -> str:
        return self.world.trace.hexdigest()

    @property
    def lived(self) -> float:
        return (self.world.now - START_MS) / 1000

    @property
    def service(self) -> Service:
        return self.world.state.services[1]

    @property
    def scale(self) -> int:
        return HOSTS if self.kind == "global" else self.service.scale

    def run(self) -> None:
        run_seeded(self.seed, self._live)

    async def _live(self) -> None:
        self._create()
        await self._rest()
        if self.kind in WRITING:
            await self._write()
        acts = [self._upgrade, self._upgrade, self._take_back, self._take_back, self._fail_to_upgrade, self._restart]
        acts += [self._upgrade_again, self._upgrade_again, self._crash_late, self._migrate]
        acts += [self._finish_stack, self._drain, self._lose_host, self._refuse]
        acts += [self._drain_in_time] * 3 if self.kind in STAYING else []
        acts += [self._remove_all] * 3 if self.kind in WRITING else []
        acts += [self._replace] if self.kind != "global" else []
        acts += [self._sicken] * 2 if self.service.launch.health_check else []
        # Containers that move by themselves would break the promises of later acts.
        chosen = [self._lose_host] if self.kind == "balanced" else [*self.rng.choices(acts, k=ACTS), self._last_act]
        chosen[:0] = [self._upgrade_sidekick] * 2 if self.service.sidekicks and self.kind != "balanced" else []
        chosen += [self._rename] if self.kind in ("plain", "with a port") else []
        chosen += [self._release_without_host, self._exclude_data] if self.kind == "global" else []
        chosen += [self._remove_move_label] if self.kind in ("plain", "kept apart") else []
        chosen += [self._track_migrated_database] if self.kind == "plain" else []
        chosen += [self._resume_per_host] if self.kind == "with a port" else []
        for act in chosen:
            self._act, self.world.kills = act.__name__.strip("_"), self.rng.choice([0.0, 0.3, 1.0])
            self.world.note("==", self._act, "with leaders killed by", self.world.kills)
            await act()
            await self._rest()

    def _create(self) -> None:
        rng = self.rng
        check = HealthCheck(port=80, strategy=rng.choice(["recreate", "recreate", "none"]))
        launch = LaunchConfig(image_uuid=f"docker:{IMAGES[0]}", health_check=rng.choice([None, check]))
        if self._last_act == self._rotate:
            self._set_secret()
            launch = replace(launch, secrets=(MOUNT,))
        create = c.CreateService(
            uuid="web",
            stack_id=1,
            name="web",
            launch=replace(launch, **KINDS[self.kind]),
            sidekicks=(Sidekick(name="logs", launch=_BESIDE),) if rng.random() < 0.25 else (),
            scale=rng.choice([2, 3, 5, 8] if self.kind in ("plain", "balanced") else [2, HOSTS - 1]),
            retain_ip=rng.random() < 0.2,
            start_on_create=True,
        )
        self._ask(create)

    async def _write(self) -> None:
        """Each container writes what no person ever gives up."""
        for row in self._units():
            engine = self.world.machines[(row.host_id or 0) - 1].engine
            engine.touch(row.seen.external_id or "", "/data/row")
            self._data[row.number] = row.host_id or 0, engine.mounts_of(row.seen.external_id or "").get("/data")
        await self._wait(1)

    # Acts.

    async def _upgrade(self) -> None:
        """To the end, perhaps with a pause; until it is finished the old containers are kept."""
        image = self._begin_upgrade()
        await self._wait(self.rng.randint(0, 12))
        if self.rng.random() < 0.4 and self.world.ask(c.CancelUpgrade(id=1)):
            await self._until_state("canceled-upgrade")
            replaced = self._slots_with(image)
            await self._wait(5)
            self._require(self._slots_with(image) - self._promise.harmed <= replaced, "a canceled upgrade goes on")
            self._ask(c.ContinueUpgrade(id=1))
        await self._until_state("upgraded")
        await self._until(lambda: len(self._slots_with(image)) == self.scale, "not all containers are new")
        self._promise.kept = []
        self._ask(c.FinishUpgrade(id=1))
        await self._rest()
        self._require_image(image)

    async def _take_back(self) -> None:
        """At any moment; the same containers run again."""
        before = self.service.launch.image
        image, replaced = self._begin_upgrade(), self.rng.randint(0, self.scale)
        await self._until(lambda: len(self._slots_with(image)) >= replaced, "the upgrade does not go on")
        if self.rng.random() < 0.7:  # The last batch is why it is taken back.
            self.world.cold = {row.uuid for row in self._units() if not row.seen.starts and row.launch.image == image}
        await self._wait(self.rng.randint(0, 15))
        if self.rng.random() < 0.3:
            self._by_hand(self._units()[-1], "stopped")
        if self.rng.random() < 0.3 and self.world.ask(c.CancelUpgrade(id=1)):
            await self._wait(self.rng.randint(0, 5))
        self._ask(c.RollBackUpgrade(id=1))
        await self._rest()
        self._require_image(before)

    async def _upgrade_sidekick(self) -> None:
        """Only the sidekick is replaced: the primaries run on through a cancel, a finish and a rollback."""
        service, rng = self.service, self.rng
        (old,), starts = service.sidekicks, {row.id: row.seen.starts for row in self._units()}
        image = rng.choice([*(each for each in IMAGES if each != old.launch.image), "web:missing"])
        new = replace(old, launch=replace(old.launch, image_uuid=f"docker:{image}"))
        self._begin(self.scale, self.scale, keeps=True)
        start_first = rng.random() < 0.5 and not service.retain_ip and not service.launch.ports
        self._promise.overlaps = start_first and self.kind not in WRITING
        upgrade = c.UpgradeService(id=1, launch=service.launch, sidekicks=(new,), builds=service.builds)
        self._ask(replace(upgrade, keeps_primary=True, start_first=start_first, batch_size=rng.randint(1, 2)))
        await self._wait(rng.randint(0, 20))
        if image == "web:missing" and not self._storm_until:
            crashed = min(self._units(), key=lambda row: row.number or 0)
            self._promise.harmed.add(_slot(crashed))
            self.world.machines[(crashed.host_id or 0) - 1].engine.exit(crashed.seen.external_id or "", 1)
            await self._until(lambda: _slot(crashed) in self._serving(), "an old sidekick keeps its primary down")
        if image != "web:missing" and rng.random() < 0.4 and self.world.ask(c.CancelUpgrade(id=1)):
            await self._until_state("canceled-upgrade")
            self._ask(c.ContinueUpgrade(id=1))
        if finishes := image != "web:missing" and rng.random() < 0.5:
            await self._until_state("upgraded")
            self._promise.kept = [row for row in self._promise.kept if not row.sidekick]
        self._ask(c.FinishUpgrade(id=1) if finishes else c.RollBackUpgrade(id=1))
        await self._rest()
        wanted = (new if finishes else old).launch
        self._require(all(row.launch == wanted for row in self.world.rows() if row.sidekick), "a sidekick is wrong")
        for row in self._unharmed(self._units()):
            self._require(row.seen.starts == starts.get(row.id), f"{row.name} has restarted")

    async def _fail_to_upgrade(self) -> None:
        """An image that does not exist stops the upgrade at its first batch, with the reason, and costs nothing."""
        before, patience = self.service.launch.image, self.rng.choice([None, 40_000])
        self._begin_upgrade("web:missing", patience)
        self._promise.fewest = self.scale
        batch = self.service.upgrade.batch_size if self.service.upgrade else 0
        if patience is None:
            await self._until(lambda: "not found" in (self.service.message or ""), "the service gives no reason")
            await self._wait(10)
            self._require(len(self._slots_with("web:missing") - self._promise.harmed) <= batch, "it goes on")
            self._ask(c.RollBackUpgrade(id=1))
        elif self.rng.random() < 0.5:
            self._ask(c.CancelUpgrade(id=1))
            late = c.RollBackFailedUpgrade(id=1, why="a leader that did not know of the cancel")
            self._require(not self.world.ask(late), "a canceled upgrade rolls back by itself")
            self._ask(c.RollBackUpgrade(id=1))
        await self._rest()
        self._require_image(before)

    async def _upgrade_again(self) -> None:
        """Over one that is unfinished, good or not.  It goes forward, and a rollback leads to what served last."""
        before = self.service.launch.image
        image = self._begin_upgrade(self.rng.choice([None, "web:missing"]), may_storm=False)
        for _ in range(self.rng.randint(1, 2)):
            await self._wait(self.rng.choice([0, 3, 8, 40]))
            earlier, short = self._promise, self.scale - len(self._serving())
            before = image if self.service.state == "upgraded" else before
            image = self._begin_upgrade(self.rng.choice([each for each in IMAGES if each not in (before, image)]))
            # The batch of the earlier upgrade may still be on its way.
            self._promise.fewest = min(earlier.fewest, self._promise.fewest, self.scale - short)
            self._promise.most, self._promise.kept = max(earlier.most, self._promise.most), []
            self._promise.overlaps |= earlier.overlaps
            self._promise.harmed |= earlier.harmed
        if self.rng.random() < 0.5:
            await self._until(lambda: len(self._slots_with(image)) == self.scale, "it does not go forward")
        await self._wait(self.rng.randint(0, 10))
        self._ask(c.RollBackUpgrade(id=1))
        await self._rest()
        self._require_image(before)

    async def _crash_late(self) -> None:
        """A version that ends after 15 s, while each batch is monitored for longer, gets no further than the first."""
        before, patience = self.service.launch.image, self.rng.choice([None, 120_000])
        image = self._begin_upgrade(None, patience, may_storm=False, monitor_ms=30_000)
        batch = self.service.upgrade.batch_size if self.service.upgrade else 0
        self._promise.fewest = self.scale - batch
        for _ in range(70):
            for machine, one in self.world.held():
                row, age = self._known[one.uuid], self.world.now - (one.started or 0)
                if row.launch.image == image and not row.sidekick and one.status == "running" and age >= 15_000:
                    machine.engine.exit(one.external_id, 1)
            await self._wait(1)
            is_held = len(self._slots_with(image)) <= batch and self.service.state != "upgraded"
            self._require(is_held, "a version that crashes goes on")
        if patience is None:
            self._ask(c.RollBackUpgrade(id=1))
        self._require(self.service.launch.image == before, "a crash does not roll the upgrade back")
        await self._rest()
        self._require_image(before)

    async def _migrate(self) -> None:
        """No new container is made before the new version of a job has completed, and none if that fails.

        Then the containers stay, also those of an upgrade that was not finished.
        """
        if is_second := self.rng.random() < 0.5:
            self._begin_upgrade(may_storm=False)
            await self._until_state("upgraded")
        before, world, code = self.service.launch.image, self.world, self.rng.choice([0, 1])
        self._begin(self.scale, self.scale + 1, keeps=True, may_storm=False)
        job = self._create_other(labels={START_ONCE: "true"}, health_check=None)
        self._ask(c.UpdateService(id=job, scale=1))
        self._ask(c.UpdateService(id=1, depends_on={world.state.services[job].name: "completed"}))
        await self._end_job(job, 0)
        await self._wait(2)
        self._ask(
            c.UpgradeService(id=job, launch=replace(world.state.services[job].launch, image_uuid=f"docker:{IMAGES[1]}"))
        )
        image = self._begin_upgrade(may_storm=False)
        self._promise.most += 1
        self._promise.kept = [row for row in self._units() if not is_second or row.desired == "running"]
        await self._end_job(job, code)
        self._require(not self._slots_with(image), "the application is upgraded before its migration has ended")
        await self._until_state("active" if code else "upgraded")
        self._promise.kept = []
        self._ask(c.UpdateService(id=1, depends_on={}))
        self._ask(c.RemoveService(id=job))
        world.ask(c.FinishUpgrade(id=1))
        await self._rest()
        self._require_image(before if code else image)

    async def _end_job(self, job: int, code: int) -> None:
        """Let the container of a job run for a while and exit; return before the leader hears of that."""
        await self._until(lambda: (job, 1) in self._serving(), "the job does not start")
        await self._wait(self.rng.randint(3, 10))
        for machine, one in self.world.held():
            if self._known[one.uuid].service_id == job and one.status == "running":
                machine.engine.exit(one.external_id, code)

    async def _finish_stack(self) -> None:
        """Only as a whole: not while one of its services is on its way."""
        other, launch = self._create_other(), LaunchConfig(image_uuid=f"docker:{IMAGES[1]}")
        await self._until(lambda: self.world.state.services[other].state == "active", "the other one does not start")
        self._ask(c.UpgradeService(id=other, launch=launch))
        await self._until(lambda: self.world.state.services[other].state == "upgraded", "the other one is behind")
        image, finish = self._begin_upgrade(), c.ChangeStackUpgrade(id=1, move="finishupgrade")
        self._require(not self.world.ask(finish), "half a stack is finished")
        await self._until_state("upgraded")
        self._promise.kept = []
        self._ask(finish)
        await self._rest()
        self._require_image(image)

    async def _restart(self) -> None:
        """Each container once, a batch at a time."""
        await self._wait(1, harms=False)  # One that has started in the millisecond of the request counts as restarted.
        batch, starts = self.rng.randint(1, 2), {row.id: row.seen.starts for row in self._units()}
        self._begin(self.scale - batch, self.scale, keeps=True)
        self._ask(c.RestartService(id=1, batch_size=batch, interval_ms=self.rng.choice([0, 2000])))
        await self._rest()
        for row in self._unharmed(self._units()):
            self._require(row.seen.starts == starts.get(row.id, 0) + 1, f"{row.name} has not restarted once")

    async def _remove_all(self) -> None:
        """A person removes all containers, and a host returns late: each number must come back to its data."""
        self._begin(0, self.scale)
        late, rows = self._busy_machine(), self._units()
        self._ask(c.SetHostState(id=late.id, state="inactive"))
        for row in rows:
            self._by_hand(row, "removed")
        await self._wait(self.rng.randint(1, 20))
        self._ask(c.SetHostState(id=late.id, state="active"))

    async def _replace(self) -> None:
        """By another service and back: together they never have fewer than the scale."""
        scale, batch, successor = self.scale, self.rng.randint(1, 2), self._create_other()
        self._begin(scale, scale + batch)
        self._ask(c.UpgradeToService(id=1, to_id=successor, final_scale=scale, batch_size=batch, interval_ms=0))
        await (self._until_state("upgraded") if self.rng.random() < 0.5 else self._wait(self.rng.randint(0, 20)))
        self._ask(c.RollBackUpgrade(id=1))
        await self._until_state("active")
        self._ask(c.RemoveService(id=successor))
        self._require(self.scale == scale, f"the scale is {self.scale} after the rollback")

    async def _drain(self) -> None:
        """Each replacement serves before the old container stops."""
        machine = self._busy_machine()
        self._begin(self.scale, self.scale + 1, keeps=self.kind in STAYING)
        foretold = self._forecast(machine, is_drain=True)
        self._ask(c.DrainHost(id=machine.id))
        if self.kind in STAYING or self.rng.random() < 0.3:
            await self._wait(self.rng.randint(0, 10))
        else:
            await self._until(lambda: not machine.engine.held(), f"h{machine.id} is not empty")
            if not self._storm_until:
                self._check_forecast(foretold, machine)
        self._ask(c.SetHostState(id=machine.id, state="active"))

    async def _drain_in_time(self) -> None:
        """What cannot move stops at the deadline.  If it is deleted, the next one waits for the host with its data."""
        machine, homes = self._busy_machine(), {row.host_id for row in self._units()}
        self._begin(self.scale - 1, self.scale, keeps=True, may_storm=False)
        self._ask(c.DrainHost(id=machine.id, deadline_ms=5000))
        await self._wait(15)
        self._require(all(one.status != "running" for one in machine.engine.held()), "the deadline stops nothing")
        if self.rng.random() < 0.5:
            self._by_hand(next(row for row in self._units() if row.host_id == machine.id), "removed")
            await self._wait(8)
            self._require({row.host_id for row in self._units()} <= homes, "a container starts without its data")
        self._ask(c.SetHostState(id=machine.id, state="active"))

    async def _lose_host(self) -> None:
        """A moment of silence costs nothing.  After a longer one containers move, unless they must wait."""
        machine = self._busy_machine()
        self._begin(self.scale, self.scale, keeps=True, may_storm=False)
        self.world.afflict(machine, "cut off", 2)  # Ends just before the grace time does.
        await self._wait(1, harms=False)
        self._require(self.world.state.hosts[machine.id].up, f"h{machine.id} is marked down within its grace time")
        await self._wait(5, harms=False)
        foretold = self._forecast(machine)
        self.world.afflict(machine, self.rng.choice(sorted(AWAY)), PATIENCE)
        there = {row.id for row in self._units() if row.host_id == machine.id}
        if self.kind in STAYING:
            self._promise.fewest = 0
            await self._wait(20, harms=False)
        else:
            await self._wait(move_delay.DEFAULT - 5)
            waiting = there & {row.id for row in self._units()}
            is_urgent = 2 * len(there) >= self.scale
            self._require(waiting == (set() if is_urgent else there), f"{len(waiting)} of {len(there)} wait for a host")
            await self._until(lambda: len(self._serving(machine)) == self.scale, "containers do not move", 40)
        self._check_forecast(foretold, machine)
        machine.trouble_until = 0
        await self._until(lambda: self._running() == self.scale, "containers run twice", 8)
        if self.kind == "balanced" and not self.service.retain_ip:
            await self._rest()
            self._begin(self.scale, self.scale + 1, may_storm=False)
            await self._until(self._is_even, "the hosts do not get equal shares")

    async def _refuse(self) -> None:
        """A host that cannot start a container says why, and the container starts elsewhere unless it must wait."""
        machine = self._busy_machine()
        trouble, words = ("short of its ports", "in use") if self.service.launch.ports else ("full", "no space")
        self._begin(self.scale, self.scale, may_storm=False)
        self.world.afflict(machine, trouble, PATIENCE)
        row = next(row for row in self._units() if row.host_id == machine.id)
        self._promise.harmed.add(_slot(row))
        await machine.engine.remove(row.seen.external_id or "")
        await self._until(lambda: words in (self.service.message or ""), "the service gives no reason", 20)
        if self.kind not in STAYING:
            await self._until(lambda: len(self._serving()) == self.scale, "the container does not move", 90)
        machine.trouble_until = 0

    async def _sicken(self) -> None:
        """One observer alone decides nothing.  Unhealthy containers are replaced one at a time, if they are to be."""
        self._begin(self.scale, self.scale, keeps=True, may_storm=False)
        self.world.afflict(self.rng.choice(self.world.machines), "blind", 6)
        engine = self._busy_machine().engine
        for health in ("starting", "healthy"):  # Nor does a HEALTHCHECK that has not run yet.
            engine.set_health(engine.held()[0].external_id, health)
            await self._wait(4)
        sick = self.world.sick = {(one.uuid, one.started) for _, one in self.world.held()}
        if self.service.launch.health_check is not None and self.service.launch.health_check.strategy == "none":
            await self._wait(10)
            self._require(self.service.health == "unhealthy", f"the service is {self.service.health or 'healthy'}")
            sick.clear()
            return
        self._begin(self.scale - 1, self.scale, keeps=self.kind in STAYING, may_storm=False)
        await self._until(lambda: all((row.uuid, row.seen.started) not in sick for row in self._units()), "still sick")

    async def _rotate(self) -> None:
        """A new value of a secret reaches all containers, one at a time."""
        self._begin(self.scale - 1, self.scale, keeps=True)
        self._set_secret()
        await self._wait(1)
        await self._rest()
        versions = {one.secrets_version for _, one in self.world.held() if not self._known[one.uuid].sidekick}
        self._require(versions == {2}, "a container keeps the old value of a secret")

    async def _crowd(self) -> None:
        """The plan of an earlier leader comes in late, when another container has reserved the memory of its host."""
        world, big = self.world, MEMORY * 3 // 4
        self._begin(self.scale, self.scale + 2, keeps=True, may_storm=False)
        first = self._create_other(memory_reservation=big)
        state = done(world.state, c.UpdateService(id=first, scale=1), at=world.now)
        planned = Planner().round(state, ClusterView(), world.now, self.rng).commands
        (late,) = (each for each in planned if isinstance(each, c.AddContainer))
        # It takes no address, so that only the memory speaks against the late plan.
        second = self._create_other(
            memory_reservation=big, requested_host_id=late.placement.host_id, network_mode="host"
        )
        self._ask(c.UpdateService(id=second, scale=1))
        await self._until(lambda: len(self._serving()) == self.scale + 1, "the reserving container does not start")
        self._ask(c.UpdateService(id=first, scale=1))
        world.ask(late)
        await self._until(lambda: len(self._serving()) == self.scale + 2, "it does not start on another host")
        for each in (first, second):
            self._ask(c.RemoveService(id=each))
        await self._rest()
        await self._plan_twice()

    async def _plan_twice(self) -> None:
        """A late plan gets neither the slot nor the port that another has taken, even if an upgrade may share both."""
        world = self.world
        other = self._create_other(
            ports=("8099:80/tcp",), network_mode="bridge", requested_host_id=1, health_check=None
        )
        self._ask(c.UpdateService(id=other, scale=1))
        late = world.make_plan()
        world.commit_plan(world.make_plan())
        await self._until(lambda: world.state.services[other].state == "active", "the other service does not start")
        launch = replace(world.state.services[other].launch, image_uuid=f"docker:{IMAGES[1]}")
        self._ask(c.UpgradeService(id=other, launch=launch))
        world.commit_plan(late)
        holders = [row for row in world.rows() if row.service_id == other]
        self._require(len(holders) == 1, "a late plan takes the slot and the port of another container")
        self._ask(c.RemoveService(id=other))

    async def _return(self) -> None:
        """A host that returns has new containers at once; it removes the replaced ones first, as the world checks."""
        machine = self._busy_machine()
        self._begin(0, 2 * self.scale + 1, may_storm=False)
        self.world.afflict(machine, self.rng.choice(sorted(AWAY)), 20)
        await self._wait(19)
        other = self._create_other(requested_host_id=machine.id)
        self._ask(c.UpdateService(id=other, scale=1))
        await self._until(lambda: (other, 1) in self._serving(), "the host that has returned starts nothing", 40)
        self._ask(c.RemoveService(id=other))

    async def _give_up(self) -> None:
        """A rollback to containers that cannot start costs one batch, and another upgrade ends it at no more cost."""
        before = self.service.launch.image
        self._begin_upgrade(may_storm=False)
        await self._until_state("upgraded")
        self._promise.kept = []
        for machine in self.world.machines:
            machine.engine.lost_image = before
        self._ask(c.RollBackUpgrade(id=1))
        early = c.UpgradeService(id=1, launch=self.service.launch)
        self._require(not self.world.ask(early), "an upgrade ends a rollback that has just begun")
        await self._until(lambda: "damaged" in (self.service.message or ""), "the service gives no reason", 40)
        await self._wait(10)
        is_told = self.service.state != "rolling-back" or "gives the rollback up" in (self.service.message or "")
        self._require(is_told, "the rollback names no way out")
        image = next(each for each in IMAGES if each != before)
        self._begin(min(len(self._serving()), self.scale - 1), 2 * self.scale, may_storm=False)
        self._promise.overlaps = True
        serving = {row.id for row in self._units() if row.desired == row.seen.status == "running"}
        self._ask(c.UpgradeService(id=1, launch=replace(self.service.launch, image_uuid=f"docker:{image}")))
        self._require(serving <= {row.id for row in self._units() if row.desired == "running"}, "what serves is lost")
        await self._until_state("upgraded")
        if self.rng.random() < 0.5:
            self._ask(c.FinishUpgrade(id=1))
        else:  # A second rollback leaves nothing of the first upgrade.
            image = before
            self._repair_images()
            self._ask(c.RollBackUpgrade(id=1))
        await self._rest()
        self._require_image(image)

    async def _drain_server(self) -> None:
        """A container that starts again on failure leaves a drained host, unless it writes data when it stops."""
        await self._drain_server_with(())
        await self._rest()
        await self._drain_server_with((self.rng.choice(["/unused", WRITTEN_AT_STOP]),))

    async def _drain_server_with(self, volumes: tuple[str, ...]) -> None:
        other = self._create_other(labels={START_ONCE: "true"}, restart_policy="on-failure", data_volumes=volumes)
        self._begin(self.scale, self.scale + 3, may_storm=False)
        self._ask(c.UpdateService(id=other, scale=1))
        await self._until(lambda: (other, 1) in self._serving(), "the server does not start")
        (row,) = (row for row in self.world.rows() if row.service_id == other)
        machine = self.world.machines[(row.host_id or 0) - 1]
        self._ask(c.DrainHost(id=machine.id))
        if WRITTEN_AT_STOP in volumes:
            for _ in range(40):
                await self._wait(1)
                self._require((other, 1) not in self._serving(machine), "an empty replacement serves")
        else:
            await self._until(lambda: (other, 1) in self._serving(machine), "the server stays on a drained host", 60)
        await self._wait(20)
        stays = [each.id for each in self.world.rows() if each.service_id == other] == [row.id]
        self._require(stays == (WRITTEN_AT_STOP in volumes), "a move misjudges what the stop has written")
        self._require((other, 1) in self._serving(), "the server is down after a drain")
        self._ask(c.SetHostState(id=machine.id, state="active"))
        self._ask(c.RemoveService(id=other))

    async def _run_job(self) -> None:
        """Whatever happens to a job or its host, no slot runs twice with one image: `_check_jobs` counts."""
        world, job = self.world, self._create_other(labels={START_ONCE: "true"}, health_check=None)
        self._begin(0, 1000, may_storm=False)
        self._ask(c.UpdateService(id=job, scale=3))
        await self._until(lambda: world.state.services[job].state == "active", "the job does not start")
        ended, stopped, running = self.rng.sample([row for row in world.rows() if row.service_id == job], 3)
        engine = world.machines[(ended.host_id or 0) - 1].engine
        engine.exit(ended.seen.external_id or "", self.rng.choice([0, 3]))
        self._by_hand(stopped, "stopped")
        await self._wait(5)
        if self.rng.random() < 0.5:
            await engine.remove(ended.seen.external_id or "")
        for row in (ended, running):
            world.afflict(world.machines[(row.host_id or 0) - 1], self.rng.choice(sorted(AWAY)), 45)
            await self._wait(55)
        world.machines[(running.host_id or 0) - 1].engine.exit(running.seen.external_id or "", 0)
        await self._wait(2)
        self._ask(c.DrainHost(id=ended.host_id or 0, deadline_ms=2000))
        await self._wait(8)
        self._ask(c.SetHostState(id=ended.host_id or 0, state="active"))
        self._ask(c.UpgradeService(id=job, launch=replace(ended.launch, image_uuid=f"docker:{IMAGES[1]}")))
        await self._wait(self.rng.randint(1, 40))
        self._ask(c.RollBackUpgrade(id=job))
        await self._until(lambda: world.state.services[job].state == "active", "the rollback of a job does not end")
        await self._wait(8)
        self._ask(c.RemoveService(id=job))

    async def _rename(self) -> None:
        """A release gives a volume to a new service and fails.  The old one returns only if that never ran."""
        world, image = self.world, self.rng.choice([IMAGES[1], IMAGES[1], "web:missing"])
        self._begin(self.scale, self.scale + 3, may_storm=False)
        self._repair_images()
        old = self._create_other(data_volumes=RENAMED_DATA)
        await self._release("succeeded", c.UpdateService(id=old, scale=1))
        world.slow_to_stop = {row.uuid for row in world.rows() if row.service_id == old and self.rng.random() < 0.5}
        new = self._create_other(data_volumes=RENAMED_DATA, image_uuid=f"docker:{image}", starts=False)
        broken = self._create_other(image_uuid="docker:web:missing", starts=False)
        scales = (c.UpdateService(id=each, scale=1) for each in (new, broken))
        await self._release("failed", *scales, c.ActivateService(id=new), c.ActivateService(id=broken), retired=(old,))
        await self._wait(10)
        self._require(bool({(old, 1), (new, 1)} & self._serving()), "nothing serves the data")
        for each in (old, new, broken):
            world.ask(c.RemoveService(id=each))

    async def _release_without_host(self) -> None:
        """The release of a global service succeeds on the hosts that are up, and the other one follows later."""
        self._begin(0, 2 * self.scale, may_storm=False)
        self.world.afflict(self._busy_machine(), "without power", 200)
        await self._wait(self.rng.choice([0, 40]))
        self._repair_images()
        image = self.rng.choice([each for each in IMAGES if each != self.service.launch.image])
        launch = replace(self.service.launch, image_uuid=f"docker:{image}")
        await self._release("succeeded", c.UpgradeService(id=1, launch=launch))
        self._require(any(each.trouble for each in self.world.machines), "the release has waited for a dead host")
        await self._rest()
        self._require_image(image)

    async def _track_migrated_database(self) -> None:
        """A database in a system folder waits for its host, also while its folder is not tracked."""
        world = self.world
        self._begin(0, 1000, may_storm=False)
        old = LaunchConfig(image_uuid=f"docker:{IMAGES[0]}", data_volumes=("/var:/v",), environment={"PGDATA": "/v/pg"})
        self._ask(c.CreateService(uuid="pg", stack_id=1, name="pg", launch=old, scale=1, start_on_create=True))
        service = max(world.state.services)
        await self._until(lambda: (service, 1) in self._serving(), "the migrated database does not run")
        [home] = (row.host_id or 0 for row in world.rows() if row.service_id == service)
        world.afflict(world.machines[home - 1], "without power", 90)
        await self._wait(100)
        self._ask(c.SetHostState(id=home, state="inactive"))
        self._by_hand(next(row for row in world.rows() if row.service_id == service), "removed")
        await self._wait(20)
        self._ask(c.SetHostState(id=home, state="active"))
        await self._until(lambda: (service, 1) in self._serving(), "the migrated database does not return")
        self._require({row.host_id for row in world.rows() if row.service_id == service} == {home}, "it starts empty")
        self._ask(c.UpgradeService(id=service, launch=replace(old, data_volumes=("/var/pg:/v/pg",))))
        await self._until(lambda: world.state.services[service].state == "upgraded", "it is not upgraded")
        self._ask(c.FinishUpgrade(id=service))
        tracked = {each.volume.name for each in data_on_host(world.state, home)}
        self._require("/var/pg" in tracked, "its data is not tracked")
        self._ask(c.RemoveService(id=service))

    async def _resume_per_host(self) -> None:
        """A service with data per host waits for a choice among the copies that it finds, and keeps it."""
        world = self.world
        self._begin(0, 1000, may_storm=False)
        self._repair_images()
        other, chosen = self.rng.sample(sorted(world.state.hosts), 2)
        service = self._create_other(data_volumes=("each:/each",), labels=PER_HOST, health_check=None)
        for host_id in (other, chosen):
            world.machines[host_id - 1].engine.named_volumes["each"] = EngineVolume("each", is_own=False)
            world.machines[host_id - 1].engine.filled |= {"each"}
        self._ask(c.UpdateService(id=service, scale=1))
        await self._wait(10)
        self._require(all(row.service_id != service for row in world.rows()), "it may start on another's copy")
        launch = world.state.services[service].launch
        for labels in (pinned_to(world.state.hosts[chosen].name, launch.labels), launch.labels):
            self._ask(c.UpdateService(id=service, scale=0))
            await self._until(lambda: all(row.service_id != service for row in world.rows()), "the replica stays")
            self._ask(c.UpgradeService(id=service, launch=replace(launch, labels=labels)))
            await self._until(lambda: world.state.services[service].state == "upgraded", "it is not upgraded")
            self._ask(c.FinishUpgrade(id=service))
            await self._until(lambda: world.state.services[service].state == "active", "it is not active")
            self._ask(c.UpdateService(id=service, scale=1))
            await self._until(lambda: (service, 1) in self._serving(), "it does not start on the chosen copy")
            self._require(all(row.host_id == chosen for row in world.rows() if row.service_id == service), "it moved")
        self._ask(c.RemoveService(id=service))

    async def _remove_move_label(self) -> None:
        """A service leaves its volume under `corral.move=always`, loses that label, and waits for a choice.

        A container that requests the other host does not change what was chosen.
        """
        world = self.world
        self._begin(0, 1000, may_storm=False)
        plain = LaunchConfig(image_uuid=f"docker:{IMAGES[0]}", data_volumes=("cache:/cache",))
        self._ask(c.CreateService(uuid="cache", stack_id=1, name="cache", launch=plain, scale=1))
        service = max(world.state.services)

        async def run_and_stop() -> int | None:
            self._ask(c.ActivateService(id=service))
            await self._wait(15)
            await self._until(lambda: (service, 1) in self._serving(), "the service with a volume does not run")
            self._ask(c.DeactivateService(id=service))
            await self._until(lambda: world.state.services[service].state == "inactive", "it does not stop")
            return next(row.host_id for row in world.rows() if row.service_id == service and row.desired != "removed")

        first = await run_and_stop()
        others = tuple(each for each in world.state.hosts if each != first)
        disposable = replace(plain, labels={"corral.move": "always"}, valid_host_ids=others)
        self._ask(c.UpgradeService(id=service, launch=disposable))
        home = await run_and_stop()
        self._ask(with_consent(c.UpgradeService(id=service, launch=plain), world.state))
        self._ask(c.ActivateService(id=service))
        await self._wait(15)
        self._require((service, 1) not in self._serving(), "the scheduler has chosen between two copies")
        self._ask(c.BindVolume(name="cache", host_id=home or 0))
        self._ask(c.DeactivateService(id=service))
        await self._until(lambda: world.state.services[service].state == "inactive", "it does not stop")
        self._require(await run_and_stop() == home, "a container has left the copy that was chosen")
        await self._mount_elsewhere(service, replace(plain, requested_host_id=first, labels=PER_HOST))
        self._require(await run_and_stop() == home, "a container on another host has taken the home of a volume")
        self._ask(c.RemoveService(id=service))

    async def _exclude_data(self) -> None:
        """A global service waits while its rules exclude the host with its data, although an agent has more copies."""
        world = self.world
        self._begin(0, 1000, may_storm=False)
        await self._until(lambda: all(host.up for host in world.state.hosts.values()), "a host stays down")
        home, *others = (host.id for host in world.state.hosts.values() if host.state == "active")
        launch = LaunchConfig(
            image_uuid=f"docker:{IMAGES[0]}", data_volumes=("log:/log",), labels={GLOBAL_LABEL: "true"}
        )
        plain = replace(launch, data_volumes=())

        async def run_and_leave(name: str, config: LaunchConfig) -> int:
            self._ask(c.CreateService(uuid=name, stack_id=1, name=name, launch=config, start_on_create=True))
            made = max(world.state.services)
            await self._until(lambda: (made, 1) in self._serving(), f"{name} does not run")
            self._ask(with_consent(c.UpgradeService(id=made, launch=plain, interval_ms=0), world.state))
            await self._until(lambda: world.state.services[made].state == "upgraded", f"{name} is not upgraded")
            self._ask(c.FinishUpgrade(id=made))
            await self._until(lambda: world.state.services[made].state == "active", f"{name} is not active")
            return made

        journal = replace(launch, data_volumes=("journal:/journal",), valid_host_ids=(home,))
        self._ask(c.CreateService(uuid="journal", stack_id=1, name="journal", launch=journal, start_on_create=True))
        service = max(world.state.services)
        await self._until(lambda: (service, 1) in self._serving(), "journal does not run")
        self._ask(c.UpgradeService(id=service, launch=replace(journal, valid_host_ids=tuple(others))))
        await self._wait(20)
        self._require(
            {row.host_id for row in world.rows() if row.service_id == service} == {home}, "it leaves its copy"
        )
        self._ask(c.RemoveService(id=service))

        service = await run_and_leave("log", replace(launch, valid_host_ids=(home,)))
        self._ask(c.RemoveService(id=await run_and_leave("agent", launch)))
        await self._require_waits("replicated", replace(launch, labels={}))
        self._ask(c.UpgradeService(id=service, launch=replace(launch, valid_host_ids=tuple(others))))
        await self._wait(20)
        mounts = (row.launch.data_volumes for row in world.rows() if row.service_id == service)
        self._require(not any(mounts), "a global service runs on no host with its data")
        self._ask(c.UpgradeService(id=service, launch=replace(launch, valid_host_ids=(home,))))
        await self._wait(5)
        self._ask(c.BindVolume(name="log", host_id=home))
        await self._until(lambda: world.state.services[service].state == "upgraded", "it does not return to its copy")
        self._ask(c.RemoveService(id=service))

        # The copies of a global reader are empty, so a new writer must not take them for the data.
        written = replace(launch, data_volumes=("index:/index",))
        self._ask(c.RemoveService(id=await run_and_leave("index", replace(written, valid_host_ids=(home,)))))
        self._ask(c.RemoveService(id=await run_and_leave("reader", replace(launch, data_volumes=("index:/index:ro",)))))
        await self._require_waits("writer", replace(written, valid_host_ids=tuple(others)))
        self._ask(c.RemoveService(id=await run_and_leave("heir", replace(written, valid_host_ids=(home,)))))
        await self._require_waits("elsewhere", replace(launch, valid_host_ids=tuple(others)))
        self._ask(c.SetHostState(id=home, state="inactive"))
        await self._require_waits("successor", launch)
        self._ask(c.SetHostState(id=home, state="active"))

    async def _require_waits(self, name: str, launch: LaunchConfig) -> None:
        """Create a service that cannot reach its data, check that it gets no container, and remove it."""
        self._ask(c.CreateService(uuid=name, stack_id=1, name=name, launch=launch, start_on_create=True))
        service = max(self.world.state.services)
        await self._wait(20)
        self._require(all(row.service_id != service for row in self.world.rows()), f"{name} runs without its data")
        self._ask(c.RemoveService(id=service))

    async def _mount_elsewhere(self, service: int, launch: LaunchConfig) -> None:
        """Run a stand-alone container with `launch` once, while `service` has no container."""
        world = self.world
        self._ask(c.ActivateService(id=service))
        self._ask(c.UpdateService(id=service, scale=0))
        await self._until(lambda: all(row.service_id != service for row in world.rows()), "it does not scale down")
        name, environment_id = f"visitor{max(world.state.containers)}", world.state.services[service].environment_id
        self._ask(c.CreateContainer(uuid=name, environment_id=environment_id, name=name, launch=launch))
        visitor = max(world.state.containers)
        await self._until(lambda: world.state.containers[visitor].seen.starts > 0, "the visitor does not start")
        self._ask(c.SetContainerDesired(id=visitor, desired="removed", why=""))
        self._ask(c.DeactivateService(id=service))
        await self._until(lambda: world.state.services[service].state == "inactive", "it does not stop")
        self._ask(c.UpdateService(id=service, scale=1))

    # What acts have in common.

    def _repair_images(self) -> None:
        for machine in self.world.machines:
            machine.engine.lost_image = ""

    async def _release(self, outcome: str, *changes: c.ServiceCommand, retired: tuple[int, ...] = ()) -> None:
        """Deploy a release, and advance it as the leader does until it has ended."""
        world = self.world
        self._ask(c.DeployRelease(id=1, key="scene", changes=changes, retired=retired))
        for _ in range(PATIENCE):
            await self._wait(1)
            if not (release := world.state.stacks[1].releases[-1]).is_open:
                break
            if step := plan_release(StackView(world.state, world.state.stacks[1]), release, world.now):
                self._ask(step.command)
        self._require(release.state == outcome, f"the release is {release.state}: {release.message}")

    def _set_secret(self) -> None:
        command = type_value(self.world.state, Random(self.world.now))
        assert command is not None
        self._ask(command)

    def _begin(self, fewest: int, most: int, *, keeps: bool = False, may_storm: bool = True) -> None:
        self._promise = Promise(fewest, most, self.world.rows() if keeps else [])
        self._storm_until = self.world.now + STORM_MS if may_storm and self.rng.random() < 0.6 else 0

    def _begin_upgrade(
        self, image: str | None = None, patience: int | None = None, *, may_storm: bool = True, monitor_ms: int = 0
    ) -> str:
        service, batch = self.service, self.rng.randint(1, 2)
        image = image or self.rng.choice([each for each in IMAGES if each != service.launch.image])
        start_first = self.rng.random() < 0.5 and not service.retain_ip and not service.launch.ports
        overlaps = start_first and self.kind not in WRITING
        self._begin(self.scale - (0 if overlaps else batch), self.scale + batch, keeps=True, may_storm=may_storm)
        self._promise.overlaps = overlaps
        upgrade = c.UpgradeService(
            id=1,
            launch=replace(service.launch, image_uuid=f"docker:{image}"),
            batch_size=batch,
            interval_ms=self.rng.choice([0, 2000]),
            start_first=start_first,
            roll_back_after_ms=patience,
            monitor_ms=monitor_ms,
        )
        self._ask(upgrade)
        return image

    def _create_other(self, *, starts: bool = True, **options: Any) -> int:
        """Add a service without containers to the stack."""
        name = f"other{len(self.world.state.services)}-{self.world.now}"
        launch = LaunchConfig(image_uuid=f"docker:{IMAGES[0]}", health_check=self.service.launch.health_check)
        launch = replace(launch, **options)
        self._ask(c.CreateService(uuid=name, stack_id=1, name=name, launch=launch, scale=0, start_on_create=starts))
        return max(self.world.state.services)

    def _by_hand(self, row: Container, desired: Literal["stopped", "removed"]) -> None:
        self._promise.harmed.add(_slot(row))
        self.world.ask(c.SetContainerDesired(id=row.id, desired=desired, why="a person"))

    def _ask(self, command: c.SingleCommand) -> None:
        self._require(self.world.ask(command), f"{type(command).__name__} is refused")

    def _units(self) -> list[Container]:
        return [row for row in self.world.rows() if row.service_id == 1 and not row.sidekick]

    def _unharmed(self, rows: list[Container]) -> list[Container]:
        return [row for row in rows if _slot(row) not in self._promise.harmed]

    def _slots_with(self, image: str) -> set[Slot]:
        return {_slot(row) for row in self._units() if row.launch.image == image and row.desired == "running"}

    def _busy_machine(self) -> Machine:
        return self.rng.choice([each for each in self.world.machines if each.engine.held()])

    def _forecast(self, machine: Machine, *, is_drain: bool = False) -> dict[str, str]:
        """Return the host that a forecast names for each of the service's containers that are now on `machine`."""
        state = self.world.state
        facts = ForecastInputs(now=self.world.now, voters=[host.node for host in state.hosts.values()])
        effects = forecast(state, self.service.environment_id, Scenario((state.hosts[machine.id],), is_drain), facts)
        moves = {each.subject: each.to_host for each in effects if each.kind == "moves"}
        return {row.name: moves.get(row.name, f"h{machine.id}") for row in self._units() if row.host_id == machine.id}

    def _check_forecast(self, foretold: dict[str, str], machine: Machine) -> None:
        found = {
            row.name: f"h{row.host_id}" for row in self._units() if row.name in foretold and row.desired == "running"
        }
        self._require(found == foretold, f"without h{machine.id}, the forecast was {foretold}, and not {found}")

    def _is_even(self) -> bool:
        counts = Counter(row.host_id for row in self._units())
        return max(counts.values()) - min(counts[each.id] for each in self.world.machines) <= 1

    def _serving(self, besides: Machine | None = None) -> set[Slot]:
        held = ((self._known[one.uuid], one) for machine, one in self.world.held() if machine is not besides)
        return {_slot(row) for row, one in held if not row.sidekick and self.world.is_warm(row, one)}

    def _running(self) -> int:
        return sum(one.status == "running" and not self._known[one.uuid].sidekick for _, one in self.world.held())

    # Time, and what holds meanwhile.

    async def _wait(self, ticks: int, *, harms: bool = True) -> None:
        for _ in range(ticks):
            if self.world.now < self._storm_until and self.rng.random() < 0.15:
                await self._strike()
            await self.world.tick()
            self._known |= {row.uuid: row for row in self.world.state.containers.values()}
            if harms:
                silent = {each.id for each in self.world.machines if each.trouble in (*AWAY, "hanging")}
                rows = (row for row in self.world.rows() if row.host_id in silent)
                self._promise.harmed.update(map(_slot, rows))
            self._check()
            self._check_jobs()
            self._check_data()
            self._check_images_on_data()

    async def _until(self, holds: Callable[[], bool], otherwise: str, ticks: int = PATIENCE) -> None:
        for _ in range(ticks):
            if holds():
                return
            await self._wait(1)
        self._require(False, f"{otherwise} after {ticks} s")

    async def _until_state(self, state: str) -> None:
        await self._until(lambda: self.service.state == state, f"it is not {state}")

    async def _rest(self) -> None:
        await self._until(self._is_at_rest, "it does not come to rest")
        self._storm_until = 0

    async def _strike(self) -> None:
        """Let one thing go wrong; a host that is struck again at once flaps."""
        world, machine = self.world, self.rng.choice(self.world.machines)
        held = machine.engine.held()
        if self.rng.random() < 0.15 and (rows := world.rows()):
            self._by_hand(self.rng.choice(rows), "stopped" if self.rng.random() < 0.5 else "removed")
        elif self.rng.random() < 0.3 and held:
            one = self.rng.choice(held)
            world.note(f"h{machine.id} loses", one.given_name, one.uuid[:8])
            self._promise.harmed.add(_slot(self._known[one.uuid]))
            machine.engine.exit(one.external_id, 1)
            if self.rng.random() < 0.7:
                await machine.engine.remove(one.external_id)
        elif not machine.trouble and (trouble := self.rng.choice(TROUBLES)) != "blind":
            self._promise.harmed.update(_slot(self._known[one.uuid]) for one in held if trouble in AWAY)
            world.afflict(machine, trouble, self.rng.choice([2, 5, 5, 12, 40]))

    def _check(self) -> None:
        promise, held = self._promise, {one.uuid: one for _, one in self.world.held()}
        serving = len(self._serving())
        self._require(serving >= promise.fewest - len(promise.harmed), f"{serving} serve, not {promise.fewest}")
        running = self._running()
        # A host that is away may have both containers of a slot.
        self._require(running <= promise.most + 2 * len(promise.harmed), f"{running} run, not {promise.most}")
        reserved = Counter[int | None]()
        for row in (self._known[uuid] for uuid, one in held.items() if one.status == "running"):
            reserved[row.host_id] += row.launch.memory_reservation or 0
        self._require(max(reserved.values(), default=0) <= MEMORY, "containers reserve more than their host has")
        if not promise.overlaps:
            runs = [self._known[uuid] for uuid, one in held.items() if one.status == "running"]
            beside = Counter((row.host_id, _slot(row)) for row in runs if not row.sidekick)
            self._require(max(beside.values(), default=0) <= 1, "a slot runs twice on a host")
        for row in self._unharmed(promise.kept):
            now = self._known[row.uuid]
            is_kept = now.desired != "removed" and now.address == row.address and row.uuid in held
            self._require(is_kept and held[row.uuid].external_id == row.seen.external_id, f"{row.name} is lost")

    def _check_jobs(self) -> None:
        for _, one in self.world.held():
            row = self._known[one.uuid]
            if START_ONCE in row.launch.labels and row.launch.restart_policy is None and one.started is not None:
                first = self._job_runs.setdefault((_slot(row), row.launch.image), (one.uuid, one.started))
                self._require(first == (one.uuid, one.started), f"the job {row.name} runs twice")

    def _check_data(self) -> None:
        """No volume with data is deleted or abandoned without a person's word."""
        for host_id, name in self._data.values():
            is_there = name is None or bool(self.world.machines[host_id - 1].engine.volumes.get(name))
            self._require(is_there, "a volume with data is deleted")
        for machine, one in self.world.held() if self._data else ():
            row = self._known[one.uuid]
            if row.service_id == 1 and not row.sidekick and one.status == "running":
                has = machine.id, machine.engine.mounts_of(one.external_id).get("/data")
                self._require(has == self._data.get(row.number), f"{row.name} runs without its data")

    def _check_images_on_data(self) -> None:
        """No image returns unasked to a volume on which another has started since, whatever their services are."""
        held = [one for _, one in self.world.held() if self._known[one.uuid].launch.data_volumes == RENAMED_DATA]
        self._require(sum(one.status == "running" for one in held) <= 1, "a renamed service runs beside its successor")
        self._writers |= {(one.started, one.uuid): one.image_id for one in held if one.started is not None}
        images = [image for image, _ in groupby(image for _, image in sorted(self._writers.items()))]
        self._require(len(images) == len(set(images)), "an earlier image runs on data that a later one has used")

    def _is_at_rest(self) -> bool:
        """Whether the hosts are well, and run one unit for each slot and nothing else."""
        world, service = self.world, self.service
        if service.state != "active" or service.message or any(each.trouble or each.busy for each in world.machines):
            return False
        rows, held = world.rows(), [one for _, one in world.held()]
        is_whole = len(self._serving()) == self.scale and len(rows) == self.scale * (1 + len(service.sidekicks))
        is_calm = all(row.desired == row.seen.status == "running" and row.moves_to is None for row in rows)
        runs_all = sorted(one.uuid for one in held if one.status == "running") == sorted(row.uuid for row in rows)
        return is_whole and is_calm and runs_all and len(held) == len(rows)

    def _require_image(self, image: str) -> None:
        images = {row.launch.image for row in self._units()}
        self._require(images == {image}, f"it ends with {sorted(images)}, not {image}")

    def _require(self, holds: bool, what: str) -> None:
        if not holds:
            service = self.world.state.services.get(1)
            said = "" if service is None else f" ({service.state}: {service.message})"
            raise AssertionError(f"seed {self.seed}, {self.kind}, {self._act}, at {self.lived:.0f} s: {what}{said}")


def _slot(row: Container) -> Slot:
    return row.service_id, row.number
