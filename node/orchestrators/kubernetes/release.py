"""Which version of Kubernetes an environment runs, and where its images come from.  Pure."""

from node.model import KubernetesRelease, State, control_plane_of

DEFAULT_RELEASE = KubernetesRelease(version="1.34.3", image_prefix="registry.k8s.io", etcd_tag="3.6.5-0")
"""Only for environments that have no control host yet."""


def release_of(state: State, environment_id: int) -> KubernetesRelease:
    """Return what the control host runs that is upgraded last."""
    plane = control_plane_of(state, environment_id)
    hosts = [each for each in plane.hosts if each.step != "gone"] if plane else []
    return hosts[-1].release if hosts else DEFAULT_RELEASE
