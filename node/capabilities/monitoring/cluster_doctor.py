"""Cluster-wide diagnostics for `node doctor`: each host checks itself, then the hosts that responded probe each other.

Needs no leader. node.capabilities.monitoring.plan.examination picks the pairs and merges the findings.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from math import comb
from typing import Annotated

import msgspec
import trio

from node.capabilities.monitoring.doctor import LINK, Doctor, PairFindings, list_findings
from node.model import Host
from node.parts import Part
from node.peers.rpc import RequestFailedError, Rpc, fan_out, msgpack_codec
from node.runtime.logs import describe_error
from protocol.ids import NodeId
from protocol.join import Finding
from protocol.messages import Kind
from protocol.roles import is_in_contact
lazy from node.capabilities.monitoring.plan.examination import LocatedFinding, Row, fold, locate, plan_pairs, row_of

HOSTS_AT_ONCE = 64
MAX_PEERS = 50
"""Maximum number of peers that one host probes, since a host accepts only so many probe sessions at a time."""
OWN_TIMEOUT = 20.0
"""Seconds to wait for a host's checks of itself."""
PAIRS_SECONDS = 45.0
"""Time that a host gets to probe its peers; it then reports the probes that have finished."""
ROUND_SECONDS = 55.0
"""Deadline for one round of requests to all hosts, however many do not respond."""


class ExamineRequest(msgspec.Struct, frozen=True):
    """Asks a host to probe its network paths to `peers` or, if `peers` is empty, to check itself."""

    peers: Annotated[tuple[NodeId, ...], msgspec.Meta(max_length=MAX_PEERS)] = ()


class ExamineReply(msgspec.Struct, frozen=True):
    """The findings of one host."""

    own: tuple[Finding, ...] = ()
    """The results of the host's checks of itself."""
    pairs: dict[NodeId, PairFindings] = {}
    """The results of its probes, by peer."""
    refusal: str = ""
    """Why the host refused the request; empty if it did not."""


EXAMINE = Rpc(Kind.EXAMINE, msgpack_codec(ExamineRequest), msgpack_codec(ExamineReply))


async def ask_all[T](hosts: Iterable[Host], ask: Callable[[Host], Awaitable[T]]) -> tuple[dict[int, T], dict[int, str]]:
    """Call `ask` for all hosts concurrently; return (results, reasons for failure), each by host id."""
    return await fan_out(hosts, ask, timeout=ROUND_SECONDS, concurrency=HOSTS_AT_ONCE)


@dataclass(slots=True, eq=False)
class ClusterDoctor:
    """Coordinates the diagnostics of all hosts, and runs this host's share when another host coordinates."""

    doctor: Doctor
    more: Callable[[], Sequence[Finding]] = tuple
    """Returns extra findings from other components of this node, which are added to its checks of itself."""
    _lock: trio.Lock = field(default_factory=trio.Lock)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("cluster doctor", handlers=EXAMINE.serve(lambda _, request: self._examine_here(request.peers)))

    async def examine(self, only: Host | None = None) -> list[Row]:
        """Examine all hosts, and return the report's rows, with equal findings merged into one row.

        If the host `only` is given, examine just that host and its network paths to the other hosts, and return one row
        per finding.
        """
        hosts = {each.id: each for each in self.doctor.consensus.state.hosts.values() if each.state != "removed"}
        if only is not None:
            return await self._examine_one(only, [each for each in hosts.values() if _is_pair(only, each)])
        async with self._lock:
            return await self._examine_all(hosts)

    async def _examine_one(self, host: Host, others: Sequence[Host]) -> list[Row]:
        answers, silent = await ask_all([host], self._ask)
        if silent:
            return fold([self._explain_silence(host, silent[host.id])])
        if refusal := answers[host.id].refusal:
            return fold([LocatedFinding(_explain_refusal(refusal), host.name)])
        asked = others[:MAX_PEERS]
        answered, _ = await ask_all([host] if asked else [], lambda host: self._ask(host, asked))
        pairs = answered.get(host.id, ExamineReply()).pairs
        left_out = _count_pairs(len(pairs), len(asked), len(others))
        findings = [*answers[host.id].own, *list_findings(others, pairs), *left_out]
        return [row_of(each, host.name, [host.name]) for each in findings]

    async def _examine_all(self, hosts: Mapping[int, Host]) -> list[Row]:
        answers, silent = await ask_all(hosts.values(), self._ask)
        refusing = [hosts[number] for number, reply in answers.items() if reply.refusal]
        names, lost = {each.name for each in hosts.values()}, {hosts[number].name for number in silent}
        found = [self._explain_silence(hosts[number], why) for number, why in silent.items()]
        for each in refusing:
            found.append(LocatedFinding(_explain_refusal(answers.pop(each.id).refusal), each.name))
        for number, reply in answers.items():
            found += locate(hosts[number].name, reply.own, names, lost)
            await trio.lowlevel.checkpoint()
        me = self.doctor.identity().node
        peers = {
            number: [*(hosts[each] for each in others), *(refusing if hosts[number].node == me else ())][:MAX_PEERS]
            for number, others in plan_pairs(list(answers)).items()
        }
        peers = {number: [each for each in to if _is_pair(hosts[number], each)] for number, to in peers.items()}
        examiners = [hosts[number] for number in peers if peers[number]]
        replies, _ = await ask_all(examiners, lambda host: self._ask(host, peers[host.id]))
        done = [(hosts[at], to, reply.pairs.get(to.node)) for at, reply in replies.items() for to in peers[at]]
        for host, other, ways in done:
            found += _locate_ways(host.name, other.name, ways) if ways else ()
        possible, planned = (
            _possible_pairs([*map(hosts.__getitem__, answers), *refusing]),
            sum(map(len, peers.values())),
        )
        left_out = _count_pairs(sum(ways is not None for *_, ways in done), planned, possible)
        return [*fold(found), *(row_of(each, "cluster") for each in left_out)]

    def _explain_silence(self, host: Host, why: str) -> LocatedFinding:
        """Return the finding for an unresponsive host: a broken link if gossip has it alive, else a host failure."""
        member, me = self.doctor.consensus.members.get(host.node), self.doctor.identity().name
        if member is not None and member.status == "alive":
            detail = f"gossip has {host.name} alive, but it does not answer {me}, and is not examined: {why}"
            advice = f"open TCP {host.peer_port} on {host.name} for {me}; run `node doctor` on {host.name}"
            return LocatedFinding(Finding(f"{LINK} TCP {host.peer_port}", "fail", detail, advice), me, host.name)
        advice = f"see that the machine and its daemon run, and that TCP and UDP {host.peer_port} are open"
        return LocatedFinding(Finding("host", "fail", "does not answer, and is not examined", advice), host.name)

    async def _ask(self, host: Host, peers: Sequence[Host] = ()) -> ExamineReply:
        request, timeout = ExamineRequest(tuple(each.node for each in peers)), ROUND_SECONDS if peers else OWN_TIMEOUT
        try:
            return await EXAMINE.call(self.doctor.transport, host.node, request, timeout=timeout)
        except RequestFailedError as error:
            return ExamineReply(refusal=describe_error(error)[:500] or "it refuses")

    async def _examine_here(self, peers: Sequence[NodeId]) -> ExamineReply:
        if not peers:
            return ExamineReply(own=(*await self.doctor.examine_self(), *self.more()))
        hosts = [each for each in self.doctor.others() if each.node in peers]
        return ExamineReply(pairs=await self.doctor.examine_pairs(hosts, PAIRS_SECONDS))


def _is_pair(one: Host, other: Host) -> bool:
    """Whether two hosts are different ones, and exchange messages."""
    workers = {each.node: each.environment_id for each in (one, other) if each.is_worker}
    return one.id != other.id and is_in_contact(workers, one.node, other.node)


def _possible_pairs(hosts: Sequence[Host]) -> int:
    workers = Counter(each.environment_id for each in hosts if each.is_worker)
    return comb(len(hosts), 2) - comb(workers.total(), 2) + sum(comb(count, 2) for count in workers.values())


def _explain_refusal(why: str) -> Finding:
    return Finding("own checks", "warn", f"cannot be asked for them: {why}", "run `node doctor` there")


def _locate_ways(host: str, other: str, ways: PairFindings) -> list[LocatedFinding]:
    if ways.down is not None:  # The probes fail with it, and say no more.
        return [LocatedFinding(ways.down, host, other)]
    return [
        *(LocatedFinding(each, host, other) for each in ways.there),
        *(LocatedFinding(each, other, host) for each in ways.back),
    ]


def _count_pairs(done: int, planned: int, possible: int) -> list[Finding]:
    if done == possible:
        return []
    advice = "`node doctor --host NAME` examines the pairs of one host"
    detail = f"{done} of {possible} pairs of hosts are examined"
    return [Finding("pairs", "ok" if done == planned else "warn", detail, advice)]
