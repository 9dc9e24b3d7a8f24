"""Command handlers for the system stack, which runs the components of Kubernetes.

Each host declares its own services in it, and users cannot change them. node.plan.leader.services.system gives each
service its one container.

Each component is one service for each host, because its files are in that host's data folder.
"""

from collections.abc import Iterable
from hashlib import sha256
from typing import Any

from msgspec.structs import replace

from node import commands as c
from node.model import SYSTEM_STACK, Container, Done, Environment, RefusedError, Service, Stack, State, host_of_node
from node.model.casing import lowercase
from node.state.handlers import handles
from node.state.rules.configs import check_launch, check_name
from node.state.txn import Txn

MAX_SERVICES_PER_HOST = 8
_EXEMPT_COMMANDS = (c.UpdateEnvironment, c.RemoveEnvironment, c.RemoveHost, c.RecoverEtcd)
"""User commands that are allowed although they remove system services."""


def system_services(tables: Txn | State, host_id: int) -> dict[str, Service]:
    """Return a host's system services by name, including those that are being removed."""
    rows = (row for row in tables.table(Service).values() if row.launch.is_system and row.removed is None)
    return {row.name: row for row in rows if row.launch.requested_host_id == host_id}


@handles(c.KeepSystemServices)
def keep_system_services(txn: Txn, command: c.KeepSystemServices) -> Done:
    """Create, update and remove a host's system services to match the set that it declares."""
    host = host_of_node(txn.view(), command.node)
    if host is None or txn.table(Environment)[host.environment_id].orchestration != "kubernetes":
        raise RefusedError("Conflict", "only hosts of an environment with Kubernetes have system services")
    if len(command.services) > MAX_SERVICES_PER_HOST:
        raise RefusedError(
            "MaxLimitExceeded", f"a host has at most {MAX_SERVICES_PER_HOST} system services", "services"
        )
    stack, known = _stack_of(txn, command, host.environment_id), system_services(txn, host.id)
    for name, row in known.items():
        if name not in command.services:
            txn.put(replace(row, state="removing", message=None))
    for name, launch in command.services.items():
        check_name(name, "service")
        check_launch(launch)
        if not launch.is_system or launch.requested_host_id != host.id or launch.network_mode != "host":
            raise RefusedError("InvalidOption", f"{name} is no system service of {host.name}", "services")
        if name in known:
            if known[name].state != "removing" and known[name].launch != launch:
                txn.put(replace(known[name], launch=launch, builds={}))
        elif (stack.id, lowercase(name)) not in txn.named.services:
            uuid = sha256(f"{command.uuid} {name}".encode()).hexdigest()[:32]
            place = {"environment_id": host.environment_id, "stack_id": stack.id}
            txn.put(txn.new_row(Service, command, uuid=uuid, name=name, launch=launch, state="activating", **place))
    return Done("stack", stack.id)


def _stack_of(txn: Txn, command: c.KeepSystemServices, environment_id: int) -> Stack:
    """Return the system stack, creating it if needed. An older stack of that name is empty, and is adopted."""
    stack = txn.table(Stack).get(txn.named.stacks.get((environment_id, SYSTEM_STACK), 0))
    if stack is None:
        stack = txn.new_row(Stack, command, environment_id=environment_id, name=SYSTEM_STACK)
        txn.put(stack)
    if stack.state != "active":
        raise RefusedError("Conflict", f"the earlier stack {SYSTEM_STACK} is being removed")
    return stack


def remove_system_services(txn: Txn, host_id: int) -> None:
    """Begin to remove a host's system services."""
    for row in system_services(txn, host_id).values():
        txn.put(replace(row, state="removing", message=None))


def remove_system_stack(txn: Txn, environment_id: int) -> None:
    """Begin to remove an environment's system stack and its services, if it has that stack."""
    stack = txn.table(Stack).get(txn.named.stacks.get((environment_id, SYSTEM_STACK), 0))
    if stack is not None:
        for row in [each for each in txn.table(Service).values() if each.stack_id == stack.id and not each.removed]:
            txn.put(replace(row, state="removing", message=None))
        txn.put(replace(stack, state="removing"))


def check_system_stack(txn: Txn, command: c.SingleCommand, written: Iterable[tuple[Any, Any]]) -> None:
    """Raise RefusedError if a user's command has changed the system stack. `written` holds (old, new) rows.

    An existing container is protected only against a change of its name or launch config, and against a move. Updating
    or removing an environment, removing a host and recovering etcd are exempt.
    """
    if command.SUBMITTED_BY == "user" and not isinstance(command, _EXEMPT_COMMANDS):
        for old, new in written:
            if _is_system_write(txn, old, new) or _is_system_write(txn, new, old):
                try_ = "use another stack; `node kubernetes upgrade` changes its version"
                raise RefusedError("InvalidOption", f"Corral keeps the stack {SYSTEM_STACK} by itself: {try_}", "name")


def _is_system_write(txn: Txn, row: Any, other: Any) -> bool:
    if isinstance(row, Container):
        return row.launch.is_system and (other is None or _protected_fields(row) != _protected_fields(other))
    stack = txn.table(Stack)[row.stack_id] if isinstance(row, Service) else row
    if not isinstance(stack, Stack) or lowercase(stack.name) != SYSTEM_STACK:
        return False
    return txn.table(Environment)[stack.environment_id].orchestration == "kubernetes"


def _protected_fields(row: Container) -> object:
    return row.name, row.launch, row.moves_to
