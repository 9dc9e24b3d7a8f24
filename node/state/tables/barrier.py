"""The command handler for the barrier of an upgrade. node.migrations has converted the state before it runs."""

from msgspec.structs import replace

from node.commands import MigrateState
from node.model import Done
from node.state.handlers import handles
from node.state.txn import Txn


@handles(MigrateState)
def migrate_state(txn: Txn, command: MigrateState) -> Done:
    """Begin a format, and finish the upgrade that has led to it.

    It is never refused, since hosts of earlier releases have stopped at this entry whatever its result.
    """
    upgrade = txn.cluster.upgrade
    if upgrade is not None and upgrade.is_open and upgrade.from_level < command.level:
        finished = replace(upgrade, state="finished", is_rollback=False, turn=None, message="", since=txn.at)
        txn.set_cluster(replace(txn.cluster, upgrade=finished))
    txn.raise_feature_level(max(command.level, txn.feature_level))
    return Done("cluster", command.level)
