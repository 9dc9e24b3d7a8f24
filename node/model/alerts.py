"""Rows for alerting: receivers, the messages queued for them, and silences.

Times are in epoch milliseconds. A `scope` is the id of an environment, or CLUSTER_WIDE for all of them.
"""

from typing import ClassVar, Literal

import msgspec

from node.model.row import Row
from node.model.secret_purposes import receiver_purpose
from node.model.secrets import CLUSTER_WIDE, SealedSecret

AlertFormat = Literal["json", "slack", "ntfy", "mail"]


class AlertItem(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """One problem in an alert message."""

    key: str
    """Identifies the problem across messages and silences."""
    kind: str
    severity: str
    what: str
    """The description of the problem, for people."""
    since: int
    environment: str = ""
    advice: str = ""
    affects: tuple[str, ...] = ()
    cause: str = ""


class AlertMessage(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """One notification to a receiver, about problems that are firing or resolved."""

    id: str
    """The same in each attempt to deliver it."""
    status: Literal["firing", "resolved", "test"]
    at: int
    items: tuple[AlertItem, ...]
    more: int = 0
    """The number of problems omitted from `items`."""


class ToldProblem(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A problem that a receiver was notified of, or whose notification is in its outbox."""

    item: AlertItem
    ended: int | None = None
    """When the problem ended; None while it lasts."""
    is_flapping: bool = False
    """Whether the problem came back soon after it had ended."""


class ReceiverConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The user-defined settings of an alert receiver."""

    name: str
    scope: int
    """The environment whose problems it gets; CLUSTER_WIDE: all problems."""
    format: AlertFormat
    target: str
    """The non-secret part of the destination, for display: the server's name or the mail addresses."""
    is_critical_only: bool = False
    is_by_admin: bool = False
    """Whether an administrator configured the receiver.  Only then is its address unrestricted."""
    secret: SealedSecret | None = None
    """The receiver's URL and login, as an encrypted node.capabilities.alerts.destination.Destination.

    It is sealed to the cluster's key, because any host may have to send an alert.
    """


class AlertReceiver(Row, ReceiverConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A webhook or mailbox that receives alerts, with its delivery state."""

    environment_id: ClassVar[int] = CLUSTER_WIDE
    state: Literal["active", "removed"] = "active"
    revision: int = 0
    """Counts the changes of `told`."""
    told: tuple[ToldProblem, ...] = ()
    """The problems that this receiver has been notified of."""
    outbox: tuple[AlertMessage, ...] = ()
    outages: int = 0
    """How many times the receiver was notified that the cluster has no leader."""
    delivered: int | None = None
    """When a delivery last succeeded."""
    tried: int = 0
    """When a delivery was last attempted."""
    failures: int = 0
    """Failed attempts since the last successful delivery."""
    failing_since: int | None = None
    error: str = ""
    refusal: str = ""
    """The last message that was dropped because the receiver refused it for good, with the reason."""
    refused_at: int = 0

    @property
    def problem_key(self) -> str:
        """The key of the problem that is raised when deliveries to this receiver fail."""
        return f"receiver-{self.id}"

    @property
    def secret_purpose(self) -> str:
        """The associated data with which `secret` is encrypted."""
        return receiver_purpose(self.uuid)


class AlertSilence(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Suppresses alerts until a given time, for one problem or for all problems in a scope."""

    environment_id: ClassVar[int] = CLUSTER_WIDE
    scope: int
    problem: str = ""
    """The key of the silenced problem; empty for all problems in the scope."""
    until: int
    description: str = ""
    is_by_admin: bool = False
    """Whether an administrator created the silence.  Only then does it apply to cluster-wide receivers too."""
    state: Literal["active", "removed"] = "active"
