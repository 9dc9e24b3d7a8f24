"""Rotations of the shared keys: who is waited for, who gets the new key, and what the earlier keys still do."""

from dataclasses import dataclass
from random import Random

import pytest

from node import commands as c
from node.auth.ring import MAX_RETIRED_KEYS, Ring, open_ring, ring_of
from node.auth.sessions import SESSION_MS, account_of, cluster_session_counter, issue_session
from node.capabilities.keys.plan import REMOVAL_DELAY, STEP_TIMEOUT, awaited_hosts, plan_key_rotation
from node.model import ADMIN_ACCOUNT_ID, KeyRotation, Refused, State
from node.state.apply import apply
from node.state.tables.members import live_account
from node.state.txn import Txn
from protocol.ids import NodeId
from protocol.seal import new_private_key, public_of
from tests.fakes.states import admit, done, grown, node_id

FIRST = Ring(bytes(32), bytes(32), bytes(32))
ASK = c.RotateKeys(cause="gossip")


@dataclass(frozen=True)
class Owner:
    node: NodeId
    seal_private: bytes
    gossip_key: bytes = bytes(32)


def owner(number: int, joined_with: bytes = bytes(32)) -> Owner:
    return Owner(node_id(number), new_private_key(bytes([number]) * 32), joined_with)


def rotation_of(state: State) -> KeyRotation:
    assert state.cluster.key_rotation is not None
    return state.cluster.key_rotation


def install(state: State, *hosts: int, by: int = 1) -> c.InstallKeys:
    before, rng = rotation_of(state), Random(rotation_of(state).number)
    ring = ring_of(owner(by), before).rotate(rng, 0, ends_sessions=before.due == "sessions")
    copies = {node_id(each): ring.seal_copy(public_of(owner(each).seal_private), rng) for each in hosts}
    number = before.number + 1
    return c.InstallKeys(node=node_id(by), number=number, cause=before.due, copies=copies, box=ring.seal_box(rng))


def begun(state: State, *hosts: int) -> State:
    return done(state, install(state, *hosts))


def is_refused(state: State, command: c.SingleCommand) -> bool:
    return isinstance(apply(state, command, at=state.last_at).result, Refused)


@pytest.mark.parametrize(("managers", "move"), [(1, "begin"), (2, "hand over")])
def test_leader_that_cannot_open_the_ring_replaces_it_only_if_no_other_manager_can(managers, move):
    assert plan_key_rotation(done(grown(managers), ASK), 0, has_keys=False) == move


def test_each_step_waits_for_the_hosts_that_are_up_but_not_for_ever() -> None:
    assert plan_key_rotation(grown(3), STEP_TIMEOUT) == "wait"
    state = done(grown(3), ASK)
    assert plan_key_rotation(state, 0) == "begin"
    state = done(begun(state, 1, 2, 3), c.MarkHostDown(id=3, why="off"))
    state = done(state, admit(4))
    for step in ("install", "use"):
        state = done(state, c.ConfirmKeyStep(node=node_id(1), number=1, step=step))
        assert [host.id for host in awaited_hosts(state)] == [2]
        assert (plan_key_rotation(state, STEP_TIMEOUT - 1), plan_key_rotation(state, STEP_TIMEOUT)) == ("wait", "go on")
        state = done(state, c.ConfirmKeyStep(node=node_id(2), number=1, step=step))
        assert plan_key_rotation(state, 0) == "go on"
        state = done(state, c.EndKeyStep(number=1, step=step))
        assert is_refused(state, c.EndKeyStep(number=1, step=step))
    assert (rotation_of(state).step, plan_key_rotation(state, STEP_TIMEOUT)) == ("done", "wait")


def test_removals_share_one_rotation_and_no_removed_host_gets_or_draws_the_key() -> None:
    state = done(grown(4), c.RemoveHost(id=4))
    too_early = install(state, 1, 2, 3)
    state = done(state, c.RemoveHost(id=3))
    assert (plan_key_rotation(state, REMOVAL_DELAY - 1), plan_key_rotation(state, REMOVAL_DELAY)) == ("wait", "begin")
    assert is_refused(state, too_early)
    assert is_refused(state, install(state, 1, 2, by=3))
    assert is_refused(state, install(state, 1))
    rotation = rotation_of(begun(state, 1, 2))
    assert not rotation.due
    assert open_ring(owner(3), rotation) is None
    ring = ring_of(owner(2), rotation)
    assert ring.newest != ring.previous == FIRST.newest
    assert open_ring(owner(5, joined_with=ring.newest), rotation) == ring


def test_removal_during_a_rotation_is_followed_by_another_one() -> None:
    state = done(begun(done(grown(3), ASK), 1, 2, 3), c.RemoveHost(id=3))
    assert is_refused(state, install(state, 1, 2))
    state = done(done(state, c.EndKeyStep(number=1, step="install")), c.EndKeyStep(number=1, step="use"))
    assert plan_key_rotation(state, REMOVAL_DELAY) == "begin"
    assert ring_of(owner(2), rotation_of(begun(state, 1, 2))).first == FIRST.first


@pytest.mark.parametrize("ends", [False, True])
def test_only_a_rotation_of_sessions_ends_those_whose_signature_was_checked_earlier(ends: bool) -> None:
    state = grown(2)
    account = live_account(Txn(state, 0), ADMIN_ACCOUNT_ID)
    _, session = issue_session((b"k" * 32,), account, cluster_id="c", session_id="s", now_ms=0)
    state = done(done(state, c.RotateKeys(cause="sessions" if ends else "gossip")), c.RemoveHost(id=2))
    state = begun(state, 1)
    assert (account_of(session, state) is None) == ends == (not ring_of(owner(1), rotation_of(state)).fading)
    _, new = issue_session(
        (b"k" * 32,), account, cluster_id="c", session_id="s", now_ms=0, ended=cluster_session_counter(state)
    )
    assert account_of(new, state) == account


@pytest.mark.parametrize("ends", [False, True])
def test_removed_manager_cannot_derive_the_keys_of_containers_once_sessions_have_ended(ends):
    assert (FIRST.rotate(Random(1), 0, ends_sessions=ends).lasting != FIRST.lasting) == ends


def test_earlier_signing_keys_are_few_and_go_with_their_sessions() -> None:
    ring, rng = FIRST, Random(1)
    for _ in range(MAX_RETIRED_KEYS + 1):
        ring = ring.rotate(rng, 0, ends_sessions=False)
    assert len(ring.rotate(rng, SESSION_MS, ends_sessions=False).fading) == MAX_RETIRED_KEYS
    assert len(ring.rotate(rng, 2 * SESSION_MS, ends_sessions=False).fading) == 1
