"""Finds the problems of standbys: a copy that is not fresh, and data that it lacks. Pure."""

from collections.abc import Iterator

from node.capabilities.monitoring.plan.problems.problem import Problem, ProblemSubject
from node.capabilities.volumes.plan.standbys import late_at, uncovered_data, why_unprotected
from node.model import State
from node.state.volumes.standbys import StandbyView, all_standbys


def problems_of_standbys(state: State, now: int) -> Iterator[Problem | None]:
    """Yield the problems of all standbys. None lets the caller run other tasks."""
    for view in all_standbys(state):
        yield None
        name, row = view.stack.name, view.row
        if why := why_unprotected(state, view, now):
            since = min(now, late_at(view), view.copied_at + row.every_ms if view.copied_at else row.created)
            yield _problem(view, "copy", f"{name} has no fresh standby copy: {why[0]}", why[1], since)
        for volume, advice in uncovered_data(state, view):
            what = f"the standby of {name} lacks {volume.path or volume.alias or volume.name}"
            yield _problem(view, f"volume-{volume.id}", what, advice, max(row.created, volume.created))


def _problem(view: StandbyView, key: str, what: str, advice: str, since: int) -> Problem:
    is_holder_down = key == "copy" and view.holder is not None and not view.holder.up
    return Problem(
        key=f"standby-{view.row.id}-{key}",
        kind="standby",
        severity="warning",
        environment_id=view.row.environment_id,
        subject=ProblemSubject("environment", view.row.id, view.stack.name),
        what=what,
        since=since,
        advice=advice,
        cause=f"host-{view.holder.id}-down" if view.holder and is_holder_down else None,
    )
