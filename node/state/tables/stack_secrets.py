"""Lifecycle of the secrets that a stack owns: the passwords and configs from its compose files.

These secrets are immutable. A change creates a new secret, which containers get by an upgrade, while the old secret
stays for a rollback. Secrets are removed when nothing refers to them. Passwords outlive their stack, since data left in
a volume may still need them.
"""

from collections.abc import Iterable, Mapping, Sequence

from msgspec.structs import replace

from node.commands import CreateSecret, StackSecret, UpdateSecret
from node.model import Secret, Service, Stack
from node.state.rules.secret_references import REFERENCE, map_texts, parse_reference, references_in
from node.state.secrets import drop_unused_keys
from node.state.tables.secret_files import create_secret, launches_in_environment, secrets_by_name, update_secret
from node.state.txn import Txn


def add_secrets(txn: Txn, stack: Stack, secrets: Sequence[StackSecret]) -> None:
    """Create or replace the secrets of a deployment."""
    known = secrets_by_name(txn, stack.environment_id) if secrets else {}
    for each in secrets:
        if (row := known.get(each.name)) and row.uuid == each.uuid and not each.is_owned:
            update_secret(txn, UpdateSecret(id=row.id, secret=each.secret))
            continue
        fields = {name: getattr(each, name) for name in ("uuid", "name", "description", "secret")}
        made = create_secret(txn, CreateSecret(environment_id=stack.environment_id, **fields))
        txn.put(replace(txn.table(Secret)[made.id], owner=stack.id if each.is_owned else None))


def drop_unused_stack_secrets(txn: Txn, stack_id: int) -> None:
    """Remove the stack's own secrets to which neither its variables, nor its releases, nor any launch config refer.

    If the stack has been removed, its remaining secrets are kept without an owner.
    """
    own = [row for row in txn.table(Secret).values() if row.owner == stack_id and row.removed is None]
    if not own:
        return
    stack = txn.table(Stack)[stack_id]
    needed = set(references_in([stack.variables, stack.previous and stack.previous.variables]))
    for release in stack.good_releases if stack.removed is None else ():
        needed.update(references_in([release.files.variables]), *(each.secrets for each in release.services))
    unclaimed = {row.name for row in own} - needed
    for _, launch in launches_in_environment(txn, stack.environment_id):
        if not unclaimed:
            break  # Mostly before the containers, which are many.
        unclaimed.difference_update(launch.secret_names)
    for row in sorted(own, key=lambda row: row.id):
        if row.name in unclaimed:
            txn.put(replace(row, state="removed", removed=txn.at, secret=None))
        elif stack.removed is not None:
            txn.put(replace(row, owner=None))
    drop_unused_keys(txn, stack.environment_id)


def restore_references(txn: Txn, services: Iterable[Service], now: Mapping[str, str], old: Mapping[str, str]) -> None:
    """Point the secret references in the metadata of `services` back to the old secrets, for a rollback.

    `now` and `old` are the stack's variables after and before the upgrade. The rest of the metadata is not rolled back.
    """
    changed = {
        text: old[name] for name, text in now.items() if parse_reference(text) and parse_reference(old.get(name, ""))
    }

    def restored(text: str) -> str:
        return REFERENCE.sub(lambda match: changed.get(match[0], match[0]), text)

    for each in services if changed else ():
        row = txn.table(Service)[each.id]
        txn.put(replace(row, metadata=map_texts(row.metadata, restored)))
