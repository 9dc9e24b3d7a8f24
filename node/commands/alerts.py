"""Raft log commands for alert receivers, and for silences, which suppress new alerts for a time.

`id` is the id of a receiver, except in RemoveAlertSilence.
"""

from node.commands.command import Command
from node.model import AlertItem, AlertMessage, ReceiverConfig, ToldProblem
from protocol.ids import NodeId


class AddAlertReceiver(Command, ReceiverConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Add an alert receiver: a webhook or an email address."""

    SUBMITTED_BY = "user"
    INSERTS_INTO = "alert_receivers"

    uuid: str


class RemoveAlertReceiver(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Remove an alert receiver and its undelivered messages."""

    SUBMITTED_BY = "user"

    id: int


class AddAlertSilence(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Silence alerts for a time, replacing any silence for the same problems."""

    SUBMITTED_BY = "user"
    INSERTS_INTO = "alert_silences"

    uuid: str
    scope: int
    """The id of the environment whose problems are silenced; 0 for the whole cluster."""
    problem: str = ""
    """The key of the problem to silence; empty for all problems in the scope."""
    seconds: int
    """How long the silence lasts."""
    description: str = ""
    is_by_admin: bool = False
    """Whether an administrator created the silence. Only then does it apply to cluster-wide receivers too."""


class RemoveAlertSilence(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """End a silence early."""

    SUBMITTED_BY = "user"

    id: int


class QueueAlerts(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Add messages to a receiver's outbox, and record which problems it has been notified of (`told`)."""

    SUBMITTED_BY = "leader"

    id: int
    revision: int
    """The receiver's revision as the sender read it. The command increments it, and is refused if it has changed."""
    told: tuple[ToldProblem, ...]
    messages: tuple[AlertMessage, ...]


class RecordAlertDelivery(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record the outcome of an attempt to deliver an alert message."""

    SUBMITTED_BY = "leader"

    id: int
    message: str
    """The id of the message in the receiver's outbox."""
    error: str = ""
    """Why the attempt failed; empty if the message was delivered."""
    gives_up: bool = False
    """Whether to drop the message despite the error, instead of retrying it."""


class RecordAlertRefusal(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record that a receiver has refused a message for good, so that later deliveries do not hide the loss."""

    SUBMITTED_BY = "leader"

    id: int
    refusal: str


class ReportOutageAlert(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record afterwards that the host `node` sent a "no leader" alert to a receiver.

    The host sends this command once there is a leader again, since nothing can be written to the log without a leader.
    """

    SUBMITTED_BY = "host"

    node: NodeId
    id: int
    outages: int
    """The number of outages recorded for the receiver when the alert was sent.

    The first report increments that count, so that other hosts' reports of the same outage are ignored.
    """
    item: AlertItem
    """The problem that the alert described."""
