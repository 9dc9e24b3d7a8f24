"""Creates the three CAs of a Kubernetes cluster, and the leaf certificates that each host issues for itself.

Does no I/O and reads no clock. Every host of that cluster can decrypt the CAs' keys, so the private key of a leaf
certificate never leaves its host.
"""

from datetime import datetime, timedelta

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from node.capabilities.orchestrators.kubernetes import layout
from node.capabilities.orchestrators.kubernetes.layout import Leaf
from protocol import pki
from protocol.errors import DecodeError

LEAF_VALID_FOR = timedelta(days=365)


class KubeAuthorities(msgspec.Struct, frozen=True):
    """The CAs and the service account key of one Kubernetes cluster, all in PEM."""

    certificates: dict[str, str]
    """The CAs' certificates, by CA name: `cluster`, `etcd` and `front-proxy`."""
    keys: dict[str, str]
    """The CAs' private keys, by CA name."""
    accounts_key: str
    """The private key that signs service account tokens."""


def make_authorities(now_ms: int) -> str:
    """Generate new KubeAuthorities, and return them as about 3.5 kB of JSON, with unencrypted private keys."""
    certificates, keys = dict[str, str](), dict[str, str]()
    for signer in layout.CA_FILES:
        key = pki.new_key()
        certificate = pki.new_ca(f"kubernetes-{signer}", key, pki.utc(now_ms / 1000))
        certificates[signer] = pki.certificate_to_pem(certificate).decode()
        keys[signer] = pki.key_to_pem(key).decode()
    return msgspec.json.encode(KubeAuthorities(certificates, keys, pki.key_to_pem(pki.new_key()).decode())).decode()


def read_authorities(text: str | bytes) -> KubeAuthorities:
    """Parse the JSON that `make_authorities` returns."""
    return msgspec.json.decode(text, type=KubeAuthorities)


def public_half(key_pem: str) -> bytes:
    """Return the public key of the private key `key_pem`, in PEM.

    The apiserver needs it to verify tokens, since it accepts no private key of this kind for that.
    """
    form = serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    return pki.key_from_pem(key_pem.encode()).public_key().public_bytes(*form)


def ensure_leaf(pem: bytes, leaf: Leaf, authorities: KubeAuthorities, now: datetime) -> bytes:
    """Return a certificate with its key: `pem` if it matches `leaf` and is not due for renewal, else a new one."""
    ca = pki.certificate_from_pem(authorities.certificates[leaf.signer].encode())
    try:
        old = pki.certificate_from_pem(pem)
    except DecodeError:
        pass
    else:
        is_same = old.subject == _subject(leaf) and pki.names_of(old) == leaf.names
        if is_same and pki.is_issued_by(old, ca, now) and now.timestamp() < pki.renew_at(old, LEAF_VALID_FOR):
            return pem
    return _sign(leaf, ca, pki.key_from_pem(authorities.keys[leaf.signer].encode()), now)


def _sign(leaf: Leaf, ca: pki.Certificate, ca_key: pki.PrivateKey, now: datetime) -> bytes:
    key, times = pki.new_key(), (now - pki.BACKDATED, now + LEAF_VALID_FOR)
    usages = [ExtendedKeyUsageOID.CLIENT_AUTH, *([ExtendedKeyUsageOID.SERVER_AUTH] if leaf.names else [])]
    builder = (
        x509.CertificateBuilder(ca.subject, _subject(leaf), key.public_key(), x509.random_serial_number(), *times)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key.public_key()), critical=False)
    )
    if leaf.names:
        builder = builder.add_extension(x509.SubjectAlternativeName(map(pki.general_name, leaf.names)), critical=False)
    return pki.certificate_to_pem(builder.sign(ca_key, hashes.SHA256())) + pki.key_to_pem(key)


def _subject(leaf: Leaf) -> x509.Name:
    parts = ((NameOID.ORGANIZATION_NAME, leaf.group), (NameOID.COMMON_NAME, leaf.user))
    return x509.Name(x509.NameAttribute(oid, text) for oid, text in parts if text)
