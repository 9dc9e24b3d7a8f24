"""Looks up the secrets that a host must provide before it starts a container.

Pure: values stay sealed (encrypted) here; node.capabilities.keys.secret_values decrypts them only to write the files.
"""

from dataclasses import dataclass, field
from functools import cached_property

import msgspec

from node.model import Container, Host, Secret, SecretMount, State
from node.state.tables.secret_files import secrets_by_name, secrets_version


@dataclass(frozen=True, slots=True)
class SealedValue:
    """An encrypted secret, with this host's copy of its key."""

    row: Secret = field(repr=False)
    key: bytes | None = field(repr=False)
    """This host's copy of the key that decrypts the value; None if it has no copy."""


@dataclass(frozen=True, slots=True)
class SealedFile(SealedValue):
    """A secret that a container mounts."""

    mount: SecretMount


class SealedFiles(msgspec.Struct, frozen=True):
    """All secrets of a container."""

    files: tuple[SealedFile, ...]
    version: int
    """The result of `HostSecrets.version_for` for these files."""
    referenced: tuple[SealedValue, ...] = ()
    """The secrets that the container's configuration refers to as `${secret:NAME}`."""


class HostSecrets:
    """Looks up the secrets of a host's environment by name. The index is built on first use."""

    def __init__(self, state: State, host: Host) -> None:
        self._state = state
        self._host = host

    @cached_property
    def _by_name(self) -> dict[str, Secret]:
        return secrets_by_name(self._state, self._host.environment_id)

    def version_for(self, row: Container) -> int:
        """Return the version of the secrets that the container `row` mounts, or 0 if it mounts none.

        The version rises whenever any of these secrets gets a new value.
        """
        return secrets_version(row.launch, self._by_name)

    def files_for(self, row: Container) -> SealedFiles:
        """Return the secrets that a container mounts or refers to. Raises KeyError if one does not exist."""
        referenced = tuple(map(self.value_of, row.launch.secret_references))
        return SealedFiles(tuple(map(self._file, row.launch.secrets)), self.version_for(row), referenced)

    def has(self, name: str) -> bool:
        return name in self._by_name

    def value_of(self, name: str) -> SealedValue:
        """Return the encrypted secret called `name`, with this host's key for it. Raises KeyError if there is none."""
        row = self._by_name[name]
        copies = {} if row.secret is None else self._state.environment_keys[row.secret.key_id].copies
        return SealedValue(row, copies.get(self._host.seal_name))

    def _file(self, mount: SecretMount) -> SealedFile:
        value = self.value_of(mount.name)
        return SealedFile(value.row, value.key, mount)
