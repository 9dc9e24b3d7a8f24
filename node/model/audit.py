"""Entries of the audit log."""

from typing import ClassVar, Literal

import msgspec

AuthType = Literal["AdminAuth", "BasicAuth", "RegistrationToken", "TokenAccount", "TokenAuth"]
"""How a caller authenticated, in the words of the v1 API's audit logs."""


class AuditedService(
    msgspec.Struct, frozen=True, gc=False, array_like=True, forbid_unknown_fields=True, omit_defaults=True
):
    """A service for which an audit entry counts, although the request was about its stack or its container."""

    id: int
    name: str
    """`STACK/SERVICE`, at the time of the request."""


class AuditEntry(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """One request or attempt, as the host that received it reports it; contains no secrets."""

    created: int
    """Epoch milliseconds by the receiving host's clock; unique among that host's entries."""
    event: str
    """For example `api.service.create`; types have the names that clients use."""
    who: str = ""
    """The caller's display name: a login, the name of a key, or root on a host."""
    account_id: int | None = None
    """The account whose rights the caller had; None for an unknown caller."""
    auth_type: AuthType | None = None
    client: str = ""
    """The caller's network address."""
    environment_id: int | None = None
    """The environment whose members see the entry; None: only administrators and the caller."""
    resource_type: str | None = None
    resource_id: str | None = None
    resource_name: str = ""
    """The resource's name at the time of the request, such as `web/nginx`; empty if it has none, or was not found."""
    services: tuple[AuditedService, ...] = ()
    code: int = 200
    """The HTTP status of the answer."""
    request: str = ""
    """The content of the request, as JSON."""
    response: str = ""
    before: str = ""
    """The changed resource as it was before; JSON."""
    times: int = 1
    """How many equal refusals this entry stands for."""
    issuer_id: int | None = None
    """The account that created the environment's key or the webhook that was used, if that is known."""

    @property
    def share(self) -> int | None:
        """The id of the person, else of the environment, whose room in the log the entry takes; None: the cluster's."""
        return None if self.event.startswith("host.") else self.issuer_id or self.account_id or self.environment_id


class AuditRow(AuditEntry, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """An entry of the audit log; never changed, only dropped when it is too old or the log is full."""

    COUNTER: ClassVar[str] = "audit_log"
    id: int
    host_id: int | None = None
    """The host that received the request: no host can report for another."""
    environment_name: str = ""
    """The name that the environment had when the entry was written."""
