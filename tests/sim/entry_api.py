"""Who uses the API of scene `entry`'s hosts: what they trust is good on every host, and good for nothing else."""

from contextlib import suppress
from typing import TYPE_CHECKING

from node.auth.sessions import issue_session, read_session
from node.membership.admission import RenewalRequest
from node.peers.rpc import LinkDownError, RequestFailedError
from node.plan.api_names import API_NAMES_LABEL
from node.replica_ports import Unavailable
from node.state.tables.members import find_account
from protocol.errors import AuthenticityError, DecodeError, ProtocolError
from protocol.ids import NodeId
from protocol.pki import certificate_from_der, names_of, new_csr, new_key, node_id_of, role_of
from tests.fakes.signing import derive_keys
from tests.sim.mangling import mangle

if TYPE_CHECKING:
    from tests.sim.entry_hosts import Host
    from tests.sim.entry_scene import EntryStory

LABELS: tuple[dict[str, str], ...] = (
    {},
    {},
    {API_NAMES_LABEL: "api.example.org, 203.0.113.7"},
    {API_NAMES_LABEL: "h1,192.0.2.1,-,a b"},
)
"""What hosts say of themselves; the last would like to answer as another host."""


class ApiUsers:
    """Browsers and programs."""

    def __init__(self, story: EntryStory) -> None:
        self._story, self._rng = story, story.rng

    async def certify(self) -> None:
        """A host has its API's certificate made while other things go on."""
        if up := self._story.up():
            self._story.nursery.start_soon(self._certify, self._rng.choice(up))

    async def _certify(self, host: Host) -> None:
        with suppress(LinkDownError, RequestFailedError, Unavailable, ProtocolError):
            signed = await host.renewal.request_certificate(RenewalRequest(new_csr(host.node, new_key()), for_api=True))
            self._look_at(host, signed)

    def _look_at(self, host: Host, signed: bytes) -> None:
        require, name = self._story.check.require, host.identity.name
        certificate = certificate_from_der(signed)
        rows = self._story.world.council.state.hosts.values()
        others = {
            text for row in rows if row.node != host.node and row.removed is None for text in (row.name, row.address)
        }
        stolen = others & set(names_of(certificate))
        require(not stolen, f"{name} may answer as the API of {sorted(stolen)}")
        require(role_of(certificate) == "api", f"{name} has an API's certificate that says something else")
        with suppress(DecodeError):
            certificate_from_der(mangle(signed, self._rng))
        with suppress(AuthenticityError):
            node_id_of(mangle(host.identity.ca_pem.encode() if self._rng.random() < 0.3 else signed, self._rng))
        with suppress(AuthenticityError):
            node: NodeId = node_id_of(signed)
            require(False, f"the certificate of {name}'s API is taken for that of node {node[:8]}")

    async def log_in(self) -> None:
        """A session from one host is good on each that has the gossip key of then."""
        story, rng = self._story, self._rng
        giver, taker = rng.choice(story.hosts), rng.choice(story.hosts)
        ours, theirs = derive_keys(giver.ring), derive_keys(taker.ring)
        now_ms, knows = round(story.wall() * 1000), giver.ring.primary in taker.ring.keys
        account = find_account(story.world.council.state, 1)
        assert account is not None
        token, _ = issue_session(ours.signing, account, cluster_id="c", session_id="s", now_ms=now_ms)
        read = read_session(theirs.signing, token, cluster_id="c", now_ms=now_ms)
        story.check.require((read is not None) == knows, "a session is good where it should not be, or is not")
