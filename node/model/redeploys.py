"""Webhooks of a stack, and its redeploys: the tags are resolved again, and services with a new build are upgraded."""

from typing import Literal

import msgspec


class Webhook(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A secret URL that redeploys one stack."""

    key: str
    """Identifies it in its stack; no secret."""
    name: str
    secret_hash: bytes
    created: int = 0
    is_confined: bool = False
    """Whether a restricted member has made it: then it has the rights of that role."""


class RedeployRequest(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A request to redeploy a stack.  Of several callers it records the first with the most rights."""

    who: str = ""
    is_confined: bool = False


RedeployStatus = Literal["upgrading", "upgraded", "unchanged", "stopped", "failed"]


class RedeployStep(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """What a redeploy does with one service."""

    name: str
    status: RedeployStatus
    message: str = ""
    stamp: int = 0
    """The service's `version_stamp` before its upgrade: a rollback restores it."""


class Redeploy(RedeployRequest, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The redeploy of a stack that is under way, or the last one."""

    number: int
    began: int
    ended: int | None = None
    steps: dict[str, RedeployStep] = {}
    """By the id of the service; those that wait for a pull have none."""
