"""The file of a backup: a readable header, the encrypted contents, and a checksum.  No I/O, but slow: use a thread.

    corral-backup 2 LF   header, as JSON   LF   encrypted file key   chunks   SHA-256 of all before it

A random file key encrypts the chunks, and is itself encrypted to an X25519 public key, the recipient.  With a
passphrase, the recipient's key pair is derived from it.  The checksum tells damage from a wrong key, and needs no key.
The file key is bound to the header and each chunk to its position, so a new checksum hides no change.
protocol.seal has the ciphers.  The contents are compressed with Zstandard; in format 1, which is still read, with zlib.
"""

import base64
import hashlib
import unicodedata
import zlib
from collections.abc import Callable
from compression import zstd
from random import Random

import msgspec

from node.model.sealing import seal_text
from protocol.errors import AuthenticityError
from protocol.seal import (
    BOX_SEAL_BYTES,
    DATAGRAM_SEAL_BYTES,
    KEY_BYTES,
    MAX_STORED_BYTES,
    NONCE_BYTES,
    open_sealed,
    open_stored,
    public_of,
    seal_stored,
)

MAGIC, FORMAT = b"corral-backup ", b"2"
_DECOMPRESSORS: dict[bytes, Callable[[bytes], bytes]] = {
    MAGIC + b"1\n": zlib.decompress,
    MAGIC + b"2\n": zstd.decompress,
}
"""By the first line of a file."""
PUBLIC, PRIVATE = "corral-recipient-", "corral-private-key-"
"""The prefixes of the text forms of a public key and a private key."""
SALT_BYTES, CHECK_BYTES, SUM_BYTES = 16, 4, 32
"""The lengths of a passphrase's salt, of the checksum in a key's text form, and of the file's checksum."""
MIN_PASSPHRASE = 12


class BackupError(Exception):
    """A backup or a key cannot be used; the message says why, and quotes no secret."""


class Recipient(msgspec.Struct, frozen=True):
    """The key to which a backup is encrypted."""

    public: bytes
    salt: bytes = b""
    """Set if the private key comes from a passphrase."""

    @property
    def text(self) -> str:
        """The text form, `corral-recipient-...`, which `read_recipient` parses."""
        return _render_key(PUBLIC, self.public + self.salt)


class BackupHeader(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The unencrypted metadata of a backup. Later releases may add fields.

    `cluster` is the cluster's id, and `created` is in Unix milliseconds. `host` and `version` are the name and the
    Corral version of the host that made the backup.
    """

    cluster: str
    created: int
    index: int
    """Index of the last Raft log entry that the state includes."""
    feature_level: int
    """The version number of the cluster's feature set. A release that knows only lower levels cannot restore it."""
    version: str
    host: str
    recipient: str
    missing: tuple[str, ...] = ()
    """Descriptions of the keys that the backup lacks because no host supplied them."""
    missing_snapshots: tuple[str, ...] = ()
    """Descriptions of the etcd snapshots that the backup lacks."""

    @property
    def problem(self) -> str:
        """A message that says what the backup lacks; empty if it is complete."""
        lacks = "; ".join((*self.missing, *self.missing_snapshots))
        return f"it is incomplete, without {lacks}" if lacks else ""


class BackupContents(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The encrypted payload of a backup."""

    state: bytes
    """The cluster state, encoded as in a Raft snapshot."""
    term: int
    """The Raft term at the time of the backup."""
    gossip_key: bytes
    """The newest gossip key; it decrypts the other keys that all hosts share."""
    keys: dict[str, bytes]
    """Private keys by name, each sealed to the recipient by a host that holds it."""
    snapshots: dict[str, tuple[str, bytes]] = {}
    """Name and gzip file of each etcd snapshot, by the uuid of its control plane."""


def _render_key(prefix: str, raw: bytes) -> str:
    checked = raw + hashlib.sha256(raw).digest()[:CHECK_BYTES]
    return prefix + base64.b32encode(checked).decode().rstrip("=").lower()


def _read_key(prefix: str, text: str, *sizes: int) -> bytes:
    digits = text.removeprefix(prefix)
    try:
        raw = base64.b32decode(digits + "=" * (-len(digits) % 8), casefold=True)[:-CHECK_BYTES]
    except ValueError:
        raw = b""
    if len(raw) not in sizes or _render_key(prefix, raw) != text:
        raise BackupError(f"expected the whole key that begins with {prefix}, as `node backup keygen` makes it")
    return raw


def read_recipient(text: str) -> Recipient:
    """Parse the text form of a public key.

    A mistyped key raises BackupError, since no one could decrypt the backups made for it.
    """
    raw = _read_key(PUBLIC, text.strip(), KEY_BYTES, KEY_BYTES + SALT_BYTES)
    try:
        seal_text(raw[:KEY_BYTES], b"", "", Random(0))
    except ValueError:
        raise BackupError("nothing can be encrypted to this key: make one with `node backup keygen`") from None
    return Recipient(raw[:KEY_BYTES], raw[KEY_BYTES:])


def render_key_file(private: bytes) -> str:
    """Return the text of a file with a private key."""
    return f"# Opens Corral's backups for {Recipient(public_of(private)).text}\n{_render_key(PRIVATE, private)}\n"


def read_key_file(text: str) -> bytes:
    """Parse the private key from the text of a key file, or raise BackupError."""
    return _read_key(PRIVATE, next((word for word in text.split() if word.startswith(PRIVATE)), ""), KEY_BYTES)


def key_of_passphrase(passphrase: str, salt: bytes) -> bytes:
    """Derive a private key from a passphrase with scrypt. Uses 64 MiB; the cost parameters are part of the format."""
    typed = unicodedata.normalize("NFKC", passphrase).encode("utf-8", "replace")
    return hashlib.scrypt(typed, salt=salt, n=2**16, r=8, p=2, maxmem=2**27, dklen=KEY_BYTES)


def recipient_of_passphrase(passphrase: str, rng: Random) -> Recipient:
    """Derive a key pair from `passphrase` and a random salt, and return the public key with the salt.

    Backups that are encrypted to the result can be decrypted with the passphrase. Raises BackupError if the passphrase
    has fewer than MIN_PASSPHRASE characters.
    """
    if len(passphrase) < MIN_PASSPHRASE:
        raise BackupError(f"a passphrase has at least {MIN_PASSPHRASE} characters: it guards all keys of the cluster")
    salt = rng.randbytes(SALT_BYTES)
    return Recipient(public_of(key_of_passphrase(passphrase, salt)), salt)


def encode_backup(header: BackupHeader, contents: BackupContents, rng: Random) -> bytes:
    """Encrypt a backup to `header.recipient` and return the file's bytes. `rng` must be a SystemRandom."""
    head, key = MAGIC + FORMAT + b"\n" + msgspec.json.encode(header) + b"\n", rng.randbytes(KEY_BYTES)
    parts = [head, seal_text(read_recipient(header.recipient).public, key, _purpose(head), rng)]
    chunks = _cut(zstd.compress(msgspec.msgpack.encode(contents)), MAX_STORED_BYTES)
    for number, chunk in enumerate(chunks):
        parts.append(
            seal_stored(key, chunk, nonce=rng.randbytes(NONCE_BYTES), context=b"%d/%d" % (number, len(chunks)))
        )
    whole = b"".join(parts)
    return whole + hashlib.sha256(whole).digest()


def read_header(data: bytes) -> BackupHeader:
    """Check a whole file against its checksum and return its header, or raise BackupError."""
    return _split(data)[0]


def decode_backup(data: bytes, private: bytes) -> BackupContents:
    """Decrypt the backup file `data` with the recipient's `private` key; raises BackupError."""
    header, head, body = _split(data)
    recipient = read_recipient(header.recipient)
    if public_of(private) != recipient.public:
        raise BackupError("the passphrase is wrong" if recipient.salt else f"the key is not that of {recipient.text}")
    box_bytes = BOX_SEAL_BYTES + KEY_BYTES
    chunks = _cut(body[box_bytes:], DATAGRAM_SEAL_BYTES + MAX_STORED_BYTES)
    try:
        key = open_sealed(private, body[:box_bytes], context=_purpose(head).encode())
        plain = [open_stored((key,), each, context=b"%d/%d" % (at, len(chunks))) for at, each in enumerate(chunks)]
        decompress = _DECOMPRESSORS[head[: head.index(b"\n") + 1]]
        return msgspec.msgpack.decode(decompress(b"".join(plain)), type=BackupContents)
    except AuthenticityError, zlib.error, zstd.ZstdError:
        raise BackupError("the file was changed after it was made") from None
    except msgspec.MsgspecError:
        raise BackupError(f"release {header.version} has made it, and this one cannot read it") from None


def _split(data: bytes) -> tuple[BackupHeader, bytes, bytes]:
    """Return the header, the bytes up to its end, and the encrypted ones."""
    if not data.startswith(MAGIC):
        raise BackupError("it is no backup of Corral")
    if not data.startswith(tuple(_DECOMPRESSORS)):
        raise BackupError("it is damaged, or has the format of a later release")
    if hashlib.sha256(memoryview(data)[:-SUM_BYTES]).digest() != data[-SUM_BYTES:]:
        raise BackupError("it is damaged or cut short: its checksum is wrong")
    start = len(MAGIC + FORMAT) + 1
    end = data.find(b"\n", start) + 1
    try:
        return msgspec.json.decode(data[start:end], type=BackupHeader), data[:end], data[end:-SUM_BYTES]
    except msgspec.MsgspecError, ValueError:
        raise BackupError("its header cannot be read") from None


def _purpose(head: bytes) -> str:
    return f"key of backup {hashlib.sha256(head).hexdigest()}"


def _cut(data: bytes, size: int) -> list[bytes]:
    return [data[start : start + size] for start in range(0, len(data), size)]
