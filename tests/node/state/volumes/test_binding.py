"""Containers that cannot follow their data never lead a service away from its own."""

from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.model import LaunchConfig, State
from node.state.host_removal import data_on_host
from node.state.rules.affinity import GLOBAL_LABEL, HOST_LABEL, pinned_to
from node.state.volumes.migration_groups import migration_groups_on
from tests.fakes.states import done, launch, with_service
from tests.node.plan.leader.placement.test_volumes import (
    AGAIN,
    CLOSE,
    DB,
    OPEN,
    PER_HOST,
    PG,
    REPLACE,
    after,
    hosts,
    written,
)
from tests.node.plan.leader.services.test_lifecycle import live, planned, shop
from tests.node.plan.leader.services.test_moving import without_h1

GLOBAL = {GLOBAL_LABEL: "true"}
DOWN, UP = c.UpdateService(id=1, scale=0), c.UpdateService(id=1, scale=1)
ITS_DATA = (*(each.partition(":")[0] for each in (*DB.data_volumes, *PG.data_volumes)), "/var/lib/pg")
ON_LABEL = GLOBAL | {HOST_LABEL: "db=yes"}


def hosts_of(state: State, service_id: int) -> list[int]:
    return sorted(row.host_id or 0 for row in live(state) if row.service_id == service_id and row.desired == "running")


def label(host_id: int, value: str = "yes") -> c.UpdateHost:
    return c.UpdateHost(id=host_id, labels={"db": value})


def global_on_h1(config: LaunchConfig) -> State:
    state = after(shop(launch=replace(config, labels=ON_LABEL)), label(1))
    return state if config.data_volumes else written(state)


def visitor(config: LaunchConfig, host_id: int, **more: Any) -> c.CreateContainer:
    """Return a container that gets a separate copy on a host."""
    config = replace(config, requested_host_id=host_id, command=("ls",), labels=PER_HOST.labels, **more)
    return c.CreateContainer(uuid=f"on{host_id}", environment_id=5, name=f"on{host_id}", launch=config)


@pytest.mark.parametrize("config", [DB, PG])
@pytest.mark.parametrize("kind", ["container", "service", "global"])
def test_service_waits_for_its_own_copy_whoever_has_mounted_that_name(config: LaunchConfig, kind: str) -> None:
    state = after(shop(scale=1, launch=config), DOWN)
    for host_id in (3, 1):
        if kind == "container":
            state = after(state, visitor(config, host_id))
            state = after(state, c.SetContainerDesired(id=max(state.containers), desired="removed", why=""))
        else:
            place: Any = (
                {"labels": GLOBAL} if kind == "global" else {"requested_host_id": host_id, "labels": PER_HOST.labels}
            )
            state = after(with_service(state, f"on{host_id}", launch=replace(config, **place)))
            state = after(state, c.RemoveService(id=max(state.services)))
    state = after(state, CLOSE, UP)
    assert (hosts(state), hosts(after(state, OPEN))) == ([], [1])


@pytest.mark.parametrize("config", [DB, PG])
@pytest.mark.parametrize("access", ["ro", "rw"])
def test_copies_of_a_global_service_attract_nobody_even_after_its_row_is_purged(
    config: LaunchConfig, access: str
) -> None:
    agent = launch(labels=GLOBAL, data_volumes=(f"{config.data_volumes[0]}:{access}",))
    state = with_service(after(shop(scale=1, launch=config)), "agent", launch=agent)
    state = replace(after(state, c.RemoveService(id=1), c.RemoveService(id=2)), services={}, containers={})
    state = after(state, CLOSE, replace(AGAIN, launch=config))
    assert (hosts(state), hosts(after(state, OPEN))) == ([], [1])


@pytest.mark.parametrize(
    "change", [c.RemoveService(id=2), c.UpgradeService(id=2, launch=replace(DB, labels=GLOBAL), abandon_data=ITS_DATA)]
)
def test_neighbour_that_leaves_a_copy_last_does_not_take_it_from_a_service(change: c.SingleCommand) -> None:
    state = with_service(after(shop(scale=1, launch=DB)), "other", launch=DB, scale=1)
    state = after(state, visitor(DB, 3), DOWN, replace(DOWN, id=2), change, UP)
    assert [row.host_id for row in live(state) if row.service_id == 1] == [1]


def test_replicas_that_share_a_volume_do_not_spread_to_the_copies_of_a_global_service() -> None:
    state = after(shop(scale=1, launch=replace(DB, labels={"corral.volumes": "shared"})))
    state = after(with_service(state, "agent", launch=replace(DB, labels=GLOBAL)), replace(UP, scale=3))
    assert hosts(state) == [1, 1, 1, 1, 2, 3]


@pytest.mark.parametrize("config", [DB, PG, launch()], ids=["volume", "folder", "anonymous"])
def test_rollback_to_a_requested_host_does_not_start_without_the_data(config: LaunchConfig) -> None:
    state = done(shop(scale=1, launch=replace(config, requested_host_id=1)), CLOSE)
    state = after(state, c.UpgradeService(id=1, launch=config))
    state = after(state if config.data_volumes else written(state), OPEN, visitor(config, 1))
    state = after(state, c.RollBackUpgrade(id=1), REPLACE)
    assert (hosts_of(state, 1), "let it run on h2" in str(state.services[1].message)) == ([], True)


def test_service_with_data_per_host_does_not_take_the_record_of_another() -> None:
    state = with_service(after(shop(scale=1, launch=DB), DOWN), "agent", launch=PER_HOST, scale=3)
    state = after(state, c.UpdateService(id=2, scale=0), CLOSE, UP)
    assert (hosts(state), hosts(after(state, OPEN))) == ([], [1])


@pytest.mark.parametrize("config", [DB, PG, launch()], ids=["volume", "folder", "anonymous"])
@pytest.mark.parametrize("before", [None, 1])
@pytest.mark.parametrize("scale", [DOWN, UP])
def test_upgrade_that_requests_a_host_without_the_data_waits(
    config: LaunchConfig, before: int | None, scale: c.UpdateService
) -> None:
    def upgrade(host_id: int, **more: Any) -> c.UpgradeService:
        return c.UpgradeService(id=1, launch=replace(config, requested_host_id=host_id, command=("new",), **more))

    state = after(shop(scale=1, launch=replace(config, requested_host_id=before)))
    state = after(state if config.data_volumes else written(state), scale)
    assert 2 not in hosts(after(state, upgrade(2), UP))
    assert hosts_of(after(state, upgrade(1), UP), 1) == [1]
    assert hosts_of(after(state, DOWN, upgrade(2, labels={"corral.move": "always"}), UP), 1) == [2]


def test_upgrade_that_adds_a_mount_does_not_create_another_copy() -> None:
    state = after(shop(scale=1), visitor(DB, 2), visitor(DB, 3), c.UpgradeService(id=1, launch=DB))
    assert not data_on_host(state, 1)
    assert "several copies" in str(state.services[1].message)


def test_service_that_had_data_per_host_never_switches_to_the_copy_of_a_former_replica() -> None:
    state = after(shop(scale=3, launch=PER_HOST), UP)
    home = hosts(state)
    state = after(state, c.UpgradeService(id=1, launch=DB, interval_ms=0), c.FinishUpgrade(id=1))
    assert hosts(state) == home
    for waiting in (after(state, replace(REPLACE, id=max(state.containers))), after(state, DOWN, UP)):
        assert (hosts(waiting), "several copies" in str(waiting.services[1].message)) == ([], True)


@pytest.mark.parametrize("config", [PER_HOST, replace(DB, labels=GLOBAL)])
def test_new_writer_gets_any_of_the_copies_per_host_only_if_none_was_left_behind(config: LaunchConfig) -> None:
    state, writer = after(shop(scale=3, launch=config)), replace(AGAIN, name="other")
    leave = c.RemoveService(id=1)
    assert len(hosts(after(state, writer))) == 4
    assert "several copies" in str(after(state, leave, writer).services[2].message)
    assert len(hosts(after(state, replace(writer, launch=launch(data_volumes=("db:/db:ro",)))))) == 4


@pytest.mark.parametrize("config", [DB, PG, launch()], ids=["volume", "folder", "anonymous"])
def test_global_service_waits_until_one_of_its_hosts_has_its_data(config: LaunchConfig) -> None:
    state = after(global_on_h1(config), label(1, "no"), label(3))
    assert (hosts(state), state.services[1].is_stuck) == ([], True)
    assert hosts(after(state, label(1))) == [1, 3]
    upgrade = c.UpgradeService(id=1, launch=replace(config, labels=ON_LABEL, command=("new",)))
    assert after(state, upgrade).services[1].state == "upgrading"
    disposable = replace(config, labels=ON_LABEL | {"corral.move": "always"})
    state = after(state, replace(upgrade, launch=disposable), c.FinishUpgrade(id=1))
    assert hosts(after(state, replace(upgrade, abandon_data=ITS_DATA), c.FinishUpgrade(id=1))) == [3]


@pytest.mark.parametrize("config", [DB, PG, launch()], ids=["volume", "folder", "anonymous"])
def test_global_service_keeps_serving_if_an_upgrade_excludes_its_data(config: LaunchConfig) -> None:
    state = after(global_on_h1(config), c.UpgradeService(id=1, launch=replace(config, labels=pinned_to("h3", GLOBAL))))
    assert (hosts_of(state, 1), state.services[1].is_stuck) == ([1], True)
    assert live(after(state, c.RollBackUpgrade(id=1))) == live(state)


@pytest.mark.parametrize("config", [DB, PG])
@pytest.mark.parametrize("other", [GLOBAL, PER_HOST.labels])
@pytest.mark.parametrize("leaves_first", [False, True])
def test_global_service_does_not_take_the_copy_of_another_for_its_own(
    config: LaunchConfig, other: dict[str, str], leaves_first: bool
) -> None:
    state = with_service(global_on_h1(config), "agent", launch=replace(config, labels=other), scale=3)
    steps: list[c.SingleCommand] = [label(1, "no"), c.RemoveService(id=2)]
    assert hosts(after(state, *(steps if leaves_first else reversed(steps)), label(3))) == []


@pytest.mark.parametrize("config", [DB, PG])
@pytest.mark.parametrize("before", [{}, pinned_to("h1", GLOBAL)])
def test_new_global_service_waits_for_a_host_with_the_data(config: LaunchConfig, before: dict[str, str]) -> None:
    state = after(shop(scale=1, launch=replace(config, labels=before)), c.RemoveService(id=1), CLOSE)
    waiting = after(state, replace(AGAIN, launch=replace(config, labels=GLOBAL)))
    assert (hosts(waiting), hosts(after(waiting, OPEN))) == ([], [1, 2, 3])
    reader = launch(labels=GLOBAL, data_volumes=(f"{config.data_volumes[0]}:ro",))
    for exempt in (reader, replace(config, labels=GLOBAL | PER_HOST.labels)):
        assert hosts(after(state, replace(AGAIN, launch=exempt))) == [2, 3]


@pytest.mark.parametrize("config", [DB, PG])
def test_renamed_global_service_does_not_start_on_other_hosts(config: LaunchConfig) -> None:
    other = replace(AGAIN, name="other", launch=replace(config, labels=pinned_to("h3", GLOBAL)))
    assert hosts(after(global_on_h1(config), other)) == [1]


def test_global_service_starts_on_the_hosts_with_its_data_first() -> None:
    state = after(shop(scale=0), visitor(DB, 2, ports=("80:80",)), visitor(PG, 3))
    both = launch(data_volumes=(*DB.data_volumes, *PG.data_volumes), labels=GLOBAL)
    assert hosts_of(after(with_service(state, "both", launch=both)), 2) == [1, 2, 3]
    assert not hosts_of(after(with_service(state, "db", launch=replace(DB, labels=GLOBAL, ports=("80:80",)))), 2)


def test_global_service_fails_over_to_a_new_host_only_without_data() -> None:
    def fail_over(state: State) -> list[int]:
        return hosts(without_h1(done(without_h1(state), label(2))))

    assert fail_over(global_on_h1(DB)) == [1]
    state = after(shop(launch=launch(labels=ON_LABEL)), label(1))
    seen = c.Observation(container_id=1, seen=replace(state.containers[1].seen, has_unwritten_volumes=True))
    assert fail_over(done(state, c.ReportContainers(node=state.hosts[1].node, observations=(seen,)))) == [1, 2]


def test_requested_host_is_checked_when_the_first_container_is_placed() -> None:
    state = after(shop(scale=0, launch=replace(DB, requested_host_id=2)), visitor(DB, 1), UP)
    assert (hosts(state), "let it run on h1" in str(state.services[1].message)) == ([1], True)


def test_predecessor_does_not_keep_a_service_from_giving_up_its_earlier_copy() -> None:
    state = after(shop(scale=1, launch=DB), c.RemoveService(id=1), AGAIN)
    for config in (replace(DB, labels={"corral.move": "always"}, valid_host_ids=(2,)), DB):
        state = after(
            state, c.UpgradeService(id=2, launch=config, interval_ms=0, abandon_data=ITS_DATA), c.FinishUpgrade(id=2)
        )
    assert hosts(state) == [2]


def test_global_service_that_has_shared_a_copy_does_not_keep_it_from_moving() -> None:
    state = with_service(after(shop(scale=1, launch=DB), DOWN), "agent", launch=replace(DB, labels=ON_LABEL))
    state = after(state, label(1), label(1, "no"))
    assert [each.service_ids for each in migration_groups_on(state, state.hosts[1])] == [(1,)]


def test_replica_does_not_leave_its_anonymous_volume_for_a_requested_host() -> None:
    state = after(written(written(after(shop(scale=2))), 2, {"/var/lib/pg": "b" * 64}), DOWN)
    state = after(state, c.UpgradeService(id=1, launch=launch(requested_host_id=1)), replace(UP, scale=2))
    assert (hosts(state).count(1) < 2, "its data in" in str(state.services[1].message)) == (True, True)


@pytest.mark.parametrize("removed", [(), (2,), (1,), (1, 2), (2, 1)])
@pytest.mark.parametrize("mode", ["global", "rule", "requested"])
def test_global_reader_does_not_hide_where_a_global_service_has_written(removed: tuple[int, ...], mode: str) -> None:
    state = with_service(global_on_h1(DB), "agent", launch=launch(labels=GLOBAL, data_volumes=("db:/db:ro",)))
    state = after(state, *(c.RemoveService(id=each) for each in removed))
    for host_id, expected in ((2, []), (1, [1])):
        labels = pinned_to(f"h{host_id}", GLOBAL if mode == "global" else {})
        config = replace(DB, requested_host_id=host_id) if mode == "requested" else replace(DB, labels=labels)
        assert hosts_of(after(state, replace(AGAIN, name="new", launch=config)), 3) == expected


def test_service_goes_to_the_folder_that_a_global_service_has_left() -> None:
    state = after(global_on_h1(PG), c.RemoveService(id=1), CLOSE, replace(AGAIN, launch=PG))
    assert (hosts(state), hosts(after(state, OPEN))) == ([], [1])


def test_global_reader_does_not_begin_to_write_to_its_empty_copy() -> None:
    reader = launch(labels=pinned_to("h2", GLOBAL), data_volumes=("db:/db:ro",))
    state = with_service(after(shop(scale=1, launch=DB), DOWN), "agent", launch=reader)
    state = after(state, c.UpgradeService(id=2, launch=replace(reader, data_volumes=("db:/db",))))
    assert [row.launch.data_volumes for row in live(state)] == [reader.data_volumes]


@pytest.mark.parametrize("host_id", [1, 2])
def test_rules_of_a_recreated_global_service_exclude_a_copy_only_with_consent(host_id: int) -> None:
    state = after(global_on_h1(DB), visitor(DB, 2), c.RemoveService(id=1), label(1, "no"), label(host_id))
    for labels, expected in ((ON_LABEL, []), (ON_LABEL | PER_HOST.labels, [host_id])):
        assert hosts_of(after(state, replace(AGAIN, launch=replace(DB, labels=labels))), 2) == expected


@pytest.mark.parametrize("config", [DB, PG])
@pytest.mark.parametrize("labels", [{}, GLOBAL])
def test_successor_of_a_global_service_does_not_prefer_the_copy_of_a_visitor(
    config: LaunchConfig, labels: dict[str, str]
) -> None:
    state = after(global_on_h1(config), visitor(config, 2), c.RemoveService(id=1), CLOSE)
    assert not hosts_of(after(state, replace(AGAIN, launch=replace(config, labels=labels))), 2)


@pytest.mark.parametrize("config", [DB, PG])
@pytest.mark.parametrize("first", [ON_LABEL, {HOST_LABEL: "db=yes"}], ids=["global", "replicated"])
@pytest.mark.parametrize("other", [None, GLOBAL, PER_HOST.labels], ids=["visitor", "global", "per-host"])
@pytest.mark.parametrize("new", [{}, GLOBAL], ids=["replicated", "global"])
def test_new_service_does_not_start_without_the_copy_of_an_existing_one(
    config: LaunchConfig, first: dict[str, str], other: dict[str, str] | None, new: dict[str, str]
) -> None:
    state = after(shop(scale=1, launch=replace(config, labels=first)), label(1))
    if other is None:
        state = after(state, visitor(config, 2))
    else:
        state = after(with_service(state, "agent", scale=3, launch=replace(config, labels=other)))
    state = after(state, CLOSE, replace(AGAIN, name="new", launch=replace(config, labels=new)))
    assert not hosts_of(state, max(state.services))
    assert hosts_of(after(state, OPEN), max(state.services)) == (
        [1, 2, 3] if new else [] if other is None and first == ON_LABEL else [1]
    )


@pytest.mark.parametrize("removed", [(), (c.RemoveService(id=1),)])
def test_neighbour_that_has_chosen_a_copy_does_not_choose_for_a_new_service(removed: tuple[c.RemoveService]) -> None:
    reader = launch(labels=pinned_to("h2", {}), data_volumes=("db:/db:ro",))
    state = with_service(after(global_on_h1(DB), visitor(DB, 2)), "reader", scale=1, launch=reader)
    state = after(state, *removed, replace(AGAIN, name="new"))
    assert (hosts_of(state, 2), "several copies" in str(state.services[3].message)) == ([2], True)


@pytest.mark.parametrize("config", [DB, PG])
@pytest.mark.parametrize("is_removed", [False, True])
@pytest.mark.parametrize("has_left", [False, True])
def test_each_of_several_copies_can_be_chosen(config: LaunchConfig, is_removed: bool, has_left: bool) -> None:
    state = after(global_on_h1(config), visitor(config, 2))
    state = after(state, c.SetContainerDesired(id=2, desired="removed", why="")) if has_left else state
    state = after(state, c.RemoveService(id=1)) if is_removed else state
    for host, expected in (("h1", [1]), ("h2", [2]), ("h3", [])):
        pinned = replace(AGAIN, name="new", launch=replace(config, labels=pinned_to(host, {})))
        assert hosts_of(after(state, pinned), 2) == expected


def with_stray_copies(state: State, config: LaunchConfig) -> State:
    return after(with_service(after(state), "agent", launch=replace(config, labels=GLOBAL)), c.RemoveService(id=2))


@pytest.mark.parametrize("is_global", [False, True])
def test_readers_of_a_folder_stay_with_its_writer(is_global: bool) -> None:
    state = with_stray_copies(global_on_h1(PG) if is_global else shop(scale=1, launch=PG), PG)
    reader = launch(data_volumes=(f"{PG.data_volumes[0]}:ro",))
    assert hosts_of(after(with_service(state, "reader", scale=3, launch=reader)), 3) == [1, 1, 1]


def test_new_volume_goes_to_the_copy_that_its_other_user_has_used() -> None:
    state, extra = with_stray_copies(shop(scale=1, launch=DB), DB), launch(data_volumes=("extra:/extra",))
    both = c.UpgradeService(id=1, launch=launch(data_volumes=DB.data_volumes + extra.data_volumes))
    state = after(state, DOWN, both, c.FinishUpgrade(id=1), CLOSE, replace(AGAIN, name="new", launch=extra))
    assert hosts(after(state, OPEN, UP)) == [1, 1]


def test_service_with_data_per_host_takes_a_written_copy_before_those_of_a_global_reader() -> None:
    state = with_service(global_on_h1(DB), "agent", launch=launch(labels=GLOBAL, data_volumes=("db:/db:ro",)))
    assert hosts_of(after(state, replace(AGAIN, name="new", launch=PER_HOST)), 3) == [1]


@pytest.mark.parametrize("labels", [GLOBAL, {}])
def test_folder_that_a_service_reads_does_not_keep_it_from_its_own_data(labels: dict[str, str]) -> None:
    state = after(shop(scale=1, launch=launch(data_volumes=(*DB.data_volumes, f"{PG.data_volumes[0]}:ro"))), DOWN)
    state = after(with_service(state, "writer", scale=1, launch=replace(PG, labels=labels, requested_host_id=3)))
    assert hosts_of(after(state if labels else after(state, visitor(PG, 1)), UP), 1) == [1]


def test_readers_of_a_folder_that_a_global_service_writes_everywhere_are_spread() -> None:
    state, reader = after(shop(launch=replace(PG, labels=GLOBAL))), launch(data_volumes=(f"{PG.data_volumes[0]}:ro",))
    assert hosts_of(after(with_service(state, "reader", scale=3, launch=reader)), 2) == [1, 2, 3]


@pytest.mark.parametrize("config", [DB, PG])
@pytest.mark.parametrize("mode", [{}, GLOBAL])
@pytest.mark.parametrize("change", [UP, DOWN, c.RemoveService(id=1)])
def test_neither_a_rule_nor_a_pin_takes_a_bound_volume_to_a_stray_copy(
    config: LaunchConfig, mode: dict[str, str], change: c.SingleCommand
) -> None:
    state = after(with_stray_copies(shop(scale=1, launch=config), config), change, label(2))
    for labels, expected in ((mode | {HOST_LABEL: "db=yes"}, []), (pinned_to("h2", mode), [2] if mode else [])):
        assert hosts_of(after(state, replace(AGAIN, name="new", launch=replace(config, labels=labels))), 3) == expected


def bound_names(state: State) -> list[str]:
    return sorted(row.name for row in state.volumes.values() if row.state == "bound" and not row.is_disposable)


def test_volume_stays_bound_if_its_host_is_down_and_may_have_started_the_container() -> None:
    state = shop(scale=1, launch=DB)
    while not live(state):
        state = planned(state)
    state = without_h1(done(without_h1(state), REPLACE))
    assert (live(state), bound_names(state)) == ([], ["db"])


def test_upgrade_does_not_release_the_volume_that_a_rollback_has_left() -> None:
    state = after(shop(scale=1), c.UpgradeService(id=1, launch=DB), c.RollBackUpgrade(id=1))
    state = after(state, c.UpgradeService(id=1, launch=launch(command=("new",))), c.FinishUpgrade(id=1))
    assert bound_names(state) == ["db"]


def test_reader_that_drops_its_mount_does_not_release_what_another_service_has_written() -> None:
    state = with_service(after(shop(scale=1, launch=DB)), "reader", launch=launch(data_volumes=("db:/db:ro",)))
    state = after(state, c.RemoveService(id=1), c.UpgradeService(id=2, launch=launch()), c.FinishUpgrade(id=2))
    assert bound_names(state) == ["db"]


def test_first_replica_with_data_per_host_goes_to_the_folder_around_its_own() -> None:
    state = after(shop(scale=1, launch=launch(data_volumes=("/srv/shop:/shop",))))
    inner = replace(PER_HOST, data_volumes=("/srv/shop/logs:/logs",))
    assert hosts_of(after(with_service(state, "logs", launch=inner)), 2) == hosts_of(state, 1)


def test_writer_takes_that_copy_of_a_global_service_which_is_within_the_folder_of_another() -> None:
    inner = launch(data_volumes=("/srv/shop/logs:/logs",))
    state = after(shop(scale=1, launch=launch(data_volumes=("/srv/shop:/shop",))))
    state = after(with_service(state, "agent", launch=replace(inner, labels=GLOBAL)))
    assert hosts_of(after(with_service(state, "logs", launch=inner)), 3) == hosts_of(state, 1)


@pytest.mark.parametrize("again", [c.UpgradeService(id=1, launch=DB), c.BindVolume(name="db", host_id=1)])
def test_volume_that_was_released_as_empty_may_have_data_when_it_is_bound_again(again: c.SingleCommand) -> None:
    state = after(shop(scale=1, launch=DB))
    [row] = state.volumes.values()
    state = after(state, c.ReportVolumes(node=state.hosts[1].node, inodes={row.id: 0}))
    state = after(state, c.UpgradeService(id=1, launch=launch()), c.FinishUpgrade(id=1), again)
    assert (state.volumes[row.id].state, state.volumes[row.id].content) == ("bound", "unknown")
