"""Remedies in problems and refusals, and the plans that their dialogs show."""

import shlex
from typing import Any, get_args

import click
import pytest

from node import commands as c
from node.capabilities.volumes.plan.backups import FIRST_MS
from node.capabilities.volumes.plan.snapshots import VolumeSnapshot
from node.cli.commands.problems import render_problems
from node.cli.naming import with_program_name
from node.cli.root import cli
from node.model import Remedy, RemedyAction, State
from tests.fakes.problems import problems_in
from tests.fakes.replica import FakeReplica
from tests.fakes.sealed import FixedRepository
from tests.fakes.states import carried_out, done
from tests.node.api.client import Client
from tests.node.state.tables.test_standbys import DOWN, copied, with_standby
from tests.node.state.tables.test_volume_backups import with_database

PROJECT = "/v1/projects/1a5"


def commands(row: Any) -> list[str]:
    return [each["command"] for each in row["remedies"]]


def remedies_by_kind(state: State) -> dict[str, list[str]]:
    return {each.kind: [one.command for one in each.remedies] for each in problems_in(state, lost=lost_in(state))}


def lost_in(state: State) -> frozenset[str]:
    return frozenset(each.node for each in state.hosts.values() if not each.up)


@pytest.mark.parametrize("action", get_args(RemedyAction))
def test_each_remedy_is_a_command_of_the_command_line(action: RemedyAction) -> None:
    command: click.Command | None = cli
    for word in shlex.split(Remedy(action, "project", 5).command)[1:]:
        if isinstance(command, click.Group):
            command = command.get_command(click.Context(command), word)
    assert command is not None
    assert not isinstance(command, click.Group)


def test_dead_host_and_its_database_offer_the_failover_before_the_rescue() -> None:
    found = remedies_by_kind(done(copied(with_standby(with_database().state)), DOWN))
    assert (
        found["host-down"] == found["service-down"] == ["node stack failover shop", "node volume rescue h1 --to HOST"]
    )


def test_dead_host_without_copy_or_repository_has_no_remedy() -> None:
    assert remedies_by_kind(done(with_standby(), DOWN))["host-down"] == []


async def test_refused_removal_of_a_dead_host_offers_its_rescue() -> None:
    replica = with_database()
    replica.apply(DOWN)
    replica.apply(c.SetHostState(id=1, state="inactive"))
    [remedy] = (await Client(replica, is_local=True).delete(f"{PROJECT}/hosts/1h1")).body["remedies"]
    assert (remedy["action"], remedy["resourceId"], remedy["resourceName"]) == ("rescue", "1h1", "h1")


async def test_backup_without_a_repository_is_refused_with_the_remedy_of_its_notice() -> None:
    replica = with_database()
    replica.apply(c.RemoveBackupRepository(id=1))
    client = Client(replica, is_local=True)
    refusal = await client.post(f"{PROJECT}/volumetasks", {"operation": "backup", "hostId": "1h1", "volumes": ["db"]})
    [notice] = (await client.get(f"{PROJECT}/problems?kind=backup")).data
    assert commands(refusal.body) == commands(notice)[:1] == ["node volume repository set LOCATION --env 1a5"]
    printed = "\n".join(render_problems([notice], colour=False))
    assert [printed.count(with_program_name(f"`{each}`")) for each in commands(notice)] == [1, 1]


def test_service_that_a_drain_keeps_stopped_has_a_notice_until_its_host_is_activated() -> None:
    state = done(with_database().state, c.DrainHost(id=1, deadline_ms=0))
    assert "drained" not in remedies_by_kind(state)
    state = carried_out(done(state, c.StopDrainedHost(id=1, why="")))
    [notice] = [each for each in problems_in(state) if each.kind == "drained"]
    assert (notice.what, notice.severity) == ("shop/db is stopped by the drain of h1", "notice")
    assert [each.command for each in notice.remedies] == ["node host activate h1"]
    assert "drained" not in remedies_by_kind(done(state, c.SetHostState(id=1, state="active")))


async def test_volume_says_when_its_schedule_backs_it_up_next() -> None:
    replica = with_database()
    client = Client(replica, is_local=True)
    assert (await client.get("/v1/volumes")).data[0]["nextBackup"] is None
    await client.put(f"{PROJECT}/backuprepositories/1br1", {"backup": {"every": "6h"}})
    assert (await client.get("/v1/volumes")).data[0]["nextBackupTS"] == replica.state.containers[1].created + FIRST_MS


@pytest.mark.parametrize(
    ("backed_up_at", "has_copy", "expected"),
    [
        (None, False, ([], [], ["db (no backup)"])),
        (400, False, ([], ["db"], [])),
        (400, True, (["1sb1"], [], [])),
        (600, True, ([], ["db"], [])),
    ],
)
async def test_rescue_is_planned_from_the_newer_of_copy_and_backup(
    backed_up_at: int | None, has_copy: bool, expected: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    state = with_database().state
    state = done(copied(with_standby(state), at=500) if has_copy else state, DOWN)
    own = {"volume": "db", "host": "h1", "environment": state.environments[5].uuid, "mode": "paused"}
    snapshots = [VolumeSnapshot(id="a" * 8, time=backed_up_at, **own)] if backed_up_at else []
    monkeypatch.setattr(FixedRepository, "snapshots", snapshots)
    client = Client(FakeReplica(state), is_local=True)
    plan = (await client.post(f"{PROJECT}/hosts/1h1?action=planrescue", {"hostId": "1h2"})).body
    assert (plan["standbyIds"], [each["volume"] for each in plan["snapshots"]], plan["lost"]) == expected


async def test_rescue_is_planned_only_from_a_host_that_is_down_to_one_that_is_up() -> None:
    replica = with_database()
    client, url = Client(replica, is_local=True), f"{PROJECT}/hosts/1h1?action=planrescue"
    assert (await client.post(url, {"hostId": "1h2"})).status == 409
    replica.apply(DOWN)
    assert (await client.post(url, {"hostId": "1h1"})).body["fieldName"] == "hostId"


async def test_data_of_a_clone_is_planned_from_the_snapshots_of_its_source() -> None:
    client = Client(FakeReplica(copied(with_standby(with_database().state))), is_local=True)
    plan = (await client.post(f"{PROJECT}/environments/1e1?action=planclone", {"name": "trial", "planData": True})).body
    [snapshot] = plan["restores"]["snapshots"]
    assert plan["restores"]["tasks"] == [{"host": "h1", "snapshots": {plan["volumes"]["db"]: snapshot["id"]}}]
