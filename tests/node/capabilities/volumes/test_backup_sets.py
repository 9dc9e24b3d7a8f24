"""A database's volumes are backed up at one instant and restored together, whoever else writes to one of them."""

from typing import Any

import pytest
from msgspec.structs import replace

from node.capabilities.volumes.plan.backups import (
    FIRST_MS,
    failing_backups,
    next_backup,
    safest_mode,
    volumes_in,
    volumes_of_other_schedules,
)
from node.commands import CreateVolumeTask, RemoveService
from node.model import DEFAULT_ENVIRONMENT_ID, Sidekick, State, VolumeOptions
from node.steps import finish
from tests.fakes.states import done, launch, with_service
from tests.node.plan.leader.services.test_lifecycle import NOW
from tests.node.plan.leader.services.test_recovery import settled
from tests.node.state.tables.test_volume_backups import with_database

POSTGRES = {"image_uuid": "docker:postgres:17"}
LIVE = {"labels": {"corral.backup": "1h", "corral.backup.mode": "live"}}
HOURLY = {"labels": {"corral.backup": "1h"}}


def writing(*volumes: str, **fields: Any) -> dict[str, Any]:
    return {"launch": launch(data_volumes=tuple(f"{each}:/{each}" for each in volumes), requested_host_id=1, **fields)}


def with_provider(**fields: Any) -> dict[str, Any]:
    sidekick = Sidekick(name="logs", **writing("wal", **fields))
    return writing("data", data_volumes_from_launch_configs=("logs",)) | {"sidekicks": (sidekick,)}


def environment(services: list[dict[str, Any]]) -> State:
    """These services on h1, in an environment with a daily schedule."""
    state = with_database(**{"corral.backup": "never"}).state
    for number, fields in enumerate(services):
        state = with_service(state, f"s{number}", scale=1, **fields)
    repositories = {key: replace(row, backup={"every": "1d"}) for key, row in state.backup_repositories.items()}
    return replace(settled(state), backup_repositories=repositories)


def backups_of(state: State) -> list[CreateVolumeTask]:
    found = dict[int, CreateVolumeTask]()
    while due := finish(next_backup(state, state.hosts[1], NOW + FIRST_MS, skipped=found)):
        found[due[1].container_id] = due[1]
    return list(found.values())


def names_in(backup: CreateVolumeTask) -> str:
    return " ".join(sorted(each.name for each in backup.volumes))


@pytest.mark.parametrize(
    ("services", "other_sets"),
    [
        ([with_provider()], []),
        ([writing("data", "wal", **POSTGRES, **HOURLY), writing("old", "wal")], ["old"]),
        ([with_provider(**HOURLY)], ["wal"]),
        ([writing("data", "wal", **POSTGRES), writing("wal")], []),
        ([writing("data", "wal", **POSTGRES), writing("wal", **HOURLY)], ["wal"]),
        ([writing("data", "wal", **POSTGRES, **HOURLY), writing("wal")], []),
        ([writing("data", "wal", **POSTGRES), writing("old", "spool", "wal")], ["old spool wal"]),
        ([writing("data", "wal"), writing("old", "wal", labels={"corral.volumes": "shared"})], ["old wal"]),
    ],
)
def test_second_writer_does_not_separate_data_and_log(services: list[dict[str, Any]], other_sets: list[str]) -> None:
    state = environment(services)
    assert sorted(map(names_in, backups_of(state))) == ["data wal", *other_sets]
    groups = {each.volume.name: each.consistency_group for each in finish(volumes_in(state, DEFAULT_ENVIRONMENT_ID))}
    assert {name for name, group in groups.items() if group == groups["data"]} == {"data", "wal"}


@pytest.mark.parametrize(
    "services",
    [
        [writing(each, "dumps", **POSTGRES) for each in ("one", "two")],
        [writing("one"), writing("two"), writing("one", "two", "browser")],
    ],
)
def test_common_volume_or_helper_does_not_tie_two_services_together(services: list[dict[str, Any]]) -> None:
    volumes = finish(volumes_in(environment(services), DEFAULT_ENVIRONMENT_ID))
    assert len({each.consistency_group for each in volumes}) == len(volumes) == 4


@pytest.mark.parametrize("own", [{}, {"corral.backup": "1h", "corral.backup.keep": "90"}, {"corral.backup": "never"}])
@pytest.mark.parametrize("listed", [(), ("dumps",), ("data", "dumps")])
def test_schedule_of_a_helper_never_weakens_that_of_the_database(own: dict[str, str], listed: tuple[str, ...]) -> None:
    weak = {"corral.backup": "7d", "corral.backup.keep": "1", "corral.backup.mode": "live"}
    helper = Sidekick(name="dump", **writing(*listed, labels=weak, data_volumes_from_launch_configs=("s0",)))
    server = writing("data", labels=own, **POSTGRES)
    backups = [
        each for each in backups_of(environment([server | {"sidekicks": (helper,)}])) if names_in(each) == "data"
    ]
    assert [(each.mode, each.keep) for each in backups] == [
        (each.mode, each.keep) for each in backups_of(environment([server]))
    ]


def test_second_schedule_for_the_same_volumes_is_reported_and_deletes_no_history() -> None:
    daily = {"corral.backup": "1d", "corral.backup.command": "dump"}
    state = environment([writing("data", labels=daily, **POSTGRES), writing("data", **HOURLY)])
    (backup,), (problem,) = backups_of(state), filter(None, failing_backups(state, state.last_at))
    assert (backup.command, "are ignored, as shop_s0_1" in problem[1]) == ("dump", True)
    state = done(state, replace(backup, uuid="task"))
    assert finish(volumes_of_other_schedules(state, state.volume_tasks[1])) == {"data"}


@pytest.mark.parametrize(("own", "fields", "sets"), [((), {}, []), (("own",), {}, ["own"]), ((), HOURLY, ["data"])])
def test_sidekick_backs_up_what_its_provider_excludes_only_if_told(
    own: tuple[str, ...], fields: dict[str, Any], sets: list[str]
) -> None:
    helper = Sidekick(name="proxy", **writing(*own, **fields, data_volumes_from_launch_configs=("s0",)))
    primary = writing("data", labels={"corral.volumes": "shared", "corral.backup": "never"})
    assert list(map(names_in, backups_of(environment([primary | {"sidekicks": (helper,)}])))) == sets


@pytest.mark.parametrize("server", [writing("data", "wal"), writing("data", data_volumes_from_launch_configs=("s0",))])
def test_unknown_database_in_a_sidekick_gets_a_backup_of_all_its_volumes(server: dict[str, Any]) -> None:
    state = environment([writing("wal", **HOURLY) | {"sidekicks": (Sidekick(name="server", **server),)}])
    assert sorted(map(names_in, backups_of(state))) == ["data wal", "wal"]


@pytest.mark.parametrize(
    ("mount", "mode", "expected"),
    [
        ("/srv/db:/db", None, "paused"),
        ("/srv/db:/db", "stopped", "stopped"),
        ("/srv/db:/db", "misspelt", "paused"),
        ("/srv/db/main:/db", None, "paused"),
        ("/srv/db:/db", "live", "live"),
        ("/srv/db:/db:ro", None, "live"),
        ("/srv/other:/db", None, "live"),
    ],
)
def test_safest_mode_of_a_volumes_writers_applies(mount: str, mode: str | None, expected: str) -> None:
    labels = {"corral.backup": "never", "corral.backup.keep": "invalid"}
    labels |= {"corral.backup.mode": mode} if mode else {}
    other = {"launch": launch(data_volumes=(mount,), requested_host_id=1, labels=labels)}
    (backup,) = backups_of(environment([writing("/srv/db", **LIVE), other]))
    assert backup.mode == expected


def test_mode_of_a_writer_applies_to_the_volumes_that_it_inherits() -> None:
    assert [each.mode for each in backups_of(environment([with_provider(**LIVE)]))] == ["paused", "paused"]


@pytest.mark.parametrize(
    ("desired", "status", "starts", "expected"),
    [("running", "created", 0, "stopped"), ("removed", "running", 1, "stopped"), ("stopped", "exited", 1, "paused")],
)
def test_stopped_writer_prevents_a_live_backup_but_stops_no_other(
    desired: Any, status: Any, starts: int, expected: str
) -> None:
    labels = {"corral.backup": "never", "corral.backup.mode": "stopped"}
    state = environment([writing("data", **LIVE), writing("data", labels=labels)])
    row = next(each for each in state.containers.values() if each.title == "shop_s1_1")
    row = replace(row, desired=desired, seen=replace(row.seen, status=status, starts=starts))
    (backup,) = backups_of(replace(state, containers={**state.containers, row.id: row}))
    assert backup.mode == expected


def test_removed_writer_counts_only_for_a_backup_that_is_older() -> None:
    state = environment([writing("data", **LIVE), writing("data")])
    state = settled(done(state, RemoveService(id=max(state.services))))
    (backup,) = backups_of(state)
    assert (backup.mode, finish(safest_mode(state, backup, since=0))) == ("live", "paused")


@pytest.mark.parametrize(("others", "backed_up"), [(("data",), ["data"]), ((), [])])
def test_volume_that_binds_a_folder_is_reported_and_fails_no_backup_of_the_others(others, backed_up):
    bind = VolumeOptions(options={"type": "none", "o": "bind", "device": "/srv/media"})
    state = environment([writing("media", *others, volume_options={"media": bind})])
    assert [names_in(each) for each in backups_of(state)] == backed_up
    [(_, problem, _)] = filter(None, failing_backups(state, NOW))
    assert "the volume media has options" in problem


def test_volume_that_binds_a_folder_is_reported_if_another_schedule_has_the_others():
    bind = VolumeOptions(options={"type": "none", "o": "bind", "device": "/srv/media"})
    state = environment([writing("data", "logs"), writing("media", "data", volume_options={"media": bind})])
    assert [names_in(each) for each in backups_of(state)] == ["data logs"]
    [(_, problem, _)] = filter(None, failing_backups(state, NOW))
    assert "the volume media has options" in problem


def test_volume_that_binds_a_folder_hides_no_overdue_backup():
    bind = VolumeOptions(options={"type": "none", "o": "bind", "device": "/srv/media"})
    state = environment([writing("media", "data", volume_options={"media": bind})])
    [(_, problem, _)] = filter(None, failing_backups(state, NOW + 30 * 86_400_000))
    assert problem.startswith("overdue")
    assert "the volume media has options" in problem
