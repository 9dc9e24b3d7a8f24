"""Planner for etcd's membership: each host plans its own member, and etcd's leader plans the member list.

Pure and level-triggered; each plan is one action, or None for nothing to do. A control host runs etcd and the
Kubernetes control plane. "The record" (the ControlPlane row in Corral's state) has an entry for each control host,
whose `step` goes from `founding` or `learning` through `started`, `voting` and `member` to `gone`. `has_data` says
whether this host has etcd data on disk. etcd's member list is the truth, and the record follows it. So a record from a
backup does no harm: a host with data adds itself again, and drops its data only after etcd has removed it.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

import msgspec
from msgspec.structs import replace

from node.model import ControlHost, ControlPlane, ControlStep, Host, KubernetesRelease
from node.plan.engine_health import is_engine_responsive

GRACE_MS = 120_000
"""Milliseconds for which an etcd member may be unresponsive before it is replaced; a reboot takes less."""
JOIN_MS = 300_000
"""How long a new member may take to join, including its image pulls."""
VOTING: tuple[ControlStep, ...] = ("member", "voting")
"""The steps in which a host votes in etcd: `voting` while its apiserver starts, and `member` afterwards."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ControlPlaneView:
    """The planner's input: one environment's control plane and hosts, as host `me` sees them in the state."""

    plane: ControlPlane
    hosts: Mapping[int, Host]
    """The environment's hosts that are not removed, by id."""
    me: int
    wanted: KubernetesRelease
    """The Kubernetes release that the control plane should run."""
    now: int
    """The current time in Unix milliseconds."""
    token: str
    """A random token that identifies the new membership, if the plan creates one."""

    def entry(self, host_id: int) -> ControlHost | None:
        """Return a host's entry in the record, or None if it is no control host."""
        return next((each for each in self.plane.hosts if each.host_id == host_id), None)

    def serves(self, host_id: int) -> bool:
        """Return whether a host is up and has reached the step `member`."""
        host, entry = self.hosts.get(host_id), self.entry(host_id)
        return host is not None and host.up and entry is not None and entry.step == "member"

    @property
    def spares(self) -> list[Host]:
        """The hosts that could be added to etcd: they pass `is_fit`, are no control hosts, and report no problem."""
        free = (host for host in self.hosts.values() if is_fit(host) and self.entry(host.id) is None)
        return [host for host in free if host.orchestrator is not None and host.orchestrator.phase != "problem"]


class MemberFile(msgspec.Struct, frozen=True):
    """A host's on-disk note of the last etcd membership that it was set up for. It outlives etcd's data."""

    plane: str = ""
    """The uuid of the control plane; empty if the host was never set up."""
    token: str = ""
    """The random token that tells this membership from the host's earlier and later ones."""
    has_run: bool = False
    """Whether the member has ever had data; if so, its etcd must not start empty."""


class EtcdMember(msgspec.Struct, frozen=True, kw_only=True):
    """A member as etcd's leader sees it."""

    id: str
    name: str
    """The member's name in etcd; empty until the member has started."""
    address: str
    is_learner: bool = False
    silent_ms: int | None = None
    """How long the member has been unresponsive; None if it responds."""


@dataclass(frozen=True, slots=True)
class RecordHosts:
    """The action that replaces the list of control hosts in the record with `hosts`."""

    hosts: tuple[ControlHost, ...]


@dataclass(frozen=True, slots=True)
class PrepareEtcd:
    """The action that writes the configuration with which this host's etcd starts, without data, as member `entry`."""

    entry: ControlHost


@dataclass(frozen=True, slots=True)
class DropData:
    """The action that deletes this host's etcd data, once its etcd container is gone."""


@dataclass(frozen=True, slots=True)
class AddLearner:
    """The action that adds the host at the IP `address` to etcd as a learner (a non-voting member).

    `then` is the change of the record that follows once etcd has accepted the learner.
    """

    address: str
    then: RecordHosts


@dataclass(frozen=True, slots=True)
class ChangeEtcd:
    """Ask etcd for a change; it refuses those that would endanger its quorum.

    `promote` makes the learner `member` a voter, `remove` removes it, `update` sets its peer address, and `lead`
    transfers the leadership to it. `why` is the reason, for the log.
    """

    verb: Literal["promote", "remove", "update", "lead"]
    member: EtcdMember
    why: str


def member_name(host_id: int, token: str) -> str:
    """Return the etcd member name for a host and the token of its membership."""
    return f"1h{host_id}-{token}"


def is_fit(host: Host | None) -> bool:
    """Return whether a host can become a control host: it is active and up, and its Docker responds."""
    return host is not None and host.state == "active" and host.up and is_engine_responsive(host)


def _with(picture: ControlPlaneView, entry: ControlHost) -> RecordHosts:
    """Add or replace an entry of the record. It keeps its position, since upgrades go in that order."""
    return RecordHosts(tuple({each.host_id: each for each in (*picture.plane.hosts, entry)}.values()))


def _new(picture: ControlPlaneView, host_id: int, step: ControlStep, token: str) -> ControlHost:
    others = [each.release for each in picture.plane.hosts if each.step != "gone"]
    return ControlHost(
        host_id=host_id, token=token, step=step, since=picture.now, release=[picture.wanted, *others][-1]
    )


def may_start_empty(plane: ControlPlane, entry: ControlHost, file: MemberFile) -> bool:
    """Return whether a host that has no etcd data may start etcd for its `entry` in the record.

    Only a new membership (step `founding` or `learning`) may start empty. A member that has had data and lost it may
    not. `file`, the host's on-disk note, tells the two cases apart.
    """
    if file.plane == plane.uuid and file.token == entry.token:
        return not file.has_run and entry.step in ("founding", "learning")
    return entry.step == "learning" or (entry.step == "founding" and file.plane != plane.uuid)


def plan_own(
    picture: ControlPlaneView, file: MemberFile, *, has_data: bool
) -> RecordHosts | PrepareEtcd | DropData | None:
    """Return this host's next action on its own etcd membership.

    The caller must have checked that any etcd data on disk belongs to this control plane.
    """
    entry = picture.entry(picture.me)
    if has_data:
        if entry is None or entry.token != file.token:
            return _with(picture, _new(picture, picture.me, "started", file.token))
        if entry.step in ("founding", "learning"):
            return _with(picture, replace(entry, step="started"))
        return DropData() if entry.step == "gone" else None
    if entry is None:
        return _plan_first_member(picture) if file.plane != picture.plane.uuid else None
    if entry.step == "gone":
        return RecordHosts(tuple(each for each in picture.plane.hosts if each is not entry))
    if entry.step == "founding" and entry.release != picture.wanted:
        return _with(picture, replace(entry, release=picture.wanted))
    is_late = entry.step == "learning" and picture.now - entry.since > JOIN_MS  # Perhaps the record is from a backup.
    return PrepareEtcd(entry) if may_start_empty(picture.plane, entry, file) and not is_late else None


def _plan_first_member(picture: ControlPlaneView) -> RecordHosts | None:
    """Plan to bootstrap etcd here. A host removed while `founding` can be replaced, as no apiserver has run yet."""
    is_first = all(each.step == "founding" and each.host_id not in picture.hosts for each in picture.plane.hosts)
    is_taken = any(host.orchestrator and host.orchestrator.is_control for host in picture.hosts.values())
    if is_first and not is_taken and is_fit(picture.hosts[picture.me]):
        return RecordHosts((replace(_new(picture, picture.me, "founding", picture.token), release=picture.wanted),))
    return None


def plan_upgrade(picture: ControlPlaneView, *, is_ready: bool) -> RecordHosts | None:
    """Return the change of the record that moves this host towards the wanted release, one host at a time.

    `is_ready` says that the host's components run, and its apiserver is ready, with the release in its entry. A ready
    host with the wanted release goes from `voting` to `member`, also outside of upgrades. A host that is still `voting`
    takes a new release without waiting for its turn.
    """
    entry = picture.entry(picture.me)
    if entry is None or entry.step not in VOTING:
        return None
    if entry.release == picture.wanted:
        return _with(picture, replace(entry, step="member")) if entry.step == "voting" and is_ready else None
    living = [each for each in picture.plane.hosts if each.step != "gone"]
    is_next = all(each.release == picture.wanted for each in living[: living.index(entry)])
    is_calm = all(picture.serves(each.host_id) for each in living if each is not entry)
    if entry.step == "voting" or (is_next and is_calm):
        return _with(picture, replace(entry, step="voting", since=picture.now, release=picture.wanted))
    return None


def find_problem(picture: ControlPlaneView, file: MemberFile, *, has_data: bool) -> str:
    """Return the problem that needs an operator, or "", as seen by a host without a working etcd."""
    entry = picture.entry(picture.me)
    if entry and entry.step != "gone" and not has_data and not may_start_empty(picture.plane, entry, file):
        return "this host has lost the data of etcd, and starts no empty one: other control hosts replace it, if any"
    voters = [picture.hosts.get(each.host_id) for each in picture.plane.hosts if each.step not in ("learning", "gone")]
    away = [host.name if host else "a removed host" for host in voters if host is None or not host.up]
    works = any(host.up and host.orchestrator and host.orchestrator.serves_api for host in picture.hosts.values())
    if away and 2 * len(away) >= len(voters) and not works:
        return f"etcd has lost its quorum with {' and '.join(away)}: pods run on, but nothing changes until it is back"
    return ""


def waits_for(picture: ControlPlaneView) -> str:
    """Return a status message that says what this host is waiting for or busy with; "" if it is settled."""
    entry = picture.entry(picture.me)
    if entry is None:
        return "" if any(each.step in VOTING for each in picture.plane.hosts) else "waits for the first control host"
    if entry.step == "voting":
        return f"starts the control plane of Kubernetes {entry.release.version}"
    if entry.step != "member":
        return "gives up the control plane" if entry.step == "gone" else "starts etcd"
    living = [picture.hosts.get(each.host_id) for each in picture.plane.hosts if each.step != "gone"]
    has_successor = picture.spares or (len(living) != 3 and any(map(is_fit, living)))
    is_leaving = picture.hosts[picture.me].state != "active" and has_successor
    return "hands the control plane to another host" if is_leaving else ""


_Pair = tuple[EtcdMember, ControlHost | None]
MembershipAction = RecordHosts | AddLearner | ChangeEtcd | None


def plan_members(picture: ControlPlaneView, members: Sequence[EtcdMember], unchanged_ms: int) -> MembershipAction:
    """Return the next membership change, on etcd's leader; `unchanged_ms` is the time since the record last changed.

    The goal is three voters if at least three hosts are members already or `spares`, and otherwise one. The record and
    the addresses are corrected first. Then a learner or a silent voter is dealt with, and only then is a member added
    or removed.
    """
    pairs = [(each, _entry_of(picture, each)) for each in members]
    if not any(entry and entry.host_id == picture.me for _, entry in pairs):
        return None
    if (hosts := _followed(picture, pairs)) != picture.plane.hosts:
        return RecordHosts(hosts)
    for member, entry in pairs:
        if (host := _host_of(picture, entry)) is not None and host.address != member.address:
            moved = replace(member, address=host.address)
            return ChangeEtcd("update", moved, f"{host.name} has another address")
    voters = [pair for pair in pairs if not pair[0].is_learner]
    # An inactive host keeps the role unless an active one takes it: it is mostly back after a reboot.
    held = {entry.host_id for _, entry in pairs if entry} & picture.hosts.keys()
    wanted = 3 if sum(host.state == "active" or host.id in held for host in picture.hosts.values()) >= 3 else 1
    good = sum(_is_active(picture, entry) for _, entry in voters)
    size = wanted if len(held) + len(picture.spares) >= wanted else 1
    if learner := next((pair for pair in pairs if pair[0].is_learner), None):
        return _plan_learner(picture, *learner, is_needed=good < size)
    if silent := next((pair for pair in voters if pair[0].silent_ms is not None), None):
        return _plan_silent(picture, *silent, is_surplus=not len(voters) == wanted == 3)
    if good < size and picture.spares:
        return _add(picture)
    if len(voters) <= size or (size < wanted and unchanged_ms < GRACE_MS):
        return None
    return _shrink(picture, voters, size)


def _entry_of(picture: ControlPlaneView, member: EtcdMember) -> ControlHost | None:
    for entry in picture.plane.hosts:
        host = picture.hosts.get(entry.host_id)
        is_expected = not member.name and host is not None and host.address == member.address
        if entry.step != "gone" and (is_expected or member.name == member_name(entry.host_id, entry.token)):
            return entry
    return None


def _host_of(picture: ControlPlaneView, entry: ControlHost | None) -> Host | None:
    return None if entry is None else picture.hosts.get(entry.host_id)


def _is_active(picture: ControlPlaneView, entry: ControlHost | None) -> bool:
    return (host := _host_of(picture, entry)) is not None and host.state == "active"


def _followed(picture: ControlPlaneView, pairs: Sequence[_Pair]) -> tuple[ControlHost, ...]:
    """Return the record as etcd has it."""
    members, hosts = {entry.host_id: member for member, entry in pairs if entry}, []
    for entry in picture.plane.hosts:
        member = members.get(entry.host_id)
        if member is not None:
            is_in = entry.step == "started" and not member.is_learner
            hosts.append(replace(entry, step="voting", since=picture.now) if is_in else entry)
        elif entry.host_id in picture.hosts:
            hosts.append(replace(entry, step="gone"))
    return tuple(hosts)


def _plan_learner(
    picture: ControlPlaneView, member: EtcdMember, entry: ControlHost | None, *, is_needed: bool
) -> MembershipAction:
    if entry is None or not is_needed or not is_fit(_host_of(picture, entry)) or picture.now - entry.since > JOIN_MS:
        return ChangeEtcd("remove", member, "it is not needed, or has not come")
    is_there = entry.step != "learning" and member.silent_ms is None
    return ChangeEtcd("promote", member, "it has started") if is_there else None


def _plan_silent(
    picture: ControlPlaneView, member: EtcdMember, entry: ControlHost | None, *, is_surplus: bool
) -> MembershipAction:
    """Plan the removal of an unresponsive member, which blocks additions. A fit host may rejoin with new data."""
    host = _host_of(picture, entry)
    if entry is not None and host is None:
        return ChangeEtcd("remove", member, "its host was removed")
    if (member.silent_ms or 0) >= GRACE_MS and (is_surplus or picture.spares or is_fit(host)):
        return ChangeEtcd("remove", member, "it does not answer")
    return None


def _add(picture: ControlPlaneView) -> AddLearner:
    """Pick a host to add, preferring unused zones. Ties are broken at random, since one host may fail every time."""
    members = (picture.hosts.get(each.host_id) for each in picture.plane.hosts if each.step != "gone")
    zones = {host.zone for host in members if host and host.zone and host.state == "active"}
    best = [host for host in picture.spares if host.zone not in zones] or picture.spares
    host = best[int(picture.token, 16) % len(best)]
    return AddLearner(host.address, _with(picture, _new(picture, host.id, "learning", picture.token)))


def _shrink(picture: ControlPlaneView, voters: Sequence[_Pair], size: int) -> MembershipAction:
    """Remove one of the voters, which all answer, once those that stay serve the API."""

    def is_coming(entry: ControlHost | None) -> bool:
        return entry is not None and entry.step != "member" and picture.now - entry.since <= JOIN_MS

    def worth(entry: ControlHost | None) -> tuple[bool, ...]:
        if entry is None or entry.host_id not in picture.hosts:
            return ()
        works = picture.serves(entry.host_id) or is_coming(entry)
        return works, _is_active(picture, entry), entry.host_id == picture.me

    ranked = sorted(voters, key=lambda pair: worth(pair[1]), reverse=True)
    member, entry = ranked[-1]
    if any(is_coming(each) for _, each in ranked[:size]):
        return None
    if entry is not None and entry.host_id == picture.me:
        return ChangeEtcd("lead", ranked[0][0], "this host gives up the role")
    return ChangeEtcd("remove", member, "its host is inactive, or one too many")
