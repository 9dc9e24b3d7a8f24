"""The API resource `catalogSource`: a git repository with stack templates, managed by administrators.

The sources can also be read and written as Rancher's setting `catalog.url`.  A repository is fetched before it becomes
a source, so that a mistake is refused at once and replaces nothing.
"""

import msgspec

from node.api.calls.access import Access
from node.api.calls.call import Call
from node.api.definitions.common import common_fields, common_values, find_in, rows_of, text_or_keep
from node.api.definitions.definition import Action, Creation, Deferred, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UNIQUE, UPDATE, FieldFlag
from node.commands import (
    AddCatalogSource,
    AnyCommand,
    Batch,
    RemoveCatalogSource,
    SetSetting,
    SingleCommand,
    UpdateCatalogSource,
)
from node.http.server.errors import ApiError
from node.model import CatalogSource, GitRemote, SealedSecret, State
from node.model.secret_purposes import git_purpose
from node.state.tables.catalog import MAX_TEXT, check_new_name, check_remote, sources_of

URL_SETTING = "catalog.url"
"""The name of Rancher's setting that lists all catalog sources as `NAME=URL,…`."""
READ_TIMEOUT = 5.0
"""Seconds that a refresh waits for this node to catch up with the Raft leader."""
_ACTIVE = frozenset({"active"})


class KnownSource(msgspec.Struct, frozen=True):
    """A public catalog that clients offer to add."""

    id: str
    url: str
    description: str


KNOWN_SOURCES = (
    KnownSource("community", "https://github.com/rancher/community-catalog.git", "Rancher's community catalog"),
    KnownSource("dokploy", "https://github.com/Dokploy/templates.git", "Dokploy's templates of today's applications"),
)


def _values(call: Call, row: CatalogSource) -> Values:
    error = row.error or None
    return {
        **common_values(row, kind="catalogSource", owner=None, state=row.state, message=error, failed=bool(error)),
        "url": row.url,
        "branch": row.branch or None,
        "username": row.username or None,
        "password": None,
        "commit": row.copy.commit,
        "templateCount": row.copy.templates,
        "fetched": row.fetched,
        "error": error,
    }


async def _remote(call: Call, data: Input, old: GitRemote) -> GitRemote:
    """Lay the input over `old`.  A password is only ever sent to the URL for which it was given."""
    url, branch, password = data.get("url") or old.url, text_or_keep(data, "branch"), data.get("password")
    username = data.get("username", old.username) or ("git" if password else "")
    remote = GitRemote(url=url, branch=old.branch if branch is None else branch, username=username)
    check_remote(remote)
    if password:
        return msgspec.structs.replace(remote, secret=await _seal(call, password, url))
    if username and (url != old.url or old.secret is None):
        raise ApiError("MissingRequired", "give the password for this URL, or an empty user name", field="password")
    return msgspec.structs.replace(remote, secret=old.secret if username else None)


async def _seal(call: Call, password: str, url: str) -> SealedSecret:
    return await call.node.cluster_secrets.seal(password, git_purpose(url))


async def _add(call: Call, data: Input) -> AddCatalogSource:
    remote = await _remote(call, data, GitRemote(url=""))
    copy = await call.node.catalogs.fetch(data["name"], remote)
    return AddCatalogSource(uuid=call.new_uuid(), name=data["name"], copy=copy, **msgspec.structs.asdict(remote))


async def _change(call: Call, row: CatalogSource, data: Input) -> UpdateCatalogSource:
    old = GitRemote(url=row.url, branch=row.branch, username=row.username, secret=row.secret)
    remote = await _remote(call, data, old)
    return UpdateCatalogSource(
        id=row.id, copy=await call.node.catalogs.fetch(row.name, remote), **msgspec.structs.asdict(remote)
    )


def _create(call: Call, data: Input) -> Creation:
    check_new_name(data["name"], list(sources_of(call.state)))
    return Creation(lambda access: _add(call, data))


def _remove(call: Call, row: CatalogSource, data: Input | None = None) -> AnyCommand:
    return RemoveCatalogSource(id=row.id)


def _refresh(call: Call, row: CatalogSource, data: Input) -> Deferred:
    async def check(access: Access) -> AnyCommand:
        # The state drops the report of a host that has not seen the latest copy.
        await call.node.linearizable_read(READ_TIMEOUT)
        return await call.node.catalogs.check(access.state.catalog_sources.get(row.id, row))

    return check


def read_url_setting(state: State) -> str:
    """Return the current sources as the value of `catalog.url`: `NAME=URL,…`."""
    return ",".join(f"{row.name}={row.url}" for row in sources_of(state).values())


def write_url_setting(call: Call, value: str) -> Deferred:
    """Return an async function that builds the command to replace all sources by `value` (`NAME=URL,…`).

    That function fetches the new and changed repositories.  A source with an unchanged URL keeps its branch and its
    login.
    """
    wanted: dict[str, str] = {}
    for entry in filter(None, map(str.strip, value.split(","))):
        name, _, url = entry.rpartition("=")
        name = name.strip() or "library"  # As Rancher calls a source without a name.
        check_remote(GitRemote(url=url.strip()))
        check_new_name(name, list(wanted))
        wanted[name] = url.strip()

    async def fetch_all(access: Access) -> AnyCommand:
        rows = sources_of(call.state)
        commands: list[SingleCommand] = [SetSetting(name=URL_SETTING, value=None)]  # Earlier releases stored it.
        commands += (RemoveCatalogSource(id=row.id) for row in rows.values() if row.name not in wanted)
        for name, url in wanted.items():
            if name not in rows:
                commands.append(await _add(call, {"name": name, "url": url}))
            elif url != rows[name].url:
                commands.append(await _change(call, rows[name], {"url": url, "branch": "", "username": ""}))
        return Batch(commands=tuple(commands))

    return fetch_all


CATALOG_SOURCE = Definition(
    id="catalogSource",
    prefix="1cs",
    plural="catalogSources",
    fields={
        **common_fields(("active", "removed"), writable=FieldFlag.READ_ONLY),
        "name": define(
            "string",
            CREATE | REQUIRED | UNIQUE,
            max_length=63,
            description="the source's name, which is the first part of its templates' ids",
        ),
        "url": define(
            "string",
            CREATE | UPDATE | REQUIRED,
            max_length=MAX_TEXT,
            description="the URL of the git repository: `https://…`, `http://…` or `git://…`",
        ),
        "branch": define(
            "string",
            CREATE | UPDATE | NULLABLE,
            max_length=MAX_TEXT,
            description="the git branch; null for the repository's default branch",
        ),
        "username": define(
            "string",
            CREATE | UPDATE | NULLABLE,
            max_length=MAX_TEXT,
            description="the user name for the repository; an empty string removes the login",
        ),
        "password": define(
            "password",
            CREATE | UPDATE | NULLABLE,
            max_length=4096,
            is_filter=False,
            description="the password or access token for the repository",
        ),
        "commit": define("string", description="the git commit whose templates all hosts serve"),
        "templateCount": define("int"),
        "fetched": define("date", description="when `commit` was fetched"),
        "error": define("string", NULLABLE, is_filter=False, description="why the latest refresh failed"),
    },
    actions=(
        Action("refresh", _ACTIVE, output="catalogSource", command=_refresh, status=200),
        Action("remove", _ACTIVE, output="catalogSource", command=_remove),
    ),
    acl={"admin": "crud"},
    rows=rows_of("catalog_sources"),
    find=find_in("catalog_sources"),
    may_see=lambda call, row: call.caller.kind == "admin",
    values=_values,
    create=_create,
    update=lambda call, row, data: lambda access: _change(call, row, data),
    delete=_remove,
    keeps_admin_rights=True,
    access_hint="only administrators see and change the sources of catalogs",
)
KNOWN_CATALOG_SOURCE = Definition(
    id="knownCatalogSource",
    plural="knownCatalogSources",
    fields={name: define("string") for name in ("id", "name", "url", "description")},
    acl={"admin": "r"},
    rows=lambda call: KNOWN_SOURCES,
    find=lambda call, text: next((each for each in KNOWN_SOURCES if each.id == text), None),
    identify=lambda row: row.id,
    values=lambda call, row: {"name": row.id, "url": row.url, "description": row.description},
    keeps_admin_rights=True,
)
"""The read-only API type that lists KNOWN_SOURCES."""
CATALOG_SOURCES = (CATALOG_SOURCE, KNOWN_CATALOG_SOURCE)
"""All API types of this module."""
