"""States with a load balancer, made of rows as they are: also such as no command would let through."""

import datetime
from random import Random
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from msgspec.structs import replace

from node.capabilities.balancers.plan.layout import BalancerLayout, plan_layout
from node.capabilities.balancers.plan.targets import TargetFinder
from node.model import (
    DEFAULT_ENVIRONMENT_ID as ENVIRONMENT,
    BalancerConfig,
    Certificate,
    Container,
    ContainerStatus,
    EnvironmentKey,
    PortRule,
    Service,
    State,
)
from node.model.sealing import generate_key_pair, seal_key_to, seal_secret
from node.model.secret_purposes import certificate_purpose
from protocol.ids import NodeId
from tests.fakes.states import grown, launch, with_stack

BALANCER = 100
SEAL_PRIVATE, _SEAL_PUBLIC = generate_key_pair(Random(1))
_PRIVATE, _PUBLIC = generate_key_pair(Random(2))
_COPIES = {_SEAL_PUBLIC.hex(): seal_key_to(_SEAL_PUBLIC, _PRIVATE, Random(3))}
KEY = EnvironmentKey(id=1, uuid="key", created=0, environment_id=ENVIRONMENT, public=_PUBLIC, copies=_COPIES)
EMPTY = replace(with_stack(grown(2)), environment_keys={1: KEY})


def serving(state: State, service_id: int, /, *addresses: str, host_id: int = 1, **fields: Any) -> State:
    """Return the state with an active service that has a running container at each address, and no others."""
    common: dict[str, Any] = {"created": 0, "environment_id": ENVIRONMENT, "launch": launch(), "stack_id": 1}
    name = f"s{service_id}"
    service = replace(Service(id=service_id, uuid=name, name=name, state="active", **common), **fields)
    rows = {row.id: row for row in state.containers.values() if row.service_id != service_id}
    for number, address in enumerate(addresses, 1):
        row_id, own = service_id * 100 + number, f"{name}_{number}"
        row = Container(id=row_id, uuid=own, name=own, service_id=service_id, host_id=host_id, **common)
        rows[row_id] = replace(row, address=address, seen=ContainerStatus(status="running", starts=1))
    return replace(state, services={**state.services, service_id: service}, containers=rows)


def balancing(state: State, *rules: PortRule, **config: Any) -> State:
    balancer = BalancerConfig(port_rules=rules, **config)
    return serving(state, BALANCER, "10.42.1.100", kind="loadBalancerService", balancer=balancer)


def changed(state: State, container_id: int, **fields: Any) -> State:
    row = replace(state.containers[container_id], **fields)
    return replace(state, containers={**state.containers, container_id: row})


def planned(state: State, *lost: NodeId) -> tuple[BalancerLayout, TargetFinder]:
    finder = TargetFinder(state, ENVIRONMENT, frozenset(lost))
    return plan_layout(state, state.services[BALANCER], finder), finder


def self_signed(name: str, serial: int = 1) -> tuple[str, bytes]:
    """Return a certificate for a name and its key, both in PEM."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.datetime.now(datetime.UTC)
    subject, day = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)]), datetime.timedelta(days=1)
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), serial, now - day, now + day)
    cert = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), False).sign(key, hashes.SHA256())
    pem = serialization.Encoding.PEM
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return cert.public_bytes(pem).decode(), private


def certified(state: State, row_id: int, name: str) -> State:
    """Return the state with a certificate for a name, which has signed itself."""
    text, private = self_signed(name, row_id)
    secret = seal_secret(KEY, private, certificate_purpose(name), Random(row_id))
    row = Certificate(id=row_id, uuid=name, created=0, environment_id=ENVIRONMENT, name=name, cert=text, secret=secret)
    return replace(state, certificates={**state.certificates, row_id: row})
