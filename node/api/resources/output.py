"""Renders state rows as API resources in JSON: `id`, `type`, `links`, `actions`, then the fields by name.

A *row* is a record of the cluster state, a `Definition` describes an API type, and `call` is the request's context.
`asked` is the type named in the URL; a row may be rendered as a more specific type. *Project* is the API's word for an
environment, and a request under `/v1/projects/ID` is in that project's *scope*.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cache, lru_cache, partial
from hashlib import blake2b
from io import BytesIO
from typing import Any, cast
from weakref import WeakSet
lazy import difflib

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.calls.password_hashes import hide_hashes
from node.api.calls.times import format_time
from node.api.definitions import BY_ID, DEFINITIONS, LINKED_ONLY, definition_of_row, listed_types
from node.api.definitions.definition import Action, Definition, Relationship, Role, Values
from node.api.definitions.projects import PROJECT
from node.api.definitions.rights import ACTIONS_FOR_ALL_ROLES, ADMIN_ROLES, may_act, permissions_of
from node.api.resources.privileged import why_confined
from node.http.server.errors import ApiError
from node.runtime.checkpoints import RENDERED_AT_A_TIME, filter_rows, finish, with_checkpoints

Json = dict[str, Any]

ALWAYS = ("id", "type")
"""The keys that every resource has, whatever the query's `fields=` selects."""
URLS = ("links", "actions")
"""The keys of a resource that hold URLs."""
REVISION = "revision"
"""A pseudo-field that `fields=` can select: a digest of the writable fields, for use in If-Match."""
MAX_QUOTED_CHARS = 60
"""An unknown field name is cut to this length for the error message and its "did you mean" hint."""
MAX_RESPONSE_BYTES = 48 * 1024 * 1024
"""Maximum size of all resources in one response, which is held in memory twice while it is assembled."""


def render(
    call: Call,
    asked: Definition,
    row: Any,
    reveal: Mapping[str, Any] | None = None,
    *,
    only: frozenset[str] | None = None,
) -> Json:
    """Render a row as an API resource.

    `reveal` overrides field values in this response, for example to show a new secret once. If `only` is given, the
    result has just `id`, `type` and the keys in `only`.
    """
    definition = definition_of_row(row, asked)
    assert definition.values is not None
    values = definition.values(call, row)
    if reveal:
        values = {**values, **reveal}
    role = role_for(call, definition)
    identity = None if definition.is_ephemeral else id_of(definition, row)
    resource: Json = {"id": identity, "type": definition.shown_as or definition.id}
    if only is None or not only.isdisjoint(URLS):
        urls = _urls(call, definition, row, identity, values.get("state", "active"))
        resource |= urls if only is None else {name: value for name, value in urls.items() if name in only}
    if only is not None and REVISION in only:
        resource[REVISION] = _revision(call, definition, values)
    columns = _columns(definition.id, role, only)
    resource.update(zip(columns.names, map(values.get, columns.sources, columns.defaults, strict=True), strict=True))
    for name in columns.dates:
        if isinstance(value := resource[name], int):
            resource[name] = format_time(value)
    return cast(Json, hide_hashes(call, row, resource))


def _revision(call: Call, definition: Definition, values: Values) -> str:
    """Return a digest of the writable fields, so that a mere change of state keeps the revision."""
    names = _columns(definition.id, role_for(call, definition), None).names
    fields = ((name, definition.fields.get(name)) for name in names)
    writable = [(name, values.get(name)) for name, spec in fields if spec is not None and (spec.create or spec.update)]
    return blake2b(msgspec.json.encode(writable, order="deterministic"), digest_size=8).hexdigest()


def check_revision(call: Call, asked: Definition, row: Any, wanted: str) -> None:
    """Raise 412 unless `wanted`, the If-Match header, is `*` or lists the resource's current revision."""
    revision = render(call, asked, row, only=frozenset({REVISION}))[REVISION]
    if wanted.strip() != "*" and revision not in [each.strip().strip('"') for each in wanted.split(",")]:
        what = definition_of_row(row, asked).id
        detail = f"this {what} has changed since you saw it: look at it again, then repeat your change"
        raise ApiError("PreconditionFailed", detail, status=412)


def _urls(call: Call, definition: Definition, row: Any, identity: str | None, state: str) -> Json:
    """Return a resource's links and actions."""
    if definition.is_ephemeral:
        return {"links": {}, "actions": {}}
    self_url = collection_url(call, definition)
    if identity is not None:
        self_url = f"{self_url}/{identity}"
    actions = {
        action.name: f"{self_url}/?action={action.name}" for action in available_actions(call, definition, row, state)
    }
    return {"links": _links(call, definition, row, self_url), "actions": actions}


def chosen_fields(call: Call, asked: Definition, given: Iterable[str]) -> frozenset[str] | None:
    """Parse `given`, the comma-separated values of `fields=`, into field names; None if no field is named.

    Raises ApiError for a name that no resource in a list of `asked` has.
    """
    names = frozenset(name for value in given for each in value.split(",") if (name := each.strip()))
    if not names:
        return None
    known = {name for one in listed_types(asked) for name in _columns(one.id, role_for(call, one), None).names}
    known |= {*ALWAYS, *URLS, REVISION}
    if unknown := sorted(names - known):
        near = difflib.get_close_matches(unknown[0][:MAX_QUOTED_CHARS], sorted(known), n=1, cutoff=0.5)
        hint = f"did you mean {near[0]}?" if near else f"see {call.urls.collection('schemas')}/{asked.id}"
        detail = f"a {asked.id} has no field {unknown[0][:MAX_QUOTED_CHARS]!r}: {hint}"
        raise ApiError("InvalidOption", detail, field="fields", status=400)
    return names


def collection_url(call: Call, definition: Definition) -> str:
    """Return the URL of a type's collection in the request's scope; for projects it is always `/v1/projects`."""
    if definition is PROJECT:
        return f"{call.urls.base}/v1/projects"
    return call.urls.collection(definition.plural)


def id_of(definition: Definition, row: Any) -> str | None:
    """Return a row's API id, such as `1s3`; None if the row has no id."""
    if definition.identify is not None:
        return definition.identify(row)
    return format_id(definition.id, row.id) or "" if isinstance(row.id, int) else definition.id


class _Columns(msgspec.Struct, frozen=True):
    """The fields of a resource in output order."""

    names: tuple[str, ...]
    sources: tuple[str, ...]
    """For each name the one under which a definition returns the value: `created` for `createdTS`."""
    defaults: tuple[Any, ...]
    dates: tuple[str, ...]
    """The names of the timestamp fields that are formatted as text."""


@lru_cache(maxsize=512)
def _columns(type_id: str, role: str, only: frozenset[str] | None) -> _Columns:
    """Return the columns of a type that a role sees, or some of them."""
    fields = BY_ID[type_id].fields
    seen = [name for name, spec in fields.items() if name != "id" and (role in ADMIN_ROLES or not spec.admin_only)]
    dates = [name for name in seen if fields[name].type == "date"]
    found = {name: (name, fields[name].default) for name in seen} | {f"{name}TS": (name, None) for name in dates}
    names = tuple(sorted(name for name in found if only is None or name in only))
    return _Columns(
        names=names,
        sources=tuple(found[name][0] for name in names),
        defaults=tuple(found[name][1] for name in names),
        dates=tuple(name for name in dates if name in names),
    )


def _links(call: Call, definition: Definition, row: Any, self_url: str) -> Json:
    links: Json = {"self": self_url}
    if definition is PROJECT:
        return {**links, **_project_links(call, self_url)}
    for link, path in _visible_links(definition, call.role, _acts_as_admin(call)):
        is_certain = link.many or link.prepare is not None
        if is_certain or (link.follow(call, row) is not None if link.exists is None else link.exists(row)):
            links[link.name] = f"{self_url}/{path}"
    for file in definition.files:
        links[file.name] = f"{self_url}/{file.name.lower()}"
    return links


@cache
def _visible_links(definition: Definition, role: Role, acts_as_admin: bool) -> tuple[tuple[Relationship, str], ...]:
    """Return the links to types that the caller can see, with the last part of their URLs."""
    named = sorted(definition.links, key=lambda link: link.name)
    kinds = ((link, BY_ID[link.type]) for link in named)
    return tuple(
        (link, link.name.lower())
        for link, target in kinds
        if permissions_of(target, _role_among(target, role, acts_as_admin)) is not None
    )


@lru_cache(maxsize=1024)
def _possible_actions(definition: Definition, role: Role, state: str) -> tuple[Action, ...]:
    """Return the actions that neither the role nor the state rules out, by name."""
    possible = (action for action in definition.actions if state in action.states)
    permitted = (action for action in possible if action.local_only or may_act(definition, action, role))
    return tuple(sorted(permitted, key=lambda action: action.name))


def _project_links(call: Call, self_url: str) -> Json:
    """Return a project's links: its relationships, then the types that can be listed in it."""
    relations = {*LINKED_ONLY, *(link.name for link in PROJECT.links)}
    inside = (
        one for one in DEFINITIONS if "project" in one.acl or (one.keeps_admin_rights and call.caller.kind == "admin")
    )
    listable = {definition.plural for definition in inside if is_listable(call, definition)} - relations
    names = [*sorted(relations), *sorted(listable)]
    return {name: f"{self_url}/{name.lower()}" for name in names}


def is_visible(call: Call, definition: Definition) -> bool:
    """Whether the caller's role may know of this type at all, so that `/v1/schemas` lists it."""
    return permissions_of(definition, role_for(call, definition)) is not None


def is_listable(call: Call, definition: Definition) -> bool:
    """Whether the type has a collection, and the caller may read that collection."""
    return "r" in rights(call, definition) and (definition.rows is not None or definition.id == "schema")


def rights(call: Call, definition: Definition) -> str:
    """Return the caller's permissions on a type, as letters out of `crud`."""
    return permissions_of(definition, role_for(call, definition)) or ""


def role_for(call: Call, definition: Definition) -> Any:
    """Return the caller's effective role for a type.

    That is `call.role`, except that administrators stay `admin` in any scope for some types, such as projects.
    """
    return _role_among(definition, call.role, _acts_as_admin(call))


def _role_among(definition: Definition, role: Role, acts_as_admin: bool) -> Role:
    return "admin" if definition.keeps_admin_rights and acts_as_admin else role


def _acts_as_admin(call: Call) -> bool:
    return call.caller.kind == "admin" and not call.is_viewed


def available_actions(call: Call, definition: Definition, row: Any, state: str) -> list[Action]:
    """Return the actions that the caller may run on a row, given the resource's `state`, such as `active`."""
    possible = _possible_actions(definition, role_for(call, definition), state)
    may_change = bool(possible) and definition.may_change(call, row) and why_read_only(call, row) is None
    return [
        action
        for action in possible
        if action.when(call, row)
        and (call.caller.is_local if action.local_only else action.why_forbidden(call, row) is None)
        and (may_change or action.local_only or action.name in ACTIONS_FOR_ALL_ROLES)
        and why_confined(call, definition.id, action.name, row) is None
    ]


def why_read_only(call: Call, row: Any) -> str | None:
    """Return why a caller with the role `restricted` may not change this row; otherwise None.

    This is only an early check: the state machine decides again when it applies a command.
    """
    return call.index.protection.why_read_only(call.state, row) if call.role == "restricted" else None


def link_named(definition: Definition, name: str) -> Relationship | None:
    """Return the link with this name, ignoring case."""
    return next((link for link in definition.links if link.name.lower() == name.lower()), None)


def is_shown(call: Call, definition: Definition, row: Any) -> bool:
    """Whether a row appears in this caller's lists. Removed rows of most types stay listed for a few minutes."""
    removed = getattr(row, "removed", None)
    is_listed = removed is None if definition.is_written_back else call.shows(removed)
    return is_listed and definition.may_see(call, row)


def is_includeable(call: Call, link: Relationship) -> bool:
    """Whether `include=` may embed this link: its target type must be visible to the caller, and not ephemeral."""
    target = BY_ID[link.type]
    return is_visible(call, target) and not target.is_ephemeral


LARGE_BYTES = 1024 * 1024
"""Above this size a response is large: it is copied in pieces, and may be rejected under load."""
MAX_WRITTEN_BYTES = 256 * 1024 * 1024
"""Maximum total size of all responses being serialized at once; beyond it, large ones are rejected."""
TOO_MANY_LARGE = "too many large answers at once: try again in a moment, or ask for fewer rows (limit=100)"
"""The error message when MAX_WRITTEN_BYTES is exceeded."""


@dataclass(slots=True, eq=False, weakref_slot=True)
class ResourceWriter:
    """Serializes the resources of one response one by one, to keep each step short, and limits their total size."""

    left: int = MAX_RESPONSE_BYTES
    """Bytes that the response may still grow by."""
    written: int = 0
    """Bytes serialized so far."""
    is_list: bool = False
    """Whether the response is a list, in which embedded resources count twice: alone, and within their parent."""
    _included: int = 0
    """Bytes of included resources still to be copied into their parent; lets the size check fail before that copy."""

    def __post_init__(self) -> None:
        _WRITERS.add(self)

    def write(self, resource: Json, *, is_included: bool = False) -> msgspec.Raw:
        """Serialize a resource; raise ApiError if the response gets too large.

        Set `is_included` for a resource that will be embedded in another.
        """
        return self.count(msgspec.json.encode(resource), is_included=is_included)

    def count(self, text: bytes, *, is_included: bool = False) -> msgspec.Raw:
        """Count an already serialized resource against the limits; raise ApiError if the response gets too large."""
        self.left -= len(text)
        self.written += len(text)
        self._included = self._included + len(text) if is_included and self.is_list else 0
        if self.written > LARGE_BYTES and sum(each.written for each in _WRITERS) > MAX_WRITTEN_BYTES:
            raise ApiError("Service Unavailable", TOO_MANY_LARGE, extra={"mayHaveHappened": True})
        if self.left < self._included:
            detail = f"the answer has more than {MAX_RESPONSE_BYTES >> 20} MiB"
            detail += ": ask for fewer rows (limit=100), or no include"
            raise ApiError("MaxLimitExceeded", detail, field="limit")
        return msgspec.Raw(text)


_WRITERS: WeakSet[ResourceWriter] = WeakSet()
"""Writers of unfinished answers."""


async def encode_in_pieces(body: Json) -> bytes:
    """Serialize a response body, letting other tasks run while large lists of serialized resources are copied.

    Such a copy is slow, since fresh memory costs 2 ms per MiB.
    """
    lists = {name: value for name, value in body.items() if type(value) is list and _is_large(value)}
    if not lists:
        return msgspec.json.encode(body)
    # JSON has no zero bytes.
    first, *others = msgspec.json.encode(body | dict.fromkeys(lists, msgspec.Raw(b"[\0]"))).split(b"\0")
    text = BytesIO()
    text.write(first)
    for rows, following in zip(lists.values(), others, strict=True):
        async for piece in with_checkpoints(_pieces(rows)):
            text.write(piece)
        text.write(following)
    return text.getvalue()


def _is_large(rows: list[Any]) -> bool:
    return bool(rows) and isinstance(rows[0], msgspec.Raw) and sum(map(len, rows)) > LARGE_BYTES


def _pieces(rows: list[msgspec.Raw]) -> Iterator[memoryview | None]:
    """Yield the rows with commas between them, and a pause within each large one."""
    for place, row in enumerate(rows):
        if place:
            yield memoryview(b",")
        for start in range(0, len(row), LARGE_BYTES):
            if start:
                yield None
            yield memoryview(row)[start : start + LARGE_BYTES]


async def embed(call: Call, definition: Definition, row: Any, names: Iterable[str], writer: ResourceWriter) -> Values:
    """Render the resources that `row` links to, for the query parameter `include=`; return them by link name.

    `names` are the links to follow; unknown and hidden links are skipped. `writer` enforces the response's size limit.
    """
    embedded: Values = {}
    for name in names:
        link = link_named(definition, name)
        if link is None or link.name in embedded or not is_includeable(call, link):
            continue
        target = BY_ID[link.type]
        followed = await follow(call, link, row)
        if link.many:
            shown = filter_rows(followed, partial(is_shown, call, target))
            embedded[link.name] = [
                writer.write(render(call, target, child), is_included=True)
                async for child in with_checkpoints(shown, RENDERED_AT_A_TIME)
            ]
        else:
            may_see = followed is not None and target.may_see(call, followed)
            embedded[link.name] = render(call, target, followed) if may_see else None
    return embedded


async def follow(call: Call, link: Relationship, row: Any) -> Any:
    """Return the row or rows to which a link of `row` leads; other tasks may run during a long computation."""
    if link.prepare is not None:
        await finish(link.prepare(call, row))
    return link.follow(call, row)


def as_role(call: Call, definition: Definition) -> Call:
    """Return a copy of `call` whose role is the caller's effective role for this type."""
    return replace(call, role=role_for(call, definition))
