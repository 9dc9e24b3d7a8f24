"""A real Kubernetes after two of its three hosts are lost for good, by the steps of docs/recovery.md."""

import json

import pytest

from scripts.demolib.cluster import eventually
from tests.live.test_kubernetes import SLOW, kubernetes_in_lab

pytestmark = pytest.mark.tier(4)


def test_both_majorities_are_lost_and_the_last_host_goes_on_with_all_objects() -> None:
    with kubernetes_in_lab("kubelost") as kube:
        cluster = kube.cluster

        def roles() -> list[tuple[bool, str]]:
            rows = json.loads(cluster.node("h1", "kubernetes", "status", "--json", check=False))
            return [(row["control"], row["phase"]) for row in rows]

        eventually(lambda: roles() == [(True, "ready")] * 3, "all three are control hosts", timeout=SLOW)
        eventually(lambda: len(cluster.cluster("h1")["voters"]) == 3, "three hosts vote")
        kube.run("create", "deployment", "web", "--image=nginx:1.9-alpine", "--replicas=0")
        cluster.lab.kill("h2")
        cluster.lab.kill("h3")
        recover = ("recover", "--confirm", cluster.cluster("h1")["uuid"])
        eventually(lambda: cluster.node("h1", *recover), "Corral is recovered", timeout=SLOW)
        eventually(lambda: cluster.node("h1", "kubernetes", "recover", "--yes") is not None, "etcd is", timeout=SLOW)
        kube.wait_until_ready()
        assert roles() == [(True, "ready")]
        kube.run("scale", "deployment", "web", "--replicas=1")
        kube.run("wait", "deployment/web", "--for=jsonpath={.status.readyReplicas}=1", f"--timeout={SLOW}s")
