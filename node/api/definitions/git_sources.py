"""The API resource `gitSource`, the branch that a stack follows, and the entries of its link `deployments`.

Whoever changes a source becomes its issuer, with whose current rights it is fetched and deployed. A token or deploy key
is only ever sent to the URL for which it was stored.
"""

from contextlib import suppress
from typing import Any, NamedTuple

from msgspec.structs import asdict, replace

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.common import find_in, rows_of
from node.api.definitions.definition import Creation, Definition, Field, Input, Relationship, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UNIQUE, UPDATE
from node.api.definitions.keys import issuer_of, why_no_delegation
from node.commands import RemoveGitSource, SetGitSource
from node.http.server.errors import ApiError
from node.model import GitDeployment, GitSource, GitSourceConfig
from node.model.secret_purposes import git_purpose
from node.state.tables.catalog import MAX_TEXT
from node.state.tables.git_sources import check_source, ssh_host
from node.state.traffic.domains import name_to_ascii
lazy from node.capabilities.git_deploys.ssh_keys import new_deploy_key

_TEXTS = {
    "url": "url",
    "branch": "branch",
    "path": "path",
    "domain": "domain",
    "username": "username",
    "hostKey": "host_key",
}
"""The name in GitSourceConfig of each text field of the API."""


class DeploymentRow(NamedTuple):
    """A deployment with its source."""

    source: GitSource
    deployment: GitDeployment


def _sees_secrets(call: Call, row: GitSource) -> bool:
    """Return whether the caller may read the variables and the logs, in which a build may print passwords."""
    return call.role not in ("restricted", "readonly", "readAdmin") and call.caller.stack_id in (None, row.id)


def _values(call: Call, row: GitSource) -> Values:
    return {name: getattr(row, field) or None for name, field in _TEXTS.items()} | {
        "accountId": format_id("project", row.scope),
        "created": row.created,
        "deployKey": row.deploy_key or None,
        "environmentId": format_id("environment", row.id),
        "error": row.error or None,
        "hostPrivileges": row.has_host_privileges,
        "password": None,
        "state": "active" if row.id in call.state.git_sources else "removed",
        "variables": row.variables if _sees_secrets(call, row) else None,
    }


def _deployment_values(call: Call, row: DeploymentRow) -> Values:
    source, deployment = row
    return {
        "author": deployment.who or None,
        "commit": deployment.commit.id,
        "commitAuthor": deployment.commit.author,
        "commitSubject": deployment.commit.subject,
        "created": deployment.began,
        "log": deployment.log if _sees_secrets(call, source) else None,
        "logOffset": deployment.log_offset,
        "message": deployment.error or None,
        "number": deployment.number,
        "redeploy": deployment.redeploy,
        "state": "running" if deployment.ended is None else "failed" if deployment.error else "succeeded",
    }


async def _set(call: Call, stack_id: int, data: Input) -> SetGitSource:
    """Return the command that lays `data` over the stack's present source, if it has one."""
    if (why := why_no_delegation(call, "git sources")) is not None:
        raise ApiError("Forbidden", why)
    is_admin = call.caller.kind == "admin"
    if data.get("hostPrivileges") and not is_admin:
        raise ApiError("Forbidden", "only administrators allow privileges on hosts", field="hostPrivileges")
    row = call.state.git_sources.get(stack_id)
    old = GitSourceConfig(url="")
    if row is not None:
        old = GitSourceConfig(**{name: getattr(row, name) for name in old.__struct_fields__})
    if data.get("url", old.url) != old.url:
        old = replace(old, username="", secret=None, deploy_key="", host_key="")
    config = replace(
        old,
        **{field: data[name] or "" for name, field in _TEXTS.items() if name in data},
        variables=data.get("variables", old.variables) or {},
        issuer=issuer_of(call),
        has_host_privileges=is_admin and bool(data.get("hostPrivileges", old.has_host_privileges)),
    )
    with suppress(ValueError):  # check_source reports an invalid domain.
        name, colon, port = config.domain.partition(":")
        config = replace(config, domain=name_to_ascii(name) + colon + port)
    check_source(config)
    config = await _with_credentials(call, config, data.get("password") or "")
    return SetGitSource(id=stack_id, uuid=call.new_uuid(), **asdict(config))


async def _with_credentials(call: Call, config: GitSourceConfig, password: str) -> GitSourceConfig:
    """Seal a new password, or the deploy key that an SSH URL still lacks."""
    seal, purpose = call.node.cluster_secrets.seal, git_purpose(config.url)
    if ssh_host(config.url) is None:
        if password:
            return replace(config, username=config.username or "git", secret=await seal(password, purpose))
        if config.username and config.secret is None:
            raise ApiError("MissingRequired", "give the token for this URL, or an empty user name", field="password")
        return config if config.username else replace(config, secret=None)
    if password or config.username:
        raise ApiError("InvalidOption", "an SSH URL takes no token: Corral makes a deploy key", field="password")
    if config.secret is not None:
        return config
    private, public = new_deploy_key(call.rng)
    return replace(config, secret=await seal(private, purpose), deploy_key=public)


def _create(call: Call, data: Input) -> Creation:
    stack = call.state.stacks.get(data["environmentId"])
    if stack is None or not call.owns(stack.environment_id):
        raise ApiError("InvalidReference", "there is no such stack: see `node stack ls`", field="environmentId")
    if stack.id in call.state.git_sources:
        raise ApiError("NotUnique", f"stack {stack.name} follows a branch already", field="environmentId")
    return Creation(lambda access: _set(call, stack.id, data))


def _text(description: str, **more: Any) -> Field:
    return define("string", CREATE | UPDATE | NULLABLE, description=description, is_filter=False, **more)


GIT_SOURCE = Definition(
    id="gitSource",
    prefix="1gs",
    plural="gitSources",
    fields={
        "accountId": define("reference[account]"),
        "branch": _text("a branch or tag; null for the repository's default branch"),
        "created": define("date"),
        "deployKey": define("string", NULLABLE, description="for an SSH URL, the public key that needs read access"),
        "domain": _text("`NAME[:PORT]`, under which the stack is published", max_length=MAX_TEXT),
        "environmentId": define("reference[environment]", CREATE | REQUIRED | UNIQUE, description="the stack"),
        "error": define("string", NULLABLE, is_filter=False, description="why the latest fetch has failed"),
        "hostKey": _text("the SSH server's public key; if null, the next one that it shows is stored"),
        "hostPrivileges": define(
            "boolean",
            CREATE | UPDATE,
            description="whether deployments have an administrator's rights; a change by anybody else ends that",
        ),
        "id": define("int"),
        "password": define(
            "password",
            CREATE | UPDATE | NULLABLE,
            max_length=4096,
            is_filter=False,
            description="the access token or password; it is dropped when the URL changes",
        ),
        "path": _text("the folder with the compose file or the Dockerfile; null for the repository's root"),
        "state": define("enum", options=("active", "removed")),
        "url": define(
            "string",
            CREATE | UPDATE | REQUIRED,
            is_private=True,
            description="`https://…`, `http://…`, `git://…`, `ssh://USER@HOST/PATH` or `USER@HOST:PATH`",
        ),
        "username": _text("the user for `password`, by default `git`; an empty string removes the login"),
        "variables": define(
            "map[string]",
            CREATE | UPDATE | NULLABLE,
            is_private=True,
            description="the values for the compose files; null for restricted and readonly members",
        ),
    },
    links=(
        Relationship("environment", "environment", lambda call, row: call.state.stacks.get(row.id)),
        Relationship(
            "deployments",
            "gitDeployment",
            lambda call, row: [DeploymentRow(row, each) for each in row.deployments],
            many=True,
        ),
    ),
    acl={"admin": "crud", "project": "crud"},
    rows=rows_of("git_sources"),
    find=find_in("git_sources"),
    may_see=lambda call, row: call.owns(row.scope),
    values=_values,
    create=_create,
    update=lambda call, row, data: lambda access: _set(call, row.id, data),
    delete=lambda call, row: RemoveGitSource(id=row.id),
)
GIT_DEPLOYMENT = Definition(
    id="gitDeployment",
    plural="gitDeployments",
    fields={
        "author": define("string", NULLABLE, description="who or what has asked for it"),
        "commit": define("string"),
        "commitAuthor": define("string"),
        "commitSubject": define("string"),
        "created": define("date"),
        "log": define(
            "string",
            NULLABLE,
            is_private=True,
            description="the end of its output; null for those who see no variables",
        ),
        "logOffset": define("int", description="the number of characters that were dropped before `log`"),
        "message": define("string", NULLABLE, description="why it has failed"),
        "number": define("int"),
        "redeploy": define("int", description="the number of the stack's redeploy that it is part of"),
        "state": define("enum", options=("running", "succeeded", "failed")),
    },
    acl={"admin": "", "project": ""},
    identify=lambda row: None,
    values=_deployment_values,
    is_ephemeral=True,
)
"""One run of `compose up` on a commit of a git source."""
