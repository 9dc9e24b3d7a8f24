"""Kubernetes and Swarm on the host disk under QEMU: the sandboxed unit, systemd's cgroups v2, AppArmor, IPVS.

The lab host h1 has the control plane.  Each test builds a disk and boots it, which takes minutes.
"""

from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from scripts.demolib.cluster import eventually, find_in_docker
from scripts.lablib import kubernetes
from scripts.lablib.vm import ADDRESS
from tests.live.packages import build
from tests.live.pairs import BOOT_ID, PATIENCE, Pair, change_disk, own_pair

pytestmark = pytest.mark.tier(4)

PAGE = "nginx"
EQUIP = """
cp {programs}/kubelet /mnt/usr/bin
echo {hosts} >>/mnt/etc/hosts
cat {lab}/registry.crt >>/mnt/etc/ssl/certs/ca-certificates.crt
"""
WEB = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      nodeSelector: {corral.host: vm}
      volumes: [{name: kept, hostPath: {path: /home/kept, type: DirectoryOrCreate}}]
      containers:
        - name: web
          image: nginx:1.9-alpine
          resources: {limits: {memory: 64Mi}}
          volumeMounts: [{name: kept, mountPath: /kept, subPath: part}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, clusterIP: 10.43.0.80, selector: {app: web}, ports: [{port: 80, nodePort: 30080}]}
"""
PODS = "pgrep 'pause|nginx|coredns'"
PROGRAMS = "systemctl show --value --property=MainPID corral-containerd corral-kubelet"
OF_KUBERNETES = """
set +e
grep -E 'kubelet/|corral-containerd|orchestrator' /proc/mounts
ps ax -o comm | grep -E 'kube|containerd-shim|pause|nginx|coredns|etcd'
ls -d /var/lib/kubelet /var/log/pods /var/log/containers /run/corral* /var/lib/cni/*/* /sys/fs/cgroup/kubepods*
systemctl list-units --all --plain --no-legend 'corral-[ck]*' 'kubepods*' 'cri-*'
(iptables-save; ip6tables-save; nft list tables; ip route; ip link) | grep -E 'KUBE|CNI|corral|10\\.43\\.|veth'
true
"""
SHOP = """
version: "3.8"
services:
  near: {image: "nginx:1.9-alpine", ports: ["8081:80"], deploy: {placement: {constraints: [node.hostname == vm]}}}
  far: {image: "nginx:1.9-alpine", ports: ["8083:80"], deploy: {placement: {constraints: [node.hostname == h1]}}}
"""
TASKS = "docker ps -q --filter name=shop_near"
OF_SWARM = "(docker ps -a; docker network ls; ip link; iptables-save) | grep -E 'shop|ingress|gwbridge|veth' || true"


@pytest.fixture
def pair() -> Iterator[Pair]:
    with own_pair(with_kubernetes=True) as made:
        yield made


def build_disk(pair: Pair) -> Path:
    """Return a disk with a kubelet, that pulls from the lab's registry."""
    folder, programs = pair.cluster.lab.layout.folder, kubernetes.programs()
    disk = build("disk", folder, "--format", "raw", "--package", "containernetworking-plugins")
    change_disk(disk, EQUIP.format(programs=programs, hosts=kubernetes.hosts_line(), lab=folder))
    return disk


def on_h1(pair: Pair, line: str, text: str = "") -> str:
    return pair.cluster.lab.exec("h1", ["sh", "-ec", line], input=text, timeout=PATIENCE).stdout


def kubectl(pair: Pair, line: str, text: str = "") -> str:
    return on_h1(pair, f"kubectl --kubeconfig=/etc/owner.conf --cache-dir=/run/kubectl {line}", text)


def wait_until_ready(pair: Pair, orchestration: str) -> None:
    pair.wait_until_active()
    eventually(lambda: on_h1(pair, f"node {orchestration} status"), "both hosts are ready", timeout=PATIENCE, step=5)


def wait_for_page(fetch: Callable[[str], str], *places: str) -> None:
    for place in places:
        assert PAGE in eventually(partial(fetch, f"http://{place}/"), f"{place} answers", timeout=PATIENCE, step=3)


def wait_for_page_on_both_hosts(pair: Pair, *places: str) -> None:
    wait_for_page(lambda url: on_h1(pair, f"curl -sSm 10 {url}"), *places)
    wait_for_page(lambda url: pair.vm.run(f"curl -sSm 10 {url}"), *places)


def reboot(pair: Pair) -> None:
    boot = pair.vm.run(BOOT_ID)
    pair.vm.run("systemctl reboot", check=False)
    pair.wait_for_boot_after(boot)


def test_kubernetes_outlives_restarts_returns_after_a_reboot_and_leaves_nothing(pair: Pair) -> None:
    on_h1(pair, "node env update Default --orchestration kubernetes")
    pair.boot_and_join(build_disk(pair))
    run_a_pod(pair)
    restart_all_but_the_pods(pair)
    reboot(pair)
    reach_the_pod(pair)
    leave_kubernetes(pair)


def run_a_pod(pair: Pair) -> None:
    wait_until_ready(pair, "kubernetes")
    on_h1(pair, "node kubernetes config >/etc/owner.conf")
    kubectl(pair, "apply -f -", WEB)
    reach_the_pod(pair)
    kubectl(pair, "exec deployment/web -- sh -c 'echo data >/kept/file'")
    assert pair.vm.run("cat /sys/fs/cgroup/kubepods.slice/*/*/cri-*/memory.max").split().count(str(64 << 20)) == 1


def reach_the_pod(pair: Pair) -> None:
    wait_until_ready(pair, "kubernetes")
    wait_for_page_on_both_hosts(pair, "10.43.0.80", f"{ADDRESS}:30080", f"{pair.cluster.lab.address('h1')}:30080")
    wait_for_page(lambda url: kubectl(pair, f"exec deployment/web -- timeout 20 wget -qO- {url}"), "web")


def restart_all_but_the_pods(pair: Pair) -> None:
    vm = pair.vm
    pods, programs = vm.run(PODS), vm.run(PROGRAMS).split()
    vm.run("systemctl restart corral")
    reach_the_pod(pair)
    assert vm.run(PROGRAMS).split() == programs
    for line in ("restart", "kill --kill-whom=main --signal=KILL"):
        vm.run(f"systemctl {line} corral-containerd corral-kubelet")
        reach_the_pod(pair)
    vm.run("systemctl restart containerd docker")
    reach_the_pod(pair)
    assert vm.run(PODS) == pods


def leave_kubernetes(pair: Pair) -> None:
    vm = pair.vm
    assert "Traceback" not in vm.run("journalctl --unit corral")
    assert vm.run(OF_KUBERNETES)
    assert "hostPath of pod default/web" in vm.run("corral leave --yes 2>&1", check=False, timeout=PATIENCE)
    vm.run("corral leave --lose-data --yes", timeout=PATIENCE)
    assert vm.run(OF_KUBERNETES) == ""
    assert vm.run("systemctl --failed --no-legend; cat /home/kept/part/file") == "data\n"


def test_swarm_balances_beside_the_ports_and_stable_addresses_of_corral(pair: Pair) -> None:
    on_h1(pair, "node env update Default --orchestration swarm")
    pair.boot_and_join(build_disk(pair))
    deploy_on_both(pair)
    reach_both(pair)
    tasks = pair.vm.run(TASKS)
    pair.vm.run("systemctl restart corral")
    reach_both(pair)
    assert pair.vm.run(TASKS) == tasks
    reboot(pair)
    reach_both(pair)
    leave_swarm(pair)


def deploy_on_both(pair: Pair) -> None:
    wait_until_ready(pair, "swarm")
    on_h1(pair, "docker stack deploy --resolve-image never -c - shop", SHOP)
    on_vm = "--label io.rancher.scheduler.affinity:host_label=zone=b"
    on_h1(pair, f"node service create old/site nginx:1.8-alpine --create-stack --vip --port 8082:80 --no-wait {on_vm}")


def reach_both(pair: Pair) -> None:
    """The kernel of h1 may lack IPVS, so only the virtual machine balances."""

    def inside(find: str) -> Callable[[str], str]:
        return lambda url: pair.vm.run(f"docker exec $({find}) timeout 20 wget -qO- {url}")

    wait_until_ready(pair, "swarm")
    wait_for_page_on_both_hosts(pair, *(f"{ADDRESS}:{port}" for port in (8081, 8082, 8083)))
    wait_for_page(inside(TASKS), "near", "far", f"{ADDRESS}:8082")
    (site,) = (row for row in pair.cluster.rows("h1", "services") if row["name"] == "site")
    wait_for_page(inside(find_in_docker("old_site_1")), site["vip"], f"{ADDRESS}:8081")


def leave_swarm(pair: Pair) -> None:
    vm = pair.vm
    assert "Traceback" not in vm.run("journalctl --unit corral")
    vm.run("corral leave --yes", timeout=PATIENCE)
    assert vm.run("docker info --format {{.Swarm.LocalNodeState}}") == "inactive\n"
    assert vm.run(OF_SWARM) == ""
