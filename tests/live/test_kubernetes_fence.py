"""A host that the cluster has removed stops its pods, and keeps their files."""

import json

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.labs import own_lab
from tests.live.test_kubernetes_recovery import SLOW, kubectl, sh, wait_for_control

pytestmark = pytest.mark.tier(4)

WRITER = {
    "name": "writer",
    "image": "nginx:1.9-alpine",
    "command": ["sh", "-c", "echo kept >/data/row; exec sleep 98765"],
    "volumeMounts": [{"name": "data", "mountPath": "/data"}],
}
POD = {"spec": {"nodeName": "host-1h2", "containers": [WRITER], "volumes": [{"name": "data", "emptyDir": {}}]}}


def test_removed_host_stops_pods_that_no_apiserver_can_reach() -> None:
    with own_lab("kubefence", 2, with_kubernetes=True) as lab:
        cluster = Cluster(lab)
        cluster.start("h1")
        cluster.node("h1", "env", "update", "Default", "--orchestration", "kubernetes")
        cluster.join("h2", "h1", cluster.node("h1", "token", "create", "--env", "Default", "-q").strip())
        wait_for_control(cluster, "h1", "h1")
        sh(cluster, "h1", "node kubernetes status --wait; node kubernetes config >/etc/k.conf")
        kubectl(cluster, "h1", f"run writer --image={WRITER['image']} --overrides='{json.dumps(POD)}'")

        def is_running() -> bool:
            return bool(sh(cluster, "h2", "pgrep -f '^sleep 98765' || true"))

        eventually(is_running, "the pod runs", timeout=SLOW)
        cluster.end("h2")
        sh(cluster, "h2", "iptables -I OUTPUT -p tcp --dport 6443 -j DROP")
        eventually(lambda: sh(cluster, "h1", "node host rm h2 --yes --lose-data; echo gone"), "h2 is removed")
        assert is_running()
        lab.detach("h2", ["node", "start"])
        eventually(lambda: not is_running(), "the pod has stopped")
        assert not sh(cluster, "h2", "pgrep -x kubelet || true")
        assert sh(cluster, "h2", "cat /var/lib/kubelet/pods/*/volumes/*empty-dir/data/row") == "kept\n"
