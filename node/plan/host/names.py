"""Renders an environment's DNS records for one host's DNS server, and the resolv.conf of its containers.

A name resolves to its running containers on live hosts, and only to the healthy ones if there are any. If none runs,
the answer is empty. Containers may share a name. A service's name also covers the containers that its label selector
matches. A service with a stable address (VIP) resolves to that address, which forwards to the same containers. An
external service resolves to its configured addresses or host name. Invalid DNS names are left out. Pure. Answers and
search lists follow Rancher 1.0.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import chain, compress, islice
from operator import is_not
from typing import Any

import msgspec

from dns.frozenmap import FrozenMap, Mutation
from dns.zone import (
    DEFAULT_DOMAIN,
    MAX_ADDRESSES,
    NAMESERVER_ADDRESS,
    Alias,
    Aname,
    Record,
    is_address,
    is_name,
    tasks_name,
)
from node.model import Container, Host, Service, State
from node.plan.host.adopted import AdoptionIndex
from node.plan.host.aliases import WORK_PER_STEP, Groups, ServiceNames
from node.plan.host.domain_names import BALANCER_RECORD, domain_keys
from node.plan.host.net_aliases import NetAliases, bare_alias
from node.state.rules.engine import uses_cluster_dns
from node.state.service_states import STATE_TRAITS
from node.state.tables.health import container_health
from node.state.traffic.external import dns_name
from protocol.ids import NodeId

DOMAIN = DEFAULT_DOMAIN
METADATA_NAME = f"rancher-metadata.{DOMAIN}"
MAX_SEARCH_CHARS = 255 - len("search \n")
"""Maximum length of the search list in resolv.conf, since musl ignores a line of more than 255 characters."""
MAX_LABEL = 63
"""Maximum length of a DNS label. A container with a longer name gets no record."""

Forward = tuple[str, tuple[str, ...]]
"""A service's stable address, and the container addresses that it forwards to."""


class NameTable(msgspec.Struct, frozen=True):
    """Names of one environment, lower-case and without the last dot, as one host's DNS server needs them."""

    names: FrozenMap[Record]
    """Name → addresses, sorted; empty if no container runs.  Alias → the names that it points to."""

    scopes: Mapping[str, tuple[str, ...]]
    """Address of a container on this host → the search suffixes for its queries."""

    resolvers: Mapping[str, tuple[str, ...]]
    """Address of a container on this host → the resolvers of its launch config, for names that are not ours."""

    forwards: FrozenMap[Forward] = msgspec.field(default_factory=FrozenMap)
    """`service.stack` → its stable address and the container addresses behind it."""


def render_names(state: State, environment_id: int, dead: frozenset[NodeId], local_host_id: int) -> NameTable:
    """Return an environment's DNS records, as the DNS server of the host `local_host_id` serves them.

    Containers on the nodes in `dead` are left out of the answers.
    """
    renderer = NameRenderer(environment_id, local_host_id)
    for _ in renderer.follow(state, dead):
        pass
    return renderer.table


class NameRenderer:
    """Renders the DNS records of one environment incrementally: an update costs in proportion to what changed."""

    def __init__(self, environment_id: int, local_host_id: int) -> None:
        self.table = NameTable(FrozenMap[Record](), {}, {})
        self.left_out: list[str] = []
        """Names that were skipped as invalid in DNS. Each is appended once, and the caller may clear the list."""

        self.services = ServiceNames()
        self.environment_id = environment_id
        self.local_host_id = local_host_id
        self._state: State | None = None
        self._lost_hosts: frozenset[int] = frozenset()
        self._by_label: Groups[str] = Groups()
        self._by_service: Groups[int] = Groups()
        self._by_sidekick: Groups[tuple[int, str]] = Groups()
        self._by_host: Groups[int] = Groups()
        """Containers by their own name, by service, by service and sidekick, and by host."""

        self._adopted = AdoptionIndex()
        self._aliases = NetAliases()
        self._domain_keys: set[str] = set()
        self._dirty: dict[str, None] = {}
        """Names of containers and services that must be rendered, without the domain."""

    def follow(self, state: State, dead: frozenset[NodeId]) -> Iterator[None]:
        """Update to `state`, yielding between batches of work; afterwards `table` holds the result.

        If the generator is not exhausted, this renderer must not be used again.
        """
        yield from self._note_services(state)
        yield from self._note_containers(state)
        yield from self._note_lost(state, dead)
        names, forwards = self.table.names.mutate(), self.table.forwards.mutate()
        yield from self._render_domains(names, state)
        self._state = state
        yield from self._render(names, forwards, state)
        yield from self.services.render(names, self.left_out, self._aliases.note_other)
        yield from self._render_aliases(names, state)
        self.table = NameTable(names.finish(), self._scopes(state), self._resolvers(state), forwards.finish())

    def _note_services(self, state: State) -> Iterator[None]:
        before: Mapping[int, Service] = self._state.services if self._state else {}
        renamed = self._renamed_stacks(state)
        moved = [(row.id, row, row) for row in state.services.values() if row.stack_id in renamed] if renamed else ()
        work = 0
        for service_id, old, row in chain(_differences(before, state.services), moved):
            name = self._name_of(row, state) if row is not None and self._is_in_environment(row) else None
            was = self.services.by_id.get(service_id)
            is_alias = row is not None and row.kind == "dnsService"
            # An alias leads somewhere only while it is active.
            links = row.links if row and not (is_alias and not STATE_TRAITS[row.state].runs) else ()
            has_other_vip = old is not None and row is not None and old.vip != row.vip
            if self.services.note(service_id, name, links, is_alias=is_alias) or has_other_vip:
                names = [each for each in (was, name) if each is not None]
                self._dirty |= dict.fromkeys(names)
                for sidekick in known.sidekicks if (known := row or old) else ():
                    self._dirty |= dict.fromkeys(f"{sidekick.name.lower()}.{each}" for each in names)
                yield from self._move_aliases(old, name)
            if any(each and (each.external or each.selector_container) for each in (old, row)):
                yield from self._note_targets(service_id, row if name else None)
            work += 1 + (len(row.links) if row else 0)
            if work >= WORK_PER_STEP:
                work = 0
                yield

    def _note_targets(self, service_id: int, row: Service | None) -> Iterator[None]:
        """Note a service that stands for more than its own containers."""
        yield from self._adopted.note_service(service_id, row, self._state.containers.values() if self._state else ())
        if row is not None:
            self._dirty[self.services.by_id[service_id]] = None

    def _move_aliases(self, service: Service | None, name: str | None) -> Iterator[None]:
        """Note the aliases of the containers that a service had so far under its new name."""
        if service is None or self._state is None:
            return
        sidekicks = (self._by_sidekick.get((service.id, each.name.lower()), ()) for each in service.sidekicks)
        for row_id in chain(self._by_service.get(service.id, ()), *sidekicks):
            if aliases := self._state.containers[row_id].launch.net_alias:
                self._aliases.note(row_id, aliases, name)
                yield

    def _renamed_stacks(self, state: State) -> set[int]:
        """Return the stacks that are new, renamed or gone."""
        if self._state is None:
            return set()
        changed = _differences(self._state.stacks, state.stacks)
        return {stack_id for stack_id, old, new in changed if not (old and new and old.name == new.name)}

    def _name_of(self, service: Service, state: State) -> str | None:
        """Return `service.stack`, None if that is not a valid name."""
        stack = state.stacks.get(service.stack_id)
        labels = (service.name.lower(), stack.name.lower() if stack else "")
        if all(map(_is_label, labels)):
            return ".".join(labels)
        self.left_out.append(".".join(labels))
        return None

    def _note_containers(self, state: State) -> Iterator[None]:
        before: Mapping[int, Container] = self._state.containers if self._state else {}
        for count, (_, old, new) in enumerate(_differences(before, state.containers), 1):
            if (old and _dns_inputs(old)) != (new and _dns_inputs(new)):
                self._note_container(old, new)
            if count % WORK_PER_STEP == 0 or ((row := new or old) and self._takes_long(row)):
                yield

    def _takes_long(self, row: Container) -> bool:
        return bool(row.launch.net_alias or (row.launch.labels and self._adopted.selecting))

    def _note_container(self, old: Container | None, new: Container | None) -> None:
        if old is not None and self._is_in_environment(old):
            for groups, key in self._groups_of(old):
                groups.discard(key, old.id)
            self._touch(old)
            self._adopted.forget_container(old.id)
            self._aliases.note(old.id, (), None)
        if new is not None and self._is_in_environment(new):
            for groups, key in self._groups_of(new):
                groups.add(key, new.id)
            self._adopted.note_container(new)
            self._touch(new)
            self._aliases.note(new.id, new.launch.net_alias, self.services.by_id.get(new.service_id or 0))
            if new.name and not _is_label(new.name.lower()):
                self.left_out.append(new.name)

    def _is_in_environment(self, row: Container | Service) -> bool:
        return row.environment_id == self.environment_id and row.removed is None

    def _groups_of(self, row: Container) -> Iterator[tuple[Groups[Any], Any]]:
        if row.name:
            yield self._by_label, row.name.lower()
        if row.host_id is not None:
            yield self._by_host, row.host_id
        if row.service_id is not None and row.sidekick:
            yield self._by_sidekick, (row.service_id, row.sidekick.lower())
        elif row.service_id is not None:
            yield self._by_service, row.service_id

    def _touch(self, row: Container) -> None:
        """Mark the names that may lead to a container."""
        self._aliases.touch(row.id)
        service = self.services.by_id.get(row.service_id) if row.service_id is not None else None
        if service and row.sidekick:
            service = f"{row.sidekick.lower()}.{service}"
        self._dirty |= dict.fromkeys(name for name in (row.name.lower(), service) if name)
        for each in self._adopted.adopters_of(row.id):
            self._dirty[self.services.by_id[each]] = None

    def _note_lost(self, state: State, dead: frozenset[NodeId]) -> Iterator[None]:
        lost = frozenset(host.id for host in state.hosts.values() if host.node in dead or host.removed is not None)
        changed, self._lost_hosts = self._lost_hosts ^ lost, lost
        before: Mapping[int, Host] = self._state.hosts if self._state else {}
        moved = {
            row_id
            for row_id, old, new in _differences(before, state.hosts)
            if old and new and _address_changed(old, new)
        }
        for host_id in changed | moved:
            for row_id in self._by_host.get(host_id, ()):
                self._touch(state.containers[row_id])
            yield

    def _render(self, names: Mutation[Record], forwards: Mutation[Forward], state: State) -> Iterator[None]:
        work = 0
        for name in self._dirty:
            self._aliases.note_other(name)
            self.services.note_overwritten(name)
            rows = self._rows_behind(name, state)
            if rows is None:
                names.drop(f"{name}.{DOMAIN}")
            else:
                addresses = self._addresses_of([state.containers[each] for each in rows], state)
                names.set(f"{name}.{DOMAIN}", addresses or self._external_record(name, state))
                work += len(rows)
            self._render_vip(name, names, forwards, state)
            work += 1
            if work >= WORK_PER_STEP:
                work = 0
                yield
        self._dirty = {}
        names.set(METADATA_NAME, (NAMESERVER_ADDRESS,))

    def _render_domains(self, names: Mutation[Record], state: State) -> Iterator[None]:
        tables = ("services", "stacks", "hosts", "domain_certificates", "settings")
        if self._state is not None and all(getattr(state, each) is getattr(self._state, each) for each in tables):
            return
        old, self._domain_keys = self._domain_keys, domain_keys(state, self.environment_id)
        for key in sorted(old - self._domain_keys):
            names.drop(key)
        for key in sorted(self._domain_keys - old):
            names.set(key, BALANCER_RECORD)
        if self._domain_keys:
            yield

    def _external_record(self, name: str, state: State) -> Record:
        """Return what an active external service of this name stands for; health checks count only in balancers."""
        for row in map(state.services.__getitem__, sorted(self.services.with_name.get(name, ()))):
            if row.external is not None and STATE_TRAITS[row.state].runs:
                hostname = dns_name(row.external)
                return Alias(hostname) if hostname else tuple(sorted(row.external.addresses))
        return ()

    def _render_vip(self, name: str, names: Mutation[Record], forwards: Mutation[Forward], state: State) -> None:
        """If a name that was just rendered has a stable address, put that in front of its containers."""
        full = f"{name}.{DOMAIN}"
        if (vip := self._vip_of(name, state)) and isinstance(addresses := names.get(full), tuple):
            names.set(full, (vip,))
            names.set(tasks_name(full), addresses)
            forwards.set(name, (vip, addresses))
        elif forwards.get(name):
            names.drop(tasks_name(full))
            forwards.drop(name)

    def _vip_of(self, name: str, state: State) -> str:
        return max((state.services[each].vip for each in self.services.with_name.get(name, ())), default="")

    def _alias_record(self, rows: list[Container], state: State) -> Record:
        """An alias of one service's containers stands for that service, if it has a stable address."""
        owner, *others = {None if row.sidekick else self.services.by_id.get(row.service_id or 0) for row in rows}
        if owner and not others and self._vip_of(owner, state):
            return Aname((f"{owner}.{DOMAIN}",))
        return self._addresses_of(rows, state)

    def _render_aliases(self, names: Mutation[Record], state: State) -> Iterator[None]:
        due, self._aliases.due = self._aliases.due, {}
        for name in due:
            yield
            if self._is_service(name, state) or self.services.has_link(name):
                continue
            rows = [state.containers[each] for each in self._aliases.containers.get(name, ())]
            # In its own stack, the alias `db.shop` would be found before the service db of the stack shop.
            if rows and not self._is_service(bare_alias(name), state):
                names.set(f"{name}.{DOMAIN}", self._alias_record(rows, state))
            else:
                names.drop(f"{name}.{DOMAIN}")

    def _is_service(self, name: str, state: State) -> bool:
        """Whether a service or a sidekick has this name."""
        return "." in name and self._rows_behind(name, state) is not None

    def _rows_behind(self, name: str, state: State) -> Collection[int] | None:
        """Return the containers behind the name of a service, a sidekick or a container, None if there is no such
        name."""
        if "." not in name:
            return self._by_label.get(name) if _is_label(name) else None
        if name.count(".") == 2:
            sidekick, service = name.split(".", 1)
            return self._rows_of_sidekick(sidekick, service, state)
        services = self.services.with_name.get(name)
        if services is None:
            return None
        groups = (self._by_service, self._adopted.by_service)
        return [row_id for each in services for group in groups for row_id in group.get(each, ())]

    def _rows_of_sidekick(self, sidekick: str, service: str, state: State) -> Collection[int] | None:
        having = [
            service_id
            for service_id in self.services.with_name.get(service, ())
            if any(each.name.lower() == sidekick for each in state.services[service_id].sidekicks)
        ]
        return [row_id for each in having for row_id in self._by_sidekick.get((each, sidekick), ())] if having else None

    def _addresses_of(self, rows: Iterable[Container], state: State) -> tuple[str, ...]:
        found = {address_of(row, state) for row in serving_containers(rows, self._lost_hosts)}
        return tuple(sorted(each for each in found if each is not None and is_address(each))[:MAX_ADDRESSES])

    def _local_clients(self, state: State) -> dict[str, Container]:
        """Return the containers of this host by address: the one that runs, if an upgrade left two with the same."""
        rows = [state.containers[each] for each in self._by_host.get(self.local_host_id, ())]
        rows.sort(key=lambda row: row.seen.status == "running")
        return {row.address: row for row in rows if row.address is not None and is_address(row.address)}

    def _scopes(self, state: State) -> dict[str, tuple[str, ...]]:
        return {
            address: _search_list(self.services.by_id.get(row.service_id) if row.service_id is not None else None)
            for address, row in self._local_clients(state).items()
        }

    def _resolvers(self, state: State) -> dict[str, tuple[str, ...]]:
        return {address: row.launch.dns for address, row in self._local_clients(state).items() if row.launch.dns}


def _differences[Row](
    before: Mapping[int, Row], after: Mapping[int, Row]
) -> Iterator[tuple[int, Row | None, Row | None]]:
    """Yield each changed row as (id, old, new)."""
    if before is after:
        return
    count = len(before)
    if list(before) == list(islice(after, count)):
        # A table is a copy of the one before, with new rows at its end: comparing them in order takes a sixth of the
        # time.
        changed = compress(after, map(is_not, after.values(), before.values(), strict=False))
        for row_id in chain(changed, islice(after, count, None)):
            yield row_id, before.get(row_id), after[row_id]
        return
    for row_id, row in after.items():
        old = before.get(row_id)
        if old is not row:
            yield row_id, old, row
    for row_id, row in before.items():
        if row_id not in after:
            yield row_id, row, None


def _dns_inputs(row: Container) -> tuple[object, ...]:
    """Return everything of a container that its names depend on."""
    answers = _is_serving(row, frozenset()), is_preferred(row)
    place = row.environment_id, row.service_id, row.host_id, row.address
    return place, row.removed is None, row.name, row.launch.labels, answers


def address_of(row: Container, state: State) -> str | None:
    """Return the IP address at which others reach a container, or None if it has none.

    This is normally its overlay address. In the network modes `host` and `bridge` it is the host's address. A container
    that shares another container's network has that container's address.
    """
    if row.network_of is not None:
        owner = state.containers.get(row.network_of)
        return None if owner is None else address_of(owner, state)
    if row.address is not None or row.host_id is None or row.launch.network_mode not in ("host", "bridge"):
        return row.address
    return state.hosts[row.host_id].address


def _address_changed(old: Host, new: Host) -> bool:
    return old.address != new.address


def bridge_clients(
    state: State, host_id: int, addresses: Mapping[str, str]
) -> tuple[dict[str, tuple[str, ...]], dict[str, tuple[str, ...]]]:
    """Return the DNS settings of a host's containers that are on Docker's default bridge and use the cluster's DNS.

    `addresses` maps container uuids to their IPs on that bridge, which only Docker knows. The result is two maps keyed
    by IP: the search suffixes, and the custom resolvers of the containers that have any.
    """
    if not addresses:
        return {}, {}
    clients = {
        addresses[row.uuid]: row
        for row in state.containers.values()
        if row.host_id == host_id and row.uuid in addresses and row.launch.network_mode == "bridge"
        if uses_cluster_dns(row.launch) and is_address(addresses[row.uuid])
    }
    scopes = {address: _search_list(_service_name_of(row, state)) for address, row in clients.items()}
    return scopes, {address: row.launch.dns for address, row in clients.items() if row.launch.dns}


def _service_name_of(row: Container, state: State) -> str | None:
    """Return `service.stack` of a container, None for a stand-alone one."""
    service = state.services.get(row.service_id) if row.service_id is not None else None
    stack = state.stacks.get(service.stack_id) if service is not None else None
    return f"{service.name}.{stack.name}".lower() if service is not None and stack is not None else None


def _is_label(text: str) -> bool:
    """Whether a lower-case text can be one label of a name."""
    return len(text) <= MAX_LABEL and "." not in text and is_name(text)


def _is_serving(row: Container, lost: frozenset[int]) -> bool:
    # During the pause of a backup, clients wait a moment. Without the name they would fail.
    if row.seen.paused and not row.seen.quiesced_for:
        return False
    return row.desired == "running" and row.seen.status == "running" and row.host_id not in lost


def serving_containers(rows: Iterable[Container], lost: frozenset[int]) -> list[Container]:
    """Return the containers among `rows` that their shared name resolves to; `lost` holds ids of dead hosts.

    These are the preferred containers (`is_preferred`) on live hosts or, if there are none, all that run there. A
    paused container is left out, unless Corral has paused it, as for a backup.
    """
    running = [row for row in rows if _is_serving(row, lost)]
    # Fall back to all running ones: a wrong health check or a full restart must not leave the name empty.
    return list(filter(is_preferred, running)) or running


def is_preferred(row: Container) -> bool:
    """Whether DNS prefers this container: it runs, is healthy or unchecked, and is not about to stop or restart."""
    if not _is_serving(row, frozenset()) or row.seen.starts <= row.restarts_wanted:
        return False
    return container_health(row) in (None, "healthy")


def _search_list(base: str | None) -> tuple[str, ...]:
    """The search list of a container; `base` is its `service.stack`, None for a stand-alone container."""
    if base is None:
        return (DOMAIN,)
    stack = base.partition(".")[2]
    return f"{stack}.{DOMAIN}", f"{base}.{DOMAIN}", DOMAIN


def resolv_conf_of(container: Container, state: State, host_search: Iterable[str] = ()) -> str:
    """Return the text of a container's /etc/resolv.conf, which points to the cluster's DNS server.

    The search list has the container's `dns_search` domains, then the cluster's. If `dns_search` is empty, the host's
    search domains (`host_search`) are appended, as in Docker.
    """
    own = container.launch.dns_search
    search = _join_search((*own, *_search_list(_service_name_of(container, state)), *(() if own else host_search)))
    options = "".join(f"options {each}\n" for each in container.launch.dns_opt)
    return f"search {search}\nnameserver {NAMESERVER_ADDRESS}\n{options}"


def _join_search(domains: Iterable[str]) -> str:
    """Return each domain once; drop the last ones if the line gets too long for musl, which would then ignore it."""
    line = ""
    for domain in dict.fromkeys(domains):
        if len(line) + 1 + len(domain) > MAX_SEARCH_CHARS:
            break
        line += f" {domain}" if line else domain
    return line
