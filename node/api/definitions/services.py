"""The API resources `service` and `dnsService` (an alias: a DNS name for other services).

In the API, a stack is an `environment`, and an environment is a `project` or `account`.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any, get_args

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.balances import BALANCE_OF_SERVICE
from node.api.definitions.common import (
    LABEL_CHARS,
    REMOVAL_STATES,
    SERVICE_STATES,
    RowsOf,
    account_of,
    api_name,
    common_fields,
    common_values,
    find_in,
    may_see_owned,
    rows_of,
)
from node.api.definitions.definition import Action, Creation, Definition, Input, Relationship, Values, define
from node.api.definitions.domain_options import OPTIONS_FIELD, requested_domains, visible_domains
from node.api.definitions.endpoints import endpoints_of
from node.api.definitions.expose_maps import maps_of_service
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UPDATE
from node.api.definitions.job_runs import JOB_FIELDS, RUN_ACTION, check_requested_backup, job_values, requested_schedule
from node.api.definitions.launch import (
    labels_of,
    launch_config_values,
    launch_of,
    sidekick_values,
    sidekicks_of,
    version_of,
)
from node.api.definitions.links import add_link, consumed_services, consuming_services, remove_link, set_links
from node.api.definitions.logs import LOG_FILE, SERVICE_LOG_ACTION
from node.api.definitions.placements import PLACEMENT_LINK
from node.api.definitions.service_networks import NETWORKS_FIELD, network_values, networks_of
from node.api.definitions.streams import SERVICE_LINKS
from node.api.definitions.upgrades import IMAGE_DIGESTS, UPGRADE_ACTIONS, pace_of, pace_values, upgrade_values
from node.api.definitions.usage import USAGE_FILE
from node.api.derived.builds import describe_mixed_builds, digest_values
from node.api.derived.conditions import CONDITION, TROUBLES, Condition, describe_failure, service_condition
from node.api.derived.domains import label_warnings
from node.api.derived.reach import is_container_running
from node.commands import ActivateService, AnyCommand, CreateService, DeactivateService, RemoveService, UpdateService
from node.http.server.errors import ApiError
from node.model import Container, DependencyCondition, Service, ServiceConfig, ServiceKind
from node.plan.conditions import container_state
from node.state.launch_history import versions_of
from node.state.protection import privileges_of
from node.state.rules.dependencies import MAX_DEPENDENCIES
from node.state.rules.domains import MAX_DOMAINS
from node.state.service_kinds import NO_LAUNCH, runs_containers
from node.state.service_states import STATE_TRAITS, states_allowing
from node.state.traffic.domains import format_domain, format_options
from node.state.units import MAX_SIDEKICKS
from node.state.volumes.slots import anonymous_paths

_CONFIGS = ("launch", "networks", "schedule", "sidekicks")
_API_NAMES = {
    **{field: name for field in ServiceConfig.__struct_fields__ if (name := api_name(field)) not in _CONFIGS},
    "has_vip": "assignServiceIpAddress",
}
"""Fields that a service's row and its commands share, with their names in the API."""
_EMPTY: dict[str, Any] = {"description": "", "metadata": {}, "dependsOn": {}, "sharedVolumes": ()}
"""The values that null stands for; for other fields, null changes nothing."""


def health_of(row: Service, condition: Condition) -> str | None:
    """Return a service's API field `healthState`, or None if the service is not meant to be running.

    `condition` summarizes how the service's containers are doing.  The condition `down` gives `unhealthy`, and
    `degraded` gives `degraded`.  For any other condition, the result is that of the service's health checks.  If there
    is no such result, it is derived from the service's lifecycle state.
    """
    if not STATE_TRAITS[row.state].runs:
        return None
    if condition in ("down", "degraded"):
        return "unhealthy" if condition == "down" else "degraded"
    if row.health:
        return row.health
    if row.state == "active" and row.message is not None:
        return "degraded"
    health = {"active": "healthy", "upgraded": "healthy", "canceled-upgrade": "healthy", "activating": "initializing"}
    return health.get(row.state, "degraded")


def containers_of(call: Call, row: Service) -> Sequence[Container]:
    """Return the service's containers, including recently removed ones."""
    return call.index.containers_of_service.get(row.id, ())


def _count_running(call: Call, row: Service) -> int:
    """Count the containers that run, as the scale does: without sidekicks."""
    running = (each for each in containers_of(call, row) if container_state(each) == "running" and not each.sidekick)
    return sum(is_container_running(call, each) for each in running)


def _container_warning(call: Call, row: Service) -> str | None:
    """Return the first warning of a running container, such as why a balancer does not serve what it should."""
    with_message = (
        each for each in containers_of(call, row) if each.seen.message and container_state(each) == "running"
    )
    return next((f"{each.title}: {each.seen.message}" for each in with_message), None)


def _values(call: Call, row: Service) -> Values:
    mixed = describe_mixed_builds(call.state, row, containers_of(call, row))
    condition = service_condition(call, row)
    own = row.message or (describe_failure(call, row) if condition in TROUBLES else _container_warning(call, row))
    warnings = label_warnings(call, row)
    message = "; ".join(filter(None, (row.upgrade_failure, own, mixed, *(() if row.domains else warnings[:1]))))
    version = version_of(row.id, row.version_stamp)
    values = common_values(row, kind=row.kind, owner=row.environment_id, state=row.state, message=message)
    return {
        **{name: getattr(row, field) for field, name in _API_NAMES.items()},
        **values,
        **job_values(row),
        "anonymousVolumes": anonymous_paths(containers_of(call, row)) or None,
        "condition": condition,
        "createIndex": row.create_index or None,
        "currentScale": _count_running(call, row) if runs_containers(row) else None,
        "domainOptions": format_options(visible_domains(call, row)) or None,
        "domainWarnings": warnings or None,
        "domains": [format_domain(each) for each in row.domains],
        "environmentId": format_id("environment", row.stack_id),
        "imageDigests": digest_values(row.builds),
        "healthState": health_of(row, condition),
        "hostPrivileges": list(dict.fromkeys(f"{field} {text}" for field, text in privileges_of(row))),
        "launchConfig": launch_config_values(row.launch, version) if row.launch != NO_LAUNCH else None,
        "launchVersion": row.launch_number,
        "metadata": row.metadata or None,
        "networks": network_values(row.networks),
        "publicEndpoints": endpoints_of(call, containers_of(call, row)),
        "secondaryLaunchConfigs": sidekick_values(row.sidekicks, version),
        "selectorContainer": row.selector_container or None,
        "selectorLink": row.selector_link or None,
        "sharedVolumes": list(row.shared_volumes) or None,
        "skipDependencies": list(row.skip_dependencies) or None,
        "upgrade": upgrade_values(row),
        "upgradeFailure": row.upgrade_failure or None,
        "upgradePace": row.pace and pace_values(row.pace),
        "vip": row.vip or None,
    }


def _create(call: Call, data: Input) -> Creation:
    if data.get("launchConfig") is None:
        raise ApiError("MissingRequired", "a service needs a launchConfig with an imageUuid", field="launchConfig")
    check_requested_backup(data)
    launch = launch_of(data["launchConfig"])
    fields = {field: data[name] for field, name in _API_NAMES.items() if data.get(name) is not None}
    sidekicks = sidekicks_of(data.get("secondaryLaunchConfigs") or ())
    given = {
        "uuid": call.new_uuid(),
        "stack_id": data["environmentId"],
        "launch": launch,
        "sidekicks": sidekicks,
        "pace": pace_of(data.get("upgradePace")),
        "domains": requested_domains(call, data, launch),
        "networks": networks_of(data),
        "schedule": requested_schedule(data),
    }
    return Creation(msgspec.convert(fields | given, CreateService))


def _update(call: Call, row: Service, data: Input) -> UpdateService:
    check_requested_backup(data)
    fields = {field: data[name] for field, name in _API_NAMES.items() if name in data}
    emptied = {field: _EMPTY.get(_API_NAMES[field]) for field, value in fields.items() if value is None}
    fields |= emptied
    for field in ("selector_container", "selector_link"):
        if field in fields:
            text = (fields[field] or "").strip()
            fields[field] = None if text == getattr(row, field) else text
    if tuple(fields.get("shared_volumes", ())) == row.shared_volumes:
        fields.pop("shared_volumes", None)
    if fields.get("has_vip") == row.has_vip:
        fields.pop("has_vip", None)
    if fields.get("depends_on") == row.depends_on == {}:
        del fields["depends_on"]  # Clients send back what they have read, also to a cluster that lacks this feature.
    if "backup" in emptied and row.backup:
        fields["backup"] = {}
    if "domains" in data or "domainOptions" in data:
        domains = requested_domains(call, data, row.launch, row)
        fields["domains"] = domains if domains or row.domains else None
    if "networks" in data and networks_of(data) != row.networks:
        fields["networks"] = networks_of(data)
    if "skipDependencies" in data and (data["skipDependencies"] or row.skip_dependencies):
        fields["skip_dependencies"] = data["skipDependencies"] or ()
    fields["schedule"] = requested_schedule(data, row.schedule)
    return msgspec.convert({"id": row.id, **fields}, UpdateService)


def _remove(call: Call, row: Service, data: Input | None = None) -> RemoveService:
    return RemoveService(id=row.id)


_LIVE_STATES = frozenset(SERVICE_STATES) - REMOVAL_STATES


def _immediate_action(name: str, input: str, command: Callable[[Call, Service, Input], AnyCommand]) -> Action:
    """Define an action that is no step of the state machine: it takes effect at once, with status 200."""
    return Action(name, _LIVE_STATES, input=input, output="service", command=command, status=200)


_CONTAINER_RELATED_LINKS = (
    Relationship("launchVersions", "launchVersion", lambda call, row: versions_of(row), many=True),
    PLACEMENT_LINK,
    BALANCE_OF_SERVICE,
    *SERVICE_LINKS,
)
"""Links that an alias lacks."""

SERVICE = Definition(
    id="service",
    prefix="1s",
    plural="services",
    fields={
        **common_fields(SERVICE_STATES),
        **JOB_FIELDS,
        "anonymousVolumes": define(
            "array[string]", NULLABLE, description="the paths at which the containers have anonymous volumes with data"
        ),
        "assignServiceIpAddress": define(
            "boolean",
            CREATE | UPDATE,
            default=False,
            description="whether the service gets a stable address (`vip`)",
            is_filter=False,
        ),
        "backup": define(
            "map[string]",
            CREATE | UPDATE | NULLABLE,
            is_private=True,
            description=(
                "the backup settings that override the environment's: `every`, `keep`, `mode`, `command`; while it is "
                "null, the labels `corral.backup…` apply"
            ),
        ),
        "condition": CONDITION,
        "createIndex": define("int", NULLABLE, max_length=255),
        "currentScale": define("int", NULLABLE, description="the number of running containers, without sidekicks"),
        "dependsOn": define(
            "map[enum]",
            CREATE | UPDATE | NULLABLE,
            options=get_args(DependencyCondition),
            description="the services of the same stack to wait for on activation, each with its condition",
        ),
        "domainOptions": OPTIONS_FIELD,
        "domainWarnings": define(
            "array[string]", NULLABLE, description="warnings about the service's Traefik labels that are not honoured"
        ),
        "domains": define(
            "array[string]",
            CREATE | UPDATE | NULLABLE,
            max_items=MAX_DOMAINS,
            description="the domains under which the service is published with HTTPS, as NAME[:PORT][/PATH]",
        ),
        "environmentId": define("reference[environment]", CREATE | REQUIRED, max_length=255),
        "externalId": define("string", NULLABLE, max_length=255),
        "fqdn": define("string", NULLABLE, is_filter=False),
        "healthState": define("string", NULLABLE, max_length=128),
        "hostPrivileges": define(
            "array[string]",
            description=(
                "the settings that give privileges on a host, including those of sidekicks and those that a rollback "
                "restores"
            ),
        ),
        "imageDigests": IMAGE_DIGESTS,
        "launchConfig": define("launchConfig", CREATE | NULLABLE),
        "launchVersion": define(
            "int",
            NULLABLE,
            description="the number of the service's current version in `launchVersions`",
            is_filter=False,
        ),
        "metadata": define("map[json]", CREATE | UPDATE | NULLABLE),
        "name": define(
            "string", CREATE | UPDATE | NULLABLE | REQUIRED, min_length=1, max_length=63, valid_chars=LABEL_CHARS
        ),
        "networks": NETWORKS_FIELD,
        "publicEndpoints": define("array[publicEndpoint]", NULLABLE),
        "retainIp": define("boolean", CREATE | NULLABLE, is_filter=False),
        "scale": define("int", CREATE | UPDATE, default=1, is_filter=False),
        "secondaryLaunchConfigs": define("array[secondaryLaunchConfig]", CREATE, max_items=MAX_SIDEKICKS),
        "selectorContainer": define("string", CREATE | UPDATE | NULLABLE, max_length=4096),
        "selectorLink": define("string", CREATE | UPDATE | NULLABLE, max_length=4096),
        "sharedVolumes": define(
            "array[string]",
            CREATE | UPDATE | NULLABLE,
            description="the volumes and folders to which several containers of the service may write at once",
        ),
        "skipDependencies": define(
            "array[string]",
            UPDATE | NULLABLE,
            max_items=MAX_DEPENDENCIES,
            description="the services in `dependsOn` that the start or upgrade in progress does not wait for",
        ),
        "startOnCreate": define("boolean", CREATE | NULLABLE, default=False, is_filter=False),
        "upgrade": define("serviceUpgrade", NULLABLE),
        "upgradeFailure": define(
            "string", NULLABLE, description="why the service's last upgrade was rolled back", is_filter=False
        ),
        "upgradePace": define(
            "upgradePace",
            CREATE | NULLABLE,
            description="the batch size and timing that redeploys use; each upgrade overwrites them",
        ),
        "vip": define(
            "string",
            CREATE | NULLABLE,
            max_length=255,
            later="the cluster chooses stable addresses: set assignServiceIpAddress",
        ),
    },
    links=(
        Relationship("account", "project", account_of),
        Relationship("consumedbyservices", "service", consuming_services, many=True),
        Relationship("consumedservices", "service", consumed_services, many=True),
        Relationship("environment", "environment", lambda call, row: call.state.stacks.get(row.stack_id)),
        Relationship("instances", "instance", containers_of, many=True),
        Relationship("serviceExposeMaps", "serviceExposeMap", maps_of_service, many=True),
        *_CONTAINER_RELATED_LINKS,
    ),
    files=(LOG_FILE, USAGE_FILE),
    actions=(
        SERVICE_LOG_ACTION,
        Action("update", _LIVE_STATES, output="service", command=_update),
        Action("remove", _LIVE_STATES, output="service", command=_remove),
        Action(
            "activate",
            states_allowing("activate"),
            output="service",
            command=lambda call, row, data: ActivateService(id=row.id),
        ),
        Action(
            "deactivate",
            states_allowing("deactivate"),
            output="service",
            command=lambda call, row, data: DeactivateService(id=row.id),
        ),
        *UPGRADE_ACTIONS,
        RUN_ACTION,
        _immediate_action("addservicelink", "addRemoveServiceLinkInput", add_link),
        _immediate_action("removeservicelink", "addRemoveServiceLinkInput", remove_link),
        _immediate_action("setservicelinks", "setServiceLinksInput", set_links),
    ),
    acl={"admin": "crud", "project": "crud"},
    rows=rows_of("services"),
    find=find_in("services"),
    may_see=may_see_owned,
    values=_values,
    create=_create,
    update=_update,
    delete=_remove,
    delete_states=_LIVE_STATES,
)


def create_without_containers(call: Call, data: Input, kind: ServiceKind, **more: object) -> CreateService:
    """Return the command that creates an alias or an external service from the request body `data`.

    `more` sets further fields of the command.
    """
    fields = {field: data[name] for field, name in _API_NAMES.items() if data.get(name) is not None}
    given = {"uuid": call.new_uuid(), "stack_id": data["environmentId"], "kind": kind, "scale": 0}
    launch = labels_of(data.get("launchConfig"))
    return msgspec.convert(
        fields | given | {"launch": launch, "domains": requested_domains(call, data, launch)} | more, CreateService
    )


def find_of_kind(kind: ServiceKind) -> Callable[[Call, str], Service | None]:
    """Return a function that looks up a service by its API id, and gives None unless it is of this `kind`."""

    def find(call: Call, text: str) -> Service | None:
        row: Service | None = find_in("services")(call, text)
        return row if row is not None and row.kind == kind else None

    return find


_CONTAINER_RELATED_FIELDS = (
    *("createIndex", "currentScale", "publicEndpoints", "scale", "secondaryLaunchConfigs", "selectorContainer", "vip"),
    *("backup", "domainWarnings", "networks", *JOB_FIELDS),
    *("dependsOn", "hostPrivileges", "imageDigests", "launchVersion", "skipDependencies", "upgradeFailure"),
    *("sharedVolumes", "upgradePace"),
)

DNS_SERVICE = replace(
    SERVICE,
    id="dnsService",
    plural="dnsServices",
    fields={name: spec for name, spec in SERVICE.fields.items() if name not in _CONTAINER_RELATED_FIELDS},
    links=tuple(link for link in SERVICE.links if link not in _CONTAINER_RELATED_LINKS),
    files=(),
    actions=tuple(action for action in SERVICE.actions if action not in (SERVICE_LOG_ACTION, RUN_ACTION)),
    rows=RowsOf("services", lambda row: row.kind == "dnsService"),
    find=find_of_kind("dnsService"),
    create=lambda call, data: Creation(create_without_containers(call, data, "dnsService")),
)
"""An alias: a service without containers, whose DNS name resolves to the services that it links to."""
