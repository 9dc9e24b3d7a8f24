"""A container that gets its data through `volumes_from` is protected like one that lists the mount itself."""

from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.model import LaunchConfig, Sidekick, State
from node.plan.host.agent_steps import Start
from node.plan.host.twins import Twins
from node.state.volumes.inherited_mounts import effective_launches
from node.steps import finish
from tests.fakes.states import done, grown, launch, with_service, with_stack
from tests.node.plan.host.test_agent import NOW, planned
from tests.node.plan.host.test_twins import NFS, SHARED, created, plan
from tests.node.plan.leader.placement.test_volumes import written
from tests.node.plan.leader.services.test_recovery import settled
from tests.node.state.volumes.test_kept_data import refusal
from tests.node.state.volumes.test_single_writer import DATA, PER_HOST, database

DISPOSABLE = {"labels": {"corral.move": "always"}}
SCALE_UP = c.UpdateService(id=1, scale=2)


def using(*providers: str, **fields: Any) -> LaunchConfig:
    return launch(data_volumes_from_launch_configs=providers, **fields)


def unit(provider: dict[str, Any], name: str = "data", **server: Any) -> dict[str, Any]:
    """A server with the volume `db` of its sidekick."""
    data = Sidekick(name=name, launch=launch(**{"data_volumes": DATA} | provider))
    return {"launch": using(name.upper(), **server), "sidekicks": (data,)}


def test_own_mount_wins_at_a_path_and_then_the_provider_that_is_listed_last() -> None:
    sidekicks = (
        Sidekick(name="first", launch=using(data_volumes=("first:/a", "first:/b", "first:/c"))),
        Sidekick(name="last", launch=using("indirect")),
        Sidekick(name="indirect", launch=using(data_volumes=("indirect:/a", "indirect:/b/"))),
    )
    primary, *_ = effective_launches(using("first", "last", data_volumes=("own:/a:ro", "/c")), sidekicks)
    assert set(primary.data_volumes) == {"own:/a:ro", "indirect:/b/", "first:/c"}


@pytest.mark.parametrize(
    ("provider", "server", "is_refused"),
    [
        (SHARED, {}, True),
        (DISPOSABLE, {}, True),
        (DISPOSABLE, {"labels": PER_HOST}, False),
        (SHARED | NFS, {"labels": PER_HOST}, True),
        (SHARED, {"labels": PER_HOST}, False),
        (SHARED, SHARED, False),
        (SHARED, {"data_volumes": ("db:/data:ro",)}, False),
    ],
)
def test_label_of_a_provider_permits_no_second_server(
    provider: dict[str, Any], server: dict[str, Any], is_refused: bool
) -> None:
    upgrade = c.UpgradeService(id=1, **unit(provider, **server))
    without_data = settled(database(scale=2, **unit({"data_volumes": ()})))
    for message in (refusal(database(**unit(provider, **server)), SCALE_UP), refusal(without_data, upgrade)):
        assert "would write to db" in message if is_refused else not message


def test_mount_that_a_rollback_would_bring_back_permits_no_second_server() -> None:
    primary = launch(data_volumes=DATA, **SHARED)
    state = settled(database(launch=primary, sidekicks=(Sidekick(name="server", launch=using("db")),)))
    bare = (Sidekick(name="server", launch=launch()),)
    state = settled(done(state, c.UpgradeService(id=1, launch=primary, sidekicks=bare, abandon_data=("db",))))
    assert "after a rollback" in refusal(state, SCALE_UP)


def starts_of_server(state: State) -> list[Start]:
    server, data = sorted(created(state), key=lambda each: each.uuid != state.containers[1].uuid)
    steps = plan(state, replace(server, uses=data.external_id), data).actions
    return [each for each in steps if isinstance(each, Start) and each.key == server.uuid]


def test_server_starts_neither_beside_a_foreign_writer_nor_on_an_outdated_copy() -> None:
    state = planned(with_service(with_stack(grown(1)), "db", scale=1, **unit(SHARED)))
    assert [each.exclusive_volumes for each in starts_of_server(state)] == [("db",)]
    assert not starts_of_server(replace(state, hosts={1: replace(state.hosts[1], outdated_volumes=("db",))}))


def test_twin_on_another_host_waits() -> None:
    state = with_stack(grown(2))
    for host in (1, 2):
        fields = unit(SHARED | NFS, f"data{host}", requested_host_id=host, image_uuid="docker:postgres")
        state = planned(with_service(state, f"db{host}", scale=1, **fields), Random(host))
    (second,) = (row for row in state.containers.values() if row.host_id == 2 and not row.sidekick)
    assert "runs the same program on db" in str(finish(Twins(state, {}, (), NOW).holds_back(second)))


@pytest.mark.parametrize("before", [using("data"), launch(data_volumes=DATA)])
def test_upgrade_that_leaves_the_data_only_to_a_sidekick_needs_consent(before: LaunchConfig) -> None:
    state = settled(database(**unit({}) | {"launch": before}))
    assert "without its data in db" in refusal(state, c.UpgradeService(id=1, launch=launch()))
    for after in (using("DATA"), launch(data_volumes=DATA)):
        assert not refusal(state, c.UpgradeService(id=1, launch=after))


@pytest.mark.parametrize(("before", "after"), [(using("data"), using()), (using(), using("data"))])
def test_other_providers_for_anonymous_data_need_consent(before: LaunchConfig, after: LaunchConfig) -> None:
    fields = unit({"data_volumes": ()})
    fields["launch"] = before
    state = written(settled(database(**fields)))
    assert "VOLUME /var/lib/pg" in refusal(state, c.UpgradeService(id=1, launch=after))
    assert not refusal(state, c.UpgradeService(id=1, launch=before))


def test_label_of_a_provider_does_not_let_an_upgrade_exchange_the_volume() -> None:
    upgrade = c.UpgradeService(id=1, **unit(DISPOSABLE | {"data_volumes": ("other:/data",)}))
    assert "without its data in db" in refusal(settled(database(**unit({}))), upgrade)
