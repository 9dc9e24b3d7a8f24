"""Encrypts an environment's secrets so that only hosts with the environment's key can read them.

A secret is sealed to the environment's public key; the private key is sealed to each host that may have it.  Both use
protocol.seal.  The purpose of a secret is part of the encryption: a secret cannot be opened for another purpose.  Pure.
"""

from collections.abc import Mapping
from random import Random

from node.model import EnvironmentKey, Host, SealedSecret
from protocol.errors import AuthenticityError
from protocol.seal import KEY_BYTES, NONCE_BYTES, new_private_key, open_sealed, public_of, seal_to

_KEY_PURPOSE = b"corral environment key"


def seal_secret(key: EnvironmentKey, text: str | bytes, purpose: str, rng: Random) -> SealedSecret:
    """Encrypt `text` with the environment's public key. `rng` must be cryptographically secure."""
    return SealedSecret(key.id, seal_text(key.public, text, purpose, rng))


def seal_text(public: bytes, text: str | bytes, purpose: str, rng: Random) -> bytes:
    """Encrypt `text` with the public half of an environment's key."""
    return seal_bytes(public, text.encode() if isinstance(text, str) else text, purpose.encode(), rng)


def open_bytes(private: bytes, secret: SealedSecret, purpose: str) -> bytes:
    """Decrypt a secret with the environment's private key, or raise AuthenticityError."""
    return open_sealed(private, secret.box, context=purpose.encode())


def open_secret(private: bytes, secret: SealedSecret, purpose: str) -> str:
    """As `open_bytes`, for a secret that is a text."""
    try:
        return open_bytes(private, secret, purpose).decode()
    except UnicodeDecodeError:
        raise AuthenticityError("expected a text in this secret") from None


def generate_key_pair(rng: Random) -> tuple[bytes, bytes]:
    """Return the private and public half of a new key."""
    private = new_private_key(rng.randbytes(KEY_BYTES))
    return private, public_of(private)


def copy_key(private: bytes, host: Host, rng: Random) -> Mapping[str, bytes]:
    """Encrypt an environment's private key for `host`, and return it as an entry for `EnvironmentKey.copies`.

    The result is empty if the host has no valid public key.
    """
    try:
        return {host.seal_name: seal_key_to(host.seal_key, private, rng)}
    except ValueError:
        return {}


def seal_key_to(seal_key: bytes, private: bytes, rng: Random) -> bytes:
    """Encrypt an environment's `private` key to a host's public `seal_key`; ValueError if `seal_key` is invalid."""
    return seal_bytes(seal_key, private, _KEY_PURPOSE, rng)


def open_copy(seal_private: bytes, copy: bytes) -> bytes:
    """Decrypt a `copy` of an environment's key with the host's private key `seal_private`.

    Raises AuthenticityError if that fails.
    """
    return open_sealed(seal_private, copy, context=_KEY_PURPOSE)


def open_key(seal_private: bytes, key: EnvironmentKey) -> bytes:
    """Return an environment's private key; AuthenticityError if this host has no copy."""
    return open_copy(seal_private, key.copies.get(public_of(seal_private).hex(), b""))


def seal_bytes(public: bytes, plaintext: bytes, context: bytes, rng: Random) -> bytes:
    """Encrypt `plaintext` to the key `public`. Decrypting needs the same `context`.

    `rng` supplies the ephemeral key and the nonce, and must be cryptographically secure.
    """
    ephemeral = new_private_key(rng.randbytes(KEY_BYTES))
    return seal_to(public, plaintext, ephemeral_private=ephemeral, nonce=rng.randbytes(NONCE_BYTES), context=context)
