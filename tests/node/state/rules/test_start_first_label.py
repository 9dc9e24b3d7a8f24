"""A writer overlaps with its successor only if it has the label for that itself, whatever its sidekicks say or do."""

from itertools import product
from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.model import Sidekick, State
from node.plan.leader.placement.staying import AwaitedJobs, why_unit_stays
from node.state.resources.volumes import START_FIRST_LABEL
from tests.fakes.states import done, launch, with_service
from tests.node.plan.host.test_agent import planned
from tests.node.plan.leader.services.test_recovery import settled
from tests.node.state.rules.test_kept_data import refusal
from tests.node.state.rules.test_single_writer import DATA, NFS, database


def unit(*is_labelled: bool, name: str = "side") -> dict[str, Any]:
    labels = ({START_FIRST_LABEL: "always"} if each else {} for each in is_labelled)
    primary, sidekick = (launch(data_volumes=DATA, volume_options=NFS, labels=each) for each in labels)
    return {"launch": primary, "sidekicks": (Sidekick(name=name, launch=sidekick),)}


def is_moved_by_drain(state: State, *statuses: Any) -> bool:
    pairs = zip(state.containers.values(), statuses, strict=True)
    rows = [replace(row, seen=replace(row.seen, status=status)) for row, status in pairs]
    return why_unit_stays(AwaitedJobs(state), state.services[1], rows) is None


@pytest.mark.parametrize("is_labelled", list(product((False, True), repeat=2)))
def test_each_container_needs_the_label(is_labelled: tuple[bool, bool]) -> None:
    state = settled(database(**unit(*is_labelled)))
    upgrade = done(state, c.UpgradeService(id=1, start_first=True, **unit(*is_labelled))).services[1].upgrade
    assert upgrade is not None
    assert upgrade.start_first == all(is_labelled)
    assert is_moved_by_drain(state, "running", "running") == all(is_labelled)
    state = settled(with_service(state, "next", scale=0, **unit(*is_labelled, name="other")))
    is_replaced = not refusal(state, c.UpgradeToService(id=1, to_id=2, final_scale=1))
    assert is_replaced == all(is_labelled)


def test_failed_sidekick_does_not_let_a_drain_start_a_second_server() -> None:
    state = settled(database(**unit(False, False)))
    for status in ("running", "exited", "created"):
        assert not is_moved_by_drain(state, status, "error")
    assert is_moved_by_drain(state, "error", "error")


def test_server_that_cannot_start_is_moved_with_the_sidekick_that_waits_for_it() -> None:
    sidekicks = (Sidekick(name="side", launch=launch(data_volumes_from_launch_configs=("db",))),)
    fields = unit(False, False)
    fields["sidekicks"] = sidekicks
    state = planned(database(**fields))
    assert is_moved_by_drain(state, "error", "created")
    assert not is_moved_by_drain(settled(state), "error", "running")
