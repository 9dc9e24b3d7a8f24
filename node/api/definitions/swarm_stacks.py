"""The API resource `composeProject`: a Swarm stack.  These are not in the state; requests go to a Swarm manager."""

import re
from collections.abc import Sequence

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.common import LABEL_CHARS, STACK_STATES, common_fields, text_or_keep, unavailable_actions
from node.api.definitions.definition import Creation, Definition, Effect, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UPDATE, FieldFlag
from node.http.server.errors import ApiError
from node.replica_ports import Unavailable
lazy from node.capabilities.orchestrators.swarm.stack_messages import (
    NAME,
    StackRequest,
    StackResponse,
    StackVerb,
    SwarmStack,
)
lazy from node.ports import OrchestratorError

_WHY = "Swarm runs these stacks: PUT deploys one again, DELETE removes it, and Docker's client does the rest"


def _uses_swarm(call: Call) -> bool:
    """Return whether the call is scoped to a Swarm environment; without a scope, stack names would be ambiguous."""
    return call.scope is not None and call.state.environments[call.scope].orchestration == "swarm"


async def _call_manager(
    call: Call, verb: StackVerb, name: str | None = None, data: Input | None = None
) -> Sequence[SwarmStack]:
    """Send a stack request to a manager.  All hosts pick the same one, which serializes the changes of a stack."""
    if not _uses_swarm(call):
        raise ApiError("Conflict", "compose projects need an environment with Swarm: /v1/projects/ID/composeprojects")
    if name is not None and not re.match(NAME, name):
        raise ApiError("InvalidCharacters", "a stack's name begins with a letter or a digit", field="name")
    lost, fields = call.node.lost(), data or {}
    hosts = (each for each in call.state.hosts.values() if each.environment_id == call.scope and each.removed is None)
    managers = [each for each in hosts if each.orchestrator and each.orchestrator.serves_api and each.node not in lost]
    if not managers:
        raise Unavailable("no manager of the swarm is ready: see `node swarm status`", 2.0)
    external_id = text_or_keep(fields, "externalId")
    request = StackRequest(verb, name, fields.get("templates", {}), fields.get("environment", {}), external_id)
    try:
        reply = await call.node.orchestrator.ask(min(managers, key=lambda each: each.id), msgspec.json.encode(request))
    except OrchestratorError as error:
        # Not 503: clients would take it that nothing has happened, and repeat the request.
        raise ApiError("Bad Gateway", str(error), status=502) from None
    answer = msgspec.json.decode(reply, type=StackResponse)
    if answer.code:
        raise ApiError(answer.code, answer.detail, field=answer.field)
    return answer.stacks


async def _fetch(call: Call) -> Sequence[SwarmStack]:
    return sorted(await _call_manager(call, "list"), key=lambda each: each.name) if _uses_swarm(call) else ()


def _change(call: Call, verb: StackVerb, name: str, data: Input | None = None) -> Effect:
    async def run() -> SwarmStack:
        return (await _call_manager(call, verb, name, data))[0]

    return Effect(run)


def _update(call: Call, row: SwarmStack, data: Input) -> Effect:
    if "templates" not in data:
        raise ApiError("MissingRequired", "the files of a stack are not kept: send them again", field="templates")
    return _change(call, "update", row.name, data)


def _values(call: Call, row: SwarmStack) -> Values:
    return {
        "accountId": format_id("project", call.scope),
        "externalId": row.external_id or None,
        "kind": "composeProject",
        "name": row.name,
        "serviceCount": row.service_count,
        "state": "removed" if row.is_removed else "active",
        "transitioning": "no",
        "warnings": list(row.warnings),
    }


COMPOSE_PROJECT = Definition(
    id="composeProject",
    plural="composeProjects",
    fields={
        **common_fields(STACK_STATES, writable=FieldFlag.READ_ONLY),
        "environment": define("map[string]", CREATE | UPDATE, description="the variables for the files; not stored"),
        "externalId": define("string", CREATE | UPDATE | NULLABLE, max_length=128),
        "healthState": define("string", NULLABLE, max_length=128),
        "name": define("string", CREATE | NULLABLE | REQUIRED, min_length=1, max_length=63, valid_chars=LABEL_CHARS),
        "previousEnvironment": define("map[string]", NULLABLE),
        "previousExternalId": define("string", NULLABLE, is_filter=False),
        "serviceCount": define("int", is_filter=False),
        "templates": define(
            "map[string]",
            CREATE | UPDATE | REQUIRED,
            description="docker-compose.yml and the files that it refers to, by name; not stored",
        ),
        "warnings": define("array[string]", description="warnings from this deployment", is_private=True),
    },
    actions=(
        *unavailable_actions(
            "environment", _WHY, "activateservices", "cancelrollback", "cancelupgrade", "create",
            "deactivateservices", "error", "finishupgrade", "remove", "rollback", "update",
        ),
        *unavailable_actions("environment", _WHY, "addoutputs", input="addOutputsInput"),
        *unavailable_actions("environment", _WHY, "upgrade", input="environmentUpgrade"),
        *unavailable_actions("composeConfig", _WHY, "exportconfig", input="composeConfigInput"),
    ),
    acl={"admin": "crud", "project": "crud"},
    fetch=_fetch,
    rows=lambda call: call.fetched,
    find=lambda call, name: next((each for each in call.fetched if each.name == name), None),
    identify=lambda row: row.name,
    values=_values,
    create=lambda call, data: Creation(_change(call, "create", data["name"], data)),
    update=_update,
    delete=lambda call, row: _change(call, "remove", row.name),
)  # fmt: skip
