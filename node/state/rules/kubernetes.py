"""Validation of an environment's Kubernetes version by the skew policy: no downgrade, and no skipped minor."""

import re

from msgspec.structs import replace

from node.model import Environment, RefusedError, State, control_plane_of

_VERSION = re.compile(r"1\.[1-9][0-9]{1,2}\.(?:0|[1-9][0-9]{0,2})")
_PREFIX = re.compile(r"[a-z0-9][a-z0-9._:/-]{0,198}[a-z0-9]")
_IDLE = ("founding", "gone")


def with_release(state: State, row: Environment, version: str | None, prefix: str | None) -> Environment:
    """Return the environment `row` with a new Kubernetes `version` and image `prefix` (registry and path).

    None or "" keeps the current value. Raises RefusedError for a malformed value, or a version that the policy forbids.
    """
    if prefix and not _PREFIX.fullmatch(prefix):
        message = "expected a registry and perhaps a path, such as registry.example:5000/k8s"
        raise RefusedError("InvalidFormat", message, "kubernetesImagePrefix")
    if version and version != row.kubernetes_version:
        _check_version(state, row, version)
    version, prefix = version or row.kubernetes_version, prefix or row.kubernetes_image_prefix
    return replace(row, kubernetes_version=version, kubernetes_image_prefix=prefix)


def _check_version(state: State, row: Environment, version: str) -> None:
    """Check against the versions that control hosts run, so that a version that none could pull can be reverted."""
    if not _VERSION.fullmatch(version):
        raise RefusedError("InvalidFormat", "expected a version such as 1.34.3", "kubernetesVersion")
    plane, wanted = control_plane_of(state, row.id), _minor_and_patch(version)
    for running in (each.release.version for each in (plane.hosts if plane else ()) if each.step not in _IDLE):
        minor, patch = _minor_and_patch(running)
        if wanted < (minor, patch):
            message = f"a control host runs {running}, and Kubernetes cannot go back: choose that or a later one"
            raise RefusedError("InvalidOption", message, "kubernetesVersion")
        if wanted[0] > minor + 1:
            message = f"a control host runs {running}, and Kubernetes skips no minor: upgrade to 1.{minor + 1} first"
            raise RefusedError("InvalidOption", message, "kubernetesVersion")


def _minor_and_patch(version: str) -> tuple[int, int]:
    _, minor, patch = version.split(".")
    return int(minor), int(patch)
