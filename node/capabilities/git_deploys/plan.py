"""Decides whether a stack that follows a branch is deployed, and how a redeploy without a deployment ends. Pure.

A request by hand is *forced*: it deploys the head of the branch in any case. A poll, a webhook and a change of the
source deploy only a commit that was not tried last, so they neither undo a rollback nor repeat a failure.
"""

from collections.abc import Sequence

from node.lists import abbreviate
from node.model import GitSource, Redeploy, RedeployStatus, RedeployStep, Stack, State
from node.state.service_states import STATE_TRAITS
from node.state.tables.git_sources import SOURCE_CHANGED, release_of
from node.state.tables.releases import services_of

MAX_ATTEMPTS = 3
"""Most deployments that one redeploy begins; each change of leader interrupts one."""
MAX_NAMED = 5
"""Most services that an outcome names."""


def outcome(status: RedeployStatus, message: str) -> RedeployStep:
    """Return the result of a redeploy. It is the redeploy's only step."""
    return RedeployStep(name="git", status=status, message=message)


def is_stopped(state: State, stack: Stack) -> bool:
    """Return whether a stack has served before, and none of its services is meant to run now."""
    services = services_of(state, stack).values()
    return bool(stack.good_releases) and not any(STATE_TRAITS[row.state].runs for row in services)


def known_commit(source: GitSource, redeploy: Redeploy) -> str:
    """Return the id of the commit that a redeploy need not deploy; empty if it deploys any."""
    return "" if redeploy.is_forced or source.open_deployment else source.tried


def outcome_without_fetch(state: State, source: GitSource, redeploy: Redeploy) -> RedeployStep | None:
    """Return the result of a running redeploy that must not deploy anything; otherwise None.

    The release of an interrupted deployment must have ended. If it has succeeded, the commit is deployed once more,
    which stops the services that the files no longer have.
    """
    stack = state.stacks[source.id]
    if source.is_detached:
        return outcome("failed", SOURCE_CHANGED)
    if (release := release_of(stack, source)) and release.state != "succeeded":
        return outcome("failed", release.message)
    if sum(each.redeploy == redeploy.number for each in source.deployments) >= MAX_ATTEMPTS:
        return outcome("failed", f"the deployment was interrupted {MAX_ATTEMPTS} times")
    if not redeploy.is_forced and is_stopped(state, stack):
        return outcome("stopped", f"the stack is stopped: `node stack redeploy {stack.name}` starts it")
    return None


def outcome_of_commit(
    commit_id: str, error: str, status: RedeployStatus = "upgraded", stopped: Sequence[str] = ()
) -> RedeployStep:
    """Return the result of a redeploy whose commit has failed with `error`, or else has the `status`."""
    name = f"commit {commit_id[:12]}"
    name += f"; stopped {abbreviate(stopped, MAX_NAMED)}, which the files no longer have" if stopped else ""
    return outcome("failed", f"{name}: {error}") if error else outcome(status, name)


def outcome_without_news(source: GitSource) -> RedeployStep:
    """Return the result of a redeploy that finds the commit that was tried last. If that has failed, so does this."""
    error = source.deployments[-1].error if source.deployments else ""
    return outcome("failed", error) if error else outcome_of_commit(source.tried, "", "unchanged")
