"""A leader's way with quotas in memory: each command is judged, applied if there is room, and counted."""

from random import Random

from node.commands import AnyCommand, Batch, Proposal
from node.model import Refused, Result, State
from node.plan.leader.quotas.limits import DEFAULT_QUOTAS, Quotas, commands_within_quota, reserve_quota
from node.plan.leader.quotas.usage import QuotaUsage
from node.plan.leader.rounds import ClusterView
from node.state.apply import apply_proposals
from tests.fakes.planning import plan
from tests.fakes.states import reports


class JudgingLeader:
    """A state that grows only by what `reserve_quota` lets through."""

    def __init__(self, state: State, quotas: Quotas = DEFAULT_QUOTAS) -> None:
        self.state, self.quotas, self.usage = state, quotas, QuotaUsage()
        self.usage.follow(state, ())
        self.at = 1_000_000
        self._proposals = 0
        self._rng = Random(1)

    def ask(self, command: AnyCommand) -> Result:
        """Return what becomes of a command; one that there is no room for is not applied."""
        self._proposals += 1
        proposal = f"p{self._proposals}"
        if (refused := reserve_quota(self.usage, self.state, command, proposal, self.quotas)) is not None:
            return refused
        return self._apply(Proposal(id=proposal, at=self.at, command=command))

    def live(self, rounds: int = 1) -> None:
        """Have planners and agents do what is to be done now."""
        for _ in range(rounds):
            planned = plan(self.state, ClusterView(), self.at, self._rng)
            if commands := commands_within_quota(self.usage, self.state, planned, self.quotas):
                assert not isinstance(self.ask(Batch(commands=commands)), Refused)
            for report in reports(self.state):
                assert not isinstance(self.ask(report), Refused)
            self.at += 1000

    def _apply(self, proposal: Proposal) -> Result:
        applied = apply_proposals(self.state, [proposal])
        assert applied.state is not None
        self.state = applied.state
        self.usage.follow(self.state, applied.changes)
        while self.usage.catch_up():
            pass
        return applied.results[0]
