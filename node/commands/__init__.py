"""The commands of the replicated state machine, and their encoding as Raft log entries.

A command is a frozen record of one change: imperative, versioned by name, and refused if a field is unknown.
`node.state.apply` defines what each one does.  The sender generates all random values (uuids, keys), so that every
replica applies a command alike.  Planner commands carry a `why` for users and logs.
"""

from collections.abc import Iterable
from itertools import chain
from typing import TYPE_CHECKING, Any, Union
lazy from compression import zstd

import msgspec

from node.commands.accounts import *
from node.commands.alerts import *
from node.commands.audit import *
from node.commands.authority import *
from node.commands.catalog import *
from node.commands.clouds import *
from node.commands.cluster import *
from node.commands.command import Command as Command
from node.commands.containers import *
from node.commands.control_plane import *
from node.commands.domain_certificates import *
from node.commands.environments import *
from node.commands.git_sources import *
from node.commands.hosts import *
from node.commands.job_runs import *
from node.commands.key_rotations import *
from node.commands.login_providers import *
from node.commands.pull_tasks import *
from node.commands.redeploys import *
from node.commands.releases import *
from node.commands.second_factors import *
from node.commands.secrets import *
from node.commands.self_upgrade import *
from node.commands.services import *
from node.commands.standbys import *
from node.commands.state_backups import *
from node.commands.swarm import *
from node.commands.upgrades import *
from node.commands.volume_backups import *
from node.commands.volume_moves import *
from node.commands.volumes import *

MAX_COMMAND_BYTES = 1024 * 1024
MAX_SEALED_BYTES = 8 * MAX_COMMAND_BYTES
"""The largest command with its variables sealed; the shortest ones grow eightfold."""
MAX_NESTED_LEVELS = 100
"""Maximum nesting depth of metadata that is decoded.

The limit of `apply` is far lower; that of an interpreter depends on its stack.
"""


if TYPE_CHECKING:
    SingleCommand = Command
else:
    SingleCommand = Union[tuple(Command.__subclasses__())]  # noqa: UP007


class Batch(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True, tag=True):
    """Several commands in one log entry. Each is applied or refused on its own. Batches do not nest."""

    commands: tuple[SingleCommand, ...]
    plan: int | None = None
    """A compare-and-swap number if the leader's planner (its reconciler) made this batch; otherwise None.

    The whole batch is refused if another plan took effect after it was made: see node.state.plans.
    """


AnyCommand = SingleCommand | Batch


class Proposal(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A log entry: the command, when the leader accepted it, and an id that makes a retry harmless."""

    id: str
    at: int
    """Milliseconds since the epoch by the leader's clock; `node.state.clock` derives the time of the entry from it."""
    command: AnyCommand
    since: int | None = None
    """How many proposal results the submitter's state had recorded before the first attempt; None skips the check.

    The state remembers only recent results. If it has forgotten more than this number, it cannot tell whether the
    proposal is a retry, and refuses it.
    """
    compressed: bytes = b""
    """Only in the log: the real command, if it does not fit as it is."""


_WITH_METADATA = (Batch, CreateService, UpdateService, CreateStack)
"""Commands that may hold metadata."""
_encoder = msgspec.msgpack.Encoder()
_proposals = msgspec.msgpack.Decoder(Proposal)
_commands: msgspec.msgpack.Decoder[AnyCommand] = msgspec.msgpack.Decoder(AnyCommand)


class CommandLimitError(msgspec.ValidationError):
    """A command is too large or too deeply nested.  The message never quotes the command."""


def encode_proposal(proposal: Proposal) -> bytes:
    """Return the bytes of a log entry. One that is too large is compressed: sealing has made its variables longer."""
    entry = _encoder.encode(proposal)
    if not MAX_COMMAND_BYTES < len(entry) <= MAX_SEALED_BYTES:
        return entry
    compressed = zstd.compress(encode_command(proposal.command))
    return _encoder.encode(msgspec.structs.replace(proposal, command=Batch(commands=()), compressed=compressed))


def decode_proposal(data: bytes) -> Proposal:
    """Decode a Raft log entry.

    Raises a msgspec error or RecursionError if it is malformed, too deeply nested, or has a command or field that this
    release does not know.
    """
    proposal = _proposals.decode(data)
    if proposal.compressed:
        try:
            command = _commands.decode(zstd.ZstdDecompressor().decompress(proposal.compressed, MAX_SEALED_BYTES))
        except zstd.ZstdError:
            raise CommandLimitError("a compressed command is damaged") from None
        proposal = msgspec.structs.replace(proposal, command=command, compressed=b"")
    if isinstance(proposal.command, _WITH_METADATA):
        _check_levels(proposal.command)
    return proposal


def encode_command(command: AnyCommand) -> bytes:
    """Return the bytes that forward a command to the leader."""
    return _encoder.encode(command)


def decode_command(data: bytes) -> AnyCommand:
    """Read a forwarded command; errors as in decode_proposal, also if it is larger than MAX_COMMAND_BYTES."""
    if len(data) > MAX_COMMAND_BYTES:
        raise CommandLimitError(f"a command of {len(data)} bytes; the limit is {MAX_COMMAND_BYTES}")
    command = _commands.decode(data)
    if isinstance(command, _WITH_METADATA):
        _check_levels(command)
    return command


def _check_levels(command: AnyCommand) -> None:
    """Refuse metadata so deep that reading it depends on how much of a replica's stack is in use."""
    for single in command.commands if isinstance(command, Batch) else (command,):
        if not isinstance(single, Batch) and isinstance(single, _WITH_METADATA) and (metadata := _metadata_of(single)):
            level: list[Any] = [metadata]
            for _ in range(MAX_NESTED_LEVELS):
                level = [each for value in level for each in _parts(value) if isinstance(each, dict | list | tuple)]
                if not level:
                    break
            else:
                raise CommandLimitError(f"metadata is nested deeper than {MAX_NESTED_LEVELS} levels")


def _metadata_of(command: CreateService | UpdateService | CreateStack) -> Any:
    if isinstance(command, CreateStack):
        return [each.metadata for each in command.services if each.metadata]
    return command.metadata


def _parts(value: Any) -> Iterable[Any]:
    return chain(value.keys(), value.values()) if isinstance(value, dict) else value
