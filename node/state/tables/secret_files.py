"""Command handlers and validation for the secrets that are mounted into containers as files.

Invariant: a secret exists for as long as a service, or a container that is not being removed, refers to it.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping

from msgspec.structs import replace

from node.commands import CreateSecret, RemoveSecret, UpdateSecret
from node.model import Container, Done, LaunchConfig, RefusedError, Secret, SecretMount, Service, Stack, State
from node.model.images import image_name_error
from node.model.local_images import is_local
from node.state.handlers import handles
from node.state.protection import launches_in
from node.state.rules.engine import MAX_UID
from node.state.rules.secret_references import check_references
from node.state.secrets import MAX_SEALED_VALUE_BYTES, check_secret, drop_unused_keys
from node.state.tables.environments import live_environment
from node.state.txn import Txn

NAME_CHARS = "A-Za-z0-9_.-"
MAX_NAME = 128
MAX_MOUNTS = 100
"""Maximum number of secret mounts per container."""
MAX_TARGET = 1024
"""Maximum length of the path at which a secret is mounted, in characters."""
MAX_MODE = 0o777
"""Highest file permission bits of a mounted secret."""
MAX_NAMED_USERS = 5
"""How many of the services and containers that use a secret an error message lists."""

_NAME = re.compile(rf"[{NAME_CHARS}]{{1,{MAX_NAME}}}\Z")


def secrets_by_name(tables: Txn | State, environment_id: int) -> dict[str, Secret]:
    """Return the secrets of an environment by name. Names are case-sensitive, like file names."""
    rows = tables.table(Secret).values()
    return {row.name: row for row in rows if row.environment_id == environment_id and row.removed is None}


def secrets_version(launch: LaunchConfig, secrets: Mapping[str, Secret]) -> int:
    """Return a number that rises whenever one of a container's secrets gets a new value; 0 if it has none."""
    return sum(secrets[mount.name].version for mount in launch.secrets if mount.name in secrets)


def uses_of(tables: Txn | State, secret: Secret) -> Iterator[tuple[Service | Container, LaunchConfig]]:
    """Yield each launch config that names a secret, with its service or its stand-alone container."""
    for user, launch in launches_in_environment(tables, secret.environment_id):
        if secret.name in launch.secret_names:
            yield user, launch


def launches_in_environment(
    tables: Txn | State, environment_id: int
) -> Iterator[tuple[Service | Container, LaunchConfig]]:
    """Yield each launch config that may need secrets, with its service or its stand-alone container."""
    services = tables.table(Service)
    for service in services.values():
        if service.environment_id == environment_id and service.removed is None:
            yield from ((service, each) for each in launches_in(service))
    # After a canceled upgrade, containers may have a launch config that their service has not.
    for row in tables.table(Container).values():
        is_wanted = row.desired != "removed" and row.removed is None
        if (row.launch.secrets or row.launch.secret_references) and row.environment_id == environment_id and is_wanted:
            yield services.get(row.service_id or 0, row), row.launch


def _live_secret(txn: Txn, secret_id: int) -> Secret:
    row = txn.table(Secret).get(secret_id)
    if row is None or row.removed is not None:
        raise RefusedError("Not Found", f"there is no secret 1sec{secret_id}: see `node secret ls`")
    return row


def _check_name(name: str, field: str) -> None:
    if not _NAME.match(name):
        message = f"the name of a secret has 1 to {MAX_NAME} letters, digits, _, . or -, got {name[:80]!a}"
        raise RefusedError("InvalidCharacters", message, field)


@handles(CreateSecret)
def create_secret(txn: Txn, command: CreateSecret) -> Done:
    live_environment(txn, command.environment_id)
    _check_name(command.name, "name")
    if command.name in secrets_by_name(txn, command.environment_id):
        message = f"there is a secret {command.name} already: `node secret update` gives it another value"
        raise RefusedError("NotUnique", message, "name")
    check_secret(txn, command.environment_id, command.secret, MAX_SEALED_VALUE_BYTES)
    row = txn.new_row(Secret, command)
    txn.put(row)
    return Done("secret", row.id)


@handles(UpdateSecret)
def update_secret(txn: Txn, command: UpdateSecret) -> Done:
    """Change a secret's value or description.

    With a new value, active services that use it become `updating-active` at once, so that clients can wait for them.
    """
    row = _live_secret(txn, command.id)
    if command.description is not None:
        row = replace(row, description=command.description)
    if command.secret is not None and (command.same_as != row.version or row.secret is None):
        check_secret(txn, row.environment_id, command.secret, MAX_SEALED_VALUE_BYTES)
        row = replace(row, secret=command.secret, version=row.version + 1)
        services = {user.id: user for user, _ in uses_of(txn, row) if isinstance(user, Service)}
        for service in services.values():
            if service.state == "active":
                txn.put(replace(service, state="updating-active"))
    txn.put(row)
    drop_unused_keys(txn, row.environment_id)
    return Done("secret", row.id)


@handles(RemoveSecret)
def remove_secret(txn: Txn, command: RemoveSecret) -> Done:
    row = _live_secret(txn, command.id)
    users = sorted({_title(txn, user) for user, _ in uses_of(txn, row)})
    if users:
        named = ", ".join(users[:MAX_NAMED_USERS]) + (", …" if len(users) > MAX_NAMED_USERS else "")
        remedy = "remove what uses it, or finish an upgrade that leaves it out"
        raise RefusedError("Conflict", f"secret {row.name} is used by {named}: {remedy}")
    txn.put(replace(row, state="removed", removed=txn.at, secret=None))
    drop_unused_keys(txn, row.environment_id)
    return Done("secret", row.id)


def _title(txn: Txn, user: Service | Container) -> str:
    if isinstance(user, Container):
        return f"container {user.title}"
    return f"service {txn.table(Stack)[user.stack_id].name}/{user.name}"


def check_secrets(txn: Txn, launch: LaunchConfig, environment_id: int) -> None:
    """Refuse secrets that cannot be mounted, or that the environment does not have."""
    if not launch.secret_names:
        return
    check_references(launch)
    check_mounts(launch)
    known = secrets_by_name(txn, environment_id)
    for name in launch.secret_names:
        if name not in known:
            _check_name(name, "secretReferences")
            message = f"the environment has no secret {name}: add it with `node secret create {name} FILE`"
            raise RefusedError("InvalidReference", message, "secrets")


def check_mounts(launch: LaunchConfig) -> None:
    """Raise RefusedError if the secret mounts are too many, collide with other mounts, or have invalid fields."""
    if len(launch.secrets) > MAX_MOUNTS:
        raise RefusedError("MaxLimitExceeded", f"a container has at most {MAX_MOUNTS} secrets", "secrets")
    volumes = (posixpath.normpath(volume.split(":")[:2][-1]) for volume in launch.data_volumes)
    targets = (mount.target for mount in launch.secrets)
    places = [f"{path}/" for path in ("/etc/resolv.conf", *volumes, *launch.tmpfs, *targets)]
    for mount in launch.secrets:
        _check_mount(mount)
        if mount.is_from_project:
            uses = places.count(f"{mount.target}/") - bool(launch.volume_at(mount.target))
        else:
            uses = sum(place.startswith(f"{mount.target}/") for place in places)
        if uses > 1:
            message = f"something else is mounted at or below {mount.target[:80]}: give {mount.name} another target"
            raise RefusedError("NotUnique", message, "secrets")


def _check_mount(mount: SecretMount) -> None:
    _check_name(mount.name, "secrets")
    root, *parts = mount.target.split("/")
    is_plain = parts and not root and not {"", ".", ".."}.intersection(parts) and min(mount.target) >= " "
    if not is_plain or len(mount.target) > MAX_TARGET or (mount.is_from_project and ":" in mount.target):
        message = f"expected the full path of a file, such as /run/secrets/{mount.name}, got {mount.target[:80]!a}"
        raise RefusedError("InvalidFormat", message, "secrets")
    if mount.image and (not mount.is_from_project or not is_local(mount.image) or image_name_error(mount.image)):
        raise RefusedError("InvalidOption", "`image` is a local image, for a project-file or project-folder", "secrets")
    if not (0 <= mount.uid <= MAX_UID and 0 <= mount.gid <= MAX_UID):
        raise RefusedError("InvalidOption", f"expected a uid and a gid from 0 to {MAX_UID}", "secrets")
    if not 0 <= mount.mode <= MAX_MODE:
        raise RefusedError("InvalidOption", f"expected a mode up to octal 777, got octal {mount.mode:o}", "secrets")
