"""API client for the stack of a compose project; converts services between the API's JSON and node.compose's types.

A stack is the group of services that runs in the cluster for a project. A row is a resource's JSON object in the API. A
launch config holds the settings of a container. Sidekicks are extra containers that run next to each primary one.
"""

import base64
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import cached_property
from typing import Any

import msgspec

from node.api.calls.ids import parse_id
from node.cli.compose.report import Report
from node.cli.compose.routing import networks_body, routing_body, routing_fields, rules_body, strip_type_and_nulls
from node.cli.errors import CliError, abandon_flags
from node.cli.inputs import read_restart
from node.cli.names import REMOVAL_STATES
from node.cli.output import clean
from node.cli.releasing import list_releases
from node.cli.session import ApiSession
from node.compose.hosts import PlanHost, published_ports
from node.compose.plan import (
    STOPPED,
    DataLossError,
    PlanError,
    PlanOptions,
    RunningService,
    RunningStack,
    secrets_of,
    web_ports,
)
from node.compose.project import ComposeService, Project, named_volumes, with_names
from node.model import LaunchConfig, ServiceConfig, ServiceLink, Sidekick
from node.model.hosts import NAME_LABEL
from node.state.resources.volumes import sources_of
from node.state.rules.kept_data import server_sources
from node.state.rules.postgres_versions import find_major_changes
from node.state.service_kinds import KINDS, NO_LAUNCH, runs_containers
from node.state.traffic.domains import DomainSource
from node.state.units import launches_of

Json = dict[str, Any]

_LAUNCH_FIELDS = frozenset(each.encode_name for each in msgspec.structs.fields(LaunchConfig))
_REFERENCES = {"requestedHostId": "1h", "registryCredentialId": "1c"}
_ENDINGS = {"finishupgrade": "--confirm-upgrade", "rollback": "--rollback"}
_IMPOSSIBLE = {
    "hyphens": "{} cannot be the name of a new service",
    "port": "service {} cannot publish its port",
    "version": "service {} cannot be upgraded",
}
_MISSING = {
    "no secret": ("the external secret {} is missing", "`node secret create {} FILE`"),
    "no certificate": ("Failed to find certificate {}", "`node certificate ls` lists them"),
}


class RemoteStack:
    """A cached view of one stack in the cluster, with methods that change it.

    The stack need not exist yet. Service names are case-insensitive.
    """

    def __init__(self, session: ApiSession, report: Report, name: str) -> None:
        self.session, self.name, self._report = session, name, report
        report.debug(f"Looking for stack {name}")
        self.row = next(iter(session.list("stack", name=name)), None)
        """The stack's own row; None until the stack exists."""
        if self.row is not None:
            report.debug(f"Found stack: {self.row['name']}({self.row['id']})")
        self.services: dict[str, Json] = {}
        """The cached rows of the stack's services, by lower-case name."""
        self.creation_query: dict[str, str] = {}
        """Query parameters for new services, which adjust the checks of node.api.compose_projects."""
        self._steps: list[Json] | None = None
        self.refresh()

    @contextmanager
    def recording(self) -> Iterator[list[Json]]:
        """Collect the changes to services within the block as the steps of a release, instead of sending them."""
        self._steps = []
        try:
            yield self._steps
        finally:
            self._steps = None

    def releases(self) -> list[Json]:
        """Fetch the releases of the stack, oldest first."""
        return list_releases(self.session, self.row) if self.row else []

    def refresh(self, *, with_containers: bool = False) -> None:
        """Fetch `services` again, in one request. `with_containers` adds each row's containers as `instances`."""
        if self.row is not None:
            more = {"include": "instances"} if with_containers else {}
            rows = self.session.list("service", environmentId=self.row["id"], removed_null="", **more)
            self.services = {row["name"].lower(): row for row in rows}

    def find(self, name: str) -> Json | None:
        """Return the cached row of the service `name`, or None if the stack has no such service."""
        return self.services.get(name.lower())

    def require(self, name: str) -> Json:
        """Return the cached row of the service `name`. Raises CliError if the stack has no such service."""
        if (row := self.find(name)) is None:
            raise self.explain(PlanError("no service", name))
        return row

    def running(self, project: Project, options: PlanOptions) -> RunningStack:
        """Return what is deployed now, including stopped services, for `plan_project` to compare with `project`.

        Secrets, certificates and the services of other stacks are fetched only if the project refers to any. `options`
        selects the services whose secrets are compared.
        """
        rows = self.services.items()
        services = {
            key: RunningService(
                self._to_compose_service(row), row["state"], row["actions"], row.get("anonymousVolumes") or ()
            )
            for key, row in rows
        }
        found = (name for name in secrets_of(project, options) if name in self.secrets)
        secrets = {name: self.has_value(name, project.secrets.get(name)) for name in found}
        leads_out = any("/" in target for each in project.services.values() for target in each.targets)
        targets = {name.lower() for name in self._qualified_names.values()} if leads_out else ()
        has_certificates = any(each.routes.all_certificates for each in project.services.values())
        is_isolated = None if self.row is None else bool(self.row.get("isolated"))
        certificates = self._certificates if has_certificates else ()
        domains = self._other_domains() if any(web_ports(each.config) for each in project.services.values()) else None
        hosts = self.hosts() if any(published_ports(each.config) for each in project.services.values()) else ()
        running = RunningStack(services, secrets, targets, certificates, is_isolated, domains, hosts)
        return self._with_database_history(running, project)

    def _with_database_history(self, running: RunningStack, project: Project) -> RunningStack:
        """Add what the plan needs to judge a new major version of PostgreSQL, if the project has one."""
        changed = {}
        for name, wanted in project.services.items():
            each = running.services.get(name.lower())
            if each and any(find_major_changes(each.service.config, wanted.config)):
                path = self.session.path("service", self.require(name)["id"])
                versions = self.session.client.list(f"{path}/launchversions")
                bodies = (one for row in versions for one in (row["launchConfig"], *row["secondaryLaunchConfigs"]))
                changed[name.lower()] = each._replace(earlier=list(map(_launch, bodies)))
        return self.with_unwritten(replace(running, services={**running.services, **changed})) if changed else running

    def hosts(self) -> list[PlanHost]:
        """Fetch the hosts of the environment."""
        return [
            PlanHost(
                parse_id(row["id"]) or 0,
                {**(row.get("labels") or {}), NAME_LABEL: row["name"]},
                row.get("reservedPorts") or {},
                {each["port"] for each in row.get("publicEndpoints") or ()},
            )
            for row in self.session.list("host", removed_null="")
        ]

    def _other_domains(self) -> set[DomainSource] | None:
        client, scope, own = self.session.client, self.session.scope, self.row and self.row["id"]
        if any(row["builtIn"] and row["state"] in STOPPED for row in client.list(f"{scope}/loadbalancerservices")):
            return None
        return {row["source"] for row in client.list(f"{scope}/domains") if row["environmentId"] != own}

    def configs(self) -> list[ServiceConfig]:
        """Return the configuration of each service, parsed from its cached row."""
        return [config_of(row) for row in self.services.values()]

    def volumes(self) -> set[str]:
        """Return the named volumes of the services."""
        return named_volumes(self.configs())

    def with_unwritten(self, running: RunningStack) -> RunningStack:
        """Return `running` with the volumes and folders to which no container has written. Listing those is slow."""
        rows = [row for row in self.session.list("volume", removed_null="") if row["binding"] != "unbound"]
        written, bound = {row["name"] for row in rows if row["isWritten"]}, {row["name"] for row in rows}
        services = {}
        for name, each in running.services.items():
            config = each.service.config
            mounted = {one for launch in launches_of(config.launch, config.sidekicks) for one in sources_of(launch)}
            services[name] = each._replace(unwritten=mounted - written - (bound & server_sources(config)))
        return replace(running, services=services)

    def explain(self, error: PlanError) -> CliError:
        """Convert a PlanError into a CliError with advice."""
        name = error.name
        match error.reason:
            case "no service":
                why = f"stack {self.name} has no such service" if self.row else f"there is no stack {self.name}"
                try_ = "name the stack with -p, or run `up` first"
                return CliError(f"Failed to find {name}", why + self.session.where, try_)
            case "no secret" | "no certificate":
                what, try_ = _MISSING[error.reason]
                return CliError(what.format(name), try_=try_.format(name))
            case "no link target":
                try_ = "create it first; a service of another stack is written STACK/SERVICE, as in `node service ls`"
                return CliError(f"Failed to find service to link to: {name}", try_=try_)
            case "no upgrade":
                why = f"none of these services of stack {self.name} has an upgrade that is not confirmed"
                try_ = f"`node service history {self.name}/SERVICE` lists what a service ran before"
                try_ += f", and `node service rollback {self.name}/SERVICE` undoes a release for it"
                return CliError("Action [rollback] not available", why, try_)
            case "removing":
                try_ = "run this again when `node service ls` lacks it"
                return CliError(f"service {name} is being removed", try_=try_)
            case "busy":
                row = self.require(name)
                what = f"Service {name} must be state=active or inactive to upgrade, currently: state={row['state']}"
                return CliError(what, try_=busy_service_advice(row))
            case "data":
                assert isinstance(error, DataLossError)
                why, try_ = clean(f"the files no longer give it {error.why}"), _advice_on_loss(error)
                return CliError(f"service {name} would start without its data", why, try_)
            case "hyphens" | "port" | "version":
                return CliError(_IMPOSSIBLE[error.reason].format(name), error.why, error.advice)
            case "immutable":
                try_ = f"give it a new name in the file and run `upgrade {name} NEW`; or `rm {name}`, then `up`"
                return CliError(f"service {name} cannot be upgraded in place", error.why, try_)

    def _to_compose_service(self, row: Json) -> ComposeService:
        return with_names(config_of(row), self._links.get(row["id"], ()), self._target_name, self._certificate_name)

    def _target_name(self, number: int) -> str | None:
        identity = f"1s{number}"
        return self._names.get(identity) or self._qualified_names.get(identity)

    def _certificate_name(self, number: int) -> str | None:
        return next((name for name, identity in self._certificates.items() if parse_id(identity) == number), None)

    @cached_property
    def _names(self) -> dict[str, str]:
        return {row["id"]: row["name"] for row in self.services.values()}

    @cached_property
    def _certificates(self) -> dict[str, str]:
        """The ids of the environment's certificates, by name."""
        return {row["name"]: row["id"] for row in self.session.list("certificate", removed_null="")}

    @cached_property
    def _links(self) -> dict[str, list[ServiceLink]]:
        found: dict[str, list[ServiceLink]] = {identity: [] for identity in self._names}
        for link in self.session.client.list(f"{self.session.scope}/serviceconsumemaps", removed_null=""):
            if link["serviceId"] in found and not link.get("selected"):
                target, ports = parse_id(link["consumedServiceId"]) or 0, tuple(link.get("ports") or ())
                found[link["serviceId"]].append(
                    ServiceLink(id=0, service_id=target, name=link.get("name") or "", ports=ports)
                )
        return found

    @cached_property
    def _qualified_names(self) -> dict[str, str]:
        """`STACK/SERVICE` by id, for the whole environment."""
        services = self.session.candidates("service")
        return {each.id: each.names[0] for each in services if each.row["state"] not in REMOVAL_STATES}

    def link_target(self, target: str) -> str:
        """Return the API id of `target`, written `SERVICE` or `STACK/SERVICE`. Raises CliError if it is missing."""
        if "/" not in target and (row := self.find(target)) is not None:
            return str(row["id"])
        for identity, name in self._qualified_names.items():
            if name.lower() == target.lower():
                return identity
        raise self.explain(PlanError("no link target", target))

    def set_isolated(self, is_isolated: bool) -> None:
        """Turn the isolation of the existing stack on or off."""
        assert self.row is not None
        self._report.info(f"{'Isolating' if is_isolated else 'Ending the isolation of'} stack {self.name}")
        self.row = self.session.client.put(self.session.path("stack", self.row["id"]), {"isolated": is_isolated})

    def create(self, service: ComposeService, *, isolated: bool | None = None) -> None:
        """Create a service, which stays inactive, and the stack if that is missing.

        `isolated` applies to a new stack; with None, the cluster's setting decides.
        """
        config = service.config
        if self.row is None:
            self._report.info(f"Creating stack {self.name}")
            self.row = self.session.client.post(self.session.path("stack"), {"name": self.name, "isolated": isolated})
            if self.row.get("isolated"):
                self._report.info(f"Stack {self.name} is isolated: other stacks need a link or a shared network")
        self._report.info(f"Creating service {config.name}")
        body = {"environmentId": self.row["id"], "name": config.name, **service_body(config)}
        body |= {name: value for name, value in (self._routing(service) | networks_body(config)).items() if value}
        if KINDS[config.kind].has_containers:
            body |= {"scale": config.scale, "retainIp": config.retain_ip}
            body |= {"sharedVolumes": config.shared_volumes} if config.shared_volumes else {}
            body |= {"upgradePace": upgrade_strategy_body(service)} if service.strategy.default_pace else {}
        if config.launch != NO_LAUNCH:
            body |= launch_bodies(config)
        params = self.creation_query or None
        self._cache_row(self.session.client.post(f"{self.session.scope}/{config.kind.lower()}s", body, params=params))

    def _routing(self, service: ComposeService) -> Json:
        return routing_body(service, self._certificates if service.routes.all_certificates else {})

    def route(self, name: str, service: ComposeService) -> None:
        """Set the domains, selectors and other routing fields of the service `name` to those of `service`.

        This includes a load balancer's port rules, whose target services must already exist.
        """
        self.update(name, self._routing(service) | rules_body(service, self.link_target))

    def update(self, name: str, body: Json) -> None:
        """Change fields of a service."""
        if self._steps is not None:
            return self.act(name, "update", body)
        return self._cache_row(self.session.client.put(self.session.path("service", self.require(name)["id"]), body))

    def act(self, name: str, action: str, body: Json | None = None) -> None:
        """POST an API action, such as "upgrade", to the service `name`, and cache the returned row."""
        if self._steps is None:
            self._cache_row(self.session.act("service", self.require(name)["id"], action, body))
        else:
            self._steps.append({"serviceId": self.require(name)["id"], "action": action, "input": body})

    def set_links(self, name: str, service: ComposeService) -> None:
        """Replace the links of the deployed service `name` with those of `service`."""
        is_balancer = service.config.balancer is not None
        wanted = [
            {"serviceId": self.link_target(target), **({"ports": ports} if is_balancer else {"name": alias})}
            for target, alias, ports in service.links
        ]
        self.act(name, "setservicelinks", {"serviceLinks": wanted})

    def remove(self, name: str) -> None:
        """Begin to remove a service."""
        path = self.session.path("service", self.require(name)["id"])
        self._cache_row(self.session.client.delete(path))

    def _cache_row(self, row: Json) -> None:
        self.services[row["name"].lower()] = row

    @cached_property
    def secrets(self) -> dict[str, Json]:
        """The environment's secrets, by name. Fetched once, at first use; `put_secret` does not update them."""
        return {row["name"]: row for row in self.session.list("secret")}

    def has_value(self, secret: str, value: bytes | None) -> bool:
        """Ask the API whether the existing secret named `secret` holds `value`. Always true if `value` is None."""
        identity = self.secrets[secret]["id"]
        return value is None or bool(self.session.act("secret", identity, "compare", _value(value))["equal"])

    def put_secret(self, name: str, value: bytes) -> None:
        """Create a secret, or give it another value."""
        if name in self.secrets:
            self._report.info(f"Updating secret {name}")
            self.session.client.put(self.session.path("secret", self.secrets[name]["id"]), _value(value))
        else:
            self._report.info(f"Creating secret {name}")
            self.session.client.post(self.session.path("secret"), {"name": name, **_value(value)})

    def rows(self, names: Sequence[str]) -> list[Json]:
        """Return the API rows of the named services that exist."""
        return [row for name in names if (row := self.find(name)) is not None]


def _advice_on_loss(error: DataLossError) -> str:
    ways = ["keep the mount: see `diff`, and check the folder, variables and -f of this command"]
    if commands := " and ".join(f"`node volume rename {old} {new}`" for old, new in error.renames.items()):
        ways.append(clean(f"if you have only renamed or moved it, run {commands}, and the data follows"))
    return "; ".join((*ways, f"to go on without that data, which stays on its host, add {abandon_flags(error.names)}"))


def has_containers(row: Json) -> bool:
    """Whether a service runs containers of its own."""
    return runs_containers(config_of(row))


def images_of(row: Json) -> list[str]:
    """Return the images of a service and its sidekicks."""
    config = config_of(row)
    return [each.image for each in launches_of(config.launch, config.sidekicks)]


def busy_service_advice(row: Json) -> str:
    """Return advice for the user, for the error about a service whose current state allows no change."""
    ways = [f"`up -d {option}`" for action, option in _ENDINGS.items() if action in row["actions"]]
    if not ways:
        return f"run this again when `node service ls` shows that it is no longer {row['state']}"
    return f"end its last upgrade with {' or '.join(ways)}"


def _value(value: bytes) -> Json:
    return {"value": base64.b64encode(value).decode()}


def service_body(config: ServiceConfig) -> Json:
    """Return the API fields that can be updated without replacing containers: metadata, dependencies, description."""
    described = {"description": config.description} if config.description else {}
    return {"metadata": config.metadata, "dependsOn": config.depends_on, **described}


def upgrade_strategy_body(service: ComposeService) -> Json:
    """Return the API fields for a service's upgrade strategy: batch size, timing, order and rollback."""
    return {
        "batchSize": service.strategy.batch_size,
        "intervalMillis": service.strategy.interval_ms,
        "startFirst": service.strategy.start_first,
        "startTogether": service.strategy.start_together,
        "rollbackAfterMillis": service.strategy.roll_back_after_ms,
        "monitorMillis": service.strategy.monitor_ms or None,
    }


def launch_bodies(config: ServiceConfig) -> Json:
    """Return the API fields with the primary and sidekick launch configs, to create or upgrade a service."""
    sidekicks = [{**launch_body(each.launch), "name": each.name} for each in config.sidekicks]
    return {"launchConfig": launch_body(config.launch), "secondaryLaunchConfigs": sidekicks}


def launch_body(launch: LaunchConfig) -> Json:
    """Return a launch config as the API takes it."""
    body: Json = msgspec.to_builtins(launch)
    body.pop("isBalancer", None)
    body["logConfig"] = {"driver": body.pop("logDriver", None), "config": body.pop("logOptions", {})}
    body["restartPolicy"] = launch.restart_policy and read_restart(launch.restart_policy)
    if launch.valid_host_ids:
        body["validHostIds"] = [f"1h{each}" for each in launch.valid_host_ids]
    return body | {name: f"{prefix}{body[name]}" for name, prefix in _REFERENCES.items() if name in body}


def config_of(row: Json) -> ServiceConfig:
    """Return the configuration of a service, given the API's JSON for it."""
    sidekicks = (Sidekick(name=each["name"], launch=_launch(each)) for each in row.get("secondaryLaunchConfigs") or ())
    launch = _launch(row["launchConfig"]) if row.get("launchConfig") else NO_LAUNCH
    return ServiceConfig(
        kind=row["kind"],
        name=row["name"],
        description=row.get("description"),
        scale=row.get("scale") or 0,
        launch=msgspec.structs.replace(launch, is_balancer=row["kind"] == "loadBalancerService"),
        sidekicks=tuple(sidekicks),
        metadata=row.get("metadata") or {},
        retain_ip=bool(row.get("retainIp")),
        shared_volumes=tuple(row.get("sharedVolumes") or ()),
        depends_on=row.get("dependsOn") or {},
        **routing_fields(row),
    )


def _launch(body: Mapping[str, Any]) -> LaunchConfig:
    fields = {name: value for name, value in body.items() if name in _LAUNCH_FIELDS and value is not None}
    log, restart = body.get("logConfig") or {}, body.get("restartPolicy") or {}
    fields |= {"logDriver": log.get("driver"), "logOptions": log.get("config") or {}}
    parts = (restart.get("name"), restart.get("maximumRetryCount"))
    fields["restartPolicy"] = ":".join(str(each) for each in parts if each is not None) or None
    fields |= {name: parse_id(fields[name]) for name in _REFERENCES if name in fields}
    fields["validHostIds"] = [parse_id(each) for each in fields.get("validHostIds", ())]
    if "healthCheck" in fields:
        fields["healthCheck"] = strip_type_and_nulls(fields["healthCheck"])
    return msgspec.convert({"imageUuid": "", **fields}, LaunchConfig)
