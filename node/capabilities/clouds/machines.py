"""Reconciler for cloud machines: creates, polls and destroys their instances at the cloud provider.

Only the leader reconciles; any host may query a provider for the API. node.capabilities.clouds.plan picks the calls.
Each machine has at most one call in flight, in a thread.

Before it creates an instance, the leader *claims* the machine in the Raft log, so that no later leader creates another.
"""

import hashlib
import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from random import Random

import msgspec
import trio

from node.capabilities.clouds import plan as plan
from node.capabilities.clouds.cloud import DRIVERS, Cloud, CloudError, CloudSettings, connect
from node.capabilities.keys.cluster_secrets import ClusterSecrets
from node.commands import ClaimMachine, ReportMachine
from node.membership.join_script.user_data import render_user_data
from node.model import CloudMachine, RefusedError
from node.parts import Part
from node.plan.tokens import TokenCreator, new_token_uuid
from node.ports import Offload
from node.replica_ports import Replica, Unavailable
from node.runtime.wakeup import Wakeup
from node.state.tables.clouds import live_machines
from protocol.errors import AuthenticityError
from protocol.ids import NodeId
from protocol.tokens import new_join_token, render_token, token_secret_hash

POLL = 5.0
"""Seconds between two reconciliations of one machine."""
SLOW_POLL = 60.0
"""Seconds between two reconciliations of a machine that has an error message."""
MAX_CONCURRENT_CALLS = 4
CLAIM_MS = 60_000
"""Maximum milliseconds between claiming a machine and calling `create`; a leader that is later skips the call."""

log = logging.getLogger("corral.machines")


async def in_thread[T](work: Callable[[], T]) -> T:
    """Run a blocking call in a thread that is abandoned on cancellation. Callers must limit the number of threads."""
    return await trio.to_thread.run_sync(work, abandon_on_cancel=True, limiter=trio.CapacityLimiter(1))


@dataclass(slots=True, eq=False)
class CloudMachines:
    """Makes all of this node's calls to cloud providers."""

    me: NodeId
    replica: Replica
    secrets: ClusterSecrets
    now_ms: Callable[[], int]
    rng: Random
    connect: Callable[[str, CloudSettings], Cloud] = connect
    """Builds a cloud driver from its name and settings."""
    offload: Offload = in_thread
    _wakeup: Wakeup = field(default_factory=Wakeup)
    _for_machines: trio.Semaphore = field(default_factory=lambda: trio.Semaphore(MAX_CONCURRENT_CALLS))
    _for_api: trio.Semaphore = field(default_factory=lambda: trio.Semaphore(MAX_CONCURRENT_CALLS))

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("machines", self.run, wakes_on=("machines",), wake=self._wakeup.set)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Reconcile all machines while this node is the leader."""
        task_status.started()
        due: dict[int, tuple[float, str]] = {}
        """By machine id: the time of the next poll, and the last state. A change of state triggers a poll at once."""

        async def reconcile_and_reschedule(row: CloudMachine) -> None:
            with suppress(RefusedError, Unavailable):  # The row has changed, or the next leader does it.
                async with self._for_machines:
                    await self._reconcile(row.id)
            due[row.id] = trio.current_time() + (SLOW_POLL if row.message else POLL), row.state

        async with trio.open_nursery() as nursery:
            while True:
                rows = live_machines(self.replica.state)
                for gone in due.keys() - {row.id for row in rows}:
                    del due[gone]
                for row in rows if self.replica.consensus.leader == self.me else ():
                    at, state = due.get(row.id, (0.0, ""))
                    if at < inf and (at <= trio.current_time() or state != row.state):
                        due[row.id] = inf, row.state
                        nursery.start_soon(reconcile_and_reschedule, row)
                await self._wakeup.wait(at_most=POLL / 2 if rows else inf)

    def settings_of(self, row: CloudMachine) -> CloudSettings:
        """Return a machine's driver settings, including the decrypted cloud credentials; raises CloudError."""
        if row.secret is None:
            raise CloudError(f"its keys are lost: give them again with `node host keys {row.name}`")
        try:
            keys = self.secrets.open(row.secret, row.secret_purpose)
        except AuthenticityError:
            raise CloudError("this host cannot read the keys yet") from None
        return msgspec.convert(row.settings | msgspec.json.decode(keys), DRIVERS[row.driver][0])

    async def ask[T](self, driver: str, settings: CloudSettings, question: Callable[[Cloud], T]) -> T:
        """Build the named driver, run `question` on it in a thread, and return the result; raises CloudError.

        This serves API requests, which have their own concurrency limit.
        """
        async with self._for_api:
            return await self._call(lambda: question(self.connect(driver, settings)))

    async def _call[T](self, work: Callable[[], T]) -> T:
        try:
            answer: T = await self.offload(work)
        except CloudError:
            raise
        except Exception as error:  # Its text may contain a key, and it must not abort the calls for other machines.
            log.error("a cloud driver has failed with %s", type(error).__name__)
            raise CloudError(f"the driver has failed with {type(error).__name__}") from None
        return answer

    async def _reconcile(self, machine_id: int) -> None:
        state, now = self.replica.state, self.now_ms()
        row = state.machines.get(machine_id)
        if row is None or row.removed is not None:
            return
        report = plan.after_hosts(state, row, now)
        if report is None and (call := plan.due_call(state, row, tuple(self.replica.consensus.voters))):
            try:
                report = await self._call_provider(call, row, now)
            except CloudError as error:
                report = plan.after_error(self.replica.state.machines.get(row.id, row), error)
        if report is not None:
            await self.replica.submit(report)

    async def _call_provider(self, call: plan.CloudCall, row: CloudMachine, now: int) -> ReportMachine | None:
        settings = self.settings_of(row)
        cloud = await self._call(lambda: self.connect(row.driver, settings))
        if call == "find":
            return plan.after_find(row, await self._call(lambda: cloud.find(row.uuid)), now)
        if call == "destroy":
            return plan.after_destroy(row, await self._call(lambda: cloud.destroy(row.uuid)), now)
        return await self._create(cloud, row)

    async def _create(self, cloud: Cloud, row: CloudMachine) -> ReportMachine | None:
        """Claim the machine in the Raft log, then create its instance.

        All preparation that can fail precedes the claim. The join token's secret is never stored in the state.
        """
        ca = self.replica.state.cluster.ca
        token, now = (
            new_join_token(f"1a{row.host_environment_id}", hashlib.sha256(ca).digest(), self.rng),
            self.now_ms(),
        )
        user_data = render_user_data(
            row.join_url, render_token(token), row.archive_digest, ca, name=row.name, labels=row.labels
        )
        claim = ClaimMachine(
            id=row.id,
            token_uuid=new_token_uuid(TokenCreator(), self.rng),
            token_id=token.token_id,
            secret_hash=token_secret_hash(token.secret),
            expires=now + plan.JOIN_MS,
            quiet_ms=plan.QUIET_MS,
        )
        ports = plan.ports_of(self.replica.state, row)
        await self.replica.submit(claim)

        def create() -> None:
            if self.now_ms() > now + CLAIM_MS:
                raise CloudError("the leader was held up, and has not asked the provider", is_refusal=True)
            cloud.create(row.uuid, row.name, user_data, ports)

        try:
            await self._call(create)
        except CloudError as error:
            if not error.is_refusal:
                raise
            return plan.after_refusal(self.replica.state.machines.get(row.id, row), str(error), self.now_ms())
        return None
