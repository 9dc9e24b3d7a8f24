"""The example shop is deployed by releases, and takes every order through good ones, bad ones and rollbacks."""

import json
import subprocess
from collections.abc import Iterator

import pytest

from scripts.chaoslib.app.world import ShopWorld
from scripts.demolib.cluster import eventually
from scripts.demolib.shop import ShopClient
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)


@pytest.fixture
def world() -> Iterator[ShopWorld]:
    with own_lab("releases", 2) as lab:
        shop = ShopWorld(lab, 2)
        shop.start_cluster()
        yield shop


def node(world: ShopWorld, line: str, status: int = 0) -> subprocess.CompletedProcess[str]:
    result = world.lab.exec("h1", ["sh", "-c", f"cd {world.project}; node {line}"], check=False, timeout=240)
    print(f"$ node {line}\n{result.stderr[-3000:]}{result.stdout[-2000:]}")
    assert result.returncode == status
    return result


def test_no_order_fails_and_back_means_what_served_last(world: ShopWorld) -> None:
    def serving() -> set[int]:
        return {each.release for each in world.running("web")}

    def edit(name: str, old: str, new: str) -> None:
        text = (world.project / name).read_text()
        assert old in text
        (world.project / name).write_text(text.replace(old, new, 1))

    # Without its health check, only the domain's port tells when web is ready.
    edit("compose.yaml", "healthcheck: &listens", "x-unused: &listens")
    world.write_release("good")
    node(world, "compose up -d")
    client = ShopClient(world.cluster, world.hosts)
    client.wait_acknowledged()
    client.attempts.clear()
    with client.ordering(0.1):
        world.write_release("good")
        edit("shop.py", "import asyncpg", "import asyncpg, time; time.sleep(4)")
        assert "release 2 of shop is serving" in node(world, "compose up -d --build").stderr
        assert serving() == {2}

        edit("shop.toml", "=", "= typo")
        failed = node(world, "compose up -d", 1).stderr
        assert "rolled back to release 2" in failed
        assert "TOMLDecodeError" in failed
        assert serving() == {2}
        eventually(lambda: "release-failed" in {each["kind"] for each in world.problems()}, "it is a problem")

        assert "uploads" in node(world, "stack rollback shop --to 1", 1).stderr
        node(world, "stack rollback shop --to 1 --yes")
        assert serving() == {1}
    assert client.outcomes().keys() == {"acknowledged"}
    assert "rollback to 1" in node(world, "stack releases shop").stdout
    states = [each["state"] for each in json.loads(node(world, "stack releases shop --json").stdout)]
    assert states == ["succeeded", "succeeded", "failed", "succeeded"]
    eventually(lambda: not world.problems(), "the problem list empties")


def test_up_fails_for_a_wrong_port_and_between_two_crashes(world: ShopWorld) -> None:
    def up(domains: str, status: int, script: str = "exec httpd -f") -> str:
        web = {"image": "busybox", "command": ["sh", "-c", f"httpd -p 81; {script}"], "stop_grace_period": "1s"}
        services = {"web": {**web, "x-corral": {"domains": domains.split()}}}
        (world.project / "small.yaml").write_text(json.dumps({"services": services}))
        return node(world, "compose -p small -f small.yaml up -d", status).stderr

    world.write_release("good")
    up("a.internal:80", 0)
    for wrong in ("a.internal:82", "a.internal:80 b.internal:82"):
        assert "refuses connections to port 82" in up(wrong, 1)
    for script in ("exec httpd -f", "exec httpd -f -v"):
        up("a.internal:80 b.internal:81", 0, script)
    up("", 0, crashes := "sleep 15; exit 1")
    eventually(lambda: any("is crashing" in each["what"] for each in world.problems()), "it restarts", timeout=90)
    assert "is crashing" in up("", 1, crashes)
