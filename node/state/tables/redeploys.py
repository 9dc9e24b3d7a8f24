"""Command handlers for webhooks and redeploys; node.capabilities.redeploys.plan decides the steps.

A *redeploy* resolves a stack's image tags again and upgrades the services whose image has changed. A *webhook* is a
secret URL that requests a redeploy.
"""

from msgspec.structs import asdict, replace

from node.commands import AddWebhook, AdvanceRedeploy, RedeployStack, RemoveWebhook
from node.model import Confinement, Done, Redeploy, RedeployRequest, RefusedError, Stack
from node.state.handlers import handles
from node.state.tables.stacks import live_stack
from node.state.txn import Txn

MAX_WEBHOOKS = 10
MAX_TEXT = 100
"""Maximum length of a webhook's key, name and secret hash, and of a requester's name, in characters."""
MAX_STEP_MESSAGE = 300
"""Length at which the message about one service's progress is cut, in characters."""


def active_stack(txn: Txn, stack_id: int) -> Stack:
    """Return the stack; raise RefusedError if it is missing, removed or being removed."""
    stack = live_stack(txn, stack_id)
    if stack.state != "active":
        raise RefusedError("Conflict", f"stack {stack.name} is being removed")
    return stack


@handles(AddWebhook)
def add_webhook(txn: Txn, command: AddWebhook) -> Done:
    stack, hook = active_stack(txn, command.id), command.webhook
    if max(len(hook.key), len(hook.name), len(hook.secret_hash)) > MAX_TEXT:
        raise RefusedError("MaxLengthExceeded", f"the name of a webhook has at most {MAX_TEXT} characters", "name")
    if any(hook.key == each.key or hook.name == each.name for each in stack.webhooks):
        raise RefusedError("NotUnique", f"stack {stack.name} has a webhook {hook.name}: choose another name", "name")
    if len(stack.webhooks) >= MAX_WEBHOOKS:
        raise RefusedError("MaxLimitExceeded", f"stack {stack.name} has {MAX_WEBHOOKS} webhooks: remove one first")
    txn.put(
        replace(stack, webhooks=(*stack.webhooks, replace(hook, created=txn.at, is_confined=command.is_restricted)))
    )
    return Done("stack", stack.id)


@handles(RemoveWebhook)
def remove_webhook(txn: Txn, command: RemoveWebhook) -> Done:
    stack = live_stack(txn, command.id)
    txn.put(replace(stack, webhooks=tuple(each for each in stack.webhooks if each.key != command.key)))
    return Done("stack", stack.id)


def _rank(is_restricted: bool, confinement: Confinement | None) -> tuple[bool, ...]:
    """Return a sort key for requesters: restricted members, keys for one stack, confined members, all others."""
    return not is_restricted, confinement is None, confinement == Confinement()


def is_requested(stack: Stack, command: RedeployStack) -> bool:
    """Return whether the stack already has a pending redeploy request with at least the rights of `command`."""
    pending, wanted = stack.redeploy_request, _rank(command.is_restricted, command.confinement)
    if pending is None or (command.is_forced and not pending.is_forced):
        return False
    return _rank(pending.is_confined, pending.confinement) >= wanted


@handles(RedeployStack)
def redeploy_stack(txn: Txn, command: RedeployStack) -> Done:
    """Request a redeploy, which the leader begins later; refused while an upgrade of the stack is unfinished."""
    stack = active_stack(txn, command.id)
    if stack.previous is not None:
        way = f"`node stack finish {stack.name}` or `node stack rollback {stack.name}`"
        raise RefusedError("Conflict", f"the upgrade of {stack.name} to new files is not finished: first {way}")
    if not is_requested(stack, command):
        request = RedeployRequest(
            who=command.who[:MAX_TEXT],
            is_confined=command.is_restricted,
            confinement=command.confinement,
            is_forced=command.is_forced or (stack.redeploy_request is not None and stack.redeploy_request.is_forced),
        )
        txn.put(replace(stack, redeploy_request=request))
    return Done("stack", stack.id)


def next_number(stack: Stack) -> int:
    """Return the number of the stack's next redeploy, which would serve a request made now."""
    return 1 if stack.redeploy is None else stack.redeploy.number + 1


@handles(AdvanceRedeploy)
def advance_redeploy(txn: Txn, command: AdvanceRedeploy) -> Done:
    """Record the next step of the stack's redeploy with the number `command.number`.

    If that redeploy is running, store a service's progress, the end of the redeploy, or both. If it is only requested,
    begin it. Any other number is refused.
    """
    stack = live_stack(txn, command.id)
    redeploy, request = stack.redeploy, stack.redeploy_request
    if redeploy is not None and redeploy.ended is None and command.number == redeploy.number:
        steps = redeploy.steps
        if command.step is not None:
            step = replace(command.step, message=command.step.message[:MAX_STEP_MESSAGE])
            steps = steps | {str(command.service_id): step}
        txn.put(replace(stack, redeploy=replace(redeploy, steps=steps, ended=txn.at if command.ends else None)))
    elif request is not None and command.number == next_number(stack):
        begun = Redeploy(number=command.number, began=txn.at, **asdict(request))
        txn.put(replace(stack, redeploy=begun, redeploy_request=None))
    else:
        raise RefusedError("Conflict", f"stack {stack.name} has no redeploy {command.number} under way")
    return Done("stack", stack.id)
