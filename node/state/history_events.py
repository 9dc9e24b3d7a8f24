"""Which change of a row is which event of its history.

Events follow from the rows before and after a command, so a new command needs no line here.  Of what users write, only
names, scales and images are quoted: everything else may be a secret.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import msgspec

from node.commands import Command, RemoveHost
from node.model import (
    Container,
    Host,
    HostFacts,
    LaunchConfig,
    Service,
    ServiceConfig,
    Stack,
    StackConfig,
)
from node.state.history import Notes, is_moving
from node.state.host_removal import summarize_data
from node.state.jobs import START_ONCE
from node.state.resources.holds import why_held
from node.state.service_states import STAGES, UNFINISHED
from node.state.tables.drains import runs_nothing
from node.state.tables.health import complaint, container_health
from node.state.txn import Mark, Txn

_COMPARED: Mapping[type[Any], tuple[str, ...]] = {
    Host: ("name", "description", "labels"),
    Stack: tuple(name for name in StackConfig.__struct_fields__ if name != "environment_id"),
    Service: (*(name for name in ServiceConfig.__struct_fields__ if name != "launch"), "links"),
    Container: ("description",),
    LaunchConfig: LaunchConfig.__struct_fields__,
}
"""The fields that users set."""
_WISHES = {"running": "start", "stopped": "stop", "removed": "remove"}


def note_history(txn: Txn, command: Command, since: Mark) -> None:
    """Add what a command has changed since the mark to the histories of hosts, stacks, services and containers."""
    rows = [(old, new) for old, new in txn.changed_since(since) if type(new) in _NOTERS]
    if len(rows) > 1:
        # Handlers may write rows in the order of an index, which is another on each host.
        rows.sort(key=lambda pair: (pair[1].id, type(pair[1]).__name__))
    if rows:
        notes = Notes(txn, command.who)
        why = "" if command.who else getattr(command, "why", None) or ""
        if isinstance(command, RemoveHost) and command.lose_data:
            why = _lost_data(txn, command.id, [old for old, _ in rows])
        for old, new in rows:
            _NOTERS[type(new)](notes, old, new, why)
        notes.save()


def _lost_data(txn: Txn, host_id: int, before: Sequence[Any]) -> str:
    """Name what was given up with a host; `before` has its containers as they were."""
    containers = {row.id: row for row in before if isinstance(row, Container)}
    data = summarize_data(msgspec.structs.replace(txn.view(), containers=containers), host_id)
    return data and f"gave up the data in {data}"


def _changes(old: Any, new: Any) -> Iterator[str]:
    """Name the fields that a user has changed."""
    for name in _COMPARED[type(new)]:
        before, after = getattr(old, name), getattr(new, name)
        if before != after and name == "image_uuid":
            yield f"image {old.image} → {new.image}"
        elif before != after:
            yield f"{name} {before} → {after}" if name in ("name", "scale") else name.replace("_", " ")


def _note_host(notes: Notes, old: Host | None, new: Host, why: str) -> None:
    of = notes.open("host", new, new.name)
    if old is None:
        notes.add(of, "create", detail=f"address {new.address}", why=why)
    elif old.removed != new.removed:
        notes.end(of, "removed")
        notes.add(of, "remove", why=why)
    else:
        _note_host_wishes(notes, of, old, new, why)
        _note_host_seen(notes, of, old, new, why)


def _note_host_wishes(notes: Notes, of: int, old: Host, new: Host, why: str) -> None:
    if new.drain is not None and (old.drain is None or new.drain.is_over > old.drain.is_over):
        notes.add(of, "stop" if new.drain.is_over else "drain", why=why)
    elif old.state != new.state:
        notes.add(of, "activate" if new.state == "active" else "deactivate", why=why)
    elif notes.who and (said := ", ".join(_changes(old, new))):
        notes.add(of, "update", detail=said)
    elif notes.who and len(new.volumes) < len(old.volumes):
        gone = sorted(dict(old.volumes).keys() - dict(new.volumes).keys())
        notes.add(of, "update", detail=f"gave up the data in {', '.join(gone)}")


def _note_host_seen(notes: Notes, of: int, old: Host, new: Host, why: str) -> None:
    if old.up and not new.up:
        notes.add(of, "disconnect", why=why, lasts=True)
    elif new.up and not old.up:
        notes.end(of, "active", ("disconnect",))
    if old.engine_trouble != new.engine_trouble:
        notes.end(of, "active", ("engine",))
        if new.engine_trouble:
            notes.add(of, "engine", detail=new.engine_trouble, lasts=True)
    if old.facts != new.facts and (said := ", ".join(_releases(old.facts, new.facts))):
        notes.add(of, "upgrade", detail=said)


def _releases(old: HostFacts, new: HostFacts) -> Iterator[str]:
    for name, field in (("Corral", "node_version"), ("Docker", "docker_version"), ("Linux", "kernel")):
        before, after = getattr(old, field), getattr(new, field)
        if before and after and before != after:
            yield f"{name} {before} → {after}"


def _note_stack(notes: Notes, old: Stack | None, new: Stack, why: str) -> None:
    if old is not None and old.state == new.state and not notes.who:
        return
    of = notes.open("stack", new, new.name, new.id)
    if old is None:
        notes.add(of, "create")
    elif old.state != new.state:
        notes.end(of, new.state)
        if new.state == "removing":
            notes.add(of, "remove", why=why, lasts=True)
    elif notes.who and (said := ", ".join(_changes(old, new))):
        notes.add(of, "update", detail=said)


def _open_service(notes: Notes, row: Service) -> int:
    stack = notes.txn.table(Stack).get(row.stack_id)
    return notes.open("service", row, f"{stack.name if stack else ''}/{row.name}", row.stack_id)


def _note_service(notes: Notes, old: Service | None, new: Service, why: str) -> None:
    if old is None:
        image = [f"image {new.launch.image}", f"scale {new.scale}"] if new.launch.image else []
        notes.add(_open_service(notes, new), "create", detail=", ".join(image), lasts=is_moving(new.state))
        return
    is_upgraded_again = old.state in UNFINISHED and new.state == "upgrading" and old.launch_number != new.launch_number
    has_moved = old.state != new.state or is_upgraded_again
    if not has_moved and not notes.who:
        only_starts = (new.state, new.health) == ("active", "initializing")
        if new.message and new.message != old.message and not only_starts:
            _note_problem(notes, new, new.message)
        return
    is_changed = notes.who or old.launch != new.launch
    said = ", ".join((*_changes(old.launch, new.launch), *_changes(old, new))) if is_changed else ""
    of = _open_service(notes, new)
    if has_moved:
        notes.end(of, new.state)
    if new.state == "upgraded" and new.upgrade_failure and not old.upgrade_failure:
        notes.add(of, "rollback", detail=said, why=why)
    elif is_moving(new.state) if has_moved else said:
        moves = (move for move, state in STAGES[old.state].moves.items() if has_moved and state == new.state)
        what = "upgrade" if is_upgraded_again else next(moves, "update" if notes.who else None)
        if what is not None:
            notes.add(of, what, detail=said, why=why or new.message or "", lasts=has_moved)
        elif new.message:
            _note_problem(notes, new, new.message)


def _note_problem(notes: Notes, service: Service, message: str) -> None:
    """Note why a service is not ready: with what someone has changed, or by itself."""
    of = _open_service(notes, service)
    if not notes.wait(of, message):
        notes.add(of, "reconcile", why=message, lasts=True)


def _note_container(notes: Notes, old: Container | None, new: Container, why: str) -> None:
    if old is not None and _is_quiet(old, new, notes.who):
        return
    if new.service_id is None:
        of = notes.open("container", new, new.title)
    elif (known := notes.reopen("service", new.service_id)) is not None:
        of = known
    else:
        of = _open_service(notes, notes.txn.table(Service)[new.service_id])
    _note_wishes(notes, of, old, new, why)
    if new.removed is not None:
        notes.end(of, "removed", about=new)
    elif old is not None:
        _note_seen(notes, of, old, new)


def _is_quiet(old: Container, new: Container, who: str) -> bool:
    """Whether nothing has changed that a history tells: most reports of hosts are such."""
    return (
        old.desired == new.desired
        and (old.seen.status == new.seen.status or new.seen.status in ("pulling", "created"))
        and old.seen.starts == new.seen.starts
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


def _note_wishes(notes: Notes, of: int, old: Container | None, new: Container, why: str) -> None:
    """Note what is wanted of a container from now on."""
    if old is None:
        notes.add(of, "create", about=new, host=new.host_id, why=why, lasts=new.desired == "running")
    elif old.desired != new.desired:
        notes.end(of, new.desired, about=new)
        notes.add(of, _WISHES[new.desired], about=new, why=new.message or why, lasts=new.removed is None)
    elif old.restarts_wanted < new.restarts_wanted:
        notes.add(of, "stop" if _must_wait(notes, new) else "restart", about=new, why=why, lasts=True)
    elif old.host_id is None and new.host_id is not None:
        notes.add(of, "place", about=new, host=new.host_id, lasts=new.desired == "running")
    elif notes.who and (said := ", ".join(_changes(old, new))):
        notes.add(of, "update", about=new, detail=said)


def _must_wait(notes: Notes, row: Container) -> bool:
    """Whether a container is stopped until its host, whose drain is over, is activated, or while it is held."""
    host = None if row.host_id is None else notes.txn.table(Host).get(row.host_id)
    return host is not None and (runs_nothing(host) or why_held(host, row) is not None)


def _note_seen(notes: Notes, of: int, old: Container, new: Container) -> None:
    """Note what the host of a container has reported."""
    before, now = old.seen, new.seen
    is_new = (before.status, before.starts) != (now.status, now.starts)
    if is_new and now.status == "running" and now.starts > new.restarts_wanted:
        notes.end(of, "running", (*_RUNS, "stop") if new.desired == "running" else _RUNS, about=new)
    elif is_new and now.status == "exited" and new.desired == "stopped":
        notes.end(of, "stopped", about=new)
    elif is_new and now.status == "exited" and new.desired == "running" and not _must_wait(notes, new):
        lasts = new.launch.labels.get(START_ONCE) != "true" and new.service_id is not None
        how = (now.message or "") if now.step_failed else "out of memory" if now.out_of_memory else ""
        notes.add(of, "exit", about=new, detail=f"code {now.exit_code}", why=how, lasts=lasts)
    elif is_new and now.status == "error":
        notes.add(of, "error", about=new, why=now.message or "", lasts=True)
    elif is_new and now.status == "none" and before.status in ("created", "running", "exited"):
        notes.add(of, "vanish", about=new, lasts=True)
    if before.paused != now.paused:
        notes.add(of, "pause", about=new, lasts=True) if now.paused else notes.end(of, "running", ("pause",), about=new)
    had, has = _health(old), _health(new)
    if had != has == "unhealthy":
        notes.add(of, "unhealthy", about=new, why=complaint(new), lasts=True)
    elif had != has == "healthy":
        notes.end(of, "healthy", ("unhealthy",), about=new)


_NOTERS: Mapping[type[Any], Any] = {
    Host: _note_host,
    Stack: _note_stack,
    Service: _note_service,
    Container: _note_container,
}
