"""`composeProject` from the API down to a real swarm of one host."""

from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from random import Random
from typing import Any

import msgspec
import pytest
import trio

from node.capabilities.orchestrators.keeper import KeeperDependencies
from node.capabilities.orchestrators.swarm import stacks
from node.capabilities.orchestrators.swarm.stack_messages import StackRequest
from node.model import Host
from node.ports import EngineError, OrchestratorError
from scripts.lablib import Lab
from tests.fakes.sealed import PRIVATE
from tests.live.engine_lab import HOST, client_of, one_host
from tests.node.api.client import Client
from tests.node.api.definitions.test_swarm_stacks import swarm_client

pytestmark = pytest.mark.tier(4)

URL = "/v1/projects/1a5/composeprojects"
MAIN = "docker-compose.yml"
SHOP = """
version: "2"
services:
  web:
    image: busybox
    command: sleep 600
    stop_signal: KILL
    restart: always
    env_file: web.env
    environment: [PASSWORD, CORRAL_CANARY]
    secrets: [{source: word, mode: 0440}]
    volumes: ["data:/data"]
    deploy: {replicas: $COUNT, endpoint_mode: dnsrr}
secrets: {word: {environment: PASSWORD}}
volumes: {data: {}}
"""
ANSWERS = {"PASSWORD": "ca$nary", "COUNT": "1", "DOCKER_HOST": "tcp://192.0.2.1"}


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with one_host("swarm-stacks") as made:
        docker(made, "swarm", "init", "--advertise-addr", "127.0.0.1")
        yield made


def docker(lab: Lab, *words: str) -> str:
    return lab.exec(HOST, ["docker", *words]).stdout.strip()


class Manager:
    """Leads the API's questions to the stacks of the lab's host."""

    own: stacks.SwarmStacks

    async def ask(self, host: Host, payload: bytes) -> bytes:
        try:
            return msgspec.json.encode(await self.own.answer(msgspec.json.decode(payload, type=StackRequest)))
        except EngineError as error:
            raise OrchestratorError(str(error)) from None


@pytest.fixture
async def client(lab: Lab, tmp_path: Path) -> AsyncIterator[Client]:
    manager = Manager()
    made = await swarm_client(manager)
    async with client_of(lab) as engine:
        outside = KeeperDependencies(
            replica=made.api._replica, engine=engine, folder=tmp_path, ask=manager.ask,
            seal_private=PRIVATE, now_ms=lambda: 0, rng=Random(0), offload=trio.to_thread.run_sync,
        )  # fmt: skip
        manager.own = stacks.SwarmStacks(outside)
        yield made


def shop(text: str = SHOP, **more: Any) -> dict[str, Any]:
    return {"name": "shop", "templates": {MAIN: text, "web.env": "A=1\nPATH"}, "environment": ANSWERS, **more}


async def test_a_stack_is_deployed_redeployed_and_removed(
    client: Client, lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CORRAL_CANARY", "of the daemon")
    more = SHOP.replace("services:", "services:\n  idle: {image: busybox, deploy: {replicas: 0, endpoint_mode: dnsrr}}")
    made = await client.make(URL, shop(more, externalId="catalog://a:swarm*shop:0"))
    assert (made["id"], made["serviceCount"], made["warnings"][0]) == (
        "shop",
        2,
        "Ignoring unsupported options: restart",
    )
    with trio.fail_after(120):
        while not (task := docker(lab, "ps", "-q", "--filter", "name=shop_web")):
            await trio.sleep(0.2)
    inside = docker(lab, "exec", task, "sh", "-c", "echo $A $PASSWORD $CORRAL_CANARY $(cat /run/secrets/word)")
    assert inside == "1 ca$nary ca$nary"
    assert (await client.post(URL, shop())).body["code"] == "NotUnique"

    assert (await client.put(f"{URL}/shop", shop("a: {image: a, oops: 1}"))).status == 422
    assert (await client.put(f"{URL}/shop", {"environment": {}})).body["fieldName"] == "templates"
    again = (await client.put(f"{URL}/shop", shop())).body
    assert (again["serviceCount"], again["externalId"]) == (1, "catalog://a:swarm*shop:0")

    assert (await client.delete(f"{URL}/shop")).body["state"] == "removed"
    assert (await client.get(f"{URL}/shop")).status == 404
    assert "shop_data" in docker(lab, "volume", "ls")


async def test_what_docker_refuses_halfway_leaves_nothing(client: Client, lab: Lab) -> None:
    refused = (await client.post(URL, shop(SHOP.replace("  web:", "  web-:")))).body
    assert "must be valid as a DNS name" in refused["detail"]
    assert not [kind for kind in ("service", "network", "secret") if "shop" in docker(lab, kind, "ls")]
    assert (await client.post(URL, shop(name="-h"))).body["fieldName"] == "name"


async def test_time_and_changes_at_once_are_limited(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stacks, "DEPLOY_TIMEOUT", 0.0)
    assert "in time" in (await client.post(URL, shop())).body["detail"]
    monkeypatch.setattr(stacks, "MAX_BUSY", 0)
    assert (await client.post(URL, shop())).status == 409
    assert (await client.get(URL)).data == []


async def test_a_manager_without_dockers_program_says_so(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "/nowhere")
    assert "apt-get install" in (await client.post(URL, shop())).body["detail"]
