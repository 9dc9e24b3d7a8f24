"""The read-only API resource `historyEvent`: what happened to hosts, stacks, services and containers.

Fields shared with `auditLog` have the same names, so that clients that show audit logs can show these events too.
"""

from node.api.calls.call import Call
from node.api.calls.ids import format_id, parse_id
from node.api.definitions.common import may_see_owned
from node.api.definitions.definition import Definition, Values, define
from node.api.definitions.field_flags import NULLABLE
lazy from node.api.derived.histories import API_TYPES, HistoryEventRow, containers_of, describe, events_of


def _find(call: Call, text: str) -> HistoryEventRow | None:
    number = parse_id(text)
    return next((row for row in events_of(call.state, None) if row is not None and row.id == number), None)


def _values(call: Call, row: HistoryEventRow) -> Values:
    history, event = row.history, row.event
    type_ = API_TYPES[history.kind]
    return {
        "accountId": format_id("project", history.environment_id),
        "containers": containers_of(row),
        "created": event.at,
        "description": describe(row, call.state),
        "endTime": event.ended,
        "eventType": f"{'container' if event.slots else history.kind}.{event.what}",
        "firstTime": event.at if event.first is None else event.first,
        "outcome": event.outcome or None,
        "reason": event.why or None,
        "resourceId": format_id(type_, history.of),
        "resourceName": history.name,
        "resourceType": type_,
        "times": event.times,
        "transitioning": "yes" if event.waiting else "no",
        "who": event.who or None,
    }


HISTORY_EVENT = Definition(
    id="historyEvent",
    prefix="1he",
    plural="historyEvents",
    fields={
        "accountId": define("reference[account]", NULLABLE),
        "containers": define(
            "array[string]", description="the names of up to 12 of the containers that a service's event concerns"
        ),
        "created": define("date", NULLABLE, description="when the event happened; the last time, if it was repeated"),
        "description": define("string", NULLABLE),
        "endTime": define("date", NULLABLE, description="when the event ended; null if it has not, or took no time"),
        "eventType": define(
            "string", NULLABLE, description="the kind of event, such as `service.upgrade` or `container.exit`"
        ),
        "firstTime": define("date", NULLABLE, description="when the event first happened"),
        "id": define("int", NULLABLE, description="the event's id; an event that happens again gets a new id"),
        "outcome": define("string", NULLABLE, description="the state that the event led to"),
        "reason": define("string", NULLABLE, description="why the event happened, or what it waits for"),
        "resourceId": define("int", NULLABLE),
        "resourceName": define(
            "string", NULLABLE, description="the resource's name as the history recorded it; the resource may be gone"
        ),
        "resourceType": define("string", NULLABLE),
        "times": define("int", NULLABLE, description="how often the event happened"),
        "transitioning": define("enum", options=("yes", "no")),
        "who": define("string", NULLABLE, description="who asked for the change; null if the cluster itself made it"),
    },
    acl={"admin": "r", "project": "r"},
    rows=lambda call: events_of(call.state, call.query.get("of")),
    find=_find,
    may_see=may_see_owned,
    values=_values,
)
