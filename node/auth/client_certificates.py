"""TLS client certificates as API keys, for the Docker CLI, which has no other way to hold a per-daemon secret.

The API key's row stores the certificate's digest, and TLS proves that the client has the private key. The issuer proves
nothing, and its key is not secret: it exists only because `ssl` rejects certificates from unknown issuers.

Only clients without ALPN are asked for one, which spares browsers the dialog.
"""

from datetime import UTC, datetime
from functools import cache

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from protocol.pki import Certificate, PrivateKey, certificate_to_der, certificate_to_pem, key_to_pem, new_key

_ISSUER = "Corral API keys"
_ISSUER_KEY = ec.derive_private_key(1, ec.SECP256R1())


@cache
def issuer_pem() -> str:
    """Return the CA certificate that a TLS server must trust to accept these client certificates."""
    return certificate_to_pem(_issue(_ISSUER, _ISSUER_KEY)).decode()


def new_client_certificate(access_key: str) -> tuple[bytes, dict[str, str]]:
    """Create a client certificate with `access_key` as its common name.

    Return the certificate in DER, and the contents of Docker's `cert.pem` and `key.pem` by file name.
    """
    key = new_key()
    made = _issue(access_key, key)
    return certificate_to_der(made), {
        "cert.pem": certificate_to_pem(made).decode(),
        "key.pem": key_to_pem(key).decode(),
    }


def _issue(name: str, key: PrivateKey) -> Certificate:
    """Issue a certificate that never expires; it stops working together with its API key."""
    issuer, subject = (x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, each)]) for each in (_ISSUER, name))
    return (
        x509.CertificateBuilder(issuer, subject, key.public_key(), x509.random_serial_number())
        .not_valid_before(datetime(2000, 1, 1, tzinfo=UTC))
        .not_valid_after(datetime(9999, 1, 1, tzinfo=UTC))
        .add_extension(x509.BasicConstraints(ca=name == _ISSUER, path_length=None), critical=True)
        .sign(_ISSUER_KEY, hashes.SHA256())
    )
