"""Raft log commands for image registries, their logins, certificates, container secrets and encryption keys.

Each environment (an isolated set of hosts) has a key pair, the environment key. Secret values are sealed (encrypted) to
its public key before they enter a command. `copies` holds the private key, sealed to each host separately and keyed by
`Host.seal_name`.
"""

from typing import Literal

import msgspec

from node.commands.command import Command
from node.model import RegistryConfig, SealedSecret

SecretTable = Literal[
    "registry_credentials", "certificates", "tokens", "secrets", "domain_issuers", "domain_certificates",
    "backup_repositories", "catalog_sources", "second_factors", "login_providers", "external_accounts", "machines",
    "control_planes", "alert_receivers", "dns_providers", "git_sources",
]  # fmt: skip
"""The names of the state's tables whose rows hold a sealed secret."""


class CreateRegistry(Command, RegistryConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Add a registry that needs a login."""

    SUBMITTED_BY = "user"
    INSERTS_INTO = "registries"

    uuid: str


class UpdateRegistry(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Change a registry; None leaves a field as it is.  Removing it also removes its logins."""

    SUBMITTED_BY = "user"
    UPDATES_TABLE = "registries"

    id: int
    name: str | None = None
    description: str | None = None
    state: Literal["active", "inactive", "removed"] | None = None


class CreateRegistryCredential(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Add a login for a registry; the newest active one is used."""

    SUBMITTED_BY = "user"

    uuid: str
    registry_id: int
    username: str = ""
    email: str = ""
    secret: SealedSecret | None = None
    name: str | None = None
    description: str | None = None


class UpdateRegistryCredential(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Change a login; None leaves a field as it is."""

    SUBMITTED_BY = "user"
    UPDATES_TABLE = "registry_credentials"

    id: int
    username: str | None = None
    email: str | None = None
    secret: SealedSecret | None = None
    name: str | None = None
    description: str | None = None
    state: Literal["active", "inactive", "removed"] | None = None


class CreateCertificate(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Add a certificate and its sealed key; the sender has checked that they belong together."""

    SUBMITTED_BY = "user"
    INSERTS_INTO = "certificates"

    uuid: str
    environment_id: int
    name: str
    cert: str
    secret: SealedSecret
    chain: str | None = None
    description: str | None = None


class UpdateCertificate(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Change, renew or remove a certificate; None leaves a field as it is, an empty chain removes the chain."""

    SUBMITTED_BY = "user"
    UPDATES_TABLE = "certificates"

    id: int
    name: str | None = None
    description: str | None = None
    cert: str | None = None
    chain: str | None = None
    secret: SealedSecret | None = None
    state: Literal["removed"] | None = None


class CreateSecret(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Add a secret for containers."""

    SUBMITTED_BY = "user"
    INSERTS_INTO = "secrets"

    uuid: str
    environment_id: int
    name: str
    secret: SealedSecret
    description: str | None = None


class UpdateSecret(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Change a secret; None leaves a field as it is.  A new value restarts the containers that have the old one."""

    SUBMITTED_BY = "user"
    UPDATES_TABLE = "secrets"

    id: int
    description: str | None = None
    secret: SealedSecret | None = None
    same_as: int | None = None
    """The secret's version number, if the sender found that it already has the value in `secret`.

    If that version is still the latest, the value does not count as changed.
    """


class RemoveSecret(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Remove a secret that nothing uses."""

    SUBMITTED_BY = "user"

    id: int


class AddEnvironmentKey(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Add a new key pair to an environment: either its first key, or a replacement for the current key.

    The key is replaced when a host that should no longer have access holds a copy of it.
    """

    SUBMITTED_BY = "host"

    uuid: str
    environment_id: int
    after: int
    """The id of the newest key that the sender knows; 0 for none.

    Refused if there is a newer key, so that only one of two racing hosts succeeds.
    """
    public: bytes
    """The X25519 public key."""
    copies: dict[str, bytes]


class ShareEnvironmentKey(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Add sealed copies of an environment key for the hosts that should have it."""

    SUBMITTED_BY = "host"

    id: int
    copies: dict[str, bytes]


class Resealed(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The re-encrypted secret for the row `id` of `table`. Ignored if the row no longer holds `before`."""

    table: SecretTable
    id: int
    before: SealedSecret
    secret: SealedSecret | None
    """The re-encrypted secret; None if a host with the key could not decrypt it, so nobody can."""


class ResealSecrets(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Replace secrets sealed to an old environment key by versions sealed to the current one."""

    SUBMITTED_BY = "host"

    environment_id: int
    secrets: tuple[Resealed, ...]
