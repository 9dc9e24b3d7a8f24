"""Distributes the keys that encrypt each environment's secrets, and re-encrypts secrets when a key is replaced.

A host gets its copy of such a key sealed (encrypted) to its own key pair, whose private half is `seal_private`. A
*duty* is one pending task: make a key, share it with hosts, or reseal secrets. Runs on every host. Never keeps, logs or
stores a decrypted secret.
"""

import logging
from collections.abc import Iterable
from random import Random
from typing import cast

import trio

from node.commands import AddEnvironmentKey, Resealed, ResealSecrets, ShareEnvironmentKey, SingleCommand
from node.commands.secrets import SecretTable
from node.consensus.driver import Consensus
from node.model import (
    TABLE_OF,
    EnvironmentKey,
    Host,
    RefusedError,
    SealedSecret,
    State,
)
from node.model.sealing import copy_key, generate_key_pair, open_bytes, open_key, seal_secret
from node.parts import Part
from node.plan.host.secret_keys import AnyKeyTask, MakeKey, Reseal, ShareKey, secrets_steps
from node.replica_ports import Unavailable
from node.runtime.slices import in_slices
from node.runtime.wakeup import Wakeup
from node.state.secrets import SecretRow, purpose_of
from node.steps import Steps, finish
from protocol.errors import AuthenticityError
from protocol.ids import NodeId

TURN = 2.0
"""The head start, in seconds, that each host gets over the next host in line for the same duty."""
MAX_POLL_INTERVAL = 15.0
"""Longest time between two passes over this host's duties, in seconds."""
RETRY = 0.5
"""Seconds until the next pass after a command has failed, or while this node lags behind the leader."""
DELAY_AFTER_SUCCESS = 0.02
"""Seconds until the next pass after a duty has succeeded, since more duties may follow from it."""

log = logging.getLogger("corral.keys")


class KeyDistributor:
    """Carries out the duties (make a key, share it, reseal secrets) that node.plan.host.secret_keys gives this host."""

    def __init__(self, me: NodeId, seal_private: bytes, consensus: Consensus, rng: Random) -> None:
        self._me = me
        self._seal_private = seal_private
        self._consensus = consensus
        self._rng = rng
        self._since: dict[tuple[type[AnyKeyTask], int], float] = {}
        """When each duty was first seen, by type and environment."""
        self.wakeup = Wakeup()

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part(
            "secret keys", self.run, wakes_on=("environments", "hosts", "environment_keys"), wake=self.wakeup.set
        )

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Distribute keys until cancelled."""
        task_status.started()
        while True:
            wait = await self._reconcile() if self._consensus.is_current else RETRY
            await self.wakeup.wait(at_most=wait, debounce=0.02)

    async def _reconcile(self) -> float:
        """Do the duties whose turn has come to this host; return how long to wait if nothing changes."""
        state, now = self._consensus.state, trio.current_time()
        duties = await in_slices(secrets_steps(state, self._me))
        self._since = {_name(duty): self._since.get(_name(duty), now) for duty in duties}
        waits, errors = [MAX_POLL_INTERVAL], []
        for duty in duties:
            wait = self._since[_name(duty)] + duty.turn * TURN - now
            try:
                waits.append(wait if wait > 0 else await self._do(state, duty))
            except Exception as error:
                errors.append(error)
        if errors:  # Raised last, so that a failure in one environment does not delay the others.
            raise ExceptionGroup("duties that failed", errors)
        return min(waits)

    async def _do(self, state: State, duty: AnyKeyTask) -> float:
        try:
            command = await in_slices(command_steps(state, duty, self._seal_private, self._rng))
            if command is None:
                return MAX_POLL_INTERVAL
            await self._consensus.submit(command)
            log.log(logging.INFO if isinstance(duty, MakeKey) and duty.after else logging.DEBUG, "%s: done", duty.why)
        except AuthenticityError as error:
            log.error("%s, and this host cannot help: %s", duty.why, error)
            return MAX_POLL_INTERVAL
        except (RefusedError, Unavailable) as error:
            log.debug("%s: %s", duty.why, error)
            return RETRY
        return DELAY_AFTER_SUCCESS


def _name(duty: AnyKeyTask) -> tuple[type[AnyKeyTask], int]:
    return type(duty), duty.environment_id


def command_for(state: State, duty: AnyKeyTask, seal_private: bytes, rng: Random) -> SingleCommand | None:
    """Do a duty's cryptography, and return the command that stores the result in the cluster state.

    Return None if the key could not be sealed to any of the receiving hosts. Raises AuthenticityError if this host
    cannot decrypt the key that the duty needs. When resealing, a single secret that this key does not decrypt raises
    nothing: the command drops its value.
    """
    return finish(command_steps(state, duty, seal_private, rng))


def command_steps(state: State, duty: AnyKeyTask, seal_private: bytes, rng: Random) -> Steps[SingleCommand | None]:
    """Like `command_for`, but as a generator that yields after each encryption, so that other tasks can run.

    An environment may have a thousand hosts.
    """
    match duty:
        case MakeKey():
            private, public = generate_key_pair(rng)
            copies = yield from _copy_steps(private, duty.hosts, rng)
            made = AddEnvironmentKey(
                uuid=f"{rng.getrandbits(128):032x}",
                environment_id=duty.environment_id,
                after=duty.after,
                public=public,
                copies=copies,
            )
            return made if copies else None
        case ShareKey(key=key):
            copies = yield from _copy_steps(open_key(seal_private, key), duty.hosts, rng)
            return ShareEnvironmentKey(id=key.id, copies=copies) if copies else None
        case Reseal(key=key):
            private, moved = open_key(seal_private, key), []
            for row, secret in duty.secrets:
                moved.append(_reseal(row, secret, private, duty.to, purpose_of(state, row), rng))
                yield
            return ResealSecrets(environment_id=duty.environment_id, secrets=tuple(moved))


def _copy_steps(private: bytes, hosts: Iterable[Host], rng: Random) -> Steps[dict[str, bytes]]:
    copies: dict[str, bytes] = {}
    for host in hosts:
        copies |= copy_key(private, host, rng)
        yield
    return copies


def _reseal(
    row: SecretRow, secret: SealedSecret, private: bytes, to: EnvironmentKey, purpose: str, rng: Random
) -> Resealed:
    table = cast("SecretTable", TABLE_OF[type(row)])
    try:
        again = seal_secret(to, open_bytes(private, secret, purpose), purpose, rng)
    except AuthenticityError:
        log.error("the secret of row %d of %s cannot be opened and is dropped", row.id, table)
        return Resealed(table=table, id=row.id, before=secret, secret=None)
    return Resealed(table=table, id=row.id, before=secret, secret=again)
