"""Pull tasks, which fetch an image in advance: a host's pending pulls, and when the leader gives up on them."""

from node.commands import GiveUpPull
from node.model import Host, PullTask, State
from node.plan.leader.builder import PlanBuilder
from node.steps import Steps

PULL_TIMEOUT_MS = 3_600_000
"""Time from a task's creation until its pulls are given up, so that a hung registry or engine cannot block clients."""
TIMEOUT_MESSAGE = f"not done after {PULL_TIMEOUT_MS // 60_000} minutes"


def plan_pull_tasks(plan: PlanBuilder) -> Steps[None]:
    """Add commands to `plan` that give up pulls which have timed out, or whose host is removed or down."""
    for row in plan.state.pull_tasks.values():
        yield
        for pull in row.hosts if row.finished is None else ():
            if plan.is_full:
                return
            if pull.status != "pulling":
                continue
            why = _why_give_up(plan.state.hosts.get(pull.host_id), plan.now - row.created)
            if why is not None:
                plan.emit(GiveUpPull(id=row.id, host_id=pull.host_id, why=why))


def _why_give_up(host: Host | None, age: int) -> str | None:
    if host is None or host.removed is not None:
        return "the host was removed"
    if not host.up:
        return "the host went down"
    return TIMEOUT_MESSAGE if age > PULL_TIMEOUT_MS else None


def pulls_of_host(state: State, host_id: int) -> tuple[PullTask, ...]:
    """Return the unfinished pulls of a host."""
    return tuple(
        row
        for row in state.pull_tasks.values()
        if row.finished is None and any(each.host_id == host_id and each.status == "pulling" for each in row.hosts)
    )
