"""Command handlers for environment keys, which encrypt secrets; node.plan.host.secret_keys decides who gets them.

An environment key is a key pair. Its private half is stored as *copies*, each sealed (encrypted) for one host.
"""

from collections.abc import Mapping
from typing import Any

import msgspec

from node.commands import AddEnvironmentKey, ResealSecrets, ShareEnvironmentKey
from node.model import CLUSTER_WIDE, TABLES, Done, EnvironmentKey, RefusedError
from node.state.handlers import handles
from node.state.secrets import (
    MAX_SEALED_VALUE_BYTES,
    MAX_SECRET_BYTES,
    check_secret,
    drop_unused_keys,
    keys_of,
    living_seal_names,
)
from node.state.tables.environments import live_environment
from node.state.txn import Txn

KEY_BYTES = 32
"""Size of the public half of an environment key."""
MAX_COPY_BYTES = 256


@handles(AddEnvironmentKey)
def add_environment_key(txn: Txn, command: AddEnvironmentKey) -> Done:
    """Add a new key to an environment. If two hosts race, the second is refused and uses the first one's key."""
    if command.environment_id != CLUSTER_WIDE:
        live_environment(txn, command.environment_id)
    keys = keys_of(txn, command.environment_id)
    if command.after != (keys[-1].id if keys else 0):
        raise RefusedError("Conflict", "another host has just made a key for this environment")
    if len(command.public) != KEY_BYTES:
        raise RefusedError("InvalidFormat", f"a key has {KEY_BYTES} bytes, this one {len(command.public)}", "public")
    copies = _living_copies(txn, command.copies)
    if not copies:
        raise RefusedError("InvalidReference", "none of the hosts that get this key is a member any more", "copies")
    key = EnvironmentKey(
        id=txn.next_id(EnvironmentKey),
        uuid=command.uuid,
        created=txn.at,
        environment_id=command.environment_id,
        public=command.public,
        copies=copies,
    )
    txn.put(key)
    drop_unused_keys(txn, command.environment_id)
    return Done("environment_key", key.id)


@handles(ShareEnvironmentKey)
def share_environment_key(txn: Txn, command: ShareEnvironmentKey) -> Done:
    """Store copies of an existing key for more hosts. Copies for removed hosts are ignored."""
    key = txn.table(EnvironmentKey).get(command.id)
    if key is None:
        raise RefusedError("Not Found", f"key {command.id} is not in use any more")
    txn.put(msgspec.structs.replace(key, copies=key.copies | _living_copies(txn, command.copies)))
    return Done("environment_key", key.id)


def _living_copies(txn: Txn, copies: Mapping[str, bytes]) -> dict[str, bytes]:
    if any(len(copy) > MAX_COPY_BYTES for copy in copies.values()):
        raise RefusedError("MaxLengthExceeded", f"a sealed key has at most {MAX_COPY_BYTES} bytes", "copies")
    living = living_seal_names(txn)
    return {name: copy for name, copy in copies.items() if name in living}


@handles(ResealSecrets)
def reseal_secrets(txn: Txn, command: ResealSecrets) -> Done:
    """Store secrets that a host has re-encrypted with a newer key, and delete the old keys that are now unused.

    A secret that has changed since the host read it is skipped. The result carries the number of replaced secrets.
    """
    for each in command.secrets:
        most_bytes = MAX_SEALED_VALUE_BYTES if each.table == "secrets" else MAX_SECRET_BYTES
        check_secret(txn, command.environment_id, each.secret, most_bytes)
    moved = 0
    for each in command.secrets:
        row: Any = txn.table(TABLES[each.table]).get(each.id)
        if row is not None and row.environment_id == command.environment_id and row.secret == each.before:
            txn.put(msgspec.structs.replace(row, secret=each.secret))
            moved += 1
    drop_unused_keys(txn, command.environment_id)
    return Done("secrets", moved)
