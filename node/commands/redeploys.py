"""Commands for the webhooks and redeploys of a stack; `id` is that of the stack.

A redeploy resolves the image tags of a stack (a group of services) again, and upgrades the services whose image has
changed. A webhook is a secret URL that triggers a redeploy.
"""

from node.commands.command import Command
from node.model import RedeployStep, Webhook


class AddWebhook(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Give a stack one more webhook."""

    SUBMITTED_BY = "user"

    id: int
    webhook: Webhook


class RemoveWebhook(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Revoke a webhook."""

    SUBMITTED_BY = "user"

    id: int
    key: str
    """The webhook's identifier within its stack; not its secret."""


class RedeployStack(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Request a redeploy. All requests that arrive before it begins are served by that one redeploy."""

    SUBMITTED_BY = "user"

    id: int
    is_forced: bool = False
    """As in RedeployRequest."""


class AdvanceRedeploy(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Begin the requested redeploy, or record the progress of the running one."""

    SUBMITTED_BY = "leader"

    id: int
    number: int
    """The redeploy's sequence number in its stack. The next unused number begins a new redeploy."""
    service_id: int = 0
    step: RedeployStep | None = None
    """The new status of the service `service_id` in the running redeploy; None updates no service."""
    ends: bool = False
    """Whether the running redeploy is now finished."""
