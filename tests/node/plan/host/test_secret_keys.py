"""Whatever happens to hosts, in the end each can read its environment's secrets, and no others can.

Whole lives from one seed, with real boxes: hosts come, go and are drained, voters change, people add secrets, and each
host acts on a state that may be old.
"""

from collections.abc import Callable
from random import Random

import msgspec
import pytest

from node.capabilities.keys.secret_keys import command_for
from node.commands import (
    AddEnvironmentKey,
    AnyCommand,
    CreateEnvironment,
    CreateRegistry,
    CreateRegistryCredential,
    RemoveHost,
    SealCaKey,
    SetHostState,
    UpdateRegistryCredential,
)
from node.model import DEFAULT_ENVIRONMENT_ID, Done, Registry, SealedSecret, State
from node.model.sealing import open_copy, open_secret, seal_secret
from node.model.secret_purposes import password_purpose
from node.plan.host.secret_keys import MakeKey, Reseal, ShareKey, key_holders, plan_secrets, would_lose_secrets
from node.state.apply import apply
from node.state.secrets import keys_of, living_seal_names, purpose_of, secrets_of
from protocol.errors import AuthenticityError
from protocol.ids import NodeId
from protocol.seal import new_private_key, public_of
from tests.fakes.states import admit, done, found, node_id, only_host

SEEDS = range(30)
HOSTS = 7
SETTLE_ROUNDS = 40
DEV, TEST = DEFAULT_ENVIRONMENT_ID, 7


NODES = [node_id(number) for number in range(1, HOSTS + 1)]


class Life:
    """One cluster from one seed, its log being a list of states."""

    def __init__(self, seed: int) -> None:
        self.rng = Random(seed)
        self.states = [found()]
        self.told: dict[int, str] = {}
        """What people were told is kept, by login."""
        self.private: dict[NodeId, bytes] = {}
        """What each node opens boxes with now."""
        self.lost: list[tuple[NodeId, bytes]] = []
        """The keys that nodes had before they were installed again: an attacker may have found them."""
        self.submit(CreateEnvironment(uuid="test", name="Test"))
        self.submit(CreateRegistry(uuid="r1", environment_id=DEV, address="quay.io"))
        self.submit(CreateRegistry(uuid="r2", environment_id=TEST, address="registry.example"))

    @property
    def state(self) -> State:
        return self.states[-1]

    def submit(self, command: AnyCommand) -> Done | None:
        before, applied = self.state, apply(self.state, command, at=len(self.states))
        self.states.append(applied.state)
        self.check_losses(before)
        return applied.result if isinstance(applied.result, Done) else None

    def check_losses(self, before: State) -> None:
        """A secret is gone only when no host is left that could open it."""
        living = living_seal_names(self.state)
        for row in before.registry_credentials.values():
            if row.secret is not None and self.state.registry_credentials[row.id].secret is None:
                assert not living & before.environment_keys[row.secret.key_id].copies.keys()
                del self.told[row.id]

    def join(self, number: int, environment_id: int) -> None:
        """A node joins, or joins once more, with keys of its own."""
        node, private = node_id(number), new_private_key(self.rng.randbytes(32))
        command = msgspec.structs.replace(admit(number, environment_id), seal_key=public_of(private))
        if self.submit(command) is not None:
            if node in self.private:
                self.lost.append((node, self.private[node]))
            self.private[node] = private

    def step(self) -> None:
        rng = self.rng
        some = rng.choice([*self.state.hosts, 1])
        node = node_id(rng.randint(1, HOSTS))
        what = rng.choice(["join", "join", "leave", "drain", "wake", "vote", "unvote", "secret", "secret", "change"])
        match what:
            case "join":
                self.join(rng.randint(1, HOSTS), rng.choice([DEV, TEST]))
            case "leave":
                self.submit(RemoveHost(id=some))
            case "drain" | "wake":
                self.submit(SetHostState(id=some, state="active" if what == "wake" else "inactive"))
            case "vote" | "unvote":
                self.submit(SealCaKey(node=node, sealed=b"ca" if what == "vote" else None))
            case "secret":
                self.keep(rng.choice([1, 2]), self.some_state())
            case "change" if self.told:
                self.change(rng.choice(list(self.told)), self.some_state())

    def keep(self, registry: int, seen: State) -> None:
        """A user enters a password at a node that has applied no more than `seen`."""
        row = next(each for each in self.state.registries.values() if each.uuid == f"r{registry}")
        text, secret = self.seal(row, seen)
        if secret is not None:
            made = self.submit(CreateRegistryCredential(uuid=text, registry_id=row.id, secret=secret))
            self.told |= {} if made is None else {made.id: text}

    def change(self, login: int, seen: State) -> None:
        """A user enters another password."""
        text, secret = self.seal(self.state.registries[self.state.registry_credentials[login].registry_id], seen)
        if secret is not None and self.submit(UpdateRegistryCredential(id=login, secret=secret)) is not None:
            self.told[login] = text

    def seal(self, registry: Registry, seen: State) -> tuple[str, SealedSecret | None]:
        text, keys = f"password {len(self.states)}", keys_of(seen, registry.environment_id)
        return text, seal_secret(keys[-1], text, password_purpose(registry.address), self.rng) if keys else None

    def some_state(self) -> State:
        return self.states[-self.rng.randint(1, min(4, len(self.states)))]

    def act(self, node: NodeId, seen: State, patience: int) -> bool:
        """Have a host do what is its turn; return whether it did something."""
        for duty in plan_secrets(seen, node):
            if duty.turn <= patience:
                command = attempt(command_for, seen, duty, self.private[node], self.rng)
                if command is not None:
                    self.submit(command)
                    return True
        return False

    def members(self) -> list[NodeId]:
        return [host.node for host in self.state.hosts.values() if host.removed is None]

    def settle(self) -> None:
        for _ in range(SETTLE_ROUNDS):
            if not any([self.act(node, self.state, 0) for node in self.members()]):
                return
        raise AssertionError("the hosts never stop")


def read(life: Life, private: bytes, environment_id: int) -> dict[int, str]:
    """What the holder of a node's key can open of an environment's secrets, in this state or any earlier one."""
    keys = {key.id: key for state in life.states for key in state.environment_keys.values()}
    copies = {copy for key in keys.values() for name, copy in key.copies.items() if name == public_of(private).hex()}
    opened = [open_copy(private, copy) for copy in copies]
    found: dict[int, str] = {}
    for row, secret in secrets_of(life.state, environment_id):
        for key in opened:
            text = attempt(open_secret, key, secret, purpose_of(life.state, row))
            found |= {} if text is None else {row.id: text}
    return found


def attempt[T](opens: Callable[..., T], *arguments: object) -> T | None:
    try:
        return opens(*arguments)
    except AuthenticityError:
        return None


@pytest.mark.parametrize("seed", SEEDS)
def test_each_host_reads_its_environments_secrets_and_nobody_else_does(seed: int) -> None:
    life = Life(seed)
    for _ in range(100):
        life.step()
        if members := life.members():
            life.act(life.rng.choice(members), life.some_state(), patience=life.rng.choice([0, 0, 1, 9]))
    life.settle()
    state = life.state
    for environment_id in (DEV, TEST):
        told = {row.id: life.told[row.id] for row, _ in secrets_of(state, environment_id)}
        may = key_holders(state, environment_id).keys()
        for node, private in life.private.items():
            assert read(life, private, environment_id) == (told if node in may else {})
        for node, private in life.lost:
            assert node in may or read(life, private, environment_id) == {}
        own = {h.node for h in state.hosts.values() if h.removed is None and h.environment_id == environment_id}
        assert own <= may
        if any(host.state == "active" for host in state.hosts.values() if host.node in own and host.removed is None):
            assert may == own
    kept = [row.id for row in state.registry_credentials.values() if row.secret is not None]
    assert sorted(kept) == sorted(life.told)


def grown(*environments: int) -> Life:
    """Host h1, h2, … each in the environment given, h1 with the CA's key, all settled."""
    life = Life(1)
    for number, environment_id in enumerate(environments, 1):
        life.join(number, environment_id)
    life.submit(SealCaKey(node=node_id(1), sealed=b"ca"))
    life.settle()
    return life


def test_key_of_an_environment_without_hosts_is_kept_by_who_holds_the_cas_key_until_one_joins() -> None:
    life = grown(DEV, DEV)
    assert key_holders(life.state, TEST).keys() == {node_id(1)}
    life.keep(2, life.state)
    life.join(3, TEST)
    life.settle()
    assert list(read(life, life.private[node_id(3)], TEST).values()) == list(life.told.values()) != []
    assert read(life, life.private[node_id(1)], TEST) == {}


def test_last_host_that_is_drained_before_it_goes_leaves_the_secrets_behind() -> None:
    life = grown(DEV, TEST)
    life.keep(2, life.state)
    life.submit(SetHostState(id=only_host(life.state, 2).id, state="inactive"))
    life.settle()
    life.submit(RemoveHost(id=only_host(life.state, 2).id))
    life.join(3, TEST)
    life.settle()
    assert list(read(life, life.private[node_id(3)], TEST).values()) == list(life.told.values()) != []


def test_secrets_outlive_the_only_voter_when_it_is_the_last_host_of_its_environment() -> None:
    life = grown(DEV, TEST)
    life.keep(1, life.state)
    first = only_host(life.state, 1)
    assert would_lose_secrets(life.state, first)
    life.submit(SetHostState(id=first.id, state="inactive"))
    life.settle()
    assert not would_lose_secrets(life.state, first)
    life.submit(RemoveHost(id=first.id))
    life.join(3, DEV)
    life.settle()
    assert list(read(life, life.private[node_id(3)], DEV).values()) == list(life.told.values()) != []
    assert read(life, life.private[node_id(2)], DEV) == {}


def test_new_key_after_a_removal_is_one_that_the_removed_host_never_had() -> None:
    life = grown(DEV, DEV)
    life.keep(1, life.state)
    old = keys_of(life.state, DEV)[-1]
    life.submit(RemoveHost(id=only_host(life.state, 2).id))
    life.settle()
    (new,) = keys_of(life.state, DEV)
    assert new.public != old.public
    assert new.copies.keys() == {only_host(life.state, 1).seal_name}
    assert read(life, life.private[node_id(2)], DEV) == {}
    assert list(read(life, life.private[node_id(1)], DEV).values()) == list(life.told.values()) != []


def test_second_of_two_first_keys_made_at_one_moment_is_refused() -> None:
    life = Life(1)
    for number in (1, 2):
        life.join(number, DEV)
    commands = []
    for node in (node_id(1), node_id(2)):
        (duty,) = [each for each in plan_secrets(life.state, node) if each.environment_id == DEV]
        command = command_for(life.state, duty, life.private[node], life.rng)
        assert isinstance(command, AddEnvironmentKey)
        commands.append(command)
    assert [life.submit(command) is not None for command in commands] == [True, False]
    assert [key.public for key in keys_of(life.state, DEV)] == [commands[0].public]


def test_hosts_take_turns_and_those_that_are_down_come_last() -> None:
    life = Life(1)
    for number in (1, 2, 3):
        life.join(number, DEV)
    down = msgspec.structs.replace(only_host(life.state, 1), up=False)
    state = msgspec.structs.replace(life.state, hosts={**life.state.hosts, down.id: down})
    turns = {node: [d.turn for d in plan_secrets(state, node) if d.environment_id == DEV] for node in NODES}
    assert {node: turn for node, turn in turns.items() if turn} == {node_id(2): [0], node_id(3): [1], node_id(1): [2]}


def test_host_without_a_sound_key_of_its_own_holds_nobody_up() -> None:
    life = grown(DEV, DEV)
    life.submit(admit(3))
    life.submit(RemoveHost(id=only_host(life.state, 2).id))
    life.settle()
    (key,) = keys_of(life.state, DEV)
    assert key.copies.keys() == {only_host(life.state, 1).seal_name}
    assert [type(duty) for duty in plan_secrets(life.state, node_id(1))] == [ShareKey]


def test_secret_that_was_never_sealed_as_it_should_be_is_dropped_and_holds_nobody_up() -> None:
    life = grown(DEV, DEV)
    key = keys_of(life.state, DEV)[-1]
    foul = seal_secret(key, "x", password_purpose("another.example"), life.rng)
    state = done(life.state, CreateRegistryCredential(uuid="foul", registry_id=1, secret=foul))
    life.states.append(state)
    life.submit(RemoveHost(id=only_host(life.state, 2).id))
    duties = plan_secrets(life.state, node_id(1))
    assert [type(duty) for duty in duties] == [MakeKey]
    command = command_for(life.state, duties[0], life.private[node_id(1)], life.rng)
    assert command is not None
    life.submit(command)
    (duty,) = plan_secrets(life.state, node_id(1))
    assert isinstance(duty, Reseal)
    reseal = command_for(life.state, duty, life.private[node_id(1)], life.rng)
    assert reseal is not None
    after = done(life.state, reseal)
    assert [row.secret for row in after.registry_credentials.values()] == [None]
    assert len(keys_of(after, DEV)) == 1
