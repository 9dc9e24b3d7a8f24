"""`dns lookup`: what a container would find, which server says so, and from where."""

import pytest

from node.cli.commands.dns import expand_name
from node.cli.errors import CliError
from node.cli.finding import require_action
from node.cli.names import candidates_of
from node.network.names.resolvers import ResolvConf
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served

SEARCH = ResolvConf(search=("shop.rancher.internal", "rancher.internal"))


@pytest.fixture
def box(typed: Typed) -> str:
    assert typed("container", "create", "box", "busybox").code == 0
    return "box"


@pytest.mark.parametrize(
    ("name", "tried"),
    [
        ("web", ["web.shop.rancher.internal", "web.rancher.internal", "web"]),
        ("web.shop", ["web.shop", "web.shop.shop.rancher.internal", "web.shop.rancher.internal"]),
        ("web.", ["web."]),
    ],
)
def test_search_list_is_applied_as_c_libraries_do(name: str, tried: list[str]) -> None:
    assert list(expand_name(name, SEARCH)) == tried


def test_service_is_found_with_its_addresses_and_where_they_come_from(typed: Typed, box: str) -> None:
    found = typed("dns", "lookup", "web", "--from", box)
    assert found.code == 0
    titles, line = found.out.splitlines()
    assert titles.split() == ["QUESTION", "ANSWER", "SERVER", "FROM", "TIME"]
    assert line.startswith("web.shop.rancher.internal")
    assert "10.42.1.10" in line
    assert "10.42.2.10" in line
    assert "169.254.169.250" in line
    assert "Corral's names, on h" in line


def test_each_step_to_an_outside_name_is_shown(typed: Typed, box: str) -> None:
    rows = typed("dns", "lookup", "intranet", "--from", box, "--json").json
    assert [row["code"] for row in rows] == ["NXDOMAIN", "NXDOMAIN", "NXDOMAIN", "NOERROR"]
    assert rows[-1]["name"] == "intranet"
    assert rows[-1]["source"].startswith("192.0.2.53, asked by h")
    assert rows[-1]["records"] == [{"name": "intranet.", "type": "A", "ttl": 300, "data": "192.0.2.0"}]


def test_address_is_looked_up_in_reverse(typed: Typed, box: str) -> None:
    assert "shop_web_1.rancher.internal" in typed("dns", "lookup", "10.42.1.10", "--from", box).out


def test_name_that_nobody_knows_ends_with_1(typed: Typed, box: str) -> None:
    unknown = typed("dns", "lookup", "gone.rancher.internal.", "--from", box)
    assert (unknown.code, "NXDOMAIN" in unknown.out) == (1, True)
    empty = typed("dns", "lookup", "web", "--from", box, "--type", "AAAA")
    assert (empty.code, "no record of this type" in empty.out) == (1, True)


def test_other_program_on_port_53_is_named(typed: Typed, served: Served, box: str) -> None:
    served.lookups.has_other = True
    assert "another program on h" in typed("dns", "lookup", "web", "--from", box).out


def test_server_that_does_not_answer_is_shown_once(typed: Typed, served: Served, box: str) -> None:
    served.lookups.is_mute = True
    found = typed("dns", "lookup", "web", "--from", box)
    assert found.code == 1
    assert found.out.count("no answer within 3 s") == 1


def test_messages_are_printed_whole(typed: Typed, box: str) -> None:
    said = typed("dns", "lookup", "db.shop", "--from", box, "--messages").out
    assert ";; ANSWER SECTION:" in said
    assert "10.42.1.20" in said


def test_container_that_does_not_run_and_host_that_is_away_say_so(typed: Typed, served: Served, box: str) -> None:
    served.lookups.failure = "host h2: node is down"
    assert "host h2: node is down" in typed("dns", "lookup", "web", "--from", box).err
    typed("container", "stop", box)
    assert "`node container start box`" in typed("dns", "lookup", "web", "--from", box).err


def test_service_asks_through_one_of_its_containers(typed: Typed) -> None:
    assert typed("service", "create", "shop/box", "busybox", "--create-stack").code == 0
    assert typed("dns", "lookup", "web", "--from", "shop/box").code == 0


@pytest.mark.parametrize(
    ("state", "remedy"), [("stopped", "container start box"), ("paused", "docker unpause"), ("starting", "logs box")]
)
def test_remedy_fits_the_state_of_a_container_that_does_not_run(state: str, remedy: str) -> None:
    with pytest.raises(CliError) as caught:
        require_action(candidates_of([{"id": "1i1", "name": "box", "state": state}])[0], "lookup", "box cannot ask")
    assert remedy in str(caught.value.try_)


@pytest.mark.parametrize(("name", "hides"), [("db.shop", True), ("web", False), ("10.42.1.10", False)])
def test_short_name_with_a_dot_is_said_to_hide_the_outside_one(typed: Typed, box: str, name: str, hides: bool) -> None:
    assert ("hides" in typed("dns", "lookup", name, "--from", box).out) == hides
