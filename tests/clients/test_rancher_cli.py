"""The `rancher` command line 0.1 against the API of a node."""

import pytest
import trio

from tests.clients.conftest import Server
from tests.clients.go_rancher import ClientError


async def test_services_are_run_listed_scaled_stopped_and_removed_by_name(server: Server) -> None:
    cli = await server.cli()
    await cli.run("nginx:1.8-alpine", name="web", ports=["80"])
    await cli.run("redis", "redis-server", "--save", "", name="shop/cache")
    await cli.wait("web")
    await cli.wait("shop/cache")
    assert await cli.ps() == [
        ("Default/web", "nginx:1.8-alpine", "healthy", 1),
        ("shop/cache", "redis", "healthy", 1),
    ]
    await cli.scale("shop/cache", 2)
    await cli.wait("shop/cache")
    assert await cli.containers("shop/cache") == [("shop_cache_1", "running"), ("shop_cache_2", "running")]
    assert len(await cli.containers("shop")) == 2
    await cli.act("web", "deactivate", "stop")
    await cli.wait("web", "inactive")
    assert [row[0] for row in await cli.ps()] == ["shop/cache"]
    assert [row[0] for row in await cli.ps(everything=True)] == ["Default/web", "shop/cache"]
    await cli.act("web", "activate", "start")
    await cli.wait("web")
    await cli.rm("web")
    await cli.rm("shop")
    await trio.sleep(1)
    assert await cli.ps() == []


async def test_everything_is_found_by_id_and_by_name(server: Server) -> None:
    cli = await server.cli()
    await cli.run("nginx", name="shop/web")
    await cli.wait("shop/web")
    for name, identity in (
        ("1s1", "1s1"), ("web", "1s1"), ("shop/web", "1s1"), ("shop", "1e1"), ("1e1", "1e1"),
        ("shop_web_1", "1i1"), ("1i1", "1i1"), ("h1", "1h1"), ("1h2", "1h2"),
    ):  # fmt: skip
        assert (await cli.find(name))["id"] == identity, name
    with pytest.raises(ClientError, match="Not found: nothing"):
        await cli.find("nothing")


async def test_hosts_are_listed(server: Server) -> None:
    assert await (await server.cli()).host_ls() == [("h1", "active"), ("h2", "active")]


async def test_environments_are_listed_and_chosen_by_name(server: Server) -> None:
    assert await (await server.cli()).env_ls() == ["Default"]
    await server.use_admin_key()
    cli = await server.cli()
    await cli.client.create("project", {"name": "test"})
    assert await cli.env_ls() == ["Default", "test"]
    test = await server.cli("test")
    await test.run("nginx", name="web")
    assert [row[0] for row in await test.ps()] == ["Default/web"]
    assert await (await server.cli("Default")).ps() == []
    with pytest.raises(ClientError, match="Not found: nowhere"):
        await server.cli("nowhere")


async def test_events_tell_what_changed(server: Server) -> None:
    cli = await server.cli()
    seen = []
    async with trio.open_nursery() as nursery:

        async def listen() -> None:
            async for event in cli.events():
                seen.append((event["resourceType"], event["resourceId"], event["data"]["resource"]["name"]))

        nursery.start_soon(listen)
        await trio.sleep(1)
        await cli.run("nginx", name="shop/web")
        await trio.sleep(1)
        nursery.cancel_scope.cancel()
    assert {("environment", "1e1", "shop"), ("service", "1s1", "web"), ("container", "1i1", "shop_web_1")} <= set(seen)


async def test_logs_are_read_from_the_docker_of_the_containers_host_with_an_account_s_key(server: Server) -> None:
    cli = await server.cli()
    await cli.run("nginx", name="shop/web")
    await cli.wait("shop/web")
    with pytest.raises(ClientError, match="Failed to find action: dockersocket"):
        await cli.logs_url("web")
    await server.use_admin_key()
    cli = await server.cli()
    for name in ("shop/web", "shop", "shop_web_1"):
        assert "/v1/dockersocket/?token=" in await cli.logs_url(name)
