"""Alert dispatcher: the leader queues and delivers the alerts that node.capabilities.alerts.plan decides on.

Delivery is at least once. A message enters the receiver's outbox in the state before it is sent, and leaves it
afterwards; if the leader dies in between, the next one resends it with the same id. Without a leader, a surviving host
reports the outage (node.capabilities.alerts.outage).

A *receiver* is a webhook or mailbox. Its *scope* is the id of its environment, or CLUSTER_WIDE.
"""

import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from pathlib import Path
from typing import Any
from weakref import WeakValueDictionary

import msgspec
import trio

from node.capabilities.alerts.destination import (
    DeliveryError,
    Destination,
    PartialDeliveryError,
    PermanentDeliveryError,
)
from node.capabilities.alerts.outage import OUTAGE_ALERT_STATUS, OutageAlerts
from node.capabilities.alerts.plan import GIVE_UP_MS, ProblemTracker, delay_ms, is_due, plan_alerts, receivers_of
from node.capabilities.keys.cluster_secrets import ClusterSecrets
from node.capabilities.monitoring.plan.problems.problem import Problem
from node.commands import RecordAlertDelivery, RecordAlertRefusal
from node.consensus.driver import Consensus
from node.model import CLUSTER_WIDE, AlertItem, AlertMessage, AlertReceiver, RefusedError
from node.parts import Part
from node.peers.rpc import PeerClient
from node.plan.internal_networks import admin_only_networks
from node.ports import Offload
from node.replica_ports import Unavailable
from node.runtime.wakeup import Wakeup
from protocol.errors import AuthenticityError
lazy from node.capabilities.alerts.sending import check_destination, deliver

MAX_POLL_INTERVAL = 15.0
"""Longest time between two evaluations of the problem list, in seconds. Alerts due together share a message."""
THREADS = 8
"""Size of a delivery thread pool for cluster-wide receivers; an environment's pools have half as many threads."""

Pool = tuple[int, bool]
"""Key of a delivery thread pool: the receivers' scope, and whether an administrator added them."""

log = logging.getLogger("corral.alerts")


@dataclass(slots=True)
class AlertSender:
    """Delivers alert messages, and tests receivers for the API, in thread pools that cannot block each other."""

    secrets: ClusterSecrets
    now_ms: Callable[[], int]
    _threads: WeakValueDictionary[Pool, trio.CapacityLimiter] = field(default_factory=WeakValueDictionary)

    async def _run(self, pool: Pool, work: Callable[..., Any], *args: Any) -> None:
        scope, is_by_admin = pool
        closed = None if is_by_admin else admin_only_networks(self.secrets.replica.state)
        limiter = self._threads.setdefault(
            pool, trio.CapacityLimiter(THREADS if scope == CLUSTER_WIDE else THREADS // 2)
        )
        await trio.to_thread.run_sync(lambda: work(*args, closed), limiter=limiter, abandon_on_cancel=True)

    def _check_room(self, pool: Pool) -> None:
        if (limiter := self._threads.get(pool)) and limiter.borrowed_tokens >= limiter.total_tokens / 2:
            raise Unavailable("this host is busy with other receivers: try again shortly", 5.0)

    async def send(self, row: AlertReceiver, message: AlertMessage) -> None:
        """Deliver a message to a receiver, or raise DeliveryError."""
        if row.secret is None:
            raise DeliveryError("its URL is lost with the cluster's key: remove the receiver, and add it again")
        try:
            to = msgspec.json.decode(self.secrets.open(row.secret, row.secret_purpose), type=Destination)
        except AuthenticityError, msgspec.DecodeError:
            raise DeliveryError("this host cannot read its URL yet: try again shortly") from None
        cluster = self.secrets.replica.state.cluster.id
        await self._run((row.scope, row.is_by_admin), _deliver, to, row.format, message, cluster)

    async def check(self, to: Destination, scope: int, *, is_by_admin: bool) -> None:
        """Validate the destination `to` without sending anything.

        `scope` is the receiver's environment id, or CLUSTER_WIDE. `is_by_admin` says that an administrator has
        configured the destination; only then may it be an internal address.

        Raises DeliveryError if its CA certificate is invalid, or if its host has no allowed IP address. Raises
        Unavailable if the thread pool for these receivers is busy.
        """
        self._check_room((scope, is_by_admin))
        await self._run((scope, is_by_admin), _check, to)

    async def test(self, row: AlertReceiver) -> None:
        """Send a test message."""
        self._check_room((row.scope, row.is_by_admin))
        now, what = self.now_ms(), f"Alerts reach the receiver {row.name}"
        item = AlertItem(key="test", kind="test", severity="warning", what=what, since=now)
        await self.send(row, AlertMessage(id=f"{row.uuid[:8]}-{now}-test", status="test", at=now, items=(item,)))


def _deliver(*args: Any) -> None:
    """Call `deliver`.  Naming it loads the HTTP client, which must happen in the thread; likewise in `_check`."""
    deliver(*args)


def _check(to: Destination, closed: list[str] | None) -> None:
    check_destination(to, closed)


class AlertDispatcher:
    """Turns lasting problems into alerts and delivers them. Idle while no receiver is configured.

    `problems` returns the cluster's current problems. `file` records the outage alerts sent while there was no leader.
    `is_removed` tells whether this host was removed from the cluster, in which case it reports no outage.
    """

    def __init__(
        self,
        consensus: Consensus,
        problems: Callable[[], Awaitable[Sequence[Problem]]],
        send: Callable[[AlertReceiver, AlertMessage], Awaitable[None]],
        link: PeerClient,
        file: Path,
        offload: Offload,
        is_removed: Callable[[], bool],
    ) -> None:
        self._consensus, self._problems, self._send, self._is_removed = consensus, problems, send, is_removed
        self._outage = OutageAlerts(consensus, send, link, file, offload)
        self._wakeup = Wakeup()
        self._watch: ProblemTracker | None = None
        self._busy: set[int] = set()
        self._delivered: dict[int, str] = {}
        """By receiver id, the id of a delivered message whose delivery is not recorded in the state yet."""
        self._refused: dict[int, str] = {}
        """By receiver id, the id of the message of the last attempt, if the receiver has refused it for good."""

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        handlers = OUTAGE_ALERT_STATUS.serve(self._outage.answer)
        return Part("alerts", self.run, wakes_on=("alert_receivers",), wake=self._wakeup.set, handlers=handlers)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Poll the problem list and send the due alerts, until cancelled.

        There are at least four polls within the time that a problem must last to cause an alert.
        """
        task_status.started()
        async with trio.open_nursery() as nursery:
            while True:
                if not receivers_of(self._consensus.state):
                    self._watch = None
                    await self._wakeup.wait(at_most=inf)
                    continue
                interval = min(delay_ms(self._consensus.state) / 4000, MAX_POLL_INTERVAL)
                with suppress(Unavailable):
                    await self._poll(nursery, interval)
                await trio.sleep(interval)

    async def _poll(self, nursery: trio.Nursery, interval: float) -> None:
        if not self._is_removed():
            await self._outage.check(nursery, self._problems, self._consensus.time_ms(), interval)
        if not self._consensus.leads_currently:
            self._watch = None
            return
        problems, now = await self._problems(), self._consensus.time_ms()
        watch = self._watch = self._watch or ProblemTracker(now)
        watch.note(problems, now, delay_ms(self._consensus.state))
        for row in receivers_of(self._consensus.state):
            await trio.lowlevel.checkpoint()
            if command := plan_alerts(self._consensus.state, row, problems, watch, now):
                with suppress(RefusedError):
                    await self._consensus.submit(command)
            if row.id not in self._busy and (command or row.outbox):
                self._busy.add(row.id)
                nursery.start_soon(self._empty_outbox, row.id)

    async def _empty_outbox(self, receiver_id: int) -> None:
        try:
            with suppress(RefusedError, Unavailable):
                while self._consensus.leads_currently and (
                    row := self._consensus.state.alert_receivers.get(receiver_id)
                ):
                    if not (is_due(row, self._consensus.time_ms()) or self._waits_behind_refusal(row)):
                        break
                    await self._consensus.submit(await self._attempt(row, row.outbox[0]))
                    self._delivered.pop(receiver_id, None)
        finally:
            self._busy.discard(receiver_id)

    def _waits_behind_refusal(self, row: AlertReceiver) -> bool:
        """Whether another message follows a refused one; the backoff does not apply to it."""
        return row.id in self._refused and any(each.id != self._refused[row.id] for each in row.outbox)

    async def _attempt(self, row: AlertReceiver, message: AlertMessage) -> RecordAlertDelivery:
        self._refused.pop(row.id, None)
        try:
            if self._delivered.get(row.id) != message.id:
                await self._send(row, message)
        except DeliveryError as error:
            log.log(logging.DEBUG if row.failures else logging.WARNING, "receiver %s fails: %s", row.name, error)
            if is_refused := isinstance(error, PermanentDeliveryError):
                self._refused[row.id] = message.id
            # Never drop the last message: only a delivery shows that the receiver works again.
            gives_up = len(row.outbox) > 1 and (is_refused or self._consensus.time_ms() - message.at > GIVE_UP_MS)
            if gives_up and is_refused:
                with suppress(RefusedError, Unavailable):
                    why = f"{error} (the alert was: {message.items[0].what})"
                    await self._consensus.submit(RecordAlertRefusal(id=row.id, refusal=why))
            gives_up |= isinstance(error, PartialDeliveryError)
            return RecordAlertDelivery(id=row.id, message=message.id, error=str(error), gives_up=gives_up)
        self._delivered[row.id] = message.id
        return RecordAlertDelivery(id=row.id, message=message.id)
