"""Operations of the API on this node itself: examine it, hand over leadership, and leave the cluster safely.

Before it leaves, a node checks that the others keep a majority.  Then it removes this host from the state and from the
Raft group, and finally removes its containers, networks and files.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import msgspec
import trio

from node.api.audit.writer import AuditWriter
from node.commands import SetHostState
from node.config import sends_keys_in_clear
from node.consensus.driver import Consensus
from node.http.server.errors import ApiError
from node.membership.api_certificate import ActiveCertificate
from node.membership.local_identity import LocalIdentity
from node.membership.recovery import Recoverer
from node.model import ADMIN_ACCOUNT_ID, AuditEntry, Host, RefusedError, host_of_node
from node.plan.host.secret_keys import would_lose_secrets
from node.ports import EngineError
from node.replica_ports import OutcomeUnknown, Unavailable
from node.state.host_removal import host_removal
from node.state.tables.audit import LEAVE
from node.store.identity import seeds_with
from protocol.ids import NodeId
from protocol.join import Finding

TRANSFER_TIMEOUT = 30.0
"""Seconds that a leaving node waits until the Raft group works without it."""
SECRETS_TIMEOUT = 5.0
"""Seconds that an environment's last host waits, when leaving, for others to get the keys of its secrets."""
AUDIT_TIMEOUT = 5.0
"""Seconds that a leaving node waits for its audit entries to be written."""
REMOVAL_DELAY = 1.0
"""Seconds that a leaving node allows for its removal from Raft, of which the leader no longer informs it."""
_NO_CERTIFICATE = Finding("API certificate", "ok", "a worker needs none: managers answer for it")
_UNUSED_CERTIFICATE = Finding(
    "API certificate",
    "warn",
    "a worker does not show its own certificate, but its key lets root here pose as the API",
    "have the managers' certificates name this host, and revoke this one",
)


def keeps_majority(voters: Collection[NodeId], alive: Collection[NodeId], leaving: NodeId) -> bool:
    """Return whether the Raft group still has a quorum after the node `leaving` has left.

    This holds if more than half of the other `voters` are in `alive`, and also if there are no other voters.
    """
    staying = [voter for voter in voters if voter != leaving]
    return not staying or sum(voter in alive for voter in staying) > len(staying) // 2


def _check_manager_stays(host: Host, others: Sequence[Host]) -> None:
    if not host.is_worker and all(each.is_worker for each in others):
        why = "this is the last manager, and workers cannot go on without one"
        raise ApiError("Conflict", f"{why}: run `node host promote HOST` first, or have them leave")


@dataclass(slots=True, eq=False)
class NodeOperations:
    """Runs the API actions that concern this node itself: diagnostics, leadership transfer, recovery and leaving."""

    identity: LocalIdentity
    consensus: Consensus
    audit_writer: AuditWriter
    examine: Callable[[Host | None], Awaitable[Sequence[Mapping[str, Any]]]]
    """Runs the diagnostic checks on one host, or on all for None, and returns the findings."""
    api_certificate: ActiveCertificate
    copies: Callable[[], Sequence[Finding]]
    """Returns diagnostic findings about clones of this host."""
    recoverer: Recoverer
    cleanups: Sequence[Callable[[], Awaitable[None]]]
    """The functions that remove the cluster's traces from this host, in calling order; they may raise EngineError."""
    wake_leader: Callable[[], None]
    """Makes the leader's background work run now, if this node is the leader."""
    now_ms: Callable[[], int]
    stop: trio.Event
    """Set after leaving, to shut the daemon down."""
    join_gossip: Callable[[], None] = lambda: None
    """Makes this node try to join the gossip group through its known addresses."""
    is_fenced: Callable[[], bool] = lambda: False
    """Returns whether this host has stopped its containers because the cluster has replaced it."""
    is_worker: Callable[[], bool] = lambda: False
    refresh_contents: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint
    """Tells the cluster which of this host's volumes have been written to by now."""
    wants_to_leave: bool = False
    """Whether this host's removal is intended, and so is no error to log."""
    has_left: bool = False
    """Whether leaving can no longer be undone."""

    async def doctor(self, host_id: int | None) -> Sequence[Mapping[str, Any]]:
        """Run the diagnostic checks on a host and its connections (None: on all hosts), and return the findings.

        A worker may not ask other hosts for their checks, and so examines only itself.
        """
        host = self._host(host_id)
        if not self.is_worker():
            return await self.examine(host)
        own = host_of_node(self.consensus.state, self.identity.current.node)
        if own is None or host not in (None, own):
            raise ApiError("Forbidden", "a worker examines only itself: log in with `node login`, or ask a manager")
        return await self.examine(own)

    def own_findings(self) -> tuple[Finding, ...]:
        """Return diagnostic findings on this node's API certificate, on plain HTTP, and on clones of this host."""
        return *self._examine_api(), *self.copies()

    def _host(self, host_id: int | None) -> Host | None:
        host = None if host_id is None else self.consensus.state.hosts.get(host_id)
        if host_id is not None and (host is None or host.state == "removed"):
            raise ApiError("Not Found", "there is no such host")
        return host

    def _examine_api(self) -> tuple[Finding, ...]:
        """Return findings on the API's certificate and on plain HTTP."""
        identity = self.identity.current
        certificate = self.api_certificate.check(self.now_ms() / 1000)
        if self.is_worker():
            certificate = _UNUSED_CERTIFICATE if identity.api_tls.certificate else _NO_CERTIFICATE
        if not sends_keys_in_clear(identity.address, identity.api_tls.plain_http):
            return (certificate,)
        why = "taken from anywhere: keys in it can be read on the way"
        try_ = "have clients use https://, then start this node with --api-http loopback"
        return certificate, Finding("plain HTTP", "warn", why, try_)

    async def transfer(self, host_id: int | None) -> None:
        """Transfer Raft leadership to the host `host_id`, or for None to the most up-to-date voter."""
        consensus, host = self.consensus, self._host(host_id)
        try:
            await consensus.transfer_leadership(None if host is None else host.node)
        except RefusedError as refused:
            raise ApiError(refused.code, str(refused)) from None

    async def contact(self, addresses: Sequence[str]) -> None:
        """Save these addresses as gossip seeds, and begin to join through them, without waiting for the result."""
        try:
            await self.identity.save(seeds=seeds_with(self.identity.current, addresses))
        except ValueError as error:
            raise ApiError("InvalidFormat", str(error), field="addresses") from None
        self.join_gossip()

    async def recover(self, founder: str | None, give_up: Sequence[str]) -> Mapping[str, Any]:
        """Plan or carry out a recovery from lost quorum, and return the plan as a JSON object.

        If `founder` is None, nothing changes.  Otherwise the node with that id forms a new Raft group without the nodes
        in `give_up`; both come from an earlier plan.
        """
        if founder is None:
            plan = await self.recoverer.plan()
        else:
            plan = await self.recoverer.recover(NodeId(founder), [NodeId(node) for node in give_up])
        shown: Mapping[str, Any] = msgspec.to_builtins(plan)
        return shown

    async def leave(self, *, force: bool, lose_data: bool = False) -> None:
        """Remove this host from the cluster, and all traces of the cluster from this host; then the daemon ends.

        Leaving is normally refused in three cases: this is the last manager, the other voters would lose their
        majority, or the cluster is unavailable.  `force` overrides all three.

        `lose_data` accepts the loss of data that only this host has.  It is implied if the cluster has already replaced
        this host (see `is_fenced`).
        """
        consensus, me = self.consensus, self.identity.current.node
        host = host_of_node(consensus.state, me)
        others = [h for h in consensus.state.hosts.values() if h.state != "removed" and h.node != me]
        if not others and not force:
            raise ApiError(
                "Conflict", "this is the last host: leaving ends the cluster and forgets its stacks; use --force"
            )
        removal = None
        if host is not None:
            lose_data |= self.is_fenced()
            if not lose_data:
                await self.refresh_contents()
            removal = host_removal(consensus.state, host, lose_data=lose_data, who=f"root on {host.name}")
        if host is not None and removal is not None and others:
            try:
                _check_manager_stays(host, others)
                self._check_majority()
                await self._hand_over_secrets(host)
                await consensus.step_down()
                self.wants_to_leave = True
                if not self.is_worker():  # The audit log takes no entries from workers.
                    await self._audit_leaving(host)
                await consensus.submit(removal)
                await self._transfer_leadership()
            except RefusedError:
                self.wants_to_leave = False
                raise
            except Unavailable, ApiError:
                if not force:
                    self.wants_to_leave = False
                    raise
        await self._remove_traces()
        self.has_left = True
        self.stop.set()

    async def _hand_over_secrets(self, host: Host) -> None:
        """If this is the last host of its environment, wait until others hold the keys of its secrets."""
        consensus = self.consensus
        if not would_lose_secrets(consensus.state, host):
            return
        await consensus.submit(SetHostState(id=host.id, state="inactive"))
        with trio.move_on_after(SECRETS_TIMEOUT):
            while would_lose_secrets(consensus.state, host):
                await trio.sleep(0.05)

    async def _audit_leaving(self, host: Host) -> None:
        """Write an audit entry while this host is still a member.  Only root on this host can ask it to leave."""
        self.audit_writer.note(
            AuditEntry(
                created=self.now_ms(),
                event=LEAVE,
                who=f"root on {host.name}",
                account_id=ADMIN_ACCOUNT_ID,
                auth_type="AdminAuth",
                client=host.address,
                environment_id=host.environment_id,
                resource_type="host",
                resource_id=f"1h{host.id}",
                resource_name=host.name,
            )
        )
        with trio.move_on_after(AUDIT_TIMEOUT):
            await self.audit_writer.flush()

    def _check_majority(self) -> None:
        consensus = self.consensus
        alive = {m.node for m in consensus.members.values() if m.status in ("alive", "suspect")}
        if not keeps_majority(consensus.raft.config.voters, alive, self.identity.current.node):
            raise ApiError(
                "Conflict",
                "without this host too few voters are alive to decide anything; bring the others back first "
                "(`node status` lists them), or --force leaves anyway",
            )

    async def _transfer_leadership(self) -> None:
        """Wait until the Raft group works without this node's vote."""
        consensus, me = self.consensus, self.identity.current.node
        with trio.move_on_after(TRANSFER_TIMEOUT):
            while consensus.is_leader and me in consensus.raft.config.voters:
                self.wake_leader()
                await trio.sleep(0.1)
            await trio.sleep(REMOVAL_DELAY)
            return
        raise OutcomeUnknown("no other host has taken over this host's vote; see `node status`, or leave with --force")

    async def _remove_traces(self) -> None:
        try:
            for cleanup in self.cleanups:
                await cleanup()
        except EngineError as error:
            again = "see to that, and `node leave --force` takes away the rest"
            raise ApiError("Conflict", f"this host is not clean yet: {error}; {again}") from None
