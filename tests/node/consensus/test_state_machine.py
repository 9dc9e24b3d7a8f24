"""How much a node applies in one step."""

from trio.testing import MockClock

from node.commands import AnyCommand, CreateStack, Proposal, UpdateStack, encode_proposal
from node.model import DEFAULT_ENVIRONMENT_ID
from protocol.ids import Index, Term
from protocol.raft.messages import Entry, EntryKind
from tests.fakes.consensus import leading_alone


async def test_commands_that_work_on_all_services_are_applied_one_at_a_time(autojump_clock: MockClock) -> None:
    """After a start they all come at once, whatever the leader did."""
    commands: list[AnyCommand] = [CreateStack(uuid="s", environment_id=DEFAULT_ENVIRONMENT_ID, name="a")]
    commands += [UpdateStack(id=1, name=name) for name in "bcd"]
    commands += [UpdateStack(id=1, description="new"), UpdateStack(id=1, name="e")]
    async with leading_alone() as consensus:
        machine, seen = consensus._machine, list[str]()
        machine.listen(lambda state, changes: seen.append(state.stacks[1].name))
        proposals = (Proposal(id=f"p{n}", at=machine.last_at, command=each) for n, each in enumerate(commands))
        numbered = enumerate(map(encode_proposal, proposals), machine.index + 1)
        await machine.apply([Entry(Index(index), Term(1), EntryKind.COMMAND, data) for index, data in numbered])
        assert seen == ["b", "c", "d", "e"], "a description concerns no service, and ends no step"
