"""Creates and removes the built-in load balancer, which serves the domains (public host names) of an environment.

The balancer is created when a service publishes the first domain, and removed GRACE_MS after the last domain is gone.
"""

from node.commands import AddBuiltInBalancer, RemoveService, RemoveStack
from node.model import LaunchConfig, Service, Stack, State
from node.plan.leader.builder import PlanBuilder
from node.state.rules.affinity import GLOBAL_LABEL
from node.state.traffic.balancers import balancer_image, balancer_launch
from node.state.traffic.domains import (
    BUILT_IN_STACK,
    HTTP_PORT,
    HTTPS_PORT,
    api_domains,
    is_built_in_balancer,
    published_domains,
)
from node.steps import Steps

GRACE_MS = 60_000
"""How long a balancer outlives the last domain, so that a recreated stack need not wait for a new one."""
RETRY_MS = 10_000
"""How long to wait before requesting a missing balancer again, for example after a quota has refused it."""
DESCRIPTION = "Serves the domains of this environment; it comes and goes with them."
_LAUNCH = LaunchConfig(
    image_uuid="", labels={GLOBAL_LABEL: "true"}, ports=tuple(f"{port}:{port}" for port in (HTTP_PORT, HTTPS_PORT))
)


class BuiltInBalancers:
    """Plans the creation and removal of built-in balancers.  A new leader restarts the grace period."""

    def __init__(self) -> None:
        self._idle_since: dict[int, int] = {}
        """Environment id → since when it has had the balancer's stack but no domain."""
        self._requested_at: dict[int, int] = {}
        """Environment id → when its missing balancer was last requested; a quota may refuse it."""

    def steps(self, plan: PlanBuilder) -> Steps[None]:
        """Add commands to `plan` that create missing balancers and remove unused balancers.

        This is a generator that yields to let other tasks run.
        """
        state, now = plan.state, plan.now
        wanted = {row.environment_id for _, row, _ in published_domains(state)} | api_domains(state).keys()
        yield
        stacks = {row.environment_id: row for row in state.stacks.values() if _is_reserved(row)}
        balancers = _balancers(state) if stacks else {}
        yield
        self._idle_since = {each: min(now, self._idle_since.get(each, now)) for each in stacks.keys() - wanted}
        for environment_id, since in sorted(self._idle_since.items()):
            if now - since >= GRACE_MS:
                _remove(plan, stacks[environment_id], balancers.get(environment_id))
        missing = wanted - balancers.keys()
        self._requested_at = {
            each: at for each, at in self._requested_at.items() if each in missing and 0 <= now - at < RETRY_MS
        }
        for environment_id in sorted(missing - self._requested_at.keys()):
            if not plan.is_full and (environment_id not in stacks or stacks[environment_id].state == "active"):
                self._requested_at[environment_id] = now
                _add(plan, environment_id)


def _is_reserved(stack: Stack) -> bool:
    return stack.name.lower() == BUILT_IN_STACK and stack.removed is None


def _balancers(state: State) -> dict[int, Service]:
    return {
        row.environment_id: row for row in state.services.values() if is_built_in_balancer(row) and row.removed is None
    }


def _add(plan: PlanBuilder, environment_id: int) -> None:
    plan.emit(
        AddBuiltInBalancer(
            environment_id=environment_id,
            stack_uuid=plan.new_uuid(),
            uuid=plan.new_uuid(),
            description=DESCRIPTION,
            launch=balancer_launch(balancer_image(plan.state), _LAUNCH),
        )
    )


def _remove(plan: PlanBuilder, stack: Stack, balancer: Service | None) -> None:
    """Remove the balancer, then its stack if empty: a stack older than the reserved name may have other services."""
    if balancer is not None and balancer.state != "removing":
        plan.emit(RemoveService(id=balancer.id))
    is_used = any(row.stack_id == stack.id and row.removed is None for row in plan.state.services.values())
    if stack.state == "active" and not is_used:
        plan.emit(RemoveStack(id=stack.id))
