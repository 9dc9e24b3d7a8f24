"""The API type `remedy`, which problems and errors list in their field `remedies`."""

from collections.abc import Iterable
from typing import get_args

from node.api.calls.ids import format_id
from node.api.definitions.definition import Definition, Values, define
from node.http.server.errors import ApiError
from node.model import RefusedError, Remedy, RemedyAction


def remedy_values(remedies: Iterable[Remedy]) -> list[Values]:
    """Return the value of a field `remedies`."""
    return [
        {
            "action": each.action,
            "arguments": dict(each.arguments),
            "command": each.command,
            "resourceId": format_id(each.type, each.id),
            "resourceName": each.name,
            "resourceType": each.type,
        }
        for each in remedies
    ]


def refusal_error(refused: RefusedError) -> ApiError:
    """Return the API's error for a refused command, with all that a client can act on."""
    extra = {"missing": refused.missing, "remedies": remedy_values(refused.remedies)}
    given = {name: value for name, value in extra.items() if value}
    return ApiError(refused.code, str(refused), field=refused.field, extra=given)


REMEDY = Definition(
    id="remedy",
    plural="remedies",
    fields={
        "action": define("enum", options=get_args(RemedyAction)),
        "arguments": define("map[string]", description="the options of `command`; the user chooses those in capitals"),
        "command": define("string", description="the command line that takes the action"),
        "resourceId": define("string", description="the id of the resource to act on"),
        "resourceName": define("string", description="the name of that resource; empty for an environment"),
        "resourceType": define("string"),
    },
    acl={"admin": "", "project": ""},
)
