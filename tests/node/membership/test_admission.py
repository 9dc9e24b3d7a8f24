"""The CA key: each voter gets a copy before old copies are removed."""

from dataclasses import dataclass, field
from random import Random

import msgspec
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.x509.oid import NameOID

from node.commands import CreateEnvironment
from node.membership.admission import CA_CONTEXT, Admission, RenewalRequest, seal_ca_key
from node.model import State
from protocol.errors import AuthenticityError
from protocol.ids import NodeId
from protocol.pki import (
    certificate_from_der,
    certificate_to_der,
    environment_of,
    key_to_pem,
    names_of,
    new_csr,
    new_key,
)
from protocol.raft.messages import Config, make_config
from protocol.seal import new_private_key, open_sealed, public_of
from tests.fakes.states import admit, done, grown, node_id
from tests.node.peers.certificates import NOW, authority

KEY = b"-----BEGIN PRIVATE KEY-----"
PRIVATE = {number: new_private_key(bytes([number]) * 32) for number in (1, 2, 3)}
A, B, C = (node_id(number) for number in (1, 2, 3))


@dataclass
class Group:
    """The part of a consensus that sealing needs."""

    config: Config
    is_leader: bool
    state: State | None = None

    @property
    def raft(self) -> Group:
        return self


@dataclass
class Me:
    """The part of an identity that sealing needs."""

    node: NodeId
    seal_private: bytes = field(repr=False)


def state(*holders: int) -> State:
    cluster = grown(3)
    hosts = {
        row.id: msgspec.structs.replace(row, seal_key=public_of(PRIVATE[row.id])) for row in cluster.hosts.values()
    }
    sealed = {node_id(number): seal_ca_key(KEY, public_of(PRIVATE[number]), Random(1)) for number in holders}
    return msgspec.structs.replace(cluster, hosts=hosts, sealed_ca_keys=sealed)


def admission(me: int, *voters: NodeId, leads: bool = True, state: State | None = None) -> Admission:
    group = Group(make_config(sorted(voters)), leads, state)
    return Admission(Me(node_id(me), PRIVATE[me]), group, None, None, None, None, None)  # type: ignore[arg-type]


def test_certificate_of_an_api_takes_its_names_from_the_state() -> None:
    ca, ca_key = authority()
    before = state(1)
    sealed = {A: seal_ca_key(key_to_pem(ca_key), public_of(PRIVATE[1]), Random(1))}
    cluster = msgspec.structs.replace(before.cluster, ca=certificate_to_der(ca))
    leader = admission(1, A, state=msgspec.structs.replace(before, cluster=cluster, sealed_ca_keys=sealed))
    leader.now = NOW.timestamp
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "h1")])
    greedy = (
        x509.CertificateSigningRequestBuilder(subject_name=name)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName("h1")]), critical=False)
        .sign(new_key(), hashes.SHA256())
        .public_bytes(serialization.Encoding.DER)
    )
    made = certificate_from_der(leader.renew(RenewalRequest(greedy, for_api=True), B))
    assert names_of(made)[-2:] == ("h2", "192.0.2.2")
    assert "h1" not in names_of(made)
    with pytest.raises(AuthenticityError):
        leader.renew(RenewalRequest(greedy, for_api=True), node_id(9))


def test_renewed_certificate_says_where_the_host_is() -> None:
    ca, ca_key = authority()
    before = done(done(state(1), CreateEnvironment(uuid="e", name="test")), admit(4, 7))
    sealed = {A: seal_ca_key(key_to_pem(ca_key), public_of(PRIVATE[1]), Random(1))}
    cluster = msgspec.structs.replace(before.cluster, ca=certificate_to_der(ca))
    leader = admission(1, A, state=msgspec.structs.replace(before, cluster=cluster, sealed_ca_keys=sealed))
    leader.now = NOW.timestamp
    for number, where in ((2, "1a5"), (4, "1a7")):
        node = node_id(number)
        assert environment_of(leader.renew(RenewalRequest(new_csr(node, new_key())), node)) == where


def test_each_voter_without_a_copy_gets_one_that_only_it_can_open() -> None:
    seals = admission(1, A, B, C).plan_seals(state(1, 3))
    assert [seal.node for seal in seals] == [B]
    assert seals[0].sealed is not None
    assert open_sealed(PRIVATE[2], seals[0].sealed, context=CA_CONTEXT) == KEY


def test_holder_that_does_not_lead_gives_the_leader_its_copy() -> None:
    assert [seal.node for seal in admission(1, A, B, leads=False).plan_seals(state(1))] == [B]


def test_who_holds_no_copy_gives_none() -> None:
    assert admission(2, A, B).plan_seals(state(1)) == ()


def test_copy_of_one_who_votes_no_longer_is_taken_back_by_the_leader() -> None:
    seals = admission(1, A, B).plan_seals(state(1, 2, 3))
    assert [(seal.node, seal.sealed) for seal in seals] == [(C, None)]
    assert admission(1, A, B, leads=False).plan_seals(state(1, 2, 3)) == ()


def test_nothing_is_taken_back_while_a_voter_has_no_copy() -> None:
    assert all(seal.sealed is not None for seal in admission(3, A, B).plan_seals(state(3)))
