"""The API resource `secret`: an encrypted value that containers get as a file.  Values are never returned."""

import msgspec
from msgspec.structs import replace

from node.api.calls.access import Access
from node.api.calls.call import Call
from node.api.definitions.common import (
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
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UNIQUE, UPDATE
from node.api.definitions.stack_secrets import MAX_BASE64, read_value
from node.commands import AnyCommand, CreateSecret, RemoveSecret, UpdateSecret
from node.model import Secret
from node.model.secret_purposes import file_purpose
from node.replica_ports import Unavailable
from node.state.rules.engine import MAX_UID
from node.state.tables.secret_files import MAX_MODE, MAX_NAME, MAX_TARGET, NAME_CHARS

NO_VALUE = "its value is lost, because the last host that could read it is gone: set it again"
"""The message shown on a secret that no host can decrypt any more."""
_ACTIVE = frozenset({"active"})


class Comparison(msgspec.Struct, frozen=True):
    """The response of the action `compare`: whether the value that the client sent equals the stored secret."""

    is_equal: bool


def _values(call: Call, row: Secret) -> Values:
    message = NO_VALUE if row.secret is None and row.removed is None else None
    values = common_values(row, kind="secret", owner=row.environment_id, state=row.state, message=message)
    return {**values, "value": None, "version": row.version}


def _create(call: Call, data: Input) -> Creation:
    value, uuid, environment_id = read_value(data), call.new_uuid(), environment_for_new(call)

    async def seal(access: Access) -> AnyCommand:
        return CreateSecret(
            uuid=uuid,
            environment_id=environment_id,
            name=data["name"],
            description=data.get("description"),
            secret=await access.seal(environment_id, value, file_purpose(uuid)),
        )

    return Creation(seal)


def _update(call: Call, row: Secret, data: Input) -> AnyCommand | Deferred:
    """Update a secret.

    A null, which clients send back as they read it, keeps the value.  A value that no host can compare with the stored
    one counts as new.
    """
    command = UpdateSecret(id=row.id, description=text_or_keep(data, "description"))
    if data.get("value") is None:
        return command
    value = read_value(data)

    async def seal(access: Access) -> AnyCommand:
        same_as = row.version if await call.node.comparer.has_value(row, value) else None
        secret = await access.seal(row.environment_id, value, file_purpose(row.uuid))
        return replace(command, secret=secret, same_as=same_as)

    return seal


async def _compare(call: Call, row: Secret, data: Input) -> Comparison:
    is_equal = await call.node.comparer.has_value(row, read_value(data))
    if is_equal is None:
        raise Unavailable(f"no host that can read the secret {row.name} answers: see `node host ls`", 2.0)
    return Comparison(is_equal)


def _remove(call: Call, row: Secret, data: Input | None = None) -> AnyCommand:
    return RemoveSecret(id=row.id)


SECRET = Definition(
    id="secret",
    prefix="1sec",
    plural="secrets",
    fields={
        **common_fields(("active", "removed")),
        "name": define("string", CREATE | REQUIRED | UNIQUE, min_length=1, max_length=MAX_NAME, valid_chars=NAME_CHARS),
        "value": define(
            "password",
            CREATE | UPDATE | NULLABLE | REQUIRED,
            max_length=MAX_BASE64,
            is_filter=False,
            description="the secret's value, in base64; never returned",
        ),
        "version": define("int", description="the version of the value, which rises with each new value"),
    },
    links=(Relationship("account", "project", account_of),),
    actions=(
        Action("update", _ACTIVE, output="secret", command=_update),
        Action("remove", _ACTIVE, output="secret", command=_remove),
        Action(
            "compare", _ACTIVE, input="secretComparisonInput", output="secretComparison", answer=_compare, status=200
        ),
    ),
    acl={"admin": "crud", "project": "crud"},
    rows=rows_of("secrets"),
    find=find_in("secrets"),
    may_see=may_see_owned,
    values=_values,
    create=_create,
    update=_update,
    delete=_remove,
)
SECRET_COMPARISON_INPUT = Definition(
    id="secretComparisonInput",
    plural="secretComparisonInputs",
    fields={
        "value": define(
            "password",
            CREATE | REQUIRED,
            max_length=MAX_BASE64,
            description="the value to compare with the secret's, in base64",
        )
    },
    acl={"admin": "c", "project": "c"},
)
SECRET_COMPARISON = Definition(
    id="secretComparison",
    plural="secretComparisons",
    fields={"equal": define("boolean")},
    acl={"admin": "", "project": ""},
    values=lambda call, row: {"equal": row.is_equal},
    is_ephemeral=True,
)
SECRET_MOUNT = Definition(
    id="secretMount",
    plural="secretMounts",
    fields={
        "gid": define("int", CREATE, default=0, min=0, max=MAX_UID),
        "image": define("string", CREATE, max_length=255, description="the local image with large, encrypted content"),
        "kind": define(
            "enum",
            CREATE,
            options=("file", "folder", "project-file", "project-folder"),
            description=(
                "how the secret is delivered: a `file` or `folder` is mounted read-only.  "
                "For a `folder`, the secret is an archive.  "
                "A `project-file` or `project-folder` updates the named volume at `target`, or is a read-only copy "
                "(docs/guides/deploying.md)"
            ),
        ),
        "mode": define(
            "int",
            CREATE,
            default=0o444,
            min=0,
            max=MAX_MODE,
            description="the file's permission bits, as a decimal number: 256 is octal 400",
        ),
        "name": define(
            "string",
            CREATE | REQUIRED,
            min_length=1,
            max_length=MAX_NAME,
            valid_chars=NAME_CHARS,
            description="the name of the secret",
        ),
        "shared": define("boolean", CREATE, description="whether several containers may write to the mount's volume"),
        "target": define(
            "string",
            CREATE | REQUIRED,
            max_length=MAX_TARGET,
            description="the absolute path in the container",
        ),
        "uid": define("int", CREATE, default=0, min=0, max=MAX_UID),
    },
    acl={"admin": "c", "project": "c"},
)
"""One entry of a launch config's `secrets`: a secret, and where and how a container gets it."""
SECRETS = (SECRET, SECRET_COMPARISON, SECRET_COMPARISON_INPUT, SECRET_MOUNT)
"""All API types of this module."""
