"""Corral's API resource `problem`: the cluster's current problems, as far as the caller may see them.

node.capabilities.monitoring.plan.problems finds them.
"""

from collections.abc import Sequence
from typing import get_args

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.definition import Definition, Values, define
from node.api.definitions.field_flags import NULLABLE
from node.api.definitions.remedies import remedy_values
from node.capabilities.monitoring.plan.problems.problem import Problem, ProblemKind, Severity


def may_see_problem(call: Call, row: Problem) -> bool:
    """Return whether the caller may see the problem `row`, given the request's environment and the caller's kind."""
    return row.concerns(call.scope, is_admin=call.caller.kind == "admin")


async def fetch_problems(call: Call) -> Sequence[Problem]:
    """Return all current problems of the cluster, not yet filtered by `may_see_problem`."""
    return await call.node.problems.with_notices()


def _cause_of(call: Call, row: Problem) -> str | None:
    """Return the id of the causing problem, if visible: a cluster problem may stem from another environment's host."""
    if row.cause is None or row.environment_id is not None or call.scope is None:
        return row.cause
    return next((each.key for each in call.fetched if each.key == row.cause and may_see_problem(call, each)), None)


def _values(call: Call, row: Problem) -> Values:
    subject = row.subject
    return {
        "accountId": format_id("project", row.environment_id),
        "advice": row.advice or None,
        "affects": list(row.affects),
        "cause": _cause_of(call, row),
        "kind": row.kind,
        "remedies": remedy_values(row.remedies),
        "severity": row.severity,
        "since": row.since,
        "subjectId": format_id(subject.type, subject.id),
        "subjectName": subject.name,
        "subjectType": subject.type,
        "what": row.what,
    }


PROBLEM = Definition(
    id="problem",
    plural="problems",
    fields={
        "accountId": define(
            "reference[project]",
            NULLABLE,
            description="the environment that has the problem; null for a problem of the whole cluster",
        ),
        "advice": define("string", NULLABLE, is_filter=False, description="what to try, with commands in backticks"),
        "affects": define(
            "array[string]",
            description="the names of the affected services or domains; the last may be like `and 3 more`",
        ),
        "cause": define("string", NULLABLE, description="the id of the problem that causes this one"),
        "id": define("string", description="the problem's id, which is the same on all hosts while the problem lasts"),
        "kind": define("enum", options=get_args(ProblemKind)),
        "remedies": define("array[remedy]", description="the actions that may end the problem, the preferred first"),
        "severity": define("enum", options=get_args(Severity)),
        "since": define("date"),
        "subjectId": define("string", NULLABLE, description="the id of the resource that has the problem"),
        "subjectName": define("string"),
        "subjectType": define("string"),
        "what": define("string", is_filter=False, description="a sentence that says what is wrong"),
    },
    acl={"admin": "r", "project": "r"},
    fetch=fetch_problems,
    rows=lambda call: call.fetched,
    find=lambda call, text: next((row for row in call.fetched if row.key == text), None),
    identify=lambda row: row.key,
    may_see=may_see_problem,
    values=_values,
)
