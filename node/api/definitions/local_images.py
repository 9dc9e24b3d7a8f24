"""API actions for local images, which are built on a host or pushed to one, and never come from a registry.

An environment lists them; a host builds, loads and removes them.  Restricted and readonly members cannot run the host
actions, and each of these is audited.

Builds and pushes run over a websocket, which the client opens with a ticket: a signed token from the action's response.
"""

from collections.abc import Mapping
from typing import Any

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.definition import Action, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, REQUIRED
from node.api.definitions.streams import HOLDER, SocketAccess, holder_of
from node.api.derived.index import Index
from node.auth.access import confinement_of, effective_role
from node.capabilities.images.plan import find_image_users
from node.http.server.errors import ApiError
from node.model import Confinement, Container, Environment, Host, Service
from node.model.local_images import COPY, MAX_ALIASES, MAX_NAME, PREFIX, BuildOptions, is_image_name
from node.peers.stream_messages import AddImage, RemoveImage
from node.ports import EngineError
from node.runtime.slices import in_slices
from node.state.protection import launches_in

IMAGE = "image"
"""The name of the ticket claim that holds the host and the build or push request."""
MAX_USERS = 20
"""Most entries in an image's `usedBy` list."""
_STATES = frozenset({"active", "inactive"})
_NAME = define("string", CREATE | REQUIRED, max_length=MAX_NAME)


class ImageList(msgspec.Struct, frozen=True):
    """The local images that hosts have reported, and the CPU architecture of each host."""

    images: list[Values]
    architectures: dict[str, str]
    """CPU architectures by the API id of the host."""
    id: None = None
    """Always None: this response is not stored, so it has no resource id."""


def _input(name: str, fields: Mapping[str, Any]) -> Definition:
    return Definition(id=name, plural=f"{name}s", fields=fields, acl={"admin": "c", "project": "c"})


LOCAL_IMAGES = (
    _input(
        "buildImageInput",
        {
            "aliases": define("array[string]", CREATE, description=f"up to {MAX_ALIASES} further names of the image"),
            "args": define("map[string]", CREATE, is_private=True),
            "dockerfile": define("string", CREATE, description="the path of the Dockerfile in the build context"),
            "extraHosts": define("array[string]", CREATE),
            "hasSecrets": define(
                "boolean",
                CREATE,
                description="whether the upload begins with a line of JSON: the base64 value of each secret, by its id",
            ),
            "labels": define("map[string]", CREATE),
            "name": _NAME,
            "needsBuildkit": define(
                "boolean", CREATE, description="whether to fail instead of using Docker's classic builder"
            ),
            "network": define("enum", CREATE, options=("default", "host", "none")),
            "noCache": define("boolean", CREATE),
            "pull": define("boolean", CREATE),
            "remote": define(
                "string", CREATE, is_private=True, description="the URL of the build context, such as a git repository"
            ),
            "target": define("string", CREATE),
        },
    ),
    _input("loadImageInput", {"name": _NAME}),
    _input("removeImageInput", {"image": define("string", CREATE | REQUIRED, max_length=255)}),
    Definition(
        id="imageList",
        plural="imageLists",
        fields={
            "architectures": define(
                "map[string]", description="the CPU architecture of each host that answered, by host id"
            ),
            "images": define(
                "array[json]",
                description=(
                    "the local images: `image`, `name`, `id`, `sizeBytes`, `builtTS`, `builtOn`, `builtFor` (the stack"
                    " whose key made the image, or null), `hostIds`, `usedBy`"
                ),
            ),
        },
        acl={"admin": "", "project": ""},
        values=lambda call, row: {"images": row.images, "architectures": row.architectures, "state": None},
        is_ephemeral=True,
    ),
)
"""The request and response types of the image actions."""


async def _list(call: Call, environment_id: int, hosts: list[Host]) -> ImageList:
    found = await call.node.images.ask(hosts)
    users = await in_slices(find_image_users(call.state, environment_id))
    rows: dict[str, Values] = {}
    held = [(image, host_id) for host_id, each in found.items() for image in each.images]
    for image, host_id in sorted(held, key=lambda pair: pair[0].origin, reverse=True):
        if image.reference not in rows:
            rows[image.reference] = {
                "image": image.reference,
                "name": image.name,
                "id": image.id,
                "sizeBytes": image.size_bytes,
                "builtTS": image.origin.at,
                "builtOn": format_id("host", image.origin.host_id),
                "builtFor": format_id("environment", image.origin.stack_id or None),
                "hostIds": [],
                "usedBy": sorted(users.get(image.reference, ()))[:MAX_USERS],
            }
        rows[image.reference]["hostIds"].append(format_id("host", host_id))
    architectures = {str(format_id("host", key)): each.architecture for key, each in found.items()}
    return ImageList(list(rows.values()), architectures)


async def _of_environment(call: Call, row: Environment, data: Input) -> ImageList:
    hosts = [each for each in call.state.hosts.values() if each.environment_id == row.id and each.removed is None]
    return await _list(call, row.id, hosts)


async def _remove(call: Call, row: Host, data: Input) -> ImageList:
    try:
        await call.node.images.request(row, RemoveImage(data["image"]))
    except EngineError as error:
        raise ApiError("Conflict", f"{data['image']} stays on {row.name}: {error}") from None
    return await _list(call, row.environment_id, [row])


def _why_name_reserved(index: Index, confinement: Confinement, environment_id: int, name: str) -> str | None:
    """Return why a confined caller may not add a build called `name`: `compose up` takes a name's newest build."""
    if name == COPY:
        return f"the name {COPY} is reserved: choose another one"
    alone = (row for row in index.state.containers.values() if row.service_id is None)
    rows: list[Service | Container] = [*index.state.services.values(), *alone]
    for row in (row for row in rows if row.environment_id == environment_id and row.removed is None):
        is_user = any(each.image.startswith(f"{PREFIX}{name}:") for each in launches_in(row))
        if is_user and index.why_confined(confinement, row):
            return "a service that you may not change runs an image of this name: choose another one"
    return None


def _ticket(call: Call, row: Host, name: str, build: BuildOptions | None) -> SocketAccess:
    request, confinement = AddImage(name, build, maker=call.caller.stack_id or 0), call.confinement
    if build and len(build.aliases) > MAX_ALIASES:
        raise ApiError("InvalidFormat", f"an image has at most {MAX_ALIASES} aliases", field="aliases")
    for each in request.names:
        field = "name" if each == name else "aliases"
        if not is_image_name(each):
            raise ApiError("InvalidFormat", "a name has lower-case letters and digits, such as shop-web", field=field)
        if confinement and (why := _why_name_reserved(call.index, confinement, row.environment_id, each)):
            raise ApiError("Forbidden", why, field=field)
    claim = {"hostId": row.id, "request": msgspec.to_builtins(request)}
    return SocketAccess("imagesocket/", {IMAGE: claim}, longest="args", environment_id=row.environment_id)


def _privileged_option(options: Mapping[str, Any]) -> str | None:
    """Return an option by which a build acts as the host: in its network, or by having root fetch a URL."""
    return "network" if options.get("network") == "host" else "remote" if options.get("remote") else None


def _build(call: Call, row: Host, data: Input) -> SocketAccess:
    options = {key: value for key, value in data.items() if value and key != "name"}
    if field := _privileged_option(options):
        call.require_host_privileges(row.environment_id, f"a build with this {field}", field)
    options["isConfined"] = call.confinement is not None
    options["stackId"] = call.confinement and call.confinement.stack_id
    try:
        return _ticket(call, row, data["name"], msgspec.convert(options, BuildOptions))
    except msgspec.ValidationError as error:
        raise ApiError("InvalidFormat", str(error)) from None


def why_no_build(index: Index, claims: Mapping[str, Any], now_ms: int) -> str | None:
    """Return why the holder of a ticket may no longer build or push images, or None if that is still allowed.

    `claims` are the ticket's claims.  The holder's rights are looked up again, because they may have changed
    since the ticket was issued.
    """
    state, request = index.state, msgspec.convert(claims[IMAGE]["request"], AddImage)
    caller, environment_id = holder_of(state, claims, now_ms), claims[HOLDER]["environmentId"]
    if effective_role(caller, state, environment_id) not in ("owner", "member"):
        return "only owners and members build and push images"
    if (confinement := confinement_of(caller, state, environment_id)) is None:
        return None
    if request.build is not None and not request.build.is_confined:
        return "you have lost privileges on hosts since you asked for this build: ask again"
    return next(filter(None, (_why_name_reserved(index, confinement, environment_id, n) for n in request.names)), None)


LIST_IMAGES = Action("images", _STATES, output="imageList", answer=_of_environment, status=200)
"""The environment action `images`, which lists the local images on all of the environment's hosts."""
IMAGE_ACTIONS = (
    Action("buildimage", _STATES, input="buildImageInput", output="hostAccess", access=_build, status=200),
    Action(
        "loadimage",
        _STATES,
        input="loadImageInput",
        output="hostAccess",
        access=lambda call, row, data: _ticket(call, row, data["name"], None),
        status=200,
    ),
    Action("removeimage", _STATES, input="removeImageInput", output="imageList", answer=_remove, status=200),
)
"""The host actions that build a local image, load one that the client pushes, and remove one."""
