"""TLS trust of the CLI: the system's CAs, or exactly one CA that the user pins.

The user gives the CA as a file or a digest.  For a digest, the CA certificate is first fetched (every node serves it)
and accepted only if it matches.  Joining hosts verify their cluster in the same way.
"""

import hashlib
import hmac
import re
import ssl
from collections.abc import Callable
from pathlib import Path

from node.cli.errors import CliError
from node.runtime.tls import client_context

PEM = "-----BEGIN CERTIFICATE-----"
"""The first line of a certificate in PEM format."""
MAX_FILE_BYTES = 1024 * 1024
"""How much of a CA file is read; the rest is ignored."""
_DIGEST = re.compile(r"sha256:([0-9a-f]{64})\Z")
_DIGEST_LIKE = re.compile(r"(sha256:.*|[0-9A-Fa-f:]{64,95})\Z")
_NAME_MISMATCH = (62, 64)
"""X509_V_ERR_HOSTNAME_MISMATCH and X509_V_ERR_IP_ADDRESS_MISMATCH."""
_WRONG_TIME = (9, 10)
"""X509_V_ERR_CERT_NOT_YET_VALID and X509_V_ERR_CERT_HAS_EXPIRED."""


class UnknownAuthority(CliError):
    """A server's certificate is signed by no CA that is trusted."""


def read_authority(named: str, fetch: Callable[[], str]) -> str:
    """Return the CA to trust as PEM text. `named` is PEM text, a file path, or `sha256:DIGEST`.

    For a digest, `fetch` is called to download the server's CA certificate as PEM. Raises CliError if it does not match
    the digest, or if the file is unusable.
    """
    if named.startswith(PEM):
        return named
    if (digest := _DIGEST.match(named.strip().lower())) is not None:
        return _check_digest(fetch(), digest[1])
    if _DIGEST_LIKE.match(named):
        raise CliError(f"{named[:100]} is not a digest", "a digest is sha256: and 64 hexadecimal digits", _CA_HINT)
    try:
        with Path(named).open() as file:
            text = file.read(MAX_FILE_BYTES)
    except (OSError, UnicodeDecodeError) as error:
        raise CliError(f"cannot read the authority from {named[:200]}", str(error), _CA_HINT) from None
    if PEM not in text:
        raise CliError(f"{named[:200]} has no certificate in PEM format", None, _CA_HINT)
    return text


_CA_HINT = "use a PEM file, or the digest that `node status` shows on a host of the cluster"


def _check_digest(pem: str, wanted: str) -> str:
    """Return only the certificate that has this digest."""
    found = digest_of(pem).removeprefix("sha256:")
    if not hmac.compare_digest(found, wanted):
        why = f"its authority has the digest sha256:{found}"
        raise CliError("this is not the cluster that --ca names", why, "compare it with `node status` on a host there")
    return ssl.DER_cert_to_PEM_cert(ssl.PEM_cert_to_DER_cert(pem))


def digest_of(pem: str) -> str:
    """Return the fingerprint of a PEM certificate as `node status` shows it. Raises CliError if it is malformed."""
    try:
        return f"sha256:{hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).hexdigest()}"
    except ValueError as error:
        raise CliError("the authority's certificate cannot be read", str(error), _CA_HINT) from None


def make_trust_context(authority: str | None) -> ssl.SSLContext:
    """Return a TLS context that trusts only the CA in this PEM text, or the system's CAs for None."""
    try:
        return client_context(authority)
    except (ssl.SSLError, ValueError) as error:
        raise CliError("the authority's certificate cannot be read", str(error), _CA_HINT) from None


def have_same_subjects(one: str, other: str) -> bool:
    """Whether two PEM texts hold CAs with the same subjects, as all CAs of one cluster do."""
    names = [{each["subject"] for each in make_trust_context(pem).get_ca_certs()} for pem in (one, other)]
    return names[0] == names[1]


def explain_verify_error(error: ssl.SSLCertVerificationError, base: str) -> CliError:
    """Return a CliError that explains why the certificate of the server at the URL `base` was refused."""
    kind = CliError
    if error.verify_code in _NAME_MISMATCH:
        advice = (
            "use a name or address that `node host ls` shows; or add this one to the host's certificate: "
            "`node host label HOST corral.api-names=NAME`"
        )
    elif error.verify_code in _WRONG_TIME:
        advice = "check the clocks of both machines; `node doctor` on that host says why it was not renewed"
    else:
        kind = UnknownAuthority
        advice = "name the authority: --ca FILE, or --ca sha256:… as `node status` shows it on a host of the cluster"
        advice += "; it changes when the CA is rotated"
    return kind(f"{base} cannot be trusted", f"its certificate is refused: {error.verify_message}", advice)
