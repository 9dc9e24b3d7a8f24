"""Certificates that users upload: parsed, matched with their keys, and refused with helpful messages."""

import hashlib
import ssl
import time
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa

from node.capabilities.domains.certificates import (
    BadCertificate,
    check_chain,
    check_pair,
    describe,
    has_same_key,
    warnings_of,
)
from tests.fakes import costly_keys as costly
from tests.fakes.sealed import NOW, certificate

WWW = certificate("www.example", "Middle CA", names=("example",))
MIDDLE = certificate("Middle CA", "Root CA", days=900)
ROOT = certificate("Root CA", days=900)
OLD = Path(__file__).parent / "old_certificates"
END = "-----END CERTIFICATE-----\n"
CHAIN = MIDDLE.cert + ROOT.cert


def test_certificate_is_described() -> None:
    said = describe(WWW.cert)
    assert said.fingerprint.replace(":", "").lower() == hashlib.sha1(ssl.PEM_cert_to_DER_cert(WWW.cert)).hexdigest()
    assert said.serial == 4711
    assert (said.common_name, said.names) == ("www.example", ("www.example", "example"))
    assert (said.issuer, said.algorithm, said.key_bits, said.version) == ("CN=Middle CA", "SHA256withECDSA", 256, 3)
    assert said.ends - said.begins == timedelta(days=91)


def test_key_and_chain_that_fit_are_taken_also_with_the_certificate_in_the_chain() -> None:
    check_pair(WWW.cert, WWW.key, None)
    check_pair(WWW.cert, WWW.key, CHAIN)
    check_pair(WWW.cert + CHAIN, WWW.key, None)
    check_pair(WWW.cert, WWW.key, WWW.cert + CHAIN)
    check_pair(WWW.cert, WWW.key, WWW.cert)
    assert warnings_of(WWW.cert, WWW.cert + CHAIN, NOW) == []


@pytest.mark.parametrize("algorithm", ["MD5withRSA", "SHA1withECDSA", "SHA1withRSA"])
def test_old_signature_is_checked_and_taken_with_a_warning(algorithm: str) -> None:
    """The files have a certificate and its issuer, as old authorities in companies still make them."""
    text = (OLD / f"{algorithm}.pem").read_text()
    leaf, issuer = (f"{part}{END}" for part in text.split(END)[:2])
    assert describe(leaf).algorithm == algorithm
    check_chain(leaf, issuer)
    [warning] = warnings_of(leaf, issuer, describe(leaf).begins)
    assert "browsers refuse" in warning
    for other in OLD.iterdir():  # All issuers have the same name.
        if other.stem != algorithm:
            with pytest.raises(BadCertificate):
                check_chain(leaf, other.read_text().split(END)[1] + END)


def encrypted() -> str:
    key = serialization.load_pem_private_key(WWW.key.encode(), None)
    seal = serialization.BestAvailableEncryption(b"x")
    return key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, seal).decode()


@pytest.mark.parametrize(
    ("cert", "key", "chain", "field", "words"),
    [
        (WWW.cert, ROOT.key, None, "key", "belongs to another certificate than CN=www.example"),
        (WWW.cert, "x", None, "key", "expected the private key in PEM"),
        (WWW.cert, encrypted(), None, "key", "has a passphrase.*openssl pkey"),
        ("x", WWW.key, None, "cert", "expected a certificate in PEM"),
        (WWW.key, WWW.key, None, "cert", "there is a private key in cert"),
        (WWW.cert, WWW.key, "x", "certChain", "expected a certificate in PEM"),
        (WWW.cert, WWW.key, ROOT.cert, "certChain", "was issued by CN=Middle CA, and the chain has CN=Root CA"),
        (WWW.cert, WWW.key, ROOT.cert * 11, "certChain", "has 11 certificates"),
    ],
)
def test_what_does_not_fit_is_refused_with_what_to_do(
    cert: str, key: str, chain: str | None, field: str, words: str
) -> None:
    with pytest.raises(BadCertificate, match=words) as refused:
        check_pair(cert, key, chain)
    assert refused.value.field == field
    assert "PRIVATE KEY-----\nM" not in str(refused.value)


def test_what_may_be_meant_is_taken_and_said() -> None:
    check_chain(WWW.cert, ROOT.cert + MIDDLE.cert)
    assert warnings_of(WWW.cert, ROOT.cert + MIDDLE.cert, NOW) == [
        "its chain is not in order: put the certificate that issued it first, then that one's issuer"
    ]
    assert "it expired on" in warnings_of(WWW.cert, None, NOW + timedelta(days=91))[0]
    assert warnings_of(WWW.cert, None, NOW + timedelta(days=80)) == ["it expires in 10 days: renew it"]
    assert "it is not in force before" in warnings_of(WWW.cert, None, NOW - timedelta(days=9))[0]


def test_renewed_certificate_is_known_by_its_key() -> None:
    assert has_same_key(WWW.cert, certificate("www.example", "Root CA", days=300).cert)
    assert not has_same_key(WWW.cert, ROOT.cert)


@pytest.mark.tier(4)
def test_large_key_is_read_without_holding_up_the_node() -> None:
    key = rsa.generate_private_key(65537, 2048)
    text = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    ).decode()
    started = time.process_time()
    with pytest.raises(BadCertificate, match="another certificate"):
        check_pair(WWW.cert, text, None)
    assert time.process_time() - started < 0.02


@pytest.mark.parametrize(
    "key",
    [costly.private_key(costly.DSA, 4096), costly.private_key(costly.DH, 16000), costly.pem("DSA PRIVATE KEY", b"0")],
    ids=["DSA", "DH", "traditional DSA"],
)
def test_private_key_of_a_costly_type_is_refused_unread(key: str) -> None:
    for text in (key, key + WWW.key):
        with pytest.raises(BadCertificate, match="RSA, ECDSA or EdDSA"):
            check_pair(WWW.cert, text, None)


def test_usual_private_keys_are_read_in_both_formats() -> None:
    classic: list[Any] = [rsa.generate_private_key(65537, 1024), ec.generate_private_key(ec.SECP521R1())]
    edwards = [ed25519.Ed25519PrivateKey.generate(), ed448.Ed448PrivateKey.generate()]
    formats, encodings = serialization.PrivateFormat, serialization.Encoding
    for form, keys in ((formats.PKCS8, classic + edwards), (formats.TraditionalOpenSSL, classic)):
        for key in keys:
            public = key.public_key().public_bytes(encodings.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
            text = key.private_bytes(encodings.PEM, form, serialization.NoEncryption()).decode()
            check_pair(costly.certificate_for(public), f"Bag Attributes\n{ROOT.cert}{text}".replace("\n", "\r\n"), None)


UNBOUNDED = {
    "DSA": costly.certificate_for(costly.public_key(costly.DSA, 4096)),
    "DH": costly.certificate_for(costly.public_key(costly.DH, 1279)),
    "modulus": costly.certificate_for(costly.public_key(costly.RSA, 8193)),
    "exponent": costly.certificate_for(costly.public_key(costly.RSA, 3072, 33)),
    "serial": costly.certificate_for(costly.public_key(costly.RSA, 2048), 20_000),
    "subject": costly.pem("CERTIFICATE", ssl.PEM_cert_to_DER_cert(WWW.cert).replace(b"www.", b"\xff" * 4)),
    "issuer": costly.pem("CERTIFICATE", ssl.PEM_cert_to_DER_cert(WWW.cert).replace(b"Middle", b"\xff" * 6)),
}


@pytest.mark.parametrize("flaw", UNBOUNDED)
def test_costly_or_undescribable_certificate_is_refused_wherever_it_stands(flaw: str) -> None:
    with pytest.raises(BadCertificate):
        describe(UNBOUNDED[flaw])
    with pytest.raises(BadCertificate):
        check_pair(WWW.cert, WWW.key, CHAIN + UNBOUNDED[flaw])
