"""`host drain` and `rebalance`: what they show while containers move and in the end, and how to stop waiting."""

from collections.abc import Callable, Sequence
from types import SimpleNamespace
from typing import Any, cast

import pytest

from node.cli.commands.drains import drain_of, wait_for_drains
from node.cli.commands.rebalance import wait_for_moves
from node.cli.errors import CliError, Interrupted, NotConverged
from node.cli.names import NamedRow
from node.cli.session import ApiSession
from node.state.rules.affinity import HOST_LABEL, pinned_to
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served

OWN_DATA = ("--volume", "db:/db", "--label", "corral.volumes=per-host")


def test_drained_host_names_what_still_runs_there_and_why(typed: Typed) -> None:
    typed("service", "create", "shop/web", "nginx", "--create-stack", "--scale", "3")
    typed("service", "create", "shop/db", "postgres", "--scale", "3", *OWN_DATA)
    typed("container", "create", "box", "nginx", "--host", "h2")
    drained = typed("host", "drain", "h2", "--progress", "plain")
    assert drained.code == 0
    assert drained.out == "drained h2\n"
    assert "2 containers still run on h2:" in drained.err
    assert "shop_db_2: it has data there in db\n" in drained.err
    assert "box: it belongs to no service" in drained.err
    assert "`node host activate h2`" in drained.err
    assert "`node host drain h2 --with-data`" in drained.err
    assert "`node volume rescue h2 --to HOST`" in typed("host", "rm", "h2", "--yes").err
    line = next(each for each in typed("host", "ls").out.splitlines() if " h2 " in each)
    assert " drained " in line
    assert "containers: 2 staying" in line
    assert typed("host", "activate", "h2").out == "activated h2\n"
    assert "drained" not in typed("host", "ls").out
    assert "1 container still runs on h3:" in typed("host", "drain", "h3").err


def test_drain_with_data_fails_if_a_container_is_left_that_not_every_host_has(typed: Typed) -> None:
    typed("service", "create", "shop/agent", "nginx", "--create-stack", "--label", "io.rancher.scheduler.global=true")
    typed("container", "create", "box", "nginx", "--host", "h2")
    left = typed("host", "drain", "h2", "--with-data", "--yes")
    assert (left.code, left.out, "h2 is not empty: 1 container" in left.err) == (1, "", True)
    assert typed("host", "drain", "h3", "--with-data", "--yes").out == "drained h3\n"


@pytest.mark.parametrize("source", ["db", "/srv/db"])
@pytest.mark.parametrize(
    "commands",
    [
        ["container create box nginx --host h2 -v {}:/db", "container stop box"],
        ["service create shop/db nginx {pin} -v {}:/db", "service stop shop/db"],
        ["service create shop/db nginx {pin} -v {}:/db", "service scale shop/db=0"],
        ["host label h2 disk=ssd", "service create shop/db nginx {rule} -v {}:/db", "service scale shop/db=0"],
    ],
    ids=["stopped container", "stopped service", "scale 0", "scale 0 with a rule"],
)
def test_drain_with_data_fails_if_data_stays_that_nothing_runs_on(
    typed: Typed, commands: list[str], source: str
) -> None:
    everywhere = ("--label", "io.rancher.scheduler.global=true", "-v", "spool:/spool", "-v", "/srv/spool:/more")
    typed("service", "create", "shop/agent", "nginx", "--create-stack", *everywhere)
    pin = "--label " + "=".join(*pinned_to("h2", {}).items())
    for each in commands:
        assert typed(*each.format(source, pin=pin, rule=f"--label {HOST_LABEL}=disk=ssd").split()).code == 0
    left = typed("host", "drain", "h2", "--with-data", "--yes")
    assert (left.code, "h2 is not empty: some of its data" in left.err, f"{source}: " in left.err) == (1, True, True)
    assert typed("host", "drain", "h3", "--with-data", "--yes").out == "drained h3\n"


def test_drain_that_another_command_has_ended_is_no_success() -> None:
    with pytest.raises(CliError, match="h2 is not drained"):
        drain_of({"name": "h2", "drain": None})


def test_deadline_of_a_drain_stops_what_is_left(typed: Typed, served: Served) -> None:
    served.replica.round_ms = 1000
    typed("container", "create", "box", "nginx", "--host", "h2")
    drained = typed("host", "drain", "h2", "--deadline", "0")
    assert "1 container stopped on h2:\n  box: it starts again once the host is activated" in drained.err
    state = typed("container", "inspect", "box").json
    assert (state["state"], state["transitioningMessage"]) == (
        "stopped",
        "h2 is drained: `node host activate h2` starts it again",
    )
    typed("host", "activate", "h2")
    assert typed("container", "inspect", "box").json["state"] == "running"
    assert typed("host", "drain", "h2", "--deadline", "soon").code == 2


def test_rebalance_shows_the_moves_asks_and_makes_them(typed: Typed, served: Served) -> None:
    typed("host", "deactivate", "h3")
    typed("service", "create", "shop/web", "nginx", "--create-stack", "--scale", "4")
    typed("service", "create", "shop/db", "postgres", "--scale", "2", *OWN_DATA)
    assert "nothing to move" in typed("rebalance").err
    typed("host", "activate", "h3")
    shown = typed("rebalance", "--dry-run")
    assert shown.out.splitlines() == [
        "CONTAINER   FROM  TO  WHY",
        "shop_web_4  h2    h3  fewer other containers of the service (0) than h2 (1)",
        "shop_web_3  h1    h3  fewer other containers (1) than h1 (2)",
    ]
    assert typed("rebalance", "shop/db", "--dry-run", "--json").json == []
    refused = typed("rebalance")
    assert (refused.code, "use --yes" in refused.err) == (1, True)
    assert typed("rebalance", "shop/web", "--yes").code == 0
    hosts = {row["name"]: row["hostId"] for row in typed("container", "ls", "--json").json}
    assert hosts["shop_web_4"] == "1h3"
    assert "nothing to move" in typed("rebalance", "--all").err
    assert typed("rebalance", "--all", "shop/web").code == 2


def test_rebalancing_that_is_stuck_says_what_the_replacement_waits_for():
    old = {"id": "1i1", "name": "web_1", "state": "running", "movesToHostId": "1h2"}
    new = {"id": "1i2", "name": "web_1", "state": "starting", "transitioningMessage": "pulling its image"}
    settings = SimpleNamespace(wait=True, progress="plain", quiet=False, json=False, wait_timeout=0.0)
    session = SimpleNamespace(list=lambda kind: [old, new], settings=settings, variables={})
    with pytest.raises(NotConverged) as stuck:
        wait_for_moves(session, [{"containerId": "1i1", "name": "web_1"}])
    assert stuck.value.why == "web_1: pulling its image"


class Node:
    """Answers with one entry after the other for the containers that are left, one each second, the last for good."""

    def __init__(self, *left: int) -> None:
        self.left, self.now = left, 0.0

    def get(self, path: str) -> dict[str, Any]:
        number = self.left[min(int(self.now), len(self.left) - 1)]
        rows = [
            {"id": f"1i{each}", "name": f"web_{each}", "progress": "waiting", "why": "full"} for each in range(number)
        ]
        return {"id": "1h2", "drain": {"state": "draining" if rows else "drained", "containers": rows}}

    def sleep(self, seconds: float) -> None:
        self.now += seconds


def waits(node: Node, sleep: Callable[[float], None], deadline: float | None = None) -> Sequence[dict[str, Any]]:
    settings = SimpleNamespace(wait=True, progress="plain", quiet=False, json=False, wait_timeout=5.0)
    session = SimpleNamespace(client=node, settings=settings, path=lambda *words: "/".join(words), variables={})
    found = [NamedRow({"id": "1h2"}, ("h2",))]
    return wait_for_drains(cast(ApiSession, session), found, deadline, clock=lambda: node.now, sleep=sleep)


def test_wait_goes_on_while_containers_move(capsys: pytest.CaptureFixture[str]) -> None:
    node = Node(*(9 - second // 4 for second in range(37)), 0)
    waits(node, node.sleep)
    assert "host h2: 3 of 9 containers gone (web_0: full; web_1: full; web_2: full; …)" in capsys.readouterr().err


def test_wait_ends_when_nothing_moves_any_more_but_not_before_the_deadline() -> None:
    node = Node(1)
    with pytest.raises(NotConverged, match="nothing has moved for 5 s") as stuck:
        waits(node, node.sleep)
    assert "web_0: full" in (stuck.value.why or "")
    assert node.now < 6
    with pytest.raises(NotConverged):
        waits(node := Node(1), node.sleep, deadline=30.0)
    assert 35 <= node.now < 37


def test_interrupted_wait_says_that_the_drain_continues_and_how_to_take_it_back() -> None:
    def interrupt(seconds: float) -> None:
        raise KeyboardInterrupt

    with pytest.raises(Interrupted, match="the drain of h2 continues") as stopped:
        waits(Node(1), interrupt)
    assert "`node host activate h2` cancels it" in (stopped.value.try_ or "")
