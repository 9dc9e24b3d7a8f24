"""Queries and garbage collection for environment keys and the secrets sealed (encrypted) to them.

Two invariants hold after every command: each secret is sealed to a key that some host of the cluster has, and no old
key is kept without a secret. When the last host with a key leaves, the `secret` of the affected rows becomes None.
"""

from collections.abc import Iterator
from itertools import chain
from typing import TYPE_CHECKING, cast

import msgspec

from node.model import (
    CLUSTER_WIDE,
    TABLES,
    AlertReceiver,
    AlertSilence,
    EnvironmentKey,
    Host,
    RefusedError,
    Registry,
    RegistryCredential,
    Row,
    SealedSecret,
    State,
)
from node.model.secret_purposes import password_purpose
from node.state.txn import Txn

MAX_SECRET_BYTES = 65 * 1024
"""Default limit on the encrypted size of a secret, such as a registry password or a TLS key."""
MAX_VALUE_BYTES = 500 * 1024
"""Maximum plaintext size of a secret for containers.

The command that re-encrypts a secret carries both ciphertexts, and must fit into one Raft log entry.
"""
MAX_SEALED_VALUE_BYTES = MAX_VALUE_BYTES + 1024
"""MAX_VALUE_BYTES plus room for the overhead of encryption."""

SECRET_ROW_TYPES = tuple(kind for kind in TABLES.values() if "secret" in kind.__struct_fields__)
"""Row types with a field `secret`. The keys of their secrets are kept, and key rotations reseal the secrets."""

if TYPE_CHECKING:

    class SecretRow(Row, frozen=True, kw_only=True):
        """The attributes of a row with a secret.  As a real base class it would change the order of stored fields."""

        secret: SealedSecret | None
        environment_id: int
        """The environment to whose key the secret is sealed, or CLUSTER_WIDE."""
        secret_purpose: str
        """One of node.model.secret_purposes; read it with `purpose_of`."""
else:
    SecretRow = Row


def secret_rows(tables: Txn | State) -> tuple[SecretRow, ...]:
    """Return all rows that can hold a secret."""
    rows = chain.from_iterable(tables.table(kind).values() for kind in SECRET_ROW_TYPES)
    return cast("tuple[SecretRow, ...]", tuple(rows))


def purpose_of(state: State, row: Row) -> str:
    """Return the purpose of a row's secret: the context string that is needed to seal and to open it.

    `state` is needed for a registry credential, whose purpose contains the address of its registry.
    """
    if isinstance(row, RegistryCredential):
        return password_purpose(state.registries[row.registry_id].address)
    return cast("SecretRow", row).secret_purpose


def keys_of(tables: Txn | State, environment_id: int) -> list[EnvironmentKey]:
    """Return an environment's keys, oldest first. New secrets are sealed to the last key."""
    keys = [key for key in tables.table(EnvironmentKey).values() if key.environment_id == environment_id]
    return sorted(keys, key=lambda key: key.id)


def secrets_of(tables: Txn | State, environment_id: int) -> Iterator[tuple[SecretRow, SealedSecret]]:
    """Yield `(row, secret)` for each row of an environment that holds a secret."""
    for row in secret_rows(tables):
        if row.environment_id == environment_id and row.secret is not None:
            yield row, row.secret


def living_seal_names(tables: Txn | State) -> set[str]:
    """Return the `seal_name` (public encryption key, in hex) of every host that is not removed.

    `EnvironmentKey.copies` stores each host's copy of a key under this name.
    """
    return {host.seal_name for host in tables.table(Host).values() if host.removed is None}


def check_secret(txn: Txn, environment_id: int, secret: SealedSecret | None, max_bytes: int = MAX_SECRET_BYTES) -> None:
    """Raise RefusedError if a secret is too large or not sealed to an existing key of its environment."""
    if secret is None:
        return
    key = txn.table(EnvironmentKey).get(secret.key_id)
    if key is None or key.environment_id != environment_id:
        raise RefusedError("Conflict", "the environment's key has just been changed: try again")
    if len(secret.box) > max_bytes:
        raise RefusedError("MaxLengthExceeded", f"a sealed secret has at most {max_bytes} bytes")


def drop_unused_keys(txn: Txn, environment_id: int) -> None:
    """Drop old keys that no secret is sealed to any more; the newest key stays."""
    old = keys_of(txn, environment_id)[:-1]
    used = {secret.key_id for _, secret in secrets_of(txn, environment_id)} if old else set()
    for key in old:
        if key.id not in used:
            txn.drop(EnvironmentKey, key.id)


def drop_lost_keys(txn: Txn) -> None:
    """Drop keys that no host has any more, and the secrets that are sealed to them."""
    living = living_seal_names(txn)
    lost = [key for key in txn.table(EnvironmentKey).values() if not living & key.copies.keys()]
    lost_ids = {key.id for key in lost}
    for environment_id in {key.environment_id for key in lost}:
        for row, secret in list(secrets_of(txn, environment_id)):
            if secret.key_id in lost_ids:
                txn.put(msgspec.structs.replace(row, secret=None))
    for key in lost:
        txn.drop(EnvironmentKey, key.id)


def remove_secrets(txn: Txn, environment_id: int) -> None:
    """Remove the registries, logins, certificates, secrets, join tokens, keys and alerts of a removed environment."""
    for registry in list(txn.table(Registry).values()):
        if registry.environment_id == environment_id and registry.removed is None:
            txn.put(msgspec.structs.replace(registry, state="removed", removed=txn.at))
    for row in secret_rows(txn):
        if row.environment_id != environment_id or row.removed is not None:
            continue
        if "state" in row.__struct_fields__:
            txn.put(msgspec.structs.replace(row, state="removed", removed=txn.at, secret=None))
        else:
            txn.drop(type(row), row.id)
    for key in keys_of(txn, environment_id):
        txn.drop(EnvironmentKey, key.id)
    alerts: list[AlertReceiver | AlertSilence] = [*txn.table(AlertReceiver).values(), *txn.table(AlertSilence).values()]
    for each in alerts:
        if each.scope == environment_id:
            txn.drop(type(each), each.id)
    drop_unused_keys(txn, CLUSTER_WIDE)
