"""TLS contexts of the peer link, made from this node's key and certificate, and reloaded after a renewal.

TLS 1.3 only.  A server asks for a client certificate but does not require one, since joining hosts have none yet.
A client requires the certificate of the node that it wants to reach, by node id and not by address.
"""

import ssl
from pathlib import Path

from protocol.ids import NODE_DOMAIN, NodeId

_WRONG_TIME = (9, 10)
"""X509_V_ERR_CERT_NOT_YET_VALID and X509_V_ERR_CERT_HAS_EXPIRED."""
_WRONG_NAME = 62
"""X509_V_ERR_HOSTNAME_MISMATCH."""


def is_untrusted_ca_error(error: BaseException) -> bool:
    """Whether a handshake has failed because no trusted CA has signed the other side's certificate."""
    cause = error.__cause__
    return isinstance(cause, ssl.SSLCertVerificationError) and cause.verify_code not in (*_WRONG_TIME, _WRONG_NAME)


def is_wrong_time_error(error: BaseException) -> bool:
    """Whether a handshake has failed because the other side's certificate is not in force by this host's clock."""
    cause = error.__cause__
    return isinstance(cause, ssl.SSLCertVerificationError) and cause.verify_code in _WRONG_TIME


def server_name(node: NodeId) -> str:
    """Return the DNS name in a node's certificate."""
    return f"{node}.{NODE_DOMAIN}"


class TlsContexts:
    """The TLS contexts of a cluster member: `server` accepts connections from other nodes, `client` opens them."""

    def __init__(self, *, key_and_certificate: Path, ca_pem: str) -> None:
        self._file = key_and_certificate
        self.trust(ca_pem)

    def trust(self, ca_pem: str) -> None:
        """Trust exactly these CAs in new connections.  A context cannot forget a CA, so both are replaced."""
        server, client = _context(ssl.PROTOCOL_TLS_SERVER, ca_pem), _context(ssl.PROTOCOL_TLS_CLIENT, ca_pem)
        server.verify_mode = ssl.CERT_OPTIONAL
        for context in (server, client):
            context.load_cert_chain(self._file)
        self.server, self.client = server, client

    def reload(self) -> None:
        """Read key and certificate again for new connections; open connections keep the old ones."""
        self.server.load_cert_chain(self._file)
        self.client.load_cert_chain(self._file)


def stranger_context(ca_pem: str) -> ssl.SSLContext:
    """Return the client context for a joining host, which has no certificate of its own yet.

    It accepts any server whose certificate is signed by a CA in `ca_pem`, without checking the server's name.
    """
    context = _context(ssl.PROTOCOL_TLS_CLIENT, ca_pem)
    context.check_hostname = False
    return context


def _context(protocol: int, ca_pem: str) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.options &= ~ssl.OP_IGNORE_UNEXPECTED_EOF  # Some releases of Python report a cut connection as a closed one.
    context.load_verify_locations(cadata=ca_pem)
    return context
