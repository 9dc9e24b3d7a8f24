"""What histories must tell, whatever else has happened: who did the latest things to an object."""

from collections import defaultdict

from node.commands import Proposal, SingleCommand
from node.model import HISTORY_KINDS, TABLES, Container, Done, State, history_id
from node.state.history import truncate_field

ACTS = 5
"""Changes of an object by people that it remembers at least."""
_TABLES = {table.removesuffix("s"): table for table in TABLES}


class HistoryChecker:
    """Every change by people, by the history that must have it."""

    def __init__(self) -> None:
        self._acts: defaultdict[int, list[tuple[str, int]]] = defaultdict(list)

    def find_untold(
        self, proposal: Proposal, command: SingleCommand, came: Done, before: State | None, state: State
    ) -> str | None:
        """Return what a history does not tell."""
        if before is None:
            return None
        if state.last_at < before.last_at:
            self._acts.clear()  # A clock was wrong: times mean nothing.
        kind = next((kind for kind in HISTORY_KINDS if kind == came.kind), None)
        if kind is None or not command.who or proposal.command is not command:
            return None
        old, new = (getattr(each, _TABLES[kind]).get(came.id) for each in (before, state))
        if old is None or _stage(old) == _stage(new):
            return None
        is_part = isinstance(new, Container) and new.service_id is not None
        found = history_id("service", new.service_id) if is_part else history_id(kind, new.id)
        acts = self._acts[found] = [*self._acts[found], (truncate_field(command.who, "who"), state.last_at)][-ACTS:]
        events = state.histories[found].events
        for who, at in acts:
            if not any(event.who == who and (event.first or event.at) <= at <= event.at for event in events):
                return f"the history of {state.histories[found].name} does not tell what {who[:20]} did"
        return None


def _stage(row: object) -> object:
    """What only people and planners change."""
    return row.desired if isinstance(row, Container) else getattr(row, "state", None)
