"""The OpenAPI document: it is valid, and the API answers as it says. tests/light/test_openapi.py fuzzes a daemon."""

from typing import Any

import msgspec
import pytest
from jsonschema import Draft202012Validator
from jsonschema.exceptions import best_match

from node.api.definitions import BY_PATH
from node.api.resources.openapi import _OWN_PARAMETERS, build_document
from tests.fakes.replica import FakeReplica
from tests.node.api.client import Answer, Client, make_service, make_stack
from tests.node.api.world import OWN, World


@pytest.fixture(scope="module")
def document() -> Any:
    return msgspec.json.decode(msgspec.json.encode(build_document()))


@pytest.mark.tier(4)
@pytest.mark.tier(2)  # It takes seconds.
def test_validator_accepts_the_document(document: Any) -> None:
    from openapi_spec_validator import OpenAPIV31SpecValidator

    OpenAPIV31SpecValidator(document).validate()


async def test_document_is_served_to_known_callers_only(world: World, document: Any) -> None:
    for caller in world.callers:
        answer = await caller.client.get("/v1/openapi.json")
        assert answer.status == (401 if caller.name == "anonymous" else 200)
        assert (answer.body == document) == (answer.status == 200)
    assert (await world.root.post("/v1/openapi.json")).status == 405


def test_bodies_have_the_fields_that_can_be_set_with_their_limits(document: Any) -> None:
    schemas = document["components"]["schemas"]
    shown, create, update = (schemas[name]["properties"] for name in ("Service", "ServiceCreate", "ServiceUpdate"))
    assert ["state" in each for each in (shown, create, update)] == [True, False, False]
    assert ["environmentId" in each for each in (shown, create, update)] == [True, True, False]
    assert schemas["ServiceCreate"]["required"] == ["environmentId", "name"]
    assert create["name"]["maxLength"] == 63
    assert create["scale"]["default"] == 1
    # A generated client would send a default with every update.
    assert "required" not in schemas["ServiceUpdate"]
    assert "default" not in update["scale"]
    assert "/v1/virtualmachines" not in document["paths"]


def _closed(document: Any) -> Any:
    """Return the components with no room for fields that a resource's schema does not name."""
    schemas = document["components"]["schemas"]
    resources = {name: schema for name, schema in schemas.items() if "actions" in schema.get("properties", ())}
    return {"schemas": schemas | {name: {**each, "additionalProperties": False} for name, each in resources.items()}}


def _misfit(components: Any, operation: Any, answer: Answer) -> str | None:
    """Say how an answer differs from the responses of its operation, if it does."""
    if 400 <= answer.status < 500 or answer.status == 503:
        schema = {"$ref": "#/components/schemas/Error"}
    elif (response := operation["responses"].get(str(answer.status))) is None:
        return f"status {answer.status}"
    else:
        schema = response["content"].get("application/json", {}).get("schema", {})
    error = best_match(Draft202012Validator({**schema, "components": components}).iter_errors(answer.body))
    return None if error is None else f"{error.json_path}: {error.message[:200]}"


async def test_every_operation_answers_as_the_document_says(world: World, document: Any) -> None:
    components, before = _closed(document), world.replica.state
    misfits, succeeded = [], set()
    for path, item in document["paths"].items():
        if path == "/v1/token":
            continue  # It has no definition, and a test of its own.
        definition = BY_PATH[path.split("/")[2]]
        rows = (await world.root.get(f"/v1/{definition.plural}?fields=id")).body.get("data", [])
        for method in sorted(item.keys() - {"parameters"}):
            operation, body = item[method], _body(world, path, method)
            # The first resource that allows the operation is enough.
            for row in [*rows[:6], {"id": "1x999"}]:
                scope = {"X-API-Project-Id": OWN} if method == "post" and "project" in definition.acl else {}
                answer = await world.root.ask(method.upper(), path.format(id=row["id"]), body, scope)
                world.replica.restore(before)
                if answer.status < 300 or "{id}" not in path:
                    break
            if answer.status < 300:
                succeeded.add(operation["operationId"])
            if (why := _misfit(components, operation, answer)) is not None:
                misfits.append(f"{operation['operationId']}: {why}")
    assert misfits == []
    assert succeeded >= {"listHosts", "createService", "updateService", "deleteSecret", "stopContainer", "logsService"}
    assert len(succeeded) > 300


async def test_dry_run_and_login_answer_as_the_document_says(document: Any) -> None:
    client = Client(FakeReplica(open_access=True))
    stack = {"name": "shop", "dockerCompose": "web: {image: nginx}"}
    plan = await client.post("/v1/environments?dryRun=true", stack)
    await client.post("/v1/localauthconfig", {"enabled": True, "username": "ann", "password": "long enough"})
    login = await client.post("/v1/token", {"code": "ann:long enough"})
    assert (plan.status, login.status) == (200, 201)
    for path, answer in (("/v1/environments", plan), ("/v1/token", login)):
        assert _misfit(_closed(document), document["paths"][path]["post"], answer) is None


def test_each_operation_with_parameters_of_its_own_exists(document: Any) -> None:
    operations = (each for item in document["paths"].values() for key, each in item.items() if key != "parameters")
    assert _OWN_PARAMETERS.keys() <= {each["operationId"] for each in operations}


def _body(world: World, path: str, method: str) -> Any:
    """Return a valid body for an operation, or None if it takes none."""
    definition, maker = BY_PATH[path.split("/")[2]], world.maker(word="new")
    if method == "put":
        return maker.change(definition.id)
    if method == "post" and "{id}" not in path:
        return maker.body(definition.id)
    takes = next((each.input for each in definition.actions if path.endswith(f"/actions/{each.name}")), None)
    return None if takes is None else maker.body(takes)


async def test_action_in_the_path_is_authorized_and_audited_like_one_in_the_query(world: World) -> None:
    before, statuses = world.replica.state, set()
    for caller in world.callers:
        outcomes = []
        for url in ("/v1/services/1s1?action=deactivate", "/v1/services/1s1/actions/deactivate"):
            logged = len(world.root.audited)
            answer = await caller.client.ask("POST", url, None, caller.headers)
            outcomes.append((answer.status, world.replica.state.services[1].state, world.root.audited[logged:]))
            world.replica.restore(before)
            statuses.add(answer.status)
        assert outcomes[0] == outcomes[1], caller.name
    assert statuses == {202, 401, 403, 404}


@pytest.mark.parametrize(("method", "query"), [("GET", ""), ("PUT", ""), ("DELETE", ""), ("POST", "?_method=DELETE")])
async def test_path_of_an_action_takes_only_post(method: str, query: str) -> None:
    replica = FakeReplica(open_access=True)
    client = Client(replica)
    service = await make_service(client, await make_stack(client))
    before = replica.state
    answer = await client.ask(
        method, f"/v1/projects/1a5/services/{service['id']}/actions/activate{query}", {"scale": 2}
    )
    assert answer.status == 405
    assert replica.state is before
