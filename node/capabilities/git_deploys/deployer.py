"""Polls the branches that stacks follow, and carries out the redeploys of those stacks, while this node is the leader.

All that touches a repository runs in a subprocess (node.cli.git_deploy), which is an ordinary client of the API. A poll
that finds nothing new writes nothing to the Raft log.
"""

import codecs
import logging
import signal
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field
from math import inf
from weakref import WeakValueDictionary

import msgspec
import trio

from node.auth.access import authenticate_issuer, effective_role
from node.auth.deployment_keys import deployment_key
from node.capabilities.catalog.job import FetchJob, FetchLimits
from node.capabilities.git_deploys import plan
from node.capabilities.git_deploys.job import DeployJob, DeployResult, FetchedHead
from node.capabilities.keys.cluster_secrets import ClusterSecrets
from node.commands import AdvanceGitDeployment, RedeployStack, ReportGitFetch
from node.model import CLUSTER_WIDE, GitCommit, GitSource, Redeploy, RedeployStatus, RedeployStep, RefusedError, Stack
from node.parts import Part
from node.plan.internal_networks import admin_only_networks
from node.replica_ports import Replica, Unavailable
from node.runtime.processes import open_program
from node.runtime.wakeup import Wakeup
from node.state.confinement import is_accepted
from node.state.tables.git_sources import MAX_LOG_CHARS, release_of, ssh_host
from node.state.tables.releases import latest_number
from protocol.errors import AuthenticityError

POLL_INTERVAL = 60.0
RETRY_DELAY = 2.0
"""Seconds after which a redeploy starts again if the cluster has not accepted its progress."""
RELEASE_POLL_INTERVAL = 0.25
FETCH_TIMEOUT = FetchLimits().timeout + 10
DEPLOY_TIMEOUT = 3600.0
LOG_INTERVAL = 1.0
"""Least number of seconds between two writes of a deployment's output to the Raft log."""
LOG_CHARS_PER_SECOND = 4000
"""The rate to which longer pauses limit those writes. Of faster output, only the end is kept."""
POLLS_AT_ONCE, DEPLOYMENTS_AT_ONCE = 2, 3
"""Limits for each environment, so that the slow builds or servers of one delay no other."""
ALL_POLLS_AT_ONCE, ALL_DEPLOYMENTS_AT_ONCE = 4, 6
"""Limits for all environments together. No environment can take more than half, and free places go in turn."""

log = logging.getLogger("corral.git")


@dataclass(slots=True, eq=False)
class GitDeployer:
    """Background task that follows the branches of all git sources. Without any, it only waits."""

    replica: Replica
    leads: Callable[[], bool]
    """Returns whether this node is the Raft leader."""
    secrets: ClusterSecrets
    lasting_key: Callable[[], bytes]
    """Returns the key from which the API keys of deployments are derived."""
    api_url: str
    """Where a process on this host reaches this node's API over TCP. On the unix socket it would be root."""
    now_ms: Callable[[], int]
    wakeup: Wakeup = field(default_factory=Wakeup)
    _limiters: WeakValueDictionary[tuple[int, int], trio.CapacityLimiter] = field(default_factory=WeakValueDictionary)
    """The limiters that are in use, by environment id (or CLUSTER_WIDE) and limit."""

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part(
            "git deployer", self.run, wakes_on=("stacks", "git_sources", "group", "cluster"), wake=self.wakeup.set
        )

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Keep one task for each source, until cancelled. It is replaced whenever a redeploy begins or ends.

        So it is when a deployment is detached, which ends the subprocess.
        """
        task_status.started()
        tasks: dict[tuple[int, int, bool], trio.CancelScope] = {}
        async with trio.open_nursery() as nursery:
            while True:
                state = self.replica.state
                stacks = (
                    state.stacks[each] for each in state.git_sources if self.leads() and not state.cluster.is_paused
                )
                running = {row.id: row.running_redeploy for row in stacks if row.state == "active"}
                wanted = {
                    (stack_id, redeploy.number if redeploy else 0, state.git_sources[stack_id].is_detached)
                    for stack_id, redeploy in running.items()
                }
                for key in tasks.keys() - wanted:
                    tasks.pop(key).cancel()
                for key in sorted(wanted - tasks.keys()):
                    tasks[key] = trio.CancelScope()
                    nursery.start_soon(self._follow, state.stacks[key[0]], tasks[key])
                # Nothing wakes this loop at the moment when a new leader has caught up.
                is_busy = any(state.stacks[each].running_redeploy for each in state.git_sources)
                await self.wakeup.wait(at_most=RETRY_DELAY if is_busy else POLL_INTERVAL if state.git_sources else inf)

    @asynccontextmanager
    async def take_turn(self, stack: Stack) -> AsyncIterator[None]:
        """Wait until the limits allow a subprocess for the stack's running redeploy, or else for a poll.

        The environment's limit comes first, so that only a few of its stacks are ever ahead of those of another.
        """
        redeploy = stack.running_redeploy
        own, total = (DEPLOYMENTS_AT_ONCE, ALL_DEPLOYMENTS_AT_ONCE) if redeploy else (POLLS_AT_ONCE, ALL_POLLS_AT_ONCE)
        with ExitStack() as held:
            for scope, limit, name in ((stack.environment_id, own, "environment"), (CLUSTER_WIDE, total, "cluster")):
                limiter = self._limiters.setdefault((scope, limit), trio.CapacityLimiter(limit))
                try:
                    limiter.acquire_nowait()
                except trio.WouldBlock:
                    if redeploy:
                        why = f"it waits for its turn: the {name} runs {limit} deployments at once"
                        queued = AdvanceGitDeployment(id=stack.id, redeploy=redeploy.number, queued_for=why)
                        await self.replica.submit(queued)
                    await limiter.acquire()
                held.callback(limiter.release)
            yield

    async def _follow(self, stack: Stack, scope: trio.CancelScope) -> None:
        stack_id, redeploy = stack.id, stack.running_redeploy
        with scope:
            while True:
                if redeploy is None:
                    await trio.sleep(POLL_INTERVAL)
                try:
                    async with self.take_turn(stack):
                        if source := self.replica.state.git_sources.get(stack_id):
                            await (self._redeploy(source, redeploy) if redeploy else self.poll(source))
                except* (RefusedError, Unavailable, OSError) as errors:
                    log.warning("following the branch of stack 1e%d is postponed: %s", stack_id, errors.exceptions[0])
                await trio.sleep(RETRY_DELAY)

    async def poll(self, source: GitSource) -> None:
        """Request a redeploy if the branch has moved, or can be read again after an error."""
        if plan.is_stopped(self.replica.state, self.replica.state.stacks[source.id]):
            return
        async with self._fetch(source, source.tried, only_id=True) as (_, head):
            if head.error:
                await self._report(source, head)
            elif head.commit or source.error:
                await self.replica.submit(RedeployStack(id=source.id, who="poll"))

    async def _redeploy(self, source: GitSource, redeploy: Redeploy) -> None:
        await self._wait_for_release(source.id)
        source = self.replica.state.git_sources.get(source.id, source)
        result = plan.outcome_without_fetch(self.replica.state, source, redeploy)
        if result is None:
            async with self._fetch(source, plan.known_commit(source, redeploy)) as (process, head):
                await self._report(source, head)
                if process and head.commit:
                    result = await self._deploy(source, redeploy, process, head.commit)
                else:
                    result = plan.outcome("failed", head.error) if head.error else plan.outcome_without_news(source)
        await self._wait_for_release(source.id)
        await self.replica.submit(AdvanceGitDeployment(id=source.id, redeploy=redeploy.number, outcome=result))

    async def _wait_for_release(self, stack_id: int) -> None:
        """Wait until the open deployment has no release under way. A release outlives the process that began it."""
        while source := self.replica.state.git_sources.get(stack_id):
            if not ((release := release_of(self.replica.state.stacks[stack_id], source)) and release.is_open):
                return
            await trio.sleep(RELEASE_POLL_INTERVAL)

    async def _report(self, source: GitSource, head: FetchedHead) -> None:
        if head.error != source.error or (head.host_key and not source.host_key):
            report = ReportGitFetch(id=source.id, url=source.url, error=head.error, host_key=head.host_key)
            await self.replica.submit(report)

    def _fetch_job(self, source: GitSource, known: str, only_id: bool) -> FetchJob | str:
        """Return the job that fetches a source with the current rights of its issuer, or why there is none."""
        state, is_ssh, secret = self.replica.state, ssh_host(source.url) is not None, ""
        issuer = authenticate_issuer(source.issuer, state, self.now_ms())
        if effective_role(issuer, state, source.scope) not in ("owner", "member"):
            return "whoever set up the source may no longer deploy: take it over with `node stack git set STACK`"
        if not is_accepted(state, state.environments[source.scope]):
            return "no administrator has accepted this environment: ask one to add a host to it"
        if source.username or is_ssh:
            if source.secret is None:
                return "the token or key is lost with the last host that could read it: set the source again"
            try:
                secret = self.secrets.open(source.secret, source.secret_purpose)
            except AuthenticityError:
                return "the leader cannot read the token or key yet"
        return FetchJob(
            url=source.url,
            branch=source.branch,
            login=f"{source.username}:{secret}" if source.username else "",
            ssh_key=secret if is_ssh else "",
            host_key=source.host_key,
            closed_networks=None if issuer.kind == "admin" else admin_only_networks(state),
            known=known,
            only_id=only_id,
        )

    @asynccontextmanager
    async def _fetch(
        self, source: GitSource, known: str, *, only_id: bool = False
    ) -> AsyncIterator[tuple[trio.Process | None, FetchedHead]]:
        """Start the subprocess, and yield it with what it has fetched. It ends with the block."""
        if isinstance(job := self._fetch_job(source, known, only_id), str):
            yield None, FetchedHead(error=job)
            return
        argv = [sys.executable, "-P", "-m", "node.cli.git_deploy"]
        async with open_program(argv, stop_signal=signal.SIGTERM) as process:
            head = FetchedHead(error="the process that fetches the repository has hung or crashed")
            with trio.move_on_after(FETCH_TIMEOUT), suppress(msgspec.DecodeError):
                head = msgspec.json.decode(await _ask(process, job), type=FetchedHead)
            yield process, head

    async def _deploy(
        self, source: GitSource, redeploy: Redeploy, process: trio.Process, commit: GitCommit
    ) -> RedeployStep:
        """Open a deployment, let the process carry it out, and return the result."""
        step = AdvanceGitDeployment(id=source.id, redeploy=redeploy.number)
        await self.replica.submit(msgspec.structs.replace(step, commit=commit))
        earlier = (each.after_release for each in source.deployments if each.redeploy == redeploy.number)
        release = next(earlier, latest_number(self.replica.state.stacks[source.id]))
        job = DeployJob(
            stack=self.replica.state.stacks[source.id].name,
            path=source.path,
            variables=source.variables,
            domain=source.domain,
            api_url=f"{self.api_url}/v1/projects/1a{source.scope}",
            api_key=deployment_key(self.lasting_key(), source, source.next_deployment_number),
            input_digests=source.input_digests,
            closed_networks=admin_only_networks(self.replica.state),
        )
        result = DeployResult(error=f"it was not done after {DEPLOY_TIMEOUT / 60:g} minutes")
        with trio.move_on_after(DEPLOY_TIMEOUT):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._copy_log, process, step)
                answer = await _ask(process, job)
            result = DeployResult(error=f"the process has ended with the status {await process.wait()}")
            with suppress(msgspec.DecodeError):
                result = msgspec.json.decode(answer, type=DeployResult)
                if result.input_digests not in ({}, source.input_digests):
                    await self.replica.submit(msgspec.structs.replace(step, input_digests=result.input_digests))
        has_released = latest_number(self.replica.state.stacks[source.id]) != release
        status: RedeployStatus = "upgraded" if has_released or result.stopped else "unchanged"
        return plan.outcome_of_commit(commit.id, result.error, status, result.stopped)

    async def _copy_log(self, process: trio.Process, step: AdvanceGitDeployment) -> None:
        """Append the process's standard error to the open deployment's log, until it ends."""
        assert process.stderr is not None
        decode, text, due_at = codecs.getincrementaldecoder("utf-8")("replace").decode, "", 0.0
        while True:
            with trio.move_on_at(due_at if text else inf) as pause:
                if not (chunk := await process.stderr.receive_some()):
                    break
                text = (text + decode(chunk))[-MAX_LOG_CHARS:]
            if pause.cancelled_caught:
                await self.replica.submit(msgspec.structs.replace(step, log=text))
                text, due_at = "", trio.current_time() + max(LOG_INTERVAL, len(text) / LOG_CHARS_PER_SECOND)
        if text:
            await self.replica.submit(msgspec.structs.replace(step, log=text))


async def _ask(process: trio.Process, job: FetchJob | DeployJob) -> bytes:
    """Send a job to the process, and return the line with which it answers; empty if it ends without one."""
    assert process.stdin is not None
    assert process.stdout is not None
    with suppress(trio.BrokenResourceError):
        await process.stdin.send_all(msgspec.json.encode(job) + b"\n")
    line = b""
    while not line.endswith(b"\n") and (chunk := await process.stdout.receive_some()):
        line += chunk
    return line
