"""The handler that replaces sealed texts."""

from node.commands import ResealTexts
from node.model import Change
from tests.fakes.states import done, grown


def test_rows_of_a_table_without_private_texts_stay_as_they_are() -> None:
    state = grown(1)
    rows = tuple(Change(table="environments", id=each) for each in state.environments)
    assert rows
    assert done(state, ResealTexts(rows=rows, texts={})).environments == state.environments
