"""`node compose exec` and `down` by typing; this node is h1, and reaches no other host."""

from collections.abc import Callable

import pytest

from node.capabilities.volumes.inventory import CACHE_TTL
from node.cli.commands.compose_containers import LISTING_CACHE_TTL
from node.ports import EngineVolume
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_compose import Compose, compose, lines, states, write

__all__ = ["compose"]

FILE = """
services:
  my_db: {image: db, volumes: ["data:/data", "outer:/outer"]}
  web: {image: web, depends_on: [my_db], volumes: ["data:/data:ro"]}
volumes: {data: {}, outer: {external: true}}
"""


@pytest.fixture
def shop(compose: Compose, served: Served) -> Compose:
    write(FILE)
    served.engine.named_volumes["outer"] = EngineVolume("outer", False)
    lines(compose("up -d --on h1"))
    served.engine.named_volumes |= {name: EngineVolume(name, True, 2048) for name in ("shop_data", "outer")}
    return compose


def test_down_removes_services_and_up_returns_to_the_host_of_their_volumes(compose: Compose, served: Served) -> None:
    write(FILE.replace("external: true", "name: outer"))
    lines(compose("up -d --on h3"))
    said = compose("down").err
    assert (states(served), "--on h3" in said) == ({}, True)
    assert said.index("Service web  Stopped") < said.index("Service my-db  Stopping")
    lines(compose("up -d"))
    assert {row["hostId"] for row in compose("ps --json").json} == {"1h3"}


def test_down_removes_orphans_only_when_asked(shop: Compose, served: Served) -> None:
    write(FILE.replace("  web:", "  new:"))
    assert (shop("down").code, states(served)) == (0, {"web": "active"})
    assert (shop("down --remove-orphans").code, states(served)) == (0, {})


def test_down_removes_a_service_whose_upgrade_is_not_confirmed(shop: Compose, served: Served) -> None:
    lines(shop("up -d --upgrade --force-upgrade"))
    assert (shop("down").code, states(served)) == (0, {})


def test_down_names_the_data_and_changes_nothing_without_a_confirmation(shop: Compose, served: Served) -> None:
    asked = shop("down -v")
    assert (asked.code, "h1:shop_data (2.0 KiB) is deleted with its data" in asked.err) == (1, True)
    assert (set(states(served).values()), len(served.engine.named_volumes)) == ({"active"}, 2)


@pytest.mark.parametrize("before", ["ps", "down"])
def test_down_deletes_confirmed_volumes_but_no_external_one(
    shop: Compose, served: Served, answer: Callable[[str], None], before: str
) -> None:
    lines(shop(before))
    answer("y")
    assert (shop("down -v").code, states(served), list(served.engine.named_volumes)) == (0, {}, ["outer"])


def test_down_keeps_a_volume_that_another_service_uses(shop: Compose, served: Served) -> None:
    assert "h1:shop_data stays" in shop("down -v --yes web").err
    assert (states(served), len(served.engine.named_volumes)) == ({"my-db": "active"}, 2)


def test_down_waits_for_as_long_as_the_api_caches_volumes() -> None:
    assert LISTING_CACHE_TTL >= CACHE_TTL


@pytest.mark.usefixtures("answer")
def test_exec_runs_in_a_service_of_the_files_and_returns_its_exit_code(shop: Compose, typed: Typed) -> None:
    assert shop("exec -it --index 1 my_db echo -n hi").out == "-n hi\n"
    assert shop("exec -u nobody -w /etc -e A=b web echo hi").out == "hi\n"
    assert typed("compose", "exec", "-T", "web", "sh", "-c", "exit 7").code == 7
    assert "no running container with the number 2" in shop("exec --index 2 web echo").err
    assert "`node compose exec -T web sh`" in shop("exec web -T sh").err


def test_exec_detached_returns_while_the_command_runs(shop: Compose) -> None:
    result = shop("exec -d web sleep 1d")
    assert (result.code, result.out) == (0, "")


@pytest.mark.parametrize(
    ("line", "names"),
    [
        ("cp compose.yaml web:/a", ["shop_web_1", "shop_web_2"]),
        ("cp --index 2 compose.yaml web:/a", ["shop_web_2"]),
        ("cp web:/a .", ["shop_web_1"]),
        ("cp my_db:/a .", ["shop_my-db_1"]),
    ],
)
def test_cp_writes_to_all_containers_and_reads_from_the_first_even_if_stopped(
    shop: Compose, monkeypatch: pytest.MonkeyPatch, line: str, names: list[str]
) -> None:
    copied = list[str]()
    for step in ("_upload", "_download"):
        monkeypatch.setattr(f"node.cli.commands.copies.{step}", lambda _, found, *paths: copied.append(found.names[0]))
    lines(shop("scale web=2"))
    lines(shop("stop my_db"))
    lines(shop(line))
    assert copied == names
