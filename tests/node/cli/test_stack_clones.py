"""`node stack clone`: which snapshots it takes, where they go, and that a clone starts only with its data."""

from collections.abc import Callable
from pathlib import Path
from typing import Any, Literal

import pytest

from node.capabilities.volumes.plan.restores import pick_clone_snapshots
from node.capabilities.volumes.plan.snapshots import VolumeSnapshot
from node.commands import ReportVolumeTask
from node.model import DEFAULT_ENVIRONMENT_ID
from tests.fakes.sealed import FixedRepository
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_compose import Compose, compose as compose, write
from tests.node.cli.test_compose_folder import hosts_write_secrets as hosts_write_secrets

WRITERS = {"data": ["db"], "wal": ["db", "archiver"], "up": ["web"]}
VOLUMES = [{"volume": name, "consistencyGroup": ",".join(own), "writers": own} for name, own in WRITERS.items()]


@pytest.mark.parametrize(
    ("listed", "expected"),
    [
        ("data1 wal1 data2 up2 up3", {"data1", "wal1", "up3"}),
        ("data1 wal1 data2 wal2!", {"data1", "wal1"}),
        ("data1 wal2", {"data1", "wal2"}),
        ("up1!", set()),
    ],
)
def test_the_volumes_of_a_container_come_from_the_newest_whole_backup(listed: str, expected: set[str]) -> None:
    def snapshot(word: str) -> dict[str, Any]:
        name = word.rstrip("!")
        own = {"id": name, "volume": name[:-1], "backup": name[-1], "time": int(name[-1])}
        return own | {"host": "h1", "isTorn": word.endswith("!")}

    chosen = pick_clone_snapshots(VOLUMES, [snapshot(each) for each in listed.split()])
    assert {each["id"] for each in chosen.values()} == expected


@pytest.fixture
def back_up(typed: Typed, served: Served, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """Run shop/db on h1, and return a function that puts snapshots of its two volumes into the repository."""
    (password := tmp_path / "password").write_text("secret")
    assert typed("volume", "repository", "set", "/backups", "--password-file", str(password)).code == 0
    volumes = ("--volume", "shop_data:/data", "--volume", "shop_wal:/wal")
    assert typed("service", "create", "shop/db", "a", "--create-stack", "--port", "81:80", *volumes).code == 0

    def put(**changed: Any) -> None:
        environment = served.replica.state.environments[DEFAULT_ENVIRONMENT_ID].uuid
        common = {"time": 1_700_000_000_000, "host": "h1", "mode": "paused", "backup": "b", "environment": environment}
        ids = {"shop_data": "a" * 64, "shop_wal": "b" * 64}
        snapshots = [VolumeSnapshot(id=own, volume=name, **common | changed) for name, own in ids.items()]
        monkeypatch.setattr(FixedRepository, "snapshots", snapshots)

    return put


def end_tasks_as(outcome: Literal["done", "failed"], served: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let hosts end each task at once, after checking that the clone has no container yet."""
    replica, settle = served.replica, served.replica.settle

    def settle_with_tasks() -> None:
        for row in (row for row in replica.state.volume_tasks.values() if row.finished is None):
            assert len(replica.state.containers) == 1
            node = replica.state.hosts[row.host_id].node
            replica.apply(ReportVolumeTask(node=node, id=row.id, state=outcome, message="as told"))
        settle()

    monkeypatch.setattr(replica, "settle", settle_with_tasks)


def states(served: Served) -> list[str]:
    return [row.state for row in served.replica.state.services.values()]


@pytest.mark.usefixtures("back_up")
def test_a_clone_runs_and_what_it_lacks_is_named(typed: Typed, served: Served) -> None:
    assert "Left out of db: published port 81:80" in typed("stack", "clone", "shop", "staging", "--dry-run").out
    assert states(served) == ["active"]
    result = typed("stack", "clone", "shop", "staging")
    assert (result.code, result.out, states(served)) == (0, "1e2  staging\n", ["active", "active"])
    assert "staging_data starts empty" in result.err


@pytest.mark.parametrize(("mode", "host_id"), [("paused", 1), ("snapshot", 3)])
def test_the_data_is_restored_on_one_host_before_the_clone_starts_there(
    typed: Typed, served: Served, back_up: Callable[..., None], monkeypatch: pytest.MonkeyPatch, mode: str, host_id: int
) -> None:
    back_up(mode=mode, host="h3")
    end_tasks_as("done", served, monkeypatch)
    result = typed("stack", "clone", "shop", "staging", "--with-data")
    assert (result.code, states(served)) == (0, ["active", "active"]), result.err
    assert "staging_data gets the data of shop_data as of 2023-11-1" in result.err
    [task] = served.replica.state.volume_tasks.values()
    assert {each.name: each.snapshot[0] for each in task.volumes} == {"staging_data": "a", "staging_wal": "b"}
    assert task.host_id == served.replica.state.containers[2].host_id == host_id


def test_a_clone_stays_stopped_if_its_restore_fails(
    typed: Typed, served: Served, back_up: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    back_up()
    end_tasks_as("failed", served, monkeypatch)
    result = typed("stack", "clone", "shop", "staging", "--with-data")
    assert (result.code, states(served)) == (1, ["active", "inactive"])
    assert "node stack rm staging" in result.err
    assert typed("stack", "rm", "staging", "--yes").code == 0
    assert typed("stack", "clone", "shop", "staging", "--with-data", "--dry-run").code == 0


def test_nothing_is_created_without_a_backup_of_this_environment(
    typed: Typed, served: Served, back_up: Callable[..., None]
) -> None:
    back_up(environment="another")
    result = typed("stack", "clone", "shop", "staging", "--with-data")
    assert (result.code, len(served.replica.state.stacks)) == (1, 1)
    assert "no finished backup has shop_data, shop_wal" in result.err
    assert "node volume backup shop" in result.err


def test_a_stack_without_volumes_needs_no_backup(typed: Typed, served: Served) -> None:
    assert typed("service", "create", "site/web", "a", "--create-stack").code == 0
    result = typed("stack", "clone", "site", "staging", "--with-data")
    assert (result.code, states(served)) == (0, ["active", "active"]), result.err


def test_a_redeployment_of_the_source_leaves_the_files_of_the_clone(
    compose: Compose, typed: Typed, served: Served
) -> None:
    write("services: {web: {image: a, secrets: [key]}}\nsecrets: {key: {file: key}}")
    Path("key").write_text("old")
    assert compose("up -d").code == typed("stack", "clone", "shop", "staging").code == 0
    [before] = served.replica.state.secrets.values()
    Path("key").write_text("new")
    assert compose("up -d").code == 0
    assert served.replica.state.secrets[before.id] == before
    assert served.replica.state.services[2].launch.secret_names == (before.name,)
