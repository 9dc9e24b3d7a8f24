"""`node volume` by typing; this node is h1, and reaches no other host."""

from typing import Any

import pytest
from msgspec.structs import replace

from node.model.volume_backups import LOCKED
from node.ports import EngineVolume
from node.state.rules.affinity import HOST_LABEL, ON_HOST
from tests.fakes.sealed import give_key
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.plan.leader.placement.test_volumes import written


@pytest.fixture
def db(typed: Typed, served: Served, monkeypatch: pytest.MonkeyPatch) -> Typed:
    """The service shop/db runs on h1 with the volume `data`."""
    monkeypatch.setattr("node.capabilities.volumes.inventory.CACHE_TTL", 0.0)
    monkeypatch.setattr("node.capabilities.volumes.inventory.PAUSE_FACTOR", 0)
    served.replica.round_ms = 1000
    assert typed("service", "create", "shop/db", "db", "--create-stack", "-v", "data:/data").code == 0
    served.engine.named_volumes["data"] = EngineVolume("data", True, 2048)
    return typed


def listed(typed: Typed) -> dict[str, Any]:
    return {row["name"]: row for row in typed("volume", "ls", "--json").json}


def test_volume_is_listed_with_host_size_and_users(db: Typed) -> None:
    assert db("volume", "ls").out.splitlines()[1].split()[1:] == ["data", "h1", "2.0", "KiB", "shop/db,", "shop_db_1"]
    assert db("volume", "inspect", "h1:data").json["sizeBytes"] == 2048


@pytest.mark.parametrize(
    "lines",
    [
        [],
        ["service stop shop/db"],
        ["service scale shop/db=0"],
        ["service upgrade shop/db -v other:/data --abandon-data data"],
        ["service upgrade shop/db -v other:/data --abandon-data data", "service finish shop/db"],
    ],
    ids=str,
)
def test_volume_that_a_service_or_its_rollback_needs_stays(db: Typed, served: Served, lines: list[str]) -> None:
    for line in lines:
        assert db(*line.split()).code == 0
    refused = db("volume", "rm", "data", "--yes")
    assert (refused.code, "shop/db" in refused.err) == (1, True)
    assert "is used by shop/db" in db("api", "DELETE", "volumes/" + listed(db)["data"]["id"]).out
    assert db("volume", "prune", "--yes", "--json").json == []
    assert "data" in served.engine.named_volumes


def test_unused_volume_is_named_and_removed_only_when_confirmed_by_its_whole_name(db: Typed, served: Served) -> None:
    assert db("service", "rm", "shop/db", "--yes").code == 0
    asked = db("volume", "rm", "data")
    assert (asked.code, "h1:data (2.0 KiB) is deleted with its data" in asked.err) == (1, True)
    assert "did you mean h1:data" in db("volume", "rm", "dat", "--yes").err
    assert db("volume", "prune").code == 1
    assert "data" in db("volume", "prune", "--dry-run", "--yes").out
    assert "data" in served.engine.named_volumes
    assert db("volume", "rm", "data", "--yes").code == 0
    assert (served.engine.named_volumes, served.replica.state.volumes, listed(db)) == ({}, {}, {})
    assert "gave up the data in data" in db("history", "h1").out


def test_copy_of_a_volume_that_is_at_home_elsewhere_is_outdated_and_goes_only_by_name(
    db: Typed, served: Served
) -> None:
    assert (
        db("service", "create", "shop/rescued", "db", "-l", f"{HOST_LABEL}={ON_HOST}h2", "-v", "rows:/data").code == 0
    )
    served.engine.named_volumes["rows"] = EngineVolume("rows", True, 2048)
    stale = db("volume", "inspect", "h1:rows").json
    assert (stale["copy"], stale["usedBy"], stale["isPrunable"]) == ("outdated", [], False)
    assert [db("volume", "rm", f"{host}:rows", "--yes").code for host in ("h2", "h1")] == [1, 0]


def test_host_without_the_data_is_bound_only_with_empty(db: Typed, served: Served) -> None:
    assert db("service", "stop", "shop/db").code == 0
    refused = db("volume", "bind", "data", "h2")
    assert (refused.code, "h2 has no data in data" in refused.err, "--empty" in refused.err) == (1, True, True)
    assert db("volume", "bind", "data", "h2", "--empty").code == 0
    assert db("service", "start", "shop/db").code == 0
    assert [row.host_id for row in served.replica.state.containers.values() if row.removed is None] == [2]
    assert [row.host_id for row in served.replica.state.volumes.values() if row.state == "released"] == [1]


def test_prune_takes_only_what_corral_has_made(db: Typed, served: Served) -> None:
    assert db("service", "rm", "shop/db", "--yes").code == 0
    made = {"data": False, "foreign": False, "cache": True}
    served.engine.named_volumes = {name: EngineVolume(name, is_own) for name, is_own in made.items()}
    assert list(listed(db)) == ["cache", "data"]
    assert db("volume", "prune", "--yes", "--host", "h2", "--json").json == []
    assert [row["name"] for row in db("volume", "prune", "--yes", "--json").json] == ["cache"]
    assert list(served.engine.named_volumes) == ["data", "foreign"]


def test_host_that_does_not_answer_stays_the_home_of_its_volume(db: Typed, served: Served) -> None:
    assert db("container", "create", "one", "db", "--host", "h2", "-v", "far:/data").code == 0
    assert db("container", "rm", "one", "--yes").code == 0
    refused = db("volume", "rm", "far", "--yes")
    assert (refused.code, "h2 does not answer" in refused.err) == (1, True)
    assert [row.host_id for row in served.replica.state.volumes.values() if row.name == "far"] == [2]


def test_host_with_data_is_removed_only_with_lose_data(db: Typed, served: Served) -> None:
    for line in ("host rm h1 --force --yes", "leave --force --yes"):
        refused = db(*line.split())
        assert (refused.code, "data (shop/db)" in refused.err, "--lose-data" in refused.err) == (1, True, True)
    assert (served.replica.state.hosts[1].state, served.chores.left) == ("active", [])
    assert db("host", "deactivate", "h1").code == 0
    for request in (("DELETE", "hosts/1h1"), ("POST", "hosts/1h1?action=remove"), ("DELETE", "hosts/1h1?loseData=no")):
        assert "only h1 has data (shop/db)" in db("api", *request).out
    removed = db("host", "rm", "h1", "--lose-data", "--yes")
    assert (removed.code, "data (shop/db)" in removed.err) == (0, True)
    history = db("history", "--environment", "Default").out
    assert "removed h1: gave up the data in data (shop/db)" in history
    assert "its host h1 was removed, with its data" in history


def test_anonymous_volume_with_data_stays_until_its_service_is_removed_and_then_is_pruned(
    db: Typed, served: Served
) -> None:
    name = "a" * 64
    assert db("service", "create", "shop/pg", "pg", "-v", "/pg", "-v", "data:/data").code == 0
    (row,) = (each for each in served.replica.state.containers.values() if each.name == "shop_pg_1")
    served.do(served.replica.restore, written(served.replica.state, row.id, {"/pg": name}))
    served.engine.named_volumes[name] = EngineVolume(name, True, 1, "shop_pg_1:/pg")
    for line in ("service scale shop/pg=0", "service scale shop/pg=1", "service rm shop/pg --yes"):
        assert db("volume", "prune", "--yes", "--json").json == []
        assert db(*line.split()).code == 0
    assert "h1:shop_pg_1:/pg (1 B) is deleted with its data" in db("volume", "prune").err
    assert [each["name"] for each in db("volume", "prune", "--yes", "--json").json] == [name]


@pytest.mark.parametrize("line", ["service rm shop/db --yes", "stack rm shop --yes"])
def test_removal_names_the_data_that_no_later_service_gets(db: Typed, served: Served, line: str) -> None:
    served.do(served.replica.restore, written(served.replica.state))
    assert "db has data in /var/lib/pg, in volumes without a name" in db(*line.split()).err


def test_service_with_anonymous_data_is_replaced_only_if_that_is_given_up(db: Typed, served: Served) -> None:
    db("service", "create", "shop/db2", "db", "--scale", "0")
    served.do(served.replica.restore, written(served.replica.state))
    refused = db("service", "replace", "shop/db", "shop/db2")
    assert (refused.code, "db has data in /var/lib/pg" in refused.err) == (1, True)
    assert db("service", "replace", "shop/db", "shop/db2", "--abandon-data", "/var/lib/pg", "--no-wait").code == 0


def test_refused_repository_says_that_its_generated_password_is_not_stored(db: Typed, served: Served) -> None:
    give_key(served.replica)
    refused = db("volume", "repository", "set", "no location")
    assert refused.code == 1
    assert "has not stored that password" in refused.err.partition("The password is")[2]
    assert "has not stored" not in db("volume", "repository", "set", "/backups").err


def test_move_waits_for_a_backup_of_its_volumes(db: Typed, served: Served) -> None:
    give_key(served.replica)
    assert db("volume", "repository", "set", "/backups", "--yes").code == 0
    assert db("volume", "backup", "data", "--no-wait").code == 0
    assert "waits for the backup 1vt1" in db("volume", "move", "data", "h2", "--yes", "--wait-timeout", "1").err
    assert db("volume", "moves", "--json").json == []
    assert db("volume", "cancel", "1vt1").code == 0
    assert "waits for its turn" in db("volume", "move", "data", "h2", "--yes", "--wait-timeout", "1").err


@pytest.mark.parametrize("host_id", [1, 2], ids=["source", "target"])
@pytest.mark.parametrize("is_scheduled", [True, False])
def test_move_cancels_a_backup_that_waits_for_a_lock_unless_a_user_asked_for_it(
    db: Typed, served: Served, is_scheduled: bool, host_id: int
) -> None:
    give_key(replica := served.replica)
    assert db("volume", "repository", "set", "/backups", "--yes").code == 0
    assert db("volume", "backup", "data", "--no-wait").code == 0
    task = replace(replica.state.volume_tasks[1], started=1, message=LOCKED, keep={"last": 1} if is_scheduled else {})
    replica.restore(replace(replica.state, volume_tasks={1: replace(task, host_id=host_id)}))
    said = db("volume", "move", "data", "h2", "--yes", "--wait-timeout", "1").err
    assert ("1vt1 is canceled" if is_scheduled else "is locked, see `node volume cancel 1vt1`") in said
    assert len(db("volume", "moves", "--json").json) == is_scheduled
