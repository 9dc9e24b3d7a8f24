"""The launch configs that a service had: numbers, order and limits."""

from hypothesis import given, strategies as st
from msgspec.structs import replace

from node.commands import FinishUpgrade, RollBackUpgrade, SetServiceState, UpgradeService
from node.model import LaunchConfig, Service, Sidekick, State
from node.state.launch_history import MAX_BYTES, MAX_VERSIONS, versions_of, with_launch
from tests.fakes.states import done, grown, launch, with_service, with_stack


def tagged(tag: object) -> LaunchConfig:
    return launch(image_uuid=f"docker:nginx:{tag}")


def known(row: Service) -> list[tuple[int, str, int | None]]:
    return [(each.number, each.launch.image.removeprefix("nginx:"), each.until) for each in versions_of(row)]


def upgraded(state: State, tag: object, at: int) -> State:
    state = done(state, UpgradeService(id=1, launch=tagged(tag)), at=at)
    return done(state, SetServiceState(id=1, state="upgraded"))


def test_each_launch_config_has_a_number_for_as_long_as_it_is_known() -> None:
    state = with_service(with_stack(grown(1)))
    state = done(state, SetServiceState(id=1, state="active"))
    state = upgraded(state, "a", 10)
    assert known(state.services[1]) == [(1, "1.8-alpine", 10), (2, "a", None)]
    state = done(state, RollBackUpgrade(id=1), at=20)
    assert known(state.services[1]) == [(1, "1.8-alpine", None), (2, "a", 20)]
    state = done(state, SetServiceState(id=1, state="active"))
    state = upgraded(state, "b", 30)
    assert known(state.services[1]) == [(1, "1.8-alpine", 30), (2, "a", 20), (3, "b", None)]
    state = done(done(state, FinishUpgrade(id=1)), SetServiceState(id=1, state="active"))
    state = upgraded(state, "a", 40)
    assert known(state.services[1]) == [(1, "1.8-alpine", 30), (2, "a", None), (3, "b", 40)]


def test_version_that_has_run_is_still_known_for_that_when_it_comes_back() -> None:
    row = replace(with_service(with_stack(grown(1))).services[1], never_ran=False)
    first = row.launch
    for config in (tagged("typo"), first, tagged("typo"), first):
        row = with_launch(row, config, (), {}, 10, is_new=True)
        assert [each.never_ran for each in versions_of(row)] == [False, True]


@given(st.lists(st.tuples(st.integers(0, 20), st.sampled_from([10, 10, 3000, 12_000, 40_000])), max_size=40))
def test_history_has_the_last_ones_within_its_limits(steps: list[tuple[int, int]]) -> None:
    row = with_service(with_stack(grown(1))).services[1]
    ran = [(row.launch, row.sidekicks)]
    for at, (tag, size) in enumerate(steps):
        sidekicks = (Sidekick(name="logs", launch=launch(environment={"A": "x" * size})),)
        ran.append((tagged(tag), sidekicks))
        row = with_launch(row, *ran[-1], {}, at)
        assert (row.launch, row.sidekicks) == ran[-1]
        before = [(each.launch, each.sidekicks) for each in reversed(row.launch_history)]
        assert before == _last(ran, len(before))
        assert len(before) <= MAX_VERSIONS
        assert sum(len(repr(each)) for each in before) <= 2 * MAX_BYTES
        numbers = [each.number for each in versions_of(row)]
        assert len(set(numbers)) == len(numbers)


def _last(ran: list[tuple[LaunchConfig, tuple[Sidekick, ...]]], count: int) -> list[object]:
    """Return the last different ones before the present one, newest first."""
    found: list[object] = []
    for each in reversed(ran):
        if each != ran[-1] and each not in found:
            found.append(each)
    return found[:count]
