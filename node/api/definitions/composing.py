"""A stack's services as compose files: the action `exportconfig`, and the link `composeConfig` to an archive with both
files.

node.compose.write writes them from the current state, and not from the files that the stack was created with.
"""

import io
import zipfile

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.common import LEAVING, STACK_STATES
from node.api.definitions.definition import Action, Definition, File, Input, Values, define
from node.api.http_server.errors import ApiError
from node.api.http_server.turns import with_checkpoints
from node.compose.project import DOCKER_FILE, RANCHER_FILE, ComposeFiles, described
from node.model import Service, Stack

AT_A_TIME = 20
"""Services that are written before other tasks run: about 5 ms of work."""


def _compose_values(call: Call, row: ComposeFiles) -> Values:
    return {"dockerComposeConfig": row.docker, "rancherComposeConfig": row.rancher}


COMPOSE_CONFIG = Definition(
    id="composeConfig",
    plural="composeConfigs",
    fields={name: define("string", is_private=True) for name in ("dockerComposeConfig", "rancherComposeConfig")},
    acl={"admin": "", "project": ""},
    values=_compose_values,
    is_fleeting=True,
)
COMPOSE_CONFIG_INPUT = Definition(
    id="composeConfigInput",
    plural="composeConfigInputs",
    fields={"serviceIds": define("array[reference[service]]", "cN")},
    acl={"admin": "c", "project": "c"},
)


def _exported(call: Call, row: Stack, chosen: set[int]) -> list[Service]:
    """Return the chosen services by name, or all services of the stack if none are chosen."""
    services = {one.id: one for one in call.index.services_of_stack.get(row.id, ()) if one.state not in LEAVING}
    if strange := chosen - services.keys():
        detail = f"stack {row.name} has no service {format_id('service', min(strange))}"
        raise ApiError("InvalidReference", detail, field="serviceIds")
    return sorted((one for one in services.values() if not chosen or one.id in chosen), key=lambda one: one.name)


async def _export(call: Call, row: Stack, data: Input) -> ComposeFiles:
    # Imported late, as the reader is in node.api.definitions.stack_files.
    from node.compose.write import write_files

    chosen = _exported(call, row, set(data.get("serviceIds") or ()))
    services = [described(call.state, one) async for one in with_checkpoints(chosen, AT_A_TIME)]
    parts = [part async for part in with_checkpoints(write_files(row.name, services), AT_A_TIME)]
    return ComposeFiles("".join(part.docker for part in parts), "".join(part.rancher for part in parts))


async def _archive(call: Call, row: Stack) -> bytes:
    files = await _export(call, row, {})
    archive = io.BytesIO()
    # No times in the archive, so that equal files give an equal archive.
    with zipfile.ZipFile(archive, "w") as packed:
        packed.writestr(zipfile.ZipInfo(DOCKER_FILE), files.docker)
        packed.writestr(zipfile.ZipInfo(RANCHER_FILE), files.rancher)
    return archive.getvalue()


EXPORT_CONFIG = Action(
    "exportconfig",
    frozenset(STACK_STATES) - LEAVING,
    input="composeConfigInput",
    output="composeConfig",
    answer=_export,
    status=200,
)
COMPOSE_ARCHIVE = File("composeConfig", "application/zip", "compose.zip", _archive)
