"""Who is told of problems, what each has been told, and what nobody wants to hear of for a while."""

from typing import ClassVar, Literal

import msgspec

from node.model.row import Row
from node.model.secret_purposes import receiver_purpose
from node.model.secrets import CLUSTER_WIDE, SealedSecret

AlertFormat = Literal["json", "slack", "ntfy", "mail"]


class AlertItem(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A problem as a message has it."""

    key: str
    kind: str
    severity: str
    what: str
    since: int
    environment: str = ""
    advice: str = ""
    affects: tuple[str, ...] = ()
    cause: str = ""


class AlertMessage(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """Problems that have begun, or ended."""

    id: str
    """The same in each attempt to deliver it."""
    status: Literal["firing", "resolved", "test"]
    at: int
    items: tuple[AlertItem, ...]
    more: int = 0
    """How many were left out."""


class ToldProblem(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A problem of which a receiver knows, or will when its outbox is empty."""

    item: AlertItem
    ended: int | None = None
    is_flapping: bool = False
    """Whether it has come back soon after its end."""


class ReceiverConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """What people decide about a receiver."""

    name: str
    scope: int
    """The environment whose problems it gets; CLUSTER_WIDE: all problems."""
    format: AlertFormat
    target: str
    """What may be shown of it: the server's name, or the addresses of the mail."""
    is_critical_only: bool = False
    is_by_admin: bool = False
    """Only then may it be at any address."""
    secret: SealedSecret | None = None
    """A node.capabilities.alerts.destination.Destination, sealed to the cluster's key: any host may be the one that
    has to send."""


class AlertReceiver(Row, ReceiverConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A webhook or a mailbox."""

    environment_id: ClassVar[int] = CLUSTER_WIDE
    state: Literal["active", "removed"] = "active"
    revision: int = 0
    """Counts the changes of `told`."""
    told: tuple[ToldProblem, ...] = ()
    outbox: tuple[AlertMessage, ...] = ()
    outages: int = 0
    """How often it was told that there is no leader."""
    delivered: int | None = None
    tried: int = 0
    failures: int = 0
    """Since the latest delivery."""
    failing_since: int | None = None
    error: str = ""

    @property
    def problem_key(self) -> str:
        """Of the problem that it fails."""
        return f"receiver-{self.id}"

    @property
    def secret_purpose(self) -> str:
        return receiver_purpose(self.uuid)


class AlertSilence(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A time in which no problem of an environment, or not one certain problem, is sent."""

    environment_id: ClassVar[int] = CLUSTER_WIDE
    scope: int
    problem: str = ""
    """Its key; empty: all of the scope."""
    until: int
    description: str = ""
    is_by_admin: bool = False
    """Only then does it hold for the receivers of the cluster too."""
    state: Literal["active", "removed"] = "active"
