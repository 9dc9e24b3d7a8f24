"""The scene of a scheduled job: leaders die at the due second, hosts fail, and people deploy at any moment.

The rules are judged by the runs that the state has shown and by the engines, with due times that the scene counts.
"""

from collections.abc import Callable
from random import Random

from msgspec.structs import replace

from node import commands as c
from node.capabilities.redeploys.releases import plan_release
from node.capabilities.redeploys.rollbacks import StackView
from node.model import MAX_RUNS, UNRESOLVED, JobRun, LaunchConfig, Schedule, Service
from tests.sim.cluster import run_seeded
from tests.sim.services_versions import Versions
from tests.sim.services_world import AWAY, IMAGES, MEMORY, START_MS, World

TICKS = 900
MINUTE_MS = 60_000
TIMEOUT_MS = 100_000
SLACK_MS = 10_000
"""The time that a living leader may take for a step, although it is killed after each command."""


class LeaderlessWorld(World):
    """A world that has no leader until `leader_from`."""

    leader_from = 0

    def _lead(self) -> bool:
        return self.now < self.leader_from or super()._lead()


class SchedulesStory:
    """A quarter of an hour of a job that is due every minute, from one seed."""

    def __init__(self, seed: int, show: Callable[[str], None]) -> None:
        self.seed, self.rng = seed, Random(f"{seed} schedules")
        self.world = LeaderlessWorld(self.rng, show)
        self._runs: dict[int, JobRun] = {}
        """All runs by number, also those that the state has dropped."""
        self._covered = START_MS
        """Due times up to this one have had their run, or need none."""
        self._busy_at = START_MS
        """The last moment at which no run could begin."""
        self._requested = 0
        self._starts: dict[str, int] = {}
        """The uuid of each container that has started → when."""
        self._ends: dict[str, int] = {}
        self._outdated: list[c.StartRun] = []
        """What deposed leaders have proposed."""

    @property
    def trace(self) -> str:
        return self.world.trace.hexdigest()

    @property
    def lived(self) -> float:
        return (self.world.now - START_MS) / 1000

    @property
    def job(self) -> Service:
        return self.world.state.services[1]

    def run(self) -> None:
        run_seeded(self.seed, self._live)

    async def _live(self) -> None:
        world, rng = self.world, self.rng
        launch = LaunchConfig(image_uuid=f"docker:{IMAGES[0]}", memory_reservation=rng.choice([None, MEMORY]))
        schedule = Schedule(cron="* * * * *", timezone="Europe/Berlin", timeout_ms=TIMEOUT_MS)
        world.ask(
            c.CreateService(uuid="job", stack_id=1, name="job", launch=launch, schedule=schedule, start_on_create=True)
        )
        world.kills = rng.choice([0.0, 0.5, 1.0])
        for _ in range(TICKS):
            self._disturb()
            self._deploy()
            self._note_runs()
            await world.tick()
            self._note_runs()
            self._work()
            self._check()
        self._require(len(self._starts) >= 3, "hardly anything has run")

    def _disturb(self) -> None:
        world, rng = self.world, self.rng
        if (world.now + 1000) % MINUTE_MS == 0:
            self._outdated.append(c.StartRun(id=1, due=world.now + 1000))
            if rng.random() < 0.4:
                world.leader_from = max(world.leader_from, world.now + rng.choice([2, 3, 5, 5, 130]) * 1000)
        if rng.random() < 0.02 and (past := [each for each in self._outdated if (each.due or 0) <= self._covered]):
            world.ask(past[-1])
        if rng.random() < 0.01:  # The next run may then need another host than the last.
            host_id = rng.choice([1, 1, 2, 3])
            world.ask(c.SetHostState(id=host_id, state=rng.choice(["active", "inactive", "inactive"])))
        if rng.random() < 0.004 and not any(each.trouble for each in world.machines):
            hosts = [row.host_id for row in world.rows() if row.host_id] or [1]
            world.afflict(world.machines[hosts[-1] - 1], rng.choice(sorted(AWAY)), rng.choice([5, 40, 200]))

    def _deploy(self) -> None:
        """Act as people and releases do.  None of it may start a container, and only a stop may end a run."""
        world, rng, job = self.world, self.rng, self.job
        stack = world.state.stacks[1]
        if stack.open_release and (step := plan_release(StackView(world.state, stack), stack.open_release, world.now)):
            self._require(step.command.state in ("succeeded", "superseded"), f"a release fails: {step.command.message}")
            world.ask(step.command)
        if job.state == "inactive" and rng.random() < 0.03 and world.ask(c.ActivateService(id=1)):
            self._covered = world.now
        if rng.random() > 0.06:
            return
        upgrade = c.UpgradeService(id=1, launch=replace(job.launch, image_uuid=f"docker:{rng.choice(IMAGES)}"))
        deployments = (
            upgrade,
            c.DeployRelease(id=1, key=str(world.now), changes=(upgrade,)),
            c.RollBackUpgrade(id=1),
            c.FinishUpgrade(id=1),
        )
        others = (c.RestartService(id=1), c.UpdateService(id=1, scale=1), c.StartRun(id=1))
        command = c.DeactivateService(id=1) if rng.random() < 0.03 else rng.choice((*deployments, *others))
        if command in deployments and any(row.build == UNRESOLVED and row.desired == "running" for row in world.rows()):
            world.versions = Versions()  # A version that is replaced before it has a digest gets one at its next run.
        before = [(row.id, row.desired) for row in world.rows()]
        if world.ask(command) and isinstance(command, c.StartRun):
            self._requested += 1
        elif job.state != "inactive":
            self._require(before == [(row.id, row.desired) for row in world.rows()], "a deployment touches a run")

    def _note_runs(self) -> None:
        for run in self.job.runs:
            if run.number not in self._runs and run.due is not None:
                self._require(run.due > self._covered, "a due time runs twice, or is caught up although it need not be")
                self._require(run.due == self._first_uncovered() <= run.began, "a run has the wrong due time")
                self._covered = run.began
            self._runs[run.number] = run

    def _first_uncovered(self) -> int:
        return (self._covered // MINUTE_MS + 1) * MINUTE_MS

    def _work(self) -> None:
        """Let containers end: most soon, some after the next due time, and some never."""
        for machine, one in list(self.world.held()):
            if one.status == "running" and one.started is not None:
                self._require(self._starts.setdefault(one.uuid, one.started) == one.started, "a container starts again")
                if one.uuid not in self._ends:
                    self._ends[one.uuid] = one.started + self.rng.choice([2, 2, 20, 20, 70, 9999]) * 1000
                    self.world.slow_to_stop.add(one.uuid)
                if self.world.now >= self._ends[one.uuid]:
                    machine.engine.exit(one.external_id, self.rng.choice([0, 0, 3]))

    def _check(self) -> None:
        world, job, runs = self.world, self.job, self._runs.values()
        if job.open_run or world.now < world.leader_from or job.state in ("deactivating", "inactive", "activating"):
            self._busy_at = world.now
        self._require(world.now <= max(self._first_uncovered(), self._busy_at) + SLACK_MS, "a due time is skipped")
        self._require(sum(run.due is None for run in runs) == self._requested, "a run was neither due nor requested")
        self._require(sum(run.ended is None for run in runs) <= 1, "two runs are open")
        self._require(len(self._starts) <= len(runs), "a container has started without a run")
        self._require(sum(row.desired != "removed" for row in world.rows()) <= MAX_RUNS, "containers pile up")
        if run := job.open_run:
            self._require(world.now <= max(run.began + TIMEOUT_MS, world.leader_from) + SLACK_MS, "a run has no limit")
        # A host that was cut off learns only on its return that a run is over.
        reached = (one for machine, one in world.held() if not 0 < machine.trouble_until > world.now - 30_000)
        self._require(sum(one.status == "running" for one in reached) <= 1, "two runs overlap")
        for run in runs:
            is_early = "time limit" in run.message and (run.ended or 0) < run.began + TIMEOUT_MS
            self._require(not is_early and "its container was stopped" not in run.message, f"a run is cut short: {run}")

    def _require(self, holds: bool, what: str) -> None:
        if not holds:
            raise AssertionError(f"seed {self.seed}, at {self.lived:.0f} s: {what} ({self.job.state})")
