"""A volume gets a second writer only if its service asks for that."""

import re
from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.model import LaunchConfig, Refused, Sidekick, State, VolumeOptions
from node.state.apply import apply
from node.state.volumes.single_writer import VOLUMES_LABEL, exclusive_volumes
from tests.fakes.states import done, grown, launch, with_service, with_stack
from tests.node.plan.leader.services.test_lifecycle import live
from tests.node.plan.leader.services.test_recovery import settled

DATA = ("db:/data",)
NFS = {"db": VolumeOptions(options={"type": "nfs"})}
PER_HOST = {VOLUMES_LABEL: "per-host"}
AVOIDS = "io.rancher.scheduler.affinity:container_label_ne"
WRITERS: list[dict[str, Any]] = [
    {"launch": launch(data_volumes=DATA)},
    {"launch": launch(data_volumes=("/srv/db:/data",))},
    {"launch": launch(data_volumes=DATA, volume_options=NFS)},
    {"launch": launch(data_volumes=DATA, volume_options=NFS, labels=PER_HOST)},
    {"launch": launch(data_volumes=DATA, requested_host_id=1, labels=PER_HOST)},
    {"launch": launch(data_volumes=DATA, labels={VOLUMES_LABEL: "a typo"})},
    {"launch": launch(data_volumes=DATA, labels={AVOIDS: "io.rancher.stack_service.name=other/db"})},
    {"launch": launch(data_volumes=DATA, labels={"app": "db", AVOIDS.replace("_ne", "_soft_ne"): "app=db"})},
    {"launch": launch(data_volumes=DATA, volume_options=NFS, labels={"app": "db", AVOIDS: "app=db"})},
    {"sidekicks": (Sidekick(name="store", launch=launch(data_volumes=DATA)),)},
]


def database(**fields: Any) -> State:
    return with_service(with_stack(grown()), "db", **{"scale": 1, **fields})


def scaled(state: State, *scales: int) -> State:
    for scale in scales:
        state = done(state, c.UpdateService(id=1, scale=scale))
    return state


def refusal(state: State, command: c.SingleCommand) -> str:
    (result,) = apply(state, command, at=1000).results
    assert isinstance(result, Refused)
    return result.message


@pytest.mark.parametrize("fields", WRITERS)
@pytest.mark.parametrize("scales", [(2,), (0, 2), (0, 1, 3)])
def test_second_writer_is_refused(fields: dict[str, Any], scales: tuple[int, ...]) -> None:
    message = refusal(scaled(database(**fields), *scales[:-1]), c.UpdateService(id=1, scale=scales[-1]))
    assert re.search(r"containers of db would write to \S*db, .*corral.volumes=shared", message)


@pytest.mark.parametrize(
    "fields",
    [
        {"data_volumes": ("db:/data:ro",)},
        {"data_volumes": ("/data",)},
        {"data_volumes": ("/var/run/docker.sock:/var/run/docker.sock",)},
        {"data_volumes": DATA, "labels": {VOLUMES_LABEL: "shared"}},
        {"data_volumes": DATA, "labels": {VOLUMES_LABEL: "per-host"}},
        {"data_volumes": DATA, "labels": {"corral.move": "always"}},
    ],
)
def test_service_without_a_contested_volume_is_scaled(fields: dict[str, Any]) -> None:
    service = scaled(database(launch=launch(**fields)), 2).services[1]
    assert (service.scale, service.shared_volumes) == (2, ())


def test_service_that_was_created_with_several_writers_may_return_to_that_scale() -> None:
    state = database(scale=2, **WRITERS[0])
    assert state.services[1].shared_volumes == ("db",)
    assert scaled(state, 0, 1, 3).services[1].scale == 3


def test_replicas_from_before_the_service_had_data_permit_no_second_writer() -> None:
    state = done(settled(scaled(database(scale=3), 1)), c.UpgradeService(id=1, **WRITERS[0]))
    assert "would write to db" in refusal(state, c.UpdateService(id=1, scale=2))


@pytest.mark.parametrize("labels", [PER_HOST, {"corral.move": "always"}])
def test_label_that_a_rollback_would_remove_permits_no_second_container(labels: dict[str, str]) -> None:
    upgrade = c.UpgradeService(id=1, launch=launch(data_volumes=DATA, labels=labels), abandon_data=("db",))
    state = settled(done(settled(database(**WRITERS[0])), upgrade))
    assert "finish the upgrade first: after a rollback" in refusal(state, c.UpdateService(id=1, scale=2))
    assert scaled(settled(done(state, c.FinishUpgrade(id=1))), 2).services[1].scale == 2


def test_old_container_stops_first_if_a_rollback_would_start_a_second_writer() -> None:
    upgrade = c.UpgradeService(id=1, launch=launch(data_volumes=DATA), start_first=True)
    state = database(scale=0, **WRITERS[0])
    assert not done(settled(state), upgrade).services[1].upgrade.start_first


def test_upgrade_to_another_service_is_refused_before_it_gives_that_a_second_writer() -> None:
    state = settled(with_service(database(scale=2), "next", scale=0, **WRITERS[0]))
    assert "containers of next would write to db" in refusal(state, c.UpgradeToService(id=1, to_id=2, final_scale=2))


def test_data_per_host_never_gets_two_containers_on_one_host() -> None:
    state = settled(database(scale=4, launch=launch(data_volumes=DATA, labels={VOLUMES_LABEL: "per-host"})))
    assert sorted(row.host_id or 0 for row in live(state)) == [1, 2, 3]
    assert "with another container that writes to db" in str(state.services[1].message)


@pytest.mark.parametrize(
    "rule",
    [
        "io.rancher.stack_service.name=${stack_name}/${service_name}",
        "io.rancher.stack_service.name=Shop/db",
        "io.rancher.stack.name=shop",
        "tier=web, app=db",
    ],
)
def test_hard_rule_against_its_own_containers_means_data_per_host(rule: str) -> None:
    state = settled(scaled(database(launch=launch(data_volumes=DATA, labels={"app": "db", AVOIDS: rule})), 3))
    assert sorted(row.host_id or 0 for row in live(state)) == [1, 2, 3]


@pytest.mark.parametrize(("mount", "labels"), [("db:/data:ro", {}), ("db:/data", {VOLUMES_LABEL: "shared"})])
def test_rule_gives_no_empty_volume_to_a_service_that_reads_or_shares_data(mount: str, labels: dict[str, str]) -> None:
    config = launch(data_volumes=(mount,), labels={"app": "db", AVOIDS: "app=db", **labels})
    assert len(live(settled(database(scale=3, launch=config)))) == 1


@pytest.mark.parametrize("before", [launch(), launch(data_volumes=DATA, labels=PER_HOST)])
def test_upgrade_gives_a_volume_no_second_writer_unless_it_asks_for_that(before: LaunchConfig) -> None:
    state = settled(database(scale=2, launch=before))
    assert "2 containers of db would write to db" in refusal(state, c.UpgradeService(id=1, **WRITERS[0]))
    done(state, c.UpgradeService(id=1, launch=launch(data_volumes=DATA, labels={VOLUMES_LABEL: "shared"})))


@pytest.mark.parametrize("folder", ["/", "/var/lib"])
def test_system_folder_that_contains_data_gets_one_writer_per_host(folder: str) -> None:
    mounts = (f"{folder}:/host",)
    state = database(launch=launch(data_volumes=mounts))
    assert f"would write to {folder}," in refusal(state, c.UpdateService(id=1, scale=2))
    assert scaled(database(launch=launch(data_volumes=mounts, labels=PER_HOST)), 2).services[1].scale == 2


@pytest.mark.parametrize(("socket", "expected"), [("other", ("/", "db")), ("docker", ("db",))])
def test_agent_that_manages_docker_waits_only_for_its_own_data(socket: str, expected: tuple[str, ...]) -> None:
    assert exclusive_volumes(launch(data_volumes=("/:/host", "db:/data", f"/run/{socket}.sock:/s"))) == expected


def test_label_of_a_backup_container_does_not_permit_a_second_database_in_its_unit() -> None:
    server, backup = launch(data_volumes=DATA), launch(data_volumes=DATA, labels={VOLUMES_LABEL: "shared"})
    for primary, sidekick in ((server, backup), (backup, server)):
        state = database(launch=primary, sidekicks=(Sidekick(name="other", launch=sidekick),))
        assert "would write to db" in refusal(state, c.UpdateService(id=1, scale=2))


def test_several_writers_among_the_sidekicks_permit_no_second_server() -> None:
    logs = (Sidekick(name="logs", launch=launch(data_volumes=("logs:/logs",))),)
    state, upgrade = settled(scaled(database(scale=3, sidekicks=logs), 2)), c.UpgradeService(id=1, **WRITERS[0])
    assert "would write to db" in refusal(state, upgrade)
    assert "would write to db" in refusal(done(settled(scaled(state, 1)), upgrade), c.UpdateService(id=1, scale=2))


def test_one_volume_with_several_writers_does_not_excuse_another() -> None:
    state = settled(database(scale=2, launch=launch(data_volumes=("logs:/logs",))))
    assert "would write to db" in refusal(
        state, c.UpgradeService(id=1, launch=launch(data_volumes=("logs:/logs", *DATA)))
    )
    declared = done(state, c.UpdateService(id=1, shared_volumes=("logs", "db")))
    assert done(declared, c.UpgradeService(id=1, launch=launch(data_volumes=("logs:/logs", *DATA))))


POSTGRES = launch(image_uuid="docker:postgres:17", data_volumes=("db:/var/lib/postgresql/data",))


def test_volume_that_the_files_share_may_be_scaled_and_overlap_in_an_upgrade() -> None:
    state = settled(database(shared_volumes=("db",), **WRITERS[0]))
    assert scaled(state, 3).services[1].scale == 3
    assert done(state, c.UpgradeService(id=1, start_first=True, **WRITERS[0])).services[1].upgrade.start_first


@pytest.mark.parametrize("labels", [{}, {VOLUMES_LABEL: "shared"}])
def test_database_server_is_alone_on_its_data_whatever_the_labels_and_the_files_say(labels: dict[str, str]) -> None:
    config = replace(POSTGRES, labels=labels)
    state = settled(database(shared_volumes=("db",), launch=config))
    assert "corrupts a database" in refusal(state, c.UpdateService(id=1, scale=2))
    twice = c.CreateService(uuid="twice", stack_id=1, name="twice", scale=2, launch=config)
    assert "corrupts a database" in refusal(state, twice)
    assert not done(state, c.UpgradeService(id=1, start_first=True, launch=config)).services[1].upgrade.start_first
