"""Commands for the receivers of alerts, and for silences."""

from node.commands.command import Command
from node.model import AlertItem, AlertMessage, ReceiverConfig, ToldProblem
from protocol.ids import NodeId


class AddAlertReceiver(Command, ReceiverConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Add an alert receiver: a webhook or an email address."""

    BY = "people"
    MAKES = "alert_receivers"

    uuid: str


class RemoveAlertReceiver(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Remove an alert receiver and its undelivered messages."""

    BY = "people"

    id: int


class AddAlertSilence(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Silence alerts for a time, replacing any silence for the same problems."""

    BY = "people"
    MAKES = "alert_silences"

    uuid: str
    scope: int
    problem: str = ""
    seconds: int
    description: str = ""
    is_by_admin: bool = False


class RemoveAlertSilence(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """End a silence early."""

    BY = "people"

    id: int


class QueueAlerts(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Add messages to a receiver's outbox, and record which problems it has been notified of (`told`)."""

    BY = "leader"

    id: int
    revision: int
    """Revision of the receiver's row on which this command is based."""
    told: tuple[ToldProblem, ...]
    messages: tuple[AlertMessage, ...]


class RecordAlertDelivery(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record the outcome of an attempt to deliver an alert message."""

    BY = "leader"

    id: int
    message: str
    error: str = ""
    gives_up: bool = False


class ReportOutageAlert(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record that a receiver got a "no leader" alert, which could not be recorded during the outage."""

    BY = "host"

    node: NodeId
    id: int
    outages: int
    """The receiver's outage count at that time; it deduplicates the reports of several surviving hosts."""
    item: AlertItem
