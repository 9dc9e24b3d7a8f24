"""The API resources `registry` and `registryCredential`, for Docker registries; passwords are never returned."""

from collections.abc import Callable, Iterator
from typing import Any, Literal

import msgspec

from node.api.calls.access import Access
from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.common import (
    CREDENTIAL_STATES,
    DEFAULT_STATES,
    account_of,
    common_fields,
    common_values,
    environment_for_new,
    find_in,
    may_see_owned,
    rows_of,
    text_or_keep,
)
from node.api.definitions.definition import Action, Creation, Deferred, Definition, Input, Relationship, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UPDATE
from node.api.definitions.storage import all_images
from node.api.derived.processes import start_states
from node.api.derived.rows import Image
from node.commands import (
    AnyCommand,
    CreateRegistry,
    CreateRegistryCredential,
    UpdateRegistry,
    UpdateRegistryCredential,
)
from node.model import Registry, RegistryCredential
from node.model.images import registry_of
from node.model.secret_purposes import password_purpose
from node.runtime.checkpoints import filter_rows

State = Literal["active", "inactive", "removed"]
"""The lifecycle state of a registry or of a credential."""

NO_PASSWORD = "no password is kept for it; none was given, or the last host that could read it is gone: set secretValue"
"""The message shown on a credential that has no stored password."""


def _registry_values(call: Call, row: Registry) -> Values:
    values = common_values(row, kind="registry", owner=row.environment_id, state=row.state)
    return {**values, "serverAddress": row.address}


def _create_registry(call: Call, data: Input) -> Creation:
    command = CreateRegistry(
        uuid=call.new_uuid(),
        environment_id=environment_for_new(call),
        address=data["serverAddress"],
        name=data.get("name"),
        description=data.get("description"),
    )
    return Creation(command)


def _update_registry(call: Call, row: Registry, data: Input) -> AnyCommand:
    return UpdateRegistry(id=row.id, name=text_or_keep(data, "name"), description=text_or_keep(data, "description"))


def _set_registry(state: State) -> Callable[..., AnyCommand]:
    def command(call: Call, row: Registry, data: Input | None = None) -> AnyCommand:
        return UpdateRegistry(id=row.id, state=state)

    return command


def _credentials_of(call: Call, row: Registry) -> list[RegistryCredential]:
    return [each for each in call.index.rows("registry_credentials") if each.registry_id == row.id]


def _images_of(call: Call, row: Registry) -> Iterator[Any]:
    """Yield the registry's images that containers of the environment use."""

    def is_from_there(image: Image) -> bool:
        return image.environment_id == row.environment_id and registry_of(image.name) == row.address

    return filter_rows(all_images(call), is_from_there)


REGISTRY = Definition(
    id="registry",
    prefix="1sp",
    plural="registries",
    fields={
        **common_fields(DEFAULT_STATES),
        "driverName": define("string", NULLABLE, max_length=255),
        "externalId": define("string", NULLABLE, max_length=128),
        "serverAddress": define("string", CREATE | REQUIRED, min_length=1, is_filter=False),
    },
    links=(
        Relationship("account", "project", account_of),
        Relationship("credentials", "registryCredential", _credentials_of, many=True, reference="registryId"),
        Relationship("images", "image", _images_of, many=True),
    ),
    actions=(
        Action("update", start_states("registry", "update"), output="storagePool", command=_update_registry),
        Action("activate", start_states("registry", "activate"), output="storagePool", command=_set_registry("active")),
        Action(
            "deactivate",
            start_states("registry", "deactivate"),
            output="storagePool",
            command=_set_registry("inactive"),
        ),
        Action("remove", start_states("registry", "remove"), output="storagePool", command=_set_registry("removed")),
    ),
    acl={"admin": "crud", "project": "crud"},
    rows=rows_of("registries"),
    find=find_in("registries"),
    may_see=may_see_owned,
    values=_registry_values,
    create=_create_registry,
    update=_update_registry,
    delete=_set_registry("removed"),
    delete_states=frozenset({"inactive"}),
)


def _credential_values(call: Call, row: RegistryCredential) -> Values:
    message = NO_PASSWORD if row.secret is None and row.removed is None else None
    values = common_values(row, kind="registryCredential", owner=row.environment_id, state=row.state, message=message)
    return {
        **values,
        "email": row.email,
        "publicValue": row.username,
        "registryId": format_id("registry", row.registry_id),
        "secretValue": None,
    }


def _create_credential(call: Call, data: Input) -> Creation:
    command = CreateRegistryCredential(
        uuid=call.new_uuid(),
        registry_id=data["registryId"],
        username=data.get("publicValue") or "",
        email=data["email"],
        name=data.get("name"),
        description=data.get("description"),
    )
    return Creation(_with_password(command, call.state.registries[data["registryId"]], data))


def _update_credential(call: Call, row: RegistryCredential, data: Input) -> AnyCommand | Deferred:
    command = UpdateRegistryCredential(
        id=row.id,
        username=text_or_keep(data, "publicValue"),
        email=data.get("email"),
        name=text_or_keep(data, "name"),
        description=text_or_keep(data, "description"),
    )
    return _with_password(command, call.state.registries[row.registry_id], data)


def _with_password(
    command: CreateRegistryCredential | UpdateRegistryCredential, registry: Registry, data: Input
) -> AnyCommand | Deferred:
    """Encrypt the password, if there is one; null, which clients send back as they read it, keeps the old one."""
    password = data.get("secretValue")
    if not password:
        return command

    async def seal(access: Access) -> AnyCommand:
        secret = await access.seal(registry.environment_id, password, password_purpose(registry.address))
        return msgspec.structs.replace(command, secret=secret)

    return seal


def _set_credential(state: State) -> Callable[..., AnyCommand]:
    def command(call: Call, row: RegistryCredential, data: Input | None = None) -> AnyCommand:
        return UpdateRegistryCredential(id=row.id, state=state)

    return command


def _instances_of(call: Call, row: RegistryCredential) -> list[Any]:
    """Return the containers that use this credential."""
    return [each for each in call.index.rows("containers") if each.launch.registry_credential_id == row.id]


REGISTRY_CREDENTIAL = Definition(
    id="registryCredential",
    prefix="1c",
    plural="registryCredentials",
    fields={
        **common_fields(CREDENTIAL_STATES),
        "email": define("string", CREATE | UPDATE | REQUIRED, min_length=1, is_filter=False),
        "publicValue": define("string", CREATE | UPDATE | NULLABLE, max_length=4096),
        "registryId": define("reference[registry]", CREATE | REQUIRED, max_length=255),
        "secretValue": define("password", CREATE | UPDATE | NULLABLE, max_length=4096),
    },
    links=(
        Relationship("account", "project", account_of),
        Relationship("instances", "instance", _instances_of, many=True),
        Relationship("registry", "registry", lambda call, row: call.state.registries.get(row.registry_id)),
    ),
    actions=(
        Action("update", start_states("registryCredential", "update"), output="credential", command=_update_credential),
        Action(
            "activate",
            start_states("registryCredential", "activate"),
            output="credential",
            command=_set_credential("active"),
        ),
        Action(
            "deactivate",
            start_states("registryCredential", "deactivate"),
            output="credential",
            command=_set_credential("inactive"),
        ),
        Action(
            "remove",
            start_states("registryCredential", "remove"),
            output="credential",
            command=_set_credential("removed"),
        ),
    ),
    acl={"admin": "crud", "project": "crud"},
    rows=rows_of("registry_credentials"),
    find=find_in("registry_credentials"),
    may_see=may_see_owned,
    values=_credential_values,
    create=_create_credential,
    update=_update_credential,
    delete=_set_credential("removed"),
)
