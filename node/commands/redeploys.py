"""Commands for the webhooks and redeploys of a stack; `id` is that of the stack."""

from node.commands.command import Command
from node.model import RedeployStep, Webhook


class AddWebhook(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Give a stack one more webhook."""

    BY = "people"

    id: int
    webhook: Webhook


class RemoveWebhook(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Revoke a webhook."""

    BY = "people"

    id: int
    key: str


class RedeployStack(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Ask for the next redeploy; all requests before it begins share it."""

    BY = "people"

    id: int


class AdvanceRedeploy(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Leader: begin the redeploy with this number, note the step of a service, or end it."""

    BY = "leader"

    id: int
    number: int
    service_id: int = 0
    step: RedeployStep | None = None
    ends: bool = False
