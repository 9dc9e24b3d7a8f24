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

from node.capabilities.self_upgrade.archive_store import ARCHIVE_PART, UpgradeStore
from node.capabilities.self_upgrade.plan import UpgradeStep, plan_own_upgrade
from node.commands import ReportHostUpgrade
from node.installation.archives import ARCHITECTURE
from node.installation.layout import INSTALLED_BY, InstallDir, InstallError, find_install_dir, installed_by
from node.installation.releases import install_release
from node.installation.trial import Trial
from node.model import ClusterUpgrade, RefusedError, ReleaseArchive, host_of_node
from node.parts import Part
from node.peers.rpc import RpcError
from node.plan.barrier import is_before_barrier
from node.replica_ports import Replica, Unavailable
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
    archives: UpgradeStore
    running: Path
    """The release folder of this process."""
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
        handlers = ARCHIVE_PART.serve(self.archives.answer)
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
        return self.archives.folder / "open"

    def _verdict(self, upgrade: ClusterUpgrade) -> Path:
        return self.archives.folder / f"trial-{upgrade.number}"

    def _plan(self) -> tuple[UpgradeStep, Path]:
        """Return the next step, and the release that this host is to run."""
        upgrade, host = self.replica.state.cluster.upgrade, host_of_node(self.replica.state, self.me)
        if upgrade is None or host is None:
            return "rest", self.running
        install_dir, target = find_install_dir(self.running), self.running
        if install_dir is not None and not upgrade.is_rollback:
            archive = upgrade.release.archive_for(ARCHITECTURE)
            target = install_dir.release(upgrade.release.version, archive.digest if archive else "missing")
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
        # A leader of 0.5 finishes an upgrade before the barrier, too. Until then, a person may need the old release.
        may_tidy = self._marker.exists() and not is_before_barrier(self.replica.state)
        return "rest" if step == "tidy" and not may_tidy else step, target

    async def _act(self) -> None:
        (step, target), upgrade = self._plan(), self.replica.state.cluster.upgrade
        if upgrade is None or step == "rest":
            return
        if step == "tidy":
            await self.archives.offload(_tidy, self.archives.folder, self.running)
            return
        try:
            self.archives.folder.mkdir(mode=0o700, exist_ok=True)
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
            await self.archives.offload(install_dir.make_current, target)
            await self._report(upgrade, "done")

    async def _install(self, upgrade: ClusterUpgrade, install_dir: InstallDir, target: Path) -> None:
        if installed_by(target) == "installer":
            return
        if upgrade.is_rollback:
            raise InstallError(f"its previous release {target} is gone", "`node upgrade` with the archive of that one")
        if (archive := upgrade.release.archive_for(ARCHITECTURE)) is None:
            try_ = "`node upgrade` with one archive for each architecture"
            raise InstallError(f"it needs the archive for {ARCHITECTURE}", try_)
        await self._fetch(upgrade, archive)
        log.info("installing release %s beside the running one", target.name)
        path = self.archives.path(archive.digest)
        await trio.to_thread.run_sync(install_release, install_dir, path, abandon_on_cancel=True)

    async def _fetch(self, upgrade: ClusterUpgrade, archive: ReleaseArchive) -> None:
        """Get the archive from the host that had it first, or from one that is ready."""
        with suppress(RefusedError):
            await self.archives.complete([archive.digest])
            return None
        why = "no other host has it"
        for attempt in range(FETCH_ATTEMPTS):
            state = self.replica.state
            latest = state.cluster.upgrade or upgrade
            holders = [upgrade.source, *(int(each) for each, own in latest.hosts.items() if own.status == "ready")]
            # A ready host may have another architecture.
            host = state.hosts.get(upgrade.source if attempt % 2 else self.rng.choice(holders))
            try:
                if host is not None and host.node != self.me:
                    return await self.archives.fetch(archive, host.node)
            except (RpcError, RefusedError) as error:
                why = str(error)
            await trio.sleep(RETRY_AFTER)
        raise InstallError(f"it did not get the archive: {why}", "`node upgrade ARCHIVE` again")

    async def _restart(self, trial: Trial) -> None:
        await self.archives.offload(write_private, trial.verdict, b"was interrupted before it was active")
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
    """Delete all releases but the running and the current one.  Archives stay: they may be for the next upgrade."""
    if (install_dir := find_install_dir(running)) is not None:
        for release in {*install_dir.releases()} - {running, install_dir.current_release()}:
            (release / INSTALLED_BY).unlink()
            release.rename(release.with_name(f"{release.name}.old"))
        for old in running.parent.glob("*.old"):  # Also what a stop has left of one.
            shutil.rmtree(old, ignore_errors=True)
    for note in (*folder.glob("trial-*"), folder / "open"):
        note.unlink(missing_ok=True)
