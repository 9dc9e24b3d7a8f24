"""Webhooks of a stack, and its redeploys: the tags are resolved again, and services with a new build are upgraded.

The tags are those of the services' images, and a build is the exact image behind a tag. Times are in epoch
milliseconds.
"""

from typing import Literal

import msgspec

from node.model.environments import Confinement, Issuer


class Webhook(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A secret URL that redeploys one stack."""

    key: str
    """The webhook's non-secret identifier within its stack."""
    name: str
    secret_hash: bytes
    created: int = 0
    is_confined: bool = False
    """Whether a user with the role `restricted` created the webhook, which then has only that role's rights."""
    issuer: Issuer | None = None
    """Who created the webhook; None for an administrator without an account, or if unknown."""


class RedeployRequest(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A request to redeploy a stack. If several are merged, the earliest caller with the most rights is recorded."""

    who: str = ""
    """The caller's display name."""
    is_confined: bool = False
    """Whether the caller has only the rights of the role `restricted`."""
    confinement: Confinement | None = None
    """The caller's limits; None if it may have privileges on hosts."""
    is_forced: bool = False
    """Whether a stack that follows a branch deploys its head even if that was tried last, or the stack is stopped."""


RedeployStatus = Literal["upgrading", "upgraded", "unchanged", "stopped", "failed"]
"""The status of one service in a redeploy. Only `upgrading` is not final.

- `upgrading`: the service is being upgraded to a new build; this ends in `upgraded` or `failed`.
- `unchanged`: none of the service's image tags has a new build.
- `stopped`: the service was skipped, because it is not running.
- `failed`: a pull, the upgrade, or a service that this one depends on has failed.
"""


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
    """The sequence number among the stack's redeploys."""
    began: int
    ended: int | None = None
    steps: dict[str, RedeployStep] = {}
    """The progress of each service, by service id. Services that still wait for an image pull have no entry."""
