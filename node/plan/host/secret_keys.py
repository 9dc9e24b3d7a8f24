"""Plans the distribution and rotation of environment keys, with which secrets are sealed (encrypted).

Pure and level-triggered. Each environment's key is held by its hosts. If none of them is active, the holders of the CA
key get a copy too, since they could join the environment anyway. If a host has a key that it should not have, the key
is rotated and all secrets are resealed. Several hosts could do each task, so they try in a fixed order. Secrets that
belong to no environment use a cluster-wide key, which all managers hold.

When the last holder is removed, the secrets are deleted. So `node leave` deactivates the last host of an environment
first, which leaves time to share the key.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

import msgspec

from node.model import (
    CLUSTER_WIDE,
    DomainCertificate,
    DomainIssuer,
    EnvironmentKey,
    Host,
    JoinToken,
    SealedSecret,
    State,
)
from node.state.secrets import SecretRow, secret_rows, secrets_of
from node.steps import Steps, finish
from protocol.ids import NodeId

RESEAL_BYTES = 256 * 1024
"""Approximate size limit of the command for one `Reseal` task. Further secrets go into later tasks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyTask:
    """A key management task that this host may perform for an environment."""

    environment_id: int
    turn: int
    """This host's position among the hosts that could do the task. 0 goes first, and the others are fallbacks."""
    why: str


@dataclass(frozen=True, slots=True, kw_only=True)
class MakeKey(KeyTask):
    """The task of generating a new key for the environment, and giving a copy to each host in `hosts`."""

    after: int
    """The id of the key that the new one replaces; 0 if there is none."""
    hosts: tuple[Host, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class ShareKey(KeyTask):
    """The task of giving a copy of `key`, which this host holds, to each host in `hosts`."""

    key: EnvironmentKey
    hosts: tuple[Host, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Reseal(KeyTask):
    """Decrypt secrets with `key` and encrypt them with the key `to`."""

    key: EnvironmentKey
    to: EnvironmentKey
    secrets: tuple[tuple[SecretRow, SealedSecret], ...]


AnyKeyTask = MakeKey | ShareKey | Reseal


class _Index(msgspec.Struct, frozen=True):
    """Hosts, keys and secrets of a state, grouped so that no environment has to search them all."""

    hosts: list[Host] = msgspec.field(default_factory=list)
    """All hosts of the cluster."""
    guards: list[Host] = msgspec.field(default_factory=list)
    """The hosts that have the CA key."""
    own: dict[int, list[Host]] = msgspec.field(default_factory=dict)
    """Environment id → its hosts."""
    by_seal_name: dict[str, list[Host]] = msgspec.field(default_factory=dict)
    keys: dict[int, list[EnvironmentKey]] = msgspec.field(default_factory=dict)
    """Environment id → its keys; the last is in use."""
    secrets: dict[int, list[tuple[SecretRow, SealedSecret]]] = msgspec.field(default_factory=dict)
    """By the id of the key that they are sealed to."""

    def holders(self, key: EnvironmentKey) -> list[Host]:
        return [host for name in key.copies for host in self.by_seal_name.get(name, ())]

    def key_holders(self, environment_id: int) -> Mapping[NodeId, Host]:
        return _key_holders_among(environment_id, self.own.get(environment_id, ()), self.guards, self.hosts)


def _index_steps(state: State) -> Steps[_Index]:
    index = _Index()
    for host in state.hosts.values():
        if host.removed is None:
            index.hosts.append(host)
            index.own.setdefault(host.environment_id, []).append(host)
            index.by_seal_name.setdefault(host.seal_name, []).append(host)
            if host.node in state.sealed_ca_keys:
                index.guards.append(host)
        yield
    for _, key in sorted(state.environment_keys.items()):
        index.keys.setdefault(key.environment_id, []).append(key)
        yield
    for row in secret_rows(state):
        if row.secret is not None:
            index.secrets.setdefault(row.secret.key_id, []).append((row, row.secret))
        yield
    return index


def key_holders(state: State, environment_id: int) -> Mapping[NodeId, Host]:
    """Return the hosts that should have an environment's key, regardless of which hosts have a copy now."""
    living = [host for host in state.hosts.values() if host.removed is None]
    own = [host for host in living if host.environment_id == environment_id]
    return _key_holders_among(
        environment_id, own, [host for host in living if host.node in state.sealed_ca_keys], living
    )


def _key_holders_among(
    environment_id: int, own: Sequence[Host], ca_holders: Iterable[Host], living: Iterable[Host]
) -> Mapping[NodeId, Host]:
    managers = (host for host in living if not host.is_worker)
    if environment_id == CLUSTER_WIDE:
        return {host.node: host for host in managers}
    if any(host.state == "active" for host in own):
        return {host.node: host for host in own}
    # If no other host has the CA key, there are few others, and one of them gets it when the environment's hosts leave.
    others = _hosts_outside(environment_id, ca_holders) or _hosts_outside(environment_id, managers)
    return {host.node: host for host in (*own, *others)}


def _hosts_outside(environment_id: int, hosts: Iterable[Host]) -> list[Host]:
    return [host for host in hosts if host.environment_id != environment_id and not host.is_worker]


def hosts_that_can_unseal(state: State, secret: SealedSecret | None, me: NodeId) -> list[Host]:
    """Return the other hosts that can open a secret, those that are up first."""
    key = None if secret is None else state.environment_keys.get(secret.key_id)
    names = () if key is None else key.copies.keys()
    hosts = [host for host in state.hosts.values() if host.removed is None and host.node != me]
    return sorted((host for host in hosts if host.seal_name in names), key=lambda host: (not host.up, host.id))


def would_lose_secrets(state: State, host: Host) -> bool:
    """Whether this host is the only one that can read some secret of its environment.

    Join tokens and domain certificates do not count: users and hosts, respectively, can create new ones.
    """
    index = finish(_index_steps(state))
    secrets = secrets_of(state, host.environment_id)
    used = {
        secret.key_id for row, secret in secrets if not isinstance(row, JoinToken | DomainIssuer | DomainCertificate)
    }
    return any([each.id for each in index.holders(state.environment_keys[key_id])] == [host.id] for key_id in used)


def plan_secrets(state: State, me: NodeId) -> tuple[AnyKeyTask, ...]:
    """Return the key creation, sharing and resealing tasks that the node `me` can perform now."""
    return finish(secrets_steps(state, me))


def secrets_steps(state: State, me: NodeId) -> Steps[tuple[AnyKeyTask, ...]]:
    """The generator form of `plan_secrets`, which yields regularly to let other tasks run."""
    index = yield from _index_steps(state)
    tasks: list[AnyKeyTask] = []
    for environment in state.environments.values():
        if environment.removed is None:
            tasks += _plan_environment(index, environment.id, environment.name, me)
        yield
    if CLUSTER_WIDE in index.keys:
        tasks += _plan_environment(index, CLUSTER_WIDE, "the cluster", me)
    own = next((host for host in index.hosts if host.node == me and host.is_worker), None)
    return tuple(task for task in tasks if own is None or task.environment_id == own.environment_id)


def _plan_environment(index: _Index, environment_id: int, name: str, me: NodeId) -> Iterable[AnyKeyTask]:
    wanted, keys = index.key_holders(environment_id), index.keys.get(environment_id, [])
    strangers = keys[-1].copies.keys() - {host.seal_name for host in wanted.values()} if keys else set()
    if not keys or strangers:
        outside = f"hosts outside the environment have the old one ({len(strangers)})"
        why = f"{name} needs a new key for its secrets" + (f": {outside}" if keys else "")
        turn = _turn(wanted.values(), me)
        if turn is not None:
            hosts = tuple(wanted.values())
            after = keys[-1].id if keys else 0
            yield MakeKey(environment_id=environment_id, turn=turn, why=why, after=after, hosts=hosts)
        return
    newest = keys[-1]
    missing = tuple(host for host in wanted.values() if host.seal_name not in newest.copies)
    turn = _turn(index.holders(newest), me) if missing else None
    if turn is not None:
        why = f"{', '.join(host.name for host in missing[:5])} cannot read the secrets of {name} yet"
        yield ShareKey(environment_id=environment_id, turn=turn, why=why, key=newest, hosts=missing)
    yield from _plan_reseal(index, keys, me)


def _plan_reseal(index: _Index, keys: Sequence[EnvironmentKey], me: NodeId) -> Iterable[AnyKeyTask]:
    """Move secrets away from the first old key that `me` has."""
    for key in keys[:-1]:
        secrets = index.secrets.get(key.id)
        turn = _turn(index.holders(key), me) if secrets else None
        if turn is None or not secrets:
            continue
        yield Reseal(
            environment_id=key.environment_id,
            turn=turn,
            why=f"{len(secrets)} secrets are sealed to a key that was replaced",
            key=key,
            to=keys[-1],
            secrets=_first_batch(secrets),
        )
        return


def _first_batch(secrets: list[tuple[SecretRow, SealedSecret]]) -> tuple[tuple[SecretRow, SealedSecret], ...]:
    """Return as many secrets as fit into one command, and at least one."""
    size, taken = 0, 0
    for _, secret in secrets:
        size += 2 * len(secret.box)
        if taken and size > RESEAL_BYTES:
            break
        taken += 1
    return tuple(secrets[:taken])


def _turn(hosts: Iterable[Host], me: NodeId) -> int | None:
    """Return how many of `hosts` come before `me`, hosts that are up first; None if `me` is not among them."""
    in_order = [host.node for host in sorted(hosts, key=lambda host: (not host.up, host.id))]
    return in_order.index(me) if me in in_order else None
