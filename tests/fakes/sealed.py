"""Secrets for tests: an environment's key that the test holds itself, and certificates as people bring them."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import cache

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from node.capabilities.volumes.plan.snapshots import VolumeSnapshot
from node.commands import AddEnvironmentKey
from node.model import DEFAULT_ENVIRONMENT_ID, SealedSecret, Secret
from node.model.sealing import open_bytes
from node.model.secret_purposes import file_purpose
from node.state.secrets import keys_of
from protocol.seal import new_private_key, public_of
from tests.fakes.replica import START, FakeReplica

PRIVATE = new_private_key(bytes([7]) * 32)
NOW = datetime.fromtimestamp(START / 1000, UTC)


def give_key(replica: FakeReplica, environment_id: int = DEFAULT_ENVIRONMENT_ID) -> None:
    """Have a host make a key for an environment, whose private half is PRIVATE."""
    keys = keys_of(replica.state, environment_id)
    name = next(host.seal_name for host in replica.state.hosts.values() if host.environment_id == environment_id)
    replica.apply(
        AddEnvironmentKey(
            uuid=f"key-{len(replica.submitted)}",
            environment_id=environment_id,
            after=keys[-1].id if keys else 0,
            public=public_of(PRIVATE),
            copies={name: b"copy"},
        )
    )


class KeyHolder:
    """Compares secrets as a host does that has the key of `give_key`."""

    async def has_value(self, row: Secret, value: bytes) -> bool | None:
        return row.secret is not None and open_bytes(PRIVATE, row.secret, file_purpose(row.uuid)) == value


class FixedRepository:
    """Opens any repository, and finds the `snapshots` that a test has put there."""

    snapshots: Sequence[VolumeSnapshot] = ()

    async def list_snapshots(
        self, location: str, secret: SealedSecret | None, *, may_create: bool = False, volume: str = ""
    ) -> Sequence[VolumeSnapshot]:
        return self.snapshots


@dataclass(frozen=True, slots=True)
class Pair:
    """A certificate and its key, PEM."""

    cert: str
    key: str


@cache
def certificate(name: str, issuer: str | None = None, *, days: int = 90, names: Sequence[str] = ()) -> Pair:
    """Return the certificate of `name`, the same each time; without an issuer it signs itself."""
    key = _key(name)
    signer = _key(issuer or name)
    builder = (
        x509.CertificateBuilder(
            subject_name=_name(name), issuer_name=_name(issuer or name), public_key=key.public_key()
        )
        .serial_number(4711)
        .not_valid_before(NOW - timedelta(days=max(1, 1 - 2 * days)))
        .not_valid_after(NOW + timedelta(days=days))
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(each) for each in (name, *names)]), critical=False)
    )
    pem = serialization.Encoding.PEM
    made = builder.sign(signer, hashes.SHA256()).public_bytes(pem)
    secret = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return Pair(made.decode(), secret.decode())


@cache
def _key(name: str) -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def _name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])
