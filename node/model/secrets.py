"""Rows of an environment's secrets: its key, and what is sealed to it.

Every host has these rows, but only hosts of the environment can open the secrets.  node.plan.host.secret_keys decides
which hosts get the key; node.model.sealing has the encryption.
"""

from typing import ClassVar, Literal

import msgspec

from node.model.row import Row
from node.model.secret_purposes import certificate_purpose, file_purpose

CLUSTER_WIDE = 0
"""In place of an environment's id: the key and the secrets of the whole cluster, which every manager can open."""


class SealedSecret(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True, omit_defaults=True):
    """A secret that only hosts with the environment's key can read."""

    key_id: int
    """The EnvironmentKey to which it is sealed."""
    box: bytes
    """The ciphertext."""


class EnvironmentKey(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A key pair of an environment; the one with the highest id is in use, older ones only while secrets need them."""

    environment_id: int
    public: bytes
    """X25519, 32 bytes: seals secrets."""
    copies: dict[str, bytes] = {}
    """The private half, sealed to each host that has ever received it, by Host.seal_name."""


class RegistryConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The client-set fields that a Registry row shares with the command that creates it."""

    environment_id: int
    address: str
    """As in an image's name: `quay.io`, `registry.example:5000`, `docker.io`."""
    name: str | None = None
    description: str | None = None


class Registry(Row, RegistryConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A source of images that needs a login."""

    COUNTER: ClassVar[str] = "hosts"
    """The API's ids of registries and of hosts' storage pools both begin with `1sp`: they share one count."""
    state: Literal["active", "inactive", "removed"] = "active"


class RegistryCredential(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A login at a registry."""

    COUNTER: ClassVar[str] = "credentials"
    environment_id: int
    registry_id: int
    username: str = ""
    email: str = ""
    secret: SealedSecret | None = None
    """The password; None: there is none, or the last host that could read it has left."""
    name: str | None = None
    description: str | None = None
    state: Literal["active", "inactive", "removed"] = "active"


class Certificate(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A certificate for users' services, with its key."""

    COUNTER: ClassVar[str] = "credentials"
    environment_id: int
    name: str
    description: str | None = None
    cert: str
    """PEM."""
    chain: str | None = None
    """PEM of the certificates between it and a root."""
    secret: SealedSecret | None = None
    """The encrypted PEM private key; None if there is none, or the last host that could decrypt it has left."""
    state: Literal["active", "removed"] = "active"

    @property
    def secret_purpose(self) -> str:
        """The associated data with which `secret` is encrypted."""
        return certificate_purpose(self.uuid)


class Secret(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The contents of a file for containers; launch configs refer to it by its name, which never changes."""

    environment_id: int
    name: str
    description: str | None = None
    secret: SealedSecret | None = None
    """The value; None: the last host that could read it has left."""
    version: int = 1
    """Raised by each new value, but not by a new key."""
    state: Literal["active", "removed"] = "active"
    owner: int | None = None
    """The id of the stack that created the secret, if any.

    Such a secret is removed once unused: node.state.tables.stack_secrets.
    """

    @property
    def secret_purpose(self) -> str:
        """The associated data with which `secret` is encrypted."""
        return file_purpose(self.uuid)
