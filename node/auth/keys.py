"""API keys: creates, hashes and compares them.  (node.auth.ring has the cluster's own keys.)

The formats are Rancher's: the access key has 20 upper-case hex digits, the secret 40 alphanumerics without
the look-alikes O 0 l I.  It is stored as a salted SHA-256; 200 random bits need no slow hash.
"""

import hashlib
import hmac
from dataclasses import dataclass, field
from random import Random

ACCESS_CHARS = 20
SECRET_CHARS = 40
SALT_BYTES = 16
SECRET_ALPHABET = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"
MAX_SECRET_CHARS = 256
"""Longer secrets are refused before they are hashed."""

_STORED_BYTES = SALT_BYTES + hashlib.sha256().digest_size


@dataclass(frozen=True, slots=True)
class ApiKeySecret:
    """A new key, with its secret in clear text."""

    access: str
    """The access key: the public half, which acts as the user name."""
    secret: str = field(repr=False)
    stored: bytes = field(repr=False)
    """The stored form: see `hash_secret`."""


def new_api_key(rng: Random) -> ApiKeySecret:
    """Create a key; outside simulations, `rng` must be `random.SystemRandom()`."""
    access = f"{rng.getrandbits(4 * ACCESS_CHARS):0{ACCESS_CHARS}X}"
    secret = "".join(rng.choice(SECRET_ALPHABET) for _ in range(SECRET_CHARS))
    return ApiKeySecret(access, secret, hash_secret(secret, rng.randbytes(SALT_BYTES)))


def hash_secret(secret: str, salt: bytes) -> bytes:
    """Return the salt and the SHA-256 of salt and secret: the stored form of a secret."""
    if len(salt) != SALT_BYTES:
        raise ValueError(f"expected a salt of {SALT_BYTES} bytes, got {len(salt)}")
    return salt + hashlib.sha256(salt + secret.encode(errors="surrogatepass")).digest()


def hash_certificate(certificate: bytes) -> bytes:
    """Return the digest to store for an API key that uses a TLS client certificate (DER) instead of a secret.

    `secret_matches` is always False for such a digest.
    """
    return hashlib.sha256(certificate).digest()


def secret_matches(stored: bytes, secret: str) -> bool:
    """Return whether `secret` matches the hash `stored`, comparing in constant time.

    The result is False if `stored` is not a result of `hash_secret`.
    """
    if len(stored) != _STORED_BYTES or len(secret) > MAX_SECRET_CHARS:
        return False
    return hmac.compare_digest(stored, hash_secret(secret, stored[:SALT_BYTES]))
