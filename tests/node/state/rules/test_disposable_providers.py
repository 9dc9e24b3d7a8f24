"""A provider's `corral.move=always` gives up no other container's data."""

import pytest
from msgspec.structs import replace

from node import commands as c
from node.capabilities.monitoring.plan.problems.migrated import problems_of_migrated_rows
from node.model import Refused, Sidekick, State
from node.state import apply
from tests.fakes.states import done, grown, launch, with_service, with_stack
from tests.node.plan.leader.services.test_lifecycle import NOW, live
from tests.node.plan.leader.services.test_recovery import settled

WRITER = launch(data_volumes_from_launch_configs=("files",))
CONSENTING = replace(WRITER, labels={"corral.volumes_from": "disposable"})


def provider(label: str | None, mounts: tuple[str, ...] = ("data:/data",)) -> tuple[Sidekick]:
    labels = {"corral.move": label} if label else {}
    return (Sidekick(name="files", launch=launch(data_volumes=mounts, labels=labels)),)


def suspended_service(scale: int = 1) -> State:
    """A service whose label a migration has suspended."""
    state = with_service(with_stack(grown()), launch=WRITER, sidekicks=provider(None), scale=scale)
    return settled(replace(state, services={1: replace(state.services[1], sidekicks=provider("suspended"))}))


def test_suspended_label_has_a_notice_and_gives_up_no_data() -> None:
    before = suspended_service()
    assert [each.subject.name for each in problems_of_migrated_rows(before) if each] == ["shop/web"]
    after = settled(done(before, c.DrainHost(id=live(before)[0].host_id or 0)))
    assert after.containers.keys() == before.containers.keys()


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
    applied = apply(suspended_service(scale), upgrade, at=NOW)
    if refusal is None:
        assert not any(problems_of_migrated_rows(settled(applied.state))), applied.result
    else:
        assert isinstance(applied.result, Refused)
        assert refusal in applied.result.message


@pytest.mark.parametrize(("own", "moves"), [((), True), (("own:/own",), False)])
def test_consenting_container_gives_up_only_what_it_inherits(own: tuple[str, ...], moves: bool) -> None:
    writer = replace(CONSENTING, data_volumes=own)
    state = settled(with_service(with_stack(grown()), launch=writer, sidekicks=provider("always"), scale=1))
    home = live(state)[0].host_id or 0
    assert any(row.host_id != home for row in live(settled(done(state, c.DrainHost(id=home))))) == moves
