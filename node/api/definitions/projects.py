"""The API resource `project`, which is an environment: an isolated set of hosts, stacks and names."""

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from typing import Any, Literal

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.balances import BALANCE_OF_PROJECT
from node.api.definitions.client_configs import CLIENT_CONFIG_ACTION
from node.api.definitions.common import (
    DEFAULT_STATES,
    common_fields,
    common_values,
    find_in,
    no_rows,
    rows_of,
    text_or_keep,
)
from node.api.definitions.definition import Action, Creation, Deferred, Definition, Input, Relationship, Values, define
from node.api.definitions.expose_maps import maps_of_environment
from node.api.definitions.field_flags import CREATE, NULLABLE, UPDATE
from node.api.definitions.kubernetes_recovery import KUBERNETES_ACTIONS
from node.api.definitions.links import maps_of
from node.api.definitions.local_images import LIST_IMAGES
from node.api.definitions.logs import PROJECT_LOG_ACTION
from node.api.definitions.members import members_of
from node.api.definitions.networking import all_labels, physical_host_of
from node.api.definitions.orchestration import (
    ORCHESTRATION_FIELDS,
    check_no_contents,
    orchestration_values,
    read_orchestration,
    release_values,
)
from node.api.definitions.storage import all_images, pool_of
from node.api.definitions.streams import PROJECT_LINKS
from node.api.definitions.swarm_recovery import SWARM_ACTIONS
from node.api.definitions.volumes import volumes_of
from node.api.derived.index import Index
from node.api.derived.rows import (
    DerivedRow,
    HostPart,
    IpAddressRow,
    addresses_of,
    mounts_of,
    network_of,
    ports_of,
)
from node.commands import (
    ChangeMember,
    CreateEnvironment,
    RemoveEnvironment,
    SetEnvironmentState,
    SetMembers,
    UpdateEnvironment,
)
from node.http.server.errors import ApiError
from node.model import CLUSTER_WIDE, DEFAULT_ENVIRONMENT_ID, Container, Environment, Host, Table
from node.runtime.checkpoints import filter_rows
from node.state.confinement import allows_host_privileges
from node.state.site_access import CREATORS_SETTING, may_users_create_environments
from node.state.tables.members import ACCOUNT_TYPE, roles_in
from node.state.volumes.aliases import aliases_in

Follow = Callable[[Call, Environment], Iterable[Any]]
"""A function that resolves a link of an environment: it returns the linked records."""


_PRIVILEGES = "allowHostPrivileges"


def owned(table: Table) -> Any:
    """Return a `Follow` function that lists the records of the state's `table` that an environment owns."""

    def follow(call: Call, row: Environment) -> Sequence[Any]:
        return call.index.owned(table, row.id)

    return follow


def _derived(rows: Callable[[Call], Iterable[DerivedRow | None]]) -> Follow:
    return lambda call, row: filter_rows(rows(call), lambda one: one.environment_id == row.id)


def _addresses(call: Call, row: Environment) -> Iterator[IpAddressRow]:
    return addresses_of(call.index.owned("hosts", row.id), call.index.owned("containers", row.id))


def _parts(parts: Callable[[Container], Iterable[DerivedRow]]) -> Follow:
    """Return a `follow` function for parts of an environment's containers."""
    containers = owned("containers")
    return lambda call, row: (part for container in containers(call, row) for part in parts(container))


def _of_hosts(part: Callable[[Host], HostPart]) -> Follow:
    """Return a `follow` function for a part that each host of an environment has."""
    hosts = owned("hosts")
    return lambda call, row: [part(host) for host in hosts(call, row)]


def _consumed(call: Call, row: Environment) -> Iterator[Any]:
    return (one for service in owned("services")(call, row) for one in maps_of(call.state, service))


def _exposed(call: Call, row: Environment) -> Iterator[Any]:
    return maps_of_environment(call, row.id)


def may_see_project(call: Call, row: Environment) -> bool:
    """Whether the caller may see a project; inactive ones are visible only to their owners."""
    if call.caller.kind == "admin" or row.id == call.caller.environment_id:
        return True
    if call.caller.account_id is None:
        return False
    roles = roles_in(call.state, call.caller.account_id, row.id)
    return "owner" in roles or (bool(roles) and row.state == "active")


def _rows(call: Call) -> list[Environment]:
    """Return the caller's projects; administrators with an account get all with `all=true`, or if access control is
    off: then memberships mean nothing."""
    rows: list[Environment] = list(rows_of("environments")(call))
    mine = call.caller.account_id
    is_open = call.caller.kind == "admin" and call.state.cluster.open_access
    if mine is None or is_open or call.query.get("all", "").lower() == "true":
        return rows
    return [row for row in rows if roles_in(call.state, mine, row.id)]


def _may_change(call: Call, row: Environment) -> bool:
    if call.caller.kind == "admin":
        return True
    return call.caller.account_id is not None and "owner" in roles_in(call.state, call.caller.account_id, row.id)


def _volume_aliases(index: Index) -> Generator[None, None, dict[int, dict[str, str]]]:
    """Map the id of each environment with renamed volumes to their aliases, by Docker's name."""
    yield
    renamed = {row.environment_id for row in index.state.volumes.values() if row.alias}
    renamed |= {row.environment_id for row in index.state.stacks.values() if row.volume_aliases}
    return {each: aliases_in(index.state, each) for each in renamed}


def _values(call: Call, row: Environment) -> Values:
    values = common_values(row, kind="project", owner=row.id, state=row.state)
    values["accountId"] = None
    values["apiDomain"] = row.api_domain or None
    values[_PRIVILEGES] = allows_host_privileges(call.state, row)
    values["hasClusterReceiver"] = any(
        each.scope == CLUSTER_WIDE and each.state == "active" for each in call.state.alert_receivers.values()
    )
    values["volumeAliases"] = call.index.found(_volume_aliases).get(row.id)
    return values | orchestration_values(row) | release_values(call.state, row)


def _read_privileges(call: Call, data: Input, current: bool) -> bool | None:
    """Return the new value of the switch for host privileges, or None if it stays.  Clients send back all fields."""
    if data.get(_PRIVILEGES) in (None, current):
        return None
    if call.caller.kind != "admin":
        raise ApiError("Forbidden", "only administrators decide about privileges on hosts: ask one", field=_PRIVILEGES)
    return not current


def _read_api_domain(call: Call, data: Input, current: str) -> str | None:
    """Return the new domain of the API, or None if it stays."""
    if (wanted := (data.get("apiDomain", current) or "").lower()) == current:
        return None
    if call.caller.kind != "admin":
        raise ApiError("Forbidden", "only administrators publish the API: ask one", field="apiDomain")
    return wanted


def _create(call: Call, data: Input) -> Creation:
    if call.caller.kind != "admin" and not may_users_create_environments(call.state):
        advice = f"ask one for an environment, or to set {CREATORS_SETTING} to `users`"
        raise ApiError("Forbidden", f"only administrators create environments: {advice}")
    members = data.get("members")
    if not members:
        mine = call.caller.account_id
        members = [] if mine is None else [{"externalId": format_id("account", mine), "role": "owner"}]
    command = CreateEnvironment(
        uuid=call.new_uuid(),
        name=data.get("name") or "",
        description=data.get("description"),
        members=members_of(call, members),
        orchestration=read_orchestration(data, "cattle") or "cattle",
        creator=call.caller.account_id if call.caller.kind == "user" else None,
        allows_host_privileges=bool(_read_privileges(call, data, False)),
    )
    return Creation(command)


def _update(call: Call, row: Environment, data: Input) -> UpdateEnvironment | Deferred:
    choice, description = read_orchestration(data, row.orchestration), text_or_keep(data, "description")
    if data.get("name") not in (None, row.name) and call.caller.kind != "admin":
        # Administrators choose an environment by its name, for what they deploy and for the hosts that they add.
        raise ApiError("Forbidden", "only administrators rename an environment: ask one", field="name")
    shown = _values(call, row)
    release = {name: data.get(name) for name in ("kubernetesVersion", "kubernetesImagePrefix")}
    for name, value in {"orchestration": choice, **release}.items():
        if value not in (None, shown[name]):
            call.require_host_privileges(row.id, f"changing {name}", name)
    command = UpdateEnvironment(
        id=row.id,
        name=data.get("name"),
        description=description,
        orchestration=choice,
        kubernetes_version=data.get("kubernetesVersion"),
        kubernetes_image_prefix=data.get("kubernetesImagePrefix"),
        allows_host_privileges=_read_privileges(call, data, shown[_PRIVILEGES]),
        api_domain=_read_api_domain(call, data, row.api_domain),
    )

    async def if_empty(access: object) -> UpdateEnvironment:
        await check_no_contents(call, row)
        return command

    return command if choice is None else if_empty


def _remove(call: Call, row: Environment, data: Input | None = None) -> RemoveEnvironment:
    return RemoveEnvironment(id=row.id)


def _set_members(call: Call, row: Environment, data: Input) -> SetMembers:
    return SetMembers(environment_id=row.id, members=members_of(call, data["members"]))


def _change_member(call: Call, row: Environment, data: Input) -> ChangeMember:
    return ChangeMember(
        environment_id=row.id,
        uuid=call.new_uuid(),
        external_id=data["externalId"],
        external_id_type=data.get("externalIdType") or ACCOUNT_TYPE,
        role=data.get("role"),
    )


def _set_state(state: Literal["active", "inactive"]) -> Any:
    return lambda call, row, data: SetEnvironmentState(id=row.id, state=state)


_FIELDS = {
    **common_fields(DEFAULT_STATES),
    _PRIVILEGES: define(
        "boolean",
        CREATE | UPDATE,
        description="whether owners, members and keys of the environment may become root on its hosts, and so"
        " administer the whole cluster unless all of them are workers; only administrators change this",
    ),
    "hasClusterReceiver": define(
        "boolean",
        is_filter=False,
        description="whether a cluster-wide alert receiver, which only administrators see, is told of its problems",
    ),
    "volumeAliases": define(
        "map[string]", NULLABLE, description="the `alias` of each renamed volume, by its name in Docker"
    ),
    "apiDomain": define(
        "string",
        UPDATE | NULLABLE,
        max_length=253,
        description="the name under which its hosts publish this API and the pages; only administrators change this",
    ),
    "allowSystemRole": define(
        "boolean", CREATE | UPDATE, default=False, admin_only=True, later="there are no system roles"
    ),
    **ORCHESTRATION_FIELDS,
    "members": define("array[projectMember]", CREATE | NULLABLE, is_filter=False),
    "publicDns": define("boolean", CREATE | UPDATE, default=False, later="names are served inside the cluster only"),
    "servicesPortRange": define(
        "servicesPortRange", CREATE | UPDATE | NULLABLE, later="ports are chosen from 49153 to 65535"
    ),
}
del _FIELDS["accountId"]

_EMPTY_LINKS = (
    ("containerEvents", "containerEvent"),
    ("externalEvents", "externalEvent"),
    ("healthcheckInstanceHostMaps", "healthcheckInstanceHostMap"),
    ("instanceLinks", "instanceLink"),
    ("serviceEvents", "serviceEvent"),
    ("snapshots", "snapshot"),
)

PROJECT = Definition(
    id="project",
    prefix="1a",
    plural="projects",
    fields=_FIELDS,
    links=(
        *(Relationship(name, type_, no_rows, many=True) for name, type_ in _EMPTY_LINKS),
        Relationship("auditLogs", "auditLog", owned("audit_log"), many=True),
        Relationship("certificates", "certificate", owned("certificates"), many=True),
        Relationship("environments", "environment", owned("stacks"), many=True),
        Relationship("hosts", "host", owned("hosts"), many=True),
        Relationship("images", "image", _derived(all_images), many=True),
        Relationship("instances", "instance", owned("containers"), many=True),
        Relationship("ipAddresses", "ipAddress", _addresses, many=True),
        Relationship("labels", "label", _derived(all_labels), many=True),
        Relationship("mounts", "mount", _parts(mounts_of), many=True),
        Relationship("networks", "network", lambda call, row: [network_of(row)], many=True),
        Relationship("physicalHosts", "physicalHost", _of_hosts(physical_host_of), many=True),
        Relationship("ports", "port", _parts(ports_of), many=True),
        Relationship("projectMembers", "projectMember", owned("members"), many=True),
        Relationship("serviceConsumeMaps", "serviceConsumeMap", _consumed, many=True),
        Relationship("serviceExposeMaps", "serviceExposeMap", _exposed, many=True),
        Relationship("secrets", "secret", owned("secrets"), many=True),
        Relationship("services", "service", owned("services"), many=True),
        Relationship("storagePools", "storagePool", _of_hosts(pool_of), many=True),
        Relationship("volumes", "volume", _derived(volumes_of), many=True),
        BALANCE_OF_PROJECT,
        *PROJECT_LINKS,
    ),
    actions=(
        LIST_IMAGES,
        Action("update", frozenset({"active", "inactive"}), output="account", command=_update),
        Action(
            "remove",
            frozenset({"active", "inactive"}),
            output="account",
            command=_remove,
            when=lambda call, row: row.id != DEFAULT_ENVIRONMENT_ID,
        ),
        Action("activate", frozenset({"inactive"}), output="account", command=_set_state("active")),
        Action("deactivate", frozenset({"active"}), output="account", command=_set_state("inactive")),
        Action(
            "setmembers",
            frozenset({"active", "inactive"}),
            input="setProjectMembersInput",
            output="setProjectMembersInput",
            command=_set_members,
        ),
        Action(
            "changemember",
            frozenset({"active", "inactive"}),
            input="changeMemberInput",
            output="project",
            command=_change_member,
            status=200,
        ),
        PROJECT_LOG_ACTION,
        CLIENT_CONFIG_ACTION,
        *SWARM_ACTIONS,
        *KUBERNETES_ACTIONS,
    ),
    acl={"admin": "crud", "project": "r", "user": "crud"},
    rows=_rows,
    find=find_in("environments"),
    may_see=may_see_project,
    may_change=_may_change,
    values=_values,
    create=_create,
    update=_update,
    delete=_remove,
    keeps_admin_rights=True,
)
