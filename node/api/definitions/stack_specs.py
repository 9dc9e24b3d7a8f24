"""The stack spec, a resolved project as JSON, and the actions `apply` and `plan` of the collection of stacks.

A spec's services have the fields with which single services are created, and are validated by the same code. Links,
rules and certificates have names instead of ids, since the same request may create their targets.
"""

from dataclasses import asdict
from typing import get_args

import msgspec
from msgspec.structs import replace

from node import commands as c
from node.api.calls.call import Call
from node.api.definitions.balancers import LOAD_BALANCER_SERVICE, PORT_RULE, rule_of
from node.api.definitions.common import LABEL_CHARS, api_name, environment_for_new
from node.api.definitions.definition import Action, Deferred, Definition, Field, Input, Values, define
from node.api.definitions.external_services import EXTERNAL_SERVICE
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED
from node.api.definitions.releases import PATIENCE, RELEASE_KEY
from node.api.definitions.services import DNS_SERVICE, SERVICE
from node.api.definitions.stack_changes import StackChange, plan_change, services_in
from node.api.definitions.stack_secrets import MAX_BASE64, seal_own_values
from node.capabilities.redeploys.port_checks import find_closed_port
from node.capabilities.redeploys.rollbacks import StackView
from node.compose.project import (
    STRATEGY_FIELDS,
    ComposeService,
    NamedLink,
    NamedRoutes,
    NamedRule,
    Project,
    UpgradeStrategy,
)
from node.http.server.errors import ApiError, errors_named
from node.model import GitCommit, ServiceConfig, ServiceKind, Stack
from node.runtime.checkpoints import off_loop
from node.state.rules.configs import MAX_SCALE, MAX_SERVICES
from node.state.rules.networks import ISOLATION_SETTING
from node.state.tables.releases import latest_number
from node.state.tables.secret_files import MAX_NAME, NAME_CHARS
from node.state.volumes.aliases import aliases_in
lazy from node.compose.plan import PlanError, PlanOptions

MAX_SPEC_VALUES, MAX_SPEC_BYTES = 200_000, 16 << 20
"""The limits of the JSON of a spec, which may be compressed."""

_KINDS = {each.id: each for each in (SERVICE, DNS_SERVICE, EXTERNAL_SERVICE, LOAD_BALANCER_SERVICE)}
_BY_ID = ("environmentId", "startOnCreate", "certificateIds", "defaultCertificateId", "portRules")
"""The fields of single services that a spec lacks, or has in another form."""
_UNSPECIFIED = ("scale", "domains", "assignServiceIpAddress", "batches", "order")


def find_stack(call: Call, name: object) -> Stack | None:
    """Return the stack that a spec with this name is for."""
    own = call.index.owned("stacks", environment_for_new(call))
    return next((row for row in own if row.removed is None and row.name.lower() == str(name).lower()), None)


def _read_service(call: Call, data: Input) -> ComposeService:
    definition, missing = _KINDS[data["kind"]], data.get("unspecified") or ()
    if any(each.get("newUser") for each in (data.get("domainOptions") or {}).values()):
        raise ApiError("InvalidOption", "a spec has hashes of passwords, in `basicAuth`", field="newUser")
    given = {name: value for name, value in data.items() if name in definition.fields and name not in _BY_ID}
    assert definition.create is not None
    made = definition.create(call, given | {"environmentId": 0}).command
    rules = (NamedRule(each.get("service") or "", rule_of(each)) for each in data.get("portRules") or ())
    return ComposeService(
        config=ServiceConfig(**{name: getattr(made, name) for name in ServiceConfig.__struct_fields__}),
        links=tuple(
            NamedLink(each["service"], each["name"], (*each.get("ports", ()),)) for each in data.get("links", ())
        ),
        strategy=UpgradeStrategy(
            **{STRATEGY_FIELDS[name]: value for name, value in (data.get("strategy") or {}).items()}
        ),
        routes=NamedRoutes(tuple(rules), tuple(data.get("certificates", ())), data.get("defaultCertificate", "")),
        sets_scale="scale" not in missing,
        keeps_domains="domains" in missing,
        keeps_vip="assignServiceIpAddress" in missing,
        sets_batches="batches" not in missing,
        sets_order="order" not in missing,
    )


def _read_project(call: Call, data: Input) -> Project:
    services = {}
    for each in data.get("services", ()):
        with errors_named(each["name"]):
            services[each["name"]] = _read_service(call, each)
    if len({name.lower() for name in services}) < len(data.get("services", ())):
        raise ApiError("NotUnique", "two services have the same name", field="services")
    existing = tuple(name for name in data.get("existingServices", ()) if name not in services)
    names = {name: name for name in (*services, *existing, *data.get("otherServices", ()))}
    names |= {one.name: name for name, each in services.items() for one in each.config.sidekicks}
    if unknown := [name for name in data.get("only", ()) if name not in (*services, *existing)]:
        raise ApiError("InvalidReference", f"the spec has no service {unknown[0][:63]}", field="only")
    return Project(
        name=data["name"],
        services=services,
        names=names,
        placeholders=existing,
        secrets={each["name"]: b"" for each in data.get("secrets", ())},
        is_isolated=data.get("isolated"),
        standby_seconds=data.get("standbySeconds"),
        declares_networks=bool(data.get("declaresNetworks")),
        aliases=aliases_in(call.state, environment_for_new(call)),
    )


def _read_options(data: Input) -> PlanOptions:
    return PlanOptions(
        command=data["command"],
        services=data.get("only", ()),
        no_deps=data["noDeps"],
        upgrade=data["upgrade"] and data["command"] != "create",
        force_upgrade=data["forceUpgrade"],
        new_builds=data.get("newBuilds", ()),
        abandon_data=data.get("abandonData", ()),
        confirm_upgrade=data["confirmUpgrade"] and data["command"] == "up",
        prune=data["prune"] and data["command"] != "create",
        batch_size=data.get("batchSize"),
        interval_ms=data.get("intervalMillis"),
        upgrade_unhashed=data["likeRancher"],
        is_release=not data["likeRancher"],
    )


async def _plan(call: Call, row: Stack | None, data: Input) -> StackChange:
    project = await off_loop(lambda: _read_project(call, data))
    is_isolated = project.isolates_new_stack
    stack = row or c.CreateStack(
        uuid=call.new_uuid(),
        environment_id=environment_for_new(call),
        name=project.name,
        is_isolated=call.state.settings.get(ISOLATION_SETTING) == "true" if is_isolated is None else is_isolated,
    )
    rows = services_in(call, stack)
    try:
        return await off_loop(lambda: plan_change(call, stack, rows, project, _read_options(data)))
    except PlanError as error:
        raise ApiError("InvalidOption", str(error), field="services", extra={"planError": asdict(error)}) from None


def _apply(call: Call, row: Stack | None, data: Input) -> Deferred:
    async def build(access: object) -> c.AnyCommand:
        if data["command"] == "diff":
            raise ApiError("InvalidOption", "`diff` is for the action `plan`", field="command")
        change = await _plan(call, row, data)
        secrets = await seal_own_values(call, data["name"], data.get("secrets", ()))
        keeps_digests = not (data["pull"] or data["likeRancher"])
        command = await off_loop(lambda: change.command(secrets, keeps_digests=keeps_digests))
        is_settled = row is not None and (not row.releases or row.releases[-1].state not in ("failed", "rolling-back"))
        if data["command"] == "create" or (
            is_settled and all(each.steps.keys() <= {"confirm"} for each in change.plan)
        ):
            return command
        changes = command.changes if isinstance(command, c.UpgradeStack) else ()
        if row and (closed := await find_closed_port(StackView(call.state, row), changes, call.node.is_port_closed)):
            raise ApiError("Conflict", closed)
        commit = _commit_of(call, data)
        return replace(
            change.release(command, data.get("key") or call.new_uuid()),
            commit=commit.id,
            commit_author=commit.author,
            commit_subject=commit.subject,
            patience_ms=1000 * (data.get("timeout") or 0),
            after=data.get("after", latest_number(row) if row else 0),
        )

    return build


def _commit_of(call: Call, data: Input) -> GitCommit:
    """Return the commit of a release: that of the git deployment which makes it, or else what the client says."""
    if call.caller.deployment is None:
        return GitCommit(id=data.get("commit") or "")
    commit = call.state.git_sources[call.caller.deployment[0]].deployments[-1].commit
    return replace(commit, id=commit.id[:12])


def _plan_values(call: Call, change: StackChange) -> Values:
    keys = ("kind", "name", "steps", "differences", "warning", "note", "remarks", "lifted_restrictions")
    entries = [{api_name(key): getattr(each, key) for key in keys} for each in change.plan]
    after = latest_number(change.stack) if isinstance(change.stack, Stack) else 0
    return {"after": after, "entries": msgspec.to_builtins(entries)}


APPLY = Action("apply", input="stackSpec", output="environment", command=_apply)
PLAN = Action("plan", input="stackSpec", output="specPlan", answer=_plan, status=200)


def _part(name: str, /, **fields: Field) -> Definition:
    return Definition(id=name, plural=f"{name}s", fields=fields, acl={"admin": "c", "project": "c"})


def _names(description: str) -> Field:
    return define("array[string]", CREATE, description=description, max_length=4096)


def _flag(description: str, *, default: bool = False) -> Field:
    return define("boolean", CREATE, default=default, description=description)


_TARGET = "`SERVICE`, or `STACK/SERVICE`"
STACK_SPECS = (
    _part(
        "stackSpec",
        name=define("string", CREATE | REQUIRED, min_length=1, max_length=63, valid_chars=LABEL_CHARS),
        services=define("array[specService]", CREATE, max_items=MAX_SERVICES),
        existingServices=_names("services that are only started, and must exist"),
        otherServices=_names("services that are left as they are, also by `prune`"),
        secrets=define("array[specSecret]", CREATE, description="the new and changed ones; the others must exist"),
        isolated=define("boolean", CREATE | NULLABLE),
        standbySeconds=define("int", CREATE | NULLABLE, description="as in a stack; null leaves it as it is"),
        declaresNetworks=_flag("whether a new stack is isolated by default"),
        command=define(
            "enum",
            CREATE,
            default="up",
            options=("up", "create", "diff"),
            description="`create` only adds what is missing, starts nothing and is no release; `diff` only compares",
        ),
        only=_names("the services to deploy; what they need is created and started, but not upgraded"),
        noDeps=_flag("whether they neither start nor wait for what they need"),
        upgrade=_flag("whether services that differ get new containers", default=True),
        forceUpgrade=_flag("whether the others do, too"),
        newBuilds=_names("services that count as different, since their tags have moved"),
        pull=_flag("whether upgrades resolve the tags of unchanged images anew"),
        confirmUpgrade=_flag("whether success removes the old containers; else `finishupgrade` does", default=True),
        likeRancher=_flag("whether old containers stop first by default, and services without a hash count as changed"),
        prune=_flag("whether the stack's other services are removed"),
        abandonData=_names("the volumes and paths that services may lose"),
        batchSize=define("int", CREATE | NULLABLE, min=1, max=MAX_SCALE, description="overrides each `strategy`"),
        intervalMillis=define("int", CREATE | NULLABLE, min=0, description="overrides each `strategy`"),
        after=define("int", CREATE, description="from `plan`; the request is refused if the stack has a later release"),
        commit=define("string", CREATE | NULLABLE, max_length=80, valid_chars="a-z0-9-"),
        key=RELEASE_KEY,
        timeout=PATIENCE,
    ),
    _part(
        "specService",
        **{
            name: spec
            for each in reversed(_KINDS.values())
            for name, spec in each.fields.items()
            if spec.create and not spec.later and name not in (*_BY_ID, "upgradePace", "kind")
        },
        kind=define("enum", CREATE, default="service", options=get_args(ServiceKind)),
        links=define("array[specLink]", CREATE),
        portRules=define("array[specRule]", CREATE, max_items=LOAD_BALANCER_SERVICE.fields["portRules"].max_items),
        certificates=_names("those of a load balancer, by name"),
        defaultCertificate=define("string", CREATE, max_length=255),
        strategy=define("specPace", CREATE, description="how its containers are replaced"),
        unspecified=define(
            "array[enum]",
            CREATE,
            options=_UNSPECIFIED,
            description="the fields that an existing service keeps, and the parts of `strategy` that Corral chooses",
        ),
    ),
    _part(
        "specPace",
        **{
            name: define("boolean", CREATE) if name == "startFirst" else define("int", CREATE, min=0)
            for name in STRATEGY_FIELDS
        },
    ),
    _part(
        "specLink",
        service=define("string", CREATE | REQUIRED, max_length=127, description=_TARGET),
        name=define("string", CREATE | REQUIRED, max_length=255, description="the alias"),
        ports=_names("the rules of a load balancer for this target"),
    ),
    _part(
        "specRule",
        **{name: spec for name, spec in PORT_RULE.fields.items() if name != "serviceId"},
        service=define("string", CREATE | NULLABLE, max_length=127, description=_TARGET),
    ),
    _part(
        "specSecret",
        name=define("string", CREATE | REQUIRED, min_length=1, max_length=MAX_NAME, valid_chars=NAME_CHARS),
        value=define("password", CREATE, max_length=MAX_BASE64, description="in base64; `plan` needs none"),
        replaces=_flag("whether it may exist, and then gets this value"),
    ),
    Definition(
        id="specPlan",
        plural="specPlans",
        fields={
            "after": define("int", description="the number of the stack's latest release, or 0"),
            "entries": define(
                "array[json]",
                is_private=True,
                description="each service and secret: `kind`, `name`, `steps` with their reasons, and `differences`",
            ),
        },
        acl={"admin": "", "project": ""},
        values=_plan_values,
        is_ephemeral=True,
    ),
)
"""The request and response types of `apply` and `plan`."""
