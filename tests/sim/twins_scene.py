"""The scene of two database servers on shared storage: the real state, and the real plans of two hosts.

An operator starts and stops two servers of one volume, while their hosts report late and containers are slow to stop.
The two never run at the same time, and one runs in the end.
"""

from collections.abc import Callable
from hashlib import sha256
from random import Random

from msgspec.structs import replace

from node import commands as c
from node.plan.host.agent import plan_host
from node.plan.host.agent_steps import Start
from node.state.apply import apply
from tests.node.plan.host.test_agent import FRESH, NOW, make
from tests.node.plan.host.test_twins import NFS, created, pair

HOSTS = (1, 2)
"""The ids of the hosts, and of the container on each."""
STEP_MS, STEPS_PER_REPORT = 500, 10
REPORT_LOSS = 0.7
"""In every other seed, the chance that a host's report is lost while the state says that its container waits."""


class TwinsStory:
    """One seed."""

    def __init__(self, seed: int, show: Callable[[str], None]) -> None:
        self._rng, self._show, self._now = Random(seed), show, NOW
        self._state = pair(NFS, NFS | {"requested_host_id": 2})
        self._docker = dict(zip(HOSTS, created(self._state), strict=True))
        self._loses_reports = seed % 2 == 1

    @property
    def trace(self) -> str:
        return sha256(repr((self._state.containers, self._docker)).encode()).hexdigest()[:16]

    @property
    def lived(self) -> float:
        return (self._now - NOW) / 1000

    def run(self) -> None:
        self._play(400, operator_rate=0.15)
        self._loses_reports = False
        for host in HOSTS:
            self._commit(c.SetContainerDesired(id=host, desired="running", why=""))
        self._play(200, operator_rate=0.0)
        assert self._servers(), "the twins wait for each other"

    def _play(self, steps: int, operator_rate: float) -> None:
        for step in range(steps):
            self._now += STEP_MS
            turn, phase = divmod(step, STEPS_PER_REPORT)
            host = self._rng.choice(HOSTS) if phase else HOSTS[turn % 2]
            if phase and self._rng.random() < operator_rate:
                self._commit(c.SetContainerDesired(id=host, desired=self._rng.choice(("running", "stopped")), why=""))
            else:
                self._reconcile(host, reports=not phase)
            assert self._servers() <= 1, "two servers run on one volume"

    def _reconcile(self, host: int, *, reports: bool) -> None:
        plan = plan_host(self._state, host, (self._docker[host],), FRESH, self._now, state_is_current=True)
        if reports and not self._is_report_lost(host):
            self._commit(c.ReportContainers(node=self._state.hosts[host].node, observations=plan.observations))
        for action in plan.actions:
            if isinstance(action, Start):
                self._docker[host] = make(self._state.containers[host], started=self._now)
            elif self._rng.random() < 0.3:
                self._docker[host] = replace(self._docker[host], status="exited", exit_code=0, finished=self._now)

    def _is_report_lost(self, host: int) -> bool:
        """A start is never lost: the product relies on its report within REPORT_DELAY_MS."""
        waits = self._state.containers[host].seen.awaits_twin and self._docker[host].status != "running"
        return self._loses_reports and waits and self._rng.random() < REPORT_LOSS

    def _commit(self, command: c.AnyCommand) -> None:
        self._show(f"{self.lived:6.1f} {command}")
        self._state = apply(self._state, command, at=self._now).state

    def _servers(self) -> int:
        return sum(each.status == "running" for each in self._docker.values())
