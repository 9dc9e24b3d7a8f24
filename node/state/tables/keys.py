"""Command handlers for API keys and for the sealed (encrypted) copies of the CA key."""

import msgspec

from node.commands import CreateApiKey, SealCaKey, UpdateApiKey
from node.model import ApiKey, Done, Host, RefusedError
from node.state.handlers import handles
from node.state.rules.configs import check_free_name
from node.state.tables.environments import live_environment
from node.state.tables.hosts import check_ca_step
from node.state.tables.members import live_account
from node.state.txn import Txn
from protocol.ids import NodeId


@handles(CreateApiKey)
def create_api_key(txn: Txn, command: CreateApiKey) -> Done:
    if command.environment_id is not None:
        live_environment(txn, command.environment_id)
    if command.account_id is not None:
        live_account(txn, command.account_id)
    if command.name is not None:
        check_free_name(command.name, "API key")
    if any(other.public == command.public for other in txn.table(ApiKey).values()):
        raise RefusedError("NotUnique", f"access key {command.public} exists already: draw another", "publicValue")
    row = txn.new_row(ApiKey, command)
    txn.put(row)
    return Done("api_key", row.id)


@handles(UpdateApiKey)
def update_api_key(txn: Txn, command: UpdateApiKey) -> Done:
    """Change a key's name, description or state; None keeps a field. The state `removed` removes the key for good."""
    row = txn.table(ApiKey).get(command.id)
    if row is None or row.removed is not None:
        raise RefusedError("Not Found", f"there is no API key 1c{command.id}")
    if command.name is not None:
        check_free_name(command.name, "API key")
    txn.put(
        msgspec.structs.replace(
            row,
            name=row.name if command.name is None else command.name,
            description=row.description if command.description is None else command.description,
            state=row.state if command.state is None else command.state,
            removed=txn.at if command.state == "removed" else None,
        )
    )
    return Done("api_key", row.id)


@handles(SealCaKey)
def seal_ca_key(txn: Txn, command: SealCaKey) -> Done:
    """Store a node's sealed copy of the CA key, or delete it if `command.sealed` is None.

    Refuses to store a copy for a node outside the cluster, and to delete the last copy.
    """
    check_ca_step(txn, command.ca_step)
    if command.sealed is not None and not any(
        host.node == command.node and host.removed is None for host in txn.table(Host).values()
    ):
        raise RefusedError("InvalidReference", f"node {command.node} is no member of the cluster", "node")
    if command.sealed is None and not txn.sealed_ca_keys.keys() - {command.node}:
        raise RefusedError("Conflict", "this is the last copy of the CA key; seal one to another host first", "node")
    if command.sealed is None and command.node in txn.sealed_ca_keys:
        note_former_holder(txn, command.node)
    txn.set_sealed(command.node, command.sealed)
    return Done("cluster", 0)


def note_former_holder(txn: Txn, node: NodeId) -> None:
    """Add `node` to `Cluster.former_ca_holders`, the nodes that once had the CA key.

    Of the nodes that have left the cluster only one is kept, which suffices to show that an outsider may know the key.
    """
    living = {host.node for host in txn.table(Host).values() if host.removed is None}
    known = {*txn.cluster.former_ca_holders, node}
    holders = (*sorted(known & living), *sorted(known - living)[:1])
    txn.set_cluster(msgspec.structs.replace(txn.cluster, former_ca_holders=holders))
