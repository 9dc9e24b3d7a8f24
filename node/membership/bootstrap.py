"""Bootstraps a cluster: creates the CA, the first host's identity, and a log with the cluster's first commands.

Everything is written before the daemon starts, and the identity last: a crash leaves either an unused folder or a whole
one-host cluster.  The CA's key is written only in sealed form.
"""

import secrets
import uuid
from dataclasses import dataclass
from random import Random, SystemRandom

import msgspec

from node.auth.keys import ApiKeySecret, new_api_key
from node.commands import (
    AddEnvironmentKey,
    AdmitHost,
    CreateApiKey,
    CreateToken,
    InitCluster,
    Proposal,
    SealCaKey,
    SingleCommand,
    encode_proposal,
)
from node.config import DEFAULT_API_TLS, FEATURE_LEVEL, JOIN_TOKEN_HOURS, ApiTls
from node.membership.admission import ROLE, seal_ca_key
from node.model import DEFAULT_ENVIRONMENT_ID, HostFacts, OverlayMode, SealedSecret
from node.model.sealing import generate_key_pair, seal_key_to, seal_text
from node.model.secret_purposes import token_purpose
from node.plan.tokens import TokenCreator, new_token_uuid
from node.store.identity import DataFolder, Identity
from node.store.log import LogStore
from protocol.ids import Index, NodeId, Term, new_node_id
from protocol.pki import (
    Certificate,
    PrivateKey,
    ca_digest,
    certificate_to_der,
    certificate_to_pem,
    issue,
    key_to_pem,
    new_ca,
    new_csr,
    new_key,
    utc,
)
from protocol.raft.messages import Entry, EntryKind
from protocol.raft.vocabulary import SavedState, bootstrap
from protocol.seal import new_private_key, public_of
from protocol.tokens import ParsedToken, new_join_token, render_token, token_secret_hash

FIRST_KEY_ID = 1
"""The row id of the first key that a new cluster creates to encrypt an environment's secrets."""


@dataclass(frozen=True, slots=True)
class ClusterSettings:
    """The settings of a new cluster and its first host."""

    name: str
    address: str
    api_port: int
    peer_port: int
    overlay_port: int
    overlay_network: str
    overlay_mode: OverlayMode
    overlay_subnet_bits: int
    open_access: bool
    """Whether API access control is turned off."""
    labels: dict[str, str]
    facts: HostFacts
    api_tls: ApiTls = DEFAULT_API_TLS
    address_is_own: bool = True
    """Whether `address` is on one of this host's interfaces, unlike a NAT address."""


class NewCluster(msgspec.Struct, frozen=True):
    """A new cluster, with the secrets that its creator sees once."""

    identity: Identity
    join_token: str
    admin_key: ApiKeySecret


def bootstrap_cluster(
    folder: DataFolder, settings: ClusterSettings, now: float, rng: Random | None = None
) -> NewCluster:
    """Write a new one-host cluster into `folder`; blocking."""
    rng = rng or SystemRandom()
    cluster_id, ca_key = secrets.token_hex(16), new_key()
    ca = new_ca(cluster_id, ca_key, utc(now))
    identity = new_identity(settings, cluster_id, DEFAULT_ENVIRONMENT_ID, (ca, ca_key), now, rng)
    node, where = identity.node, f"1a{DEFAULT_ENVIRONMENT_ID}"
    token = new_join_token(where, ca_digest(ca), rng)
    admin_key = new_api_key(rng)
    commands = (
        _init_cluster(cluster_id, certificate_to_der(ca), settings),
        admit_founder(identity, settings),
        SealCaKey(node=node, sealed=seal_ca_key(key_to_pem(ca_key), public_of(identity.seal_private), rng)),
        *_first_token(token, public_of(identity.seal_private), now, rng),
        CreateApiKey(
            uuid=str(uuid.uuid4()),
            environment_id=None,
            name="first administrator",
            public=admin_key.access,
            secret_hash=admin_key.stored,
        ),
    )
    _write_log(folder, node, commands, now)
    folder.save(identity)
    return NewCluster(identity, render_token(token), admin_key)


def new_identity(
    settings: ClusterSettings,
    cluster_id: str,
    environment_id: int,
    authority: tuple[Certificate, PrivateKey],
    now: float,
    rng: Random,
) -> Identity:
    """Return a new host identity with fresh keys, certified by `authority`: the CA's certificate and key.

    `now` is in epoch seconds.
    """
    (ca, ca_key), node, node_key, where = authority, new_node_id(rng), new_key(), f"1a{environment_id}"
    request, begin = new_csr(node, node_key), utc(now)
    certificate = issue(request, node_id=node, role=ROLE, environment_id=where, ca=ca, ca_key=ca_key, now=begin)
    return Identity(
        node=node,
        name=settings.name,
        cluster_id=cluster_id,
        environment_id=environment_id,
        ca_pem=certificate_to_pem(ca).decode(),
        certificate_pem=certificate_to_pem(certificate).decode(),
        key_pem=key_to_pem(node_key).decode(),
        gossip_key=secrets.token_bytes(32),
        overlay_private=new_private_key(secrets.token_bytes(32)),
        seal_private=new_private_key(secrets.token_bytes(32)),
        overlay_network=settings.overlay_network,
        overlay_mode=settings.overlay_mode,
        address=settings.address,
        address_is_own=settings.address_is_own,
        peer_port=settings.peer_port,
        api_port=settings.api_port,
        overlay_port=settings.overlay_port,
        api_tls=settings.api_tls,
    )


def _first_token(token: ParsedToken, seal_key: bytes, now: float, rng: Random) -> tuple[AddEnvironmentKey, CreateToken]:
    """Make the first environment's key, and its join token, which is sealed to that key."""
    private, public = generate_key_pair(rng)
    key = AddEnvironmentKey(
        uuid=str(uuid.uuid4()),
        environment_id=DEFAULT_ENVIRONMENT_ID,
        after=0,
        public=public,
        copies={seal_key.hex(): seal_key_to(seal_key, private, rng)},
    )
    made = CreateToken(
        uuid=new_token_uuid(TokenCreator(), rng),
        environment_id=DEFAULT_ENVIRONMENT_ID,
        token_id=token.token_id,
        secret_hash=token_secret_hash(token.secret),
        expires=int(now * 1000) + JOIN_TOKEN_HOURS * 3_600_000,
        secret=SealedSecret(FIRST_KEY_ID, seal_text(public, token.secret, token_purpose(token.token_id), rng)),
    )
    return key, made


def _init_cluster(cluster_id: str, ca: bytes, settings: ClusterSettings) -> InitCluster:
    return InitCluster(
        cluster_id=cluster_id,
        ca=ca,
        overlay_network=settings.overlay_network,
        overlay_mode=settings.overlay_mode,
        overlay_subnet_bits=settings.overlay_subnet_bits,
        open_access=settings.open_access,
        feature_level=FEATURE_LEVEL,
    )


def admit_founder(identity: Identity, settings: ClusterSettings) -> AdmitHost:
    """Return the command that admits the founding host."""
    return AdmitHost(
        uuid=str(uuid.uuid4()),
        environment_id=identity.environment_id,
        node=identity.node,
        name=settings.name,
        address=settings.address,
        peer_port=settings.peer_port,
        api_port=settings.api_port,
        overlay_port=settings.overlay_port,
        overlay_key=public_of(identity.overlay_private),
        seal_key=public_of(identity.seal_private),
        labels=settings.labels,
        facts=settings.facts,
    )


def _write_log(folder: DataFolder, node: NodeId, commands: tuple[SingleCommand, ...], now: float) -> None:
    """Write the log of a Raft group with one member; `commands` follow its configuration."""
    start = bootstrap(node)
    entries = list(start.entries)
    for command in commands:
        proposal = Proposal(id=secrets.token_hex(16), at=int(now * 1000), command=command)
        index = Index(entries[-1].index + 1)
        entries.append(Entry(index, Term(1), EntryKind.COMMAND, encode_proposal(proposal)))
    store = LogStore.create(folder.log_file)
    try:
        store.write_saved(SavedState(start.hard, None, tuple(entries)))
    finally:
        store.close()
