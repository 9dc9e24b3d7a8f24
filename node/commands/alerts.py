"""Commands for the receivers of alerts, and for silences."""

from node.commands.command import Command
from node.model import AlertItem, AlertMessage, ReceiverConfig, ToldProblem
from protocol.ids import NodeId


class AddAlertReceiver(Command, ReceiverConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Add a webhook or a mailbox."""

    BY = "people"
    MAKES = "alert_receivers"

    uuid: str


class RemoveAlertReceiver(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Forget a receiver, with what waits for it."""

    BY = "people"

    id: int


class AddAlertSilence(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Begin a silence, in place of one for the same problems."""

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
    """Put messages into a receiver's outbox, and note what it knows after them."""

    BY = "leader"

    id: int
    revision: int
    """Of the row from which this was planned."""
    told: tuple[ToldProblem, ...]
    messages: tuple[AlertMessage, ...]


class RecordAlertDelivery(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """The outcome of an attempt to deliver a message."""

    BY = "leader"

    id: int
    message: str
    error: str = ""
    gives_up: bool = False


class ReportOutageAlert(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """A receiver was told that there is no leader, while nothing could be written."""

    BY = "host"

    node: NodeId
    id: int
    outages: int
    """Of the row at that time: several survivors report the same message."""
    item: AlertItem
