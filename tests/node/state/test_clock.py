"""The time of entries: it goes on from one leader's clock to the next, and comes back from where no clock should be."""

from node.commands import CreateStack, Proposal
from node.model import DEFAULT_ENVIRONMENT_ID
from node.state.apply import apply_proposals
from node.state.clock import MAX_BACK_MS, next_time
from tests.fakes.states import found

TEN_YEARS_MS = 3652 * 86_400_000
NOW = 3 * TEN_YEARS_MS


def test_clock_that_is_a_little_behind_does_not_turn_time_back() -> None:
    assert next_time(NOW, NOW - MAX_BACK_MS) == NOW
    assert next_time(NOW, NOW + 5) == NOW + 5


def test_rows_made_after_a_clock_was_ten_years_ahead_bear_their_own_date() -> None:
    proposals = [
        Proposal(
            id=f"{number:032x}",
            at=at,
            command=CreateStack(uuid=str(number), environment_id=DEFAULT_ENVIRONMENT_ID, name=f"s{number}"),
        )
        for number, at in enumerate([NOW, NOW + TEN_YEARS_MS, NOW + 10, NOW + 5])
    ]
    state = apply_proposals(found(), proposals).state
    assert state is not None
    created = [stack.created for stack in state.stacks.values()]
    assert created == [NOW, NOW + TEN_YEARS_MS, NOW + 10, NOW + 10]
