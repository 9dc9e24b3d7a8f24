"""Keys and certificates of a small cluster, created once for each test run."""

import ssl
from contextlib import suppress
from datetime import UTC, datetime
from functools import cache
from pathlib import Path

from node.membership.api_certificate import ActiveCertificate, new_context
from node.peers.credentials import TlsContexts
from protocol.ids import NodeId
from protocol.pki import (
    Certificate,
    PrivateKey,
    certificate_to_pem,
    issue,
    issue_api,
    key_to_pem,
    new_ca,
    new_csr,
    new_key,
)

NOW = datetime.now(UTC)


@cache
def authority(name: str = "c" * 32) -> tuple[Certificate, PrivateKey]:
    key = new_key()
    return new_ca(name, key, NOW), key


def ca_pem(name: str = "c" * 32) -> str:
    return certificate_to_pem(authority(name)[0]).decode()


def credentials_of(
    node: NodeId, folder: Path, *, cluster: str = "c" * 32, environment_id: str | None = "1a5"
) -> TlsContexts:
    """Write a node's key and certificate into `folder` and return its TLS contexts."""
    ca, ca_key = authority(cluster)
    key = new_key()
    certificate = issue(
        new_csr(node, key), node_id=node, role="host", environment_id=environment_id, ca=ca, ca_key=ca_key, now=NOW
    )
    path = folder / f"{node[:8]}-{cluster[:4]}.pem"
    path.write_bytes(key_to_pem(key) + certificate_to_pem(certificate))
    return TlsContexts(key_and_certificate=path, ca_pem=ca_pem(cluster))


def show(shown: ActiveCertificate, folder: Path, *names: str, cluster: str = "c" * 32) -> None:
    """Use a certificate with these names for new connections."""
    (ca, ca_key), key = authority(cluster), new_key()
    node = NodeId("a" * 32)
    certificate = issue_api(new_csr(node, key), node_id=node, names=names, ca=ca, ca_key=ca_key, now=NOW)
    file = folder / "api.pem"
    file.write_bytes(key_to_pem(key) + certificate_to_pem(certificate))
    context = new_context()
    context.load_cert_chain(file)
    shown.show(context, certificate)


def server_context(folder: Path, name: str = "127.0.0.1", *, cluster: str = "c" * 32) -> ssl.SSLContext:
    """Return the TLS context of a server whose certificate for `name` is signed by the CA of `cluster`."""
    shown = ActiveCertificate()
    show(shown, folder, name, cluster=cluster)
    assert shown.context is not None
    return shown.context


def client_hello() -> bytes:
    """Return the first message of a TLS client."""
    sent = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), sent, server_hostname="b").do_handshake()
    return sent.read()
