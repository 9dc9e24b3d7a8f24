"""The scene of the state's limits: any command that can be written down, whoever hands it in, and tables that are full.

Nothing is carried out here.  Each command takes effect and leaves a sound state, or is refused and changes nothing, and
everything in a node that reads the state can read it.
"""

from collections.abc import Callable, Mapping, Sequence
from hashlib import sha256
from random import Random
from typing import Any, get_args

import msgspec

from node import commands as c
from node.commands import AnyCommand, Batch, Proposal, SingleCommand, decode_proposal, encode_proposal
from node.model import DEFAULT_ENVIRONMENT_ID, TABLES, AuditEntry, Refused, State, WantedLink
from node.plan.authorization import authorize_command
from node.plan.host.spec import HOSTNAME_OVERRIDE
from node.plan.leader.quotas.limits import RESULT_BYTES
from node.plan.leader.rounds import ClusterView, Planner
from node.state.apply import apply_proposals
from node.state.codec import state_digest
from node.state.indexes import indexes_of
from tests.fakes.invariants import check_indexes, check_invariants
from tests.fakes.states import admit, grown, node_id, with_service, with_stack
from tests.sim.estimates import check_estimate
from tests.sim.extremes import draw_extreme, has_extremes
from tests.sim.readers import read_everything
from tests.sim.state_wishes import LAUNCHES, WEB, Draw, Wisher, launches, one_of

STEPS = 400
LOOK_EVERY = 50
START_MS = 1_460_440_800_000
MONTH_MS = 31 * 86_400_000
HOSTS = 3
ODDLY = 0.3
"""Chance that a field which is in ODD is drawn from there."""
EXTREME = 0.05
"""Chance that a field holds an extreme of its type."""
LEVELS = ("level", "feature_level")
"""A higher one than this release's has a meaning: the host is to be upgraded."""
CONFUSED = 0.5
"""Chance that the leader hands in something else than its planner has said."""

ODD_LAUNCHES = launches(
    *({"ports": ports} for ports in (("51820:80/udp",), ("8080:80",), ("80/tcp", "80/tcp"))),
    *({"labels": {HOSTNAME_OVERRIDE: "container_name"}}, {"network_mode": "host", "ports": ("80:80",)}),
)


def _seal_names(wisher: Wisher) -> dict[str, bytes]:
    return {host.seal_name: bytes(80) for host in wisher.state.hosts.values()}


ODD: Mapping[str, Draw] = {
    **dict.fromkeys(
        ("UpdateAccount.id", "SetAccountState.id"), lambda wisher: wisher.rng.choice([99, *wisher.state.accounts])
    ),
    "external_id": one_of("1a1", "1a99", "1a" + "9" * 5000),
    "value": one_of("x" * 70_000),
    "CreateService.scale": one_of(0, 200),
    "UpdateService.scale": one_of(None, 0, 200),
    "launch": one_of(*LAUNCHES, *ODD_LAUNCHES),
    "AddEnvironmentKey.after": lambda wisher: max(wisher.state.environment_keys, default=0),
    "copies": lambda wisher: wisher.rng.choice([{}, {"a": bytes(300)}, _seal_names(wisher)]),
    **dict.fromkeys(
        ("AddEnvironmentKey.public", "overlay_key", "seal_key"), one_of(b"short", bytes(32), bytes(range(32)))
    ),
    "AuditEntry.created": lambda wisher: wisher.state.last_at - wisher.rng.randrange(10**6),
    "code": one_of(200, 401, 403),
    "WantedLink.name": one_of("x" * 200, "rancher-metadata", "db"),
    "Placement.address": one_of("nowhere"),
    "SetServiceState.state": one_of("removed"),
    "AdmitHost.name": lambda wisher: f"h{wisher.rng.randint(1, 5)}",
}
"""Fields as no release and no person fills them in, or as they seldom are and still make sense."""


class Fool(Wisher):
    """Hands in whatever there is, the leader's own commands too."""

    def draw(self) -> SingleCommand:
        command: SingleCommand = self.make(self.rng.choice(get_args(SingleCommand)))
        return command

    def value(self, kind: type[Any], field: Any) -> Any:
        if field.name not in LEVELS and self.rng.random() < EXTREME and has_extremes(field.type):
            return draw_extreme(self.rng, field.type)
        for name in (f"{kind.__name__}.{field.name}", field.name):
            if name in ODD and self.rng.random() < ODDLY:
                return ODD[name](self)
        return super().value(kind, field)

    def confuse(self, record: Any) -> Any:
        """As anybody would, or one of several things in a field, which fits the rest far better."""
        lists = {
            name: value for name in record.__struct_fields__ if _is_list_of_records(value := getattr(record, name))
        }
        if not lists or self.rng.random() < 0.5:
            return super().confuse(record)
        name = self.rng.choice(list(lists))
        place = self.rng.randrange(len(lists[name]))
        items = list(lists[name])
        items[place] = self.confuse(items[place])
        return msgspec.structs.replace(record, **{name: tuple(items)})


def _is_list_of_records(value: Any) -> bool:
    return isinstance(value, tuple) and bool(value) and isinstance(value[0], msgspec.Struct)


# What fills a table, and goes on.


def _sessions(state: State) -> list[SingleCommand]:
    return [c.EndSession(session_id=f"s{number}", account_id=1, ends=2**62) for number in range(70)]


def _changes(state: State) -> list[SingleCommand]:
    """More than there are results remembered."""
    return [c.SetSetting(name="a", value=None)] * 4200


def _settings(state: State) -> list[SingleCommand]:
    return [c.SetSetting(name=f"s{number}", value="") for number in range(1001)]


def _hosts(state: State) -> list[SingleCommand]:
    return [admit(number) for number in range(10, 30)]


def _host_without_key(state: State) -> list[SingleCommand]:
    """One is enough: no overlay may take it for a peer."""
    return [msgspec.structs.replace(admit(10), overlay_key=b"")]


def _pulls(state: State) -> list[SingleCommand]:
    uuids = (f"pull {number}" for number in range(257))
    return [c.CreatePullTask(uuid=uuid, environment_id=DEFAULT_ENVIRONMENT_ID, image="web:1") for uuid in uuids]


def _registries(state: State) -> list[SingleCommand]:
    return [
        c.CreateRegistry(uuid=f"r{number}", environment_id=DEFAULT_ENVIRONMENT_ID, address=f"r{number}.example.org")
        for number in range(201)
    ]


def _links(state: State) -> list[SingleCommand]:
    one, other = (c.CreateService(uuid=name, stack_id=1, name=name, launch=WEB) for name in "xy")
    last = state.next_ids.get("services", 1)
    links = tuple(WantedLink(service_id=last, name=f"a{number}") for number in range(257))
    return [one, other, c.SetServiceLinks(id=last + 1, links=links[:-1]), c.SetServiceLinks(id=last + 1, links=links)]


def _members(state: State) -> list[SingleCommand]:
    members = tuple(c.Member(uuid=f"m{number}", external_id=f"1a{number}") for number in range(1001))
    return [c.SetMembers(environment_id=DEFAULT_ENVIRONMENT_ID, members=members)]


def _audits(state: State) -> list[SingleCommand]:
    entries = [
        AuditEntry(
            created=state.last_at + number, event="api.stack.create", account_id=number % 7, code=200 + number % 2 * 201
        )
        for number in range(2500)
    ]
    return [c.RecordAudit(node=node_id(1), entries=tuple(entries))]


CROWDS: Sequence[Callable[[State], list[SingleCommand]]] = (
    _sessions,
    _changes,
    _settings,
    _hosts,
    _host_without_key,
    _pulls,
    _registries,
    _links,
    _members,
    _audits,
)


class LimitsStory:
    """One life of a state from one seed."""

    crowds = CROWDS

    def __init__(self, seed: int, show: Callable[[str], None]) -> None:
        self.rng = Random(f"{seed} limits")
        self._step = 0
        self._show, self._trace = show, sha256()
        self._at = START_MS
        self._state = self._first_state()
        self._log: list[Proposal] = []
        self._indexes = indexes_of(self._state)
        self._planner = Planner()

    @property
    def trace(self) -> str:
        return self._trace.hexdigest()

    def run(self) -> None:
        crowded_at = self.rng.randrange(STEPS)
        for self._step in range(STEPS):
            self._at += self.rng.choices([0, 1000, MONTH_MS], [10, 10, 1])[0]
            if self._step == crowded_at and self.crowds:
                self._hand_in(Batch(commands=tuple(self.rng.choice(self.crowds)(self._state))))
            elif self.rng.random() < 0.2:
                self._plan()
            else:
                self._hand_in(self._draw(), since=self.rng.choice([None, None, 0]))
            if self._step % LOOK_EVERY == 0:
                read_everything(self._state, self._at)
        check_indexes(self._indexes, self._state)
        replayed = apply_proposals(self._first_state(), self._log).state
        assert replayed is not None
        assert state_digest(replayed) == state_digest(self._state), "a replica that applies all at once differs"

    def _first_state(self) -> State:
        return with_service(with_stack(grown(HOSTS, network="10.42.0.0/24", bits=28)))

    def _draw(self) -> SingleCommand:
        return self._fool().draw()

    def _fool(self) -> Fool:
        return Fool(self.rng, self._state, HOSTS)

    def _plan(self) -> None:
        """The leader plans, mostly with what it knows from before, and is not always in its right mind."""
        if self.rng.random() < 0.1:
            self._planner = Planner()
        dead = {host.node: 20.0 for host in self._state.hosts.values() if self.rng.random() < 0.1}
        commands = list(self._planner.round(self._state, ClusterView(dead), self._at, self.rng).commands)
        if commands and self.rng.random() < CONFUSED:
            place = self.rng.randrange(len(commands))
            commands[place] = self._fool().confuse(commands[place])
        if commands:
            self._hand_in(Batch(commands=tuple(commands)))

    def _hand_in(self, command: AnyCommand, since: int | None = None) -> None:
        before = self._state
        why_not = authorize_command(command, node_id(self.rng.randint(1, HOSTS + 1)), before)
        proposal = Proposal(id=f"p{self._step}", at=self._at, command=command, since=since)
        self._log.append(decode_proposal(encode_proposal(proposal)))
        applied = apply_proposals(before, self._log[-1:], self._indexes)
        assert applied.state is not None
        assert not applied.faults, applied.faults
        self._state = applied.state
        self._note(type(command).__name__, why_not, applied.results[0])
        check_invariants(self._state)
        check_estimate(command, before, self._state)
        for remembered in self._state.recent[-1].items():
            assert len(msgspec.msgpack.encode(remembered)) <= RESULT_BYTES, remembered
        if isinstance(applied.results[0], Refused):
            changed = [
                name for name in (*TABLES, "cluster", "settings") if getattr(before, name) != getattr(self._state, name)
            ]
            assert not changed, f"{command} is refused and has changed {changed}"

    def _note(self, *what: object) -> None:
        self._show(f"{self._step:4} {' '.join(map(str, what))[:300]}")
        self._trace.update(f"{self._at} {what}\n".encode())
