"""Pre-pulls images onto this host when a user requests it (`node pull`), and reports the results.

The requests are read from the cluster state, so a pull that a restart interrupts is started again. The local
images of an upgrade are fetched without a request, so that they travel while it waits for a job or an earlier batch.
"""

import logging
from contextlib import suppress
from typing import Protocol

import trio
from msgspec.structs import replace

from node.capabilities.images.builds import Fetch, pull_image
from node.capabilities.images.plan import find_upcoming_images
from node.commands import AnyCommand, ReportPull
from node.model import Done, PullTask, RefusedError, State, host_of_node
from node.parts import Part
from node.plan.host.agent_steps import Pull
from node.plan.host.logins import find_login
from node.plan.leader.pull_tasks import PULL_TIMEOUT_MS, TIMEOUT_MESSAGE, pulls_of_host
from node.ports import Engine, EngineError
from node.replica_ports import Unavailable
from node.runtime.logs import name_error
from node.runtime.wakeup import Wakeup
from node.state.tables.pull_tasks import MAX_ERROR
from protocol.ids import NodeId

MAX_CONCURRENT_PULLS = 2
"""Maximum number of pre-pulls at a time on this host.

This is below the engine's own limit of parallel pulls, so that starting containers need not wait for pre-pulls.
"""
MIN_POLL_INTERVAL = 0.1
"""Shortest time between two scans of the cluster state, in seconds."""
MAX_POLL_INTERVAL = 30.0
"""Longest time between two scans of the cluster state for pull requests, in seconds."""
RETRY_AFTER = 1.0
"""Seconds between attempts to report a result while there is no leader."""

log = logging.getLogger("corral.images")


class PullerReplica(Protocol):
    """Reads the cluster state and submits changes through Raft; implemented by node.consensus.driver.Consensus."""

    @property
    def state(self) -> State: ...

    async def submit(self, command: AnyCommand, *, timeout: float = 10.0) -> Done: ...


class ImagePuller:
    """The pull loop of this host."""

    def __init__(
        self,
        me: NodeId,
        replica: PullerReplica,
        engine: Engine,
        *,
        seal_private: bytes = b"",
        fetch: Fetch | None = None,
    ) -> None:
        """Create the puller of the node `me`.

        `seal_private` is this host's private key, needed to decrypt registry passwords. `fetch` copies images that are
        in no registry from other hosts.
        """
        self._me = me
        self._replica = replica
        self._engine = engine
        self._seal_private = seal_private
        self._fetch = fetch
        self._busy: set[int] = set()
        self._limit = trio.CapacityLimiter(MAX_CONCURRENT_PULLS)
        self._prefetch_limit = trio.CapacityLimiter(MAX_CONCURRENT_PULLS)
        self.wakeup = Wakeup()

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("image puller", self.run, wakes_on=("pull_tasks", "services"), wake=self.wakeup.set)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Pull the images that the state wants on this host, until cancelled."""
        self._busy.clear()  # Pulls of an earlier run have ended.
        upcoming = set[str]()
        async with trio.open_nursery() as nursery:
            task_status.started()
            while True:
                host = host_of_node(self._replica.state, self._me)
                for task in () if host is None else pulls_of_host(self._replica.state, host.id):
                    if task.id not in self._busy:
                        self._busy.add(task.id)
                        nursery.start_soon(self._pull_and_report, task)
                begun, upcoming = upcoming, find_upcoming_images(self._replica.state, host) if host else set()
                for image in sorted(upcoming - begun):
                    nursery.start_soon(self._prefetch, image)
                await self.wakeup.wait(at_most=MAX_POLL_INTERVAL, min_interval=MIN_POLL_INTERVAL)

    async def _prefetch(self, image: str) -> None:
        """Try once; the agent fetches the image again when a container needs it, and reports a failure."""
        async with self._prefetch_limit:
            with suppress(EngineError):
                if self._fetch is not None and not await self._engine.has_image(image):
                    await self._fetch(image)

    async def _pull_and_report(self, task: PullTask) -> None:
        report = ReportPull(node=self._me, id=task.id, error=TIMEOUT_MESSAGE)
        async with self._limit:
            # By then the leader has given up this pull; it must not delay others.
            with trio.move_on_after(PULL_TIMEOUT_MS / 1000):
                report = await self._pull(task)
                with suppress(EngineError):
                    report = replace(report, build=await self._engine.find_image(task.image))
        await self._report(report)
        self._busy.discard(task.id)

    async def _pull(self, task: PullTask) -> ReportPull:
        """Pull the image.  In mode `cached`, hosts without the image do nothing; in mode `all`, having it is enough."""
        done = self._success_report(task)
        try:
            if task.mode == "all" or await self._engine.has_image(task.image):
                why = f"{task.image} is pulled in advance"
                log.info("pull: %s", why)
                state = self._replica.state
                host = host_of_node(state, self._me)
                login = None if host is None else find_login(state, task.environment_id, task.image, host)
                pull = Pull(
                    key=task.uuid, image=task.image, why=why, login=login, spares_host_login=task.spares_host_login
                )
                return self._success_report(task, await pull_image(self._engine, pull, self._seal_private, self._fetch))
        except EngineError as error:
            log.warning("the pull of %s failed: %s", task.image, error)
            if task.mode == "all" and await self._has(task.image):
                return self._success_report(task, str(error))
            return replace(done, error=str(error))
        except Exception as error:
            # If raised, the error would end all other pulls, too.
            log.exception("the pull of %s failed: please report this", task.image)
            return replace(done, error=f"{name_error(error)}: see this host's log")
        return done

    def _success_report(self, task: PullTask, warning: str | None = None) -> ReportPull:
        return ReportPull(node=self._me, id=task.id, warning=warning[:MAX_ERROR] if warning else None)

    async def _has(self, image: str) -> bool:
        try:
            return await self._engine.has_image(image)
        except EngineError:
            return False

    async def _report(self, report: ReportPull) -> None:
        """Report the result, however long there is no leader; the leader may have given up this pull meanwhile."""
        while True:
            try:
                await self._replica.submit(report)
            except Unavailable as error:
                log.debug("a report was not accepted: %s", error)
                await trio.sleep(RETRY_AFTER)
            except RefusedError as error:
                log.debug("a report came too late: %s", error)
                return
            else:
                return
