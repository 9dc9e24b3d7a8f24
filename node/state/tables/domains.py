"""Ownership of domain names, and the command handler that creates the built-in balancer, which serves them.

A name belongs to one stack, and only the leader creates the balancer. Ownership is validated at the end of each
command, so a domain may move from one service to another within one upgrade of their stack.
"""

from collections.abc import Iterable
from functools import partial
from typing import Any

from msgspec.structs import replace

from node.commands import AddBuiltInBalancer, CreateService, SingleCommand, UpdateEnvironment
from node.model import BalancerConfig, Certificate, Container, Domain, Done, Environment, RefusedError, Service, Stack
from node.model.casing import lowercase
from node.state.confinement import allows_host_privileges
from node.state.handlers import handles
from node.state.protection import Protection, launches_in
from node.state.resources.domain_claims import ClaimKey, claimed_by, is_leaving
from node.state.rules.domains import check_domains, is_host_name, route_of, why_unreachable, wildcard_over
from node.state.tables.environments import live_environment
from node.state.tables.services import create_service
from node.state.traffic.certificates import certificates_by_name
from node.state.traffic.domains import BUILT_IN_SERVICE, BUILT_IN_STACK, api_domains, is_built_in_balancer
from node.state.traffic.endpoints import requested_domains, served_endpoints
from node.state.traffic.traefik import read_labels, truncate_domains
from node.state.txn import Txn

MAX_ENVIRONMENT_DOMAINS = 500
"""Maximum number of domains per environment; every host renders a rule and decrypts a key for each."""
MAX_ENVIRONMENT_USERS = 256
"""Maximum number of users of all domains of an environment; HAProxy computes a hash for each at every reload."""
MAX_WAITERS_PER_COMMAND = 64
"""Maximum number of services, among those waiting for a taken name, that are retried when a command frees names."""


@handles(AddBuiltInBalancer)
def add_built_in_balancer(txn: Txn, command: AddBuiltInBalancer) -> Done:
    live_environment(txn, command.environment_id)
    stack_id = txn.named.stacks.get((command.environment_id, BUILT_IN_STACK))
    if stack_id is None:
        stack = txn.new_row(Stack, command, uuid=command.stack_uuid, name=BUILT_IN_STACK)
        txn.put(stack)
        stack_id = stack.id
    service = CreateService(
        uuid=command.uuid,
        stack_id=stack_id,
        kind="loadBalancerService",
        name=BUILT_IN_SERVICE,
        description=command.description,
        launch=command.launch,
        balancer=BalancerConfig(is_built_in=True),
        start_on_create=True,
    )
    return create_service(txn, service)


def settle_domains(txn: Txn, command: SingleCommand, written: Iterable[tuple[Any, Any]]) -> None:
    """Validate and assign the domains of the services that `command` wrote. `written` holds (old, new) rows.

    Raises RefusedError if an entry of a service's `domains` is invalid or taken, or if the command tampers with the
    built-in balancer. Domains that Traefik labels request are granted if they are free; otherwise the service waits for
    them. Names that the command has freed go to waiting services.
    """
    changed: list[tuple[Service | None, Service]] = []
    for old, new in written:
        if isinstance(command, UpdateEnvironment) and type(new) is Environment and new.api_domain:
            _check_api_domain(txn, old, new)
        if type(new) is not Service and type(new) is not Stack:
            continue
        if not isinstance(command, AddBuiltInBalancer):
            _check_reserved(txn, old, new)
        if type(new) is Service and (old is None or _claim_inputs(old) != _claim_inputs(new)):
            changed.append((old, new))
    for old, new in changed:
        if new.domains and not is_leaving(new):
            _check_claims(txn, new, known=() if old is None else old.domains)
            _check_certificates(txn, new)
    for _, new in changed:
        _grant_labels(txn, new)
    lost = {(new.environment_id, each.name) for old, new in changed for each in claimed_by(old)}
    waiters = {each for key in lost - txn.domain_claims.holders.keys() for each in _waiting(txn, key)} if lost else ()
    for service_id in sorted(waiters)[:MAX_WAITERS_PER_COMMAND]:
        _grant_labels(txn, txn.table(Service)[service_id])


def check_spares_wildcards(
    txn: Txn, command: SingleCommand, protection: Protection, written: Iterable[tuple[Any, Any]]
) -> None:
    """Raise RefusedError if a service newly requests a name below a wildcard that the requester may not change.

    An exact name wins, so it would take requests and cookies from the wildcard's service.
    """
    is_for_one_stack = command.confinement is not None and command.confinement.stack_id is not None
    for old, new in (pair for pair in written if isinstance(pair[1], Service)):
        for name in sorted(requested_domains(new) - (requested_domains(old) if old else set())):
            holder = next(iter(_other_holders(txn, new, wildcard_over(name))), new)
            if holder.stack_id != new.stack_id and (is_for_one_stack or protection.why_read_only(txn.view(), holder)):
                message = f"{name} is served by {wildcard_over(name)} of a stack that you may not change"
                raise RefusedError("Forbidden", f"{message}: use another name", "domains")


def _claim_inputs(row: Service) -> object:
    return row.domains, row.launch, is_leaving(row)


def _waiting(txn: Txn, key: ClaimKey) -> Iterable[int]:
    return txn.domain_claims.waiting.get(key, ())


def _check_api_domain(txn: Txn, old: Environment, new: Environment) -> None:
    name, refuse = new.api_domain, partial(RefusedError, field="apiDomain")
    if not is_host_name(name):
        raise refuse("InvalidFormat", f"expected a host name such as corral.example.com, got {name[:80]!a}")
    if not allows_host_privileges(txn.view(), new):
        why = "its members and keys can enter the balancer, and would get the sessions of administrators"
        raise refuse("Conflict", f"only an environment with --host-privileges can have an --api-domain: {why}")
    if name != old.api_domain and txn.cluster.open_access:
        raise refuse("Conflict", "every visitor would be an administrator: `node access-control enable` first")
    if any((each, name) in txn.domain_claims.holders for each in txn.table(Environment)):
        raise refuse("NotUnique", f"{name} is the domain of a service: remove it there first")
    rows: list[Service | Container] = [*txn.table(Service).values(), *txn.table(Container).values()]
    for row in rows if name != old.api_domain else ():
        is_suspect = row.environment_id == new.id and row.removed is None and row.is_confined
        if is_suspect and served_endpoints(row, launches_in(row)) & {":80", ":443"}:
            raise refuse("Conflict", f"{row.name} publishes port 80 or 443, and would get the requests: remove that")


def _check_reserved(txn: Txn, old: Any, new: Service | Stack) -> None:
    """Keep users from creating the built-in balancer or its stack, and from turning either into something else."""
    if isinstance(new, Stack):
        is_taken = (old is not None and lowercase(old.name) == BUILT_IN_STACK) != (
            lowercase(new.name) == BUILT_IN_STACK
        )
    elif old is None:
        is_taken = is_built_in_balancer(new) or lowercase(txn.table(Stack)[new.stack_id].name) == BUILT_IN_STACK
    else:
        is_taken = is_built_in_balancer(old) != is_built_in_balancer(new) or (
            is_built_in_balancer(new) and old.name != new.name
        )
    if is_taken:
        message = f"the stack {BUILT_IN_STACK} and its balancer are kept for domains: use another stack"
        raise RefusedError("InvalidOption", message, "name")


def _check_claims(txn: Txn, row: Service, known: tuple[Domain, ...]) -> None:
    check_domains(row.domains)
    if why := why_unreachable(row):
        raise RefusedError("InvalidOption", f"{row.name} can have no domains: {why}", "domains")
    reserved = api_domains(txn.view()).values()
    for domain in row.domains:
        if domain.name in reserved:
            raise RefusedError("NotUnique", f"{domain.name} leads to Corral's own pages: use another name", "domains")
        for other in _other_holders(txn, row, domain.name):
            title = f"{txn.table(Stack)[other.stack_id].name}/{other.name}"
            if other.stack_id != row.stack_id:
                message = f"{domain.name} belongs to the stack of {title}: remove it there first, or use that stack"
                raise RefusedError("NotUnique", message, "domains")
            if route_of(domain) in map(route_of, other.domains):
                message = f"{domain.name}{domain.path} leads to {title}: remove it there first, or use another path"
                raise RefusedError("NotUnique", message, "domains")
    if len(row.domains) > len(known) and txn.domain_claims.counts[row.environment_id] > MAX_ENVIRONMENT_DOMAINS:
        message = f"an environment has at most {MAX_ENVIRONMENT_DOMAINS} domains: remove some, see `node domain ls`"
        raise RefusedError("MaxLimitExceeded", message, "domains")
    if _count_users(row.domains) and _room_for_users(txn, row) < 0:
        message = f"the domains of an environment have at most {MAX_ENVIRONMENT_USERS} users: remove some"
        raise RefusedError("MaxLimitExceeded", message, "domainOptions")


def _check_certificates(txn: Txn, row: Service) -> None:
    """Refuse a missing certificate, or two for one name. The API checks their contents, which replicas never parse."""
    wanted = {each.name: each.options.certificate for each in row.domains if each.options.certificate}
    known = certificates_by_name(txn.table(Certificate), row.environment_id) if wanted else {}
    for name, certificate in wanted.items():
        if certificate not in known:
            message = f"the environment has no certificate {certificate[:60]!a}: see `node certificate ls`"
            raise RefusedError("InvalidReference", message, "domainOptions")
        paths = (each for one in (row, *_other_holders(txn, row, name)) for each in one.domains if each.name == name)
        if any(each.options.certificate not in ("", certificate) for each in paths):
            raise RefusedError("NotUnique", f"the paths of {name} name two certificates: keep one", "domainOptions")


def _holders(txn: Txn, environment_id: int) -> Iterable[Service]:
    ids = {each for key, own in txn.domain_claims.holders.items() if key[0] == environment_id for each in own}
    return (txn.table(Service)[each] for each in ids)


def _room_for_users(txn: Txn, row: Service) -> int:
    return MAX_ENVIRONMENT_USERS - sum(_count_users(claimed_by(each)) for each in _holders(txn, row.environment_id))


def _count_users(domains: Iterable[Domain]) -> int:
    return sum(len(each.options.basic_auth) for each in domains)


def _other_holders(txn: Txn, row: Service, name: str) -> Iterable[Service]:
    holders = txn.domain_claims.holders.get((row.environment_id, name), ())
    return (txn.table(Service)[each] for each in sorted(holders) if each != row.id)


def _grant_labels(txn: Txn, row: Service) -> None:
    """Grant the domains that a service's labels request. Never refuses: the service waits for names that are taken."""
    is_excluded = is_leaving(row) or row.kind != "service" or why_unreachable(row)
    wanted = () if is_excluded else read_labels(row.launch).domains
    if not (wanted or row.label_domains or row.refused_names):
        return
    room = MAX_ENVIRONMENT_DOMAINS - txn.domain_claims.counts[row.environment_id] + len(row.label_domains)
    free = (each for each in wanted if next(iter(_other_holders(txn, row, each.name)), row).stack_id == row.stack_id)
    reserved = api_domains(txn.view()).values()
    granted = truncate_domains(tuple(each for each in free if each.name not in reserved), max(0, room))
    if (added := _count_users(granted) - _count_users(row.label_domains)) > 0 and added > _room_for_users(txn, row):
        granted = ()
    refused = tuple(dict.fromkeys(each.name for each in wanted if each not in granted))
    txn.put(replace(row, label_domains=granted, refused_names=refused))
