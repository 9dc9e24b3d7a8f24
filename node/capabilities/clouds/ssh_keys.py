"""An SSH key that lets nobody in.  Without any key, DigitalOcean and Hetzner set a root password and mail it."""

import base64
import hashlib

_PRIME = 2**255 - 19
_D = -121665 * pow(121666, -1, _PRIME)


def placeholder_key(uuid: str) -> tuple[str, str]:
    """Return a machine's public key and its MD5 fingerprint.

    It is a point of Ed25519 (RFC 8032, 5.1.3) that is derived from a hash, so no private key has ever existed.
    """
    y = int.from_bytes(hashlib.sha256(uuid.encode()).digest()) % _PRIME
    while pow((y * y - 1) * (_D * y * y + 1), (_PRIME - 1) // 2, _PRIME) != 1:
        y += 1
    key = b"\0\0\0\x0bssh-ed25519\0\0\0\x20" + y.to_bytes(32, "little")
    return f"ssh-ed25519 {base64.b64encode(key).decode()}", hashlib.md5(key, usedforsecurity=False).digest().hex(":")
