"""Entries get the time of most voters' clocks, whichever node leads."""

import pytest
import trio
from trio.testing import MockClock

from node.commands import CreateStack
from node.consensus.clocks import MAX_SKEW_MS, SAMPLE_TTL, VoterClocks, with_time
from node.model import DEFAULT_ENVIRONMENT_ID
from protocol.ids import Index, NodeId, Term
from protocol.raft.messages import MAX_INT64, AppendReply, RaftMessage, TimeoutNow, VoteReply
from tests.fakes.consensus import Voter, leading_alone, make_consensus, now_ms, running, two_voters
from tests.fakes.replica import START

TEN_YEARS_MS = 3652 * 86_400_000
B, C, D, E = (NodeId(letter * 32) for letter in "bcde")
VOTERS = (B, C, D, E)


def heard(now: float = 0.0, **clocks: int) -> VoterClocks:
    """The times that voters told at the loop's time `now`."""
    told = VoterClocks()
    for name, clock in clocks.items():
        told.note(NodeId(name * 32), with_time(VoteReply(Term(1), True, False), clock), now)
    return told


@pytest.mark.parametrize("wrong", [-TEN_YEARS_MS, -MAX_SKEW_MS - 1, MAX_SKEW_MS + 1, TEN_YEARS_MS])
def test_leader_whose_clock_is_far_from_those_of_a_majority_goes_by_theirs(wrong: int) -> None:
    right = 2 * TEN_YEARS_MS
    assert heard(b=right, c=right).time(right + wrong, 0.0, VOTERS, right) == right


def test_clocks_that_differ_a_little_leave_the_leader_its_own() -> None:
    assert heard(b=START - MAX_SKEW_MS, c=START + 20_000).time(START, 0.0, VOTERS, START) == START


@pytest.mark.parametrize("lie", [1, START + TEN_YEARS_MS, MAX_INT64])
def test_minority_that_lies_moves_no_time(lie: int) -> None:
    assert heard(b=lie, c=START).time(START, 0.0, VOTERS, START) == START
    assert heard(b=lie, c=lie, d=START, e=START).time(START, 0.0, VOTERS, START) == START


def test_of_two_clocks_the_one_that_fits_the_last_entry_is_right() -> None:
    assert heard(b=START).time(START + TEN_YEARS_MS, 0.0, VOTERS, START - 5000) == START
    assert heard(b=START + TEN_YEARS_MS).time(START, 0.0, VOTERS, START - 5000) == START


def test_clock_that_jumps_while_its_host_leads_is_noticed_at_once() -> None:
    told = heard(5.0, b=START, c=START)
    assert told.time(START + 2000, 7.0, VOTERS, START) == START + 2000
    assert told.time(START + TEN_YEARS_MS, 7.0, VOTERS, START) == START + 2000


def test_time_of_those_who_do_not_vote_or_fell_silent_does_not_count() -> None:
    told = heard(b=START, c=START)
    assert told.time(TEN_YEARS_MS, 0.0, (), START) == TEN_YEARS_MS
    assert told.time(TEN_YEARS_MS, SAMPLE_TTL, VOTERS, START) == TEN_YEARS_MS


def test_alarm_names_the_host_whose_clock_is_wrong() -> None:
    (alarm,) = heard(b=START, c=START + 3_600_000).alarms(D, START, 0.0, VOTERS, START)
    assert "cccccccc is +3600 s" in alarm


def test_only_replies_tell_the_time() -> None:
    message: RaftMessage = TimeoutNow(Term(1))
    assert with_time(message, START) is message
    reply = with_time(AppendReply(Term(1), True, Index(1), Index(0), Term(0), 1), START)
    assert isinstance(reply, AppendReply)
    assert reply.clock == START


def stack(name: str) -> CreateStack:
    return CreateStack(uuid=name, environment_id=DEFAULT_ENVIRONMENT_ID, name=name)


async def test_row_made_while_the_leaders_clock_is_ten_years_ahead_has_the_others_date(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    voter = Voter()
    voter.consensus = consensus = make_consensus(two_voters(), voter)
    say = voter.say
    monkeypatch.setattr(voter, "say", lambda message: say(with_time(message, now_ms())))
    async with running(consensus):
        with trio.fail_after(10):
            while not consensus.leads_currently:
                await trio.sleep(0.01)
        monkeypatch.setattr(consensus, "_now_ms", lambda: now_ms() + TEN_YEARS_MS)
        done = await consensus.submit(stack("shop"))
        assert abs(consensus.state.stacks[done.id].created - now_ms()) < 1000
        assert any("the clock of node" in alarm for alarm in consensus.alarms)


async def test_only_voter_goes_by_its_own_clock_and_time_comes_back_with_it(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with leading_alone() as consensus:
        monkeypatch.setattr(consensus, "_now_ms", lambda: now_ms() + TEN_YEARS_MS)
        first = await consensus.submit(stack("early"))
        monkeypatch.setattr(consensus, "_now_ms", now_ms)
        second = await consensus.submit(stack("late"))
        created = [consensus.state.stacks[done.id].created for done in (first, second)]
        assert created[0] > now_ms() + TEN_YEARS_MS - 1000
        assert abs(created[1] - now_ms()) < 1000
