"""What the lists show is true: unknown is not running, down or stuck is red, and what is planned is not."""

import re

import pytest
from msgspec.structs import replace

from node import commands as c
from node.cli.output import state_of, tone_of
from node.model import Container
from node.state.jobs import START_ONCE
from tests.fakes.replica import START
from tests.fakes.states import node_id
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served


def shown(typed: Typed, noun: str) -> dict[str, str]:
    """Return the column STATE by name."""
    rows = (re.split(r"  +", line) for line in typed(noun, "ls").out.splitlines()[1:])
    return {row[1]: row[2] for row in rows}


def create(typed: Typed, name: str, *options: str) -> None:
    typed("service", "create", f"shop/{name}", "nginx", "--create-stack", "--no-wait", *options)


def container(served: Served, name: str) -> Container:
    return next(row for row in served.replica.state.containers.values() if row.name == name)


def report_exit(served: Served, name: str, code: int) -> None:
    row, served.replica.settles = container(served, name), False
    seen = c.Observation(container_id=row.id, seen=replace(row.seen, status="exited", exit_code=code))
    served.replica.apply(
        c.ReportContainers(node=served.replica.state.hosts[row.host_id or 0].node, observations=(seen,))
    )


def test_database_on_a_dead_host_is_down_and_its_stack_says_so(typed: Typed, served: Served) -> None:
    create(typed, "db")
    create(typed, "web")
    assert shown(typed, "stack") == {"shop": "active"}
    host_id, served.replica.settles = container(served, "shop_db_1").host_id or 0, False
    served.replica.apply(c.MarkHostDown(id=host_id, why="test"))
    assert shown(typed, "container") == {"shop_db_1": "unknown", "shop_web_1": "running"}
    assert shown(typed, "service")["shop/db"] == "unknown", "only its daemon is silent"
    served.lost.add(served.replica.state.hosts[host_id].node)
    assert shown(typed, "service") == {"shop/db": "down", "shop/web": "active"}
    assert shown(typed, "stack") == {"shop": "degraded"}
    assert "db: down" in typed("stack", "ls").out
    database = typed("service", "inspect", "shop/db").json
    assert (database["state"], database["healthState"]) == ("active", "unhealthy")


def test_nothing_is_claimed_of_a_container_on_a_dead_host(typed: Typed, served: Served) -> None:
    create(typed, "agent", "--global", "--health-port", "80")
    row, served.replica.settles = container(served, "shop_agent_1"), False
    name = served.replica.state.hosts[row.host_id or 0].name
    served.replica.apply(c.MarkHostDown(id=row.host_id or 0, why="test"))
    served.replica.apply(c.RestartContainer(id=row.id))
    found = typed("container", "inspect", "shop_agent_1").json
    assert found["healthState"] is None
    assert found["transitioningMessage"] == f"{name} does not answer; the last known state is running"


def test_global_service_names_the_host_that_it_misses(typed: Typed, served: Served) -> None:
    create(typed, "agent", "--global")
    host_id, served.replica.settles = container(served, "shop_agent_1").host_id or 0, False
    served.replica.apply(c.MarkHostDown(id=host_id, why="test"))
    assert f"shop_agent_1: {served.replica.state.hosts[host_id].name} does not answer" in typed("service", "ls").out


def test_service_that_is_still_stopping_is_not_called_started(typed: Typed, served: Served) -> None:
    create(typed, "db")
    served.replica.settles = False
    typed("service", "stop", "shop/db", "--no-wait")
    ran = typed("service", "start", "shop/db", "--no-wait")
    assert (ran.code, "cannot be started while it is deactivating" in ran.err) == (1, True)


def test_without_a_leader_containers_of_a_silent_host_are_unknown(typed: Typed, served: Served) -> None:
    create(typed, "web", "--scale", "3")
    served.replica.leaderless_since = START
    served.lost.add(node_id(2))
    assert sorted(shown(typed, "container").values()) == ["running", "running", "unknown"]


@pytest.mark.parametrize(("code", "word"), [(0, "completed"), (3, "failed")])
def test_ended_job_shows_how_it_went_also_without_its_host(typed: Typed, served: Served, code: int, word: str) -> None:
    create(typed, "job", "--label", f"{START_ONCE}=true")
    report_exit(served, "shop_job_1", code)
    served.replica.apply(c.MarkHostDown(id=container(served, "shop_job_1").host_id or 0, why="test"))
    assert [*shown(typed, "container").values(), *shown(typed, "service").values()] == [word, word]
    assert ("shop_job_1: exited with code 3" in typed("service", "ls").out) == bool(code)
    served.replica.apply(c.RemoveHost(id=container(served, "shop_job_1").host_id or 0))
    assert [*shown(typed, "container").values(), *shown(typed, "service").values()] == [word, word]
    assert typed("container", "inspect", "shop_job_1").json["exitCode"] == code
    assert typed("service", "explain", "shop/job").code == 0


@pytest.mark.parametrize(("is_planned", "condition"), [(True, "changing"), (False, "failed")])
def test_crash_is_trouble_and_a_restart_is_not(typed: Typed, served: Served, is_planned: bool, condition: str) -> None:
    create(typed, "web")
    served.replica.settles = False
    if is_planned:
        served.replica.apply(c.RestartService(id=1))
        served.replica.apply(c.RestartContainer(id=1))
    report_exit(served, "shop_web_1", 137)
    for noun in ("container", "service", "stack"):
        assert [row["condition"] for row in typed(noun, "ls", "--json").json] == [condition]


def test_service_without_room_is_stuck_until_it_has_some(typed: Typed) -> None:
    create(typed, "web", "--scale", "4", "--port", "80:80")
    assert shown(typed, "service") == {"shop/web": "stuck"}
    typed("service", "scale", "shop/web=3", "--no-wait")
    assert shown(typed, "service") == {"shop/web": "active"}


def test_stack_counts_no_removed_services_and_is_stopped_with_the_last_one(typed: Typed) -> None:
    create(typed, "db")
    create(typed, "web")
    typed("service", "rm", "shop/db", "--yes")
    typed("service", "stop", "shop/web")
    assert re.split(r"  +", typed("stack", "ls").out.splitlines()[1])[2:4] == ["stopped", "1"]


@pytest.mark.parametrize(
    ("state", "condition", "text", "tone"),
    [
        ("running", "unknown", "unknown", "bad"),
        ("updating-active", "down", "down", "bad"),
        ("rolling-back", "stuck", "rolling-back, stuck", "bad"),
        ("restarting", "changing", "restarting", "moving"),
        ("inactive", "stopped", "inactive", None),
    ],
)
def test_trouble_is_red(state: str, condition: str, text: str, tone: str | None) -> None:
    assert (state_of({"state": state, "condition": condition}), tone_of(text)) == (text, tone)


def test_voters_that_are_down_are_not_spare(typed: Typed, served: Served) -> None:
    replica = served.replica
    replica.voters = (served.me, node_id(2), node_id(3))
    assert typed("cluster", "status", "--json").json["spareVoters"] == 1
    replica.known[node_id(2)] = replace(replica.known[node_id(2)], status="dead")
    assert typed("cluster", "status", "--json").json["spareVoters"] == 0
    assert "May fail     no more of the voters" in typed("cluster", "status").out
