"""Detects cloned hosts: of two machines with copies of the same data folder, only one may act as the host.

At each start the daemon sends a claim: a random start id, with the ids of its earlier starts.  Every node replies to
claims; the leader decides.  `claim_at_startup` runs before the node does anything as its host, `run` afterwards.  The
rules are in node.plan.host.claims and node.state.tables.hosts.

After a partition both halves may have a machine that is this host. The one that the state knows goes on. The other
leaves the overlay, so that two tunnels do not fight for one key, and exits.
"""

import hashlib
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

import msgspec
import trio

from node.commands import ClaimHost
from node.consensus.driver import Consensus
from node.installation.container import on_host
from node.membership.local_identity import LocalIdentity
from node.model import Host, RefusedError, host_of_node
from node.parts import Part
from node.peers.rpc import PeerCaller
from node.plan.host.claims import evaluate_replies, explain_copy, remember_start
from node.plan.host.problems import Problem
from node.replica_ports import Unavailable
from node.runtime.errors import CannotRunError
from node.runtime.wakeup import Wakeup
from node.state.tables.hosts import may_claim_host
from node.store.files import CorruptFileError, read_checked, write_checked
from protocol.claim import Claim, ClaimReply, decode_claim, decode_claim_reply, encode_claim
from protocol.errors import DecodeError, ProtocolError
from protocol.ids import NodeId
from protocol.join import Finding
from protocol.messages import Kind

REPLY_TIMEOUT = 3.0
"""Seconds to wait for other hosts to reply to a claim."""
MAX_QUERIED_HOSTS = 16
"""The most other hosts that a claim is sent to at once; voters come first."""
RETRY_AFTER = 2.0
"""Seconds before an undecided claim is sent again."""
CHECK_INTERVAL = 30.0
"""The longest time between two checks that the cluster state still names this run of the daemon, in seconds."""
COPY_ALARM_SECONDS = 600.0
"""Seconds for which the alarm about a clone of this host lasts after the clone's latest attempt to start."""
HARDWARE_ID, SYSTEM_ID = Path("/sys/class/dmi/id/product_uuid"), Path("/etc/machine-id")
"""The files that identify a machine. A reinstall changes SYSTEM_ID, and VMs from one template may share it."""

REFUSED = "refused"
"""Stored as `StartRecord.machine` after this data folder was refused as a copy."""

log = logging.getLogger("corral.claims")


class StartRecord(msgspec.Struct, frozen=True):
    """The recent starts of this node, as stored in the file `starts` of the data folder."""

    machine: str = ""
    """The machine on which the cluster has granted the last start; empty before the first."""
    known: tuple[str, ...] = ()
    """The ids of this data folder's recent starts, any of which the cluster may have recorded."""


class LocationFingerprint(msgspec.Struct, frozen=True):
    """Digests that identify the machine and the data folder that a daemon runs on."""

    machine: str
    folder: str
    """Differs for a copy of the folder, also on the same machine."""


def fingerprint_location(folder: Path) -> LocationFingerprint:
    """Return the fingerprint of this machine and of a data folder on it."""
    hardware, system = _read(HARDWARE_ID), _read(on_host(SYSTEM_ID))
    return LocationFingerprint(_digest(hardware or system), _digest(hardware, system, str(folder.stat().st_ino)))


def _read(path: Path) -> str:
    try:
        return path.read_text().strip()
    except OSError:  # Not every machine has it.
        return ""


def _digest(*facts: str) -> str:
    return hashlib.sha256("\n".join(facts).encode()).hexdigest()[:32]


def read_starts(path: Path) -> StartRecord:
    """Read the start record.  A missing or corrupt file gives an empty record, and the cluster decides."""
    try:
        return msgspec.json.decode(read_checked(path), type=StartRecord)
    except OSError, CorruptFileError, msgspec.MsgspecError:
        return StartRecord()


class ClaimTransport(Protocol):
    """The part of the peer link that claims need."""

    async def ask_unpooled(self, node: NodeId, where: tuple[str, int], kind: Kind, payload: bytes) -> bytes | None:
        """Send one request to `node` at the address `where` over a new connection.

        Return the reply, or None on failure.
        """


@dataclass(slots=True, eq=False)
class Claims:
    """Claims this node's host identity from the cluster, and replies to the claims of other nodes."""

    identity: LocalIdentity
    consensus: Consensus
    link: ClaimTransport
    start: str
    """The random id of this run of the daemon."""
    place: LocationFingerprint
    path: Path
    """The file `starts`."""
    cut: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint
    """Takes this host off the overlay if another machine has become this host meanwhile."""
    wakeup: Wakeup = field(default_factory=Wakeup)
    takes_part: bool = False
    """Whether the startup claim has passed, so that this node may participate in the cluster."""
    _is_settled: bool = False
    _copy: tuple[str, float] | None = None
    """The address of a copy of this host, and when it last tried to start."""

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part(
            "claim",
            self.run,
            wakes_on=("hosts",),
            wake=self.wakeup.set,
            handlers={Kind.CLAIM: self.answer},
            alarms=lambda: self.alarms,
            problem=lambda: self.problem,
        )

    @property
    def findings(self) -> tuple[Finding, ...]:
        """A failed finding if a copy of this host has recently tried to start."""
        if self._copy is None or trio.current_time() > self._copy[1] + COPY_ALARM_SECONDS:
            return ()
        detail = f"the machine at {self._copy[0]} has a copy of this host's data folder, and was refused"
        advice = "delete that folder there; then `node join` makes the machine a host of its own"
        return (Finding("copy of this host", "fail", detail, advice),)

    @property
    def alarms(self) -> tuple[str, ...]:
        """The findings as lines for `node status`."""
        return tuple(f"{each.detail}: {each.try_}" for each in self.findings)

    @property
    def problem(self) -> Problem | None:
        """The problem code that is gossiped to other hosts."""
        return "copy" if self.alarms else None

    async def claim_at_startup(self) -> None:
        """Send this daemon's claim to the other hosts, and return once this node may take part in the cluster.

        Raises CannotRunError if the claim is refused, because another machine already has this host's identity.

        Before sending, this records the start in the file `starts`. If the local state has no row for this host, no
        claim is sent and the node may take part at once.
        """
        is_waiting = False
        while (host := self._row()) is not None:
            starts = read_starts(self.path)
            others = [each for each in self.consensus.state.hosts.values() if each.state != "removed"]
            replies = await self._ask(self._persist_claim(starts), host)
            has_moved = starts.machine not in ("", self.place.machine)
            verdict = evaluate_replies(replies, has_moved=has_moved, has_others=len(others) > 1)
            if isinstance(verdict, ClaimReply):
                self._note_refused()
                raise CannotRunError(f"{verdict.detail}.  Nothing was touched here")
            if verdict == "run":
                break
            if not is_waiting:
                log.warning(
                    "this data folder was on another machine, or was copied, and no leader can tell whether %s runs "
                    "there: waiting for one.  If that machine is gone for good, delete %s and start again",
                    *(host.name, self.path),
                )
            is_waiting = True
            await trio.sleep(RETRY_AFTER)
        self.takes_part = True

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Get this start recorded in the cluster state, and keep checking that record until cancelled.

        Raises CannotRunError if another machine has taken over this host's identity.
        """
        task_status.started()
        while True:
            host, wait = self._row(), CHECK_INTERVAL
            try:
                if host is not None and host.start == self.start:
                    self._forget_earlier_starts()
                elif host is not None:
                    wait = RETRY_AFTER
                    if self.consensus.is_current:  # Else the row may be an old one.
                        await self._claim_again(host)
            except OSError as error:
                log.warning("%s cannot be written: %s", self.path, error)
            await self.wakeup.wait(at_most=wait, debounce=0.05)

    async def answer(self, caller: PeerCaller, payload: bytes) -> bytes:
        """Answer the claim of another node, or of a copy of this one."""
        claim = decode_claim(payload)
        if claim.node == self.identity.current.node:
            return encode_claim(self._answer_copy(claim, claim.address or caller.address))
        if caller.node != claim.node:
            raise ProtocolError("a node claims only its own host")
        return encode_claim(await self._decide(msgspec.structs.replace(claim, address=caller.address)))

    def _row(self) -> Host | None:
        """Return this host's row, or None while its state has none."""
        if not self.consensus.has_state:
            return None
        return host_of_node(self.consensus.state, self.identity.current.node)

    def _persist_claim(self, starts: StartRecord) -> Claim:
        """Write the claim down before it is sent: the cluster may record it even if no reply arrives.

        On a full disk the claim goes out all the same. Until it is written, only this place can start the host again.
        """
        known = remember_start(starts.known, self.start)
        if known != starts.known:
            with suppress(OSError):
                write_checked(self.path, msgspec.json.encode(StartRecord(starts.machine or self.place.machine, known)))
        return Claim(self.identity.current.node, self.start, self.place.folder, known)

    async def _ask(self, claim: Claim, host: Host) -> Sequence[ClaimReply]:
        """Ask at the address where this host was last, since the original may run there, and then the others."""
        with trio.move_on_after(REPLY_TIMEOUT / 2):
            running = await self._ask_one(host.node, (host.address, host.peer_port), claim)
            if running is not None and running.verdict == "refused":
                return (running,)
        state, voters = self.consensus.state, self.consensus.raft.config.voters
        hosts = [each for each in state.hosts.values() if each.state != "removed" and each.node != host.node]
        hosts.sort(key=lambda each: (each.node not in voters, each.id))
        replies: list[ClaimReply] = []
        with trio.move_on_after(REPLY_TIMEOUT):
            async with trio.open_nursery() as nursery:

                async def ask(node: NodeId, where: tuple[str, int]) -> None:
                    reply = await self._ask_one(node, where, claim)
                    replies.extend([reply] if reply else [])
                    if reply is not None and reply.verdict in ("granted", "refused"):
                        nursery.cancel_scope.cancel()

                for each in hosts[:MAX_QUERIED_HOSTS]:
                    nursery.start_soon(ask, each.node, (each.address, each.peer_port))
        return replies

    async def _ask_one(self, node: NodeId, where: tuple[str, int], claim: Claim) -> ClaimReply | None:
        payload = await self.link.ask_unpooled(node, where, Kind.CLAIM, encode_claim(claim))
        try:
            return None if payload is None else decode_claim_reply(payload)
        except DecodeError:
            return None

    async def _claim_again(self, host: Host) -> None:
        """Claim this start while the node runs; CannotRunError if another machine has become this host."""
        claim = self._persist_claim(read_starts(self.path))
        replies = [await self._decide(claim)] if self.consensus.is_leader else await self._ask(claim, host)
        for reply in replies:
            if reply.verdict == "refused":
                log.error("%s", reply.detail)
                self._note_refused()
                await self.cut()
                raise CannotRunError(f"{reply.detail}.  Its containers run on, cut off from the overlay")

    def _note_refused(self) -> None:
        """Have later starts wait for a leader: without one, this node's vote could count twice."""
        with suppress(OSError):  # A full disk must not keep this node from giving way.
            write_checked(self.path, msgspec.json.encode(StartRecord(REFUSED, read_starts(self.path).known)))

    def _forget_earlier_starts(self) -> None:
        """Forget earlier starts once the cluster has recorded this one."""
        settled = StartRecord(self.place.machine, (self.start,))
        if not self._is_settled and read_starts(self.path) != settled:
            write_checked(self.path, msgspec.json.encode(settled))
        self._is_settled = True

    def _answer_copy(self, claim: Claim, address: str) -> ClaimReply:
        """Answer a claim to be this very host."""
        if claim.start == self.start or not self.takes_part:
            return ClaimReply("unsure")
        if not self.alarms:
            log.error("a copy of this host's data folder was started at %s, and refused", address)
        self._copy = (address, trio.current_time())
        own = self.identity.current
        return ClaimReply("refused", explain_copy(own.name, f"runs at {own.address} already"))

    async def _decide(self, claim: Claim) -> ClaimReply:
        """Decide on a claim, if this node leads."""
        consensus, node = self.consensus, NodeId(claim.node)
        host = host_of_node(consensus.state, node) if consensus.has_state else None
        if host is None:
            return ClaimReply("unsure")
        command = ClaimHost(node=node, start=claim.start, place=claim.place, known=claim.known)
        if not consensus.is_leader:
            return ClaimReply("unsure" if may_claim_host(host, command) else "doubtful")
        member = consensus.members.get(node)
        if node != self.identity.current.node and member is not None and member.status in ("alive", "suspect"):
            # It may have another address by now than the one that the copy knows.
            with trio.move_on_after(REPLY_TIMEOUT / 2):
                running = await self._ask_one(node, (member.address, member.peer_port), claim)
                if running is not None and running.verdict == "refused":
                    return running
        try:
            await consensus.submit(command)
        except Unavailable:
            return ClaimReply("unsure")
        except RefusedError as error:
            if error.code != "Conflict":  # A host that has left meanwhile, or a used-up quota: no sign of a copy.
                return ClaimReply("unsure")
            log.error("%s at %s is a copy of that host's data folder, and was refused", host.name, claim.address)
            return ClaimReply("refused", explain_copy(host.name, str(error)))
        return ClaimReply("granted")
