"""A host's action `bindvolume`, by which a user chooses the copy of a volume that containers use."""

from node.api.calls.call import Call
from node.api.definitions.definition import Action, Deferred, Definition, Input, define
from node.api.definitions.field_flags import CREATE, REQUIRED
from node.commands import BindVolume
from node.http.server.errors import ApiError
from node.model import Host
from node.state.volumes.mounts import is_folder

MAX_PATH = 4096


def _bind(call: Call, row: Host, data: Input) -> Deferred:
    """Look first: choosing a host without the data gives that data up."""
    call.require_host_privileges(row.environment_id, "choosing the copy of a volume", "name")
    name, starts_empty = data["name"], bool(data.get("empty"))

    async def checked(access: object) -> BindVolume:
        if not starts_empty:
            if (reply := (await call.node.volumes.find([row], [name])).get(row.id)) is None:
                raise ApiError("Conflict", f"{row.name} does not answer: try again when it is up")
            if name not in reply or (is_folder(name) and reply[name].size_bytes == 0):
                raise ApiError("Conflict", f"{row.name} has no data in {name}, so it would start empty", field="empty")
        return BindVolume(name=name, host_id=row.id, starts_empty=starts_empty)

    return checked


BIND_ACTION = Action(
    "bindvolume", frozenset({"active", "inactive"}), input="volumeBinding", output="host", command=_bind
)

VOLUME_BINDING = Definition(
    id="volumeBinding",
    plural="volumeBindings",
    fields={
        "empty": define("boolean", CREATE, description="whether containers may start without data on this host"),
        "name": define(
            "string", CREATE | REQUIRED, max_length=MAX_PATH, description="a volume's name, or the path of a folder"
        ),
    },
    acl={"admin": "", "project": ""},
)
