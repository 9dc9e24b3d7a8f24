"""Rows of images that hosts pull before a container needs them."""

from typing import Literal

import msgspec

from node.model.builds import ImageBuild
from node.model.row import Row


class HostPull(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The state of a pull on one host."""

    host_id: int
    name: str
    """The host's name, kept for when the host is gone."""
    status: Literal["pulling", "done", "failed"] = "pulling"
    message: str | None = None
    """With the status `failed`, the error. With `done`, the reason why the host kept its old image, if it did."""
    build: ImageBuild | None = None
    """The build that the host has after the pull."""


class PullTaskConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The client-set fields that a PullTask row shares with the command that creates it."""

    environment_id: int
    image: str
    labels: dict[str, str] = {}
    """Labels of the future containers: hosts that may not run these do not pull."""
    mode: Literal["all", "cached"] = "all"
    """With `cached`, only hosts that already have some version of the image pull it."""
    name: str | None = None
    description: str | None = None
    spares_host_login: bool = False
    """Whether root's own `docker login` on the hosts must not be used."""


class PullTask(Row, PullTaskConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An image that hosts pull before a container needs it; finished when no host is pulling."""

    hosts: tuple[HostPull, ...] = ()
    finished: int | None = None
    """When the last host finished, in epoch milliseconds; None until then."""
