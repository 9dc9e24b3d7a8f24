"""A private CA made with the usual commands of OpenSSL is trusted on every Python, and only for its own names."""

import ssl
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

from node.runtime.tls import client_context

pytestmark = pytest.mark.tier(2)

ISSUE = """
new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
$new -subj /CN=ca -keyout ca.key -out ca.pem
$new -subj /CN=ca -keyout other.key -out other.pem
$new -subj /CN=ldap -keyout key.pem -out cert.pem -CA ca.pem -CAkey ca.key -addext subjectAltName=DNS:ldap.example
"""


def handshake(folder: Path, context: ssl.SSLContext, name: str) -> None:
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    serving.load_cert_chain(folder / "cert.pem", folder / "key.pem")
    to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = context.wrap_bio(to_client, to_server, server_hostname=name)
    for side in (client, serving.wrap_bio(to_server, to_client, server_side=True)):
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    client.do_handshake()


def test_ca_without_key_usage_is_trusted_but_no_other_ca_or_name(tmp_path: Path) -> None:
    subprocess.run(["sh", "-ec", ISSUE], cwd=tmp_path, check=True, capture_output=True)
    for context in (client_context((tmp_path / "ca.pem").read_text()), client_context(path=tmp_path / "ca.pem")):
        handshake(tmp_path, context, "ldap.example")
        with pytest.raises(ssl.SSLCertVerificationError, match="mismatch"):
            handshake(tmp_path, context, "other.example")
    for context in (client_context(), client_context(path=tmp_path / "other.pem")):
        with pytest.raises(ssl.SSLCertVerificationError):
            handshake(tmp_path, context, "ldap.example")
