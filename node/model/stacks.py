"""Rows of stacks, which are named groups of services, and the history of their releases.

A *release* is one deployment of a whole stack, which either succeeds or is rolled back. Times are in epoch
milliseconds.
"""

from typing import Literal

import msgspec

from node.model.redeploys import Redeploy, RedeployRequest, Webhook
from node.model.row import StatefulRow
from node.model.services import ServiceChange, WantedLink


class StackFiles(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """What a stack was made from, if the API has read its compose files."""

    external_id: str | None = None
    variables: dict[str, str] = {}
    """The API's `environment` map, used by compose files."""
    docker_compose: str | None = None
    rancher_compose: str | None = None
    warnings: tuple[str, ...] = ()
    """Warnings about settings in the files that are ignored, or that have an unexpected effect."""


class ReleasedService(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The configuration that one service has in a release."""

    id: int
    name: str
    version: int
    """The number of its launch config in the service's own history (node.state.launch_history)."""
    version_stamp: int
    images: dict[str, str] = {}
    """The digest or id of each image, by name; empty until a host has resolved the name."""
    secrets: dict[str, tuple[int, int]] = {}
    """The id and version of each secret that its containers get, by name."""
    settings: ServiceChange
    links: tuple[WantedLink, ...] = ()


ReleaseState = Literal["deploying", "succeeded", "rolling-back", "failed", "superseded"]
"""A release is `deploying` until all that it has changed serves. If that fails, it is `rolling-back` and then `failed`.

It is `superseded` if another release begins meanwhile, or if somebody upgrades or stops one of its services. So is one
that had succeeded, if none of its services is left when a later release begins.
"""


class Release(RedeployRequest, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One deployment of a stack.  The inherited fields name its author, with whose rights it is carried out."""

    number: int
    key: str = ""
    """The requester's identifier for it; empty for a *baseline*, which records what ran before the next release."""
    state: ReleaseState = "deploying"
    began: int
    progressed_at: int
    """When `state` last changed or `ready` last grew."""
    commit: str = ""
    """The git commit of the project's folder, if it has one."""
    commit_author: str = ""
    """Known only for a deployment from a git source, as is `commit_subject`."""
    commit_subject: str = ""
    services: tuple[ReleasedService, ...] = ()
    """All services that are meant to run, whether or not the release changes them."""
    files: StackFiles
    is_isolated: bool = False
    watched: tuple[int, ...] = ()
    """The ids of the services that the release changes, and on which its outcome depends."""
    retired: tuple[int, ...] = ()
    """The ids of the services that the release has stopped, and removes if it succeeds."""
    order: dict[str, tuple[str, ...]] = {}
    """For services with links, the targets that start or are upgraded first; all by name."""
    awaits_confirmation: bool = False
    """Whether the old containers stay when it has succeeded, until a user finishes the upgrades or rolls them back."""
    ready: int = 0
    """The highest number of ready containers that the watched services have had."""
    restores: int = 0
    """The number of the release to which a user has rolled back with this one; 0 for a new deployment."""
    message: str = ""
    """Why the release has not succeeded, or a warning about a release that has."""
    patience_ms: int = 0
    """How long its author waits without progress. The cluster does not give up before that."""
    held_back: tuple[str, ...] = ()
    """The names of the services that its automatic rollback has left as they were, for the sake of their data."""
    log: tuple[str, ...] = ()
    """The last output of the container that made it fail."""

    @property
    def is_rejected(self) -> bool:
        """Whether a user has taken it back, or gone on otherwise, instead of confirming it."""
        return self.awaits_confirmation and self.state == "superseded"

    @property
    def is_open(self) -> bool:
        """Whether the leader still works on the release."""
        return self.state in ("deploying", "rolling-back")


class StackConfig(StackFiles, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The client-set fields that a Stack row shares with the command that creates it."""

    environment_id: int
    name: str
    description: str | None = None
    is_isolated: bool = False
    """Whether the stack's containers accept connections only from their peers (node.plan.host.isolation)."""


class Stack(StatefulRow, StackConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A named group of services (the API's environment)."""

    state: Literal["active", "removing", "removed"] = "active"
    previous: StackFiles | None = None
    """Its files before an upgrade that is neither finished nor rolled back."""
    volume_aliases: dict[str, str] = {}
    """The aliases of its renamed volumes, by Docker's name. They outlive the volumes, as their backups do."""
    webhooks: tuple[Webhook, ...] = ()
    redeploy: Redeploy | None = None
    redeploy_request: RedeployRequest | None = None
    """A requested redeploy that has not begun yet."""
    releases: tuple[Release, ...] = ()
    """The latest releases, oldest first.  Only the last one can be open."""

    @property
    def running_redeploy(self) -> Redeploy | None:
        """The redeploy that has begun and not ended, if any."""
        return self.redeploy if self.redeploy is not None and self.redeploy.ended is None else None

    @property
    def open_release(self) -> Release | None:
        """The release that is being deployed or rolled back, if any."""
        return self.releases[-1] if self.releases and self.releases[-1].is_open else None

    @property
    def good_releases(self) -> list[Release]:
        """The releases that have succeeded, newest first."""
        return [each for each in reversed(self.releases) if each.state == "succeeded"]
