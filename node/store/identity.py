"""The node's data folder and its stored identity: id, keys, certificate and the cluster that it belongs to.

One checksummed file, `identity`, is written when a node founds or joins a cluster; a folder without it is unused. PEM
copies for the TLS library are next to it. All files are 0600 in a 0700 folder.
"""

import fcntl
import os
import shutil
from collections.abc import Sequence
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

import msgspec

from node.config import ApiTls
from node.model import OverlayMode
from node.runtime.errors import CannotRunError
from node.runtime.logs import describe_error
from node.store.files import CorruptFileError, read_checked, write_checked, write_private
from protocol.ids import NodeId

IDENTITY_VERSION = 1
MAX_SEEDS = 32
"""Maximum number of peer addresses in `Identity.seeds`."""


class Identity(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The identity of this node.  It contains secrets: never log it."""

    version: int = IDENTITY_VERSION
    node: NodeId
    name: str
    cluster_id: str
    environment_id: int
    ca_pem: str
    """The CA certificates that this node trusts, the signing CA first. There are several during a CA rotation."""
    certificate_pem: str
    key_pem: str
    gossip_key: bytes
    """The key that encrypted gossip when this host joined. node.auth.ring decrypts the keys of later rotations."""
    overlay_private: bytes
    """WireGuard (X25519) private key."""
    seal_private: bytes
    """The X25519 private key that decrypts secrets which were sealed (encrypted) for this node."""
    overlay_network: str
    overlay_mode: OverlayMode
    address: str
    """The advertised address; `--advertise` changes it at a later start."""
    address_is_own: bool = True
    """Whether `address` was on a local interface when it was chosen, unlike an address behind NAT.

    If such an address disappears from the interfaces, the host's address has changed.
    """
    peer_port: int
    api_port: int
    overlay_port: int
    api_tls: ApiTls = ApiTls()
    seeds: tuple[tuple[str, int], ...] = ()
    """Gossip addresses of other nodes, as last seen: where to find the cluster after a restart."""


def seeds_with(identity: Identity, addresses: Sequence[str]) -> tuple[tuple[str, int], ...]:
    """Return `identity.seeds` with `addresses` (`IP` or `IP:PORT`) in front; raise ValueError if one is invalid."""
    if len(addresses) > MAX_SEEDS:
        raise ValueError(f"name at most {MAX_SEEDS} addresses at a time")
    given = (_parse_seed(text, identity.peer_port) for text in addresses)
    return tuple(dict.fromkeys((*given, *identity.seeds)))[:MAX_SEEDS]


def _parse_seed(text: str, usual_port: int) -> tuple[str, int]:
    with suppress(ValueError):
        return str(ip_address(text)), usual_port
    address, _, port = text.rpartition(":")
    with suppress(ValueError):
        if 1 <= int(port) <= 65535:
            return str(ip_address(address.strip("[]"))), int(port)
    raise ValueError(f"{text[:60]!a} is no address: write 192.0.2.1, 192.0.2.1:8090 or [2001:db8::1]:8090")


class FolderInUseError(CannotRunError):
    """Another daemon uses this data folder."""


class DataFolder:
    """The node's own folder, used by one daemon at a time."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._lock: int | None = None

    @property
    def identity_file(self) -> Path:
        return self.path / "identity"

    @property
    def tls_file(self) -> Path:
        """Key and certificate in one PEM file."""
        return self.path / "node.pem"

    @property
    def api_tls_file(self) -> Path:
        """The API server's key and certificate, signed by the cluster's CA, in one PEM file."""
        return self.path / "api.pem"

    @property
    def log_file(self) -> Path:
        """The SQLite file with the Raft log, vote and snapshot."""
        return self.path / "state.db"

    @property
    def applying_file(self) -> Path:
        """The file that records the log entry being applied, so the next start knows which one crashed the daemon."""
        return self.path / "applying"

    @property
    def starts_file(self) -> Path:
        """The file that records this folder's location and the daemon's latest starts, to detect copies of it."""
        return self.path / "starts"

    @property
    def fence_file(self) -> Path:
        """Exists once this host has learned that the cluster has replaced it; see node.membership.fence."""
        return self.path / "fenced"

    @property
    def rotation_file(self) -> Path:
        """The file with the latest rotation of the gossip keys, encrypted. Gossip needs it before the log is read."""
        return self.path / "key-rotation"

    @property
    def former_cas_file(self) -> Path:
        """The file with the digests of replaced CAs.

        A join token names its CA by digest, so this lets the host recognise its original token after a CA rotation.
        """
        return self.path / "former-cas"

    def former_cas(self) -> list[bytes]:
        """Return the digests in `former_cas_file`; empty if it is missing or damaged."""
        try:
            return [bytes.fromhex(each) for each in self.former_cas_file.read_text().split()]
        except OSError, ValueError:
            return []

    def note_former_ca(self, digest: bytes) -> None:
        """Add a digest to `former_cas_file`."""
        digests = dict.fromkeys((*self.former_cas(), digest))
        write_private(self.former_cas_file, "".join(f"{each.hex()}\n" for each in digests).encode())

    @property
    def zone_file(self) -> Path:
        """The file that caches the records which this host's DNS server last served."""
        return self.path / "zone"

    def acquire(self) -> None:
        """Create the folder if necessary, and lock it for this process.

        Raises FolderInUseError if another process holds the lock.
        """
        self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        self.path.chmod(0o700)
        lock = self.path / "lock"
        while self._lock is None:
            descriptor = os.open(lock, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                # A daemon that ends removes its lock file: a lock on the removed file keeps no one out.
                is_the_file = lock.exists() and lock.stat().st_ino == os.fstat(descriptor).st_ino
            except OSError:
                os.close(descriptor)
                raise FolderInUseError(f"another daemon is running on {self.path}; stop it first") from None
            if is_the_file:
                self._lock = descriptor
            else:
                os.close(descriptor)

    def release(self) -> None:
        """Release the lock that `acquire` has taken, if it is held."""
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None

    def discard_if_fresh(self) -> None:
        """Delete the folder if it contains nothing but the lock file.

        A folder that cannot be deleted, such as a mount point, is left empty.
        """
        if {path.name for path in self.path.iterdir()} <= {"lock"}:
            (self.path / "lock").unlink(missing_ok=True)
            with suppress(OSError):
                self.path.rmdir()

    def load(self) -> Identity | None:
        """Return the identity, None for a new folder; CorruptFileError if the file is damaged."""
        try:
            content = read_checked(self.identity_file)
        except FileNotFoundError:
            return None
        try:
            return msgspec.json.decode(content, type=Identity)
        except msgspec.MsgspecError as error:
            raise CorruptFileError(
                f"{self.identity_file} was not written by this version: {describe_error(error)}"
            ) from None

    def save(self, identity: Identity) -> None:
        """Store `identity` for later starts.

        The TLS copy is written first, since it can be rebuilt from the identity.
        """
        write_private(self.tls_file, (identity.key_pem + identity.certificate_pem).encode())
        write_checked(self.identity_file, msgspec.json.encode(identity))

    def restore_tls_file(self, identity: Identity) -> None:
        """Rewrite `tls_file` from `identity` if the file is missing or differs."""
        content = (identity.key_pem + identity.certificate_pem).encode()
        if not self.tls_file.exists() or self.tls_file.read_bytes() != content:
            write_private(self.tls_file, content)

    def wipe(self) -> None:
        """Delete everything in the folder except the lock file.

        The identity is deleted first, so that after a crash part way through, the folder counts as unused.
        """
        for name in (self.identity_file.name, self.tls_file.name):
            (self.path / name).unlink(missing_ok=True)
        for path in self.path.iterdir():
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)
            elif path.name != "lock":
                path.unlink()
