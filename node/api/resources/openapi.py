"""Generates the OpenAPI 3.1 document of the v1 API (https://spec.openapis.org/oas/v3.1.0).

Pure. All types and operations are derived from their `Definition`; only the conventions that they share are written
here. Unlike `/v1/schemas`, the document is the same for every role. Objects in responses are open, so that a generated
client keeps working when a release adds a field.
"""

from collections.abc import Iterator
from typing import Literal

from node.api.compose_projects import IGNORE_COMPOSE, REQUIRE_ALL_HOSTS
from node.api.definitions import BY_ID, DEFINITIONS, listed_types
from node.api.definitions.change_plans import CHANGE_PLAN
from node.api.definitions.definition import Action, Definition, Field
from node.api.definitions.stack_plans import DRY_RUN, IF_PLAN, STACK_PLAN
from node.api.definitions.unsupported import UNSUPPORTED
from node.api.resources.inputs import Mode
from node.api.resources.listing import DEFAULT_LIMIT, MAX_LIMIT
from node.api.resources.output import REVISION, Json
from node.api.resources.schemas import modifiers_of
from node.config import VERSION

Use = Literal["output"] | Mode
"""What a schema describes: a response, or the body of a request that creates or updates."""

DESCRIPTION = """\
The API of a Corral cluster, which every host serves. The names are those of Rancher 1.0: a *project* is an
environment, and an *environment* is a stack. `GET /v1/schemas` says what your own role may use.

- **Environment:** choose one with the header `X-API-Project-Id`. The key of an environment needs none.
- **Actions:** `POST …/ID/actions/NAME` is the same as `POST …/ID?action=NAME`, the URL in a resource's `actions`.
- **Filters:** lists also take `FIELD_MODIFIER=value`, such as `name_prefix=web`; lists behind links take filters, too.
- **Lenient input:** as in Rancher, unknown fields and parameters are ignored, numbers may be text, and a single value
  may stand for an array. A body that fits its schema can still get 422 for a rule that no schema expresses.
- **Browsers:** hosts send no CORS headers, so a page of another site can show this document but not call the API.

Not described are websockets, `/v1-catalog`, the proxies below `/r`, `/metrics`, webhook URLs, joining, logging in with
a browser, logging out, the parameters of log files, Rancher's types that are always empty, and its actions and input
fields that are not supported. The reference of the API in Corral's documentation describes those.
"""

_STRING: Json = {"type": "string"}
_INTEGER: Json = {"type": "integer", "format": "int64"}
_URLS: Json = {"type": "object", "additionalProperties": _STRING}
_SCALARS: dict[str, Json] = {
    "string": _STRING,
    "password": {"type": "string", "format": "password"},
    "date": {"type": "string", "format": "date-time"},
    "int": _INTEGER,
    "boolean": {"type": "boolean"},
    "json": {},
}
_IDS = ("id", "resourceId")
"""Fields that Rancher's schemas call numbers, although their values are text such as `1s3`."""
_FILE: Json = {"description": "A file.", "content": {"*/*": {}}}

_ERROR: Json = {
    "type": "object",
    "required": ["type", "status", "code"],
    "properties": {
        "type": {"type": "string", "enum": ["error"]},
        "status": {"type": "integer"},
        "code": {"type": "string", "description": "The kind of error, for programs, such as `NotUnique`."},
        "detail": {"type": ["string", "null"], "description": "What is wrong, for people. Its wording may change."},
        "fieldName": {"type": "string", "description": "The invalid field of the request."},
        "remedies": {"type": "array", "items": {"type": "object"}, "description": "Actions that help, as `remedy`."},
        "retryAfter": {"type": "integer", "description": "Seconds after which another attempt may succeed."},
        "mayHaveHappened": {"type": "boolean", "description": "With 503: whether the change may have taken effect."},
    },
}
_PAGINATION: Json = {
    "type": ["object", "null"],
    "description": "The URLs of other pages. `next` is null on the last page.",
    "properties": {
        **{name: {"type": ["string", "null"]} for name in ("first", "previous", "next")},
        "limit": {"type": "integer"},
        "partial": {"type": "boolean", "description": "Whether there are other pages."},
    },
}


def _parameter(name: str, place: str, schema: Json, description: str) -> Json:
    return {"name": name, "in": place, "required": place == "path", "description": description, "schema": schema}


_PARAMETERS = {
    each["name"]: each
    for each in (
        _parameter("id", "path", {"type": "string", "minLength": 1}, "The id of the resource, such as `1s3`."),
        _parameter("X-API-Project-Id", "header", _STRING, "The id of the environment to work in, such as `1a5`."),
        _parameter("If-Match", "header", _STRING, "Refuse with 412 unless the resource still has this `revision`."),
        _parameter("fields", "query", _STRING, "Return only `id`, `type` and these fields, separated by commas."),
        _parameter(
            "limit",
            "query",
            {"type": "integer", "default": DEFAULT_LIMIT},
            f"Resources per page, at most {MAX_LIMIT}; -1 returns all.",
        ),
        _parameter("marker", "query", _STRING, "Where the page begins; take it from the URL in `pagination.next`."),
        _parameter("sort", "query", _STRING, "The field to sort by; any that the list can be filtered by."),
        _parameter("order", "query", {"type": "string", "enum": ["asc", "desc"]}, "The direction of `sort`."),
    )
}
_LIST_PARAMETERS = ("limit", "marker", "sort", "order", "fields")

_TRUE: Json = {"type": "string", "enum": ["true"]}
_PLAN = (
    _parameter(DRY_RUN, "query", _TRUE, "Change nothing, and return the plan with status 200."),
    _parameter(IF_PLAN, "query", _STRING, "Refuse with 412 unless the plan still has this `digest`."),
)
_COMPOSE = (
    _parameter(IGNORE_COMPOSE, "query", _TRUE, "Go on even if Docker Compose has data of that name."),
    _parameter(REQUIRE_ALL_HOSTS, "query", _TRUE, "Refuse new services from compose files if a host does not answer."),
)
_HOST_REMOVAL = (
    _parameter("loseData", "query", _TRUE, "Remove the host even if data or an orchestrator's majority is lost."),
    _parameter("machine", "query", {"type": "string", "enum": ["destroy", "keep"]}, "Required for a cloud machine."),
)
_PERIOD = (_parameter("period", "query", {"type": "string", "enum": ["hour", "day"]}, "How far to look back."),)
_WITH_CHANGE_PLAN = (
    *(f"{verb}{each}" for verb in ("delete", "remove", "rollback") for each in ("Environment", "Service")),
    *(f"{verb}LoadBalancerService" for verb in ("delete", "remove", "rollback")),
    *(f"{verb}{each}" for verb in ("delete", "remove") for each in ("DnsService", "ExternalService")),
    *(f"{verb}Project" for verb in ("deactivate", "delete", "remove")),
    "restorereleaseEnvironment",
)
_OWN_PARAMETERS = {
    **dict.fromkeys(_WITH_CHANGE_PLAN, _PLAN[:1]),
    **dict.fromkeys(("createEnvironment", "upgradeEnvironment", "applyEnvironment"), (*_PLAN, *_COMPOSE)),
    "createService": _COMPOSE,
    **dict.fromkeys(("deleteHost", "removeHost"), _HOST_REMOVAL),
    **{f"getUsageOf{each}": _PERIOD for each in ("Host", "Container", "Service", "LoadBalancerService")},
    "listForecasts": (
        _parameter("lose", "query", _STRING, "Forecast the loss of these hosts; ids, separated by commas."),
        _parameter("drain", "query", _STRING, "Forecast the drain of these hosts instead."),
        _parameter("zone", "query", _STRING, "Forecast the loss of this zone instead."),
    ),
    "listHistoryEvents": (_parameter("of", "query", _STRING, "Only the events of the object with this id or name."),),
    "listProjects": (_parameter("all", "query", _TRUE, "For administrators: also the environments of others."),),
}
"""The query parameters that only single operations take, by operation id."""

_LOGIN_INPUT: Json = {
    "type": "object",
    "required": ["code"],
    "properties": {
        "code": {**_SCALARS["password"], "description": "`LOGIN:PASSWORD`."},
        "secondFactor": {**_STRING, "description": "The one-time code, if the account has a second factor."},
    },
}
_TOKEN: Json = {
    "type": "object",
    "required": ["jwt", "accountId"],
    "properties": {"jwt": {**_STRING, "description": "The bearer token of the new session."}, "accountId": _STRING},
}


def build_document() -> Json:
    """Return the OpenAPI document."""
    schemas = _Schemas()
    served = sorted(filter(_is_served, DEFINITIONS), key=lambda definition: definition.plural.lower())
    login = _operation("createToken", 201, _response("The session.", _TOKEN)) | _body(_LOGIN_INPUT)
    paths: Json = {"/v1/token": {"post": {**login, "security": []}}}
    for definition in served:
        for suffix, method, operation in _operations(definition, schemas):
            shared = _parameters("id", "X-API-Project-Id") if "{id}" in suffix else _parameters("X-API-Project-Id")
            item = paths.setdefault(f"/v1/{definition.plural.lower()}{suffix}", {"parameters": shared})
            item[method] = {"tags": [definition.plural], **operation}
            _add_own_parameters(item[method], schemas)
    return {
        "openapi": "3.1.0",
        "info": {"title": "Corral", "version": VERSION, "description": DESCRIPTION},
        "servers": [{"url": "/"}],
        "security": [{"basic": []}, {"bearer": []}],
        "tags": [{"name": definition.plural} for definition in served],
        "paths": paths,
        "components": {
            "securitySchemes": {
                "basic": {"type": "http", "scheme": "basic", "description": "The access key and secret of an API key."},
                "bearer": {"type": "http", "scheme": "bearer", "description": "The `jwt` from `POST /v1/token`."},
            },
            "parameters": _PARAMETERS,
            "responses": {"Error": _response("The request was refused, or cannot be served now.", _ref("Error"))},
            "schemas": dict(sorted(schemas.by_name.items())),
        },
    }


def _add_own_parameters(operation: Json, schemas: _Schemas) -> None:
    own = _OWN_PARAMETERS.get(operation["operationId"], ())
    operation["parameters"] += own
    if operation["operationId"] in _WITH_CHANGE_PLAN:
        plan, usual = schemas.resource(CHANGE_PLAN), operation["responses"].get("200")
        shape = {"anyOf": [usual["content"]["application/json"]["schema"], plan]} if usual else plan
        operation["responses"]["200"] = _response(
            f"{'The resource, or the' if usual else 'The'} plan of `{DRY_RUN}`.", shape
        )
    elif _PLAN[0] in own:
        operation["responses"]["200"] = _response(f"The plan, with `{DRY_RUN}`.", schemas.resource(STACK_PLAN))


def _is_served(definition: Definition) -> bool:
    """Whether a type has resources with URLs of their own."""
    return definition.values is not None and (definition.rows is not None or definition.create is not None)


class _Schemas:
    """The named schemas of a document. Each method adds the schemas that it needs, and returns a reference."""

    def __init__(self) -> None:
        self.by_name: Json = {"Error": _ERROR, "Pagination": _PAGINATION}

    def collection(self, definition: Definition) -> Json:
        """Return the schema of one page of a list."""
        name = f"{_capitalize(definition.id)}Collection"
        self.by_name[name] = {
            "type": "object",
            "required": ["type", "resourceType", "data"],
            "properties": {
                "type": {"type": "string", "enum": ["collection"]},
                "resourceType": _STRING,
                "links": _URLS,
                "data": {"type": "array", "items": self.resource(definition)},
                "pagination": _ref("Pagination"),
            },
        }
        return _ref(name)

    def resource(self, definition: Definition) -> Json:
        """Return the schema of a resource that was asked for as this type; it may have a more specific one."""
        kinds = {kind.id: self.object(kind, "output") for kind in listed_types(definition)}
        if len(kinds) == 1:
            return next(iter(kinds.values()))
        name, mapping = f"Any{_capitalize(definition.id)}", {kind: ref["$ref"] for kind, ref in kinds.items()}
        self.by_name[name] = {"oneOf": [*kinds.values()], "discriminator": {"propertyName": "type", "mapping": mapping}}
        return _ref(name)

    def object(self, definition: Definition, use: Use) -> Json:
        """Return the schema of an object of exactly this type."""
        name = _schema_name(definition, use)
        if name not in self.by_name:
            self.by_name[name] = {}  # Reserved first, since a type may contain itself.
            self.by_name[name] = self._output(definition) if use == "output" else self._input(definition, use)
        return _ref(name)

    def _output(self, definition: Definition) -> Json:
        properties: Json = {}
        for name, spec in sorted(definition.fields.items()):
            schema = _STRING if name in _IDS else self._value(spec.type, spec, "output")
            # As in Rancher, a field that is not set is shown as null, unless it has a default.
            properties[name] = _describe(_nullable(schema) if spec.nullable or spec.default is None else schema, spec)
            if spec.type == "date":
                properties[f"{name}TS"] = {**_nullable(_INTEGER), "description": f"`{name}` in Unix milliseconds."}
        if definition.values is None:
            return {"type": "object", "properties": properties}
        envelope = {
            "id": _nullable(_STRING) if definition.is_ephemeral or definition.identify else _STRING,
            "type": {"type": "string", "enum": [definition.shown_as or definition.id]},
            "links": _URLS,
            "actions": {**_URLS, "description": "The actions that you may run now."},
        }
        if definition.update is not None:
            envelope[REVISION] = {**_STRING, "description": "The value for `If-Match`; only if `fields` names it."}
        properties.pop("id", None)
        return {"type": "object", "required": ["type"], "properties": envelope | properties}

    def _input(self, definition: Definition, mode: Mode) -> Json:
        properties: Json = {}
        required = []
        for name, spec in sorted(definition.fields.items()):
            if spec.later is not None or not (spec.create if mode == "create" else spec.update):
                continue
            # Nested objects are read as on creation, even in an update.
            schema = self._value(spec.type, spec, "create")
            properties[name] = _describe(_nullable(schema) if spec.nullable and not spec.required else schema, spec)
            if mode == "create" and spec.default is not None:
                properties[name]["default"] = spec.default
            elif mode == "create" and spec.required:
                required.append(name)
        return {
            "type": "object",
            "properties": properties,
            **({"required": required} if required else {}),
            **({"additionalProperties": False} if definition.is_strict else {}),
        }

    def _value(self, type_: str, spec: Field, use: Use) -> Json:
        """Return the schema of an API type such as `array[string]`, with the limits of `spec` if it is for input."""
        wrapper, _, inner = type_.removesuffix("]").partition("[")
        match wrapper:
            case "array":
                limit = {"maxItems": spec.max_items} if spec.max_items and use != "output" else {}
                return {"type": "array", "items": self._value(inner, spec, use), **limit}
            case "map":
                return {"type": "object", "additionalProperties": self._value(inner, spec, use)}
            case "reference":
                return {"type": "string", "description": f"The id of a resource of the type `{inner}`."}
            case "enum":
                return {"type": "string", "enum": list(spec.options)}
            case _ if type_ in _SCALARS:
                return _SCALARS[type_] if use == "output" else _SCALARS[type_] | _limits(type_, spec)
        return self.object(BY_ID[type_], use)

    def filters(self, definition: Definition) -> list[Json]:
        """Return the query parameters that select the resources in which a field has a given value."""
        return [
            {"name": name, "in": "query", "schema": _STRING if name in _IDS else self._value(spec.type, spec, "output")}
            for name, spec in sorted(definition.fields.items())
            if modifiers_of(spec)
        ]


def _schema_name(definition: Definition, use: Use) -> str:
    """Return a name such as `Service`, `ServiceCreate`, `ServiceUpdate`, `LaunchConfigRequest` or `LeaveInput`."""
    name = _capitalize(definition.id)
    if use == "output" or name.endswith("Input"):
        return name
    return name + (_capitalize(use) if _is_served(definition) else "Request")


def _limits(type_: str, spec: Field) -> Json:
    limits: Json = {}
    if type_ == "int":
        limits = {"minimum": spec.min, "maximum": spec.max}
    elif type_ in ("string", "password"):
        pattern = spec.valid_chars and f"^[{spec.valid_chars}]*$"
        limits = {"minLength": spec.min_length, "maxLength": spec.max_length, "pattern": pattern}
    return {name: value for name, value in limits.items() if value is not None}


def _nullable(schema: Json) -> Json:
    if "$ref" in schema:
        return {"anyOf": [schema, {"type": "null"}]}
    if "type" not in schema:
        return schema
    options = {"enum": [*schema["enum"], None]} if "enum" in schema else {}
    return {**schema, "type": [schema["type"], "null"], **options}


def _describe(schema: Json, spec: Field) -> Json:
    return {**schema, **({"description": spec.description} if spec.description else {})}


def _operations(definition: Definition, schemas: _Schemas) -> Iterator[tuple[str, str, Json]]:
    """Yield each operation on a type, as the path below its collection, the HTTP method and the Operation Object."""
    one, many = _capitalize(definition.id), _capitalize(definition.plural)
    resource = _response("The resource.", schemas.resource(definition))
    if definition.rows is not None:
        listing = _operation(f"list{many}", 200, _response("One page.", schemas.collection(definition)))
        yield "", "get", listing | {"parameters": [*_parameters(*_LIST_PARAMETERS), *schemas.filters(definition)]}
        yield "/{id}", "get", _operation(f"get{one}", 200, resource, "fields")
    if definition.create is not None:
        yield "", "post", _operation(f"create{one}", 201, resource) | _body(schemas.object(definition, "create"))
    if definition.update is not None:
        body = _body(schemas.object(definition, "update"))
        yield "/{id}", "put", _operation(f"update{one}", 200, resource, "If-Match") | body
    if definition.delete is not None:
        yield "/{id}", "delete", _operation(f"delete{one}", 200, resource, "If-Match")
    for action in definition.actions:
        if action.later is None and action.name != "update":  # PUT does the same as the action `update`.
            yield f"/{{id}}/actions/{action.name}", "post", _action(definition, action, schemas)
    for action in definition.collection_actions:
        yield f"/actions/{action.name}", "post", _action(definition, action, schemas)
    if definition.rows is not None:
        yield from _links(definition, schemas)


def _links(definition: Definition, schemas: _Schemas) -> Iterator[tuple[str, str, Json]]:
    """Yield the operations that follow a type's links to resources and files, in the form of `_operations`."""
    one = _capitalize(definition.id)
    for link in definition.links:
        target, name = BY_ID[link.type], f"{_capitalize(link.name)}Of{one}"
        if target in UNSUPPORTED:
            continue
        if link.many:
            page = _response("One page.", schemas.collection(target))
            operation = _operation(f"list{name}", 200, page, *_LIST_PARAMETERS)
        else:
            operation = _operation(f"get{name}", 200, _response("The resource.", schemas.resource(target)), "fields")
        yield f"/{{id}}/{link.name.lower()}", "get", operation
    for file in definition.files:
        download = {**_FILE, "content": {file.media_type.partition(";")[0]: {}}}
        yield f"/{{id}}/{file.name.lower()}", "get", _operation(f"get{_capitalize(file.name)}Of{one}", 200, download)


def _action(definition: Definition, action: Action, schemas: _Schemas) -> Json:
    if action.command is not None:
        # The response is the changed resource, whichever `output` Rancher's schemas name.
        status, response = action.status, _response("The resource.", schemas.resource(definition))
    elif action.output is None:
        status, response = 200, _FILE
    else:
        status = 202 if action.output == definition.id else 200
        response = _response("The result.", schemas.resource(BY_ID[action.output]))
    operation = _operation(f"{action.name}{_capitalize(definition.id)}", status, response, "If-Match")
    place = ", and only over the host's unix socket" if action.local_only else ""
    operation["description"] = f"Possible in the states {', '.join(sorted(action.states))}{place}."
    return operation if action.input is None else operation | _body(schemas.object(BY_ID[action.input], "create"))


def _operation(name: str, status: int, response: Json, *parameters: str) -> Json:
    error = {"$ref": "#/components/responses/Error"}
    responses = {str(status): response, "4XX": error, "503": error}
    return {"operationId": name, "parameters": _parameters(*parameters), "responses": responses}


def _parameters(*names: str) -> list[Json]:
    return [{"$ref": f"#/components/parameters/{name}"} for name in names]


def _body(schema: Json) -> Json:
    return {"requestBody": {"required": True, "content": {"application/json": {"schema": schema}}}}


def _response(description: str, schema: Json) -> Json:
    return {"description": description, "content": {"application/json": {"schema": schema}}}


def _ref(name: str) -> Json:
    return {"$ref": f"#/components/schemas/{name}"}


def _capitalize(name: str) -> str:
    return name[0].upper() + name[1:]
