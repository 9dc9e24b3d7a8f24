"""The effects of a change on an environment, by name: what goes, what comes, what stays, and what breaks. Pure.

They are the difference between the inventories of two states, so no command describes its own effects, and none can
forget one.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Literal, NamedTuple, get_args

from msgspec.structs import replace

from node.commands import Batch, FinishStackRemoval, SetServiceState
from node.model import BackupRepository, Certificate, PortRule, Registry, Secret, Service, Stack, State, Volume
from node.state.apply import apply
from node.state.protection import launches_in
from node.state.resources.domain_claims import claimed_by
from node.state.service_states import STATE_TRAITS
from node.state.tables.members import find_account
from node.state.traffic.listeners import listeners_of
from node.state.traffic.port_rules import port_rules

Fate = Literal["breaks", "goes", "comes", "stays"]
EffectKind = Literal[
    "member", "apiKey", "stack", "service", "stoppedService", "container", "domain", "port", "rule", "unservedPort",
    "link", "release", "webhook", "gitSource", "standby", "secret", "certificate", "registry", "backupRepository",
    "volume", "anonymousVolume",
]  # fmt: skip
"""What an effect is about, in display order. An `unservedPort` is an open port of a balancer without a rule."""
_Item = tuple[EffectKind, str]
_LEAVING = ("removing", "removed")
_OUTAGES = ("stoppedService", "unservedPort")
"""The kinds that are an effect only when they appear: then something breaks."""


class ChangeEffect(NamedTuple):
    """The things of one kind that share a fate."""

    fate: Fate
    kind: EffectKind
    names: list[str]


def find_effects(before: State, after: State, environment_id: int) -> list[ChangeEffect]:
    """Return the effects of the change from `before` to `after`, once the removals that it begins have ended.

    This scans the whole state.
    """
    after = _with_removals_finished(before, after)
    old, new = dict.fromkeys(_inventory(before, environment_id)), dict.fromkeys(_inventory(after, environment_id))
    found = defaultdict[tuple[Fate, EffectKind], list[str]](list)
    for kind, name in (each for each in old if each not in new and each[0] not in _OUTAGES):
        found["goes", kind].append(name)
    for kind, name in (each for each in new if each not in old):
        found["breaks" if kind in _OUTAGES else "comes", kind].append(name)
    for kind, name in dict.fromkeys(_left_behind(before, after, environment_id)):
        found["stays", kind].append(name)
    order = ((fate, kind) for fate in get_args(Fate) for kind in get_args(EffectKind))
    return [ChangeEffect(*key, found[key]) for key in order if key in found]


def _with_removals_finished(before: State, after: State) -> State:
    """Return `after` as it will be when the hosts and the leader have removed what the change has marked for that."""
    services = {row.id for row in _leaving_services(before, after) if after.services[row.id].removed is None}
    stacks = [row.id for row in after.stacks.values() if row.state == "removing" and row != before.stacks.get(row.id)]
    if not services and not stacks:
        return after
    services |= {row.id for row in after.services.values() if row.stack_id in stacks and row.removed is None}
    containers = {
        number: replace(row, desired="removed", removed=after.last_at) if row.service_id in services else row
        for number, row in after.containers.items()
    }
    commands = (
        *(SetServiceState(id=number, state="removed") for number in sorted(services)),
        *(FinishStackRemoval(id=number) for number in stacks),
    )
    return apply(replace(after, containers=containers), Batch(commands=commands), at=after.last_at).state


def _leaving_services(before: State, after: State) -> list[Service]:
    rows = (row for row in before.services.values() if row.state not in _LEAVING)
    return [row for row in rows if after.services[row.id].state in _LEAVING]


def _inventory(state: State, environment_id: int) -> Iterator[_Item]:
    """Yield all that users know by name in an environment."""
    if (environment := state.environments[environment_id]).state == "removed":
        return
    if environment.state == "active":
        yield from _access(state, environment_id)
    for stack in _stacks(state, environment_id):
        yield from _of_stack(state, stack)
    for service in state.services.values():
        if service.environment_id == environment_id and service.state not in _LEAVING:
            yield from _of_service(state, service)
    containers = (row for row in state.containers.values() if row.environment_id == environment_id)
    yield from (("container", row.title) for row in containers if row.desired != "removed" and row.removed is None)
    yield from _credentials(state, environment_id)


def _stacks(state: State, environment_id: int) -> Iterator[Stack]:
    return (row for row in state.stacks.values() if row.environment_id == environment_id and row.state == "active")


def _access(state: State, environment_id: int) -> Iterator[_Item]:
    for member in state.members.values():
        if member.environment_id == environment_id and member.removed is None:
            number = member.external_id.removeprefix("1a") if member.external_id_type == "rancher_id" else ""
            account = find_account(state, int(number)) if number.isdecimal() else None
            yield "member", (account and account.name) or member.name or member.external_id
    for key in state.api_keys.values():
        stack = state.stacks.get(key.stack_id or 0)
        is_valid = key.state == "active" and (key.stack_id is None or (stack is not None and stack.removed is None))
        if key.environment_id == environment_id and is_valid:
            yield "apiKey", key.name or key.public


def _credentials(state: State, environment_id: int) -> Iterator[_Item]:
    def own[R: (Secret, Certificate, Registry, BackupRepository)](rows: Mapping[int, R]) -> Iterator[R]:
        return (row for row in rows.values() if row.environment_id == environment_id and row.removed is None)

    yield from (("secret", row.name) for row in own(state.secrets))
    yield from (("certificate", row.name) for row in own(state.certificates))
    yield from (("registry", row.address) for row in own(state.registries))
    yield from (("backupRepository", row.location) for row in own(state.backup_repositories))


def _of_stack(state: State, stack: Stack) -> Iterator[_Item]:
    yield "stack", stack.name
    yield from (("release", f"{stack.name} #{each.number}") for each in stack.releases)
    yield from (("webhook", f"{stack.name}/{each.name}") for each in stack.webhooks)
    if (source := state.git_sources.get(stack.id)) is not None:
        yield "gitSource", f"{stack.name}: {source.url}"
    if stack.id in state.standbys:
        yield "standby", stack.name


def _title(state: State, service: Service) -> str:
    return f"{state.stacks[service.stack_id].name}/{service.name}"


def _of_service(state: State, service: Service) -> Iterator[_Item]:
    title = _title(state, service)
    yield "service", title
    if not STATE_TRAITS[service.state].runs:
        yield "stoppedService", title
    yield from (("domain", f"{each.name}{each.path}") for each in claimed_by(service))
    launches = (service.launch, *(each.launch for each in service.sidekicks))
    yield from (("port", f"{title} {port}") for each in launches for port in each.ports)
    if service.balancer is None:
        targets = (state.services.get(each.service_id) for each in service.links)
        yield from (("link", f"{title} → {_title(state, each)}") for each in targets if each and each.removed is None)
    elif not service.balancer.is_built_in:  # The rules of that one are the domains.
        rules = port_rules(state, service)
        yield from (("rule", f"{title} {_describe_rule(state, each)}") for each in rules)
        unserved = {each.port for each in listeners_of(service.launch)} - {each.source_port for each in rules}
        yield from (("unservedPort", f"{title} :{port}") for port in sorted(unserved))


def _describe_rule(state: State, rule: PortRule) -> str:
    target = rule.selector if rule.service_id is None else _title(state, state.services[rule.service_id])
    return f"{rule.hostname}:{rule.source_port}{rule.path} → {target}:{rule.target_port}"


def _left_behind(before: State, after: State, environment_id: int) -> Iterator[_Item]:
    """Yield what users might expect to go, but stays: data, secrets, and the stacks of an inactive environment."""
    if (state := after.environments[environment_id].state) == "removed":
        return
    if state != before.environments[environment_id].state == "active":
        yield from (("stack", each.name) for each in _stacks(after, environment_id))
    leaving = _leaving_services(before, after)
    used = {name for row in leaving for launch in launches_in(row) for name in launch.secret_names}
    yield from (each for each in _credentials(after, environment_id) if each[0] == "secret" and each[1] in used)
    for volume in _volumes_of(before, leaving):
        host = before.hosts.get(volume.host_id or 0)
        name = f"{volume.path or volume.alias or volume.name}{f' ({host.name})' if host else ''}"
        yield "anonymousVolume" if volume.kind == "anonymous" else "volume", name


def _volumes_of(state: State, services: Iterable[Service]) -> Iterator[Volume]:
    """Yield the volumes and folders of these services that stay on their hosts."""
    ids = {each.id for each in services}
    held = {number for row in state.containers.values() if row.service_id in ids for number in row.volume_ids}
    for row in state.volumes.values():
        is_empty = row.kind == "anonymous" and row.content == "none"
        if (row.id in held or not ids.isdisjoint(row.service_ids)) and not (row.is_disposable or is_empty):
            yield row
