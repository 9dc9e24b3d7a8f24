"""State of volume moves between hosts, and of the holds that keep containers stopped meanwhile."""

from typing import Literal

import msgspec

MoveStep = Literal["waiting", "copying", "stopping", "done", "failed"]
"""The progress of a move. In `copying` the containers still run; in `stopping` they stop and the rest is copied."""


class Hold(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """Keeps those containers of a host stopped that have one of these volumes, or belong to one of these services."""

    owner: str
    """The uuid of a move."""
    volumes: tuple[str, ...]
    service_ids: tuple[int, ...] = ()


class VolumeMove(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A move of volumes that must travel together because containers share them. Stored in the source host's row."""

    uuid: str
    target_id: int
    """The id of the destination host."""
    volumes: tuple[str, ...]
    """The volumes' Docker names, sorted."""
    overwrites: bool = False
    """Whether a person has agreed to lose what the target has under these names."""
    step: MoveStep = "waiting"
    sent_bytes: int = 0
    error: str = ""

    @property
    def is_open(self) -> bool:
        return self.step not in ("done", "failed")
