"""Generates the SSH deploy key with which a stack's private repository is fetched."""

from random import Random

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat


def new_deploy_key(rng: Random) -> tuple[str, str]:
    """Return the private and the public half of a new Ed25519 key, in OpenSSH's formats."""
    key = Ed25519PrivateKey.from_private_bytes(rng.randbytes(32))
    private = key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption())
    return private.decode(), key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()
