"""The action `logs` and the file `logFile` of containers, services and stacks: input, tickets and what they hold."""

from typing import Any

import msgspec
import pytest
import trio

from node.api.definitions import logs
from node.api.derived.logs import LogQuery, from_claim
from node.auth import tickets
from node.ports import ERR
from tests.node.api.client import KEYS
from tests.node.api.sockets.log_scene import LogScene

LATEST = "2016-04-12T06:00:01.000000007Z"


@pytest.fixture
async def scene() -> LogScene:
    scene = await LogScene().run()
    for host_id in (1, 2):
        number = await scene.add(host_id)
        scene.say(number, f"from h{host_id} \xe9")
    scene.say(1, "oh", ERR)
    return scene


async def wish_of(scene: LogScene, path: str, body: Any) -> LogQuery:
    answer = await scene.client.post(f"{path}/?action=logs", body)
    assert (answer.status, answer.body["type"], answer.body["url"]) == (200, "hostAccess", "ws://h1:8080/v1/logs/")
    claims = tickets.read(KEYS, answer.body["token"], scene.replica.now)
    assert claims is not None
    return from_claim(claims["wish"])


async def text_of(scene: LogScene, path: str, query: str = "") -> str:
    response = await scene.client.raw("GET", f"{path}/logfile{query}")
    assert response.status == 200, response.body
    return response.body.decode()


async def test_ticket_says_what_is_to_be_read(scene: LogScene) -> None:
    body = {"follow": True, "lines": 5, "since": LATEST, "after": {"1i2": LATEST}, "timestamps": False}
    moment = 1_460_440_801_000_000_007
    more: dict[str, Any] = {"lines": 5, "later_than": moment, "after": ((2, moment),), "times": False, "follow": True}
    for path, kind, number in (
        (f"/v1/services/1s{scene.service}", "service", scene.service),
        (f"/v1/projects/1a5/environments/{scene.stack['id']}", "environment", 1),
        ("/v1/containers/1i1", "container", 1),
    ):
        assert await wish_of(scene, path, body) == LogQuery(kind=kind, id=number, **more)  # type: ignore[arg-type]
    assert await wish_of(scene, "/v1/containers/1i1", {}) == LogQuery(kind="container", id=1, follow=True, lines=100)
    assert (await wish_of(scene, "/v1/containers/1i1", {"since": 5})).later_than == 4_999_999


@pytest.mark.parametrize(
    ("body", "code", "field"),
    [
        ({"since": "yesterday"}, "InvalidDateFormat", "since"),
        ({"since": "2016-99-12T06:00:01Z"}, "InvalidDateFormat", "since"),
        ({"since": -5}, "InvalidDateFormat", "since"),
        ({"after": {"1i1": "now"}}, "InvalidDateFormat", "after"),
        ({"after": {"web": LATEST}}, "InvalidReference", "after"),
        ({"after": {f"1i{number}": LATEST for number in range(101)}}, "MaxLimitExceeded", "after"),
        ({"lines": 100_001}, "MaxLimitExceeded", "lines"),
    ],
)
async def test_nonsense_is_refused(scene: LogScene, body: Any, code: str, field: str) -> None:
    answer = await scene.client.post("/v1/services/1s1/?action=logs", body)
    assert (answer.status, answer.body["code"], answer.body["fieldName"]) == (422, code, field)


async def test_ticket_has_room_for_all_containers_that_are_read_at_once(scene: LogScene) -> None:
    after = {f"1i{10**9 + number}": "2016-04-12T06:00:01.123456789Z" for number in range(100)}
    assert len((await wish_of(scene, "/v1/services/1s1", {"after": after})).after) == 100


async def test_project_reads_a_bounded_number_of_named_containers_and_services(scene: LogScene) -> None:
    wish = await wish_of(scene, "/v1/projects/1a5", {"instanceIds": ["1i2"], "serviceIds": ["1s1", "1s9"]})
    assert (wish.kind, wish.id, set(wish.containers), set(wish.services)) == ("project", 5, {2}, {1, 9})
    for ids, code in ((["web"], "InvalidReference"), (["1s1"] * (logs.MAX_NAMED + 1), "MaxLimitExceeded")):
        answer = await scene.client.post("/v1/projects/1a5/?action=logs", {"serviceIds": ids})
        assert (answer.status, answer.body["code"], answer.body["fieldName"]) == (422, code, "serviceIds")


async def test_alias_has_no_logs(scene: LogScene) -> None:
    made = await scene.client.post("/v1/dnsServices", {"name": "alias", "environmentId": scene.stack["id"]})
    assert made.status == 201
    assert "logs" not in made.body["actions"]
    assert "logFile" not in made.body["links"]


async def test_file_has_the_last_lines_of_all_containers(scene: LogScene) -> None:
    links = (await scene.client.get("/v1/containers/1i1")).body["links"]
    assert links["logFile"] == "http://h1:8080/v1/containers/1i1/logfile"
    assert await text_of(scene, "/v1/containers/1i1") == "from h1 \xe9\noh\n"
    assert await text_of(scene, "/v1/containers/1i1", "?lines=1") == "oh\n"
    stamped = await text_of(scene, "/v1/containers/1i1", "?lines=1&timestamps=true")
    assert stamped == "2016-04-12T06:00:03.000000000Z oh\n"
    name = "nginx-app-stack_web"
    whole = f"{name}_1 | from h1 \xe9\n{name}_2 | from h2 \xe9\n{name}_1 | oh\n"
    assert await text_of(scene, "/v1/services/1s1") == whole
    assert await text_of(scene, f"/v1/environments/{scene.stack['id']}") == whole
    scene.cut[2] = "host h2: no answer"
    assert f"{name}_2 | [unavailable: host h2: no answer]\n" in await text_of(scene, "/v1/services/1s1")


async def test_file_in_json_has_the_frames_of_the_websocket(scene: LogScene) -> None:
    response = await scene.client.raw("GET", "/v1/services/1s1/logfile?format=json&timestamps=true&since=" + LATEST)
    frames = msgspec.json.decode(response.body)
    assert [(frame["id"], frame["stream"], frame["line"]) for frame in frames] == [
        ("1i2", "stdout", "from h2 \xe9"),
        ("1i1", "stderr", "oh"),
    ]
    assert (
        msgspec.json.decode((await scene.client.raw("GET", "/v1/containers/1i1/logfile?format=json&lines=0")).body)
        == []
    )


async def test_file_has_a_bound_and_says_what_is_left_out(scene: LogScene, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logs, "MAX_FILE_BYTES", 50_000)
    for number in range(2000):
        scene.say(1, f"{number:>99}")
    response = await scene.client.raw("GET", "/v1/containers/1i1/logfile?lines=5000")
    assert len(response.body) <= 50_000
    kept = response.body.split()
    assert int(kept[-1]) == 1999
    assert int(dict(response.headers)["X-Corral-Left-Out"]) + len(kept) == 2002


async def test_one_of_two_large_files_is_refused_if_memory_has_room_for_one(
    scene: LogScene, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(logs, "SMALL_BYTES", 50_000)
    monkeypatch.setattr(logs, "MAX_BUFFERED_BYTES", 250_000)
    for number in range(2000):
        scene.say(1, f"{number:>99}")
    statuses = []

    async def read(lines: int) -> None:
        statuses.append((await scene.client.raw("GET", f"/v1/containers/1i1/logfile?lines={lines}")).status)

    async with trio.open_nursery() as nursery:
        for lines in (5000, 5000, 100):
            nursery.start_soon(read, lines)
    assert sorted(statuses) == [200, 200, 503]


@pytest.mark.parametrize("query", ["lines=x", "lines=-1", "lines=100001", "timestamps=1", "format=xml", "since=x"])
async def test_file_of_nonsense_is_refused(scene: LogScene, query: str) -> None:
    answer = await scene.client.get(f"/v1/containers/1i1/logfile?{query}")
    assert (answer.status, answer.body["fieldName"]) == (422, query.partition("=")[0])


async def test_long_line_is_whole_in_the_file(scene: LogScene) -> None:
    scene.say(1, "x" * 200_000)
    assert await text_of(scene, "/v1/containers/1i1", "?lines=1") == "x" * 200_000 + "\n"
