"""All that the leader plans for a state, in one go; `node/plan/leader/rounds.py` does the same bit by bit."""

from random import Random

from node.commands import SingleCommand
from node.model import State
from node.plan.leader.builder import PlanBuilder
from node.plan.leader.built_in_balancers import BuiltInBalancers
from node.plan.leader.hosts import plan_hosts
from node.plan.leader.pull_tasks import plan_pull_tasks
from node.plan.leader.purge import plan_purge
from node.plan.leader.rounds import ClusterView
from node.plan.leader.services.lifecycle import plan_container, plan_service, plan_stacks
from node.plan.leader.timers import plan_rewind
from node.steps import finish
from tests.fakes.states import searches


def plan(state: State, view: ClusterView, now: int, rng: Random) -> tuple[SingleCommand, ...]:
    """Return the commands that take the state towards what is wanted; `now` in milliseconds since the epoch."""
    builder = PlanBuilder(state, now, rng, lost=view.lost, dead_for=view.dead_for)
    finish(plan_purge(builder))
    finish(plan_rewind(builder))
    finish(plan_hosts(builder, view.dead_for, view.lost))
    for service in state.services.values():
        if not builder.is_full:
            finish(plan_service(builder, service))
    for row in state.containers.values():
        if not builder.is_full and row.service_id is None:
            finish(plan_container(builder, row))
    finish(plan_stacks(builder))
    finish(BuiltInBalancers().steps(builder))
    finish(plan_pull_tasks(builder))
    return (*searches(state), *builder.commands)
