"""An SSH key that lets nobody in.  Without any key, DigitalOcean and Hetzner set a root password and mail it."""

import base64
import hashlib

_PRIME = 2**255 - 19
_D = -121665 * pow(121666, -1, _PRIME)


def placeholder_key(uuid: str) -> tuple[str, str]:
    """Return a public key in OpenSSH format for the cloud machine with this uuid, and the key's MD5 fingerprint.

    The key is an Ed25519 point (RFC 8032, 5.1.3) derived from a hash of the uuid, so no private key has ever existed.
    """
    y = int.from_bytes(hashlib.sha256(uuid.encode()).digest()) % _PRIME
    while pow((y * y - 1) * (_D * y * y + 1), (_PRIME - 1) // 2, _PRIME) != 1:
        y += 1
    key = b"\0\0\0\x0bssh-ed25519\0\0\0\x20" + y.to_bytes(32, "little")
    return f"ssh-ed25519 {base64.b64encode(key).decode()}", hashlib.md5(key, usedforsecurity=False).digest().hex(":")
