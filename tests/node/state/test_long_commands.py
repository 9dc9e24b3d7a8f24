"""Commands that touch most rows, at the limits of what there may be: each is applied in one step of every daemon."""

import gc
import time

import pytest
from msgspec.structs import asdict, replace
from trio.testing import MockClock

from node.api.definitions.stack_files import MAX_SERVICES, MAX_VALUES
from node.commands import (
    CreatePullTask,
    CreateService,
    CreateStack,
    DeployRelease,
    Proposal,
    PurgeRows,
    RemoveEnvironment,
    RemoveHost,
    SetHostState,
    SingleCommand,
    StackService,
    UpgradeService,
)
from node.config import FEATURE_LEVEL
from node.model import Done, Environment, RefusedError, ServiceLink, State
from node.plan.leader.placement.filters import MAX_ON_HOST
from node.state.apply import apply_proposals, rehearse
from node.state.indexes import Indexes, indexes_of
from node.state.rules import configs
from node.state.rules.affinity import HOST_LABEL
from node.state.rules.bounds import MAX_HOST_SEARCHES, MAX_NON_ASCII
from node.state.tables.service_links import MAX_ENVIRONMENT_LINKS, MAX_LINKS
from tests.fakes.consensus import leading_alone
from tests.fakes.crowds import HOSTS, STEP, crowd, full_cluster, make_service
from tests.fakes.invariants import check_indexes
from tests.fakes.states import done, launch
from tests.fakes.steps import least_of_tries
from tests.node.compose.projects import read


@pytest.fixture(scope="module")
def full() -> State:
    return full_cluster()


def longest_step(state: State, command: SingleCommand) -> float:
    """Apply a command as a leader does, which tries it first; return the processor time of the longer half."""
    return least_of_tries(lambda: _longest_step(state, command), STEP)


def _longest_step(state: State, command: SingleCommand) -> float:
    indexes = Indexes()
    rehearse(state, [command], 10, indexes)  # Builds the indexes.
    gc.collect()
    gc.disable()
    try:
        began = time.thread_time()
        rehearse(state, [command], 10, indexes)
        tried = time.thread_time()
        applied = apply_proposals(state, [Proposal(id="p", at=10, command=command)], indexes)
        ended = time.thread_time()
    finally:
        gc.enable()
    assert isinstance(applied.results[0], Done)
    print(f"tried in {tried - began:.3f} s, applied in {ended - tried:.3f} s")
    return max(tried - began, ended - tried)


@pytest.mark.tier(4)
def test_host_with_the_most_containers_is_removed_in_a_short_step(full: State) -> None:
    rows = {each: replace(row, host_id=1) if each <= MAX_ON_HOST else row for each, row in full.containers.items()}
    assert longest_step(replace(full, containers=rows), RemoveHost(id=1)) < STEP


@pytest.mark.tier(4)
@pytest.mark.parametrize(
    ("count", "keys"),
    [
        (MAX_SERVICES, "ports: [1-4:1-4]"),
        (MAX_HOST_SEARCHES // HOSTS, "ports: ['127.0.0.1::80']"),
        (MAX_SERVICES, "links: [s0], depends_on: [sNEXT]"),
    ],
)
def test_largest_stack_that_the_api_reads_is_made_in_a_short_step(full: State, count: int, keys: str) -> None:
    lines = (f"s{each}: {{image: a, {keys}}}\n".replace("NEXT", str(each - 1)) for each in range(1, count))
    project = read("s0: {image: a}\n" + "".join(lines), max_values=MAX_VALUES)
    services = tuple(StackService(uuid=name, **asdict(each.config)) for name, each in project.services.items())
    links = {name: tuple((link.alias, link.target) for link in each.links) for name, each in project.services.items()}
    command = CreateStack(uuid="u", environment_id=5, name="largest", services=services, links=links)
    assert longest_step(replace(full, feature_level=FEATURE_LEVEL), command) < STEP


@pytest.mark.tier(4)
def test_longest_host_rule_is_checked_against_all_hosts_in_a_short_step() -> None:
    command = CreatePullTask(uuid="u", environment_id=5, image="nginx", labels={HOST_LABEL: "İ" * 4000 + "\ua7cc"})
    assert longest_step(crowd(), command) < STEP


@pytest.mark.tier(4)
def test_selector_is_matched_against_many_non_ascii_labels_in_a_short_step() -> None:
    config = launch(labels={"İ" * (MAX_NON_ASCII - 1) + "\ua7cc": ""})
    state = crowd(3, [make_service(number, 0, config) for number in range(1, 1001)])
    command = CreateService(uuid="u", stack_id=1, name="selecting", launch=launch(), selector_link="a=b")
    assert longest_step(replace(state, next_ids={"services": 1001}), command) < STEP


def environment_with_most(full: State) -> State:
    """Everything is in an environment that has no hosts."""
    made = Environment(id=7, uuid="e", created=1, name="own")
    rows = {each: replace(row, environment_id=7, host_id=None) for each, row in full.containers.items()}
    return replace(full, environments={**full.environments, 7: made}, containers=rows)


@pytest.mark.tier(4)
def test_change_of_too_many_rows_is_given_up_early_by_who_would_propose_it(full: State) -> None:
    state = environment_with_most(full)
    indexes = indexes_of(state)
    began = time.thread_time()
    commands: list[SingleCommand] = [RemoveEnvironment(id=7), SetHostState(id=1, state="inactive")]
    judged = rehearse(state, commands, 10, indexes)
    took = time.thread_time() - began
    assert [each.is_too_much for each in judged] == [True, False]
    check_indexes(indexes, state)
    print(f"given up after {took:.3f} s")
    assert took < 2 * STEP


async def test_person_is_told_to_make_such_a_change_in_parts(full: State, autojump_clock: MockClock) -> None:
    async with leading_alone() as consensus:
        consensus._machine.install(consensus.applied_index, environment_with_most(full))
        with pytest.raises(RefusedError, match="do it in parts"):
            await consensus.submit(RemoveEnvironment(id=7))


@pytest.mark.tier(4)
def test_service_is_purged_in_a_short_step_where_there_are_the_most_links(full: State) -> None:
    """There are ten such environments, and the service is of one."""
    links = tuple(ServiceLink(id=number, service_id=2, name=f"a{number}", created=1) for number in range(MAX_LINKS))
    per_environment = MAX_ENVIRONMENT_LINKS // MAX_LINKS
    services = {
        each: replace(row, links=links, environment_id=5 + each // per_environment)
        for each, row in full.services.items()
    }
    services[1] = replace(services[1], state="removed", removed=1)
    containers = {each: row for each, row in full.containers.items() if row.service_id != 1}
    state = replace(full, services=services, containers=containers)
    assert longest_step(state, PurgeRows(rows=(("services", 1),))) < STEP


@pytest.mark.tier(4)
def test_largest_stack_is_released_and_upgraded_in_short_steps(full: State) -> None:
    made = (StackService(uuid=f"u{each}", name=f"s{each}", launch=launch()) for each in range(configs.MAX_SERVICES))
    stack = CreateStack(uuid="u", environment_id=5, name="largest", services=tuple(made))
    first = DeployRelease(id=0, key="first", upgrade=stack)
    state = replace(full, feature_level=FEATURE_LEVEL, next_ids={"services": len(full.services) + 1, "stacks": 10_000})
    assert longest_step(state, first) < 5 * STEP
    state = done(state, first)
    rows = [row for row in state.services.values() if row.stack_id == max(state.stacks)]
    changes = tuple(UpgradeService(id=row.id, launch=launch(user="x")) for row in rows)
    assert longest_step(state, DeployRelease(id=max(state.stacks), key="second", changes=changes)) < 5 * STEP
