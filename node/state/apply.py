"""The state machine's transition function: applies commands purely, deterministically and without raising.

Replicas call `apply_proposals` for Raft log entries. A retried proposal gets its result from `state.recent` instead of
being applied twice. A command whose handler fails changes nothing, on every replica alike: the log is replayed at each
start, so an entry must never crash a daemon.

A *proposal* is a log entry: a command or a batch of commands, with an id and the leader's time (`at`, in epoch ms).
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import starmap
from math import inf
from typing import overload

import msgspec

from node import commands as c
from node.commands import AnyCommand, Batch, InitCluster, Proposal, SingleCommand
from node.model import Change, Container, Done, Refused, RefusedError, Result, State
from node.state.admission import check_admission
from node.state.clock import next_time
from node.state.confinement import check_confined
from node.state.handlers import HANDLERS
from node.state.history_events import note_history
from node.state.indexes import Indexes, is_counter_update
from node.state.ownership import why_taken
from node.state.plans import apply_plan
from node.state.protection import Protection, newly_confined
from node.state.rules.bounds import check_bounds
from node.state.tables import (
    accounts as accounts,
    alerts as alerts,
    audit as audit,
    authority as authority,
    backup_repositories as backup_repositories,
    barrier as barrier,
    catalog as catalog,
    clouds as clouds,
    containers as containers,
    control_plane as control_plane,
    domain_certificates as domain_certificates,
    domains as domains,
    drains as drains,
    environment_keys as environment_keys,
    environments as environments,
    failovers as failovers,
    git_sources as git_sources,
    health as health,
    hosts as hosts,
    job_runs as job_runs,
    key_rotations as key_rotations,
    keys as keys,
    login_providers as login_providers,
    members as members,
    pull_tasks as pull_tasks,
    purge as purge,
    redeploys as redeploys,
    registries as registries,
    releases as releases,
    resealing as resealing,
    roles as roles,
    second_factors as second_factors,
    secret_files as secret_files,
    self_upgrade as self_upgrade,
    service_links as service_links,
    services as services,
    stacks as stacks,
    state_backups as state_backups,
    swarm as swarm,
    system_stacks as system_stacks,
    timers as timers,
    upgrades as upgrades,
    volume_backups as volume_backups,
    volume_moves as volume_moves,
    volumes as volumes,
)
from node.state.tables.stacks import check_hides_no_domain
from node.state.traffic.selected_links import sync_selected_links
from node.state.traffic.vips import settle_vips
from node.state.txn import MAX_WRITES, TOO_MUCH, Savepoint, Txn

TOO_OLD = Refused(code="TooOld", message="it was sent so long ago that its result is not known any more")
"""The refusal of a proposal so old that `state.recent` can no longer tell whether it was already applied."""

FAULTY = Refused(
    code="Internal Server Error",
    message="this change failed because of a fault in Corral and was not made; see the log of the leader",
)
"""The result of a command whose handler fails.  It must be the same on every replica, so it does not quote the
exception."""

BOUNDED_BY_PLANNERS = frozenset({c.PurgeRows, c.RemoveHost})
"""Commands that are exempt from MAX_WRITES, the limit on the rows that one command may write.

The leader's planner keeps each purge small by itself, and a lost host must always be removable.
"""

_SWEEPING = (
    c.ChangeStackUpgrade, c.RemoveEnvironment, c.RemoveSecret, c.RemoveStack, c.UpdateSecret, c.UpgradeStack,
    c.UpgradeToService, c.DeployRelease, c.AdvanceRelease,
)  # fmt: skip


class Fault(msgspec.Struct, frozen=True):
    """A command whose handler raised an unexpected error."""

    proposal: str
    """The id of the proposal that contained the command; empty in a dry run."""
    command: SingleCommand
    error: Exception


@dataclass(frozen=True, slots=True)
class Applied[S: State | None]:
    """The result of one log entry."""

    state: S
    """The resulting state. If nothing changed, it is the same object as the input."""

    result: Result
    """The command's result. For a batch, a `Done` whose `id` is the number of commands that succeeded."""

    results: tuple[Result, ...]
    """The result of each command in a batch, or just `result` for a single command."""

    changes: tuple[Change, ...] = ()
    """Rows touched, each once, in order of first touch."""


def is_sweeping(command: AnyCommand) -> bool:
    """Whether a command, though small, may touch all services and so be slow to apply.

    Callers that process several commands in a row let other tasks run after such a command.
    """
    if isinstance(command, c.UpdateStack):
        return command.name is not None
    return isinstance(command, _SWEEPING) or (isinstance(command, c.CreateStack) and bool(command.services))


@overload
def apply(state: State, command: AnyCommand, *, at: int, admits: bool = False) -> Applied[State]: ...
@overload
def apply(state: State | None, command: AnyCommand, *, at: int, admits: bool = False) -> Applied[State | None]: ...
def apply(
    state: State | None, command: AnyCommand, *, at: int, admits: bool = False
) -> Applied[State] | Applied[State | None]:
    """Apply one command at the leader's time `at`; a refusal is a result like any other.

    Without a state, only InitCluster is accepted, alone or as the first command of a batch. With `admits`, the
    rules that the leader checks before the log apply too.
    """
    singles = command.commands if isinstance(command, Batch) else (command,)
    results: list[Result] = []
    changes: tuple[Change, ...] = ()
    if state is None and singles:
        state, result, changes = _init_cluster(singles[0], at)
        results.append(result)
    if state is None:
        results += [results[0]] * (len(singles) - 1)
        return Applied(None, _summary(command, results), tuple(results))
    txn = Txn(state, at)
    txn.admits = admits
    results += _apply_each(txn, Batch(commands=singles[1:]) if results else command)
    return Applied(txn.finish(), _summary(command, results), tuple(results), changes + txn.changes)


def _init_cluster(command: SingleCommand, at: int) -> tuple[State | None, Result, tuple[Change, ...]]:
    if not isinstance(command, InitCluster):
        return None, Refused(code="Conflict", message="there is no cluster yet: `node start` makes one"), ()
    try:
        state = environments.init_cluster(command, at)
    except RefusedError as refusal:
        return None, refusal.refused, ()
    except MemoryError:
        raise
    except Exception:
        return None, FAULTY, ()
    return state, Done("cluster", 0), tuple(Change("environments", key) for key in state.environments)


def _apply_each(txn: Txn, command: AnyCommand) -> list[Result]:
    if isinstance(command, Batch):
        if command.plan is not None:
            return apply_plan(txn, command, _apply_single)
        return [_apply_single(txn, single) for single in command.commands]
    return [_apply_single(txn, command)]


def _apply_single(txn: Txn, command: SingleCommand) -> Result:
    before = txn.mark()
    try:
        protection = txn.influences.protection() if command.is_restricted else None
        if protection is None and command.confinement is not None:
            protection = txn.influences.protection_for(command.confinement)
        servers = txn.influences.server_protection() if protection and txn.admits else None
        done = HANDLERS[type(command)](txn, command)
        if (
            protection is not None
            or command.SUBMITTED_BY == "user"
            or not all(starmap(_is_routine, txn.changed_since(before)))
        ):
            _apply_rules(txn, command, before, protection)
        if servers is not None:
            check_admission(txn.view(), servers, command, txn.changed_since(before))
        note_history(txn, command, before)
        return done
    except RefusedError as refusal:
        txn.undo_to(before)
        return refusal.refused
    except MemoryError:
        # Only this host is out of memory: the others make the change, so this one must make it too, after a restart.
        raise
    except Exception as error:
        txn.undo_to(before)
        txn.faults.append((command, error))
        return FAULTY


def _is_routine(old: object, new: object) -> bool:
    """Whether a write only concerns a service's container or counters, as most by the leader and by hosts do."""
    return new.service_id is not None if isinstance(new, Container) else is_counter_update(old, new)


def _apply_rules(txn: Txn, command: SingleCommand, before: Savepoint, protection: Protection | None) -> None:
    """Apply the rules that hold whatever the command is; each sees what the earlier ones have written.

    This is skipped if the leader or a host has made only routine writes: no rule here may be about those.
    """
    check_bounds(command, txn.changed_since(before))
    system_stacks.check_system_stack(txn, command, txn.changed_since(before))
    sync_selected_links(txn, txn.changed_since(before))
    if command.SUBMITTED_BY == "user" and (why := why_taken(txn.view(), txn.changed_since(before))):
        raise RefusedError("NotUnique", why)
    if protection is not None:
        if command.is_restricted:
            protection.check(txn.view(), txn.changed_since(before))
        if command.confinement is not None:
            check_confined(txn.view(), protection, command.confinement, txn.changed_since(before))
        check_hides_no_domain(txn, txn.changed_since(before))
        domains.check_spares_wildcards(txn, command, protection, txn.changed_since(before))
        for row in newly_confined(txn.changed_since(before)):
            txn.put(row)
    domains.settle_domains(txn, command, txn.changed_since(before))
    settle_vips(txn, txn.changed_since(before))


def _summary(command: AnyCommand, results: list[Result]) -> Result:
    if isinstance(command, Batch):
        return Done("batch", sum(isinstance(result, Done) for result in results))
    return results[0]


@dataclass(frozen=True, slots=True)
class AppliedAll[S: State | None]:
    """The result of several log entries."""

    state: S
    results: tuple[Result, ...]
    """One per proposal."""
    changes: tuple[Change, ...] = ()
    """Rows touched by any of them."""
    faults: tuple[Fault, ...] = ()


def apply_proposals(
    state: State | None, proposals: Sequence[Proposal], indexes: Indexes | None = None
) -> AppliedAll[State | None]:
    """Apply log entries in order. This equals `apply_proposal` for each, but copies every table only once.

    `indexes` must match `state`, and are updated in place to match the new state.
    """
    results: list[Result] = []
    changes: tuple[Change, ...] = ()
    while state is None and len(results) < len(proposals):
        first = apply_proposal(None, proposals[len(results)])
        state, changes = first.state, first.changes
        results.append(first.result)
    if state is None:
        return AppliedAll(None, tuple(results))
    txn = Txn(state, state.last_at, indexes)
    faults: list[Fault] = []
    for proposal in proposals[len(results) :]:
        results.append(_apply_next(txn, proposal)[0])
        if txn.faults:
            faults += [Fault(proposal.id, command, error) for command, error in txn.take_faults()]
    return AppliedAll(txn.finish(), tuple(results), tuple(dict.fromkeys(changes + txn.changes)), tuple(faults))


def apply_proposal(state: State | None, proposal: Proposal) -> Applied[State | None]:
    """Apply one log entry. If a proposal with its id was already applied, return the stored result instead.

    A proposal so old that its result may have been forgotten is not applied, and gets TOO_OLD.
    """
    if state is not None:
        txn = Txn(state, state.last_at)
        result, results = _apply_next(txn, proposal)
        return Applied(txn.finish(), result, results, txn.changes)
    applied = apply(None, proposal.command, at=proposal.at)
    if applied.state is None:
        return applied
    recent = _to_remember(proposal, applied.result, applied.results)
    state = msgspec.structs.replace(applied.state, recent=(recent,), last_at=proposal.at)
    return Applied(state, applied.result, applied.results, applied.changes)


def _apply_next(txn: Txn, proposal: Proposal) -> tuple[Result, tuple[Result, ...]]:
    """Apply one proposal; return its result and those of its commands."""
    # A new leader's clock may be behind the previous leader's.
    txn.begin(next_time(txn.last_at, proposal.at))
    if (known := txn.result_of(proposal.id)) is not None:
        return known, _remembered(txn, proposal, known)
    command = proposal.command
    if proposal.since is not None and txn.forgotten > proposal.since:
        return TOO_OLD, (TOO_OLD,) * (len(command.commands) if isinstance(command, Batch) else 1)
    results = _apply_each(txn, command)
    result = _summary(command, results)
    txn.remember(_to_remember(proposal, result, results))
    return result, tuple(results)


def _to_remember(proposal: Proposal, result: Result, results: Sequence[Result]) -> dict[str, Result]:
    remembered = {proposal.id: result}
    if isinstance(proposal.command, Batch):
        remembered |= {_result_key(proposal.id, place): each for place, each in enumerate(results)}
    return remembered


def _result_key(proposal_id: str, place: int) -> str:
    return f"{proposal_id}/{place}"


def _remembered(txn: Txn, proposal: Proposal, result: Result) -> tuple[Result, ...]:
    """Return the result of each command of a proposal."""
    if not isinstance(proposal.command, Batch):
        return (result,)
    places = range(len(proposal.command.commands))
    return tuple(txn.result_of(_result_key(proposal.id, place)) or result for place in places)


class DryRunResult(msgspec.Struct, frozen=True):
    """The result of a dry run of one command: see `rehearse`."""

    command: AnyCommand | None
    """The command to append to the log, without the parts listed in `faults`; None if nothing is left."""
    faults: Sequence[Fault]
    is_refused: bool
    """Whether every command is refused, so that the entry would change nothing."""
    is_too_much: bool
    """Whether the attempt stopped because it would write too many rows."""
    denial: Refused | None = None
    """The refusal of a restricted or confined requester's command, which must stay out of the log.

    Replicas do not run node.state.admission. So even a command that another rule refuses here might succeed there
    unchecked, after an entry that is not applied yet.
    """


def rehearse(state: State, commands: Sequence[AnyCommand], at: int, indexes: Indexes) -> list[DryRunResult]:
    """Dry-run commands in order, and discard their changes; `indexes` match `state` before and after."""
    txn = Txn(state, next_time(state.last_at, at), indexes)
    txn.admits = True
    try:
        rehearsed = [_rehearse_next(txn, command) for command in commands]
    finally:
        txn.abandon()
    txn.recycle_copies()
    return rehearsed


def _rehearse_next(txn: Txn, command: AnyCommand) -> DryRunResult:
    before, singles = txn.mark(), command.commands if isinstance(command, Batch) else (command,)
    txn.bound_writes(MAX_WRITES if BOUNDED_BY_PLANNERS.isdisjoint(map(type, singles)) else inf)
    results = _apply_each(txn, command)
    is_refused, is_too_much = all(isinstance(each, Refused) for each in results), TOO_MUCH in results
    limited = (each for one, each in zip(singles, results, strict=True) if one.is_restricted or one.confinement)
    # A batch may succeed in part, but not around a lack of rights.
    denial = next(
        (each for each in limited if isinstance(each, Refused) and (is_refused or each.code == "Forbidden")), None
    )
    if denial is not None:
        txn.undo_to(before)
    faults = [Fault("", failed, error) for failed, error in txn.take_faults()] if txn.faults else ()
    left = _without(command, [fault.command for fault in faults]) if faults else command
    return DryRunResult(left, faults, is_refused, is_too_much, denial)


def _without(command: AnyCommand, failed: Sequence[SingleCommand]) -> AnyCommand | None:
    if not isinstance(command, Batch):
        return None
    sound = tuple(each for each in command.commands if not any(each is one for one in failed))
    return Batch(commands=sound, plan=command.plan) if sound else None
