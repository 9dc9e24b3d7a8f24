"""A real Kubernetes from its choice to its removal, with the real kubectl and helm through Corral's proxy.

One cluster for the file; each test goes on from where the one before has ended.
"""

import json
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from scripts.demolib.cluster import OWN_CA, Cluster, Json, eventually
from scripts.lablib import cgroups
from tests.e2e.traces import traces
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

HOSTS = ("h1", "h2", "h3")
SLOW = 300.0
PAGE = "nginx"
METADATA = "http://169.254.169.250/latest/self/container/name"
WEB = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {}}
      containers:
        - {name: web, image: "nginx:1.9-alpine", readinessProbe: {httpGet: {port: 80}, periodSeconds: 1}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, nodePort: 30080}]}
"""
BOX = """
apiVersion: v1
kind: Pod
metadata: {name: box}
spec:
  nodeName: host-1h2
  volumes: [{name: kept, hostPath: {path: /var/lib/kept, type: DirectoryOrCreate}}]
  containers:
    - name: box
      image: nginx:1.9-alpine
      command: [sh, -c, "echo said by box; echo data >/kept/file; exec nginx -g 'daemon off;'"]
      ports: [{containerPort: 80, hostPort: 8088}]
      volumeMounts: [{name: kept, mountPath: /kept, subPath: part}]
"""
SPY = """
apiVersion: v1
kind: Pod
metadata: {name: spy}
spec:
  nodeName: host-HOST
  containers: [{name: spy, image: nginx, securityContext: {capabilities: {add: [NET_ADMIN]}}}]
"""
CHART = """
mkdir -p /run/chart/templates && cd /run/chart
echo '{apiVersion: v2, name: chart, version: 1.0.0}' >Chart.yaml
echo '{apiVersion: v1, kind: Pod, metadata: {name: charted}, spec: {containers: [{name: a, image: nginx}]}}' >a.yaml
mv a.yaml templates
helm --kubeconfig /etc/owner.conf install --wait charted .
helm --kubeconfig /etc/owner.conf uninstall charted
"""
ETCD_STATUS = """
cd /var/lib/corral/orchestrator/pki/corral
curl -sSm 5 --cacert etcd-ca.crt --cert etcd-client.pem -d {} https://127.0.0.1:2379/v3/maintenance/status
"""
OF_KUBERNETES = """
set +e
grep -E 'kubelet/|corral-containerd|orchestrator' /proc/mounts
ps ax -o comm | grep -E 'kube|containerd-shim|pause|nginx|coredns|etcd'
pgrep -a containerd | grep orchestrator
find /var/lib/kubelet /var/log/pods /var/log/containers /run/corral-containerd /var/lib/cni/results -mindepth 1
ip6tables-save | grep KUBE
true
"""
EMPTY_TABLES = {
    "*mangle",
    ":FORWARD ACCEPT ",
    "table ip mangle",
    "table ip6 mangle",
    "table ip6 nat",
    "table ip6 filter",
}
"""iptables makes them at their first use, and has no way to delete them."""


@dataclass(frozen=True)
class Kube:
    """The cluster, asked from h1."""

    cluster: Cluster
    before: set[str]
    """What h2 had before it joined."""

    def sh(self, host: str, line: str) -> str:
        return self.cluster.lab.exec(host, ["sh", "-ec", line], timeout=SLOW).stdout

    def run(
        self, *words: str, who: str = "owner", text: str = "", check: bool = True
    ) -> subprocess.CompletedProcess[str]:
        argv = ["kubectl", f"--kubeconfig=/etc/{who}.conf", "--cache-dir=/run/kubectl", *words]
        return self.cluster.lab.exec("h1", argv, input=text, check=check, timeout=SLOW)

    def pods(self) -> list[Json]:
        found: list[Json] = json.loads(self.run("get", "pods", "--all-namespaces", "-o", "json").stdout)["items"]
        return found

    def containers(self) -> set[tuple[str, str]]:
        """Return the id and the state of every container of every pod."""
        statuses = (each for pod in self.pods() for each in pod["status"].get("containerStatuses", ()))
        return {(each.get("containerID", ""), next(iter(each["state"]))) for each in statuses}

    def wait_until_ready(self) -> None:
        self.cluster.node("h1", "kubernetes", "status", "--wait", timeout=2 * SLOW)

    def is_served_in_box(self, name: str) -> None:
        fetch = ("exec", "box", "--", "timeout", "3", "wget", "-qO-", f"http://{name}/")
        eventually(lambda: PAGE in self.run(*fetch).stdout, f"a pod reaches {name}")

    def is_served(self, url: str) -> None:
        eventually(lambda: PAGE in self.sh("h1", f"curl -sSm 3 {url}"), f"h1 reaches {url}")


@pytest.fixture(scope="module")
def kube() -> Iterator[Kube]:
    with own_lab("kube", len(HOSTS), with_kubernetes=True) as lab:
        made = Kube(cluster := Cluster(lab), traces(lab, "h2"))
        cluster.start("h1")
        cluster.node("h1", "env", "update", "Default", "--orchestration", "kubernetes")
        token = cluster.node("h1", "token", "create", "--env", "Default", "-q").strip()
        for host in HOSTS[1:]:
            cluster.join(host, "h1", token)
        made.wait_until_ready()
        made.sh("h1", "node kubernetes config >/etc/owner.conf")
        yield made


def test_a_deployment_is_reached_by_name_and_by_ports_of_hosts(kube: Kube) -> None:
    kube.run("apply", "-f", "-", text=f"{WEB}---{BOX}")
    kube.run("rollout", "status", "deployment/web")
    kube.is_served_in_box("web")
    for url in (*(f"http://{host}:30080/" for host in HOSTS), "http://h2:8088/"):
        kube.is_served(url)
    assert {int(pod["status"]["podIP"].rpartition(".")[2]) >= 128 for pod in kube.pods()} == {True}


def test_a_pod_reaches_a_service_of_corral_but_not_its_metadata(kube: Kube) -> None:
    kube.cluster.node("h1", "service", "create", "old/site", "nginx:1.8-alpine", "--create-stack", "--steady", "0")
    kube.is_served_in_box("site.old")
    assert "403" in kube.run("exec", "box", "--", "wget", "-qO-", METADATA, check=False).stderr
    site = kube.cluster.find("old_site_1")
    assert (
        "old_site_1" in kube.cluster.inside(kube.cluster.host_of(site), "old_site_1", "wget", "-qO-", METADATA).stdout
    )
    kube.run("apply", "-f", "-", text=SPY.replace("HOST", site["hostId"]))
    kube.run("wait", "pod/spy", "--for=condition=Ready", f"--timeout={SLOW}s")
    address = site["primaryIpAddress"]
    route = f"169.254.169.250 via {address.rpartition('.')[0]}.1 src {address}"
    kube.run("exec", "spy", "--", "sh", "-ec", f"ip address add {address}/32 dev eth0; ip route add {route}")
    assert kube.run("exec", "spy", "--", "timeout", "3", "wget", "-qO-", METADATA, check=False).stdout == ""
    kube.run("delete", "pod", "spy")
    kube.cluster.node("h1", "stack", "rm", "old", "--yes")


def test_logs_port_forward_helm_and_scale(kube: Kube) -> None:
    assert "said by box" in kube.run("logs", "box").stdout
    kube.cluster.lab.detach("h1", ["kubectl", "--kubeconfig=/etc/owner.conf", "port-forward", "pod/box", "8099:80"])
    kube.is_served("http://127.0.0.1:8099/")
    assert "STATUS: deployed" in kube.sh("h1", f"export HOME=/run\n{CHART}")
    kube.run("scale", "deployment/web", "--replicas=4")
    kube.run("wait", "deployment/web", "--for=jsonpath={.status.readyReplicas}=4", f"--timeout={SLOW}s")


def test_a_readonly_member_looks_and_is_refused_the_rest(kube: Kube) -> None:
    kube.sh("h1", "echo 'pw of admin' | node access-control enable local --username admin --password-stdin")
    kube.sh("h1", "echo 'pw of carol' | node account create carol --password-stdin")
    kube.cluster.node("h1", "env", "update", "Default", "--host-privileges", "--yes")
    kube.cluster.node("h1", "env", "add-member", "Default", "carol", "--role", "readonly")
    fetch = "node kubernetes config --context carol --env Default >/etc/carol.conf"
    add = "node ctx add carol --url http://h2:8080"
    login = f"{add}; echo 'pw of carol' | node login carol --password-stdin --context carol {OWN_CA}"
    kube.sh("h1", f"export HOME=/run/carol; {login}; {fetch}")
    assert "box" in kube.run("get", "pods", who="carol").stdout
    for words in (("delete", "pod", "box"), ("get", "secrets"), ("exec", "box", "--", "true")):
        assert "forbidden" in kube.run(*words, who="carol", check=False).stderr.lower()


def test_no_pod_restarts_with_corral_containerd_or_the_kubelet(kube: Kube) -> None:
    eventually(lambda: not any("charted" in pod["metadata"]["name"] for pod in kube.pods()), "helm's pod is gone")
    look = "pgrep -f 'orchestrator/[a-z]*.conf'"
    before, programs = kube.containers(), kube.sh("h2", look).split()
    for host in HOSTS:
        kube.cluster.end(host)
        kube.cluster.start(host)
    kube.wait_until_ready()
    assert kube.sh("h2", look).split() == programs
    kube.sh("h2", f"kill -9 {' '.join(programs)}")
    eventually(lambda: len({*kube.sh("h2", look).split()} - {*programs}) == 2, "both run again")
    kube.is_served_in_box("web")
    assert kube.containers() == before


def test_three_control_hosts_go_on_when_the_leading_one_loses_power(kube: Kube) -> None:
    def roles() -> set[tuple[bool, str]]:
        return {(row["control"], row["phase"]) for row in json.loads(kube.sh("h1", "node kubernetes status --json"))}

    def leads(host: str) -> bool:
        status = json.loads(kube.sh(host, ETCD_STATUS))
        return bool(status["leader"] == status["header"]["member_id"])

    eventually(lambda: roles() == {(True, "ready")}, "all three are control hosts", timeout=SLOW)
    dead = eventually(lambda: next(filter(leads, HOSTS), None), "etcd has a leader")
    other = next(host for host in HOSTS if host != dead)
    kube.sh(other, "node kubernetes config >/etc/other.conf")
    kube.cluster.lab.kill(dead)
    kubectl = "kubectl --kubeconfig=/etc/other.conf --cache-dir=/run/kubectl"
    make = f"{kubectl} create deployment later --image=nginx:1.9-alpine --replicas=3 --dry-run=client -o yaml"
    eventually(lambda: kube.sh(other, f"{make} | {kubectl} apply -f -"), "Kubernetes takes a change", timeout=SLOW)
    ready = f"{kubectl} get deployment later -o jsonpath={{.status.readyReplicas}}"
    eventually(lambda: kube.sh(other, ready) == "3", "its pods run", timeout=SLOW)
    kube.cluster.lab.start(dead)
    kube.cluster.start(dead)
    eventually(lambda: roles() == {(True, "ready")}, "it is a control host again", timeout=SLOW)
    kube.sh(other, f"{kubectl} delete deployment later")
    kube.sh("h1", "node kubernetes config >/etc/owner.conf")


def test_a_host_that_leaves_keeps_nothing_but_the_data_of_users(kube: Kube) -> None:
    lab = kube.cluster.lab
    assert kube.sh("h2", OF_KUBERNETES)
    assert "hostPath of pod default/box" in lab.exec("h2", ["node", "leave", "--force", "--yes"], check=False).stderr
    kube.cluster.node("h2", "leave", "--force", "--lose-data", "--yes", timeout=SLOW)
    eventually(lambda: not lab.daemons("h2"), "its daemon has ended")
    assert kube.sh("h2", OF_KUBERNETES) == ""
    assert traces(lab, "h2") | EMPTY_TABLES == kube.before | EMPTY_TABLES
    assert not [top for top in cgroups.hierarchies() if (top / lab.layout.cgroup / "h2" / "kubepods").exists()]
    assert kube.sh("h2", "cat /var/lib/kept/part/file") == "data\n"
    eventually(lambda: "host-1h2" not in kube.run("get", "nodes").stdout, "its Node is gone", timeout=SLOW)
    kube.run("wait", "deployment/web", "--for=jsonpath={.status.readyReplicas}=4", f"--timeout={SLOW}s")
    kube.is_served("http://h3:30080/")


def test_a_host_that_has_lost_its_data_folder_is_cleared_when_it_joins_another_environment(kube: Kube) -> None:
    cluster = kube.cluster
    cluster.join("h2", "h1", cluster.node("h1", "token", "create", "--env", "Default", "-q").strip())
    eventually(lambda: "coredns" in kube.sh("h2", OF_KUBERNETES), "it runs a pod", timeout=SLOW)
    cluster.kill("h2")
    eventually(lambda: kube.sh("h2", "rm -r /var/lib/corral/*") == "", "it is deleted, although containerd writes")
    cluster.node("h1", "host", "rm", "h2", "--force", "--lose-data", "--yes", "-q")  # It may be a control host by now.
    cluster.node("h1", "env", "create", "plain")
    said = cluster.join("h2", "h1", cluster.node("h1", "token", "create", "--env", "plain", "-q").strip())
    assert "kubelet and pods" in said
    assert kube.sh("h2", OF_KUBERNETES) == ""
