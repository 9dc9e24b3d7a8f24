"""The ways back of a real Kubernetes: after a lost majority, to a snapshot, and from a backup onto a new host.

One cluster for the file; each test goes on from where the one before has ended.
"""

import json
from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

SLOW = 400.0
FIRST = ("h1", "h2", "h3")
OLD_DATA = "ls -d /var/lib/corral/orchestrator/etcd-before-*/data/member/wal"


def sh(cluster: Cluster, host: str, line: str) -> str:
    return cluster.lab.exec(host, ["sh", "-ec", line], timeout=SLOW).stdout


def kubectl(cluster: Cluster, host: str, line: str) -> str:
    return sh(cluster, host, f"kubectl --kubeconfig=/etc/k.conf --cache-dir=/run/kubectl {line}")


def wait_for_control(cluster: Cluster, host: str, *wanted: str) -> None:
    def are_ready() -> bool:
        rows = json.loads(sh(cluster, host, "node kubernetes status --json || true"))
        return {row["host"] for row in rows if row["control"] and row["phase"] == "ready"} >= {*wanted}

    eventually(are_ready, f"{wanted} are control hosts", timeout=SLOW)


def recover(cluster: Cluster, host: str) -> str:
    return eventually(lambda: sh(cluster, host, "node kubernetes recover --yes 2>&1"), "it may recover", timeout=SLOW)


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with own_lab("kuberec", 4, with_kubernetes=True) as lab:
        made = Cluster(lab)
        made.start("h1")
        made.node("h1", "env", "update", "Default", "--orchestration", "kubernetes")
        token = made.node("h1", "token", "create", "--env", "Default", "-q").strip()
        for host in FIRST[1:]:
            made.join(host, "h1", token)
        wait_for_control(made, "h1", *FIRST)
        sh(made, "h1", "node kubernetes config >/etc/k.conf")
        yield made


def test_the_last_member_goes_on_and_those_that_return_follow_it(cluster: Cluster) -> None:
    lab = cluster.lab
    kubectl(cluster, "h1", "create deployment web --image=nginx:1.9-alpine")
    assert "has its majority" in sh(cluster, "h1", "! node kubernetes recover --yes 2>&1")
    # Corral keeps its majority, and etcd does not.
    lab.kill("h3")
    sh(cluster, "h2", "mv /var/lib/corral/orchestrator/etcd/data /var/lib/lost; docker kill $(docker ps -qf name=etcd)")
    status = "node kubernetes status || true"
    eventually(lambda: "node kubernetes recover" in sh(cluster, "h1", status), "a host names the way", timeout=SLOW)
    backup = "cd /run; node backup create --recipient $(node backup keygen key) 2>&1"
    assert "incomplete, without the objects of Kubernetes in Default" in sh(cluster, "h1", backup)
    assert "h1 becomes the only control host, with its data" in recover(cluster, "h1")
    wait_for_control(cluster, "h1", "h1")
    kubectl(cluster, "h1", "scale deployment/web --replicas=2")

    lab.start("h3")
    cluster.start("h3")
    wait_for_control(cluster, "h1", *FIRST)
    assert all(sh(cluster, host, OLD_DATA) for host in ("h1", "h3"))
    kubectl(cluster, "h1", f"wait deployment/web --for=jsonpath={{.status.readyReplicas}}=2 --timeout={SLOW}s")


def test_a_named_snapshot_takes_a_healthy_cluster_back(cluster: Cluster) -> None:
    kubectl(cluster, "h1", "create configmap kept")
    backup = "cd /var/lib; node backup create a.backup --recipient $(node backup keygen key)"
    assert "it is complete" in sh(cluster, "h1", backup)
    kubectl(cluster, "h1", "delete configmap kept")
    pods = "pgrep -f 'nginx: [m]aster' || true"
    before = [sh(cluster, host, pods) for host in FIRST]
    assert any(before)
    newest = sh(cluster, "h1", "node kubernetes snapshots -q").split()[0]
    assert "LATER CHANGES" in sh(cluster, "h1", f"node kubernetes recover --snapshot {newest} --yes 2>&1")
    eventually(lambda: kubectl(cluster, "h1", "get configmap kept"), "it is there again", timeout=SLOW)
    wait_for_control(cluster, "h1", *FIRST)
    assert [sh(cluster, host, pods) for host in FIRST] == before


def test_two_of_three_hosts_are_lost_for_good(cluster: Cluster) -> None:
    kubectl(cluster, "h1", "create deployment last --image=nginx:1.9-alpine")
    for host in FIRST[1:]:
        cluster.lab.kill(host)
    header = json.loads(sh(cluster, "h1", "node backup inspect /var/lib/a.backup --json"))
    confirm = f"node recover --confirm {header['cluster']}"
    eventually(lambda: sh(cluster, "h1", confirm), "Corral recovers", timeout=SLOW)
    assert "with its data" in recover(cluster, "h1")
    wait_for_control(cluster, "h1", "h1")
    sh(cluster, "h1", "node kubernetes status --wait")  # No lost host is left to wait for.
    kubectl(cluster, "h1", f"rollout status deployment/last --timeout={SLOW}s")


def test_a_backup_brings_kubernetes_back_on_a_new_host(cluster: Cluster) -> None:
    lab = cluster.lab
    for path in ("/var/lib/a.backup", "/var/lib/key"):
        lab.space("h4").path(path).write_bytes(lab.space("h1").path(path).read_bytes())
    lab.kill("h1")
    words = ["node", "backup", "restore", "/var/lib/a.backup", "--key-file", "/var/lib/key", "--yes"]
    assert "node kubernetes recover" in cluster.launch("h4", words)
    sh(cluster, "h4", "node backup resume --yes; node kubernetes config >/etc/k.conf")
    assert "with the snapshot" in recover(cluster, "h4")
    wait_for_control(cluster, "h4", "h4")
    kubectl(cluster, "h4", "get configmap kept")
    running = "get pods -l app=web --field-selector=spec.nodeName=host-1h4,status.phase=Running -o name"
    eventually(lambda: len(kubectl(cluster, "h4", running).split()) == 2, "the pods run there", timeout=SLOW)
