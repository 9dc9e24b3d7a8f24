"""A handler that fails unexpectedly changes nothing, on every replica alike, and ends nothing."""

from collections.abc import Callable
from typing import Any

import msgspec
import pytest
from hypothesis import HealthCheck, given, settings, strategies as st

from node.commands import (
    AnyCommand,
    Batch,
    CreateStack,
    FinishStackRemoval,
    InitCluster,
    Proposal,
    PurgeRows,
    RemoveStack,
    UpdateStack,
)
from node.config import FEATURE_LEVEL
from node.model import DEFAULT_ENVIRONMENT_ID, Done, RefusedError
from node.state.apply import FAULTY, apply, apply_proposal, apply_proposals, rehearse
from node.state.codec import encode_state
from node.state.handlers import HANDLERS as REAL_HANDLERS, Handler
from node.state.indexes import indexes_of
from node.state.txn import Txn
from tests.fakes.invariants import check_indexes
from tests.fakes.states import done, found
from tests.node.state.test_histories import COMMANDS, start
from tests.node.state.test_many import proposals_of

HANDLERS: dict[Any, Handler[Any]] = REAL_HANDLERS


class Broken(Exception):
    """What no handler should raise."""


def breaking(handler: Handler[Any], how: Callable[[], Exception], *, is_late: bool) -> Handler[Any]:
    """Return a handler that fails for every third uuid or number, be it after it has written everything."""

    def handle(txn: Txn, command: Any) -> Done:
        is_broken = len(repr(command)) % 3 == 0
        if is_broken and not is_late:
            raise how()
        done = handler(txn, command)
        if is_broken:
            raise how()
        return done

    return handle


START = start()


def in_pieces(proposals: list[Proposal], cut: int) -> bytes:
    """Apply proposals as a replica does that sees that many at a time; return all rows, in their order."""
    state = START
    indexes = indexes_of(state)
    for begin in range(0, len(proposals), cut):
        applied = apply_proposals(state, proposals[begin : begin + cut], indexes)
        assert applied.state is not None
        state = applied.state
        check_indexes(indexes, state)
    # What a command was answered may differ: one that is refused anyway fails only if it fails at once.
    return encode_state(msgspec.structs.replace(state, recent=(), forgotten=0))


@settings(max_examples=60, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(history=st.lists(COMMANDS, min_size=10, max_size=60), cut=st.integers(2, 20))
def test_command_that_fails_after_its_writes_leaves_what_one_leaves_that_fails_at_once(
    monkeypatch: pytest.MonkeyPatch, history: list[AnyCommand], cut: int
) -> None:
    proposals = proposals_of(history, [])
    with monkeypatch.context() as patch:
        for kind, handler in list(HANDLERS.items()):
            patch.setitem(HANDLERS, kind, breaking(handler, Broken, is_late=False))
        expected = in_pieces(proposals, 1)
    with monkeypatch.context() as patch:
        for kind, handler in list(HANDLERS.items()):
            patch.setitem(HANDLERS, kind, breaking(handler, Broken, is_late=True))
        assert in_pieces(proposals, 1) == expected
        assert in_pieces(proposals, cut) == expected, "the order of rows included"


def test_refusal_after_a_write_leaves_nothing_of_it(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse() -> RefusedError:
        return RefusedError("Conflict", "too late")

    monkeypatch.setitem(HANDLERS, CreateStack, breaking(HANDLERS[CreateStack], refuse, is_late=True))
    before = found()
    for name in ("a", "ab", "abc"):
        applied = apply(before, CreateStack(uuid="u", environment_id=5, name=name), at=1)
        assert isinstance(applied.result, Done) or applied.state is before


def test_fault_names_proposal_and_command_and_the_rest_of_the_batch_is_done(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(txn: Txn, command: Any) -> Done:
        raise Broken

    monkeypatch.setitem(HANDLERS, InitCluster, fail)
    poison, stack = (
        InitCluster(feature_level=FEATURE_LEVEL, cluster_id="c", ca=b""),
        CreateStack(uuid="u", environment_id=5, name="shop"),
    )
    applied = apply_proposals(
        found(),
        [
            Proposal(id="both", at=1, command=Batch(commands=(poison, stack))),
            Proposal(id="alone", at=2, command=poison),
        ],
    )
    assert applied.results == (Done("batch", 1), FAULTY)
    assert [(fault.proposal, fault.command, type(fault.error)) for fault in applied.faults] == [
        ("both", poison, Broken),
        ("alone", poison, Broken),
    ]


def test_cluster_whose_first_entry_cannot_be_applied_has_no_state(monkeypatch: pytest.MonkeyPatch) -> None:
    applied = apply_proposal(
        None,
        Proposal(
            id="p",
            at=1,
            command=InitCluster(feature_level=FEATURE_LEVEL, cluster_id="c", ca=b"", overlay_subnet_bits=2**63),
        ),
    )
    assert applied.state is None
    assert applied.result != FAULTY


def test_replica_that_runs_out_of_memory_does_not_go_on_without_the_change(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(txn: Txn, command: Any) -> Done:
        raise MemoryError

    monkeypatch.setitem(HANDLERS, CreateStack, fail)
    with pytest.raises(MemoryError):
        apply(found(), CreateStack(uuid="u", environment_id=5, name="shop"), at=1)


@pytest.mark.parametrize("now", [5, 1_000_000, 2_000_000])
def test_leader_tries_a_command_at_the_time_at_which_it_will_be_applied(
    monkeypatch: pytest.MonkeyPatch, now: int
) -> None:
    """Also after a leader whose clock was ahead."""
    times = []

    def note(txn: Txn, command: Any) -> Done:
        times.append(txn.at)
        return Done("stack", 1)

    monkeypatch.setitem(HANDLERS, CreateStack, note)
    state, command = (
        msgspec.structs.replace(START, last_at=1_000_001),
        CreateStack(uuid="u", environment_id=5, name="a"),
    )
    rehearse(state, [command], now, indexes_of(state))
    apply_proposals(state, [Proposal(id="p", at=now, command=command)])
    assert times[0] == times[1]


@settings(max_examples=40, deadline=None)
@given(history=st.lists(COMMANDS, min_size=5, max_size=40), tried=st.lists(COMMANDS, min_size=1, max_size=20))
def test_what_a_leader_has_tried_leaves_no_trace(history: list[AnyCommand], tried: list[AnyCommand]) -> None:
    """A follower tries nothing, and must come to the same state, in the same order of rows."""
    state, indexes = START, indexes_of(START)
    proposals = proposals_of(history, [])
    for proposal in proposals:
        rehearse(state, [*tried, proposal.command], proposal.at, indexes)
        check_indexes(indexes, state)
        applied = apply_proposals(state, [proposal], indexes)
        assert applied.state is not None
        state = applied.state
    assert encode_state(state) == encode_state(apply_proposals(START, proposals).state or START)


def test_rows_keep_their_order_after_a_leader_has_tried_to_drop_one() -> None:
    """What a trial has copied serves who writes next, but not if a row has left its place."""
    state = START
    for name in "abc":
        state = done(state, CreateStack(uuid=name, environment_id=DEFAULT_ENVIRONMENT_ID, name=name))
    removed = sorted(state.stacks)[-2]
    state = done(done(state, RemoveStack(id=removed)), FinishStackRemoval(id=removed))
    indexes, now = indexes_of(state), state.last_at + 10**9
    (tried,) = rehearse(state, [PurgeRows(rows=(("stacks", removed),))], now, indexes)
    assert not tried.is_refused
    command = UpdateStack(id=max(state.stacks), description="new")
    applied = apply_proposals(state, [Proposal(id="p", at=now, command=command)], indexes)
    assert applied.state is not None
    assert list(applied.state.stacks) == list(state.stacks)
