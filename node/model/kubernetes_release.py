"""Which version of Kubernetes an environment runs, and where its images come from.  Pure."""

from msgspec.structs import replace

from node.model import Environment, KubernetesRelease, State, control_plane_of

DEFAULT_RELEASE = KubernetesRelease(version="1.34.3", image_prefix="registry.k8s.io", etcd_tag="3.6.5-0")
"""The release for an environment in which no host runs the Kubernetes control plane yet."""


def release_of(state: State, environment_id: int) -> KubernetesRelease:
    """Return an environment's Kubernetes release: that of the control host that is upgraded last.

    Without a control host, this is DEFAULT_RELEASE with the environment's overrides.
    """
    plane = control_plane_of(state, environment_id)
    hosts = [each for each in plane.hosts if each.step != "gone"] if plane else []
    return hosts[-1].release if hosts else wanted_release(state.environments[environment_id], DEFAULT_RELEASE)


def wanted_release(environment: Environment, current: KubernetesRelease) -> KubernetesRelease:
    """Return `current` with the environment's overrides for version and image prefix applied."""
    version, prefix = environment.kubernetes_version, environment.kubernetes_image_prefix
    return replace(current, version=version or current.version, image_prefix=prefix or current.image_prefix)


def image_of(release: KubernetesRelease, component: str) -> str:
    """Return the name of a component's official image."""
    tag = release.etcd_tag if component == "etcd" else f"v{release.version}"
    return f"{release.image_prefix}/{component}:{tag}"
