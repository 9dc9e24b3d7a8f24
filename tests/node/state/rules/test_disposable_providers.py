"""A provider's `corral.move=always` gives up no other container's data, in services from feature level 4 too."""

from random import Random

import pytest
from msgspec.structs import replace

from node import commands as c
from node.capabilities.monitoring.plan.problems.services import notices_of_suspended_labels
from node.model import Refused, Sidekick, State
from node.plan.leader.features import explain_needed_level
from node.state import apply
from node.state.resources.volumes import data_on_host
from node.state.tables.volume_moves import SUSPENSION_BATCH
from tests.fakes.states import carried_out, done, grown, launch, with_service, with_stack
from tests.node.plan.leader.services.test_lifecycle import NOW, live, planned
from tests.node.plan.leader.services.test_recovery import settled
from tests.node.plan.leader.test_features import heard, level_commands

WRITER = launch(data_volumes_from_launch_configs=("files",))
CONSENTING = replace(WRITER, labels={"corral.volumes_from": "disposable"})
UPGRADED = heard(5, 5, 5)
RAISE = c.RaiseFeatureLevel(level=5, hosts=(1, 2, 3))


def provider(label: str | None, mounts: tuple[str, ...] = ("data:/data",)) -> tuple[Sidekick]:
    labels = {"corral.move": label} if label else {}
    return (Sidekick(name="files", launch=launch(data_volumes=mounts, labels=labels)),)


def older_service(scale: int = 1) -> State:
    state = with_stack(grown(feature_level=4))
    return settled(with_service(state, launch=WRITER, sidekicks=provider("always"), scale=scale))


def labels_of_providers(state: State) -> set[str | None]:
    return {row.launch.labels.get("corral.move") for row in live(state) if row.sidekick}


@pytest.mark.parametrize("scale", [1, SUSPENSION_BATCH, SUSPENSION_BATCH + 1])
def test_label_is_suspended_from_level_5_without_new_containers(scale: int) -> None:
    before = older_service(scale)
    after = settled(done(before, RAISE))
    assert (labels_of_providers(before), labels_of_providers(after)) == ({"always"}, {"suspended"})
    assert after.containers.keys() == before.containers.keys()
    assert [each.name for each in data_on_host(after, live(after)[0].host_id or 0)] == ["data"]
    assert [each.subject.name for each in notices_of_suspended_labels(after) if each] == ["shop/web"]


def test_service_has_a_notice_until_the_level_protects_it() -> None:
    [notice] = filter(None, notices_of_suspended_labels(older_service()))
    assert ("shop/web can lose" in notice.what, "node upgrade --finish" in notice.advice) == (True, True)


def test_drain_right_after_the_level_has_risen_moves_nothing() -> None:
    before = done(older_service(), RAISE)
    after = settled(done(before, c.DrainHost(id=live(before)[0].host_id or 0)))
    assert after.containers.keys() == before.containers.keys()


@pytest.mark.parametrize("label", ["always", None])
@pytest.mark.parametrize("end", [c.FinishUpgrade(id=1), c.RollBackUpgrade(id=1)])
def test_level_waits_for_an_upgrade(label: str | None, end: c.SingleCommand) -> None:
    upgrade = c.UpgradeService(id=1, launch=replace(WRITER, command=("new",)), sidekicks=provider(label))
    state = settled(done(older_service(), upgrade))
    assert not level_commands(state, UPGRADED)
    assert "node service finish shop/web" in explain_needed_level(state, UPGRADED, 5)
    assert any(notices_of_suspended_labels(state))
    assert level_commands(settled(done(state, end)), UPGRADED) == (RAISE,)


def test_level_waits_for_a_move() -> None:
    state = older_service()
    state = planned(done(state, c.DrainHost(id=live(state)[0].host_id or 0)), Random(9))
    assert not level_commands(state, UPGRADED)
    assert level_commands(settled(state), UPGRADED) == (RAISE,)


def test_advice_ends_the_move_of_a_stopped_service() -> None:
    state = older_service()
    home = live(state)[0].host_id or 0
    state = settled(done(planned(done(state, c.DrainHost(id=home)), Random(9)), c.DeactivateService(id=1)))
    new = int(explain_needed_level(state, UPGRADED, 5).partition("container rm 1i")[2].rstrip("`"))
    state = settled(done(state, c.SetContainerDesired(id=new, desired="removed", why="")))
    assert ({row.host_id for row in live(state)}, level_commands(state, UPGRADED)) == ({home}, (RAISE,))


@pytest.mark.parametrize("mounts", [("data:/data",), ("/srv/data:/data",), ()])
def test_container_does_not_return_to_a_copy_from_before_the_label(mounts: tuple[str, ...]) -> None:
    def write(state: State) -> State:
        row = next(each for each in live(state) if each.sidekick)
        row = replace(row, anonymous_volumes={} if mounts else {"/data": f"volume{row.id}"})
        return replace(state, containers={**state.containers, row.id: row})

    state = with_service(with_stack(grown(feature_level=4)), launch=WRITER, sidekicks=provider(None, mounts), scale=1)
    state = write(settled(state))
    first = live(state)[0].host_id or 0
    label = c.UpgradeService(id=1, launch=WRITER, sidekicks=provider("always", mounts))
    for command in (
        label,
        c.FinishUpgrade(id=1),
        c.DrainHost(id=first),
        c.SetHostState(id=first, state="active"),
    ):
        state = settled(done(state, command))
    for name in (each.partition(":")[0] for each in mounts):
        assert not level_commands(state, UPGRADED)
        assert f"node volume rm h{first}:{name}" in explain_needed_level(state, UPGRADED, 5)
        back = done(state, c.UpgradeService(id=1, launch=WRITER, sidekicks=provider(None, mounts)))
        back = settled(done(settled(back), c.FinishUpgrade(id=1)))
        assert ({row.host_id for row in live(back)}, level_commands(back, UPGRADED)) == ({first}, (RAISE,))
        state = done(state, c.ForgetVolume(host_id=first, name=name))
    before = write(settled(done(state, *level_commands(state, UPGRADED))))
    state = done(before, c.SetContainerDesired(id=live(before)[0].id, desired="removed", why=""))
    after = settled(carried_out(state, at=NOW))
    old, new = ([(row.host_id, row.anonymous_volumes) for row in live(each)] for each in (before, after))
    assert new == old
    assert new[0][0] != first


@pytest.mark.parametrize("owner", [0, 1, 99])
@pytest.mark.parametrize("scale", [0, 1])
def test_level_waits_for_any_unused_copy_but_never_advises_deleting_the_only_one(owner: int, scale: int) -> None:
    state = older_service(scale)
    state = replace(state, hosts={**state.hosts, 3: replace(state.hosts[3], volumes=(("data", owner),))})
    assert not level_commands(state, UPGRADED)
    assert ("volume rm" in explain_needed_level(state, UPGRADED, 5)) == bool(scale)
    consented = settled(done(state, c.UpgradeService(id=1, launch=CONSENTING)))
    assert level_commands(settled(done(consented, c.FinishUpgrade(id=1))), UPGRADED) == (RAISE,)


def test_level_does_not_wait_for_other_services() -> None:
    state = settled(with_service(older_service(), "other"))
    state = done(state, c.UpgradeService(id=2, launch=launch(command=("new",))))
    assert level_commands(state, UPGRADED) == (RAISE,)


def test_upgrade_that_overtakes_the_suspension_does_not_roll_back_to_the_label() -> None:
    state = settled(done(done(older_service(), RAISE), c.UpgradeService(id=1, launch=WRITER, sidekicks=provider(None))))
    state = done(state, c.RollBackUpgrade(id=1))
    assert (state.services[1].sidekicks, state.services[1].launch_number) == (provider("suspended"), 1)
    assert labels_of_providers(settled(state)) == {"suspended"}


def test_volume_of_a_container_that_was_replaced_earlier_is_not_recorded() -> None:
    state = older_service()
    old = live(state)[0]
    state = done(state, c.SetContainerDesired(id=old.id, desired="removed", why=""))
    assert not settled(done(state, RAISE)).hosts[old.host_id or 0].volumes


@pytest.mark.parametrize(
    ("upgrade", "refusal"),
    [
        (c.UpgradeService(id=1, launch=WRITER), "of web/files is suspended"),
        (c.UpgradeService(id=1, launch=CONSENTING), "of web/files is suspended"),
        (c.UpgradeService(id=1, launch=WRITER, sidekicks=provider("always")), "web has `volumes_from` files"),
        (c.UpgradeService(id=1, launch=WRITER, sidekicks=provider(None)), None),
        (c.UpgradeService(id=1, launch=CONSENTING, sidekicks=provider("always")), None),
    ],
)
@pytest.mark.parametrize("scale", [1, 3])
def test_next_upgrade_must_decide(upgrade: c.UpgradeService, refusal: str | None, scale: int) -> None:
    applied = apply(settled(done(older_service(scale), RAISE)), upgrade, at=NOW)
    if refusal is None:
        assert not any(notices_of_suspended_labels(settled(applied.state))), applied.result
    else:
        assert isinstance(applied.result, Refused)
        assert refusal in applied.result.message


@pytest.mark.parametrize(("own", "moves"), [((), True), (("own:/own",), False)])
def test_consenting_container_gives_up_only_what_it_inherits(own: tuple[str, ...], moves: bool) -> None:
    writer = replace(CONSENTING, data_volumes=own)
    state = settled(with_service(with_stack(grown()), launch=writer, sidekicks=provider("always"), scale=1))
    home = live(state)[0].host_id or 0
    assert any(row.host_id != home for row in live(settled(done(state, c.DrainHost(id=home))))) == moves
