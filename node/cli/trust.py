"""Which certificates a client trusts: those of this machine's authorities, or of exactly one that the user names.

An authority is a file or a digest.  With a digest, the certificate is fetched first; every node
returns it, and it is accepted only if it has that digest.  Joining hosts trust their cluster in the same way.
"""

import hashlib
import hmac
import re
import ssl
from collections.abc import Callable
from pathlib import Path

from node.cli.errors import CliError

PEM = "-----BEGIN CERTIFICATE-----"
MAX_FILE_BYTES = 1024 * 1024
_DIGEST = re.compile(r"sha256:([0-9a-f]{64})\Z")
_LOOKS_LIKE_ONE = re.compile(r"(sha256:.*|[0-9A-Fa-f:]{64,95})\Z")
_STRANGE_NAME = (62, 64)
"""X509_V_ERR_HOSTNAME_MISMATCH and X509_V_ERR_IP_ADDRESS_MISMATCH."""
_WRONG_TIME = (9, 10)
"""X509_V_ERR_CERT_NOT_YET_VALID and X509_V_ERR_CERT_HAS_EXPIRED."""


def read_authority(named: str, fetch: Callable[[], str]) -> str:
    """Return the PEM certificates for `named`: PEM text, a file, or the digest of a certificate to fetch."""
    if named.startswith(PEM):
        return named
    if (digest := _DIGEST.match(named.strip().lower())) is not None:
        return _check_digest(fetch(), digest[1])
    if _LOOKS_LIKE_ONE.match(named):
        raise CliError(f"{named[:100]} is not a digest", "a digest is sha256: and 64 hexadecimal digits", _WHERE)
    try:
        with Path(named).open() as file:
            text = file.read(MAX_FILE_BYTES)
    except (OSError, UnicodeDecodeError) as error:
        raise CliError(f"cannot read the authority from {named[:200]}", str(error), _WHERE) from None
    if PEM not in text:
        raise CliError(f"{named[:200]} has no certificate in PEM format", None, _WHERE)
    return text


_WHERE = "use a PEM file, or the digest that `node status` shows on a host of the cluster"


def _check_digest(pem: str, wanted: str) -> str:
    """Return only the certificate that has this digest."""
    try:
        certificate = ssl.PEM_cert_to_DER_cert(pem)
    except ValueError:
        certificate = b""
    found = hashlib.sha256(certificate).hexdigest()
    if not hmac.compare_digest(found, wanted):
        why = f"its authority has the digest sha256:{found}"
        raise CliError("this is not the cluster that --ca names", why, "compare it with `node status` on a host there")
    return ssl.DER_cert_to_PEM_cert(certificate)


def trusting(authority: str | None) -> ssl.SSLContext:
    """Return a context that trusts only that authority; None: those of this machine."""
    try:
        return ssl.create_default_context(cadata=authority)
    except (ssl.SSLError, ValueError) as error:
        raise CliError("the authority's certificate cannot be read", str(error), _WHERE) from None


def has_same_name(one: str, other: str) -> bool:
    """Whether two texts in PEM have authorities of the same names, as the CAs of one cluster do."""
    names = [{each["subject"] for each in trusting(pem).get_ca_certs()} for pem in (one, other)]
    return names[0] == names[1]


def explain(error: ssl.SSLCertVerificationError, base: str) -> CliError:
    """Explain why a server's certificate was refused, and what would help."""
    if error.verify_code in _STRANGE_NAME:
        advice = (
            "use a name or address that `node host ls` shows; or add this one to the host's certificate: "
            "`node host label HOST corral.api-names=NAME`"
        )
    elif error.verify_code in _WRONG_TIME:
        advice = "check the clocks of both machines; `node doctor` on that host says why it was not renewed"
    else:
        advice = "name the authority: --ca FILE, or --ca sha256:… as `node status` shows it on a host of the cluster"
        advice += "; it changes when the CA is rotated"
    return CliError(f"{base} cannot be trusted", f"its certificate is refused: {error.verify_message}", advice)
