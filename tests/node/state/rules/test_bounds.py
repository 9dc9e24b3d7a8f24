"""No row grows beyond its bounds; those from before the bounds go on working."""

from typing import Any

import msgspec
import pytest

from node.commands import (
    AdvanceRelease,
    CreateContainer,
    CreateService,
    CreateStack,
    DeactivateService,
    DeployRelease,
    RemoveService,
    ReportVolumeTask,
    RollBackUpgrade,
    SingleCommand,
    UpdateHost,
    UpdateService,
    UpgradeService,
)
from node.model import Refused, RefusedError, Sidekick, State
from node.state.apply import apply
from node.state.rescued_pins import repinned_launch
from node.state.rules.affinity import HOST_LABEL, ON_HOST, RULE_PREFIX
from node.state.rules.bounds import MAX_LABELS, MAX_NON_ASCII, MAX_RULES, MAX_VALUES, WRITTEN_BY_CLUSTER, check_bounds
from tests.fakes.crowds import make_host, make_service
from tests.fakes.service_world import ServiceWorld
from tests.fakes.states import done, grown, launch, node_id, with_service, with_stack


def many(count: int) -> dict[str, str]:
    return {f"key{number}": "x" for number in range(count)}


def service(**fields: Any) -> CreateService:
    return CreateService(**{"uuid": "u", "stack_id": 1, "name": "big", "launch": launch(), **fields})


def with_sidekicks(**fields: object) -> CreateService:
    sidekicks = tuple(Sidekick(name=f"s{number}", launch=launch(**fields)) for number in range(10))
    return service(launch=launch(**fields), sidekicks=sidekicks)


def container(**fields: object) -> CreateContainer:
    return CreateContainer(uuid="u", environment_id=5, name="big", launch=launch(**fields))


TOO_LARGE: dict[str, tuple[SingleCommand, str]] = {
    "nested metadata": (service(metadata={"a": [[0] * 64] * 64}), "4161 entries in all its lists and maps"),
    "two fields": (service(metadata=many(2049), launch=launch(environment=many(2048))), "4097 entries"),
    "sidekicks": (with_sidekicks(command=("a",) * 400), "4410 entries in all its lists and maps, sidekicks included"),
    "a change": (UpdateService(id=1, metadata=many(MAX_VALUES + 1)), "web would have 4097 entries"),
    "variables": (CreateStack(uuid="u", environment_id=5, name="big", variables=many(5000)), "5000 entries"),
    "labels": (container(labels=many(MAX_LABELS + 1)), "513 labels, and may have 512"),
    "labels of sidekicks": (with_sidekicks(labels=many(50)), "550 labels"),
    "labels of a host": (UpdateHost(id=1, labels=many(MAX_LABELS + 1)), "h1 would have 513 labels"),
    "volumes": (with_sidekicks(data_volumes=tuple(f"/{number}" for number in range(12))), "132 volumes"),
    "a rule": (container(labels={f"{RULE_PREFIX}container": "a" * MAX_RULES}), "characters of scheduler rules"),
    "rules of sidekicks": (with_sidekicks(labels={f"{RULE_PREFIX}container": "a" * 400}), "scheduler rules"),
    "volumes_from": (
        service(
            launch=launch(data_volumes_from_launch_configs=("data",) * 65),
            sidekicks=(Sidekick(name="data", launch=launch()),),
        ),
        "65 entries in volumes_from",
    ),
    "non-ASCII value": (container(labels={"a": "a" * MAX_NON_ASCII + "é"}), "4098 characters in labels that are not"),
    "non-ASCII names": (with_sidekicks(labels={"Σ" * 1000: "", "Ж" * 1000: ""}), "22000 characters in labels"),
}


@pytest.mark.parametrize("what", TOO_LARGE)
def test_row_beyond_a_bound_is_refused(what: str) -> None:
    command, why = TOO_LARGE[what]
    state = with_service(with_stack(grown(1)))
    applied = apply(state, command, at=1)
    assert isinstance(applied.result, Refused)
    assert (applied.result.code, applied.state) == ("MaxLimitExceeded", state)
    assert why in applied.result.message


def test_long_label_is_accepted_in_ascii() -> None:
    state, text = with_stack(grown(1)), "e" * 2 * MAX_NON_ASCII
    assert done(state, service(launch=launch(labels={"note": text}))).services[1].launch.labels == {"note": text}


def test_row_at_its_bounds_runs_and_is_upgraded() -> None:
    config = launch(labels=many(MAX_LABELS), environment=many(MAX_VALUES - MAX_LABELS))
    world = settled(done(with_stack(grown(2)), service(launch=config, scale=2, start_on_create=True)))
    new = msgspec.structs.replace(config, image_uuid="docker:nginx:2")
    assert settled(done(world, UpgradeService(id=1, launch=new))).services[1].state == "upgraded"


def settled(state: State) -> State:
    world = ServiceWorld(state)
    for _ in range(40):
        world.step()
    return world.state


@pytest.fixture(scope="module")
def old() -> State:
    """A cluster with a migrated service that is beyond the bounds."""
    state = done(with_stack(grown(2)), service(start_on_create=True))
    large = msgspec.structs.replace(state.services[1], launch=launch(labels=many(5000)))
    return settled(msgspec.structs.replace(state, services={1: large}))


def test_large_row_from_before_is_scaled_stopped_and_removed(old: State) -> None:
    state = settled(done(old, UpdateService(id=1, scale=2, description="large")))
    assert [row.seen.status for row in state.containers.values()] == ["running", "running"]
    state = settled(done(state, DeactivateService(id=1)))
    assert state.services[1].state == "inactive"
    assert settled(done(state, RemoveService(id=1))).services[1].state == "removed"


@pytest.mark.parametrize("labels", [0, 5000])
def test_large_row_from_before_is_upgraded_and_rolled_back(old: State, labels: int) -> None:
    state = settled(done(old, UpgradeService(id=1, launch=launch(image_uuid="docker:nginx:2", labels=many(labels)))))
    back = settled(done(state, RollBackUpgrade(id=1))).services[1]
    assert (back.state, back.launch) == ("active", old.services[1].launch)


def test_failed_release_is_rolled_back_to_a_large_row_from_before(old: State) -> None:
    large = old.services[1].launch
    release = DeployRelease(id=1, key="key", changes=(UpgradeService(id=1, launch=launch()),))
    state = done(old, release)
    number, changes = state.stacks[1].releases[-1].number, (UpgradeService(id=1, launch=large),)
    state = done(state, AdvanceRelease(id=1, number=number, state="rolling-back", changes=changes))
    assert state.services[1].launch == large


def test_large_row_from_before_does_not_grow(old: State) -> None:
    assert isinstance(apply(old, UpdateService(id=1, metadata={"a": 1}), at=1).result, Refused)


def test_fields_that_do_not_count_exist() -> None:
    assert all(names <= set(kind.__struct_fields__) for kind, names in WRITTEN_BY_CLUSTER.items())


def test_rescue_may_lengthen_the_host_rule_of_a_row_at_its_bound() -> None:
    before = make_service(1, 1, launch(labels={"note": "é" * MAX_NON_ASCII, HOST_LABEL: f"ort=zürich,{ON_HOST}h1"}))
    after = msgspec.structs.replace(before, launch=repinned_launch(before.launch, make_host(1), make_host(10)))
    with pytest.raises(RefusedError, match="not pure ASCII"):
        check_bounds(UpdateService(id=1), [(before, after)])
    check_bounds(ReportVolumeTask(node=node_id(10), id=1, state="done"), [(before, after)])
