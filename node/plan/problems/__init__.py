"""All that is wrong now, as one list: docs/monitoring.md.  Pure."""

from collections.abc import Generator, Iterable
from typing import get_args

from node.model import State
from node.plan.problems.hosts import problems_of_hosts
from node.plan.problems.problem import LocalView, Problem, ProblemKind

_RANK = {kind: rank for rank, kind in enumerate(get_args(ProblemKind))}


def find_problems(state: State, view: LocalView, now: int) -> Generator[None, None, list[Problem]]:
    """Return all problems, with pauses: the worst first, each followed by those that it causes."""
    yield
    return _in_order(problems_of_hosts(state))


def _in_order(problems: Iterable[Problem]) -> list[Problem]:
    """A group is as bad as the worst in it."""
    groups: dict[str, list[Problem]] = {}
    for each in sorted(problems, key=lambda each: (each.cause is not None, _rank(each))):
        groups.setdefault(each.cause or each.key, []).append(each)
    return [each for group in sorted(groups.values(), key=lambda group: min(map(_rank, group))) for each in group]


def _rank(problem: Problem) -> tuple[bool, int, int, str]:
    return problem.severity != "critical", _RANK[problem.kind], problem.since, problem.key
