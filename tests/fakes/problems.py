"""The list of problems of a state, worked out at once."""

from typing import Any

from node.capabilities.monitoring.plan.problems import find_problems
from node.capabilities.monitoring.plan.problems.problem import LocalView, Problem
from node.model import State
from node.steps import finish
from protocol.ids import NodeId


def problems_in(state: State, now: int | None = None, **view: Any) -> list[Problem]:
    """Return them as a node sees them that is none of the hosts, unless `view` says so."""
    return finish(find_problems(state, LocalView(**{"node": NodeId("0"), **view}), now or state.last_at))


def problem_texts(state: State) -> list[str]:
    return [each.text for each in problems_in(state)]
