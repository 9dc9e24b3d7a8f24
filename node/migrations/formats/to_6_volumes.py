"""Turns the lists of volumes in the rows of format 5's hosts, and the mounts of its containers, into rows of volumes.

Docker's names stay, and so does every launch config, so no container restarts. A service is *in doubt* about a copy if
format 5 has it among that copy's `unconfirmed_users`.
"""

from collections import defaultdict
from collections.abc import Iterator

from node.migrations.formats.snapshot import PlainState
from node.migrations.formats.to_6_launches import (
    Plain,
    copies_needed,
    has_data_per_host,
    is_global,
    is_on_host,
    may_lose_data,
    providers_of,
    requested_host,
    sources_of,
    unit_of,
)

_GLOBAL_SLOT, _GLOBAL_READER_SLOT = 0, -1
_HOST_FIELDS = ("volumes", "volume_slots", "volume_sharers", "unconfirmed_users", "anonymous_volumes")


def create_volumes(state: PlainState) -> None:
    """Add the table `volumes`, and remove the fields that it replaces."""
    table = _Table(state)
    containers = [row for _, row in sorted(state.get("containers", {}).items()) if row.get("removed") is None]
    units = defaultdict[str, dict[str, Plain]](dict)
    for row in containers:
        units[row.get("deployment_unit") or row["uuid"]][row.get("sidekick", "")] = row["launch"]
    for row in (each for each in containers if each.get("host_id") is not None):
        table.add_container(row, units[row.get("deployment_unit") or row["uuid"]])
    hosts = [host for _, host in sorted(state.get("hosts", {}).items()) if host.get("removed") is None]
    doubts = table.find_doubts(hosts)
    for host in hosts:
        table.add_records(host)
    for (environment_id, name), hosts_by_service in sorted(doubts.items()):
        found = sorted(set[int]().union(*hosts_by_service.values()))
        table.row(environment_id, name, None).update(
            state="unbound", service_ids=sorted(hosts_by_service), found_host_ids=found
        )
    table.leave_choices_open()
    table.add_backups()
    table.store()
    for host in state.get("hosts", {}).values():
        for field in _HOST_FIELDS:
            host.pop(field, None)
    _mark_shared(state)


type _Doubts = dict[tuple[int, str], dict[int, set[int]]]
"""(Environment id, name) → the id of a service that must wait for a choice → the hosts that may have its data."""


class _Table:
    """The new rows, by environment, name and host."""

    def __init__(self, state: PlainState) -> None:
        self._state = state
        self._rows: dict[tuple[int, str, int | None], Plain] = {}
        self._services = {key: row for key, row in state.get("services", {}).items() if row.get("removed") is None}
        self._unproven = set[tuple[int, str, int]]()
        """(Host id, name, service id) of the copies that a service does not get. They may still have anybody's data."""

    def row(self, environment_id: int, name: str, host_id: int | None) -> Plain:
        """Return a row. A new one is a disposable, separate copy until a user says otherwise."""
        if (key := (environment_id, name, host_id)) not in self._rows:
            number = len(self._rows) + 1
            self._rows[key] = {
                "id": number,
                "uuid": f"volume-{number}",
                "created": self._state.get("last_at", 0),
                "environment_id": environment_id,
                "name": name,
                "kind": "folder" if name.startswith("/") else "named",
                "host_id": host_id,
                "service_ids": [],
                "is_disposable": True,
                "is_per_host": True,
            }
        return self._rows[key]

    def add_container(self, container: Plain, unit: dict[str, Plain]) -> None:
        launch, service, ids = container["launch"], self._services.get(container.get("service_id")), set[int]()
        is_everywhere = service is not None and is_global(service)
        is_separate = bool(launch.get("requestedHostId")) if service is None else self._keeps_copies(service)
        for owner in () if launch.get("isSystem") else (launch, *(unit[each] for each in providers_of(launch, unit))):
            for name, writes in sources_of(owner).items():
                host_id = container["host_id"] if is_on_host(owner, name, self._state) else None
                ids.add((row := self.row(container["environment_id"], name, host_id))["id"])
                if may_lose_data(launch) or (is_everywhere and not writes):
                    continue
                if writes or not name.startswith("/"):
                    number = 0 if is_everywhere else container.get("number") or 1
                    self._use(row, service, is_separate=is_separate, number=number)
                elif row["is_disposable"]:
                    row["is_per_host"] = False
        for path, name in () if may_lose_data(launch) else container.get("anonymous_volumes", {}).items():
            row = self.row(container["environment_id"], name, container["host_id"])
            ids.add(row["id"])
            if row["kind"] != "anonymous" or row["sidekick"] not in providers_of(launch, unit):
                number = 0 if is_everywhere else container.get("number") or 0
                self._use_anonymous(row, service, path, number, container.get("sidekick", ""))
        if ids:
            container["volume_ids"] = sorted(ids)

    def find_doubts(self, hosts: list[Plain]) -> _Doubts:
        """Return the doubts that matter: those of services with several candidates, and too few certain copies."""
        doubtful = defaultdict[tuple[int, str, int], set[int]](set)
        certain = defaultdict[tuple[int, str, int], set[int]](set)
        for (environment_id, name, host_id), row in self._rows.items():
            for user in row["service_ids"]:
                certain[environment_id, name, user].add(host_id or 0)
        for host in hosts:
            for name, user in _recorded_uses(host):
                is_unconfirmed = user in host.get("unconfirmed_users", {}).get(name, ())
                (doubtful if is_unconfirmed else certain)[host["environment_id"], name, user].add(host["id"])
        found: _Doubts = {}
        for key, candidates in doubtful.items():
            environment_id, name, user = key
            missing = copies_needed(self._services[user]) - len(certain[key]) if user in self._services else 0
            if len(candidates - certain[key]) > missing:
                self._unproven.update((host_id, name, user) for host_id in candidates - certain[key])
            if 0 < missing < len(candidates - certain[key]):
                found.setdefault((environment_id, name), {})[user] = candidates - certain[key]
        return found

    def add_records(self, host: Plain) -> None:
        """Add what containers have left on a host."""
        for name, user in _recorded_uses(host):
            slot = host.get("volume_slots", {}).get(name)
            service = None if (host["id"], name, user) in self._unproven else self._services.get(user)
            if slot == _GLOBAL_READER_SLOT or not is_on_host({}, name, self._state):
                continue
            row = self.row(host["environment_id"], name, host["id"])
            if service is not None and all(map(may_lose_data, unit_of(service).values())):
                # It has given the copy up, and must not return to it. Another service may still need it.
                self._use(row, None, is_separate=True, number=slot or 1)
                continue
            is_unshared = slot is not None and not row["service_ids"]
            is_separate = is_unshared if service is None else self._keeps_copies(service)
            is_everywhere = slot == _GLOBAL_SLOT or (service is not None and is_global(service))
            self._use(
                row, service, is_separate=is_separate, number=0 if is_everywhere else slot or row.get("number") or 1
            )
        for left in (each for each in host.get("anonymous_volumes", ()) if each["service_id"] in self._services):
            row = self.row(host["environment_id"], left["name"], host["id"])
            service = self._services[left["service_id"]]
            self._use_anonymous(row, service, left["path"], left["number"], left.get("sidekick", ""))
            row["left_at"] = left["left_at"]

    def leave_choices_open(self) -> None:
        """Mark a copy without users as separate if the others are, or a new service would take it as the only one."""
        copies = defaultdict[tuple[int, str], list[Plain]](list)
        for (environment_id, name, host_id), row in self._rows.items():
            if host_id is not None and not row["is_disposable"]:
                copies[environment_id, name].append(row)
        for rows in copies.values():
            single = [row for row in rows if not row["is_per_host"]]
            has_rival = any(row["is_per_host"] and (row["number"] or not row["service_ids"]) for row in rows)
            if has_rival and not any(row["service_ids"] for row in single):
                for row in single:
                    row["is_per_host"] = True

    def add_backups(self) -> None:
        for _, task in sorted(self._state.get("volume_tasks", {}).items()):
            places = ((each["name"], host_id) for each in task["volumes"] for host_id in (task["host_id"], None))
            rows = filter(None, (self._rows.get((task["environment_id"], *place)) for place in places))
            if task["operation"] == "backup" and task.get("finished") and not task.get("has_failed"):
                for row in rows:
                    row["backed_up_at"] = task["finished"]
            elif task["operation"] == "restore" and not task.get("finished") and not task.get("dead_host_id"):
                for each in (each for each in task["volumes"] if not each.get("path")):
                    row = self.row(task["environment_id"], each["name"], task["host_id"])
                    self._use(row, None, is_separate=not row["is_disposable"], number=row.get("number", 1))

    def store(self) -> None:
        held = {each for row in self._state.get("containers", {}).values() for each in row.get("volume_ids", ())}
        stacks = (each for each in self._state.get("stacks", {}).values() if each.get("removed") is None)
        owners = {(each["environment_id"], each["name"].lower()): each["id"] for each in stacks}
        for row in self._rows.values():
            # Without a service, as after `compose down`, only its name tells whose it is.
            if owner := owners.get((row["environment_id"], row["name"].partition("_")[0])):
                row.setdefault("owner", owner)
            if row.get("state") == "unbound" or (row["is_disposable"] and row["id"] not in held):
                row.update(state=row.get("state", "released"), is_disposable=False, is_per_host=False)
        if self._rows:
            self._state["volumes"] = {row["id"]: row for row in self._rows.values()}
            self._state.setdefault("next_ids", {})["volumes"] = len(self._rows) + 1

    def _keeps_copies(self, service: Plain) -> bool:
        return is_global(service) or requested_host(service) is not None or has_data_per_host(service, self._state)

    def _use(self, row: Plain, service: Plain | None, *, is_separate: bool, number: int) -> None:
        row["is_per_host"] = is_separate and (row["is_disposable"] or row["is_per_host"])
        row.update(is_disposable=False, number=max(number, row.get("number", 0)))
        if service is not None:
            row["service_ids"] = sorted({service["id"], *row["service_ids"]})
            row.setdefault("owner", service["stack_id"])

    def _use_anonymous(self, row: Plain, service: Plain | None, path: str, number: int, sidekick: str) -> None:
        self._use(row, service, is_separate=False, number=number)
        row.update(kind="anonymous", path=path, number=number, sidekick=sidekick)


def _recorded_uses(host: Plain) -> Iterator[tuple[str, int]]:
    sharers = host.get("volume_sharers", {})
    return ((name, each) for name, owner in host.get("volumes", ()) for each in (owner, *sharers.get(name, ())))


def _mark_shared(state: PlainState) -> None:
    """Mark as shared what a stack has run one image on more than once: as replicas, or in several services."""
    writers = defaultdict[tuple[int, str, str], list[Plain]](list)
    for _, service in sorted(state.get("services", {}).items()):
        has_had_several = service.pop("had_several_writers", False) or service.get("scale", 1) > 1
        is_shared = has_had_several and not is_global(service) and not has_data_per_host(service, state)
        for launch in unit_of(service).values() if service.get("removed") is None else ():
            for name in (name for name, writes in sources_of(launch).items() if writes):
                writers[service["stack_id"], launch["imageUuid"], name] += [service] * (2 if is_shared else 1)
    for (_, _, name), services in writers.items():
        for service in services if len(services) > 1 else ():
            service["shared_volumes"] = sorted({name, *service.get("shared_volumes", ())})
