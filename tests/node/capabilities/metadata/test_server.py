"""The metadata server: its tree, its long polls and its bounds; and the API keys of containers."""

from base64 import b64encode
from collections.abc import AsyncIterator
from random import Random
from typing import Any

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock, wait_all_tasks_blocked

from node.auth.access import Credentials, authenticate_caller, reauthenticate
from node.auth.container_keys import container_secret
from node.capabilities.metadata import server as metadata
from node.capabilities.metadata.plan import has_tree_changed
from node.capabilities.metadata.server import MAX_LONG_POLLS
from node.commands import CreateEnvironment, CreateStack, UpdateService, UpdateStack
from node.http.server.messages import Request, Response
from node.model import ContainerStatus, ServiceLink, Sidekick, State
from node.plan.host.spec import render_spec
from node.state.jobs import START_ONCE
from node.state.rules.privileges import AGENT_LABEL, AGENT_ROLE_LABEL
from tests.fakes.crowds import crowd, make_host, make_service, make_slot
from tests.fakes.metadata import SIGNING_KEY, BridgeInMemory, MetadataHost, serving
from tests.fakes.states import launch
from tests.fakes.steps import Rounds, StepClock

WEB, SIDE, DB, KEYED = "shop_s1_1", "shop_s1_side_1", "shop_s2_1", "shop_s3_1"
KEY_LABELS = {AGENT_LABEL: "true", AGENT_ROLE_LABEL: "environment"}


def shop() -> State:
    """On h1: s1 with a sidekick in its network, s2 and s3.  On h2: another of s1, and one of another environment."""
    config = launch(environment={"PASSWORD": "canary"}, labels={"a b": "c", "io.rancher.service.hash": "canary"})
    side = Sidekick(name="side", launch=launch(network_mode="container", network_launch_config="s1"))
    own = {"deep": {"on": True, "list": [1.5, {"name": "x"}, []]}}
    web = replace(make_service(1, 2, config), sidekicks=(side,), metadata=own, links=(ServiceLink(id=1, service_id=2),))
    services = [web, make_service(2, 1), make_service(3, 1, launch(labels=KEY_LABELS))]
    one, two = make_host(1), make_host(2)
    rows = [replace(make_slot(row.id, row, 1, one), address=f"10.42.1.{row.id + 1}") for row in services]
    rows.append(replace(rows[0], id=4, uuid="side", name=SIDE, sidekick="side", network_of=1, address=None))
    rows.append(make_slot(5, web, 2, two))
    rows.append(replace(make_slot(6, web, 3, two), environment_id=9, name="canary", address="10.42.2.9"))
    state = crowd(2, services, rows)
    return replace(state, next_ids=state.next_ids | {"stacks": 2, "environments": 10})


@pytest.fixture
async def host() -> AsyncIterator[MetadataHost]:
    async with serving(shop()) as served:
        yield served


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("/", "2015-07-25\n2015-12-19\n2016-07-29\nlatest\n"),
        ("/latest", "containers/\nhosts/\nself/\nservices/\nstacks/\nversion\n"),
        ("/latest/self/", "container/\nhost/\nservice/\nstack/\n"),
        ("/latest/self/container/name", WEB),
        ("/latest/self/container/create_index", "1"),
        ("/latest/self/container/health_state", ""),
        ("/latest/self/container/ips", "0\n"),
        ("/latest/self/container/labels/io.rancher.stack_service.name", "shop/s1"),
        ("/latest/self/host/agent_ip", "192.0.2.1"),
        ("/latest/self/service/labels", "a+b\n"),
        ("/latest/self/service/labels/a+b", "c"),
        ("/latest/self/service/links/shop%2Fs2", "s2"),
        ("/latest/self/service/metadata/deep/on", "true"),
        ("/latest/self/service/metadata/deep/list", "0\n1=x\n2/\n"),
        ("/latest/self/service/metadata/deep/list/x/name", "x"),
        ("/latest/self/stack/services", "0=s1\n1=side\n2=s2\n3=s3\n"),
        (f"/latest/containers/{SIDE.upper()}/primary_ip", "10.42.1.2"),
        ("/latest/containers/side/service_name", "side"),
        ("/2015-12-19/self/service/containers", f"0={WEB}\n1=shop_s1_2\n"),
        ("/2015-12-19/stacks/shop/services/s1/containers/1/host_uuid", "host-2"),
        ("/2015-07-25/self/service/containers", "0\n1\n"),
        ("/2015-07-25/self/service/containers/1", "shop_s1_2"),
        ("/2015-07-25/self/stack/services/0", "s1"),
    ],
)
async def test_path_leads_to_its_text(autojump_clock: MockClock, host: MetadataHost, path: str, text: str) -> None:
    assert await host.text(WEB, path) == text


@pytest.mark.parametrize(
    ("stamp", "desired", "status", "is_member"),
    [
        (7, "stopped", "exited", False),
        (7, "stopped", "running", True),
        (7, "running", "exited", True),
        (0, "stopped", "exited", True),
    ],
)
async def test_container_that_only_waits_for_a_rollback_is_no_member(
    autojump_clock: MockClock, stamp: int, desired: Any, status: Any, is_member: bool
) -> None:
    before = shop()
    other = replace(before.containers[5], desired=desired, seen=ContainerStatus(status=status, starts=1))
    before = replace(before, containers={**before.containers, 5: other})
    after = replace(before, services={**before.services, 1: replace(before.services[1], version_stamp=stamp)})
    async with serving(after) as host:
        for path in ("/latest/self/service/containers", "/latest/containers"):
            assert (other.name in await host.text(WEB, path)) is is_member
    if not is_member:
        news = has_tree_changed(before, after, other.environment_id)
        next(news)
        with pytest.raises(StopIteration, match="True"):
            next(news)


@pytest.mark.parametrize(
    "path", ["/2014", "/latest/x", "/latest/hosts/2", "/latest/hosts/h9", "/latest/version/0", "/latest/hosts/%C2%B2"]
)
async def test_path_to_nothing_is_not_found(autojump_clock: MockClock, host: MetadataHost, path: str) -> None:
    assert (await host.ask(host.address(WEB), path)).status == 404
    assert (await host.json(WEB, path))["code"] == 404


async def test_tree_has_no_variables_nothing_foreign_and_only_the_own_token(
    autojump_clock: MockClock, host: MetadataHost
) -> None:
    host.replica.leaderless_since = 1
    mine, others = await host.json(WEB, "/latest"), await host.json(DB, "/latest")
    assert [row["name"] for row in mine["containers"]] == [WEB, DB, KEYED, SIDE, "shop_s1_2"]
    assert mine["self"]["stack"]["services"][0]["containers"][0] == mine["self"]["container"]
    assert "canary" not in str(mine)
    assert mine["self"]["service"]["token"] not in str(others)


@pytest.mark.parametrize("address", ["10.42.1.99", "10.42.2.2", "172.17.0.2", ""])
async def test_stranger_is_refused_with_the_reason(autojump_clock: MockClock, host: MetadataHost, address: str) -> None:
    for target in ("/latest/version?wait=true&value=1", "/v1/hosts"):
        answer = await host.ask(address, target, authorization=key_of(host))
        assert (answer.status, b"network mode managed" in answer.body) == (403, True)


async def test_balancer_passes_no_request_on_to_it(autojump_clock: MockClock) -> None:
    """The host name of an external service may resolve to the server's address."""
    state = shop()
    balancer = replace(state.containers[2], launch=launch(is_balancer=True))
    async with serving(replace(state, containers={**state.containers, 2: balancer})) as host:
        for target in ("/latest/services", "/v1/hosts"):
            assert (await host.ask(host.address(DB), target, authorization=key_of(host))).status == 403


async def test_nothing_is_told_while_addresses_can_be_forged(autojump_clock: MockClock) -> None:
    async with serving(shop(), BridgeInMemory(error=OSError("no such family"))) as host:
        assert [(await host.ask("10.42.1.2", path)).status for path in ("/latest", "/v1")] == [503, 503]
        assert ["no such family" in part.alarms()[0] for part in (host.guard.part, host.server.part)] == [True, True]
        host.bridge.error = None
        assert await host.text(WEB, "/latest/self/container/name") == WEB
        await trio.sleep(metadata.LISTEN_RETRY_INTERVAL)
        assert host.guard.part.alarms() == host.server.part.alarms() == ()


async def wait_into(answers: list[str], host: MetadataHost, name: str, target: str) -> None:
    answers.append(await host.text(name, target))


async def test_those_who_wait_sleep_until_their_tree_changes(autojump_clock: MockClock, host: MetadataHost) -> None:
    version, rounds = await host.text(WEB, "/latest/version"), Rounds()
    answers: list[str] = []
    async with trio.open_nursery() as nursery:
        for _ in range(40):
            nursery.start_soon(wait_into, answers, host, WEB, f"/latest/version?wait=true&value={version}")
        await trio.sleep(1)
        trio.lowlevel.add_instrument(rounds)
        other = host.replica.apply(CreateEnvironment(uuid="other", name="other")).id
        host.replica.apply(CreateStack(uuid="foreign", environment_id=other, name="foreign"))
        host.replica.apply(UpdateStack(id=1, description="not in the tree"))
        await trio.sleep(30)
        trio.lowlevel.remove_instrument(rounds)
        assert (answers, sum(rounds.steps) < 40) == ([], True)
        host.replica.apply(UpdateService(id=2, scale=7))
        await trio.sleep(1)
        assert answers == [await host.text(DB, "/latest/version")] * 40 != [version] * 40


async def test_wait_ends_when_its_own_value_changes_or_appears(autojump_clock: MockClock, host: MetadataHost) -> None:
    answers: list[str] = []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(wait_into, answers, host, WEB, "/latest/self/service/scale?wait=true&value=2")
        nursery.start_soon(wait_into, answers, host, WEB, "/latest/services/s2/metadata/ready?wait=true&value=")
        for change, expected in (
            (UpdateService(id=2, scale=7), []),
            (UpdateService(id=1, scale=3), ["3"]),
            (UpdateService(id=2, metadata={"ready": "yes"}), ["3", "yes"]),
        ):
            host.replica.apply(change)
            await trio.sleep(1)
            assert answers == expected


@pytest.mark.parametrize(("given", "seconds"), [("5", 5), ("", 60), ("x", 60), ("9999", 120)])
async def test_wait_ends_in_time_with_the_same_value(
    autojump_clock: MockClock, host: MetadataHost, given: str, seconds: int
) -> None:
    began = trio.current_time()
    assert await host.text(WEB, f"/latest/self/service/scale?wait=true&value=2&maxWait={given}") == "2"
    assert round(trio.current_time() - began) == seconds


async def test_one_wait_too_many_ends_the_oldest_of_that_container(
    autojump_clock: MockClock, host: MetadataHost
) -> None:
    answers: list[str] = []
    await host.text(WEB, "/")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(wait_into, answers, host, DB, f"/latest/self/container/name?wait=true&value={DB}")
        for target in ("name?wait=true&value=s1", *["scale?wait=true&value=2"] * MAX_LONG_POLLS):
            await wait_all_tasks_blocked()
            nursery.start_soon(wait_into, answers, host, WEB, f"/latest/self/service/{target}")
        await trio.sleep(1)
        assert answers == ["s1"]


async def test_greedy_container_waits_for_itself_only(autojump_clock: MockClock, host: MetadataHost) -> None:
    answers: list[str] = []
    async with trio.open_nursery() as nursery:
        for name in [WEB] * 30 + [DB]:
            nursery.start_soon(wait_into, answers, host, name, "/latest/self/container/name")
    assert answers.index(DB) < 2


async def test_answer_has_a_bound(
    autojump_clock: MockClock, host: MetadataHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(metadata, "MAX_ANSWER", 2000)
    assert "ask for a part" in (await host.json(WEB, "/latest"))["message"]


@pytest.mark.tier(4)
async def test_no_step_is_long_with_5000_containers() -> None:
    hosts, services = [make_host(number) for number in range(1, 26)], [make_service(n, 10) for n in range(1, 501)]
    rows = [make_slot(n, services[n % 500], n // 500 + 1, hosts[n % 25]) for n in range(1, 5001)]
    rows = [replace(row, address=f"10.42.{row.host_id}.{2 + row.id // 25}") for row in rows]
    clock, rng = StepClock(), Random(1)
    trio.lowlevel.add_instrument(clock)
    async with serving(crowd(25, services, rows)) as host:
        for path in ("/latest", "/latest/containers", "/latest/containers/shop_s1_11", "/latest/stacks") * 2:
            host.replica.apply(UpdateService(id=1, metadata={"n": rng.random()}))
            for accept in ("text/plain", "application/json"):
                with clock.measuring(f"{path} {accept}"):
                    answer = await host.ask("10.42.1.3", path, accept=accept)
                assert answer.status == 200
    clock.check()


def key_of(host: MetadataHost, container_id: int = 3) -> str:
    row = host.replica.state.containers[container_id]
    access = render_spec(row, host.replica.state).launch.environment.get("CATTLE_ACCESS_KEY", f"container-1i{row.id}")
    return "Basic " + b64encode(f"{access}:{container_secret(SIGNING_KEY, row.uuid)}".encode()).decode()


async def call(host: MetadataHost, method: str, path: str, authorization: str, body: bytes = b"") -> Response:
    headers = (("authorization", authorization), ("content-type", "application/json"))
    return await host.server.handle(Request(method, path, "", headers, body, client="10.42.1.4"))


async def test_key_has_the_rights_of_a_member_and_makes_nothing_that_logs_in(
    autojump_clock: MockClock, host: MetadataHost
) -> None:
    other = host.replica.apply(CreateEnvironment(uuid="other", name="other")).id
    asked = {
        ("POST", "/v1/environments"): 201,
        ("GET", f"/v1/projects/1a{other}/hosts"): 403,
        ("POST", "/v1/apikeys"): 403,
        ("POST", "/v1/registrationtokens"): 404,
        ("POST", "/v1/projectmembers"): 405,
    }
    assert {each: (await call(host, *each, key_of(host), b'{"name":"x"}')).status for each in asked} == asked
    hook = await call(host, "POST", "/v1/webhooks", key_of(host), b'{"environmentId":"1e1"}')
    assert hook.status == 403
    assert host.replica.submitted[-1].who == f"container {KEYED}"  # type: ignore[union-attr]


async def test_only_keys_of_containers_count_here_even_without_access_control(
    autojump_clock: MockClock, host: MetadataHost
) -> None:
    state = host.replica.state
    host.replica.restore(replace(state, cluster=replace(state.cluster, open_access=True)))
    wrong = "Basic " + b64encode(f"container-1i3:{container_secret(SIGNING_KEY, 'container-1')}".encode()).decode()
    for authorization in ("", wrong, key_of(host, 1)):
        assert (await call(host, "GET", "/v1/hosts", authorization)).status == 401
        handshake = Request("GET", "/v1/subscribe", headers=(("authorization", authorization),), client="10.42.1.4")
        assert (await host.server.upgrade(handshake)).status == 401  # type: ignore[union-attr]
    handshake = Request("GET", "/v1/subscribe", headers=(("authorization", key_of(host)),), client="169.254.169.250")
    assert not isinstance(await host.server.upgrade(handshake), Response)


EXITED = {
    "launch": launch(labels=KEY_LABELS | {START_ONCE: "true"}),
    "seen": ContainerStatus(status="exited", starts=1),
}


@pytest.mark.parametrize(
    "end", [{"desired": "stopped"}, {"desired": "removed"}, {"removed": 5}, {"launch": launch()}, EXITED]
)
async def test_key_ends_with_its_container_also_in_open_websockets(
    autojump_clock: MockClock, host: MetadataHost, end: dict[str, Any]
) -> None:
    state, credentials = host.replica.state, Credentials(key_of(host))
    caller = authenticate_caller(credentials, state, lasting=SIGNING_KEY)
    assert reauthenticate(caller, state, 0).kind == "environment"
    ended = replace(state, containers={3: replace(state.containers[3], **end)})
    assert (
        authenticate_caller(credentials, ended, lasting=SIGNING_KEY).kind
        == reauthenticate(caller, ended, 0).kind
        == "anonymous"
    )


async def test_isolated_stack_sees_no_labels_and_no_metadata_of_others(autojump_clock):
    state = shop()
    stacks = {**state.stacks, 2: replace(state.stacks[1], id=2, uuid="bank", name="bank")}
    services = {**state.services, 2: replace(state.services[2], stack_id=2, launch=launch(labels={"own": "1"}))}
    containers = {**state.containers, 2: replace(state.containers[2], stack_id=2)}
    async with serving(replace(state, stacks=stacks, services=services, containers=containers)) as host:
        for is_isolated in (False, True):
            host.replica.apply(UpdateStack(id=2, is_isolated=is_isolated))
            tree = str(await host.json(DB, "/latest"))
            assert ("'a b'" in tree, "'deep'" in tree) == (not is_isolated, not is_isolated)
            assert ("'own'" in tree, WEB in tree) == (True, True)
        assert await host.text(WEB, "/latest/services/s2/labels/own") == "1"
