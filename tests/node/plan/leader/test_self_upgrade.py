"""The upgrade of Corral itself, in the state and the leader's plan; the scene `self-upgrade` plays it with faults."""

from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.config import FEATURE_LEVEL
from node.model import ClusterUpgrade, CorralRelease, Refused, ReleaseArchive, State
from node.plan.authorization import authorize_command
from node.plan.barrier import are_changes_paused, may_propose
from node.plan.leader.self_upgrade import CATCH_UP_TIMEOUT_MS, STEP_TIMEOUT_MS, Step, plan_cluster_upgrade
from node.replica_ports import MemberView
from node.state.apply import apply
from node.state.codec import decode_state, encode_state, state_digest
from tests.fakes.states import admit, done, group_of, grown, node_id

ARCHIVE = ReleaseArchive(digest="ab" * 32, size=10)
RELEASE = CorralRelease(version="9.0", feature_level=FEATURE_LEVEL, archives=(ARCHIVE,))
START = c.UpgradeCluster(release=RELEASE, source=node_id(1))
NOW = 1000
Hosts = tuple[int, ...]


def upgrade_of(state: State) -> ClusterUpgrade:
    assert state.cluster.upgrade is not None
    return state.cluster.upgrade


def reported(state: State, status: Any, *hosts: int, running: str = "1.0-old", message: str = "") -> State:
    for each in hosts:
        number = upgrade_of(state).number
        report = c.ReportHostUpgrade(node=node_id(each), number=number, status=status, running=running, message=message)
        state = done(state, report)
    return state


def plan(state: State, *, unwell: Hosts = (), troubled: Hosts = (), now: int = NOW) -> tuple[Step, ...]:
    """As h1 plans it, which votes with h2 and h3 if they are there."""
    voters = [node_id(each) for each in ((1, 2, 3) if len(state.hosts) > 2 else (1,))]
    well = {node_id(each) for each in state.hosts if each not in unwell}
    known: dict[str, Any] = {"name": "", "address": "", "peer_port": 0, "api_port": 0, "status": "alive", "version": ""}
    members = {node_id(each): MemberView(node=node_id(each), problem="names", **known) for each in troubled}
    return plan_cluster_upgrade(state, group_of(node_id(1), voters), members, well, now)


def played(state: State, *, unwell: Hosts = (), troubled: Hosts = ()) -> tuple[State, list[int]]:
    """Return the state when nothing is left to do, and the order of the restarts."""
    order = []
    while steps := plan(state, unwell=unwell, troubled=troubled):
        state = done(state, steps[0])
        if isinstance(steps[0], c.GiveUpgradeTurn):
            assert plan(state) == ()
            order.append(steps[0].host_id)
            state = reported(state, "done", steps[0].host_id, running="9.0-new")
    return state, order


def ready(hosts: int) -> State:
    return reported(done(grown(hosts), START), "ready", *range(1, hosts + 1))


def refusal(state: State, command: c.SingleCommand) -> str:
    result = apply(state, command, at=NOW).result
    assert isinstance(result, Refused)
    return result.message


@pytest.mark.parametrize(("hosts", "order"), [(1, [1]), (2, [2, 1]), (5, [4, 5, 2, 3, 1])])
def test_learners_restart_first_and_the_leader_last(hosts: int, order: list[int]) -> None:
    state, restarted = played(ready(hosts))
    assert (restarted, upgrade_of(state).state) == (order, "upgraded")
    assert state_digest(decode_state(encode_state(state))) == state_digest(state)


def test_no_host_restarts_before_all_have_the_release_also_one_that_joins_meanwhile() -> None:
    state = done(ready(3), admit(4))
    assert plan(state) == ()
    [end] = plan(state, now=NOW + STEP_TIMEOUT_MS + 1)
    assert "h4 has not installed" in upgrade_of(done(state, end)).message


def test_hosts_that_are_down_or_upgraded_by_hand_are_left_out() -> None:
    state = done(reported(ready(5), "manual", 2), c.MarkHostDown(id=4, why="it is off"))
    state, order = played(state, unwell=(4,))
    assert (order, upgrade_of(state).state) == ([5, 3, 1], "upgraded")


def test_voter_does_not_restart_while_another_one_is_missing() -> None:
    state, order = played(done(ready(4), c.MarkHostDown(id=3, why="it is off")), unwell=(3,))
    assert order == [4]
    [end] = plan(state, unwell=(3,), now=NOW + CATCH_UP_TIMEOUT_MS + 1)
    assert upgrade_of(done(state, end)).message == "without h2 too few hosts would vote: bring h3 back first"


def test_first_failure_stops_the_upgrade() -> None:
    state = ready(3)
    state = reported(done(state, plan(state)[0]), "failed", 2, message="x" * 9000)
    assert (upgrade_of(state).state, upgrade_of(state).message, plan(state)) == ("failed", "h2: " + "x" * 500, ())
    assert "this one is failed" in refusal(state, c.FinishClusterUpgrade())


def test_host_that_does_not_come_back_stops_the_upgrade() -> None:
    state = ready(3)
    state = done(state, plan(state)[0])
    [end] = plan(state, unwell=(2,), now=NOW + STEP_TIMEOUT_MS + 1)
    assert "h2 has not come back" in upgrade_of(done(state, end)).message


@pytest.mark.parametrize("upgraded", [(4,), (4, 2, 3, 1)])
def test_host_that_fails_after_its_turn_stops_the_upgrade(upgraded: tuple[int, ...]) -> None:
    state = reported(ready(4), "done", *upgraded)
    assert plan(state, unwell=(4,)) == ()
    [end] = plan(state, unwell=(4,), now=NOW + CATCH_UP_TIMEOUT_MS + 1)
    assert "h4 is down or in trouble since" in upgrade_of(done(state, end)).message


def test_rollback_reaches_hosts_in_trouble_last_and_does_not_wait_long_for_them() -> None:
    state, _ = played(ready(4))
    state = done(state, c.RollBackClusterUpgrade())
    state, order = played(reported(state, "ready", 1, 2, 3), troubled=(4,))
    assert (order, upgrade_of(state).state) == ([2, 3, 1], "rolling-back")
    assert played(reported(state, "ready", 4), troubled=(4,))[1] == [4]
    [end] = plan(state, troubled=(4,), now=NOW + CATCH_UP_TIMEOUT_MS + 1)
    assert upgrade_of(done(state, end)).state == "rolled-back"
    assert played(ready(4), troubled=(4,))[1] == [2, 3, 1], "an upgrade leaves them out"


def test_after_the_finish_there_is_no_way_back() -> None:
    state = done(played(ready(3))[0], c.FinishClusterUpgrade())
    assert "no way back" in refusal(state, c.RollBackClusterUpgrade())


def test_in_a_change_of_format_the_other_learners_follow_the_first_together() -> None:
    start = replace(START, release=replace(RELEASE, feature_level=FEATURE_LEVEL + 1))
    state, turns = reported(done(grown(7), start), "ready", *range(1, 8)), []
    assert not are_changes_paused(state)
    while isinstance(turn := plan(state)[0], c.GiveUpgradeTurn):
        turns.append((turn.host_id, *turn.others))
        state = done(state, turn)
        for each in turns[-1]:
            assert (plan(state), are_changes_paused(state)) == ((), True)
            state = reported(state, "done", each)
    assert turns == [(4,), (5, 6, 7), (2,), (3,), (1,)]
    assert (may_propose(state, c.FinishClusterUpgrade()), may_propose(state, c.RollBackClusterUpgrade())) == (
        False,
        True,
    )


def test_way_back_leads_to_the_release_before_all_unfinished_upgrades() -> None:
    state, _ = played(ready(1))
    state = reported(done(state, START), "ready", 1, running="9.0-new")
    assert upgrade_of(done(state, c.RollBackClusterUpgrade())).of_host(1).previous == "1.0-old"


def test_what_does_not_fit_is_refused() -> None:
    state = ready(2)
    assert "is upgrading" in refusal(state, START)
    assert "no folder" in refusal(state, c.ReportHostUpgrade(node=node_id(1), number=1, status="done", running="../x"))
    late = c.ReportHostUpgrade(node=node_id(1), number=1, status="failed")
    assert "meanwhile" in refusal(done(state, c.RollBackClusterUpgrade()), late)
    assert authorize_command(late, node_id(2), state) is not None
    old, odd = replace(RELEASE, feature_level=FEATURE_LEVEL - 1), replace(RELEASE, version="../9")
    assert "take a later release" in refusal(grown(1), replace(START, release=old))
    assert "no digest, version" in refusal(grown(1), replace(START, release=odd))
    for archives in ((), (ARCHIVE, ARCHIVE)):
        assert "one archive for each" in refusal(grown(1), replace(START, release=replace(RELEASE, archives=archives)))
