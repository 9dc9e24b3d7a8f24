"""The request handler of `/v1-catalog`, the API for stack templates.

Templates come from sources, which are git repositories.  Anyone who may use `/v1` may read them.  Only
`/v1-catalog/upgrades`, which lists newer template versions for existing stacks, is limited to the caller's environment.
"""

import zlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from urllib.parse import unquote

import msgspec
import trio

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.catalog.rendering import ROOT, SCHEME, Json, ListedTemplate, RenderedCatalog, one_line, with_base
from node.api.resources.listing import empty_collection, page_of
from node.capabilities.catalog.templates.reading import read_version
from node.capabilities.catalog.templates.template import Template, TemplateError
from node.compose.document import ComposeError
from node.compose.project import ComposeFiles
from node.http.server.errors import JSON, ApiError
from node.http.server.messages import Handler, Request, Response
from node.plan.proposed_domains import proposed_suffix
from node.replica_ports import Unavailable
from node.state.tables.catalog import BUILTIN, sources_of

MAX_FILE_BYTES = 1024 * 1024
"""Largest icon or README that is served."""
MAX_SEARCH_WORDS = 10
"""Most words of the search parameter `q` that are used; further words are ignored."""

_ICON_TYPES = {"svg": "svg+xml", "png": "png", "jpg": "jpeg", "jpeg": "jpeg", "gif": "gif", "webp": "webp"}
_ICON_TYPES |= {"ico": "x-icon"}
_SANDBOX_HEADERS = (
    ("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; img-src data:; sandbox"),
    ("X-Content-Type-Options", "nosniff"),
)
"""An SVG may have scripts, which would run with the session of a person who opens it."""
_PLURALS = {"catalog": "catalogs", "template": "templates", "templateVersion": "templateVersions", "schema": "schemas"}


class CatalogApi:
    """Serves `/v1-catalog`, and caches the rendered templates of each source.  One per node."""

    def __init__(self, v1: Handler) -> None:
        """`v1` is the handler of the main API, to which requests to refresh a source are passed on."""
        self._v1 = v1
        self._rendered: dict[str, RenderedCatalog] = {}
        self._thread = trio.CapacityLimiter(1)
        """Limits the reading of template files to one thread: more would compete for the GIL."""

    async def answer(self, call: Call, request: Request, method: str) -> Response:
        """Answer an authenticated request.  `method` is its HTTP method after any override by `_method`."""
        kind, identity, link, *rest = (*map(unquote, request.path.removesuffix("/").split("/")[2:]), "", "", "")
        kind = kind.lower()
        if any(rest) or (link and (kind, link) != ("catalogs", "templates")):
            raise ApiError("Not Found")
        if method == "POST" and kind in ("catalogs", "templates") and call.query.get("action") == "refresh":
            return await self._refresh(call, request, identity.partition(":")[0])
        if method != "GET":
            raise ApiError("Method not allowed", "templates come from git: /v1/catalogsources has the repositories")
        try:
            content_type, body = await self._read(call, kind, identity, link)
        except (TemplateError, ComposeError) as error:
            raise ApiError("InvalidFormat", f"the template cannot be used: {one_line(str(error), 1000)}") from None
        is_version = content_type == JSON and identity.count(":") == 2
        return _response(call, request, content_type, body, is_cacheable=not is_version)

    async def _read(self, call: Call, kind: str, identity: str, link: str) -> tuple[str, bytes]:
        if kind in ("templates", "templateversions") and identity:
            source, folder, revision = (*identity.split(":", 2), "", "")[:3]
            read = partial(_read_template, call, await self._open(call, source), folder, revision)
            return await trio.to_thread.run_sync(read, limiter=self._thread)
        if kind == "templates" or link:
            wanted = identity or call.query.get("catalogId") or call.query.get("catalog")
            catalogs, problems = await self._open_all(call, [wanted] if wanted else _sources(call))
            return await trio.to_thread.run_sync(lambda: _json(call, _list_templates(call, catalogs, problems)))
        if kind == "upgrades" and not identity:
            return await self._list_upgrades(call)
        if not kind:
            links = {name: f"{ROOT}/{name}" for name in ("catalogs", "schemas", "templates", "upgrades")}
            return _json(call, {"id": "v1-catalog", "type": "apiVersion", "links": {"self": ROOT, **links}})
        if kind not in ("catalogs", "schemas"):
            raise ApiError("Not Found", f"see {call.urls.base}/v1-catalog")
        rows = [_schema(each) for each in _PLURALS] if kind == "schemas" else list(map(_catalog, _sources(call)))
        if not identity:
            return _json(call, _collection(kind, rows))
        for row in rows:
            if row["id"].lower() == identity.lower():
                return _json(call, row)
        raise ApiError("Not Found", f"see {call.urls.base}/v1-catalog/{kind}")

    async def _open(self, call: Call, source: str) -> RenderedCatalog:
        _check_source(call, source)
        opened = await call.node.catalogs.open(source)
        if (found := self._rendered.get(source)) is None or found.files is not opened.files:
            render = partial(RenderedCatalog, source, opened.files, opened.templates)
            found = await trio.to_thread.run_sync(render, limiter=self._thread)
            kept = {name: each for name, each in self._rendered.items() if name in _sources(call)}
            self._rendered = kept | {source: found}
        return found

    async def _open_all(self, call: Call, sources: Sequence[str]) -> tuple[list[RenderedCatalog], dict[str, str]]:
        """Return the sources that this host has, and why it lacks the others."""
        found, problems = [], {}
        for source in sources:
            try:
                found.append(await self._open(call, source))
            except Unavailable as missing:
                problems[source] = str(missing)
        return found, problems

    async def _list_upgrades(self, call: Call) -> tuple[str, bytes]:
        stacks = call.state.stacks
        own = (row for row in stacks.values() if row.removed is None and call.owns(row.environment_id))
        named = ((row.id, row.external_id or "") for row in own)
        ids = {number: text.removeprefix(SCHEME).split(":") for number, text in named if text.startswith(SCHEME)}
        used = {parts[0] for parts in ids.values()}
        catalogs = {each.source: each for each in (await self._open_all(call, sorted(used & {*_sources(call)})))[0]}

        def render() -> tuple[str, bytes]:
            rows = []
            for number, (source, *rest) in ids.items():
                if source in catalogs and len(rest) == 2 and (listed := catalogs[source].listed.get(rest[0])):
                    files = ComposeFiles(stacks[number].docker_compose or "", stacks[number].rancher_compose or "")
                    upgrades = catalogs[source].render_upgrades(listed.template, rest[1], files)
                    rows.append({"id": format_id("environment", number), "type": "upgrade", **upgrades})
            return _json(call, _collection("upgrades", rows))

        return await trio.to_thread.run_sync(render, limiter=self._thread)

    async def _refresh(self, call: Call, request: Request, source: str) -> Response:
        """Refresh one source or all, by the action of each in `/v1`, which the audit log keeps."""
        if call.caller.kind != "admin":
            raise ApiError("Forbidden", "only administrators refresh catalogs; it also happens every five minutes")
        if source:
            _check_source(call, source)
        for row in (each for each in sources_of(call.state).values() if source in ("", each.name)):
            path = f"/v1/catalogsources/{format_id('catalogSource', row.id)}"
            if (response := await self._v1(replace(request, path=path, body=b""))).status >= 400:
                return Response(response.status, response.body, (("Content-Type", JSON),))
        return Response(204)


def _sources(call: Call) -> list[str]:
    return [BUILTIN, *sorted(sources_of(call.state))]


def _check_source(call: Call, source: str) -> None:
    if source not in _sources(call):
        raise ApiError("Not Found", f"there is no source {source[:60]}; there are: {', '.join(_sources(call))}")


def _json(call: Call, body: Json) -> tuple[str, bytes]:
    return JSON, with_base(msgspec.json.encode(body), call.urls.base)


def _response(call: Call, request: Request, content_type: str, body: bytes, *, is_cacheable: bool) -> Response:
    headers = [("X-API-Schemas", f"{call.urls.base}/v1-catalog/schemas"), *_SANDBOX_HEADERS]
    headers.append(("Cache-Control", "private, no-cache" if is_cacheable else "no-store"))
    if is_cacheable:
        tag = f'W/"{zlib.crc32(body):x}-{len(body):x}"'
        headers.append(("ETag", tag))
        if tag in (request.header("if-none-match") or ""):
            return Response(304, b"", tuple(headers))
    return Response(200, body, (("Content-Type", content_type), *headers))


def _collection(plural: str, rows: Sequence[object]) -> Json:
    return {**empty_collection(plural[:-1], f"{ROOT}/{plural}"), "data": rows, "pagination": None}


def _schema(name: str) -> Json:
    links = {"self": f"{ROOT}/schemas/{name}", "collection": f"{ROOT}/{_PLURALS[name].lower()}"}
    filters = ("catalogId", "category", "q", "templateBase", "minimumRancherVersion") if name == "template" else ()
    return {
        "id": name,
        "type": "schema",
        "links": links,
        "pluralName": _PLURALS[name],
        "collectionMethods": [] if name == "templateVersion" else ["GET"],
        "resourceMethods": ["GET"],
        "resourceFields": {},
        "collectionFilters": {each: {"modifiers": ["eq", "ne", "lte"]} for each in filters},
    }


def _catalog(source: str) -> Json:
    """Render a source as a `catalog` resource, without its git URL, which only administrators see."""
    url = f"{ROOT}/catalogs/{source}"
    return {"id": source, "type": "catalog", "name": source, "links": {"self": url, "templates": f"{url}/templates"}}


def _list_templates(call: Call, catalogs: Sequence[RenderedCatalog], problems: Mapping[str, str]) -> Json:
    query = {name.removesuffix("_eq"): value.lower() for name, value in call.query.items()}
    rows = [each for catalog in catalogs for each in catalog.listed.values()]
    categories = sorted({name for each in rows for name in each.categories})
    for passes in _filters(query):
        rows = list(filter(passes, rows))
    if words := query.get("q", "").split()[:MAX_SEARCH_WORDS]:
        rows = [each for each in rows if all(word in each.words for word in words)]
        rows.sort(key=lambda each: (each.template.folder.lower() not in words, words[0] not in each.names))
    url = f"{ROOT}/templates"
    page, pagination = page_of(rows, list({"limit": "-1", **call.query}.items()), url)
    more: Json = {"actions": {"refresh": f"{url}?action=refresh"}, "categories": categories, "problems": problems}
    more["pagination"] = pagination and {**pagination, "total": len(rows)}
    return _collection("templates", [each.text for each in page]) | more


def _filters(query: Mapping[str, str]) -> list[Callable[[ListedTemplate], bool]]:
    """Return the conditions of a query, besides the search.  The base of Cattle's templates has no name."""
    return [
        lambda each: "all" in query or not each.template.problem,
        lambda each: (query.get("templateBase") or "cattle") == (each.template.base or "cattle"),
        lambda each: not query.get("category") or query["category"] in each.categories,
        lambda each: query.get("category_ne") not in each.categories,
    ]


def _read_template(call: Call, catalog: RenderedCatalog, folder: str, revision: str) -> tuple[str, bytes]:
    listed = catalog.listed.get(folder)
    if listed is None or (revision and revision not in dict(listed.template.versions)):
        raise ApiError("Not Found", f"source {catalog.source} has no such template or version: see `node catalog ls`")
    template = listed.template
    if "image" in call.query:
        return _read_icon(catalog, template)
    if "readme" in call.query:
        readme = read_version(catalog.files, template, revision or template.default_revision).readme
        return "text/plain; charset=utf-8", readme.encode(errors="replace")[:MAX_FILE_BYTES]
    if not revision:
        return _json(call, catalog.render_template(template))
    suffix = proposed_suffix(call.state, call.scope, call.urls.base.partition("://")[2].partition(":")[0])
    return _json(call, catalog.render_version(template, revision, call.query.get("stack", ""), call.now / 1000, suffix))


def _read_icon(catalog: RenderedCatalog, template: Template) -> tuple[str, bytes]:
    kind = _ICON_TYPES.get(template.icon.rpartition(".")[2].lower())
    if kind is None or len(content := catalog.files[template.icon]) > MAX_FILE_BYTES:
        raise ApiError("Not Found", f"the template has no picture of at most {MAX_FILE_BYTES >> 20} MiB as its icon")
    return f"image/{kind}", content
