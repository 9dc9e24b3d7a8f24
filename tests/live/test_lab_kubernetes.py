"""A lab with Kubernetes: a real kubelet runs a pod from the lab's registry, and leaves the machine as it was."""

import json
from pathlib import Path

import pytest

from scripts.lablib import Lab, cgroups, kubernetes, procs
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

CONTAINERD = """
version = 2
root = "/var/lib/corral/containerd"
[plugins."io.containerd.grpc.v1.cri"]
restrict_oom_score_adj = true
"""
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "staticPodPath": "/etc/pod.json",
    "failSwapOn": False,
    "authentication": {"webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
}
POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "web"},
    "spec": {"hostNetwork": True, "containers": [{"name": "web", "image": "nginx"}]},
}


def of_the_machine() -> object:
    settings = {name: Path("/proc/sys", name).read_text() for name in kubernetes.SHIELDED}
    places = [Path("/var/log/pods"), Path("/usr/libexec/kubernetes"), Path("/usr/local/bin/kubelet"), Path("/opt/cni")]
    return settings, [path.exists() for path in (*places, *(top / "kubepods" for top in cgroups.hierarchies()))]


def run_a_pod(lab: Lab) -> None:
    host = lab.space("h1")
    host.path("/etc/second.toml").write_text(CONTAINERD)
    host.path("/etc/kubelet.json").write_text(json.dumps(KUBELET))
    host.path("/etc/pod.json").write_text(json.dumps(POD))
    lab.detach("h1", ["containerd", "--config", "/etc/second.toml"])
    assert procs.wait_until(host.path("/run/containerd/containerd.sock").exists, timeout=60)
    lab.detach("h1", ["kubelet", "--config", "/etc/kubelet.json"])
    is_served = procs.wait_until(lambda: procs.listens(host.holder, 80), timeout=120, step=0.2)
    assert is_served, lab.log_path("h1", "kubelet").read_text()[-3000:]


def test_a_kubelet_runs_a_pod_and_changes_nothing_on_the_machine() -> None:
    before = of_the_machine()
    with own_lab("shield", 1, with_kubernetes=True) as lab:
        run_a_pod(lab)
        lab.kill("h1")
        lab.start("h1")
        run_a_pod(lab)
        assert of_the_machine() == before
    assert not [top for top in cgroups.hierarchies() if (top / lab.layout.cgroup).exists()]
    assert not lab.layout.folder.exists()
