"""What must hold of a state, its replicas, the engines and the names, after each entry and each step of an agent."""

import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence

from dns.zone import NAMESERVER_ADDRESS, Aname
from node.auth.sessions import Session, account_of
from node.commands import Batch, EndSession, Proposal, SetAccountState, SetPassword, SingleCommand
from node.model import Container, Done, Host, Result, Service, State, host_of_node
from node.plan.host.agent_steps import AnyAction, Create, Remove, Restart, Stop
from node.plan.host.logins import pull_login
from node.plan.host.names import DOMAIN, MAX_LABEL, NameRenderer, is_preferred, render_names
from node.state.apply import apply_proposal
from node.state.clock import MAX_BACK_MS
from node.state.codec import state_digest
from node.state.rules.privileges import host_privileges
from node.state.tables.drains import is_past_drain_deadline
from node.state.units import unit_dependencies
from protocol.ids import NodeId
from tests.fakes.invariants import check_invariants
from tests.sim.state_history import HistoryChecker
from tests.sim.state_parts import PRIVATE_IMAGE, Seat
from tests.sim.state_placement import EVERYWHERE, why_not_everywhere, why_wrong_plan
from tests.sim.state_plans import may_wait
from tests.sim.state_secrets import SecretsChecker, lacks_value, rotates_several, why_not_rotated
from tests.sim.state_upgrades import (
    is_stuck,
    why_data_is_lost,
    why_wrong_end,
    why_wrong_removal,
    why_wrong_rollback,
    why_wrong_stack,
)


class StateBroken(AssertionError):
    """Something that must hold of the state does not."""


def goes_on(before: int, after: int) -> bool:
    """Whether time goes on from one entry to the next, or comes back from where a wrong clock had brought it."""
    return after >= before or after < before - MAX_BACK_MS


_HAS_NO_PLACE = re.compile("no host fits|has no hosts|is taken by container")
"""What a person has to see to: planning does what it can, and says so."""


class StateChecker:
    """Every state that the log made, and what was seen of it."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.states: list[State] = []
        self._results: list[Result] = []
        self._first: dict[str, Result] = {}
        """Proposal → what it came to when it was applied first."""
        self._digests: dict[int, str] = {}
        self._places: dict[str, tuple[NodeId, str | None]] = {}
        """Uuid → the node that it was placed on, and its address."""
        self._given_up: set[str] = set()
        """Uuids of containers that some state did not want to run as they were."""
        self._killed: set[tuple[str, int]] = set()
        """Uuids and start times of the runs that somebody has asked to kill."""
        self.sessions: list[Session] = []
        """Everybody who has logged in."""
        self._over: set[str] = set()
        """Ids of sessions that were ended before their time."""
        self.secrets = SecretsChecker()
        self.history = HistoryChecker()
        self._renderers: dict[int, NameRenderer] = {}
        """Host → what follows its names from state to state, as its daemon does."""
        self.confused: set[str] = set()
        """Proposals of a leader that was out of its mind."""
        self.planned_after: dict[str, int] = {}
        """A leader's proposal → how many entries that leader had applied."""
        self._last_plan = 0
        """The latest entry in which a plan took effect."""

    @property
    def state(self) -> State:
        return self.states[-1]

    def require(self, holds: bool, what: str) -> None:
        if not holds:
            raise StateBroken(f"seed {self.seed}, entry {len(self.states)}: {what}")

    def planned(self, commands: Sequence[SingleCommand], state: State) -> None:
        """A leader has made a plan from this state."""
        for command in commands:
            wrong = why_wrong_plan(command, state)
            self.require(wrong is None, str(wrong))

    def committed(self, proposal: Proposal, earliest: int) -> None:
        """Apply an entry by itself, and look at the state that it makes; `earliest` is what the slowest clock shows."""
        before = self.states[-1] if self.states else None
        applied = apply_proposal(before, proposal)
        state = applied.state
        assert state is not None
        self.require(before is None or goes_on(before.last_at, state.last_at), "time runs backwards")
        is_retry = proposal.id in self._first
        known = self._first.setdefault(proposal.id, applied.result)
        self.require(known == applied.result, f"{proposal.id} was retried and came to {applied.result}, not {known}")
        self.states.append(state)
        self._results.append(applied.result)
        check_invariants(state)
        if proposal.id in self.planned_after and not is_retry and applied.result != Done("batch", 0):
            self.require(self.planned_after[proposal.id] >= self._last_plan, "a plan does not know the one before it")
            self._last_plan = len(self.states)
        commands = proposal.command.commands if isinstance(proposal.command, Batch) else (proposal.command,)
        for command, came in zip(commands, applied.results, strict=True):
            if isinstance(came, Done):
                if not is_retry:
                    self._end_sessions(command, before)
                untold = self.history.find_untold(proposal, command, came, before, state)
                self.require(untold is None, str(untold))
                if (command.is_restricted or command.confinement) and before is not None and len(commands) == 1:
                    is_same = _privileged(before) == _privileged(state)
                    self.require(is_same, f"an unprivileged {type(command).__name__} changed what has privileges")
                if before is not None and proposal.id not in self.confused:
                    known_entries = self.planned_after.get(proposal.id)
                    seen = self.states[known_entries - 1] if known_entries else before
                    wrong = (
                        why_wrong_removal(command, before, seen)
                        or why_data_is_lost(command, before)
                        or why_wrong_stack(command, before, state)
                        or why_wrong_rollback(command, before, state)
                    )
                    self.require(wrong is None, str(wrong))
            self.secrets.note(command, came)
        odd = None if proposal.id in self.confused else why_wrong_end(before, state)
        self.require(odd is None, str(odd))
        self.require(
            proposal.id in self.confused or not rotates_several(commands, state), "a rotation takes several at once"
        )
        lost = self.secrets.find_lost(before, state)
        self.require(lost is None, str(lost))
        self._check_sessions(state, earliest)
        self._check_containers(state)

    def _check_containers(self, state: State) -> None:
        """Note which containers an agent may stop; each must fit on its host and stay there."""
        for row in state.containers.values():
            is_quiet = row.host_id is not None and is_past_drain_deadline(state.hosts[row.host_id])
            if row.killed_start is not None:
                self._killed.add((row.uuid, row.killed_start))
            if row.desired != "running" or row.removed is not None or row.restarts_wanted or is_quiet:
                self._given_up.add(row.uuid)
            if row.host_id is not None and row.removed is None:
                is_new = row.uuid not in self._places
                self.require(not is_new or _has_room(row, state), f"{row.name} reserves more than its host has left")
                place = (state.hosts[row.host_id].node, row.address)
                self.require(self._places.setdefault(row.uuid, place) == place, f"{row.name} moved to {place}")

    def _end_sessions(self, command: SingleCommand, before: State | None) -> None:
        """Somebody logs out, or is locked out: by a new password, or by a state other than active."""
        account_id = session_id = None
        match command:
            case EndSession():
                session_id = command.session_id
            case SetAccountState(state="inactive" | "removed"):
                account_id = command.id
            case SetPassword(is_same=False) if before is not None:
                account_id = before.passwords[command.id].account_id
        self._over |= {
            one.session_id for one in self.sessions if session_id == one.session_id or account_id == one.account_id
        }

    def _check_sessions(self, state: State, earliest: int) -> None:
        """Who was logged out stays so, for every host, until the session has ended by each clock."""
        for session in self.sessions:
            if earliest >= session.ends:
                continue
            if account_of(session, state) is None:
                self._over.add(session.session_id)
            else:
                self.require(session.session_id not in self._over, f"{session} was ended and is good again")

    def applied(self, seat: Seat, results: Sequence[Result], dead: Mapping[NodeId, float]) -> None:
        """State machine safety: whatever was applied at once, and from where, the state is that of the log."""
        if seat.state is None:
            return
        known = self._results[seat.applied - len(results) : seat.applied]
        self.require(list(results) == known, f"{seat.name} has other results before {seat.applied}")
        wanted = self._digests.get(seat.applied) or state_digest(self.states[seat.applied - 1])
        self._digests[seat.applied] = wanted
        self.require(state_digest(seat.state) == wanted, f"{seat.name} has another state at {seat.applied}")
        self._check_names(seat, seat.state, frozenset(dead))

    def _check_names(self, seat: Seat, state: State, dead: frozenset[NodeId]) -> None:
        """What answers is what this state had running, and all of that."""
        host = host_of_node(state, seat.node)
        if host is None:
            return
        renderer = self._renderers.setdefault(host.id, NameRenderer(host.environment_id, host.id))
        for _ in renderer.follow(state, dead):
            pass
        table = renderer.table
        is_same = table == render_names(state, host.environment_id, dead, host.id)
        self.require(is_same, f"{seat.name} followed the names, and they are not those of its state")
        alive = {each.id for each in state.hosts.values() if each.removed is None and each.node not in dead}
        inside = [row for row in state.containers.values() if row.environment_id == host.environment_id]
        places = {row.id: _place(row, state) for row in inside if _runs(row) and row.host_id in alive}
        rows = [row for row in inside if places.get(row.id)]
        running = {*places.values()} - {None}
        vips = {row.vip for row in state.services.values() if row.environment_id == host.environment_id} - {""}
        forwarded = dict(table.forwards.values())
        self.require(forwarded.keys() <= vips, f"{seat.name} forwards an address that no service has")
        self.require(all({*each} <= running for each in forwarded.values()), f"{seat.name} forwards to nothing")
        running |= forwarded.keys()
        for name, record in table.names.items():
            if isinstance(record, Aname):
                self.require(
                    all(each in table.names for each in record.targets), f"{name} points to a name that is gone"
                )
            addresses = record if isinstance(record, tuple) else ()
            wrong = [each for each in addresses if each not in running and each != NAMESERVER_ADDRESS]
            self.require(not wrong, f"{seat.name} answers {wrong} for {name}, where nothing runs")
        for row in rows:
            given = table.names.get(f"{row.name.lower()}.{DOMAIN}", ())
            # Others of the same name may be healthy, or about to stay.
            is_ill = bool(given) and not is_preferred(row)
            is_known = not 0 < len(row.name) <= MAX_LABEL or places[row.id] in given
            self.require(is_known or is_ill, f"{seat.name} does not know {row.name}")

    def acts(self, seat: Seat, action: AnyAction) -> None:
        """An agent is about to carry out a step."""
        if isinstance(action, Create):
            self.require(self._places[action.key][0] == seat.node, f"{seat.name} makes what is placed elsewhere")
        if isinstance(action, Stop | Remove | Restart):
            held = {one.external_id: one for one in seat.held()}
            one = held.get(action.external_id)
            if one is None or [each.uuid for each in held.values()].count(one.uuid) > 1:
                return
            is_meant = one.uuid in self._given_up or (isinstance(action, Remove) and one.status != "running")
            is_meant |= isinstance(action, Stop) and (one.uuid, one.started) in self._killed
            # What it shares is gone, or has started again.
            is_meant |= not held.keys() >= {*one.uses.split()} or (isinstance(action, Restart) and bool(one.uses))
            if isinstance(action, Restart) and action.secrets is not None:
                is_meant |= one.secrets_version < action.secrets.version
            self.require(is_meant, f"{seat.name} ends {one.name}, which is to run: {action.why}")

    def saw_engines(self, seats: Sequence[Seat]) -> None:
        count = Counter(one.uuid for seat in seats for one in seat.held())
        twice = [uuid for uuid, number in count.items() if number > 1]
        self.require(not twice, f"containers twice: {twice}")

    def why_not_settled(self, seats: Sequence[Seat]) -> str | None:
        """Return what is not as the state wants it."""
        state = self.state
        for service in state.services.values():
            if is_stuck(service):
                return f"{service.name} is {service.state} for ever"
            if (why := _why_not_at_scale(service, state)) and not may_wait(state, service):
                return why
        for seat in seats:
            host = host_of_node(state, seat.node)
            if host is None:
                continue
            wanted = {r.uuid: r for r in state.containers.values() if r.host_id == host.id and r.removed is None}
            held = {one.uuid: one.status for one in seat.held()}
            for uuid, row in wanted.items():
                status = held.get(uuid, "absent")
                may_have_ended = row.service_id is None and status == "exited"
                needed = _needed_for_start(row, wanted.values())
                may_lack = any(self._may_lack_image(each, host) for each in needed)
                may_lack |= row.desired == "running" and any(lacks_value(state, each) for each in needed)
                may_lack |= status != "running" and any(_has_running_twin(state, each) for each in needed)
                is_to_run = row.desired == "running" and not is_past_drain_deadline(host)
                differs = is_to_run != (status == "running") and not may_have_ended and not may_lack
                if row.desired == "removed" or differs:
                    return f"{row.name} on {seat.name} is {status}, not {row.desired}"
            if strays := held.keys() - wanted.keys():
                return f"{seat.name} has strays: {sorted(strays)}"
        return self.secrets.why_not_kept(state, seats) or why_not_rotated(state)

    def _may_lack_image(self, row: Container, host: Host) -> bool:
        """Whether nobody can say that this host has the password for a container's image."""
        login = pull_login(self.state, row, host)
        if login is None or login.secret is None:
            return row.launch.image == PRIVATE_IMAGE
        return not self.secrets.is_real(self.state.registry_credentials[login.credential_id])


def _why_not_at_scale(service: Service, state: State) -> str | None:
    if service.state not in ("active", "activating", "updating-active") or _HAS_NO_PLACE.search(service.message or ""):
        return None
    rows = [row for row in state.containers.values() if row.service_id == service.id and row.removed is None]
    if service.launch.labels == EVERYWHERE:
        return why_not_everywhere(service, rows, state)
    expected = service.scale * (1 + len(service.sidekicks))
    slots = {(row.number, row.sidekick) for row in rows}  # One that moves has two containers.
    return None if len(slots) == expected else f"{service.name} has {len(rows)} of {expected} containers"


def _privileged(state: State) -> list[object]:
    """Return the services and containers with privileges on their hosts, and their stacks."""
    rows: list[Service | Container] = [
        *(row for row in state.services.values() if row.removed is None and any(host_privileges(row.launch))),
        *(row for row in state.containers.values() if row.removed is None and any(host_privileges(row.launch))),
    ]
    return [(row, state.stacks.get(row.stack_id or 0)) for row in rows]


def _has_room(new: Container, state: State) -> bool:
    """Whether a host has the memory that a new container reserves, besides those that never run beside it."""
    wanted = new.launch.memory_reservation
    if not wanted:
        return True
    most: dict[object, int] = {}
    for row in state.containers.values():
        is_beside = row.number is None or (row.service_id, row.number) != (new.service_id, new.number)
        if row.host_id == new.host_id and row.removed is None and row is not new and is_beside:
            slot = row.uuid if row.number is None else (row.service_id, row.number, row.sidekick)
            most[slot] = max(most.get(slot, 0), row.launch.memory_reservation or 0)
    return sum(most.values()) + wanted <= state.hosts[new.host_id or 0].facts.memory_bytes


def _place(row: Container, state: State) -> str | None:
    """Where others reach a container: on the network of its host, at the host; on that of another, there."""
    if row.network_of is not None:
        owner = state.containers.get(row.network_of)
        return None if owner is None else _place(owner, state)
    is_at_host = row.launch.network_mode in ("host", "bridge") and row.host_id is not None
    return state.hosts[row.host_id or 0].address if is_at_host else row.address


def _runs(row: Container) -> bool:
    return row.removed is None and row.desired == "running" and row.seen.status == "running"


def _has_running_twin(state: State, row: Container) -> bool:
    """Whether a container says that it waits for a twin, and another one does run its image on one of its volumes."""
    others = (each for each in state.containers.values() if each.seen.status == "running" and each.removed is None)
    alike = (each for each in others if each.launch.image == row.launch.image)
    return row.seen.awaits_twin and any({*each.launch.data_volumes} & {*row.launch.data_volumes} for each in alike)


def _needed_for_start(row: Container, on_host: Collection[Container]) -> list[Container]:
    """Return the containers that must be created before `row` can start.

    That is its whole unit if it shares namespaces, or if a predecessor runs in its slot: that one stops only then.
    """
    others = (each for each in on_host if each.deployment_unit != row.deployment_unit and each.seen.status == "running")
    has_predecessor = any((each.service_id, each.number) == (row.service_id, row.number) for each in others)
    needs_unit = has_predecessor or unit_dependencies(row.launch)
    return [each for each in on_host if each is row or (needs_unit and each.deployment_unit == row.deployment_unit)]
