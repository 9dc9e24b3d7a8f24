"""Command handlers for stacks, the named groups of services.

Names are unique in an environment, ignoring case. Removing a stack removes its services.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager

import msgspec

from node.commands import (
    CreateService,
    CreateStack,
    FinishStackRemoval,
    RemoveStack,
    SetServiceLinks,
    StackLinks,
    StackRoutes,
    StackService,
    UpdateService,
    UpdateStack,
)
from node.model import (
    CLUSTER_WIDE,
    BalancerConfig,
    Done,
    GitSource,
    PortRule,
    RefusedError,
    Service,
    ServiceConfig,
    Stack,
    Standby,
    WantedLink,
)
from node.model.casing import lowercase
from node.state.handlers import handles
from node.state.rules.configs import MAX_LABEL, RESERVED_STACK_NAMES, check_name
from node.state.secrets import drop_unused_keys
from node.state.tables.environments import live_environment
from node.state.tables.service_links import set_service_links
from node.state.tables.services import create_service, update_service, with_skipped_dependencies
from node.state.tables.stack_secrets import add_secrets, drop_unused_stack_secrets
from node.state.tables.standbys import set_standby
from node.state.txn import Txn
from node.state.units import launches_of
from node.state.volumes.aliases import rename_with_stack


def live_stack(txn: Txn, stack_id: int) -> Stack:
    """Return the stack; raise RefusedError if it is missing or removed."""
    stack = txn.table(Stack).get(stack_id)
    if stack is None or stack.removed is not None:
        raise RefusedError("Not Found", f"there is no stack 1e{stack_id}: see `node stack ls`")
    return stack


def _check_unique_name(txn: Txn, environment_id: int, name: str, besides: int = 0) -> None:
    check_name(name, "stack")
    holder = txn.named.stacks.get((environment_id, lowercase(name)))
    if holder is None and lowercase(name) in RESERVED_STACK_NAMES:
        detail = f"the services of a stack {name} would hide domains such as example.{lowercase(name)} in DNS"
        raise RefusedError("InvalidOption", f"{detail}: choose another name, such as {name}-1", "name")
    if holder is not None and holder != besides:
        other = txn.table(Stack)[holder]
        still = ", which is being removed: wait for that" if other.state == "removing" else ""
        raise RefusedError("NotUnique", f"the environment has a stack {other.name} already{still}", "name")


def check_hides_no_domain(txn: Txn, written: Iterable[tuple[object, object]]) -> None:
    """Raise RefusedError if a service gains a DNS name in a migrated stack that is called like `com`.

    `written` has (old, new) rows. The rule is for requesters who cannot become root: others must be able to redeploy.
    """
    for old, new in written:
        stack = lowercase(txn.table(Stack)[new.stack_id].name) if isinstance(new, Service) else ""
        if stack in RESERVED_STACK_NAMES and (added := _dns_names(new) - _dns_names(old)):
            message = f"this would hide the domain {min(added)[:MAX_LABEL]}.{stack} in DNS: ask an administrator"
            raise RefusedError("Forbidden", message, "name")


def _dns_names(row: object) -> set[str]:
    if not isinstance(row, Service):
        return set()
    aliases = (alias for launch in launches_of(row.launch, row.sidekicks) for alias in launch.net_alias)
    return {lowercase(name) for name in (row.name, *aliases)}


@handles(CreateStack)
def create_stack(txn: Txn, command: CreateStack) -> Done:
    """Create a stack together with its secrets, services and links."""
    live_environment(txn, command.environment_id)
    _check_unique_name(txn, command.environment_id, command.name)
    row = txn.new_row(Stack, command)
    txn.put(row)
    set_standby(txn, row, command.standby_seconds)
    add_secrets(txn, row, command.secrets)
    add_services(txn, row, command.services, command.links, command.routes)
    return Done("stack", row.id)


def add_services(
    txn: Txn, stack: Stack, services: Sequence[StackService], links: StackLinks, routes: Mapping[str, StackRoutes]
) -> None:
    """Create `services` in a stack, then set links and load balancer rules. Any error raises RefusedError.

    `links` holds (alias, target) pairs and `routes` holds load balancer rules. Both are keyed by the name of a new or
    existing service of the stack.
    """
    for each in services:
        with prefix_refusals(each.name):
            fields = {name: getattr(each, name) for name in ServiceConfig.__struct_fields__}
            made = create_service(txn, CreateService(uuid=each.uuid, stack_id=stack.id, pace=each.pace, **fields))
            if each.skip_dependencies:
                txn.put(with_skipped_dependencies(txn.table(Service)[made.id], each.skip_dependencies))
    own = {each.name: tuple(each.links.items()) for each in services if each.links}
    for name, pairs in (own | links).items():
        with prefix_refusals(name):
            service_id = txn.named.services.get((stack.id, lowercase(name)))
            if service_id is None:
                raise RefusedError("InvalidReference", "the stack has no such service", "links")
            own_routes = routes.get(name, StackRoutes())
            wanted = (_wanted_link(txn, stack, alias, to, own_routes.link_ports.get(to, ())) for alias, to in pairs)
            set_service_links(txn, SetServiceLinks(id=service_id, links=tuple(wanted)))
            if own_routes.port_rules is not None:
                _set_port_rules(txn, stack, txn.table(Service)[service_id], own_routes.port_rules)


def _set_port_rules(txn: Txn, stack: Stack, row: Service, named: Sequence[tuple[str, PortRule]]) -> None:
    rules = (msgspec.structs.replace(rule, service_id=_target_id(txn, stack, to) if to else None) for to, rule in named)
    balancer = msgspec.structs.replace(row.balancer or BalancerConfig(), port_rules=tuple(rules))
    update_service(txn, UpdateService(id=row.id, balancer=balancer))


@contextmanager
def prefix_refusals(service: str) -> Iterator[None]:
    """Prefix the message of any RefusedError raised in the block with a service's name."""
    try:
        yield
    except RefusedError as error:
        refused = error.refused
        message = f"service {service[:MAX_LABEL]}: {refused.message}"
        raise RefusedError.of(msgspec.structs.replace(refused, message=message)) from None


def _wanted_link(txn: Txn, stack: Stack, alias: str, target: str, ports: tuple[str, ...]) -> WantedLink:
    name = "" if lowercase(alias) == lowercase(target.rpartition("/")[2]) else alias
    return WantedLink(service_id=_target_id(txn, stack, target), name=name, ports=ports)


def _target_id(txn: Txn, stack: Stack, target: str) -> int:
    other, _, name = target.rpartition("/")
    stack_id = txn.named.stacks.get((stack.environment_id, lowercase(other))) if other else stack.id
    service_id = None if stack_id is None else txn.named.services.get((stack_id, lowercase(name)))
    if service_id is None:
        message = (
            f"there is no service {target[: 2 * MAX_LABEL + 1]} to link to: expected one of the stack, or STACK/SERVICE"
        )
        raise RefusedError("InvalidReference", message, "links")
    return service_id


@handles(UpdateStack)
def update_stack(txn: Txn, command: UpdateStack) -> Done:
    row = live_stack(txn, command.id)
    if row.state != "active":
        raise RefusedError("Conflict", f"stack {row.name} is being removed")
    if command.name is not None:
        _check_unique_name(txn, row.environment_id, command.name, besides=row.id)
        rename_with_stack(txn, row, command.name)
        if command.name != row.name and row.running_redeploy is not None and row.id in txn.table(GitSource):
            raise RefusedError("Conflict", f"stack {row.name} is being deployed from git: rename it afterwards", "name")
        row = live_stack(txn, command.id)
    set_standby(txn, row, command.standby_seconds, command.standby_host_id)
    txn.put(
        msgspec.structs.replace(
            row,
            name=row.name if command.name is None else command.name,
            description=row.description if command.description is None else command.description,
            variables=row.variables if command.variables is None else command.variables,
            is_isolated=row.is_isolated if command.is_isolated is None else command.is_isolated,
        )
    )
    return Done("stack", row.id)


@handles(RemoveStack)
def remove_stack(txn: Txn, command: RemoveStack) -> Done:
    """Start to remove the stack and all its services; a second request changes nothing."""
    row = live_stack(txn, command.id)
    for service in list(txn.table(Service).values()):
        if service.stack_id == row.id and service.removed is None:
            txn.put(msgspec.structs.replace(service, state="removing", message=None))
    txn.put(msgspec.structs.replace(row, state="removing"))
    return Done("stack", row.id)


@handles(FinishStackRemoval)
def finish_stack_removal(txn: Txn, command: FinishStackRemoval) -> Done:
    """Mark a stack that is being removed as removed; refused while it still has services."""
    row = live_stack(txn, command.id)
    if row.state != "removing":
        raise RefusedError("Conflict", f"stack {row.name} is {row.state}: only one being removed can be finished")
    left = sum(service.stack_id == row.id and service.removed is None for service in txn.table(Service).values())
    if left:
        raise RefusedError("Conflict", f"{left} services of stack {row.name} are not removed yet")
    txn.put(msgspec.structs.replace(row, state="removed", removed=txn.at))
    drop_unused_stack_secrets(txn, row.id)
    if row.id in txn.table(Standby):
        txn.drop(Standby, row.id)
    if row.id in txn.table(GitSource):
        txn.drop(GitSource, row.id)
        drop_unused_keys(txn, CLUSTER_WIDE)
    return Done("stack", row.id)
