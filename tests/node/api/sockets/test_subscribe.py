"""/v1/subscribe: which changes a subscriber gets and how often, and how much a slow one may cost."""

import base64
import json
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from types import ModuleType
from typing import Any
from urllib.parse import urlsplit

import pytest
import trio
from trio.testing import MockClock, memory_stream_pair
from wsproto.events import CloseConnection, TextMessage

from node.api.calls.call import Call
from node.api.resources.listing import Params
from node.api.sockets import affected, feed
from node.api.sockets.affected import event_types
from node.api.sockets.feed import MAX_BACKLOG, Feed, Subscriber, Subscription
from node.api.sockets.socket_routes import SocketRoute
from node.api.sockets.subscribe import event_names, subscribe_handler
from node.api.v1 import Api
from node.auth import tickets
from node.auth.keys import hash_secret
from node.commands import (
    ActivateService,
    AddContainer,
    AdmitPerson,
    AnyCommand,
    ChangeStackUpgrade,
    CreateAccount,
    CreateApiKey,
    CreateContainer,
    CreateEnvironment,
    CreateService,
    CreateStack,
    DeactivateService,
    DisableProvider,
    DraftProvider,
    DrainHost,
    EnableLocalAuth,
    FinishStackRemoval,
    Member,
    Placement,
    PurgeRows,
    RemoveStack,
    SetContainerDesired,
    SetMembers,
    SetServiceState,
    UpdateApiKey,
    UpdateService,
    UpdateStack,
    UpgradeService,
)
from node.http.server.errors import ApiError
from node.http.server.messages import Request, Response
from node.http.server.websocket import Socket, run_socket
from node.model import Domain, ExternalIdentity, MemberRole
from protocol.seal import Keyring
from tests.fakes.replica import ME, FakeReplica
from tests.fakes.signing import derive_keys
from tests.fakes.states import admit, launch
from tests.node.api.client import context_of
from tests.node.http.server.test_websocket import Peer

FOLLOW = "/v1/subscribe?eventNames=resource.change"
KEYS = derive_keys(Keyring(bytes(32)))


class Node:
    """An Api with a feed, and websockets to it."""

    def __init__(self, nursery: trio.Nursery, routes: dict[str, SocketRoute] | None = None) -> None:
        self.replica = FakeReplica()
        self.feed = Feed(self.replica.now_ms, lambda: self.replica.applied_index)
        self.replica.listeners.append(self.feed.note)
        self.nursery = nursery
        sockets = routes or {"subscribe": SocketRoute(subscribe_handler(self.feed))}
        self.api = Api(context_of(self.replica, keys=KEYS), sockets)

    async def ask(self, target: str, *, is_local: bool = True, **headers: str) -> Response | Peer:
        path, _, query = target.partition("?")
        sent = {"host": "h1:8080", **headers}
        request = Request("GET", path, query, tuple(sent.items()), is_local=is_local)
        answer = await self.api.upgrade(request)
        if isinstance(answer, Response):
            return answer
        ours, theirs = memory_stream_pair()
        self.nursery.start_soon(run_socket, Socket(theirs), answer, trio.CancelScope())
        await trio.testing.wait_all_tasks_blocked()
        return Peer(ours)

    async def open(self, target: str = FOLLOW, **headers: Any) -> Peer:
        peer = await self.ask(target, **headers)
        assert isinstance(peer, Peer)
        return peer

    async def refused(self, target: str = FOLLOW, **headers: Any) -> int:
        answer = await self.ask(target, **headers)
        assert isinstance(answer, Response)
        return answer.status

    def apply(self, command: AnyCommand) -> int:
        return self.replica.apply(command).id

    def with_shop(self, environment_id: int = 5) -> int:
        stack = self.apply(CreateStack(uuid=f"s{environment_id}", environment_id=environment_id, name="shop"))
        return self.apply(CreateService(uuid=f"w{environment_id}", stack_id=stack, name="web", launch=launch()))

    def remove_shop(self) -> None:
        for command in (RemoveStack(id=1), SetServiceState(id=1, state="removed"), FinishStackRemoval(id=1)):
            self.apply(command)

    def with_key(self, environment_id: int | None, access: str = "A" * 20) -> str:
        secret = hash_secret("s" * 40, bytes(16))
        self.apply(CreateApiKey(uuid=access, environment_id=environment_id, public=access, secret_hash=secret))
        return "Basic " + base64.b64encode(f"{access}:{'s' * 40}".encode()).decode()


@asynccontextmanager
async def node(routes: dict[str, SocketRoute] | None = None) -> AsyncIterator[Node]:
    async with trio.open_nursery() as nursery:
        one = Node(nursery, routes)
        await nursery.start(one.feed.run)
        yield one
        nursery.cancel_scope.cancel()


async def heard(peer: Peer, seconds: float = 0.1) -> list[dict[str, Any]]:
    """Return all events that arrive within a while, without pings."""
    return [frame for frame in await frames_of(peer, seconds) if frame["name"] != "ping"]


async def frames_of(peer: Peer, seconds: float = 0.1) -> list[dict[str, Any]]:
    """Return all frames that arrive within a while, pings included."""
    frames: list[dict[str, Any]] = []
    text = ""
    with trio.move_on_after(seconds):
        while isinstance(event := await peer.receive(), TextMessage):
            text += event.data
            if event.message_finished:
                frames.append(json.loads(text))
                text = ""
    return frames


def names(frames: list[dict[str, Any]]) -> list[tuple[str, str]]:
    return [(frame["resourceType"], frame["resourceId"]) for frame in frames]


async def test_change_is_told_with_the_whole_resource_as_a_get_shows_it(autojump_clock: MockClock) -> None:
    async with node() as one:
        peer = await one.open()
        one.with_shop()
        stack, service = await heard(peer)
        assert (stack["resourceType"], stack["resourceId"]) == ("environment", "1e1")
        assert set(service) == {"name", "id", "resourceType", "resourceId", "time", "data"}
        assert service["time"] == one.replica.now
        got = await one.api.handle(Request("GET", "/v1/services/1s1", headers=(("host", "h1:8080"),), is_local=True))
        assert service["data"]["resource"] == json.loads(got.body)


async def test_stack_is_told_when_its_health_follows_a_service(autojump_clock: MockClock) -> None:
    async with node() as one:
        one.with_shop()
        peer = await one.open()
        steps: tuple[tuple[AnyCommand, str], ...] = (
            (ActivateService(id=1), "initializing"),
            (SetServiceState(id=1, state="active"), "healthy"),
            (SetServiceState(id=1, state="updating-active"), "degraded"),
            (DeactivateService(id=1), "healthy"),
        )
        for command, health in steps:
            one.apply(command)
            frames = await heard(peer)
            [stack] = [frame for frame in frames if frame["resourceType"] == "environment"]
            assert (stack["resourceId"], stack["data"]["resource"]["healthState"]) == ("1e1", health)


async def test_stack_is_told_when_a_service_of_it_is_upgraded(autojump_clock: MockClock) -> None:
    async with node() as one:
        one.with_shop()
        peer = await one.open()
        for command in (ActivateService(id=1), SetServiceState(id=1, state="active")):
            one.apply(command)
        await heard(peer)
        steps: tuple[tuple[AnyCommand, str], ...] = (
            (UpgradeService(id=1, launch=launch(image_uuid="docker:nginx:2")), "upgrading"),
            (SetServiceState(id=1, state="upgraded"), "upgraded"),
            (ChangeStackUpgrade(id=1, move="finishupgrade"), "finishing-upgrade"),
        )
        for change, state in steps:
            one.apply(change)
            [stack] = [frame for frame in await heard(peer) if frame["resourceType"] == "environment"]
            assert stack["data"]["resource"]["state"] == state


async def test_stack_is_told_when_its_standby_is_set_changed_and_ended(autojump_clock: MockClock) -> None:
    async with node() as one:
        one.with_shop()
        peer = await one.open()
        for seconds in (60, 30, 0):
            one.apply(UpdateStack(id=1, standby_seconds=seconds))
            [stack] = [frame for frame in await heard(peer) if frame["resourceType"] == "environment"]
            assert stack["data"]["resource"]["standbySeconds"] == seconds


async def test_drained_host_is_told_with_each_change_of_what_moves_away(autojump_clock: MockClock) -> None:
    def progress(frames: list[dict[str, Any]]) -> list[tuple[str, str]]:
        hosts = {frame["resourceId"]: frame["data"]["resource"] for frame in frames if frame["resourceType"] == "host"}
        assert list(hosts) == ["1h1"]
        return [(each["progress"], each["why"]) for each in hosts["1h1"]["drain"]["containers"]]

    async with node() as one:
        service = one.with_shop()
        first, second = one.apply(admit(1)), one.apply(admit(2))
        one.apply(ActivateService(id=service))
        add = partial(AddContainer, service_id=service, number=1, why="a test")
        old = one.apply(add(uuid="old", placement=Placement(host_id=first, address="10.42.0.2")))
        one.apply(DrainHost(id=first))
        peer = await one.open()
        one.apply(add(uuid="new", placement=Placement(host_id=second, address="10.42.1.2"), replaces=old))
        assert progress(await heard(peer)) == [("moving", "it starts on h2")]
        one.apply(SetContainerDesired(id=old, desired="removed", why="a test"))
        assert progress(await heard(peer)) == []


async def test_ping_comes_every_five_seconds_and_nothing_else_while_nothing_changes(autojump_clock: MockClock) -> None:
    async with node() as one:
        peer = await one.open()
        began = trio.current_time()
        for _ in range(3):
            assert await peer.receive() == TextMessage('{"name":"ping"}')
        assert trio.current_time() - began == pytest.approx(15)


@pytest.mark.parametrize(
    ("query", "names_wanted"),
    [
        ([("eventNames", "resource.change")], {"resource.change"}),
        ([("eventNames", "a,resource.change;handler=x"), ("eventNames", "b")], {"a", "b", "resource.change"}),
        ([("eventNames", ",;")], set()),
        ([("include", "x")], set()),
    ],
)
def test_event_names_are_read_from_lists_and_without_filters(query: Params, names_wanted: set[str]) -> None:
    assert event_names(query) == names_wanted


async def test_socket_without_event_names_is_closed_with_the_reason(autojump_clock: MockClock) -> None:
    async with node() as one:
        event = await (await one.open("/v1/subscribe")).receive()
    assert isinstance(event, CloseConnection)
    assert (event.code, "eventNames" in (event.reason or "")) == (1008, True)


async def test_other_events_never_come(autojump_clock: MockClock) -> None:
    async with node() as one:
        peer = await one.open("/v1/subscribe?eventNames=compute.instance.activate")
        one.with_shop()
        assert await heard(peer) == []


async def test_included_links_are_embedded(autojump_clock: MockClock) -> None:
    async with node() as one:
        peer = await one.open(f"{FOLLOW}&include=environment")
        one.with_shop()
        assert (await heard(peer))[1]["data"]["resource"]["environment"]["name"] == "shop"


async def test_subscriber_that_includes_too_much_is_let_go_and_the_others_hear_on(autojump_clock: MockClock) -> None:
    async with node() as one:
        one.feed._most_bytes = 100
        one.with_shop()
        greedy, modest = await one.open(f"{FOLLOW}&include=services"), await one.open()
        one.apply(UpdateStack(id=1, description="a"))
        assert ("environment", "1e1") in names(await heard(modest))
        event = await greedy.receive()
        assert isinstance(event, CloseConnection)
        assert "more than" in (event.reason or "")
        one.apply(UpdateStack(id=1, description="b"))
        assert ("environment", "1e1") in names(await heard(modest))


async def test_environment_is_told_of_its_own_alone(autojump_clock: MockClock) -> None:
    async with node() as one:
        key = one.with_key(5)
        other = one.apply(CreateEnvironment(uuid="e", name="Other"))
        peer = await one.open(is_local=False, authorization=key)
        one.with_shop(other)
        one.with_shop(5)
        assert names(await heard(peer)) == [("environment", "1e2"), ("service", "1s2")]


@pytest.mark.parametrize("target", [f"{FOLLOW}&projectId=1a5", "/v1/projects/1a5/subscribe?eventNames=resource.change"])
async def test_administrator_may_follow_one_project(target: str, autojump_clock: MockClock) -> None:
    async with node() as one:
        other = one.apply(CreateEnvironment(uuid="e", name="Other"))
        peer = await one.open(target)
        one.with_shop(other)
        one.with_shop(5)
        frames = await heard(peer)
        assert names(frames) == [("environment", "1e2"), ("service", "1s2")]
        assert ("/projects/1a5/" in frames[0]["data"]["resource"]["links"]["self"]) == target.startswith("/v1/projects")


async def test_stranger_foreign_scope_and_unknown_path_are_refused(autojump_clock: MockClock) -> None:
    async with node() as one:
        key = one.with_key(5)
        other = one.apply(CreateEnvironment(uuid="e", name="Other"))
        assert await one.refused(is_local=False) == 401
        assert await one.refused(f"{FOLLOW}&projectId=1a{other}", is_local=False, authorization=key) == 403
        assert await one.refused("/v1/nothing") == 404
        assert await one.refused("/v1/subscribe/x/y") == 404


async def test_page_of_another_site_is_refused(autojump_clock: MockClock) -> None:
    async with node() as one:
        assert await one.refused(origin="http://evil.example") == 403
        assert await one.refused(origin="null") == 403
        await one.open(origin="http://h1:8080")


async def test_plain_get_is_told_to_upgrade(autojump_clock: MockClock) -> None:
    async with node() as one:
        answer = await one.api.handle(Request("GET", "/v1/subscribe", is_local=True))
    assert answer.status == 426


@pytest.mark.parametrize("scope", ["", "/projects/1a5"])
async def test_schema_leads_to_the_socket(scope: str, autojump_clock: MockClock) -> None:
    async with node() as one:
        answer = await one.api.handle(Request("GET", f"/v1{scope}/schemas/subscribe", is_local=True))
        schema = json.loads(answer.body)
        assert "GET" in schema["collectionMethods"]
        path = urlsplit(schema["links"]["collection"]).path
        assert path == f"/v1{scope}/subscribe"
        await one.open(f"{path}?eventNames=resource.change&eventNames=service.kubernetes.change")


async def test_subscriber_is_let_go_when_its_key_is_taken_away(autojump_clock: MockClock) -> None:
    async with node() as one:
        key = one.with_key(5)
        number = next(row.id for row in one.replica.state.api_keys.values() if row.public == "A" * 20)
        peer = await one.open(is_local=False, authorization=key)
        one.apply(UpdateApiKey(id=number, state="inactive"))
        one.with_shop()
        assert await peer.is_closed_with() == 1008


async def test_slow_reader_gets_the_latest_state_of_each_resource_once(autojump_clock: MockClock) -> None:
    async with node() as one:
        service = one.with_shop()
        subscriber = _listening(one)
        for scale in range(2, 50):
            one.apply(UpdateService(id=service, scale=scale))
            await trio.testing.wait_all_tasks_blocked()
        (frame,) = subscriber.take()
        assert json.loads(frame)["data"]["resource"]["scale"] == 49


async def test_frame_is_made_once_for_all_who_see_the_same(autojump_clock: MockClock) -> None:
    async with node() as one:
        service = one.with_shop()
        first, second = _listening(one), _listening(one)
        one.apply(UpdateService(id=service, scale=2))
        await trio.testing.wait_all_tasks_blocked()
        assert first.take()[0] is second.take()[0]


def _listening(one: Node) -> Subscriber:
    def again() -> Call:
        return one.api.callers.scoped(request, one.api.callers.caller(request, {}), None, {})

    request = Request("GET", "/v1/subscribe", headers=(("host", "h1:8080"),), is_local=True)
    subscriber = Subscriber(replace(again(), again=again), Subscription())
    one.feed.add(subscriber)
    return subscriber


async def test_subscriber_that_falls_too_far_behind_is_closed(autojump_clock: MockClock) -> None:
    async with node() as one:
        peer = await one.open()
        (subscriber,) = one.feed._subscribers
        for number in range(MAX_BACKLOG + 1):
            subscriber.offer(("service", f"1s{number}"), "{}")
        assert await peer.is_closed_with() == 1013


async def test_those_who_read_nothing_are_let_go_before_their_frames_fill_the_memory(autojump_clock: MockClock) -> None:
    """Sixty subscribers that included 400 containers each once used three gigabytes."""
    async with node() as one:
        service = one.with_shop()
        one.feed.max_held_bytes = 400_000  # Reached after some rounds: then those who do not read have the most.
        modest = await one.open()
        idle = [_listening(one) for _ in range(40)]
        for number, each in enumerate(idle):
            each.subscription = Subscription(includes=(f"{number}",))  # So that they share no events.
        most = 0
        for scale in range(2, 40):
            one.apply(UpdateService(id=service, scale=scale, description="d" * 1000))
            one.apply(CreateStack(uuid=f"x{scale}", environment_id=5, name=f"x{scale}"))
            assert ("service", "1s1") in names(await heard(modest))
            most = max(most, one.feed.held.bytes)
        assert most < 440_000
        assert any(each.lost for each in idle)
        for each in idle:
            each.end("over")
        del each
        assert one.feed.held.bytes == 0


def fail_for(name: str, function: Callable[..., Any]) -> Callable[..., Any]:
    """Return the function with a bug that affects rows of one name."""

    def failing(*arguments: Any, **named: Any) -> Any:
        if any(getattr(one, "name", None) == name for one in arguments):
            raise RuntimeError("planted")
        return function(*arguments, **named)

    return failing


@pytest.mark.parametrize(("module", "place"), [(feed, "render"), (affected, "id_of")])
async def test_resource_that_cannot_be_shown_keeps_no_other_from_being_told(
    module: ModuleType,
    place: str,
    autojump_clock: MockClock,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    monkeypatch.setattr(module, place, fail_for("shop", getattr(module, place)))
    async with node() as one:
        peer = await one.open()
        one.with_shop()
        (service,) = await heard(peer)
        assert service["resourceId"] == "1s1"
        one.apply(UpdateService(id=1, scale=2))
        assert len(await heard(peer)) == 1
    assert "planted" in caplog.text


async def test_subscriber_that_fails_is_let_go_alone(
    autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    def fail() -> Call:
        raise RuntimeError("planted")

    async with node() as one:
        failing, sound = await one.open(), await one.open()
        next(iter(one.feed._subscribers)).again = fail
        one.with_key(None)  # Causes a check of all subscribers' rights.
        assert isinstance(await failing.receive(), CloseConnection)
        one.with_shop()
        assert "1s1" in {frame["resourceId"] for frame in await heard(sound)}
    assert "planted" in caplog.text


async def test_changes_that_cannot_be_compared_have_subscribers_list_again(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with node() as one:
        peer = await one.open()
        with monkeypatch.context() as planted:
            planted.setattr(affected, "TABLES", ("nonsense",))
            one.feed.note(one.replica.state, ())
            closed = await peer.receive()
        assert isinstance(closed, CloseConnection)
        assert "list again" in (closed.reason or "")
        again = await one.open()
        one.with_shop()
        assert await heard(again), "the feed goes on"


async def test_state_that_came_whole_is_compared_with_what_was_told(autojump_clock: MockClock) -> None:
    async with node() as one:
        one.with_shop()
        peer = await one.open()
        one.replica.listeners.clear()
        one.apply(UpdateService(id=1, scale=3))
        one.feed.note(one.replica.state, ())
        assert names(await heard(peer)) == [("service", "1s1")]


async def test_nothing_is_kept_once_the_last_subscriber_has_gone(autojump_clock: MockClock) -> None:
    async with node() as one:
        peer = await one.open()
        await peer.send(CloseConnection(1000))
        assert await peer.is_closed_with() == 1000
        await trio.testing.wait_all_tasks_blocked()
        one.with_shop()
        assert one.feed._subscribers == {}
        assert one.feed._state is None


async def test_ticket_opens_its_own_kind_of_socket_and_no_other(autojump_clock: MockClock) -> None:
    seen: list[Any] = []

    async def logs(call: Call, socket: Socket, params: Params) -> None:
        assert call.ticket is not None
        seen.append(call.ticket["logs"])

    async with node({"logs": SocketRoute(logs, claim="logs"), "exec": SocketRoute(logs, claim="exec")}) as one:
        ticket = tickets.issue(KEYS, {"logs": {"Lines": 5}}, one.replica.now)
        await one.open(f"/v1/logs/?token={ticket}", is_local=False)
        assert seen == [{"Lines": 5}]
        assert await one.refused(f"/v1/exec/?token={ticket}", is_local=False) == 401
        assert await one.refused("/v1/logs/", is_local=True) == 401
        one.replica.now += tickets.LIFETIME_MS
        assert await one.refused(f"/v1/logs/?token={ticket}", is_local=False) == 401


INDEXED = f"{FOLLOW}&corral=1"


async def test_indexed_change_has_the_log_index_of_the_state_that_it_shows(autojump_clock: MockClock) -> None:
    async with node() as one:
        peer, plain = await one.open(INDEXED), await one.open()
        one.with_shop()
        _, service = await heard(peer)
        assert service["index"] == one.replica.applied_index
        assert all("index" not in frame for frame in await heard(plain))


async def test_only_the_types_that_are_named_are_told(autojump_clock: MockClock) -> None:
    async with node() as one:
        services = await one.open(f"{FOLLOW}&resourceTypes=Host,SERVICE")
        stacks = await one.open(f"{FOLLOW}&resourceTypes=host&resourceTypes=environment")
        one.with_shop()
        assert names(await heard(services)) == [("service", "1s1")]
        assert names(await heard(stacks)) == [("environment", "1e1")]


def test_type_names_what_its_list_shows() -> None:
    assert event_types("instance") == event_types("Container") == event_types("containers") == {"container"}
    assert event_types("service") >= {"service", "dnsService", "externalService"}
    assert event_types("dnsservice") == {"dnsService"}


@pytest.mark.parametrize("name", ["nonsense", "port", "schema", "x" * 500])
async def test_type_without_events_is_refused_with_its_name(name: str, autojump_clock: MockClock) -> None:
    async with node() as one:
        event = await (await one.open(f"{FOLLOW}&resourceTypes=host,{name}")).receive()
    assert isinstance(event, CloseConnection)
    assert (event.code, name[:40] in (event.reason or "")) == (1008, True)


async def test_purged_resource_is_told_once_to_those_who_ask_for_it(autojump_clock: MockClock) -> None:
    async with node() as one:
        one.with_shop()
        peer, services, plain = [await one.open(each) for each in (INDEXED, f"{INDEXED}&resourceTypes=service", FOLLOW)]
        one.remove_shop()
        removed = await heard(peer)
        assert {frame["name"] for frame in removed} == {"resource.change"}
        one.apply(PurgeRows(rows=(("services", 1), ("stacks", 1))))
        index = one.replica.applied_index
        assert await heard(peer) == [
            {"name": "resource.gone", "resourceType": "service", "resourceId": "1s1", "index": index},
            {"name": "resource.gone", "resourceType": "environment", "resourceId": "1e1", "index": index},
        ]
        assert [frame["resourceId"] for frame in await heard(services)][-1:] == ["1s1"]
        assert {frame["name"] for frame in await heard(plain)} == {"resource.change"}


async def test_container_that_is_purged_is_told_with_the_type_of_its_changes(autojump_clock: MockClock) -> None:
    async with node() as one:
        number = one.apply(CreateContainer(uuid="c", environment_id=5, name="alone", launch=launch()))
        peer = await one.open(f"{INDEXED}&resourceTypes=instance")
        one.apply(SetContainerDesired(id=number, desired="removed", why="a test"))
        (changed,) = await heard(peer)
        one.apply(PurgeRows(rows=(("containers", number),)))
        (gone,) = await heard(peer)
        assert (gone["resourceType"], gone["resourceId"]) == (changed["resourceType"], changed["resourceId"])


async def test_domains_are_told_when_they_come_change_and_go(autojump_clock: MockClock) -> None:
    async with node() as one:
        own, foreign = one.with_shop(), one.with_shop(one.apply(CreateEnvironment(uuid="e", name="Other")))
        peer = await one.open("/v1/projects/1a5/subscribe?eventNames=resource.change&corral=1&resourceTypes=domain")
        for domains in ((Domain(name="a.example"),), (Domain(name="a.example", port=81),), ()):
            for service in (own, foreign):
                one.apply(UpdateService(id=service, domains=domains))
            (frame,) = await heard(peer)
            assert frame["resourceId"].startswith("1s1-")
            assert frame["data"]["resource"]["port"] == domains[0].port if domains else frame["name"] == "resource.gone"


async def test_what_another_environment_has_lost_is_not_told(autojump_clock: MockClock) -> None:
    async with node() as one:
        other = one.apply(CreateEnvironment(uuid="e", name="Other"))
        one.with_shop(other)
        peer = await one.open("/v1/projects/1a5/subscribe?eventNames=resource.change&corral=1")
        one.remove_shop()
        one.apply(PurgeRows(rows=(("services", 1), ("stacks", 1))))
        assert await heard(peer) == []


async def test_purged_rows_are_found_when_a_state_comes_whole(autojump_clock: MockClock) -> None:
    async with node() as one:
        one.with_shop()
        one.remove_shop()
        peer = await one.open(INDEXED)
        one.replica.listeners.clear()
        one.apply(PurgeRows(rows=(("services", 1), ("stacks", 1))))
        one.feed.note(one.replica.state, ())
        assert {(frame["name"], frame["resourceId"]) for frame in await heard(peer)} == {
            ("resource.gone", "1s1"),
            ("resource.gone", "1e1"),
        }


async def test_indexed_pings_say_who_leads_at_once_and_every_five_seconds(autojump_clock: MockClock) -> None:
    async with node() as one:
        peer = await one.open(INDEXED)
        began = trio.current_time()
        (first,) = await frames_of(peer)
        assert first == {
            "name": "ping",
            "time": one.replica.now,
            "index": one.replica.applied_index,
            "leader": ME[:8],
            "staleSince": None,
            "node": ME[:8],
        }
        assert len(await frames_of(peer, 5)) == 1
        one.replica.leaderless_since = one.replica.now
        one.feed.note_group()
        (lost,) = await frames_of(peer)
        assert (lost["leader"], lost["staleSince"]) == (None, one.replica.now)
        assert trio.current_time() - began < 6


async def test_ping_follows_all_changes_up_to_its_index(autojump_clock: MockClock) -> None:
    async with node() as one:
        service = one.with_shop()
        peer = await one.open(f"{INDEXED}&resourceTypes=service")
        for scale in range(2, 40):
            one.apply(UpdateService(id=service, scale=scale))
            one.feed.note_group()
            for _ in range(scale % 7):
                await trio.lowlevel.checkpoint()
        frames = await frames_of(peer, 6)
        told = [frames[0]["index"]]
        for frame in frames[1:]:
            if frame["name"] == "ping":
                assert frame["index"] <= told[-1], "each entry changes the service"
            else:
                told.append(frame["index"])
        assert told == sorted(told)
        assert told[-1] == frames[-1]["index"] == one.replica.applied_index
        assert len([frame for frame in frames if frame["name"] == "ping"]) > 3


async def test_pings_alone_can_be_followed(autojump_clock: MockClock) -> None:
    async with node() as one:
        peer = await one.open("/v1/subscribe?eventNames=ping&corral=1")
        one.with_shop()
        one.feed.note_group()
        assert {frame["name"] for frame in await frames_of(peer, 6)} == {"ping"}


async def test_indexed_subscriber_lists_again_when_it_sees_with_other_rights(autojump_clock: MockClock) -> None:
    async with node() as one:
        account = one.apply(CreateAccount(uuid="a", name="Ada"))
        one.apply(SetMembers(environment_id=5, members=(member(account, "readonly"),)))
        secret = hash_secret("s" * 40, bytes(16))
        one.apply(CreateApiKey(uuid="k", environment_id=None, account_id=account, public="A" * 20, secret_hash=secret))
        key = "Basic " + base64.b64encode(f"{'A' * 20}:{'s' * 40}".encode()).decode()
        target = "/v1/projects/1a5/subscribe?eventNames=resource.change"
        inside = await one.open(f"{target}&corral=1", is_local=False, authorization=key)
        outside = await one.open(INDEXED, is_local=False, authorization=key)
        plain = await one.open(target, is_local=False, authorization=key)
        one.apply(SetMembers(environment_id=5, members=(member(account, "member"),)))
        assert await inside.is_closed_with() == 1013
        assert await outside.is_closed_with() == 1013
        one.with_shop()
        assert ("service", "1s1") in names(await heard(plain))


async def test_subscriber_is_disconnected_when_its_provider_is_turned_off(autojump_clock: MockClock) -> None:
    async with node() as one:
        one.apply(EnableLocalAuth(uuid="l", member_uuid="m", login="root", name="root", secret_hash="hash"))
        one.apply(DraftProvider(uuid="p", kind="ldapconfig", settings="{}", realm="example"))
        ada = ExternalIdentity(type="ldap_user", id="ada")
        account = one.apply(AdmitPerson(uuid="a", provider_id=1, identity=ada, valid_ms=10**9, sets_up=True))
        secret = hash_secret("s" * 40, bytes(16))
        one.apply(CreateApiKey(uuid="k", environment_id=None, account_id=account, public="A" * 20, secret_hash=secret))
        key = "Basic " + base64.b64encode(f"{'A' * 20}:{'s' * 40}".encode()).decode()
        peer = await one.open(FOLLOW, is_local=False, authorization=key)
        await heard(peer)
        one.apply(DisableProvider())
        with trio.fail_after(1):
            assert await peer.is_closed_with() == 1008


def member(account: int, role: MemberRole) -> Member:
    return Member(uuid=f"m-{role}", external_id=f"1a{account}", role=role)


async def test_resources_have_only_the_fields_that_are_named_for_their_type(autojump_clock: MockClock) -> None:
    async with node() as one:
        peer = await one.open(f"{FOLLOW}&fields.service=name,scale&fields.Services=state&include=environment")
        one.with_shop()
        stack, service = [frame["data"]["resource"] for frame in await heard(peer)]
        assert {"links", "uuid"} <= set(stack)
        assert set(service) == {"id", "type", "name", "scale", "state", "environment"}


@pytest.mark.parametrize(
    ("query", "said"), [("fields.port=id", "port"), ("fields.service=scael", "did you mean scale")]
)
async def test_fields_that_do_not_exist_are_refused(query: str, said: str, autojump_clock: MockClock) -> None:
    async with node() as one:
        event = await (await one.open(f"{FOLLOW}&{query}")).receive()
    assert isinstance(event, CloseConnection)
    assert (event.code, said in (event.reason or "")) == (1008, True)


async def test_expired_subscriber_costs_its_group_no_events(autojump_clock: MockClock) -> None:
    def expire() -> Call:
        raise ApiError("Unauthorized", "the session has expired")

    async with node() as one:
        expired, sound = await one.open(), await one.open()
        next(iter(one.feed._subscribers)).again = expire
        one.with_shop()
        assert "1s1" in {frame["resourceId"] for frame in await heard(sound)}
        assert isinstance(await expired.receive(), CloseConnection)
