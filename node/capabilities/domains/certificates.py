"""Parses and validates the TLS certificates that users upload for their services.

`cert`, `key` and `chain` (the intermediate certificates) are PEM texts. Input that cannot work raises BadCertificate;
input that may be intended, such as an expired certificate, only gets a warning. Pure; the time is an argument.
protocol.pki has the cluster's own certificates.

The type of a key is checked before the key is loaded: merely loading a DSA or Diffie-Hellman key can take minutes.
"""

import re
from base64 import b64decode
from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from functools import lru_cache
from itertools import pairwise
from typing import Any

import msgspec
from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.asn1 import encode_der
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.x509.oid import (
    ExtensionOID,
    NameOID,
    PublicKeyAlgorithmOID as KeyType,
    SignatureAlgorithmOID as Signed,
)
lazy from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes

MAX_CHAIN = 10
"""Maximum number of certificates in one PEM text."""
MAX_RSA_BITS, MAX_EXPONENT_BITS = 8192, 32
"""Limits for RSA keys, within which checking a signature takes less than a millisecond."""
MAX_SERIAL_BITS = 512
"""Maximum size of a serial number. RFC 5280 allows 160 bits, which some authorities exceed."""
EXPIRES_SOON = 14 * 86_400
"""Seconds of remaining validity below which a certificate gets a warning."""

_KEY_TYPES = (KeyType.RSAES_PKCS1_v1_5, KeyType.RSASSA_PSS, KeyType.EC_PUBLIC_KEY, KeyType.ED25519, KeyType.ED448)
_KEY_RULE = f"expected a key for RSA, ECDSA or EdDSA, of at most {MAX_RSA_BITS} bits: have a new certificate issued"
_PRIVATE_PEM = re.compile(r"-----BEGIN (\w+ |)PRIVATE KEY-----([A-Za-z0-9+/=\s]++)-----END \1PRIVATE KEY-----")
_DER_SEQUENCE = rb"\x30(?:[\x00-\x7f]|\x81.|\x82..)"
_PKCS8_HEADER = re.compile(_DER_SEQUENCE + rb"\x02\x01." + _DER_SEQUENCE, re.DOTALL)
"""Matches the bytes before the algorithm's identifier in a private key (RFC 5958, section 2)."""
_ALGORITHMS = {
    Signed.RSA_WITH_MD5: "MD5withRSA",
    Signed.RSA_WITH_SHA1: "SHA1withRSA",
    Signed.RSA_WITH_SHA256: "SHA256withRSA",
    Signed.RSA_WITH_SHA384: "SHA384withRSA",
    Signed.RSA_WITH_SHA512: "SHA512withRSA",
    Signed.RSASSA_PSS: "RSASSA-PSS",
    Signed.ECDSA_WITH_SHA1: "SHA1withECDSA",
    Signed.ECDSA_WITH_SHA256: "SHA256withECDSA",
    Signed.ECDSA_WITH_SHA384: "SHA384withECDSA",
    Signed.ECDSA_WITH_SHA512: "SHA512withECDSA",
    Signed.ED25519: "Ed25519",
    Signed.ED448: "Ed448",
}
_UNREADABLE = (
    ValueError,
    TypeError,
    KeyError,
    UnsupportedAlgorithm,
    x509.InvalidVersion,
    x509.UnsupportedGeneralNameType,
    x509.DuplicateExtension,
)


class BadCertificate(ValueError):
    """A certificate, key or chain that cannot be used; `field` is the API field with the problem."""

    def __init__(self, field: str, message: str) -> None:
        super().__init__(message)
        self.field = field


class CertificateDetails(msgspec.Struct, frozen=True):
    """The contents of a certificate."""

    common_name: str | None
    names: tuple[str, ...]
    """Its subject alternative names: host names and addresses."""
    issuer: str
    begins: datetime
    ends: datetime
    algorithm: str
    """The signature algorithm, such as `SHA256withRSA`."""
    serial: int
    key_bits: int | None
    fingerprint: str
    """SHA-1, as `openssl x509 -fingerprint` prints it."""
    version: int


def check_pair(cert: str, key: str, chain: str | None) -> None:
    """Raise BadCertificate unless certificate, key and chain belong together."""
    leaf = _read(cert, "cert")[0]
    if _read_key(key) != _public_of(leaf):
        raise BadCertificate(
            "key",
            f"this key belongs to another certificate than {_subject(leaf)}: look for the one it was asked for with",
        )
    check_chain(cert, chain)


def check_chain(cert: str, chain: str | None) -> None:
    """Raise BadCertificate if there are intermediate certificates, but none of them has issued `cert`."""
    leaf, *others = _read(cert, "cert")
    others = [each for each in (*others, *(_read(chain, "certChain") if chain else ())) if each != leaf]
    if others and not any(_is_issued_by(leaf, each) for each in others):
        raise BadCertificate(
            "certChain" if chain else "cert",
            f"{_subject(leaf)} was issued by {leaf.issuer.rfc4514_string()}, and the chain has "
            f"{', '.join(_subject(each) for each in others[:3])}: take the chain that its issuer gives with it",
        )


def why_unfit(cert: str, chain: str | None, name: str) -> str | None:
    """Return why the built-in balancer cannot serve a certificate for a host name, or None."""
    try:
        found = [*_read(cert, "cert"), *(_read(chain, "certChain") if chain else ())]
    except BadCertificate as error:
        return str(error)
    if {name, f"*.{name.partition('.')[2]}"}.isdisjoint(map(str.lower, _names(found[0]))):
        return f"the certificate does not cover {name}: see its names in `node certificate ls`"
    for each in found:
        is_short = isinstance(key := each.public_key(), rsa.RSAPublicKey) and key.key_size < 2048
        if is_short or (_old_digest(each) and each.issuer != each.subject):
            return f"HAProxy refuses the weak key or signature of {_subject(each)}: have it issued again"
    return None


def has_same_key(cert: str, other: str) -> bool:
    """Whether two certificates have the same key, as after a renewal."""
    return _public_of(_read(cert, "cert")[0]) == _public_of(_read(other, "cert")[0])


def warnings_of(cert: str, chain: str | None, now: datetime) -> list[str]:
    """Return a warning text for each flaw that does not make a certificate unacceptable.

    The flaws are: it has expired, expires soon, or is not yet valid at `now`; it is signed with MD5 or SHA-1; or the
    certificates of its chain are not in order.
    """
    leaf, *others = _read(cert, "cert")
    others += _read(chain, "certChain") if chain else []
    found = []
    if now > leaf.not_valid_after_utc:
        found.append(f"it expired on {leaf.not_valid_after_utc:%Y-%m-%d}: browsers refuse it until it is replaced")
    elif (left := (leaf.not_valid_after_utc - now).total_seconds()) < EXPIRES_SOON:
        found.append(f"it expires in {int(left // 86_400)} days: renew it")
    if now < leaf.not_valid_before_utc:
        found.append(f"it is not in force before {leaf.not_valid_before_utc:%Y-%m-%d %H:%M} UTC")
    if (digest := _old_digest(leaf)) is not None:
        found.append(f"it is signed with {digest.name.upper()}, which browsers refuse: have it issued again")
    in_order = [leaf, *(each for each in others if each != leaf)]
    if not all(_is_issued_by(each, after) for each, after in pairwise(in_order)):
        found.append("its chain is not in order: put the certificate that issued it first, then that one's issuer")
    return found


@lru_cache(maxsize=256)
def describe(cert: str) -> CertificateDetails:
    """Return the contents of the first certificate in a PEM text, or raise BadCertificate."""
    leaf = _read(cert, "cert")[0]
    common = leaf.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    digest = leaf.fingerprint(hashes.SHA1())
    return CertificateDetails(
        common_name=str(common[0].value) if common else None,
        names=_names(leaf),
        issuer=leaf.issuer.rfc4514_string(),
        begins=leaf.not_valid_before_utc,
        ends=leaf.not_valid_after_utc,
        algorithm=_ALGORITHMS.get(leaf.signature_algorithm_oid, leaf.signature_algorithm_oid.dotted_string),
        serial=leaf.serial_number,
        key_bits=getattr(leaf.public_key(), "key_size", None),
        fingerprint=digest.hex(":").upper(),
        version=leaf.version.value + 1,
    )


def _read(text: str, field: str) -> Sequence[x509.Certificate]:
    if "PRIVATE KEY" in text:
        raise BadCertificate(field, f"there is a private key in {field}: it belongs into key, where it is kept sealed")
    try:
        found = _read_all(text)
    except _UNREADABLE:
        found = ()
    if not found:
        raise BadCertificate(
            field,
            f"expected a certificate in PEM in {field}, from -----BEGIN CERTIFICATE----- to the line that ends it",
        )
    if len(found) > MAX_CHAIN:
        raise BadCertificate(field, f"{field} has {len(found)} certificates, and {MAX_CHAIN} are the most")
    for each in found:
        if flaw := _find_flaw(each):
            raise BadCertificate(field, flaw)
    return found


def _find_flaw(certificate: x509.Certificate) -> str | None:
    """Return why a certificate is too costly to verify, or cannot be described; the library parses its parts lazily."""
    try:
        key = certificate.public_key() if certificate.public_key_algorithm_oid in _KEY_TYPES else None
        name, *_ = (
            _subject(certificate),
            certificate.issuer,
            certificate.not_valid_before_utc,
            certificate.not_valid_after_utc,
        )
    except _UNREADABLE:
        return "the key, a name or a date in a certificate cannot be read: have it issued again"
    if key is None or (isinstance(key, rsa.RSAPublicKey) and key.key_size > MAX_RSA_BITS):
        return f"{name}: {_KEY_RULE}"
    exponent = key.public_numbers().e if isinstance(key, rsa.RSAPublicKey) else 0
    if exponent.bit_length() > MAX_EXPONENT_BITS or certificate.serial_number.bit_length() > MAX_SERIAL_BITS:
        return f"the serial number or the RSA exponent of {name} is too large: have it issued again"
    return None


@lru_cache(maxsize=256)
def _read_all(text: str) -> tuple[x509.Certificate, ...]:
    return tuple(x509.load_pem_x509_certificates(text.encode()))


def _read_key(text: str) -> bytes:
    """Return the public half of a private key as DER."""
    if "ENCRYPTED" in text:
        raise BadCertificate(
            "key",
            "this key has a passphrase that no host knows: take it off with `openssl pkey -in KEY -out NEW`",
        )
    if block := _PRIVATE_PEM.search(text):
        if not _has_supported_type(block[1], block[2]):
            raise BadCertificate("key", _KEY_RULE)
        with suppress(*_UNREADABLE):
            # Skip the check of the primes, which can block the event loop for seconds; this key signs nothing here.
            key = serialization.load_pem_private_key(block[0].encode(), None, unsafe_skip_rsa_key_validation=True)
            return _der(key.public_key())
    raise BadCertificate(
        "key", "expected the private key in PEM, from -----BEGIN PRIVATE KEY----- to the line that ends it"
    )


def _has_supported_type(label_prefix: str, content: str) -> bool:
    """Whether the PEM block of a private key declares one of _KEY_TYPES, in its label or else in its content."""
    with suppress(ValueError):
        if not label_prefix and (header := _PKCS8_HEADER.match(der := b64decode(content))):
            return der.startswith(tuple(map(encode_der, _KEY_TYPES)), header.end())
    return label_prefix in ("RSA ", "EC ")


def _public_of(certificate: x509.Certificate) -> bytes:
    return _der(certificate.public_key())


def _der(key: PublicKeyTypes) -> bytes:
    return key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)


def _names(certificate: x509.Certificate) -> tuple[str, ...]:
    try:
        names = certificate.extensions.get_extension_for_oid(ExtensionOID.SUBJECT_ALTERNATIVE_NAME).value
    except (x509.ExtensionNotFound, *_UNREADABLE):
        return ()
    assert isinstance(names, x509.SubjectAlternativeName)
    return tuple(str(name.value) for name in names if isinstance(name, x509.DNSName | x509.IPAddress))


def _subject(certificate: x509.Certificate) -> str:
    return certificate.subject.rfc4514_string() or "a certificate without a name"


def _is_issued_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except UnsupportedAlgorithm:
        return True  # The names match; clients will check the signature.
    except ValueError:
        return certificate.issuer == issuer.subject and _has_old_signature_of(certificate, issuer)
    except InvalidSignature, TypeError:
        return False
    return True


def _has_old_signature_of(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    """Whether the issuer has signed with MD5 or SHA-1, which `verify_directly_issued_by` does not check."""
    digest, signature, signed = _old_digest(certificate), certificate.signature, certificate.tbs_certificate_bytes
    if digest is None:
        return False
    try:
        key: Any = issuer.public_key()
        match key:
            case rsa.RSAPublicKey():
                key.verify(signature, signed, padding.PKCS1v15(), digest)
            case ec.EllipticCurvePublicKey():
                key.verify(signature, signed, ec.ECDSA(digest))
            case _:
                return False
    except (InvalidSignature, *_UNREADABLE):
        return False
    return True


def _old_digest(certificate: x509.Certificate) -> hashes.HashAlgorithm | None:
    try:
        digest = certificate.signature_hash_algorithm
    except UnsupportedAlgorithm:
        return None
    return digest if isinstance(digest, hashes.MD5 | hashes.SHA1) else None
