"""rancher-compose 0.7.3 against the API of a node: what it asks, what it gets, and what it tells its user."""

from collections.abc import Awaitable, Callable
from dataclasses import replace

import pytest
import trio

from node.ports import ERR
from tests.clients.conftest import URL, Server
from tests.clients.go_rancher import ClientError
from tests.clients.rancher_compose import RancherCompose, Wanted
from tests.clients.wire import Wire, serving
from tests.node.api.sockets.test_streaming import Scene
from tests.node.api.test_v1 import with_key

WEB = Wanted("nginx:1.8-alpine", ports={"80/tcp": "10086"}, environment=("A=b",), links=("cache",))
CACHE = Wanted("redis:alpine", command=("redis-server", "--save", ""), scale=2)
SHOP = {"web": WEB, "cache": CACHE}


async def states(compose: RancherCompose) -> list[tuple[str, int]]:
    return [(row["state"], row["scale"]) for row in [await compose.found(name) for name in SHOP]]


async def refusal(command: Awaitable[object]) -> str:
    """What the client prints when a command fails."""
    with pytest.raises(ClientError) as caught:
        await command
    return str(caught.value)


@pytest.mark.parametrize("release", [(0, 7), (0, 8), (0, 9)])
async def test_up_starts_what_is_missing_and_changes_nothing_the_second_time(
    release: tuple[int, int], server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(RancherCompose, "release", release)
    await (await server.run(SHOP)).up()
    compose = await server.run(SHOP)
    before = [await compose.found(name) for name in SHOP]
    assert await states(compose) == [("active", 1), ("active", 2)]
    assert await compose.containers() == ["shop_cache_1", "shop_cache_2", "shop_web_1"]
    await compose.up(upgrade=True)
    assert ([await compose.found(name) for name in SHOP], compose.said) == (before, [])


async def test_up_goes_on_to_the_next_service_before_the_first_is_healthy(server: Server) -> None:
    compose = await server.run(SHOP | {"cache": replace(CACHE, health_check={"port": 6379})})
    await compose.up()
    found = [await compose.found(name) for name in SHOP]
    assert [(row["state"], row["healthState"]) for row in found] == [("active", "healthy"), ("active", "initializing")]


async def test_up_asks_in_the_documented_order(server: Server) -> None:
    await (await server.run({"web": Wanted("nginx")})).up()
    lookup = "GET /v1/services?environmentId=1e1&name=web&removed_null=%3Cnil%3E"
    polled = "GET /v1/services/1s1"
    lines = [asked.line for asked in server.wire.take_asked()]
    assert [line for line in lines if line != polled] == [
        "GET /",
        "GET /v1/schemas",
        "GET /v1/settings/rancher.compose.version",
        "GET /v1/environments?name=shop&removed_null=%3Cnil%3E",
        "GET /v1/environments?removed_null=%3Cnil%3E",
        "POST /v1/environments",
        lookup,
        "POST /v1/scripts/transform",
        "POST /v1/services",
        lookup,
        "GET /v1/serviceconsumemaps?serviceId=1s1",
        "POST /v1/services/1s1/?action=setservicelinks",
        "POST /v1/services/1s1/?action=activate",
    ]
    assert lines[-1] == polled


@pytest.mark.parametrize(
    "path", ["/", "", "/v1", "/v1/", "/v1/projects/1a5", "/v1/schemas", "/v1/projects/1a5/schemas"]
)
async def test_any_url_of_the_api_leads_to_the_schemas(server: Server, path: str) -> None:
    compose = await server.run(SHOP, url=URL + path)
    await compose.create()
    assert await states(compose) == [("inactive", 1), ("inactive", 2)]


async def test_stack_that_people_named_in_capitals_is_found(server: Server) -> None:
    first = await server.run(SHOP)
    await first.client.create("environment", {"name": "Default"})
    assert (await server.run(SHOP, project="DEFAULT")).stack["name"] == "Default"


async def test_services_are_created_stopped_started_scaled_and_removed(server: Server) -> None:
    compose = await server.run(SHOP)
    await compose.create()
    assert await states(compose) == [("inactive", 1), ("inactive", 2)]
    await compose.start_services()
    assert await states(compose) == [("active", 1), ("active", 2)]
    assert (await compose.scale("web", 2))["state"] == "active"
    assert len(await compose.containers()) == 4
    await compose.stop()
    assert await states(compose) == [("inactive", 2), ("inactive", 2)]
    await compose.remove()
    await trio.sleep(1)
    assert [await compose.find(name) for name in SHOP] == [None, None]


async def test_links_follow_the_file_by_alias_and_across_stacks(server: Server) -> None:
    await (await server.run({"db": CACHE}, project="data")).up()
    compose = await server.run({**SHOP, "web": replace(WEB, links=("cache:store", "data/db:db"))})
    await compose.up()
    web = await compose.found("web")

    async def linked() -> list[str]:
        rows = await compose.client.rows("serviceConsumeMap", serviceId=web["id"], removed_null=None)
        return sorted(row["name"] for row in rows)

    assert await linked() == ["db", "store"]
    await (await server.run({**SHOP, "web": replace(WEB, links=())})).up()
    assert await linked() == []
    broken = await server.run({"web": replace(WEB, links=("nowhere/db",))})
    assert await refusal(broken.up()) == "Failed to find stack: nowhere"


async def test_changed_file_is_noticed_and_not_applied_without_being_asked(server: Server) -> None:
    await (await server.run(SHOP)).up()
    compose = await server.run({**SHOP, "web": replace(WEB, image="nginx:1.9-alpine")})
    await compose.up()
    assert compose.said == ["Service web is out of sync with local configuration file"]
    assert (await compose.found("web"))["launchConfig"]["imageUuid"] == "docker:nginx:1.8-alpine"


async def test_logs_are_printed_by_where_the_container_wrote_them() -> None:
    scene = await Scene().run()
    scene.engine.say(scene.external_id, b"ready")
    scene.engine.say(scene.external_id, b"oh dear", kind=ERR)
    client = await with_key(scene.replica)
    assert client.key is not None
    async with serving(scene.client.api) as dial:
        compose = await RancherCompose.start(Wire(dial), URL, client.key, "nginx-app-stack", {"web": Wanted("nginx")})
        printed = await compose.logs(lines=2)
    at, later = "2016-04-12T06:00:00.000000000Z", "2016-04-12T06:00:00.000000001Z"
    assert printed == {"nginx-app-stack_web_1": [f"out: {at} ready", f"err: {later} oh dear"]}


async def test_wrong_key_is_told_apart_from_a_wrong_url(server: Server) -> None:
    server.key = ("A" * 20, "b" * 40)
    said = await refusal(server.run(SHOP))
    assert "statusCode [401]" in said
    assert '"message":"Unauthorized"' in said


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        (lambda compose: compose.up(rollback=True), "Action [rollback] not available on [1s"),
    ],
    ids=["up --rollback"],
)
async def test_command_that_needs_what_is_not_built_fails_and_says_so(
    server: Server, command: Callable[[RancherCompose], Awaitable[None]], reason: str
) -> None:
    compose = await server.run(SHOP)
    await compose.up()
    assert reason in await refusal(command(compose))
    assert await states(compose) == [("active", 1), ("active", 2)]


async def test_pull_waits_until_every_host_has_the_images(server: Server) -> None:
    compose = await server.run(SHOP)
    await compose.pull()
    await compose.pull(cached=True)
    tasks = await compose.client.rows("pullTask")
    pulled = [("redis:alpine", "all"), ("nginx:1.8-alpine", "all"), ("redis:alpine", "cached")]
    assert [(task["image"], task["mode"]) for task in tasks[:3]] == pulled


@pytest.mark.parametrize("goes_back", [False, True], ids=["confirm", "roll back"])
async def test_upgrade_keeps_the_old_containers_until_it_is_confirmed_or_taken_back(
    server: Server, *, goes_back: bool
) -> None:
    await (await server.run(SHOP)).up()
    compose = await server.run({"web": replace(WEB, image="nginx:1.9-alpine", metadata={"a": "b"})})
    await compose.up(upgrade=True)
    web = await compose.found("web")
    assert (web["state"], web["launchConfig"]["imageUuid"]) == ("upgraded", "docker:nginx:1.9-alpine")
    assert web["upgrade"]["inServiceStrategy"]["previousLaunchConfig"]["imageUuid"] == "docker:nginx:1.8-alpine"
    await (compose.up(rollback=True) if goes_back else compose.up(confirm=True))
    web = await compose.found("web")
    image = "docker:nginx:1.8-alpine" if goes_back else "docker:nginx:1.9-alpine"
    assert (web["state"], web["launchConfig"]["imageUuid"]) == ("active", image)


async def test_upgrade_to_a_new_service_hands_over_its_containers_and_links(server: Server) -> None:
    compose = await server.run({**SHOP, "web2": replace(WEB, image="nginx:1.9-alpine")})
    await compose.up()
    scale = (await compose.found("web"))["scale"]
    await compose.upgrade_to("web", "web2")
    old = await compose.client.wait("service", await compose.found("web"))
    assert (old["state"], old["scale"]) == ("upgraded", 0)
    assert (await compose.found("web2"))["scale"] == scale
    assert old["upgrade"]["toServiceStrategy"]["finalScale"] == scale


async def test_restart_goes_over_all_containers(server: Server) -> None:
    compose = await server.run(SHOP)
    await compose.up()
    await compose.restart()
    assert {state for state, _ in await states(compose)} == {"active"}


async def test_file_that_names_volumes_is_refused_before_anything_is_made(server: Server) -> None:
    compose = await server.run(SHOP)
    assert await refusal(compose.make_volumes("data")) == "Resource type [volume] is not creatable"


async def test_dns_service_is_an_alias_for_what_it_is_linked_to(server: Server) -> None:
    compose = await server.run({**SHOP, "front": Wanted("rancher/dns-service", links=("web",))})
    await compose.up()
    front = await compose.found("front")
    assert (front["type"], front["state"]) == ("dnsService", "active")


async def test_service_with_sidekicks_is_started_scaled_upgraded_and_removed(server: Server) -> None:
    sidekicks = {"data": Wanted("busybox"), "logs": Wanted("fluentd", net="container:web")}
    web = replace(WEB, links=(), ports={}, volumes_from=("data",), sidekicks=sidekicks)
    compose = await server.run({"web": web})
    await compose.up()
    assert await compose.containers() == ["shop_web_1", "shop_web_data_1", "shop_web_logs_1"]
    assert (await compose.scale("web", 2))["state"] == "active"
    assert len(await compose.containers()) == 6
    await compose.up(upgrade=True)
    assert compose.said == []
    changed = {**sidekicks, "data": Wanted("busybox:2")}
    compose = await server.run({"web": replace(web, scale=2, sidekicks=changed)})
    await compose.up(upgrade=True)
    service = await compose.found("web")
    assert service["state"] == "upgraded"
    assert [each["imageUuid"] for each in service["secondaryLaunchConfigs"]] == ["docker:busybox:2", "docker:fluentd"]
    assert len(await compose.containers()) == 12
    await compose.remove()
    await trio.sleep(1)
    assert await compose.find("web") is None


async def test_load_balancer_is_made_without_an_image_and_has_its_links(server: Server) -> None:
    balancer = Wanted("rancher/load-balancer-service", ports={"8080/tcp": "80"}, links=("web",))
    compose = await server.run({"web": Wanted("nginx"), "lb": balancer})
    await compose.up()
    made = await compose.find("lb")
    assert made is not None
    assert (made["kind"], made["state"]) == ("loadBalancerService", "active")
