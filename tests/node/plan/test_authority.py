"""The steps of a rotation of the CA, as the leader plans them and the state allows them."""

import pytest
from msgspec.structs import replace

from node.commands import (
    AnnounceCa,
    CreateToken,
    FinishCaStep,
    MarkHostDown,
    ReadmitHost,
    RemoveHost,
    ReportCaStep,
    RotateCa,
    SealCaKey,
    SingleCommand as Single,
)
from node.model import NextCa, Refused, State
from node.plan.authority import READMIT_MS, advise_on_ca, is_readmitted, plan_ca, trusted_cas
from node.state.apply import apply
from protocol.raft.messages import make_config
from tests.fakes.states import admit, done, grown, node_id

A, B, C = (node_id(number) for number in (1, 2, 3))
THREE = make_config([A, B, C])
NEW = NextCa(certificate=b"new", cross=b"cross", sealed_keys={A: b"new a", B: b"new b"})


def after(state: State, *commands: Single) -> State:
    for command in commands:
        state = done(state, command)
    return state


def cluster() -> State:
    return after(replace(grown(3), feature_level=4), *(SealCaKey(node=node, sealed=b"old") for node in (A, B)))


def announced() -> State:
    return after(cluster(), RotateCa(), AnnounceCa(step=1, next=NEW))


def reported(state: State, *numbers: int) -> State:
    step = state.cluster.ca_step
    return after(state, *(ReportCaStep(node=node_id(each), step=step, key=bytes([each])) for each in numbers))


def finished(state: State, *numbers: int) -> State:
    state = reported(state, *numbers)
    assert plan_ca(state, THREE, A) == "finish"
    return done(state, FinishCaStep(step=state.cluster.ca_step))


def is_refused(state: State, command: Single) -> bool:
    return isinstance(apply(state, command, at=state.last_at).result, Refused)


def advice(state: State) -> str:
    return " ".join(advise_on_ca(state, state.last_at))


def test_nothing_is_planned_or_advised_at_rest() -> None:
    assert (plan_ca(cluster(), THREE, A), advice(cluster())) == (None, "")


def test_hosts_trust_both_then_the_new_one_signs_then_the_old_one_is_dropped() -> None:
    state, old = announced(), cluster().cluster.ca
    seen = [trusted_cas(state.cluster)]
    for _ in range(3):
        state = finished(state, 1, 2, 3)
        seen.append(trusted_cas(state.cluster))
    assert seen == [(old, b"new"), (b"new", old), (b"new",), (b"new",)]
    assert state.sealed_ca_keys == NEW.sealed_keys
    assert plan_ca(state, THREE, A) is None


def test_leader_without_a_copy_waits_for_one_before_it_makes_the_next_ca() -> None:
    asked = done(cluster(), RotateCa())
    assert [plan_ca(asked, THREE, me) for me in (A, C)] == ["announce", None]


def test_host_that_is_down_is_waited_for_until_it_is_left_out() -> None:
    state = reported(done(announced(), MarkHostDown(id=3, why="")), 1, 2)
    assert plan_ca(state, THREE, A) is None
    assert is_refused(state, FinishCaStep(step=2))
    assert "--without h3" in advice(state)
    state = finished(finished(finished(done(state, RotateCa(without=(3,)))), 1, 2), 1, 2)
    assert "replaced without h3" in advice(state)
    assert "without" not in advice(reported(state, 3))


def test_majority_of_the_voters_cannot_be_left_out() -> None:
    assert plan_ca(reported(done(announced(), RotateCa(without=(2, 3))), 1), THREE, A) is None


@pytest.mark.parametrize(
    "late", [SealCaKey(node=C, sealed=b"old"), admit(4), ReportCaStep(node=A, step=2, key=b""), FinishCaStep(step=2)]
)
def test_command_from_before_the_new_ca_signs_is_refused(late: Single) -> None:
    assert is_refused(finished(announced(), 1, 2, 3), late)


def test_join_tokens_end_with_the_old_ca() -> None:
    state = done(announced(), CreateToken(uuid="t", environment_id=5, token_id="abcdefgh", secret_hash=b"x"))
    assert {token.state for token in finished(state, 1, 2, 3).tokens.values()} == {"inactive"}


def test_key_is_lost_only_when_its_last_holder_has_left_the_group() -> None:
    state = after(cluster(), RemoveHost(id=1), RemoveHost(id=2))
    assert plan_ca(state, make_config([A, C]), C) is None
    assert plan_ca(state, make_config([C]), C) == "announce without key"
    new = NextCa(certificate=b"new", sealed_keys={C: b"c"})
    assert "no host had its key" in advice(done(state, AnnounceCa(step=0, next=new)))


def test_next_ca_whose_holders_are_gone_is_made_again() -> None:
    state = after(announced(), SealCaKey(node=C, sealed=b"old", ca_step=2), RemoveHost(id=1), RemoveHost(id=2))
    assert plan_ca(state, make_config([C]), C) == "announce"
    assert is_refused(reported(state, 3), FinishCaStep(step=2))


def test_rotation_is_advised_once_a_host_is_removed_that_ever_had_the_key() -> None:
    assert advice(done(cluster(), RemoveHost(id=3))) == ""
    state = done(cluster(), SealCaKey(node=B, sealed=None))
    assert advice(state) == ""
    state = done(state, RemoveHost(id=2))
    assert "rotate ca" in advice(state)
    state = after(state, RotateCa(), AnnounceCa(step=1, next=replace(NEW, sealed_keys={A: b"a"})))
    assert "rotate ca" not in advice(finished(finished(finished(state, 1, 3), 1, 3), 1, 3))


def test_yes_to_a_host_lasts_an_hour() -> None:
    state = done(cluster(), ReadmitHost(id=2))
    at = state.hosts[2].readmitted or 0
    assert [is_readmitted(state.hosts[2], at + later) for later in (0, READMIT_MS)] == [True, False]
    assert not is_readmitted(state.hosts[3], at)
