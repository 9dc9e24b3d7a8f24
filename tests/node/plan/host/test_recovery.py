"""When a cluster may be recovered, from whose log, and what is lost."""

from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from node.commands import ReportOrchestrator, UpdateEnvironment
from node.model import (
    DEFAULT_ENVIRONMENT_ID,
    BackupRepository,
    EnvironmentKey,
    OrchestratorStatus,
    SealedSecret,
    Secret,
    State,
)
from node.plan.host.recovery import LogReport, describe_recovery, host_names, pick_founder, why_no_recovery
from node.state.recovery import MAX_GIVEN_UP, recovered_state
from protocol.ids import Index, NodeId
from tests.fakes.states import done, grown, node_id

H1, H2, H3, H4 = map(node_id, (1, 2, 3, 4))
NAMES = host_names(grown(4))


def report(**changes: Any) -> LogReport:
    usual = LogReport(generation=0, highest_index=9, term=2, last_term=2, last_index=9, voters=(H1, H2, H3))
    return replace(usual, **changes)


@pytest.mark.parametrize("better", [{"last_index": 10}, {"last_term": 3, "last_index": 8}, {"generation": 5}])
def test_most_complete_log_counts_even_without_a_vote(better: dict[str, int]) -> None:
    assert pick_founder({H3: report(), H4: report()}) == H3
    assert pick_founder({H3: report(), H4: report(**better)}) == H4


@pytest.mark.parametrize(
    ("other", "said", "why"),
    [
        (H4, report(leader=H1), "h4 hears the leader h1"),
        (H2, report(), "a majority of the voters is alive"),
        (H4, report(is_founding=True), "under way on h4"),
        (H4, report(alive=(H2,)), "h2 does not answer, but gossip"),
        (H4, report(is_fit=False, last_index=10), "h4 has the most complete log, but cannot take part"),
    ],
)
def test_recovery_is_refused(other: NodeId, said: LogReport, why: str) -> None:
    assert why in str(why_no_recovery({H3: report(), other: said}, H3, NAMES))


def test_majority_that_cannot_elect_anyone_is_none() -> None:
    assert why_no_recovery({H2: report(is_fit=False), H3: report()}, H3, NAMES) is None
    # Only the learner has the entry that would let h3 go on alone.
    survey = {H3: report(voters=(H1, H3)), H4: report(voters=(H3,), last_index=10)}
    assert why_no_recovery(survey, H3, NAMES) is None


def with_secret(*holders: int) -> State:
    state = grown(4)
    where: dict[str, Any] = {"created": 0, "environment_id": DEFAULT_ENVIRONMENT_ID}
    hosts = {id_: replace(host, seal_key=bytes([id_]) * 32) for id_, host in state.hosts.items()}
    copies = {hosts[each].seal_name: b"copy" for each in holders}
    key = EnvironmentKey(id=1, uuid="k", public=b"", copies=copies, **where)
    secret = Secret(id=1, uuid="s", name="password", secret=SealedSecret(1, b"box"), **where)
    sealed = {node_id(each): b"copy" for each in holders}
    return replace(state, hosts=hosts, environment_keys={1: key}, secrets={1: secret}, sealed_ca_keys=sealed)


@pytest.mark.parametrize(("holders", "is_lost"), [((1, 2), True), ((1, 4), False)])
def test_plan_names_the_keys_that_only_the_lost_voters_had(holders: tuple[int, ...], is_lost: bool) -> None:
    before = with_secret(*holders)
    after = recovered_state(before, H3, Index(99), (H1, H2), 1, Random(1))
    plan = describe_recovery(before, after, {H3: report()}, H3, 0)
    assert plan.lost_secrets == (("secret password of Default",) if is_lost else ())
    assert (plan.is_ca_key_lost, plan.give_up, plan.absent) == (is_lost, {H1: "h1", H2: "h2"}, ("h4",))


@pytest.mark.parametrize(("managers", "kept"), [((1, 2, 3), set()), ((1, 2), {"h1", "h2"})])
def test_lost_managers_stay_only_if_none_survives_and_the_plan_names_those_that_stay(
    managers: tuple[int, ...], kept: set[str]
) -> None:
    before = done(grown(3), UpdateEnvironment(id=DEFAULT_ENVIRONMENT_ID, orchestration="swarm"))
    for number in managers:
        status = OrchestratorStatus(phase="ready", is_control=True, serves_api=True)
        before = done(before, ReportOrchestrator(node=node_id(number), status=status))
    after = recovered_state(before, H3, Index(99), (H1, H2), 1, Random(1))
    assert {host.name for host in after.hosts.values() if host.is_placeholder} == kept
    plan = describe_recovery(before, after, {H3: report()}, H3, 0)
    assert plan.stranded_data == dict.fromkeys(kept, "all objects of Swarm")


def test_state_remembers_only_the_latest_hosts_that_were_given_up() -> None:
    state = grown(1)
    for number in range(2, MAX_GIVEN_UP + 4):
        state = recovered_state(state, H1, Index(number), (node_id(number),), 1, Random(1))
    assert state.cluster.recovery is not None
    assert list(state.cluster.recovery.given_up) == [node_id(number) for number in range(4, MAX_GIVEN_UP + 4)]


def test_plan_names_the_lost_password_without_which_no_backup_can_be_read() -> None:
    where: dict[str, Any] = {"created": 0, "environment_id": DEFAULT_ENVIRONMENT_ID}
    repository = BackupRepository(id=1, uuid="r", location="/backups", secret=SealedSecret(1, b"box"), **where)
    before = replace(with_secret(1, 2), secrets={}, backup_repositories={1: repository})
    after = recovered_state(before, H3, Index(99), (H1, H2), 1, Random(1))
    plan = describe_recovery(before, after, {H3: report()}, H3, 0)
    assert plan.lost_secrets == ("the password of the backup repository of Default",)
