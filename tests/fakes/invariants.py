"""What must hold in every state whatever was asked for: checked after random histories and in simulations."""

from collections import Counter
from collections.abc import Hashable, Iterable
from typing import Any

import msgspec

from node.model import TABLES, ApiKey, Container, Password, PortBinding, State
from node.state.history import EVENT_BYTES, MAX_EVENTS
from node.state.indexes import Indexes, indexes_of
from node.state.launch_history import MAX_VERSIONS, versions_of
from node.state.resources.addresses import parse_subnet
from node.state.resources.allocations import Allocations
from node.state.resources.ports import HostPorts
from node.state.site_access import active_provider
from node.state.tables.accounts import PROVIDER_SETTING
from node.state.tables.members import find_account


def check_invariants(state: State) -> None:
    """Raise AssertionError for a state that `apply` must never make."""
    _check_unique_names(state)
    _check_hosts(state)
    _check_containers(state)
    _check_references(state)
    _check_histories(state)
    _check_pulls(state)
    _check_access(state)
    _check_events(state)
    _check_domains(state)
    _check_sealed(state)


def _each_once(items: Iterable[Hashable], what: str) -> None:
    twice = [item for item, count in Counter(items).items() if count > 1]
    assert not twice, f"{what} given twice: {twice}"


def _check_unique_names(state: State) -> None:
    environments = [row for row in state.environments.values() if row.removed is None and row.name]
    _each_once((row.name.lower() for row in environments), "environment name")
    _each_once((row.name.lower() for row in state.hosts.values() if row.removed is None), "host name")
    stacks = [row for row in state.stacks.values() if row.removed is None]
    _each_once(((row.environment_id, row.name.lower()) for row in stacks), "stack name")
    services = [row for row in state.services.values() if row.removed is None]
    _each_once(((row.stack_id, row.name.lower()) for row in services), "service name")
    _each_once(((row.environment_id, row.vip) for row in services if row.vip), "stable address")
    assert not any(row.vip for row in state.services.values() if row.removed is not None or not row.has_vip)


def newest_of_slots(state: State) -> list[Container]:
    """Return the containers that are not gone, of each slot only the newest.

    A slot has a second container during an upgrade, and while the first has yet to be removed from a dead host.
    """
    found: dict[tuple[int | None, int | None, str], Container] = {}
    for row in state.containers.values():
        if row.removed is None:
            key = (None, row.id, "") if row.service_id is None else (row.service_id, row.number, row.sidekick)
            found[key] = max(row, found.get(key, row), key=lambda row: row.create_index)
    return list(found.values())


def check_slots(state: State) -> None:
    """No slot has two containers that are to stay, unless they are the old and the new one of an upgrade, or one moves
    to another host.  A scheduled job keeps one for each run, of which only that of the open run is to run."""
    staying: dict[tuple[int, int | None], list[Container]] = {}
    for row in state.containers.values():
        if row.service_id is not None and not row.sidekick and row.desired != "removed" and row.removed is None:
            staying.setdefault((row.service_id, row.number), []).append(row)
    for slot, rows in staying.items():
        if (service := state.services[slot[0]]).schedule is not None:
            assert {row.id for row in rows} <= {run.container_id for run in service.runs}, f"no run has it: {slot}"
            wanted = {row.id for row in rows if row.desired == "running"}
            assert wanted <= {service.open_run and service.open_run.container_id}, f"its run has ended: {slot}"
            continue
        hosts = {row.id: row.host_id for row in rows}
        moving = [row for row in rows if hosts.get(row.replaces or 0, row.host_id) != row.host_id]
        _each_once((row.replaces for row in moving), "replacement")
        rows = [row for row in rows if row not in moving]
        upgrade = state.services[slot[0]].upgrade
        kinds = [upgrade is not None and upgrade.made(row.create_index) for row in rows]
        assert len(kinds) == len(set(kinds)), f"slot given twice: {slot}"


def check_units(state: State) -> None:
    """A container that is to stay has all its sidekicks beside it, and no sidekick stays without it.

    The exception is a unit that an upgrade has detached, which is not named after any container.
    """
    uuids = {row.uuid for row in state.containers.values()}
    units: dict[str, list[Container]] = {}
    for row in state.containers.values():
        if row.service_id is not None and row.removed is None and row.desired != "removed":
            units.setdefault(row.deployment_unit, []).append(row)
    for unit, rows in units.items():
        assert len({(row.host_id, row.number, row.create_index) for row in rows}) == 1, f"unit split: {unit}"
        names = sorted(each.name for each in state.services[rows[0].service_id or 0].sidekicks)
        parts = sorted(row.sidekick for row in rows)
        upgrade = state.services[rows[0].service_id or 0].upgrade
        if unit in uuids or upgrade is None:
            assert parts == ["", *names], f"unit incomplete: {unit}"
        else:
            assert parts == sorted(upgrade.only_sidekicks), f"detached unit has other parts than those upgraded: {unit}"


def _check_hosts(state: State) -> None:
    live = [host for host in state.hosts.values() if host.removed is None]
    _each_once((host.node for host in live), "node")
    _each_once((host.subnet for host in live), "subnet")
    whole = parse_subnet(state.cluster.overlay_network)
    for host in live:
        part = parse_subnet(host.subnet)
        assert whole.base <= part.base
        assert part.base + part.size <= whole.base + whole.size


def _check_addresses(state: State, held: Iterable[Container]) -> None:
    """No two containers have one address, unless an upgrade keeps the old one for a rollback."""
    holders: dict[str, list[Container]] = {}
    for row in held:
        if row.address is not None:
            holders.setdefault(row.address, []).append(row)
    for address, rows in holders.items():
        slots = {(row.service_id, row.number, row.sidekick) for row in rows}
        is_kept = len(slots) == 1 and rows[0].service_id is not None and state.services[rows[0].service_id].retain_ip
        assert len(rows) == 1 or is_kept, f"address given twice: {address}"


def _check_containers(state: State) -> None:
    held = [row for row in state.containers.values() if row.removed is None]
    _check_addresses(state, held)
    check_slots(state)
    check_units(state)
    _each_once((row.uuid for row in state.containers.values()), "uuid")
    by_port: dict[tuple[int | None, str, int], list[PortBinding]] = {}
    for row in held:
        if row.address is not None and row.host_id is not None:
            assert parse_subnet(state.hosts[row.host_id].subnet).offset_of(row.address) is not None
    for row in newest_of_slots(state):
        for port in row.ports:
            by_port.setdefault((row.host_id, port.protocol, port.public), []).append(port)
    for place, ports in by_port.items():
        everywhere = any(port.bind in ("", "0.0.0.0") for port in ports)
        assert len(ports) == 1 or not everywhere, f"port given twice: {place}"
        _each_once((port.bind for port in ports), f"port {place}")


def _check_references(state: State) -> None:
    for host in state.hosts.values():
        assert host.environment_id in state.environments
    for service in state.services.values():
        assert state.stacks[service.stack_id].environment_id == service.environment_id
        assert service.removed is not None or state.stacks[service.stack_id].removed is None
        _each_once(((link.service_id, link.name) for link in service.links), "link")
        for link in service.links:
            # One that is removed is shown for a while yet, and so are the links to it.
            assert link.service_id in state.services, f"{service.name} has a link to what is gone"
            assert state.services[link.service_id].environment_id == service.environment_id
    for row in state.containers.values():
        assert row.environment_id in state.environments
        assert (row.removed is not None) >= (row.seen.status == "gone")
        if row.host_id is not None:
            assert state.hosts[row.host_id].environment_id == row.environment_id
            assert row.removed is not None or state.hosts[row.host_id].removed is None
        if row.service_id is not None:
            service = state.services[row.service_id]
            assert service.environment_id == row.environment_id
            assert row.removed is not None or service.removed is None


def _check_histories(state: State) -> None:
    for service in state.services.values():
        if service.launch_history:
            versions = versions_of(service)
            _each_once((each.number for each in versions), f"version of {service.name}")
            assert len(versions) <= MAX_VERSIONS + 1, f"{service.name} remembers too much"


def _check_pulls(state: State) -> None:
    for task in state.pull_tasks.values():
        assert task.environment_id in state.environments
        assert (task.finished is None) == any(pull.status == "pulling" for pull in task.hosts)


def _check_access(state: State) -> None:
    _each_once((row.login.lower() for row in state.passwords.values() if row.removed is None), "login")
    living = [row for row in state.members.values() if row.removed is None]
    _each_once(((row.environment_id, row.external_id_type, row.external_id, row.role) for row in living), "member")
    _each_once([*state.environments, *state.accounts], "account number")
    for member in state.members.values():
        assert member.environment_id in state.environments
    for member in living:
        assert state.environments[member.environment_id].removed is None
        account = find_account(state, int(member.external_id.removeprefix("1a")))
        assert account is not None
        assert account.removed is None
    proofs: list[Password | ApiKey] = [*state.passwords.values(), *state.api_keys.values()]
    for owned in proofs:
        if owned.account_id is not None:
            account = find_account(state, owned.account_id)
            assert account is not None
            assert owned.removed is not None or account.removed is None
    if state.settings.get(PROVIDER_SETTING) is not None:
        assert _has_local_administrator(state) or _has_external_administrator(state), "no administrator can log in"


def _has_local_administrator(state: State) -> bool:
    """Whether an administrator can log in with a password that the cluster stores."""
    return any(_is_administrator(state, row.account_id) for row in state.passwords.values() if row.state == "active")


def _has_external_administrator(state: State) -> bool:
    """A cluster that goes from open access straight to a login provider has no other."""
    provider = active_provider(state)
    accounts = (row for row in state.external_accounts.values() if provider and row.realm == provider.realm)
    return any(_is_administrator(state, row.id) for row in accounts)


def _is_administrator(state: State, account_id: int) -> bool:
    account = find_account(state, account_id)
    return account is not None and account.state == "active" and account.kind == "admin"


def _check_events(state: State) -> None:
    """Histories are short, and their events in order."""
    ids = [event.id for row in state.histories.values() for event in row.events]
    assert len(ids) == len(set(ids)), "two events have one id"
    for row in state.histories.values():
        assert 0 < len(row.events) <= MAX_EVENTS
        assert list(row.events) == sorted(row.events, key=lambda event: event.id)
        assert all(len(msgspec.msgpack.encode(event)) <= EVENT_BYTES for event in row.events), row.name


def _check_domains(state: State) -> None:
    """A name belongs to one stack, its path to one field, and an environment has at most one built-in balancer."""
    rows = [row for row in state.services.values() if row.state not in ("removing", "removed")]
    owners = {(row.environment_id, each.name, row.stack_id) for row in rows for each in row.domains + row.label_domains}
    _each_once((each[:2] for each in owners), "domain name")
    _each_once(((row.environment_id, each.name, each.path) for row in rows for each in row.domains), "domain")
    _each_once((row.environment_id for row in rows if row.balancer and row.balancer.is_built_in), "built-in balancer")


def _check_sealed(state: State) -> None:
    """The key of each sealed secret exists, in the environment of the secret's row."""
    tables = (name for name, kind in TABLES.items() if "secret" in kind.__struct_fields__)
    for row in (row for name in tables for row in getattr(state, name).values()):
        if row.secret is not None:
            key = state.environment_keys.get(row.secret.key_id)
            assert (key and key.environment_id) == row.environment_id, f"no key opens {type(row).__name__} {row.id}"


def check_indexes(indexes: Indexes, state: State) -> None:
    """Raise AssertionError if indexes that were kept up are not those of the state."""
    assert indexes.told(state.histories.values()) == sum(len(row.events) for row in state.histories.values())
    fresh, tables = indexes_of(state), (state.stacks.values(), state.services.values())
    assert contents(indexes.allocations(())) == contents(fresh.allocations(()))
    kept, built = indexes.influences(()), fresh.influences(())
    assert kept.protection() == built.protection()
    assert kept.host_protection() == built.host_protection()
    assert vars(indexes.named((), ())) == vars(fresh.named(*tables))
    assert vars(indexes.domain_claims(tables[1])) == vars(fresh.domain_claims(()))
    assert indexes.volumes(state.volumes.values()).rows == fresh.volumes(()).rows
    named, again = (each.service_ports(tables[1]).by_environment for each in (indexes, fresh))
    assert {key: _uses(ports) for key, ports in named.items() if ports._holders} == {
        key: _uses(ports) for key, ports in again.items() if ports._holders
    }


def contents(allocations: Allocations) -> dict[str, Any]:
    """Everything an index says, empty places left out."""
    said: dict[str, Any] = {"uuids": allocations.uuids}
    names = (
        "addresses",
        "_sharing",
        "by_service",
        "sidekicks",
        "on_host",
        "rows_on_host",
        "images",
        "of_service_on_host",
        "holders",
    )
    for name in names:
        said[name] = {key: value for key, value in getattr(allocations, name).items() if value}
    index = allocations.neighbours
    said["neighbours"] = [
        {host: each for host, each in index.keys.items() if each},
        {host: each for host, each in index.parts.items() if each},
    ]
    said["ports"] = {host_id: _uses(ports) for host_id, ports in allocations.ports.items() if ports._holders}
    return said


def _uses(ports: HostPorts) -> Any:
    holders = {
        key: {binds[0]: [binds[1]]} if isinstance(binds, tuple) else {bind: sorted(ids) for bind, ids in binds.items()}
        for key, binds in ports._holders.items()
    }
    return holders, {key: bits for key, bits in ports._bits.items() if bits}
