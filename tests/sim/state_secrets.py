"""Passwords of registries in the scene of the state: typed by people, sealed, and looked after by the hosts.

Each host does what node.plan.host.secret_keys says from what it has applied.  A password must stay readable for as
long as any host that has its key is there, and in the end to all hosts of its environment and to nobody else.
"""

from collections.abc import Iterable, Sequence
from random import Random

from node.capabilities.keys.secret_keys import command_for
from node.commands import (
    CreateRegistryCredential,
    CreateSecret,
    RestartContainer,
    SingleCommand,
    UpdateRegistryCredential,
    UpdateSecret,
)
from node.engine.memory import PRIVATE_REGISTRY
from node.model import (
    DEFAULT_ENVIRONMENT_ID,
    SILENT_ENGINE,
    Container,
    Done,
    RegistryCredential,
    Result,
    SecretMount,
    State,
    host_of_node,
)
from node.model.sealing import open_key, open_secret, seal_secret
from node.model.secret_purposes import file_purpose, password_purpose
from node.plan.host.secret_keys import plan_secrets
from node.plan.leader.services.rotation import WHY
from node.state.secrets import keys_of, living_seal_names
from node.state.tables.secret_files import secrets_by_name
from tests.sim.state_parts import Seat

TYPED = "typed-"
"""Begins the uuid of a login whose password is real; the others that people wish for are sealed to nothing."""
MOUNT = SecretMount("file", "/run/secrets/file")


def type_value(state: State, rng: Random) -> SingleCommand | None:
    """Return what a node makes of a new value for the secret of MOUNT, if there is a key."""
    keys = keys_of(state, DEFAULT_ENVIRONMENT_ID)
    if not keys:
        return None
    secret = seal_secret(keys[-1], rng.randbytes(8), file_purpose(TYPED), rng)
    if row := secrets_by_name(state, DEFAULT_ENVIRONMENT_ID).get(MOUNT.name):
        return UpdateSecret(id=row.id, secret=secret)
    return CreateSecret(uuid=TYPED, environment_id=DEFAULT_ENVIRONMENT_ID, name=MOUNT.name, secret=secret)


def lacks_value(state: State, row: Container) -> bool:
    """Whether a container's secret was lost with the last host that could read it."""
    return any(secrets_by_name(state, row.environment_id)[mount.name].secret is None for mount in row.launch.secrets)


def is_outdated(state: State, row: Container) -> bool:
    """Whether a container runs with an old value."""
    if not row.launch.secrets or row.removed is not None or (row.desired, row.seen.status) != ("running", "running"):
        return False
    return row.seen.secrets_version != secrets_by_name(state, row.environment_id)[MOUNT.name].version


def why_not_rotated(state: State) -> str | None:
    """Return which container has an old value, although its service does not say so."""
    for each in state.containers.values():
        is_done = each.service_id is None or state.services[each.service_id].state == "active"
        # A host whose Docker is said to be down restarts nothing; it follows when Docker is back.
        is_reachable = each.host_id is not None and state.hosts[each.host_id].engine_trouble not in SILENT_ENGINE
        if is_done and is_reachable and is_outdated(state, each) and not lacks_value(state, each):
            return f"{each.name} runs with the old value of a secret"
    return None


def rotates_several(commands: Iterable[SingleCommand], state: State) -> bool:
    """Whether one plan restarts two units of a service for their secrets."""
    rows = [
        state.containers.get(each.id) for each in commands if isinstance(each, RestartContainer) and each.why == WHY
    ]
    units = {row.deployment_unit: row.service_id for row in rows if row is not None}
    return len(set(units.values())) < len(units)


def type_password(state: State, rng: Random) -> SingleCommand | None:
    """Return what a node makes of a password that somebody has typed, if there is a registry to use it at."""
    registries = [row for row in state.registries.values() if row.address == PRIVATE_REGISTRY and row.removed is None]
    if not registries:
        return None
    registry, name = rng.choice(registries), f"user{rng.randrange(100)}"
    keys = keys_of(state, registry.environment_id)
    if not keys:
        return None
    return CreateRegistryCredential(
        uuid=f"{TYPED}{rng.getrandbits(64):016x}",
        registry_id=registry.id,
        username=name,
        secret=seal_secret(keys[-1], name[::-1], password_purpose(registry.address), rng),
    )


def duties_of(seat: Seat, rng: Random, *, is_alone: bool = False) -> Iterable[SingleCommand]:
    """Yield what a host does for the keys that it has: its turn comes later, the more hosts are before it."""
    if seat.state is not None and seat.is_current:
        for duty in plan_secrets(seat.state, seat.node):
            if is_alone or rng.random() < 0.5**duty.turn:
                command = command_for(seat.state, duty, seat.seal_private, rng)
                if command is not None:
                    yield command


class SecretsChecker:
    """Knows which passwords are real, and looks whether they can be read."""

    def __init__(self) -> None:
        self._changed: set[int] = set()
        """Logins that somebody has put something else into."""

    def is_real(self, row: RegistryCredential) -> bool:
        return row.uuid.startswith(TYPED) and row.id not in self._changed

    def note(self, command: SingleCommand, result: Result) -> None:
        if isinstance(command, UpdateRegistryCredential) and isinstance(result, Done):
            self._changed.add(command.id)

    def find_lost(self, before: State | None, after: State) -> str | None:
        """Return which password an entry has taken away although a host could read it."""
        if before is None or before.registry_credentials is after.registry_credentials:
            return None
        living = living_seal_names(after)
        for row in after.registry_credentials.values():
            old = before.registry_credentials.get(row.id)
            if old is None or old.secret is None or row.secret is not None or row.removed is not None:
                continue
            if self.is_real(row) and living & before.environment_keys[old.secret.key_id].copies.keys():
                return f"the password of {row.username} is gone, and there is a host that could read it"
        return None

    def why_not_kept(self, state: State, seats: Sequence[Seat]) -> str | None:
        """Return what hosts still have to do, or who can read too much or too little."""
        living = living_seal_names(state)
        for environment_id in state.environments:
            for newest in keys_of(state, environment_id)[-1:]:
                if newest.copies.keys() - living:
                    return f"somebody who is no host has the key of environment {environment_id}"
        for seat in seats:
            if duties := plan_secrets(state, seat.node):
                return duties[0].why
            host = host_of_node(state, seat.node)
            if host is None:
                continue
            for row in state.registry_credentials.values():
                if row.environment_id == host.environment_id and row.secret is not None and self.is_real(row):
                    key = open_key(seat.seal_private, state.environment_keys[row.secret.key_id])
                    purpose = password_purpose(state.registries[row.registry_id].address)
                    if open_secret(key, row.secret, purpose) != row.username[::-1]:
                        return f"{seat.name} reads another password of {row.username}"
        return None
