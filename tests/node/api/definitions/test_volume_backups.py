"""What the API says of the backups of a volume."""

import pytest
from msgspec.structs import replace

from tests.fakes.replica import FakeReplica
from tests.fakes.states import launch, with_service
from tests.node.api.client import Client
from tests.node.capabilities.volumes.test_backup_sets import LIVE, environment, writing
from tests.node.plan.leader.services.test_recovery import settled
from tests.node.state.tables.test_volume_backups import HOUR, report, task, with_database


async def test_the_last_backup_of_a_volume_is_the_last_one_that_succeeded() -> None:
    replica, expected = with_database(), None
    for outcome in ("failed", "done", "failed", "done", "running"):
        replica.now += HOUR
        replica.apply(task())
        report(replica, outcome)
        expected = replica.now if outcome == "done" else expected
        (volume,) = (await Client(replica, is_local=True).get("/v1/volumes")).body["data"]
        assert volume.get("lastBackupTS") == expected


@pytest.mark.parametrize(
    ("volumes", "is_partial", "status"), [(["data"], False, 409), (["data"], True, 201), (["data", "log"], False, 201)]
)
async def test_restore_of_a_part_of_a_containers_data_needs_consent(
    volumes: list[str], is_partial: bool, status: int
) -> None:
    mounts = ("data:/data", "log:/log", "db:/other:ro")
    client = Client(
        FakeReplica(settled(with_service(with_database().state, "two", launch=launch(data_volumes=mounts)))),
        is_local=True,
    )
    body = {"operation": "restore", "hostId": "1h1", "volumes": volumes, "snapshots": dict.fromkeys(volumes, "a" * 8)}
    assert (await client.post("/v1/projects/1a5/volumetasks", {**body, "isPartial": is_partial})).status == status


async def test_restore_of_a_part_needs_consent_also_if_another_writer_splits_the_group() -> None:
    client = Client(FakeReplica(environment([writing("data", "wal"), writing("wal")])), is_local=True)
    body = {"operation": "restore", "hostId": "1h1", "volumes": ["data"], "snapshots": {"data": "a" * 8}}
    assert "write to wal" in (await client.post("/v1/projects/1a5/volumetasks", body)).body["detail"]


@pytest.mark.parametrize(("given", "expected"), [({}, "paused"), ({"mode": "live"}, "live")])
async def test_only_the_request_can_weaken_the_mode_of_a_writer(given: dict[str, str], expected: str) -> None:
    client = Client(FakeReplica(environment([writing("data"), writing("data", **LIVE)])), is_local=True)
    body = {"operation": "backup", "hostId": "1h1", "volumes": ["data"], **given}
    assert (await client.post("/v1/projects/1a5/volumetasks", body)).body["mode"] == expected


@pytest.mark.parametrize("volume", ["data", "wal"])
@pytest.mark.parametrize("title", ["shop_s0_1", "shop_s1_1"])
async def test_backup_is_refused_if_any_writer_has_invalid_settings(volume: str, title: str) -> None:
    state = environment([writing("data", **LIVE), writing(volume, **LIVE)])
    row = next(each for each in state.containers.values() if each.title == title)
    row = replace(row, launch=replace(row.launch, labels=row.launch.labels | {"corral.backup.mode": "stoped"}))
    client = Client(FakeReplica(replace(state, containers={**state.containers, row.id: row})), is_local=True)
    body = {"operation": "backup", "hostId": "1h1", "volumes": sorted({"data", volume})}
    assert (await client.post("/v1/projects/1a5/volumetasks", body)).body["detail"].startswith(f"{title}: ")
