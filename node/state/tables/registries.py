"""Command handlers for image registries, their credentials, and TLS certificates.

Handlers cannot decrypt a sealed secret. They only check that it is sealed to a key of the right environment.
"""

from collections.abc import Iterable

import msgspec

from node.commands import (
    CreateCertificate,
    CreateRegistry,
    CreateRegistryCredential,
    UpdateCertificate,
    UpdateRegistry,
    UpdateRegistryCredential,
)
from node.model import Certificate, Done, LaunchConfig, RefusedError, Registry, RegistryCredential, Service
from node.model.casing import lowercase
from node.model.images import read_registry, registry_of
from node.state.handlers import handles
from node.state.rules.configs import check_free_name
from node.state.secrets import check_secret, drop_unused_keys
from node.state.tables.environments import live_environment
from node.state.traffic.balancers import why_in_use
from node.state.traffic.certificates import names_served_with
from node.state.txn import Txn

MAX_REGISTRIES = 200
MAX_CREDENTIALS = 1000
MAX_CERTIFICATES = 200
"""Maximum number of certificates per environment.

Certificates and credentials are limited because a rotation of the environment's key re-encrypts them all.
"""
MAX_LOGIN = 4096
"""Maximum length of a credential's user name or email address, in characters."""
MAX_PEM = 65_535
"""Maximum length of a certificate or of its chain, in characters."""


def live_registry(txn: Txn, registry_id: int) -> Registry:
    """Return the registry; raise RefusedError if it is missing or removed."""
    row = txn.table(Registry).get(registry_id)
    if row is None or row.removed is not None:
        raise RefusedError(
            "InvalidReference", f"there is no registry 1sp{registry_id}: see `node registry ls`", "registryId"
        )
    return row


def _check_count(rows: Iterable[Registry | RegistryCredential | Certificate], environment_id: int, most: int) -> None:
    count = sum(row.environment_id == environment_id and row.removed is None for row in rows)
    if count >= most:
        raise RefusedError("MaxLimitExceeded", f"the environment has {count} of them already, and {most} are the most")


def _check_label(name: str | None, what: str) -> None:
    if name:
        check_free_name(name, what)


def _check_length(text: str | None, longest: int, field: str) -> None:
    if text is not None and len(text) > longest:
        raise RefusedError("MaxLengthExceeded", f"{field} has more than {longest} characters", field)


@handles(CreateRegistry)
def create_registry(txn: Txn, command: CreateRegistry) -> Done:
    live_environment(txn, command.environment_id)
    _check_label(command.name, "registry")
    try:
        address = read_registry(command.address)
    except ValueError as error:
        raise RefusedError("InvalidFormat", str(error), "serverAddress") from None
    _check_unused(txn, address, command.environment_id)
    _check_count(txn.table(Registry).values(), command.environment_id, MAX_REGISTRIES)
    row = txn.new_row(Registry, command, address=address)
    txn.put(row)
    return Done("registry", row.id)


def _check_unused(txn: Txn, address: str, environment_id: int) -> None:
    for other in txn.table(Registry).values():
        if other.environment_id == environment_id and other.removed is None and other.address == address:
            message = f"the environment has the registry {address} already, as {other.id}: add the login to that"
            raise RefusedError("ServerAddressUsed", message, "serverAddress")


@handles(UpdateRegistry)
def update_registry(txn: Txn, command: UpdateRegistry) -> Done:
    """Change or remove a registry. Removing it also removes its credentials."""
    row = txn.table(Registry).get(command.id)
    if row is None or row.removed is not None:
        raise RefusedError("Not Found", f"there is no registry 1sp{command.id}: see `node registry ls`")
    _check_label(command.name, "registry")
    removed = txn.at if command.state == "removed" else None
    updates = _given_fields(command, "name", "description", "state")
    txn.put(msgspec.structs.replace(row, removed=removed, **updates))
    if removed is not None:
        for login in list(txn.table(RegistryCredential).values()):
            if login.registry_id == row.id and login.removed is None:
                txn.put(msgspec.structs.replace(login, state="removed", removed=removed, secret=None))
        drop_unused_keys(txn, row.environment_id)
    return Done("registry", row.id)


@handles(CreateRegistryCredential)
def create_credential(txn: Txn, command: CreateRegistryCredential) -> Done:
    registry = live_registry(txn, command.registry_id)
    _check_login(command)
    check_secret(txn, registry.environment_id, command.secret)
    _check_count(txn.table(RegistryCredential).values(), registry.environment_id, MAX_CREDENTIALS)
    row = txn.new_row(RegistryCredential, command, environment_id=registry.environment_id, registry_id=registry.id)
    txn.put(row)
    return Done("registry_credential", row.id)


@handles(UpdateRegistryCredential)
def update_credential(txn: Txn, command: UpdateRegistryCredential) -> Done:
    """Change or remove a registry credential."""
    row = txn.table(RegistryCredential).get(command.id)
    if row is None or row.removed is not None:
        raise RefusedError("Not Found", f"there is no login 1c{command.id} at a registry: see `node registry ls`")
    _check_login(command)
    check_secret(txn, row.environment_id, command.secret)
    removed = txn.at if command.state == "removed" else None
    updates = _given_fields(command, "username", "email", "secret", "name", "description", "state")
    changed = msgspec.structs.replace(row, removed=removed, **updates)
    txn.put(changed if removed is None else msgspec.structs.replace(changed, secret=None))
    drop_unused_keys(txn, row.environment_id)
    return Done("registry_credential", row.id)


def _check_login(command: CreateRegistryCredential | UpdateRegistryCredential) -> None:
    _check_label(command.name, "login")
    _check_length(command.username, MAX_LOGIN, "publicValue")
    _check_length(command.email, MAX_LOGIN, "email")


@handles(CreateCertificate)
def create_certificate(txn: Txn, command: CreateCertificate) -> Done:
    live_environment(txn, command.environment_id)
    _check_certificate(txn, command, command.environment_id)
    _check_count(txn.table(Certificate).values(), command.environment_id, MAX_CERTIFICATES)
    row = txn.new_row(Certificate, command, chain=command.chain or None)
    txn.put(row)
    return Done("certificate", row.id)


@handles(UpdateCertificate)
def update_certificate(txn: Txn, command: UpdateCertificate) -> Done:
    """Change or remove a certificate. Removal is refused while a load balancer serves it."""
    row = txn.table(Certificate).get(command.id)
    if row is None or row.removed is not None:
        raise RefusedError("Not Found", f"there is no certificate 1c{command.id}: see `node certificate ls`")
    _check_certificate(txn, command, row.environment_id)
    removed = txn.at if command.state == "removed" else None
    if removed is not None and (why := why_in_use(txn.table(Service), row)) is not None:
        raise RefusedError("Conflict", why)
    if command.name not in (None, row.name) and (names := names_served_with(txn.table(Service), row)):
        raise RefusedError(
            "Conflict", f"{names[0]} knows the certificate by this name: see `node domain update`", "name"
        )
    updates = _given_fields(command, "name", "description", "cert", "chain", "secret", "state")
    changed = msgspec.structs.replace(row, removed=removed, **updates)
    secret = changed.secret if removed is None else None
    txn.put(msgspec.structs.replace(changed, chain=changed.chain or None, secret=secret))
    drop_unused_keys(txn, row.environment_id)
    return Done("certificate", row.id)


def _check_certificate(txn: Txn, command: CreateCertificate | UpdateCertificate, environment_id: int) -> None:
    if command.name is not None:
        check_free_name(command.name, "certificate")
        besides = command.id if isinstance(command, UpdateCertificate) else 0
        for other in txn.table(Certificate).values():
            same = other.environment_id == environment_id and lowercase(other.name) == lowercase(command.name)
            if same and other.removed is None and other.id != besides:
                raise RefusedError("NotUnique", f"certificate 1c{other.id} is already called {other.name}", "name")
    _check_length(command.cert, MAX_PEM, "cert")
    _check_length(command.chain, MAX_PEM, "certChain")
    check_secret(txn, environment_id, command.secret)


def _given_fields(command: msgspec.Struct, *fields: str) -> dict[str, object]:
    """Return the named fields of an update command that are not None."""
    return {field: value for field in fields if (value := getattr(command, field)) is not None}


def check_pull_login(txn: Txn, launch: LaunchConfig, environment_id: int) -> None:
    """Raise RefusedError unless the requested credential belongs to the environment and to the image's registry."""
    if launch.registry_credential_id is None:
        return
    row = txn.table(RegistryCredential).get(launch.registry_credential_id)
    if row is None or row.removed is not None or row.environment_id != environment_id:
        message = (
            f"the environment has no login 1c{launch.registry_credential_id} at a registry: see `node registry ls`"
        )
        raise RefusedError("InvalidReference", message, "registryCredentialId")
    address, wanted = txn.table(Registry)[row.registry_id].address, registry_of(launch.image)
    if address != wanted:
        # Otherwise a user who may start containers could have the password sent to a registry of their own.
        message = f"this login is for {address}, and {launch.image[:80]} comes from {wanted}: choose another or none"
        raise RefusedError("InvalidReference", message, "registryCredentialId")
