"""Derives the events that users see in an object's history from the rows that a command has changed.

Events are found by comparing each row before and after, so a new command needs no code here. The only user-supplied
values that events quote are names, scales and images, since anything else may be a secret.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import msgspec

from node.commands import BindVolume, Command, ForgetVolume, RemoveHost, ResealTexts
from node.model import (
    Container,
    Host,
    HostFacts,
    LaunchConfig,
    Service,
    ServiceConfig,
    Stack,
    StackConfig,
    Volume,
)
from node.state.history import HistoryWriter, is_transitional
from node.state.host_removal import summarize_data
from node.state.jobs import START_ONCE
from node.state.service_states import OPEN_UPGRADE_STATES, STATE_TRAITS
from node.state.tables.drains import is_past_drain_deadline
from node.state.tables.health import container_health, unhealthy_reason
from node.state.txn import Savepoint, Txn
from node.state.volumes.claims import why_held

_COMPARED: Mapping[type[Any], tuple[str, ...]] = {
    Host: ("name", "description", "labels"),
    Stack: tuple(name for name in StackConfig.__struct_fields__ if name != "environment_id"),
    Service: (*(name for name in ServiceConfig.__struct_fields__ if name != "launch"), "links"),
    Container: ("description",),
    LaunchConfig: LaunchConfig.__struct_fields__,
}
"""The fields that users set."""
_EVENT_FOR_DESIRED = {"running": "start", "stopped": "stop", "removed": "remove"}


def note_history(txn: Txn, command: Command, since: Savepoint) -> None:
    """Add events for the changes of `command` to the histories of hosts, stacks, services and containers.

    `since` is the savepoint of the transaction `txn` from just before the command was applied.
    """
    changed = () if isinstance(command, ResealTexts) else txn.changed_since(since)
    rows = [(old, new) for old, new in changed if type(new) in _NOTERS]
    if len(rows) > 1:
        # Handlers may write rows in the order of an index, which is another on each host.
        rows.sort(key=lambda pair: (pair[1].id, type(pair[1]).__name__))
    if rows:
        writer = HistoryWriter(txn, command.who)
        why = "" if command.who else getattr(command, "why", None) or ""
        if isinstance(command, RemoveHost) and command.lose_data:
            why = _lost_data(txn, command.id, [old for old, _ in changed])
        for old, new in rows:
            _NOTERS[type(new)](writer, old, new, why)
        writer.save()
    if isinstance(command, BindVolume | ForgetVolume):
        writer, host = HistoryWriter(txn, command.who), txn.table(Host)[command.host_id]
        what = "gave up the data in" if isinstance(command, ForgetVolume) else "chose its copy of"
        writer.add(writer.open("host", host, host.name), "update", detail=f"{what} {command.name}")
        writer.save()


def _lost_data(txn: Txn, host_id: int, before: Sequence[Any]) -> str:
    """Name what was given up with a host; `before` has its containers and volumes as they were."""
    containers = {row.id: row for row in before if isinstance(row, Container)}
    volumes = {row.id: row for row in before if isinstance(row, Volume)}
    data = summarize_data(msgspec.structs.replace(txn.view(), containers=containers, volumes=volumes), host_id)
    return data and f"gave up the data in {data}"


def _changes(old: Any, new: Any) -> Iterator[str]:
    """Name the fields that a user has changed."""
    for name in _COMPARED[type(new)]:
        before, after = getattr(old, name), getattr(new, name)
        if before != after and name == "image_uuid":
            yield f"image {old.image} → {new.image}"
        elif before != after:
            yield f"{name} {before} → {after}" if name in ("name", "scale") else name.replace("_", " ")


def _note_host(writer: HistoryWriter, old: Host | None, new: Host, why: str) -> None:
    of = writer.open("host", new, new.name)
    if old is None:
        writer.add(of, "create", detail=f"address {new.address}", why=why)
    elif old.removed != new.removed:
        writer.end(of, "removed")
        writer.add(of, "remove", why=why)
    else:
        _note_host_desired(writer, of, old, new, why)
        _note_host_observed(writer, of, old, new, why)


def _note_host_desired(writer: HistoryWriter, of: int, old: Host, new: Host, why: str) -> None:
    if new.drain is not None and (old.drain is None or new.drain.is_over > old.drain.is_over):
        writer.add(of, "stop" if new.drain.is_over else "drain", why=why)
    elif old.state != new.state:
        writer.add(of, "activate" if new.state == "active" else "deactivate", why=why)
    elif writer.who and (changes := ", ".join(_changes(old, new))):
        writer.add(of, "update", detail=changes)


def _note_host_observed(writer: HistoryWriter, of: int, old: Host, new: Host, why: str) -> None:
    if old.up and not new.up:
        writer.add(of, "disconnect", why=why, lasts=True)
    elif new.up and not old.up:
        writer.end(of, "active", ("disconnect",))
    if old.engine_trouble != new.engine_trouble:
        writer.end(of, "active", ("engine",))
        if new.engine_trouble:
            writer.add(of, "engine", detail=new.engine_trouble, lasts=True)
    if old.facts != new.facts and (changes := ", ".join(_releases(old.facts, new.facts))):
        writer.add(of, "upgrade", detail=changes)


def _releases(old: HostFacts, new: HostFacts) -> Iterator[str]:
    for name, field in (("Corral", "node_version"), ("Docker", "docker_version"), ("Linux", "kernel")):
        before, after = getattr(old, field), getattr(new, field)
        if before and after and before != after:
            yield f"{name} {before} → {after}"


def _note_stack(writer: HistoryWriter, old: Stack | None, new: Stack, why: str) -> None:
    if old is not None and old.state == new.state and not writer.who:
        return
    of = writer.open("stack", new, new.name, new.id)
    if old is None:
        writer.add(of, "create")
    elif old.state != new.state:
        writer.end(of, new.state)
        if new.state == "removing":
            writer.add(of, "remove", why=why, lasts=True)
    elif writer.who and (changes := ", ".join(_changes(old, new))):
        writer.add(of, "update", detail=changes)


def _open_service(writer: HistoryWriter, row: Service) -> int:
    stack = writer.txn.table(Stack).get(row.stack_id)
    return writer.open("service", row, f"{stack.name if stack else ''}/{row.name}", row.stack_id)


def _note_service(writer: HistoryWriter, old: Service | None, new: Service, why: str) -> None:
    if old is None:
        image = [f"image {new.launch.image}", f"scale {new.scale}"] if new.launch.image else []
        writer.add(_open_service(writer, new), "create", detail=", ".join(image), lasts=is_transitional(new.state))
        return
    is_upgraded_again = (
        old.state in OPEN_UPGRADE_STATES and new.state == "upgrading" and old.launch_number != new.launch_number
    )
    has_moved = old.state != new.state or is_upgraded_again
    if not has_moved and not writer.who:
        only_starts = (new.state, new.health) == ("active", "initializing")
        if new.message and new.message != old.message and not only_starts:
            _note_problem(writer, new, new.message)
        return
    is_changed = writer.who or old.launch != new.launch
    changes = ", ".join((*_changes(old.launch, new.launch), *_changes(old, new))) if is_changed else ""
    of = _open_service(writer, new)
    if has_moved:
        writer.end(of, new.state)
    if new.state == "upgraded" and new.upgrade_failure and not old.upgrade_failure:
        writer.add(of, "rollback", detail=changes, why=why)
    elif is_transitional(new.state) if has_moved else changes:
        moves = (move for move, state in STATE_TRAITS[old.state].moves.items() if has_moved and state == new.state)
        what = "upgrade" if is_upgraded_again else next(moves, "update" if writer.who else None)
        if what is not None:
            writer.add(of, what, detail=changes, why=why or new.message or "", lasts=has_moved)
        elif new.message:
            _note_problem(writer, new, new.message)


def _note_problem(writer: HistoryWriter, service: Service, message: str) -> None:
    """Note why a service is not ready: with what someone has changed, or by itself."""
    of = _open_service(writer, service)
    if not writer.wait(of, message):
        writer.add(of, "reconcile", why=message, lasts=True)


def _note_container(writer: HistoryWriter, old: Container | None, new: Container, why: str) -> None:
    if old is not None and _is_quiet(old, new, writer.who):
        return
    if new.service_id is None:
        of = writer.open("container", new, new.title)
    elif (known := writer.reopen("service", new.service_id)) is not None:
        of = known
    else:
        of = _open_service(writer, writer.txn.table(Service)[new.service_id])
    _note_desired(writer, of, old, new, why)
    if new.removed is not None:
        writer.end(of, "removed", about=new)
    elif old is not None:
        if new.seen.oom_kills > old.seen.oom_kills and not new.seen.out_of_memory:  # Else its exit says so.
            writer.add(of, "oom", about=new, why="the kernel killed a process")
        _note_observed(writer, of, old, new)


def _is_quiet(old: Container, new: Container, who: str) -> bool:
    """Whether nothing has changed that a history tells: most reports of hosts are such."""
    return (
        old.desired == new.desired
        and (old.seen.status == new.seen.status or new.seen.status in ("pulling", "created"))
        and old.seen.starts == new.seen.starts
        and old.seen.oom_kills == new.seen.oom_kills
        and old.seen.paused == new.seen.paused
        and old.host_id == new.host_id
        and old.removed == new.removed
        and old.restarts_wanted == new.restarts_wanted
        and ((old.health == new.health and old.seen.health == new.seen.health) or _health(old) == _health(new))
        and not who
    )


def _health(row: Container) -> str:
    return "" if row.seen.paused else container_health(row) or ""


_RUNS = ("create", "place", "start", "restart", "exit", "error", "vanish")
"""Events that are over when the container runs."""


def _note_desired(writer: HistoryWriter, of: int, old: Container | None, new: Container, why: str) -> None:
    """Note what is wanted of a container from now on."""
    if old is None:
        writer.add(of, "create", about=new, host=new.host_id, why=why, lasts=new.desired == "running")
    elif old.desired != new.desired:
        writer.end(of, new.desired, about=new)
        writer.add(of, _EVENT_FOR_DESIRED[new.desired], about=new, why=new.message or why, lasts=new.removed is None)
    elif old.restarts_wanted < new.restarts_wanted:
        what = "stop" if _must_wait(writer, new) else "restart"
        writer.add(of, what, about=new, why=why or _why_quiesced(new), lasts=True)
    elif old.host_id is None and new.host_id is not None:
        writer.add(of, "place", about=new, host=new.host_id, lasts=new.desired == "running")
    elif writer.who and (changes := ", ".join(_changes(old, new))):
        writer.add(of, "update", about=new, detail=changes)


def _must_wait(writer: HistoryWriter, row: Container) -> bool:
    """Whether a container is stopped until its host, whose drain is over, is activated, or while it is held."""
    host = None if row.host_id is None else writer.txn.table(Host).get(row.host_id)
    is_held = host is not None and (is_past_drain_deadline(host) or why_held(host, row) is not None)
    return is_held or bool(row.seen.quiesced_for)


def _why_quiesced(row: Container) -> str:
    return row.seen.quiesced_for and f"for a {row.seen.quiesced_for}"


def _note_observed(writer: HistoryWriter, of: int, old: Container, new: Container) -> None:
    """Note what the host of a container has reported."""
    before, now = old.seen, new.seen
    is_new = (before.status, before.starts) != (now.status, now.starts)
    if is_new and now.status == "running" and now.starts > new.restarts_wanted:
        writer.end(of, "running", (*_RUNS, "stop") if new.desired == "running" else _RUNS, about=new)
    elif is_new and now.status == "exited" and new.desired == "stopped":
        writer.end(of, "stopped", about=new)
    elif is_new and now.status == "exited" and new.desired == "running" and not _must_wait(writer, new):
        lasts = new.launch.labels.get(START_ONCE) != "true" and new.service_id is not None
        how = (now.message or "") if now.step_failed else "out of memory" if now.out_of_memory else ""
        writer.add(of, "exit", about=new, detail=f"code {now.exit_code}", why=how, lasts=lasts)
    elif is_new and now.status == "error":
        writer.add(of, "error", about=new, why=now.message or "", lasts=True)
    elif is_new and now.status == "none" and before.status in ("created", "running", "exited"):
        writer.add(of, "vanish", about=new, lasts=True)
    if now.paused and not before.paused:
        writer.add(of, "pause", about=new, why=_why_quiesced(new), lasts=True)
    elif before.paused and not now.paused:
        writer.end(of, "running", ("pause",), about=new)
    had, has = _health(old), _health(new)
    if had != has == "unhealthy":
        writer.add(of, "unhealthy", about=new, why=unhealthy_reason(new), lasts=True)
    elif had != has == "healthy":
        writer.end(of, "healthy", ("unhealthy",), about=new)


_NOTERS: Mapping[type[Any], Any] = {
    Host: _note_host,
    Stack: _note_stack,
    Service: _note_service,
    Container: _note_container,
}
