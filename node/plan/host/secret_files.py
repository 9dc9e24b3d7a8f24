"""Which secrets a host writes before it starts a container.

Pure: values stay sealed here; node.host.agent opens them for the moment in which it writes the files.
"""

from dataclasses import dataclass, field
from functools import cached_property

import msgspec

from node.model import Container, Host, Secret, SecretMount, State
from node.state.tables.secret_files import secrets_by_name, secrets_version


@dataclass(frozen=True, slots=True)
class SealedFile:
    """One secret of a container, as its host sees it."""

    mount: SecretMount
    row: Secret = field(repr=False)
    key: bytes | None = field(repr=False)
    """This host's copy of the key to which the value is sealed."""


class SealedFiles(msgspec.Struct, frozen=True):
    """All secrets of a container."""

    files: tuple[SealedFile, ...]
    version: int


class HostSecrets:
    """The secrets of a host's environment; they are looked up only if a container has some."""

    def __init__(self, state: State, host: Host) -> None:
        self._state = state
        self._host = host

    @cached_property
    def _by_name(self) -> dict[str, Secret]:
        return secrets_by_name(self._state, self._host.environment_id)

    def version_for(self, row: Container) -> int:
        """Return the version that the files of a container should have."""
        return secrets_version(row.launch, self._by_name)

    def files_for(self, row: Container) -> SealedFiles:
        return SealedFiles(tuple(map(self._file, row.launch.secrets)), self.version_for(row))

    def _file(self, mount: SecretMount) -> SealedFile:
        row = self._by_name[mount.name]
        copies = {} if row.secret is None else self._state.environment_keys[row.secret.key_id].copies
        return SealedFile(mount, row, copies.get(self._host.seal_name))
