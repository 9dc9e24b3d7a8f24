"""Restores the records of volumes and folders that format 4 has erased, so that no service starts without its data.

A service's containers, even removed ones, tell where its data is. If nothing does, each host that may have the data
gets a record that is *unconfirmed* for the service. The scheduler does not choose among those: it waits for a user.
"""

from collections.abc import Mapping

from node.migrations.formats.snapshot import PlainState
from node.migrations.formats.to_6_launches import (
    Plain,
    copies_needed,
    data_of,
    is_global,
    requested_host,
    unit_of,
    versions_of,
)

_GLOBAL_SLOTS = (0, -1)
"""The numbers in `volume_slots` of a copy that only global services have left."""


def restore_records(state: PlainState, service: Plain, containers: Mapping[int | None, list[Plain]]) -> None:
    """Record the hosts that have or may have the data of a service. `containers` are by service id, oldest first."""
    if not service.get("create_index") or is_global(service):
        return
    rows, everyone = containers.get(service["id"], []), state.get("hosts", {})
    hosts = {
        host_id: host
        for host_id, host in everyone.items()
        if host["environment_id"] == service["environment_id"] and host.get("removed") is None
    }
    if rows and all(everyone.get(row.get("host_id"), {}).get("removed") is not None for row in rows):
        return  # A user has given the data up with its host.
    needed = copies_needed(service)
    for name in _used_data(state, service, is_idle=all(row.get("removed") is not None for row in rows)):
        own = [row for row in rows if row.get("host_id") in hosts and name in data_of([row["launch"]], state)]
        known = {row["host_id"] for row in own if row.get("removed") is None}
        known |= {host_id for host_id, host in hosts.items() if _is_confirmed(host, name, service["id"])}
        for row in reversed(own):
            has_run = row.get("first_started") or row.get("seen", {}).get("starts")
            if len(known) < needed and has_run and row["host_id"] not in known:
                known.add(row["host_id"])
                _record(hosts[row["host_id"]], name, service["id"])
        if len(known) < needed and (known or not _is_located(state, service, name, hosts, containers)):
            for host_id in hosts.keys() - known:
                if requested_host(service) in (None, host_id) and _record(hosts[host_id], name, service["id"]):
                    mark_unconfirmed(hosts[host_id], name, service["id"])


def mark_unconfirmed(host: Plain, name: str, service_id: int) -> None:
    """Note that nothing tells whether a host's copy of `name` has the data of a service."""
    users = host.setdefault("unconfirmed_users", {})
    users[name] = sorted({service_id, *users.get(name, ())})


def _used_data(state: PlainState, service: Plain, *, is_idle: bool) -> list[str]:
    """Return the data that a service has used, and that it mounts now or after a rollback.

    The history is limited, and does not show the start of only a sidekick. In those cases all that an idle service
    mounts counts as used.
    """
    versions, upgrade = versions_of(service), service.get("upgrade")
    mounted = list(unit_of(service).values())
    if upgrade:
        mounted += (upgrade["previous"], *(each["launch"] for each in upgrade.get("previous_sidekicks", ())))
    if is_idle and (service.get("sidekicks") or len(versions) != service.get("launch_number", 1)):
        return data_of(mounted, state)
    used = data_of((each for one in versions if not one.get("never_ran") for each in unit_of(one).values()), state)
    return [name for name in data_of(mounted, state) if name in used]


def _users(host: Plain, name: str) -> set[int]:
    owners = dict(host.get("volumes", ()))
    return {owners[name], *host.get("volume_sharers", {}).get(name, ())} if name in owners else set()


def _is_confirmed(host: Plain, name: str, service_id: int) -> bool:
    return service_id in _users(host, name) and service_id not in host.get("unconfirmed_users", {}).get(name, ())


def _is_located(
    state: PlainState, service: Plain, name: str, hosts: dict[int, Plain], containers: Mapping[int | None, list[Plain]]
) -> bool:
    """Whether others use the data, and all of them are services that follow it: a record names only its last user."""
    users = {each for host in hosts.values() for each in _users(host, name) if _is_confirmed(host, name, each)}
    for user, rows in containers.items():
        placed = (row["launch"] for row in rows if row.get("removed") is None and row.get("host_id") in hosts)
        if user != service["id"] and name in data_of(placed, state):
            users.add(user or 0)
    others = [row for row in map(state["services"].get, users) if row is None or not is_global(row)]
    return bool(others) and all(row and row.get("removed") is None and not requested_host(row) for row in others)


def _record(host: Plain, name: str, service_id: int) -> bool:
    """Make a service the owner of a host's record of `name`; return False if that copy is outdated or being moved."""
    if name in host.get("outdated_volumes", ()) or any(name in each["volumes"] for each in host.get("holds", ())):
        return False
    if sharers := _users(host, name) - {service_id}:
        host.setdefault("volume_sharers", {})[name] = sorted(sharers)
    if host.get("volume_slots", {}).get(name) in _GLOBAL_SLOTS:
        del host["volume_slots"][name]
    host["volumes"] = [*(each for each in host.get("volumes", ()) if each[0] != name), [name, service_id]]
    return True
