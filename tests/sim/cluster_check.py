"""What must hold in a cluster: always, after each state and zone that any node shows, and once faults have ended."""

from collections import Counter, OrderedDict
from collections.abc import Collection, Hashable, Iterable, Sequence
from dataclasses import dataclass, field
from random import Random
from zlib import crc32

import trio

from dns.zone import NAMESERVER_ADDRESS, Zone
from node.capabilities.monitoring.plan.problems import undated_problems
from node.commands import decode_proposal
from node.consensus.clocks import VoterClocks
from node.model import Container, Service, State, host_of_node
from node.plan.host.names import render_names
from node.plan.host.peers import render_overlay
from node.plan.leader.members import plan_members
from node.plan.leader.rounds import ClusterView
from node.ports import EngineContainer
from node.state.clock import MAX_BACK_MS
from node.state.codec import state_digest
from node.state.secrets import keys_of
from node.state.service_states import STATE_TRAITS
from node.state.texts.cipher import key_number
from node.state.texts.places import private_texts
from protocol.ids import Index, NodeId
from protocol.raft.core import Raft
from protocol.raft.messages import EntryKind
from protocol.raft.voters import wanted_voters
from tests.fakes.invariants import check_invariants, newest_of_slots
from tests.fakes.planning import plan
from tests.sim.cluster import Cluster, Life, SimHost, Watcher
from tests.sim.cluster_keys import KeyWatch, why_keys_differ
from tests.sim.cluster_watch import RaftWatch

MAX_KNOWN = 64
DIGEST_ONE_IN = 4
"""A digest costs more than all else; the same states are chosen on every node."""


class Broken(AssertionError):
    """Something that must hold does not; the message says what, when and in which seed."""


class Digests:
    """Digests of states, each computed once: most are looked at again and again while nothing changes."""

    def __init__(self) -> None:
        self._latest: OrderedDict[int, tuple[State, str]] = OrderedDict()

    def of(self, state: State) -> str:
        """Return the digest; a state that is known here cannot be gone, so that no other can have its id."""
        known = self._latest.pop(id(state), None) or (state, state_digest(state))
        self._latest[id(state)] = known
        if len(self._latest) > MAX_KNOWN:
            self._latest.popitem(last=False)
        return known[1]


def _is_member(host: SimHost, state: State) -> bool:
    return any(row.node == host.node and row.removed is None for row in state.hosts.values())


@dataclass(eq=False)
class Wanted:
    """What clients were promised of one service; what they were not told about may have happened or not."""

    uuid: str
    service_id: int
    scale: int
    """The last one that was confirmed."""
    unanswered: set[int] = field(default_factory=set)
    """Scales that were asked for and never confirmed: each may take effect late."""
    may_be_removed: bool = False
    is_removed: bool = False


@dataclass(eq=False)
class Checker(Watcher):
    """Everything that was ever seen, and complaints about it."""

    seed: int
    stacks: set[str] = field(default_factory=set)
    """Names of stacks whose creation was confirmed."""
    services: list[Wanted] = field(default_factory=list)
    states: int = 0
    raft_watch: RaftWatch | None = None
    digests: Digests = field(default_factory=Digests)
    keys: KeyWatch = field(default_factory=KeyWatch)
    _applied: dict[Life, tuple[Index, int]] = field(default_factory=dict)
    """The index and the time of the last state that a daemon has shown."""
    _had: dict[SimHost, int] = field(default_factory=dict)
    """The last entry that a host has applied in any of its lives."""
    _digests: dict[tuple[str, str], str] = field(default_factory=dict)
    _known: set[str] = field(default_factory=set)
    _ran: set[tuple[str, str]] = field(default_factory=set)
    """(name, address) of containers that some applied state had running."""
    _places: dict[str, str] = field(default_factory=dict)
    """Uuid → the host whose engine had it."""
    _given_up: set[str] = field(default_factory=set)
    """Uuids of containers that some applied state did not want to run as they were."""
    _addresses: dict[str, tuple[int | None, str | None]] = field(default_factory=dict)

    def require(self, holds: bool, what: str) -> None:
        if not holds:
            raise Broken(f"seed {self.seed} at {trio.current_time():.3f}: {what}")

    # Always.

    def saw_state(self, host: SimHost, state: State) -> None:
        self.states += 1
        self.keys.saw_state(host, state, self.require)
        if host.life is not None:
            self._check_time(host.name, host.life, state.last_at)
        key = next(reversed(state.recent[-1]), "") if state.recent else ""
        if crc32(key.encode()) % DIGEST_ONE_IN == 0:
            self._check_equal(host, state, key)
        if key in self._known:
            return
        self._known.add(key)
        self._check_taken(state)
        check_invariants(state)
        if host.life is not None:
            self._check_sealed(host.life.consensus.stored_state, state, is_member=_is_member(host, state))
        for row in state.containers.values():
            if row.desired != "running" or row.removed is not None or row.restarts_wanted:
                self._given_up.add(row.uuid)
            if row.removed is None and row.seen.status == "running" and row.address:
                self._ran.add((row.name.lower(), row.address))

    def _check_equal(self, host: SimHost, shown: State, at: str) -> None:
        """All hosts store the same, and all members read the same. Others have no claim to the keys of the texts."""
        states = {"stores": host.life.consensus.stored_state} if host.life is not None else {}
        if _is_member(host, shown):
            states["reads"] = shown
        for verb, digest in ((verb, self.digests.of(state)) for verb, state in states.items()):
            is_equal = self._digests.setdefault((verb, at), digest) == digest
            self.require(is_equal, f"{host.name} {verb} another state at {at}")

    def _check_sealed(self, stored: State, shown: State, *, is_member: bool) -> None:
        for row in (*stored.services.values(), *stored.containers.values()):
            self.require(None not in map(key_number, private_texts(row)), f"{row.name} is stored with a plain variable")
        for row in (*shown.services.values(), *shown.containers.values()) if is_member else ():
            self.require(set(map(key_number, private_texts(row))) <= {None}, f"a variable of {row.name} stays sealed")

    def _check_time(self, name: str, life: Life, at: int) -> None:
        """Judge a daemon's time by the committed entries since its last state: it may apply or skip many at once."""
        index = life.consensus.applied_index
        had, before = self._applied.get(life, (index, at))
        self._applied[life] = index, at
        if at < before:
            assert self.raft_watch is not None
            entries = (each for each in self.raft_watch.committed[had:index] if each.kind is EntryKind.COMMAND)
            dates = [decode_proposal(each.data).at for each in entries]
            self.require(may_go_back(before, dates, at), f"time runs backwards on {name}")

    def _check_taken(self, state: State) -> None:
        rows = [row for row in state.containers.values() if row.removed is None]
        self._check_once("address", ((r.host_id, r.address) for r in rows if r.address))
        newest = newest_of_slots(state)
        self._check_once("port", ((r.host_id, p.protocol, p.public) for r in newest for p in r.ports))
        self._check_once("uuid", (r.uuid for r in state.containers.values()))
        self._check_once("subnet", (h.subnet for h in state.hosts.values() if h.removed is None))
        for row in rows:
            if row.host_id is not None:
                place = (row.host_id, row.address)
                kept = self._addresses.setdefault(row.uuid, place) == place
                self.require(kept, f"{row.name} moved to {place}")

    def _check_once(self, what: str, values: Iterable[Hashable]) -> None:
        twice = [value for value, count in Counter(values).items() if count > 1]
        self.require(not twice, f"{what} given twice: {twice}")

    def saw_zone(self, host: SimHost, zone: Zone) -> None:
        for name, addresses in zone.names.items():
            if name.count(".") != 2:
                continue
            for address in addresses if isinstance(addresses, tuple) else ():
                ran = (name.partition(".")[0], address) in self._ran or address == NAMESERVER_ADDRESS
                self.require(ran, f"{host.name} answers {address} for {name}, which never ran there")

    def saw_stop(self, host: SimHost, one: EngineContainer) -> None:
        self.require(one.uuid in self._given_up, f"{host.name} stops {one.name}, which is to run")

    async def watch_engines(self, cluster: Cluster) -> None:
        """Look at all engines again and again: a container is in one place, once."""
        while True:
            for host in cluster.hosts.values():
                held = host.engine.containers()
                self._check_once(f"uuid on {host.name}", (one.uuid for one in held))
                for one in held:
                    place = self._places.setdefault(one.uuid, host.name)
                    self.require(place == host.name, f"{one.name} is on {place} and on {host.name}")
                if host.disk.is_damaged:
                    self._had.pop(host, None)
                self._check_index(host)
                self._check_leads(cluster, host)
            await trio.sleep(0.05)

    def _check_leads(self, cluster: Cluster, host: SimHost) -> None:
        if host.life is not None and host.life.consensus._context.raft is not None:
            is_even = host.pace.is_even and host.disk.slowness < 0.01
            cluster.raft_watch.check_leads(host.node, host.life.consensus._context.raft, is_even=is_even)
            is_marked = host.life.consensus.stale_since is not None
            cluster.raft_watch.check_stale(
                host.node, is_marked=is_marked, is_even=is_even and not host.life.consensus.is_leader
            )
            self.require(host.life.consensus._core.failures == 0, f"the Raft core of {host.name} broke")

    def _check_index(self, host: SimHost) -> None:
        life = host.life
        if life is None or not life.consensus.has_state:
            return
        index = life.consensus.applied_index
        had = self._had.get(host, 0)
        self.require(index >= had or not life.consensus.is_current, f"{host.name} is current at {index}, and had {had}")
        self._had[host] = max(had, index)
        if index % DIGEST_ONE_IN == 0:
            self._check_equal(host, life.consensus.state, f"entry {index}")

    # At the end.

    def why_not_settled(self, cluster: Cluster) -> str | None:
        """Return what the cluster still lacks, None if it is as it should be."""
        leader = cluster.leader()
        if leader is None or leader.life is None or not leader.life.consensus.leads_currently:
            return "nobody leads"
        members = cluster.members()
        consensus = leader.life.consensus
        state, raft = consensus.state, consensus.raft
        for host in members:
            if host.life is None or not host.life.consensus.has_state:
                return f"{host.name} has no state"
            other = host.life.consensus
            if other.applied_index != consensus.applied_index or other.raft.leader != leader.node:
                return f"{host.name} is behind or follows another leader"
            if self.digests.of(other.state) != self.digests.of(state):
                raise Broken(f"seed {self.seed}: {host.name} has another state at {other.applied_index}")
        if set(raft.config.members) != {host.node for host in members}:
            return f"the group has {len(raft.config.members)} members for {len(members)} hosts"
        if len(raft.config.voters) != wanted_voters(len(members)):
            return f"{len(raft.config.voters)} voters of {len(members)} hosts"
        if plan_members(raft.config, raft.config.members, leader.node) is not None:
            return "membership is planned"
        commands = plan(state, ClusterView(), consensus.time_ms(), Random(0))
        if commands:
            return f"still planned: {commands[:3]}"
        differing = self._why_engines_differ(cluster, state) or self._why_names_differ(members, state)
        differing = differing or why_keys_differ(members, state) or _why_unaware(members, raft)
        return differing or _why_copies_differ(state, raft.config.voters) or _why_hosts_lag(members, state)

    def _why_engines_differ(self, cluster: Cluster, state: State) -> str | None:
        for service in state.services.values():
            if STATE_TRAITS[service.state].runs and (lack := _lacks(service, state)):
                return lack
        for host in cluster.members():
            row = host_of_node(state, host.node)
            if row is None:
                return f"{host.name} is no host"
            if not row.up:
                return f"{host.name} is down"
            wanted = {c.uuid: c for c in state.containers.values() if c.host_id == row.id and c.removed is None}
            held = {one.uuid: one for one in host.engine.containers()}
            for uuid, container in wanted.items():
                status = held[uuid].status if uuid in held else "absent"
                if container.desired == "removed":
                    return f"{container.name} on {host.name} is still to be removed"
                # Nobody starts a stand-alone container again that ended by itself.
                may_have_ended = container.service_id is None and status == "exited"
                if (container.desired == "running") != (status == "running") and not may_have_ended:
                    return f"{container.name} on {host.name} is {status}, not {container.desired}"
            strays = held.keys() - wanted.keys()
            if strays:
                return f"{host.name} has strays: {sorted(held[uuid].name for uuid in strays)}"
        return None

    def _why_names_differ(self, members: list[SimHost], state: State) -> str | None:
        for host in members:
            row = host_of_node(state, host.node)
            assert row is not None
            table = render_names(state, row.environment_id, frozenset(), row.id)
            zone = host.zones.zone
            if zone is not None and (wrong := _not_running(zone, state)):
                return f"the names on {host.name} answer {wrong}, where nothing runs"
            if zone is None or dict(zone.names) != dict(table.names) or dict(zone.scopes) != dict(table.scopes):
                return f"the names on {host.name} are not those of the state"
        return None

    def check_promises(self, state: State) -> None:
        """No acknowledged command is lost, and nothing took effect that nobody asked for."""
        names = {stack.name for stack in state.stacks.values()}
        self.require(self.stacks <= names, f"confirmed and lost: {sorted(self.stacks - names)}")
        by_uuid = {service.uuid: service for service in state.services.values()}
        for wanted in self.services:
            service = by_uuid.get(wanted.uuid)
            if service is None:
                # What was removed is dropped after a while, by a clock that may have jumped.
                self.require(wanted.may_be_removed, f"service {wanted.uuid} was confirmed and is lost")
                continue
            self.require(service.id == wanted.service_id, f"{service.name} was confirmed under another id")
            scales = {wanted.scale, *wanted.unanswered}
            self.require(service.scale in scales, f"{service.name} has scale {service.scale}, not one of {scales}")
            is_gone = service.state in ("removing", "removed")
            self.require(is_gone or not wanted.is_removed, f"{service.name} was removed and is {service.state}")
            self.require(not is_gone or wanted.may_be_removed, f"{service.name} is gone and nobody asked for it")


def may_go_back(before: int, dates: Sequence[int], after: int) -> bool:
    """Whether log entries with these dates may take the state's time from `before` back to `after`.

    Only an entry that is more than MAX_BACK_MS behind resets the time.  Later entries then advance it by any amount.
    """
    for place, date in enumerate(dates):
        if date < before - MAX_BACK_MS:
            return after in dates[place:]
        before = max(before, date)
    return False


def _why_unaware(members: list[SimHost], leader: Raft) -> str | None:
    """Return who does not know yet that a host has caught up."""
    peers = leader.peers(trio.current_time())
    known = {
        leader.me,
        *(node for node, peer in peers.items() if peer.is_caught_up and peer.match == leader.last_index),
    }
    for host in members:
        assert host.life is not None
        if not host.life.consensus.is_current or host.life.consensus.stale_since is not None:
            return f"{host.name} does not know that it has caught up"
        if host.node not in known:
            return f"the leader does not know that {host.name} has caught up"
    return None


def _why_copies_differ(state: State, voters: Collection[NodeId]) -> str | None:
    copies = state.sealed_ca_keys.keys()
    return None if copies == set(voters) else f"{len(copies)} copies of the CA key for {len(voters)} voters"


def _has_future_timers(state, now):
    rows = (row for table in (state.hosts, state.services, state.containers) for row in table.values())
    return any(row.removed is None and (row.since or 0) > now + MAX_BACK_MS for row in rows)


def _why_hosts_lag(members: list[SimHost], state: State) -> str | None:
    """Return what the loops of a host still owe: its problems, its claim, its facts, its tunnel, its copy of a key."""
    for host in members:
        row = host_of_node(state, host.node)
        assert row is not None
        assert host.life is not None
        keys = keys_of(state, row.environment_id)
        view, consensus = host.life.node._monitoring.reporter.view(), host.life.consensus
        problems = {each.key for each in undated_problems(state, view, consensus.time_ms())}
        clock = (host.node, *consensus._times())
        heard_of = {*consensus._clocks.alarms(*clock)} - {*VoterClocks().alarms(*clock)}
        # The end of a fault or of a clock alarm is rightly written to the log, so the idle time begins after it.
        # Waiting for it excuses nothing: the time to settle has a limit.
        is_done = {
            "noted which problems have begun or ended": not consensus.is_leader or problems == {*state.cluster.onsets},
            "rewound the timers that lie in the future": not consensus.is_leader
            or not _has_future_timers(state, consensus.time_ms()),
            "heard that all faults are over": not any(key.endswith("-fault") for key in problems),
            "reported its alarms": len(view.alarms) == len(row.alarms),
            "forgotten the wrong clocks that it heard while it led": consensus.is_leader or not heard_of,
            "claimed its start": row.start == host.life.node.claims.start,
            "reported its tunnel": row.facts.mtu > 0,
            "followed the other hosts with its tunnel": host.overlay.applied[-1:]
            == [render_overlay(state, row, host.identity.overlay_private, host.address.ip)],
            "got the key of its environment": bool(keys) and all(row.seal_key.hex() in key.copies for key in keys),
        }
        for what, holds in is_done.items():
            if not holds:
                return f"{host.name} has not {what}"
    return None


def _not_running(zone: Zone, state: State) -> list[str]:
    """Return addresses that a zone gives out and where no container runs."""
    runs = {row.address for row in state.containers.values() if row.removed is None and _runs(row)}
    runs |= {row.vip for row in state.services.values()}
    given = {each for answer in zone.names.values() if isinstance(answer, tuple) for each in answer}
    return sorted(each for each in given if each not in runs and each != NAMESERVER_ADDRESS)


def _lacks(service: Service, state: State) -> str | None:
    rows = [row for row in state.containers.values() if row.service_id == service.id and row.desired == "running"]
    running = [row for row in rows if _runs(row)]
    is_full = "no host fits" in (service.message or "") and any(":" in port for port in service.launch.ports)
    wanted = len(rows) if is_full else service.scale
    if len(rows) != wanted or len(running) != wanted:
        return f"{service.name} has {len(running)} of {service.scale} containers running, {len(rows)} rows"
    return None


def _runs(row: Container) -> bool:
    return row.desired == "running" and row.seen.status == "running"
