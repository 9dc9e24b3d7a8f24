"""Whatever is asked, nothing is a 500, and every answer is what the schemas say of it.

Some requests are bent at every joint; others are drawn from the schemas as each caller reads them, and make sense as
often as not: several in a row, on what the ones before have left.
"""

import os
from collections.abc import Mapping
from typing import Any

import msgspec
import trio
from hypothesis import given, settings, strategies as st
from trio.testing import MockClock

from node.api.definitions import DEFINITIONS
from tests.node.api.client import Answer
from tests.node.api.fitting import misfits
from tests.node.api.samples import Maker, Schema, unwrap
from tests.node.api.world import Caller, World

EXAMPLES = int(os.environ.get("CORRAL_FUZZ", "150"))
PLURALS = [definition.plural for definition in DEFINITIONS]
FIELDS = sorted({name for definition in DEFINITIONS for name in definition.fields})
LINKS = sorted({link.name for definition in DEFINITIONS for link in definition.links})
FILES = {file.name.lower() for definition in DEFINITIONS for file in definition.files}
ACTIONS = sorted({action.name for definition in DEFINITIONS for action in definition.actions})
IDS = [
    "1a5", "1e1", "1s1", "1i1", "1h1", "1c1", "1sem1", "cluster", "v1", "1", "1s99999999999999", "%00", "é", "..", "",
]  # fmt: skip

scalars = (
    st.none()
    | st.booleans()
    | st.integers()
    | st.floats(allow_nan=False, allow_infinity=False)
    | st.text(max_size=8)
    | st.sampled_from(["docker:nginx", "10086:80", "1e1", "1h1", "x" * 5000, "\0", "managed", "http://a"])
)
values = st.recursive(
    scalars,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(FIELDS), inner, max_size=4),
    max_leaves=10,
)
bodies = st.dictionaries(st.sampled_from(FIELDS), values, max_size=6).map(msgspec.json.encode) | st.binary(max_size=40)
params = st.lists(
    st.tuples(
        st.sampled_from([*FIELDS, "limit", "marker", "sort", "order", "include", "action", "_method", "projectId"])
        | st.sampled_from(FIELDS).map(lambda name: f"{name}_like"),
        st.sampled_from([*ACTIONS, *LINKS, "1a5", "name", "m1", "-1", "%25", "2016-04-12T06:00:00Z", "9" * 30, "é"]),
    ),
    max_size=3,
)
paths = st.builds(
    lambda scope, parts: "/".join([scope, *parts]),
    st.sampled_from(["/v1", "/v1/projects/1a5", "", "/v2"]),
    st.tuples() | st.tuples(st.sampled_from(PLURALS)) | st.tuples(st.sampled_from(PLURALS), st.sampled_from(IDS))
    | st.tuples(st.sampled_from(PLURALS), st.sampled_from(IDS), st.sampled_from([*LINKS, "nonsense"])),
)  # fmt: skip
headers = st.dictionaries(
    st.sampled_from(["content-type", "x-api-project-id", "x-forwarded-host", "x-forwarded-port", "authorization"]),
    st.sampled_from(["application/x-www-form-urlencoded", "1a5", "h:80", "443", "Basic eDp5", "Basic ===", "é"]),
    max_size=2,
)


@settings(max_examples=2 * EXAMPLES, deadline=None)
@given(
    requests=st.lists(
        st.tuples(st.sampled_from(["GET", "POST", "PUT", "DELETE"]), paths, params, headers, bodies),
        min_size=1,
        max_size=4,
    )
)
def test_no_request_ends_in_a_500(
    requests: list[tuple[str, str, list[tuple[str, str]], dict[str, str], bytes]], built_world: World
) -> None:
    async def play() -> None:
        for method, path, query, sent, body in requests:
            text = "&".join(f"{name}={value}" for name, value in query)
            response = await built_world.root.raw(method, f"{path}?{text}", b"" if method == "GET" else body, sent)
            assert 200 <= response.status < 500, (method, path, text, response.body)
            assert msgspec.json.decode(response.body)["type"]

    before = built_world.replica.state
    trio.run(play, clock=patient_clock())
    built_world.replica.restore(before)


class Conversation:
    """Requests of one caller, each drawn from its schemas and from what it was answered before."""

    def __init__(self, world: World, caller: Caller, draw: Any) -> None:
        self._world = world
        self._caller = caller
        self._draw = draw
        self._schemas = caller.schemas

    async def run(self) -> None:
        listed = sorted(name for name, schema in self._schemas.items() if "collection" in schema["links"])
        for _ in range(self._draw(st.integers(1, 6))):
            schema = self._schemas[self._draw(st.sampled_from(listed))]
            answer = await self._ask("GET", schema["links"]["collection"] + self._query(schema))
            if answer.status == 401 or "there is no active project" in str(answer.body.get("detail")):
                return  # It has shut itself out, or deactivated its environment.
            if answer.status == 426:
                continue  # Only a websocket.
            rows = answer.data
            if rows and self._draw(st.booleans()):
                await self._do_something_to(schema, self._draw(st.sampled_from(rows)))
            elif "POST" in schema["collectionMethods"]:
                await self._ask("POST", schema["links"]["collection"], self._body(schema, "create"))

    async def _do_something_to(self, schema: Schema, row: Mapping[str, Any]) -> None:
        if not row["links"]:
            return
        method = self._draw(st.sampled_from([*schema["resourceMethods"], *schema["resourceActions"], *row["links"]]))
        if method in row["links"]:
            await self._ask("GET", row["links"][method])
        elif method in schema["resourceActions"]:
            takes = schema["resourceActions"][method]["input"]
            body = self._body(self._schemas[takes], "create") if takes in self._schemas else None
            await self._ask("POST", f"{row['links']['self']}/?action={method}", body)
        else:
            await self._ask(method, row["links"]["self"], self._body(schema, "update") if method == "PUT" else None)

    def _query(self, schema: Schema) -> str:
        filters = [f"{name}_{each}" for name, spec in schema["collectionFilters"].items() for each in spec["modifiers"]]
        names = st.sampled_from([*filters, "limit", "sort", "include", "marker"])
        said = st.sampled_from(["1", "m1", "active", "name", "1a5", "true", *schema["includeableLinks"]])
        return "?" + "&".join(
            f"{name}={value}" for name, value in self._draw(st.lists(st.tuples(names, said), max_size=2))
        )

    def _body(self, schema: Schema, mode: str) -> Mapping[str, Any]:
        """What is needed, and some more fields, most of them with values that they take."""
        maker = Maker(self._schemas, self._world.maker().refer, self._draw(st.sampled_from(["new", "other", "web"])))
        names = [name for name, spec in schema["resourceFields"].items() if spec[mode]]
        body = maker.body(schema["id"]) if mode == "create" else {}
        for name in self._draw(st.lists(st.sampled_from(names), max_size=3, unique=True)) if names else ():
            spec = schema["resourceFields"][name]
            body[name] = self._draw(st.just(maker.value(schema["id"], name, spec)) | _of_type(spec) | scalars)
        return body

    async def _ask(self, method: str, url: str, body: Any = None) -> Answer:
        before = self._world.replica.state
        answer = await self._caller.client.ask(method, url, body, self._caller.headers)
        assert answer.status < 500, (method, url, body, answer.body)
        assert answer.status < 300 or self._world.replica.state is before, (method, url, body)
        if answer.status == 200 and url.rpartition("/")[2].lower() in FILES:
            return answer  # A download has no schema.
        assert misfits(self._schemas, answer.body) == [], (method, url, body)
        return answer


def _of_type(spec: Schema) -> st.SearchStrategy[Any]:
    """Any value of the field's type, within its limits or a little beyond."""
    wrapper, inner = unwrap(spec["type"])
    match inner:
        case "int":
            found: st.SearchStrategy[Any] = st.integers((spec.get("min") or 0) - 1, (spec.get("max") or 100) + 1)
        case "boolean":
            found = st.booleans()
        case "enum":
            found = st.sampled_from(spec["options"])
        case _:
            found = st.text(max_size=min(spec.get("maxLength") or 80, 80))
    return st.lists(found, max_size=3) if wrapper == "array" else found


@settings(max_examples=EXAMPLES, deadline=None)
@given(data=st.data())
def test_answers_to_requests_from_the_schemas_fit_them(data: st.DataObject, built_world: World) -> None:
    caller = data.draw(st.sampled_from(built_world.callers[:-1]), label="caller")
    before = built_world.replica.state
    try:
        trio.run(Conversation(built_world, caller, data.draw).run, clock=patient_clock())
    finally:
        built_world.replica.restore(before)


def patient_clock():
    """Virtual time for the few requests that have a time limit; it stands still while their threads work."""
    return MockClock(autojump_threshold=1.0)
