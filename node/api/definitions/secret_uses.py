"""The API resource `secretUse`: a service or a stand-alone container that needs a secret, as a file or by reference.

These are the users that keep a secret from being removed.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.common import may_see_owned
from node.api.definitions.definition import Definition, Values, define
from node.api.definitions.field_flags import NULLABLE
from node.model import Container, Secret, Service, State
from node.runtime.checkpoints import off_loop
from node.state.tables.secret_files import launches_in_environment, secrets_by_name


class SecretUse(NamedTuple):
    """A secret, and one of its users."""

    secret: Secret
    user: Service | Container

    @property
    def key(self) -> str:
        """The API id."""
        kind = "service" if isinstance(self.user, Service) else "container"
        return f"{format_id('secret', self.secret.id)}-{format_id(kind, self.user.id)}"


def _uses(state: State, environment_id: int) -> Iterator[SecretUse]:
    secrets = secrets_by_name(state, environment_id)
    for user, launch in launches_in_environment(state, environment_id):
        yield from (SecretUse(secrets[name], user) for name in launch.secret_names if name in secrets)


async def _fetch(call: Call) -> Sequence[SecretUse]:
    def find() -> list[SecretUse]:
        owners = {row.environment_id for row in call.state.secrets.values() if may_see_owned(call, row)}
        return list({use.key: use for each in sorted(owners) for use in _uses(call.state, each)}.values())

    return await off_loop(find)


def _values(call: Call, row: SecretUse) -> Values:
    user = row.user
    named = {"accountId": format_id("project", user.environment_id), "secretId": format_id("secret", row.secret.id)}
    if isinstance(user, Container):
        return {**named, "instanceId": format_id("container", user.id), "name": user.title, "serviceId": None}
    name = f"{call.state.stacks[user.stack_id].name}/{user.name}"
    return {**named, "instanceId": None, "name": name, "serviceId": format_id("service", user.id)}


SECRET_USE = Definition(
    id="secretUse",
    plural="secretUses",
    fields={
        "accountId": define("reference[project]"),
        "id": define("string"),
        "instanceId": define("reference[container]", NULLABLE, description="the user, if it belongs to no service"),
        "name": define("string", description="the user's name; for a service, `STACK/SERVICE`"),
        "secretId": define("reference[secret]"),
        "serviceId": define("reference[service]", NULLABLE, description="the user, also if only a rollback needs it"),
    },
    acl={"admin": "r", "project": "r"},
    fetch=_fetch,
    rows=lambda call: call.fetched,
    find=lambda call, text: next((row for row in call.fetched if row.key == text), None),
    identify=lambda row: row.key,
    may_see=lambda call, row: may_see_owned(call, row.secret),
    values=_values,
)
