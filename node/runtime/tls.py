"""TLS contexts for connections to servers outside the cluster's peer protocol."""

import ssl
from pathlib import Path


def client_context(authority: str | None = None, *, path: Path | None = None) -> ssl.SSLContext:
    """Return a context that verifies a server's certificate and name.

    It trusts the CAs in the PEM text `authority`, or those in the file or folder `path`, or else the host's. As with
    curl, such a CA may be an intermediate one, and may lack extensions that RFC 5280 asks for: Python's default refuses
    a CA from a plain `openssl req -x509`. Raises ssl.SSLError, OSError, TypeError or ValueError if the CAs cannot be
    read.
    """
    if path is not None and path.is_dir():
        context = ssl.create_default_context(capath=path)
    else:
        context = ssl.create_default_context(cafile=path, cadata=authority)
    context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
    return context
