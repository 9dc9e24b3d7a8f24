"""What the cluster requires of a joining host, read from the replicated state.

Pure: turns rows into the records of protocol.admission.
"""

from collections.abc import Collection

from node.model import AuditEntry, JoinToken, State
from node.state.tables.audit import JOIN
from protocol.admission import ClusterFacts, KnownHost, TokenState
from protocol.ids import NodeId
from protocol.join import TokenProof


def cluster_facts(state: State, *, alive: Collection[NodeId], version: str) -> ClusterFacts:
    """Return the requirements that a joining host is checked against.

    `alive` holds the nodes that are known to be up, and `version` is the Corral release of this node.
    """
    hosts = tuple(
        KnownHost(host.name, host.node, is_live=host.node in alive)
        for host in state.hosts.values()
        if host.state != "removed"
    )
    return ClusterFacts(version, state.feature_level, state.cluster.overlay_mode, state.cluster.overlay_network, hosts)


def token_states(state: State) -> dict[str, TokenState]:
    """Return all known join tokens, including rotated ones, so that a refusal can name the reason."""
    return {token.token_id: _token_state(token) for token in state.tokens.values()}


def _token_state(token: JoinToken) -> TokenState:
    return TokenState(
        token_id=token.token_id,
        environment_id=f"1a{token.environment_id}",
        secret_hash=token.secret_hash,
        expires_at=None if token.expires is None else token.expires / 1000,
        is_rotated=token.state != "active",
    )


def join_entry(state: State, proof: TokenProof, address: str, host_id: int | None, now: int) -> AuditEntry:
    """Return the audit log entry for a join attempt from `address` with the token that `proof` identifies.

    `host_id` is the id of the admitted host, or None if the token was refused. `now` is in epoch milliseconds.
    """
    token = next((row for row in state.tokens.values() if row.token_id == proof.token_id), None)
    environment_id = None if token is None else token.environment_id
    host = state.hosts.get(host_id or 0)
    return AuditEntry(
        created=now,
        event=JOIN,
        who="unknown token" if token is None else f"token 1c{token.id}",
        account_id=None if host_id is None else environment_id,
        auth_type=None if host_id is None else "RegistrationToken",
        client=address,
        environment_id=environment_id,
        resource_type="host",
        resource_id=None if host_id is None else f"1h{host_id}",
        resource_name="" if host is None else host.name,
        code=401 if host_id is None else 201,
    )
