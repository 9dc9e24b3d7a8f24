"""Generates keys and X.509 objects for domains: an environment's own CA, its ACME account, and signing requests.

Pure: randomness and time are arguments. All keys are P-256, which every browser and ACME server accepts.

Keys and certificates are passed as PEM strings, and `name` is a domain name.
"""

import base64
import hashlib
from datetime import UTC, datetime, timedelta
from random import Random

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from node.capabilities.domains.certificates import BadCertificate, check_pair, describe

AUTHORITY_LIFETIME = timedelta(days=20 * 365)
LIFETIME = timedelta(days=90)
"""Validity of the domain certificates that an environment's own CA signs."""
BACKDATED = timedelta(hours=1)
"""How far certificates are backdated, for clients whose clock is behind."""
_PEM = serialization.Encoding.PEM
_USAGES = (
    "digital_signature", "content_commitment", "key_encipherment", "data_encipherment", "key_agreement",
    "key_cert_sign", "crl_sign", "encipher_only", "decipher_only",
)  # fmt: skip


class IssuerKeys(msgspec.Struct, frozen=True):
    """The private keys of an environment's CA and ACME account; the cluster state stores them as encrypted JSON."""

    authority: str
    account: str


def new_key(rng: Random) -> str:
    """Generate a private key; outside of tests, `rng` must be a SystemRandom."""
    curve = ec.SECP256R1()
    key = ec.derive_private_key(rng.randrange(1, curve.group_order), curve)
    return key.private_bytes(_PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()).decode()


def load_key(pem: str) -> ec.EllipticCurvePrivateKey:
    """Parse an elliptic-curve private key from PEM."""
    key = serialization.load_pem_private_key(pem.encode(), None)
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise ValueError("expected a key on an elliptic curve")
    return key


def thumbprint_of(account: str) -> str:
    """Return the JWK thumbprint (RFC 7638) for `account`, the private key of an ACME account."""
    point = load_key(account).public_key().public_numbers()
    x, y = (_base64url(number.to_bytes(32)) for number in (point.x, point.y))
    return _base64url(hashlib.sha256(msgspec.json.encode({"crv": "P-256", "kty": "EC", "x": x, "y": y})).digest())


def make_authority(key: str, uuid: str, now_ms: int, rng: Random) -> str:
    """Return a self-signed CA certificate for the private `key`, limited to issuing TLS server certificates.

    The start of `uuid` goes into the CA's common name.
    """
    private, name = load_key(key), _name(f"Corral domains {uuid[:8]}")
    builder = _builder(private, name, "key_cert_sign", now_ms, AUTHORITY_LIFETIME)
    return _sign(builder.add_extension(x509.BasicConstraints(True, 0), critical=True), name, private, rng)


def sign_domain(name: str, key: str, authority: tuple[str, str], now_ms: int, rng: Random) -> str:
    """Issue a server certificate for the domain `name`, whose private key is `key`.

    `authority` is the signing CA's (certificate, private key).
    """
    issuer = x509.load_pem_x509_certificate(authority[0].encode()).subject
    # A common name has at most 64 characters; clients go by the alternative name.
    builder = _builder(load_key(key), _name(name[-64:]), "digital_signature", now_ms, LIFETIME)
    builder = builder.add_extension(x509.BasicConstraints(False, None), critical=True)
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
    return _sign(builder, issuer, load_key(authority[1]), rng)


def make_csr(name: str, key: str) -> str:
    """Return a certificate signing request in PEM."""
    builder = x509.CertificateSigningRequestBuilder(x509.Name([]))
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=True)
    return builder.sign(load_key(key), hashes.SHA256()).public_bytes(_PEM).decode()


def accept_chain(chain: str, name: str, key: str) -> str:
    """Validate an issued chain and return it as normalized PEM; BadCertificate if it does not match name and key."""
    check_pair(chain, key, None)
    if name not in describe(chain).names:
        raise BadCertificate("cert", f"it is not for {name}")
    return "".join(each.public_bytes(_PEM).decode() for each in x509.load_pem_x509_certificates(chain.encode()))


def _builder(
    key: ec.EllipticCurvePrivateKey, subject: x509.Name, usage: str, now_ms: int, lifetime: timedelta
) -> x509.CertificateBuilder:
    begins = datetime.fromtimestamp(now_ms // 1000, UTC) - BACKDATED
    return (
        x509.CertificateBuilder(subject_name=subject, public_key=key.public_key())
        .not_valid_before(begins)
        .not_valid_after(begins + lifetime)
        .add_extension(x509.KeyUsage(**{each: each == usage for each in _USAGES}), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _sign(builder: x509.CertificateBuilder, issuer: x509.Name, key: ec.EllipticCurvePrivateKey, rng: Random) -> str:
    builder = builder.issuer_name(issuer).serial_number(rng.randrange(1, 2**127))
    builder = builder.add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key()), False)
    # RFC 6979: the simulator can repeat its runs.
    return builder.sign(key, hashes.SHA256(), ecdsa_deterministic=True).public_bytes(_PEM).decode()


def _name(common: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common)])


def _base64url(raw: bytes) -> str:
    return base64.urlsafe_b64encode(raw).rstrip(b"=").decode()
