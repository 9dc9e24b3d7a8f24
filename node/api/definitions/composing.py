"""Export of a stack as compose files: the action `exportconfig`, and the link `composeConfig` to a zip archive.

node.compose.write generates them from the current state, not from the files that the stack was created with.
"""

import io
from functools import partial
lazy import zipfile

from msgspec.structs import replace

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.calls.password_hashes import hide_hashes
from node.api.definitions.common import REMOVAL_STATES, STACK_STATES
from node.api.definitions.definition import Action, Definition, File, Input, Values, define
from node.api.definitions.domain_options import visible_domains
from node.api.definitions.field_flags import CREATE, NULLABLE
from node.compose.project import DOCKER_FILE, RANCHER_FILE, ComposeFiles, to_compose_service
from node.http.server.errors import ApiError
from node.model import Service, Stack
from node.runtime.checkpoints import list_off_loop, off_loop
from node.state.volumes.standbys import standby_seconds
lazy from node.compose.write import write_files


def _compose_values(call: Call, row: ComposeFiles) -> Values:
    return {"dockerComposeConfig": row.docker, "rancherComposeConfig": row.rancher}


COMPOSE_CONFIG = Definition(
    id="composeConfig",
    plural="composeConfigs",
    fields={name: define("string", is_private=True) for name in ("dockerComposeConfig", "rancherComposeConfig")},
    acl={"admin": "", "project": ""},
    values=_compose_values,
    is_ephemeral=True,
)
"""The response of `exportconfig`: the texts of docker-compose.yml and rancher-compose.yml."""
COMPOSE_CONFIG_INPUT = Definition(
    id="composeConfigInput",
    plural="composeConfigInputs",
    fields={"serviceIds": define("array[reference[service]]", CREATE | NULLABLE)},
    acl={"admin": "c", "project": "c"},
)
"""The request body of `exportconfig`: the services to export, by default all but the built-in balancer."""


def _exported(call: Call, row: Stack, chosen: set[int]) -> list[Service]:
    """Return the chosen services by name, or all services of the stack if none are chosen."""
    services = {one.id: one for one in call.index.services_of_stack.get(row.id, ()) if one.state not in REMOVAL_STATES}
    if unknown := chosen - services.keys():
        detail = f"stack {row.name} has no service {format_id('service', min(unknown))}"
        raise ApiError("InvalidReference", detail, field="serviceIds")
    # The built-in balancer is left out: it is created automatically wherever services have domains.
    own = (one for one in services.values() if one.balancer is None or not one.balancer.is_built_in)
    return sorted((one for one in own if not chosen or one.id in chosen), key=lambda one: one.name)


async def _export(call: Call, row: Stack, data: Input) -> ComposeFiles:
    chosen = _exported(call, row, set(data.get("serviceIds") or ()))
    chosen = [replace(one, domains=visible_domains(call, one)) for one in chosen]
    services = await list_off_loop(to_compose_service(call.state, one) for one in chosen)
    parts = await list_off_loop(write_files(row.name, services, row.is_isolated, standby_seconds(call.state, row)))
    texts = await off_loop(lambda: ["".join(p.docker for p in parts), "".join(p.rancher for p in parts)])
    return ComposeFiles(*hide_hashes(call, row, texts))


async def _archive(call: Call, row: Stack) -> bytes:
    return await off_loop(partial(_zipped, await _export(call, row, {})))


def _zipped(files: ComposeFiles) -> bytes:
    archive = io.BytesIO()
    # No times in the archive, so that equal files give an equal archive.
    with zipfile.ZipFile(archive, "w") as packed:
        packed.writestr(zipfile.ZipInfo(DOCKER_FILE), files.docker)
        packed.writestr(zipfile.ZipInfo(RANCHER_FILE), files.rancher)
    return archive.getvalue()


EXPORT_CONFIG = Action(
    "exportconfig",
    frozenset(STACK_STATES) - REMOVAL_STATES,
    input="composeConfigInput",
    output="composeConfig",
    answer=_export,
    status=200,
)
COMPOSE_ARCHIVE = File("composeConfig", "application/zip", "compose.zip", _archive)
"""The stack link `composeConfig`, which downloads both compose files as a zip archive."""
