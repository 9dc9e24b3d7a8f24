"""Decides which commands may enter the log now: none during an upgrade's pause or with a full log, else the sound."""

from collections.abc import Mapping

from node.commands import AdmitHost, AnyCommand
from node.consensus.local_replica import LocalReplica
from node.consensus.ports import Transport as Transport
from node.consensus.proposals import Verdicts
from node.consensus.snapshots import Snapshots
from node.consensus.state_machine import StateMachine
from node.model import Refused
from node.plan.barrier import are_changes_paused, explain_pause, may_propose
from node.replica_ports import Unavailable

PAUSE_RETRY = 5.0
"""Seconds after which a client should repeat a change that an upgrade has paused."""


class ProposalGate:
    """The checks of a command before it is proposed."""

    def __init__(self, replica: LocalReplica, machine: StateMachine, snapshots: Snapshots) -> None:
        self._replica, self._machine, self._snapshots = replica, machine, snapshots

    def check_not_paused(self, command: AnyCommand) -> None:
        """Raise Unavailable if an upgrade holds the command back."""
        if why := self._why_paused(command):
            raise Unavailable(why, retry_after=PAUSE_RETRY)

    def validate(self, commands: Mapping[str, AnyCommand], at: int) -> Verdicts:
        """Return for each command what may be proposed, or why it is refused."""
        leads = self._replica.leads_currently
        refused: dict[str, Refused | None] = {}
        for each, command in commands.items():
            if why := self._why_paused(command):
                # An earlier leader may have ended the pause and ordered the same change: then a refusal would be wrong.
                refused[each] = Refused("Service Unavailable", why) if leads else None
            elif isinstance(command, AdmitHost) and self._machine.resealed > self._replica.raft.snapshot_index:
                refused[each] = None  # Until then a worker would get the snapshot from before the texts were sealed.
        if leads and self._snapshots.is_log_full:
            refused |= self._snapshots.refusals(commands)
        if not refused:
            return self._machine.validate(commands, at, leads=leads)
        known = {each: command for each, command in commands.items() if each not in refused}
        return {**self._machine.validate(known, at, leads=leads), **refused}

    def _why_paused(self, command: AnyCommand) -> str | None:
        """Return why an upgrade holds a command back, or None."""
        state = self._machine.state
        if state is None or not are_changes_paused(state) or may_propose(state, command):
            return None
        return explain_pause(state, self._replica.members)
