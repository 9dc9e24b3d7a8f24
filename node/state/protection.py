"""Prevents privilege escalation by users with the role `restricted`, by making dangerous resources read-only for them.

This covers privileged containers and all that can *influence* them, such as a volume, secret or image that they use. It
also covers load balancers, which hold private keys, with their images, volumes, secrets and certificates, but not their
targets and stacks. `InfluenceGraph` records what influences what, and `Protection` is the resulting read-only set.
`Protection.check` validates the rows that any command has written, and refuses unknown row types. Pure. See
docs/concepts/security.md, "Restricted members", for the remaining risks.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import compress
from operator import attrgetter, is_not
from typing import Any, Literal

import msgspec

from node import model as m
from node.model import Container, LaunchConfig, RefusedError, Service, State
from node.model.images import registry_of, split_image
from node.model.secrets import CLUSTER_WIDE
from node.state.resources.published import wanted_ports
from node.state.rules.backups import BACKUP_LABEL, backup_labels, base_volume_name
from node.state.rules.privileges import PULL_LABEL, host_privileges
from node.state.traffic import endpoints
from node.state.traffic.balancers import certificate_ids
from node.state.traffic.certificates import names_served_with
from node.state.traffic.domains import HTTP_PORT, HTTPS_PORT, backend_service_ids, is_built_in_balancer
from node.state.traffic.selectors import label_keys, matches, selector_keys
from node.state.traffic.traefik import read_labels
from node.state.units import launches_of

Kind = Literal[
    "stack", "service", "container", "volume", "secret", "registry", "image", "label", "selector", "balancer",
    "certificate", "port", "endpoint",
]  # fmt: skip
Asset = tuple[Kind, int, str]
"""A node of the graph: (kind, row id, "") for a row, or (kind, environment id, name) for a named resource."""

ASK = "ask an owner or a member of the environment"
_ALTERNATIVES: Mapping[Kind, str] = {
    "stack": "use another stack, or ",
    "volume": "use another volume, or ",
    "secret": "use another secret, or ",
    "label": "use another label, or ",
    "image": "use it without a pull, digest or platform (a forced upgrade takes its newest build), or ",
}
_HARMLESS = (m.Account, m.DomainCertificate, m.EnvironmentKey, m.History, m.Volume)
"""Rows that no container gets anything from.  An account has its preferences."""
_CHECKED_TYPES = (
    m.Stack,
    m.Standby,
    Service,
    Container,
    m.Secret,
    m.Registry,
    m.RegistryCredential,
    m.PullTask,
    m.ApiKey,
    m.Certificate,
)
_EDGE_FIELDS: Mapping[type, Any] = {
    Service: attrgetter(
        *("removed", "launch", "sidekicks", "upgrade", "links", "host_volume"),
        *("selector_link", "selector_container", "balancer", "domains", "vip", "succession"),
        *("label_domains", "refused_names"),
    ),
    Container: attrgetter("removed", "launch", "host_volume"),
    m.Stack: attrgetter("removed", "name"),
    m.LoginProvider: attrgetter("removed", "settings"),
    m.CatalogSource: attrgetter("removed", "url"),
    m.GitSource: attrgetter("removed", "url", "has_host_privileges"),
    m.DnsProvider: attrgetter("removed", "url", "is_by_admin"),
}
"""The fields that can change the edges of a row."""
GRAPH_TYPES: tuple[type[m.Row], ...] = tuple(_EDGE_FIELDS)
"""The types of the rows from which an `InfluenceGraph` is built."""
_HOST: Asset = ("service", 0, "")
"""The root of the graph that has an edge to each privileged service and container, and to `_SOURCES`."""
_SOURCES: Asset = ("endpoint", CLUSTER_WIDE, "")
"""Stands for the login providers and catalog sources, and has an edge to each of their endpoints."""
_SERVERS: Asset = ("endpoint", CLUSTER_WIDE, "trusted servers")
"""Stands for git sources and DNS providers, and has an edge to each of their `server_endpoints`."""
_ADMISSION: Asset = ("service", 0, "admission")
"""The root of the graph that has an edge to `_SERVERS`. Replicas do not follow it: see node.state.admission."""
_KEYS: Asset = ("balancer", 0, "")
"""The root of the graph that has an edge to each load balancer."""


def launches_in(row: Service | Container) -> Iterator[LaunchConfig]:
    """Yield a row's launch configs, including those that a rollback can restore."""
    if isinstance(row, Container):
        yield row.launch
        return
    yield from launches_of(row.launch, row.sidekicks)
    if (upgrade := row.upgrade) is not None:
        yield from launches_of(upgrade.previous, upgrade.previous_sidekicks)
        for version in row.launch_history:
            if upgrade.superseded is not None and version.number == upgrade.superseded.launch_number:
                yield from launches_of(version.launch, version.sidekicks)


def privileges_of(row: Service | Container) -> Iterator[tuple[str, str]]:
    """Yield the fields that give a row privileges on its host or the keys of all domains, with their values."""
    if isinstance(row, Service) and is_built_in_balancer(row):
        yield "builtIn", "with the keys of all domains"
    yield from host_privileges_of(row)


def host_privileges_of(row: Service | Container) -> Iterator[tuple[str, str]]:
    """Yield the fields that give a row privileges on its host, with their values."""
    for launch in launches_in(row):
        yield from host_privileges(launch)
        if row.host_volume and row.host_volume in launch.named_volumes:
            yield "dataVolumes", row.host_volume


def trusted_volumes_of(row: Service | Container) -> set[str]:
    """Return the named volumes of a row that a user with host privileges is known to have chosen."""
    names = {name for each in launches_in(row) for name in each.named_volumes}
    if row.trusted_volumes is None or any(any(host_privileges(each)) for each in launches_in(row)):
        return names
    return names.intersection(row.trusted_volumes)


def newly_confined(written: Iterable[tuple[Any, Any]]) -> list[Service | Container]:
    """Return copies with `is_confined` set of the services and containers that got a new launch config.

    `written` has the (old, new) rows of a restricted or confined requester. The flag makes hosts refuse volumes that
    could expose the host, since only a host knows whether a volume name refers to one of its folders. Volumes that
    the requester has added are left out of `trusted_volumes`.
    """

    def trusted(old: Service | Container | None) -> tuple[str, ...]:
        return tuple(sorted(trusted_volumes_of(old) if old else ()))

    return [
        msgspec.structs.replace(new, is_confined=True, trusted_volumes=trusted(old))
        for old, new in written
        if isinstance(new, Service | Container)
        if old is None or any(each not in launches_in(old) for each in launches_in(new))
    ]


def _owner(row: Service | Container) -> Asset:
    service_id = row.id if isinstance(row, Service) else row.service_id
    return ("container", row.id, "") if service_id is None else ("service", service_id, "")


def _image(environment_id: int, image: str) -> Asset:
    repository, tag, _ = split_image(image)
    return "image", environment_id, f"{repository}:{tag}"


def _shared(row: Service | Container) -> Iterator[Asset]:
    """Yield what a row influences, and is influenced by."""
    if row.stack_id is not None:
        yield "stack", row.stack_id, ""
    for launch in launches_in(row):
        yield from (("volume", row.environment_id, base_volume_name(name)) for name in launch.named_volumes)


def _labels(row: Service | Container) -> Iterator[Asset]:
    """Yield the labels by which selectors may find a row, and give it their traffic."""
    for launch in launches_in(row):
        yield from (("label", row.environment_id, key) for key in sorted(label_keys(launch.labels)))


def _ports(row: Service | Container) -> set[Asset]:
    specs = (each for launch in launches_in(row) for each in wanted_ports(launch))
    return {("port", row.environment_id, str(each.public)) for each in specs if each.protocol == "tcp"}


def _served(row: Service | Container | m.Stack) -> list[Asset]:
    """Return the endpoints that lead to a row, for clients in its environment and for those anywhere."""
    if isinstance(row, m.Stack):
        names = {endpoints.stack_endpoint(row.name)}
    elif isinstance(row, Container) and row.service_id is not None:
        return []
    else:
        names = endpoints.served_endpoints(row, launches_in(row))
    return [("endpoint", scope, name) for name in sorted(names) for scope in (row.environment_id, CLUSTER_WIDE)]


def _selectors(row: Service) -> list[str]:
    rules = row.balancer.port_rules if row.balancer else ()
    return [row.selector_link, row.selector_container, *(rule.selector for rule in rules)]


def _read(row: Service | Container) -> Iterator[Asset]:
    """Yield what a row is influenced by, and only reads."""
    if isinstance(row, Service):
        yield from (("label", row.environment_id, key) for each in _selectors(row) for key in selector_keys(each))
        rules = row.balancer.port_rules if row.balancer else ()
        yield from (("service", link.service_id, "") for link in row.links)
        yield from (("service", rule.service_id, "") for rule in rules if rule.service_id is not None)
    for launch in launches_in(row):
        yield "registry", row.environment_id, registry_of(launch.image)
        yield _image(row.environment_id, launch.image)
        yield from (("secret", row.environment_id, name) for name in launch.secret_names)


def _edges(row: Service | Container) -> set[tuple[Asset, Asset]]:
    """Return pairs of which the second can influence the first."""
    owner, shared, is_privileged = _owner(row), list(_shared(row)), any(privileges_of(row))
    is_copy = isinstance(row, Container) and row.service_id is not None  # Its service has the same labels.
    edges = set() if is_copy else {(each, owner) for each in (*_labels(row), *_served(row))}
    if not shared and not is_privileged and not edges:
        return edges  # A stand-alone container that nothing leads to.
    edges |= {(owner, each) for each in (*shared, *_read(row))} | {(each, owner) for each in shared}
    return edges | {(_HOST if any(host_privileges_of(row)) else _KEYS, owner)} if is_privileged else edges


def _balancer_edges(row: Service | Container) -> set[tuple[Asset, Asset]]:
    """Return the edges to what could get at the keys of a load balancer, or replace them."""
    if not row.launch.is_balancer:
        return set()
    balancer: Asset = ("balancer", _owner(row)[1], "")
    used = [each for each in (*_shared(row), *_read(row)) if each[0] in ("volume", "secret", "registry", "image")]
    if isinstance(row, Service):
        used += (("certificate", each, "") for each in certificate_ids(row.balancer))
        used += (("selector", row.environment_id, each) for each in _selectors(row) if each)
        used += _ports(row) if is_built_in_balancer(row) else ()
    return {(_KEYS, balancer), *((balancer, each) for each in used)}


def _all_edges(row: Any) -> set[tuple[Asset, Asset]]:
    """Return the edges of a row of one of GRAPH_TYPES."""
    if isinstance(row, m.Stack):
        return {(each, ("stack", row.id, "")) for each in _served(row)}
    if isinstance(row, m.LoginProvider | m.CatalogSource):
        return {
            (_HOST, _SOURCES),
            *((_SOURCES, ("endpoint", CLUSTER_WIDE, each)) for each in endpoints.source_endpoints(row)),
        }
    if isinstance(row, m.GitSource | m.DnsProvider):
        served = endpoints.server_endpoints(row)
        return {(_ADMISSION, _SERVERS), *((_SERVERS, ("endpoint", CLUSTER_WIDE, each)) for each in served)}
    edges = _edges(row) | _balancer_edges(row)
    if isinstance(row, Service) and (domains := endpoints.requested_domains(row)):
        # Requests for a domain pass whatever publishes the HTTPS port, usually the built-in balancer.
        path: list[Asset] = [("endpoint", row.environment_id, f":{HTTPS_PORT}")]
        path += (("service", each, "") for each in backend_service_ids(row))
        edges |= {(domain, each) for domain in _served(row) if domain[2] in domains for each in path}
    return edges


def _touched(state: State, row: object) -> Iterator[Asset]:
    """Yield what the writer of a row can influence."""
    match row:
        case Service() | Container():
            if row.launch.is_balancer:
                yield "balancer", _owner(row)[1], ""
            yield from (_owner(row), *_shared(row), *_labels(row), *_served(row))
            # A command is checked before its routers are granted.
            asked = read_labels(row.launch).domains if isinstance(row, Service) else ()
            yield from (
                ("endpoint", scope, each.name) for each in asked for scope in (row.environment_id, CLUSTER_WIDE)
            )
            yield from (_image(row.environment_id, each.image) for each in launches_in(row) if moves_tag(each))
        case m.Stack() | m.GitSource() | m.Standby():  # The last two have the id of their stack.
            yield "stack", row.id, ""
            yield from _served(row if isinstance(row, m.Stack) else state.stacks[row.id])
        case m.Certificate():
            yield "certificate", row.id, ""
        case m.Secret():
            yield "secret", row.environment_id, row.name
        case m.Registry():
            yield "registry", row.environment_id, row.address
        case m.RegistryCredential():
            yield from _touched(state, state.registries.get(row.registry_id))
        case m.PullTask():
            yield _image(row.environment_id, row.image)
        case m.VolumeTask():
            yield from _touched(state, state.containers.get(row.container_id))
            yield from (("volume", row.environment_id, base_volume_name(each.name)) for each in row.volumes)
            yield from (("service", each.service_id, "") for each in row.volumes)


def moves_tag(launch: LaunchConfig) -> bool:
    """Whether its pull can give the tag of its image another build, for all containers of the host."""
    return "@" in launch.image or launch.platform is not None or PULL_LABEL in launch.labels


class Objection(msgspec.Struct, frozen=True):
    """One reason why a restricted member may not make a change."""

    summary: str
    """What a service gets by the change, for the plan of a stack; it completes "the service has …"."""
    refusal: str
    field: str | None = None
    is_backup: bool = False
    """Whether it concerns only backup settings, which give a service no access to anything."""


class Protection(msgspec.Struct, frozen=True):
    """The assets that are read-only for restricted members, or for confined requesters, in one state."""

    reasons: Mapping[Asset, Asset]
    """Protected asset → the first privileged service, container or load balancer that it can influence."""

    def why_read_only(self, state: State, row: object) -> str | None:
        """Return why `row` is read-only for restricted members, or None. `state` supplies the names in the message."""
        if isinstance(row, m.ApiKey) and row.role not in ("restricted", "readonly"):
            return f"this key has more rights than your role restricted: {ASK}"
        return self.why_protected(state, row, "your role restricted", ASK)

    def has_volume(self, environment_id: int, name: str) -> bool:
        """Return whether the named volume can influence anything protected."""
        return ("volume", environment_id, base_volume_name(name)) in self.reasons

    def why_protected(self, state: State, row: object, who: str, advice: str) -> str | None:
        """Return why `who` may only read `row`, ending with `advice`; None if `row` influences nothing protected."""
        found = self._find_influence(state, row)
        return found and f"{found[1]}, so {who} may only read it: {_ALTERNATIVES.get(found[0], '')}{advice}"

    def _find_influence(self, state: State, row: Any) -> tuple[Kind, str] | None:
        """Return the kind of the first protected asset that `row` touches, and a sentence on why it is protected."""
        asset = next((each for each in _touched(state, row) if each in self.reasons), None) if self.reasons else None
        if asset is None:
            return None
        reason = self.reasons[asset]
        if reason == _SOURCES:
            return asset[0], f"{_title(state, asset)} can influence the logins or templates of the cluster"
        if reason == _SERVERS:
            return asset[0], f"{_title(state, asset)} can influence a git or DNS server that the cluster trusts"
        holder = state.containers[reason[1]] if reason[0] == "container" else state.services[reason[1]]
        is_foreign = holder.environment_id != row.environment_id
        subject = "a container of another environment" if is_foreign else _title(state, reason)
        if asset != reason:
            subject = f"{_title(state, asset)} can influence {subject}, which"
        power = "can read private keys" if reason[0] == "balancer" else "has privileges on its host"
        return asset[0], f"{subject} {power}"

    def check(self, state: State, written: Iterable[tuple[Any, Any]]) -> None:
        """Raise RefusedError unless a restricted member may make the changes in `written`, given as (old, new) rows.

        Call this on the `Protection` from before the command. That is sufficient: the protected set can only grow if a
        written row is itself privileged or touches a protected asset, and both cases are refused.
        """
        if found := next(self.objections(state, written), None):
            raise RefusedError("Forbidden", found.refusal, found.field)

    def objections(self, state: State, written: Iterable[tuple[Any, Any]]) -> Iterator[Objection]:
        """Yield all reasons for which `check` refuses the changes in `written`."""
        written = list(written)
        rows = [row for pair in written if not is_harmless(*pair) for row in pair if row is not None]
        for row in rows:
            if not isinstance(row, _CHECKED_TYPES):
                table = m.TABLE_OF[type(row)]
                yield Objection(f"access to {table}", f"your role restricted changes no {table}: {ASK}")
            if (why := self.why_read_only(state, row)) is not None:
                found = self._find_influence(state, row)
                yield Objection(f"access to what is protected: {found[1] if found else why}", why)
        for row in rows:
            if isinstance(row, Service) and row.launch.is_balancer:
                refusal = f"your role restricted makes no load balancers: use a domain, or {ASK}"
                yield Objection("the rights of a load balancer, which can read private keys", refusal)
            for field, value in privileges_of(row) if isinstance(row, Service | Container) else ():
                detail = f"{field} {value[:60]!a} gives privileges on the host that your role restricted lacks"
                yield Objection(f"{field} {value[:200]}", f"{detail}: {ASK}", field)
        yield from self._selector_objections(state, written)
        yield from self._port_objections(state, written)
        yield from _backup_objections(written)
        yield from _certificate_objections(state, written)

    def _port_objections(self, state: State, written: Iterable[tuple[Any, Any]]) -> Iterator[Objection]:
        """Object to waiting for a port of the built-in balancer; who has one already may give it up."""
        for old, new in written:
            if isinstance(new, Service) or (isinstance(new, Container) and new.service_id is None):
                added = _ports(new) - _ports(old) if old else _ports(new)
                # Administrators' sessions arrive at these even while the balancer is missing.
                of_api = (str(HTTP_PORT), str(HTTPS_PORT)) if state.environments[new.environment_id].api_domain else ()
                for _, _, port in sorted(each for each in added if each in self.reasons or each[2] in of_api):
                    detail = f"port {port} gets the requests for all domains, so your role restricted cannot publish it"
                    yield Objection(f"port {port} of all domains", f"{detail}: use a domain, or {ASK}", "ports")

    def _selector_objections(self, state: State, written: Iterable[tuple[Any, Any]]) -> Iterator[Objection]:
        """Object to labels that would make a service one more target of a load balancer."""
        labelled = [(old.launch.labels if old else {}, new) for old, new in written if isinstance(new, Service)]
        changed = [(before, row) for before, row in labelled if before != row.launch.labels]
        for asset in [each for each in self.reasons if each[0] == "selector"] if changed else ():
            _, environment_id, selector = asset
            for before, row in changed:
                is_found = row.environment_id == environment_id and matches(selector, row.launch.labels)
                if is_found and not matches(selector, before):
                    detail = f"{_title(state, self.reasons[asset])} sends traffic to services with {selector[:60]}"
                    yield Objection(f"a selected label: {detail}", f"{detail}: use another label, or {ASK}", "labels")


def _certificate_objections(state: State, written: Iterable[tuple[Any, Any]]) -> Iterator[Objection]:
    """Object to choosing or replacing a domain's certificate: if HAProxy refused it, no domain could change."""

    def chosen(row: object) -> set[tuple[str, str]]:
        domains = row.domains if isinstance(row, Service) else ()
        return {(each.name, each.options.certificate) for each in domains if each.options.certificate}

    for old, new in written:
        if chosen(new) - chosen(old) or (isinstance(old, m.Certificate) and names_served_with(state.services, old)):
            detail = f"your role restricted cannot choose or change the certificate of a domain: {ASK}"
            yield Objection("an uploaded certificate for a domain", detail)


def _backup_objections(written: Iterable[tuple[Any, Any]]) -> Iterator[Objection]:
    """Object to any change of a schedule: it fills the environment's repository, and deletes snapshots there."""
    for old, new in written:
        if isinstance(new, Service) and new.backup != (old.backup if old else None):
            detail = f"your role restricted cannot change backup settings: {ASK}"
            yield Objection(_format_settings([new.backup or {}]), detail, "backup", is_backup=True)
        is_asked_for = isinstance(new, Service) or (isinstance(new, Container) and new.service_id is None)
        if is_asked_for and _schedules_of(new) != (_schedules_of(old) if old else []):
            detail = f"your role restricted cannot change the labels {BACKUP_LABEL}: {ASK}"
            yield Objection(_format_settings(_schedules_of(new)), detail, "labels", is_backup=True)


def _format_settings(settings: Iterable[Mapping[str, str]]) -> str:
    return " ".join(f"{key}={value}" for each in settings for key, value in sorted(each.items())) or "inherit"


def _schedules_of(row: Service | Container) -> list[dict[str, str]]:
    launches = launches_of(row.launch, row.sidekicks) if isinstance(row, Service) else (row.launch,)
    return [found for each in launches if (found := backup_labels(each.labels))]


def is_harmless(old: Any, new: Any) -> bool:
    """Return whether the change of a row from `old` to `new` is bookkeeping, which any requester may cause."""
    return isinstance(old or new, _HARMLESS)


def _title(state: State, asset: Asset) -> str:
    kind, number, name = asset
    if kind == "stack":
        name = state.stacks[number].name
    elif kind == "container":
        name = state.containers[number].title
    elif kind == "certificate":
        name = state.certificates[number].name
    elif kind in ("service", "balancer"):
        name = f"{state.stacks[state.services[number].stack_id].name}/{state.services[number].name}"
    return f"{kind} {name}"


class InfluenceGraph:
    """A mutable index: which assets can influence which.  Its answers do not depend on the order of updates."""

    def __init__(self, rows: Iterable[Any] = ()) -> None:
        self._edges: dict[Asset, dict[Asset, int]] = {}
        """Asset → what can influence it → how many rows say so."""
        self._waiting: dict[tuple[type, int], tuple[Any, Any]] = {}
        """Written rows: as the edges have them, and as they are."""
        self._found: dict[tuple[Asset, ...], Protection] = {}
        """The cached results of `_reachable_from`, by roots."""
        for row in rows:
            self.replace(None, row)
        self._catch_up()

    def replace(self, old: Any, new: Any) -> None:
        """Record that a row changed from `old` (None if created) to `new` (None if deleted).

        The graph is updated only when `protection` is next read, since most writes are undone or overwritten by then,
        or change no edge.
        """
        row = old if new is None else new
        assert row is not None
        key = type(row), row.id
        counted = self._waiting.pop(key)[0] if key in self._waiting else old
        if counted is not new:
            self._waiting[key] = counted, new

    def _catch_up(self) -> None:
        waiting, self._waiting = self._waiting, {}
        for (kind, _), (old, new) in waiting.items():
            if old is None or new is None or _EDGE_FIELDS[kind](old) != _EDGE_FIELDS[kind](new):
                for row, change in ((new, 1), (old, -1)):
                    if row is not None and row.removed is None:
                        for source, target in _all_edges(row):
                            self._count(source, target, change)

    def _count(self, source: Asset, target: Asset, change: int) -> None:
        targets = self._edges.setdefault(source, {})
        known = targets.pop(target, 0)
        if known + change:
            targets[target] = known + change
        elif not targets:
            del self._edges[source]
        is_other = not (known and known + change)
        if is_other and any(source in roots or source in found.reasons for roots, found in self._found.items()):
            self._found = {}

    def protection(self, *more_roots: Asset) -> Protection:
        """Return the assets that can influence anything privileged, or get at the keys of a load balancer."""
        return self.host_protection(_KEYS, *more_roots)

    def server_protection(self) -> Protection:
        """Return the assets that can influence a git server or a DNS server that an administrator trusts."""
        return self._reachable_from(_ADMISSION)

    def host_protection(self, *more_roots: Asset) -> Protection:
        """Return the assets that can influence anything with privileges on a host, or logins and templates."""
        return self._reachable_from(_HOST, *more_roots)

    def protection_for(self, confinement: m.Confinement, *more_roots: Asset) -> Protection:
        """Return the assets that a confined requester may only read.  A key for one stack gets at no private keys."""
        protection = self.host_protection if confinement.stack_id is None else self.protection
        return protection(*more_roots)

    def _reachable_from(self, *roots: Asset) -> Protection:
        """Return the assets to which paths lead from `roots`; computed in time proportional to their number."""
        self._catch_up()
        if roots not in self._found:
            first = sorted(each for root in roots for each in self._influencers(root, roots))
            reasons = {each: each for each in first}
            for reason in list(reasons):
                waiting = [reason]
                while waiting:
                    found = [each for each in self._influencers(waiting.pop(), roots) if each not in reasons]
                    reasons |= dict.fromkeys(found, reason)
                    waiting += found
            self._found[roots] = Protection(reasons)
        return self._found[roots]

    def _influencers(self, asset: Asset, roots: tuple[Asset, ...]) -> Iterable[Asset]:
        kind, environment_id, address = asset
        if kind != "registry":
            return self._edges.get(asset, ())
        # Any member can create a load balancer, so its image must not make rows of other environments read-only.
        serves_hosts = _KEYS not in roots or asset in self.host_protection().reasons
        is_local = not serves_hosts or address.partition(":")[0] in ("localhost", "127.0.0.1")
        scope = environment_id if is_local else CLUSTER_WIDE
        return (("endpoint", scope, each) for each in endpoints.endpoints_at(address))


class ProtectionCache:
    """Computes the `Protection` of successive states by diffing them, for callers that do not see the writes."""

    def __init__(self) -> None:
        self._influences = InfluenceGraph()
        self._tables: dict[type, Mapping[int, Any]] = {}

    def protection_in(self, state: State) -> Protection:
        """Return the assets that are read-only for restricted members in `state`."""
        return self._graph_of(state).protection(_ADMISSION)

    def protection_for(self, confinement: m.Confinement, state: State) -> Protection:
        """Return the assets that are read-only for confined requesters in `state`."""
        return self._graph_of(state).protection_for(confinement, _ADMISSION)

    def _graph_of(self, state: State) -> InfluenceGraph:
        for kind in GRAPH_TYPES:
            self._follow(self._tables.get(kind, {}), state.table(kind))
            self._tables[kind] = state.table(kind)
        return self._influences

    def _follow(self, old: Mapping[int, Any], new: Mapping[int, Any]) -> None:
        if old is not new:
            for key in (
                *compress(new, map(is_not, new.values(), map(old.get, new), strict=True)),
                *(old.keys() - new.keys()),
            ):
                self._influences.replace(old.get(key), new.get(key))
