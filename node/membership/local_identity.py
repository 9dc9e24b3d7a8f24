"""This host's identity as it is now.  Only this module writes the identity file while the daemon runs.

The identity holds the node's id, addresses, keys and certificates.
"""

import ssl
from dataclasses import dataclass, field
from functools import lru_cache

import msgspec
import trio

from node.ports import Offload
from node.replica_ports import Unavailable
from node.store.identity import DataFolder, Identity
from protocol.pki import is_worker_certificate


@dataclass(slots=True, eq=False)
class LocalIdentity:
    """Holds the identity, and saves changes to it."""

    folder: DataFolder
    current: Identity
    offload: Offload = trio.to_thread.run_sync
    _saving: trio.Lock = field(default_factory=trio.Lock)

    @property
    def has_worker_certificate(self) -> bool:
        return _is_of_worker(self.current.certificate_pem)

    async def save(self, **changes: object) -> None:
        """Change fields on disk and in memory; if the disk fails, raise Unavailable and change nothing."""
        async with self._saving:  # Without the lock, two writers could mix their files or save the older one last.
            identity = msgspec.structs.replace(self.current, **changes)
            try:
                await self.offload(self.folder.save, identity)
            except OSError as error:
                raise Unavailable(f"{self.folder.identity_file}: {error.strerror or error}") from error
            self.current = identity

    async def note_former_ca(self, digest: bytes) -> None:
        """Record on disk the digest of a cluster CA that is being replaced. Raises Unavailable if the disk fails."""
        try:
            await self.offload(self.folder.note_former_ca, digest)
        except OSError as error:
            raise Unavailable(f"{self.folder.former_cas_file}: {error.strerror or error}") from error

    def set_unsaved(self, **changes: object) -> None:
        """Change fields of the identity in memory only. For use when `save` has failed."""
        self.current = msgspec.structs.replace(self.current, **changes)


@lru_cache(maxsize=64)
def _is_of_worker(certificate_pem: str) -> bool:
    return is_worker_certificate(ssl.PEM_cert_to_DER_cert(certificate_pem))
