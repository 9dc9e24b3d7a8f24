"""All replicas must agree on which bytes are a valid command, whatever the depth of their stack."""

import msgspec
import pytest

from node.commands import MAX_NESTED_LEVELS, CreateService, Proposal, decode_command, decode_proposal, encode_proposal
from node.model import LaunchConfig

WITHIN_MAP, WITHIN_LIST = b"\x81\xa1a", b"\x91"
PLACE = "metadata goes here"


def service_with(metadata: bytes) -> bytes:
    """Return an encoded log entry that creates a service with this metadata."""
    launch = LaunchConfig(image_uuid="docker:nginx")
    command = CreateService(stack_id=1, name="web", uuid="u", launch=launch, metadata={"a": PLACE})
    return encode_proposal(Proposal(id="f" * 32, at=1, command=command)).replace(
        msgspec.msgpack.encode(PLACE), metadata
    )


def is_readable(entry: bytes, stack: int = 0) -> bool:
    """Decode an entry with so many more frames on the stack."""
    if stack:
        return is_readable(entry, stack - 1)
    try:
        decode_proposal(entry)
    except msgspec.MsgspecError, RecursionError:
        return False
    return True


@pytest.mark.parametrize("around", [WITHIN_MAP, WITHIN_LIST])
def test_deeply_nested_entry_is_read_by_all_replicas_or_by_none(around: bytes) -> None:
    for levels in range(10, 1000, 45):
        entry = service_with(around * levels + b"\xc0")
        assert len({is_readable(entry, stack) for stack in (0, 100, 300)}) == 1, levels


def test_levels_within_keys_count_too() -> None:
    key = b"\x91" * 400 + b"\xc0"
    assert not is_readable(service_with(b"\x81" + key + b"\xc0"))


def test_entry_of_the_deepest_level_is_read() -> None:
    assert is_readable(service_with(WITHIN_LIST * (MAX_NESTED_LEVELS - 1) + b"\xc0"))
    assert not is_readable(service_with(WITHIN_LIST * MAX_NESTED_LEVELS + b"\xc0"))


def test_leader_does_not_read_a_deeply_nested_command() -> None:
    command = msgspec.msgpack.Decoder(dict[str, msgspec.Raw]).decode(service_with(WITHIN_MAP * 400 + b"\xc0"))[
        "command"
    ]
    with pytest.raises(msgspec.ValidationError, match="nested deeper"):
        decode_command(bytes(command))
