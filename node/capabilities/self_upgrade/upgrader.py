"""Upgrades Corral itself on this host: installs the release, restarts on its turn, and reports the result.

Level-triggered; node.capabilities.self_upgrade.plan decides. A new release first gets a trial: a test run that ends as
soon as the daemon is healthy. node.installation.trial runs it and does the restart. The `current` link of the
installation is switched only after the new release has run here for a while; until then every start, even after a power
loss, runs the old release.
"""

import logging
import shutil
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Literal, Protocol

import trio

from node.capabilities.self_upgrade.plan import UpgradeStep, plan_own_upgrade
from node.capabilities.self_upgrade.wheel_store import WHEEL_PART, WheelStore
from node.commands import ReportHostUpgrade
from node.installation.layout import INSTALLED_BY, InstallDir, find_install_dir, installed_by
from node.installation.releases import InstallError, install_release
from node.installation.trial import Trial
from node.model import ClusterUpgrade, RefusedError, host_of_node
from node.parts import Part
from node.peers.rpc import RpcError
from node.ports import Replica, Unavailable
from node.runtime.wakeup import Wakeup
from node.store.files import write_private
from protocol.ids import NodeId

MAX_POLL_INTERVAL = 300.0
RETRY_AFTER = 0.5
READ_TIMEOUT = 5.0
"""Seconds allowed for catching up with the leader before each step."""
FETCH_ATTEMPTS = 30
POLL = 0.1
"""Seconds between two calls of `Upgrader.is_healthy`."""
STEADY = 1.0
"""Seconds for which a release on trial must be healthy."""
PROVEN_AFTER = 10.0
"""Seconds for which a release must stay healthy after its trial, before this host starts with it by default."""

log = logging.getLogger("corral.upgrade")


class LinearizableReplica(Replica, Protocol):
    """A replica that can catch up with the leader."""

    async def linearizable_read(self, timeout: float) -> None: ...


@dataclass(slots=True, eq=False)
class Upgrader:
    """Carries out this host's share of a cluster-wide upgrade."""

    me: NodeId
    replica: LinearizableReplica
    wheels: WheelStore
    running: Path
    """The virtual environment (release directory) of this process."""
    is_healthy: Callable[[], bool]
    stop: trio.Event
    """Setting this event shuts the daemon down."""
    rng: Random
    is_on_trial: bool = False
    """Whether this is the trial run of a new release; the upgrader then only stops the daemon once it is healthy."""
    has_passed: bool = False
    """Whether this trial run ended because the daemon was healthy, and not for another reason."""
    trial: Trial | None = None
    """The trial that the process must run after the daemon has stopped; None if no restart is due."""
    wakeup: Wakeup = field(default_factory=Wakeup)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        run: Callable[..., Awaitable[None]] = self._run_trial if self.is_on_trial else self.run
        handlers = WHEEL_PART.serve(self.wheels.answer)
        return Part("upgrader", run, wakes_on=("cluster",), wake=self.wakeup.set, handlers=handlers)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Follow upgrades until cancelled."""
        task_status.started()
        while True:
            wait = MAX_POLL_INTERVAL
            try:
                if self._plan()[0] != "rest":
                    # A daemon that has just started reads its old log, where it may still be its turn.
                    await self.replica.linearizable_read(READ_TIMEOUT)
                    await self._act()
            except (RefusedError, Unavailable) as error:
                log.debug("the upgrade has to wait: %s", error)
                wait = RETRY_AFTER
            await self.wakeup.wait(at_most=wait)

    async def _run_trial(self, *, task_status: trio.TaskStatus[None]) -> None:
        task_status.started()
        while not await self._stays_healthy(STEADY):
            await trio.sleep(POLL)
        self.has_passed = not self.stop.is_set()
        self.stop.set()

    async def _stays_healthy(self, seconds: float) -> bool:
        until = trio.current_time() + seconds
        while self.is_healthy():
            if trio.current_time() >= until:
                return True
            await trio.sleep(POLL)
        return False

    @property
    def _marker(self) -> Path:
        """Exists from this host's first step in an upgrade until it has tidied up."""
        return self.wheels.folder / "open"

    def _verdict(self, upgrade: ClusterUpgrade) -> Path:
        return self.wheels.folder / f"trial-{upgrade.number}"

    def _plan(self) -> tuple[UpgradeStep, Path]:
        """Return the next step, and the release that this host is to run."""
        upgrade, host = self.replica.state.cluster.upgrade, host_of_node(self.replica.state, self.me)
        if upgrade is None or host is None:
            return "rest", self.running
        install_dir, target = find_install_dir(self.running), self.running
        if install_dir is not None and not upgrade.is_rollback:
            target = install_dir.release(upgrade.wheel.version, upgrade.wheel.digest)
        elif install_dir is not None and (previous := upgrade.of_host(host.id).previous):
            target = self.running.with_name(previous)
        was_tried = self._verdict(upgrade).exists()
        step = plan_own_upgrade(
            upgrade,
            host.id,
            is_managed=install_dir is not None,
            runs_target=target == self.running,
            was_tried=was_tried,
        )
        return "rest" if step == "tidy" and not self._marker.exists() else step, target

    async def _act(self) -> None:
        (step, target), upgrade = self._plan(), self.replica.state.cluster.upgrade
        if upgrade is None or step == "rest":
            return
        if step == "tidy":
            await self.wheels.offload(_tidy, self.wheels.folder, self.running)
            return
        try:
            self.wheels.folder.mkdir(mode=0o700, exist_ok=True)
            self._marker.touch()
            await self._perform(step, upgrade, target)
        except InstallError as error:
            await self._report(upgrade, "failed", f"{error}; try: {error.try_}")
        except OSError as error:
            await self._report(upgrade, "failed", str(error))

    async def _perform(self, step: UpgradeStep, upgrade: ClusterUpgrade, target: Path) -> None:
        install_dir = find_install_dir(self.running)
        if install_dir is None:
            await self._report(upgrade, "manual", installed_by(self.running))
        elif step == "install":
            await self._install(upgrade, install_dir, target)
            await self._report(upgrade, "ready")
        elif step == "restart":
            await self._restart(Trial(target, self._verdict(upgrade)))
        elif step == "fail":
            why = self._verdict(upgrade).read_text(errors="replace")
            await self._report(upgrade, "failed", f"it runs {self.running.name} again, because {target.name} {why}")
        elif not await self._stays_healthy(0 if install_dir.current_release() == target else PROVEN_AFTER):
            raise Unavailable("this host is not active yet")
        else:
            await self.wheels.offload(install_dir.make_current, target)
            await self._report(upgrade, "done")

    async def _install(self, upgrade: ClusterUpgrade, install_dir: InstallDir, target: Path) -> None:
        if installed_by(target) == "installer":
            return
        if upgrade.is_rollback:
            raise InstallError(f"its previous release {target} is gone", "`node upgrade` with the wheel of that one")
        await self._fetch(upgrade)
        log.info("installing release %s beside the running one", target.name)
        wheel = self.wheels.path(upgrade.wheel.digest)
        await trio.to_thread.run_sync(install_release, install_dir, wheel, abandon_on_cancel=True)

    async def _fetch(self, upgrade: ClusterUpgrade) -> None:
        """Get the wheel from the host that had it first, or from one that is ready."""
        with suppress(RefusedError):
            await self.wheels.complete(upgrade.wheel.digest)
            return None
        why = "no other host has it"
        for _ in range(FETCH_ATTEMPTS):
            state = self.replica.state
            latest = state.cluster.upgrade or upgrade
            holders = [upgrade.source, *(int(each) for each, own in latest.hosts.items() if own.status == "ready")]
            host = state.hosts.get(self.rng.choice(holders))
            try:
                if host is not None and host.node != self.me:
                    return await self.wheels.fetch(upgrade.wheel, host.node)
            except (RpcError, RefusedError) as error:
                why = str(error)
            await trio.sleep(RETRY_AFTER)
        raise InstallError(f"it did not get the wheel: {why}", "`node upgrade WHEEL` again")

    async def _restart(self, trial: Trial) -> None:
        await self.wheels.offload(write_private, trial.verdict, b"was interrupted before it was active")
        if not self.stop.is_set():
            log.info("restarting with release %s", trial.release.name)
            self.trial = trial
            self.stop.set()
        await trio.sleep_forever()

    async def _report(
        self, upgrade: ClusterUpgrade, status: Literal["ready", "done", "failed", "manual"], message: str = ""
    ) -> None:
        if status == "failed":
            log.error("the upgrade has failed on this host: %s", message)
        running = "" if find_install_dir(self.running) is None else self.running.name
        report = ReportHostUpgrade(node=self.me, number=upgrade.number, status=status, running=running, message=message)
        await self.replica.submit(report)


def _tidy(folder: Path, running: Path) -> None:
    """Delete all releases but the running and the current one.  The wheel stays: it may be that of the next upgrade."""
    if (install_dir := find_install_dir(running)) is not None:
        for release in {*install_dir.releases()} - {running, install_dir.current_release()}:
            (release / INSTALLED_BY).unlink()
            release.rename(release.with_name(f"{release.name}.old"))
        for old in running.parent.glob("*.old"):  # Also what a stop has left of one.
            shutil.rmtree(old, ignore_errors=True)
    for note in (*folder.glob("trial-*"), folder / "open"):
        note.unlink(missing_ok=True)
