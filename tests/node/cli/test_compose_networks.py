"""Which stacks are isolated, and the networks of compose files, by `node compose` and by the API."""

import pytest

from node.cli.errors import CliError
from node.model import ServiceNetwork
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_compose import Compose, compose, lines, write
from tests.node.cli.test_compose_traffic import Deploy, by_api, deploy, post

__all__ = ["compose", "deploy"]

PLAIN = "services: {web: {image: a}, db: {image: b}}\n"
APART = """
services: {web: {image: a, networks: [back, edge]}, db: {image: b, networks: [back]}}
networks: {back: {internal: true}, edge: {external: true, name: proxy}}
"""
ON, OFF = (f"x-corral: {{isolated: {each}}}\n" for each in ("true", "false"))
BACK, EDGE = ServiceNetwork(name="back", is_internal=True), ServiceNetwork(name="edge", shared_name="proxy")


def is_isolated(served: Served, name: str = "shop") -> bool:
    return next(row.is_isolated for row in served.replica.state.stacks.values() if row.name == name)


@pytest.mark.parametrize(
    ("text", "setting", "wanted"),
    [
        (PLAIN, "false", False),
        (PLAIN, "true", True),
        (PLAIN + ON, "false", True),
        (APART, "false", True),
        (APART + OFF, "true", False),
    ],
    ids=["plain", "setting", "asked for", "networks", "declined"],
)
def test_new_stack_is_isolated_by_its_file_or_else_by_the_setting(
    deploy: Deploy, typed: Typed, text: str, setting: str, wanted: bool
) -> None:
    lines(typed("setting", "set", "stack.isolated", setting))
    deploy(text)
    assert typed("stack", "inspect", "shop").json["isolated"] is wanted


def test_running_stack_is_isolated_only_when_told_and_keeps_its_containers(
    deploy: Deploy, compose: Compose, served: Served
) -> None:
    deploy(PLAIN)
    deploy(APART)
    before = {*served.replica.state.containers}
    names = sorted(row.name for row in served.replica.state.containers.values())
    assert names == ["shop_db_1", "shop_db_1", "shop_web_1"], "only the service that becomes internal is replaced"
    assert "its networks keep nothing apart" in compose("up -d").err
    assert [row.networks for row in served.replica.state.services.values()] == [(BACK, EDGE), (BACK,)]
    write(APART + ON)
    assert "isolated: false → true" in compose("diff").out
    for text, wanted in ((APART, False), (APART + ON, True), (PLAIN, True), (PLAIN + OFF, False)):
        deploy(text)
        assert is_isolated(served) is wanted
    assert {*served.replica.state.containers} == before


@pytest.mark.parametrize("text", [APART, APART + OFF, PLAIN + ON], ids=["networks", "declined", "asked for"])
def test_export_keeps_networks_and_isolation(compose: Compose, typed: Typed, served: Served, text: str) -> None:
    write(text)
    lines(compose("up -d"))
    write(typed("stack", "export", "shop", "--json").json["dockerComposeConfig"])
    assert compose("diff --json").json == []
    lines(compose("-p copy up -d"))
    assert is_isolated(served, "copy") is is_isolated(served)


def test_stack_from_the_catalog_is_isolated_until_a_user_opens_it(typed: Typed, served: Served) -> None:
    post(served, "environments", {"name": "shop", "externalId": "catalog://library:shop:1", "dockerCompose": PLAIN})
    assert "ISOLATED" in typed("stack", "ls").out
    assert typed("stack", "update", "shop").code == 2
    lines(typed("stack", "update", "shop", "--no-isolated"))
    assert not is_isolated(served)


@pytest.mark.parametrize("networks", [[None], [{}], [{"name": "a b"}], [{"name": "a"}] * 2, [{"name": "a" * 129}]])
def test_invalid_networks_are_refused(served: Served, networks: list[object]) -> None:
    body = {"name": "web", "environmentId": post(served, "environments", {"name": "shop"})["id"], "networks": networks}
    with pytest.raises(CliError) as caught:
        post(served, "services", {**body, "launchConfig": {"imageUuid": "docker:a"}})
    assert getattr(caught.value, "status", None) == 422


def test_plan_says_where_isolation_does_not_hold_and_when_it_ends(served: Served) -> None:
    made = by_api(served, "services: {web: {image: a, network_mode: bridge}}\n" + ON)
    assert "does not cover web" in str(made["warnings"])
    assert "turn isolation off" in str(by_api(served, PLAIN + OFF, "&dryRun=true")["warnings"])


def test_links_are_added_and_removed_by_hand(typed: Typed, served: Served) -> None:
    by_api(served, PLAIN)
    for words, names in (("link --as sql", ["sql"]), ("unlink", [])):
        lines(typed("service", *words.split(), "shop/web", "shop/db"))
        assert [each.name for each in served.replica.state.services[1].links] == names


@pytest.mark.parametrize("flags", ["", " --upgrade"])
def test_up_replaces_the_containers_of_a_service_that_becomes_internal(
    compose: Compose, served: Served, flags: str
) -> None:
    write("services: {web: {image: a}}")
    lines(compose("up -d"))
    write("services: {web: {image: a, networks: [back]}}\nnetworks: {back: {internal: true}}")
    lines(compose(f"up -d{flags}"))
    state = served.replica.state
    assert state.services[1].networks == (BACK,)
    assert [row.create_index for row in state.containers.values() if row.desired == "running"] == [2]
