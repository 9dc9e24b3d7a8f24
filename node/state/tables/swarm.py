"""Command handlers for the record of an environment's Docker swarm. Only a user can abandon a recorded swarm.

The *founder* is the host that creates or recovers the swarm. The record's *epoch* rises whenever a founder is chosen,
and a command that carries another epoch is refused as stale.
"""

from msgspec.structs import replace

from node.commands import ClaimSwarm, RecordSwarm, RecoverSwarm
from node.model import Done, Environment, Host, RefusedError, SwarmRecord
from node.state.handlers import handles
from node.state.tables.environments import live_environment
from node.state.tables.hosts import host_by_node, live_host
from node.state.txn import Txn

MAX_SWARM_ID = 64
"""Maximum length of Docker's id of a swarm, in characters."""


@handles(ClaimSwarm)
def claim_swarm(txn: Txn, command: ClaimSwarm) -> Done:
    """Reserve for one host the right to create the environment's swarm."""
    row = _environment_at_epoch(txn, host_by_node(txn, command.node), command)
    if row.swarm is not None and row.swarm.id:
        raise RefusedError("Conflict", f"{row.name} has a swarm already")
    return _put(txn, row, SwarmRecord(epoch=command.epoch + 1, founder=command.node))


@handles(RecordSwarm)
def record_swarm(txn: Txn, command: RecordSwarm) -> Done:
    """Record that the founder has formed the swarm. Managers from earlier epochs no longer count as managers."""
    row = _environment_at_epoch(txn, host_by_node(txn, command.node), command)
    if not 0 < len(command.swarm_id) <= MAX_SWARM_ID:
        raise RefusedError("InvalidFormat", f"the id of a swarm has 1 to {MAX_SWARM_ID} characters", "swarmId")
    if row.swarm is None or row.swarm.founder != command.node or row.swarm.id not in ("", command.swarm_id):
        raise RefusedError("Conflict", f"{row.name} has another swarm, or another founder")
    for host in list(txn.table(Host).values()):  # Also hosts that are away are no managers any more.
        status = host.orchestrator if host.environment_id == row.id and host.node != command.node else None
        if status is not None and status.swarm_epoch < command.epoch:
            txn.put(replace(host, orchestrator=replace(status, is_control=False, serves_api=False)))
    return _put(txn, row, replace(row.swarm, id=command.swarm_id, is_formed=True))


@handles(RecoverSwarm)
def recover_swarm(txn: Txn, command: RecoverSwarm) -> Done:
    """Make one host the founder and only manager of the swarm, in a new epoch.

    With `command.is_empty`, the host will create a new swarm without the old swarm's services.
    """
    host = live_host(txn, command.host_id)
    row = _environment_at_epoch(txn, host, command)
    swarm_id = "" if command.is_empty or row.swarm is None else row.swarm.id
    return _put(txn, row, SwarmRecord(epoch=command.epoch + 1, founder=host.node, id=swarm_id))


def _environment_at_epoch(txn: Txn, host: Host, command: ClaimSwarm | RecordSwarm | RecoverSwarm) -> Environment:
    row = live_environment(txn, host.environment_id)
    epoch = 0 if row.swarm is None else row.swarm.epoch
    if (row.orchestration, row.chosen_at, epoch) != ("swarm", command.chosen_at, command.epoch):
        raise RefusedError("Conflict", f"the swarm of {row.name} has changed meanwhile: see `node swarm status`")
    return row


def _put(txn: Txn, row: Environment, record: SwarmRecord) -> Done:
    txn.put(replace(row, swarm=record))
    return Done("environment", row.id)
