"""Care against a real etcd, apiserver and controller-manager on loopback.  The tests stand in for kubelets."""

import json
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from random import Random, SystemRandom
from typing import Any, cast

import pytest
from trio.testing import MockClock

from node.capabilities.orchestrators.keeper import KeeperDependencies
from node.capabilities.orchestrators.kubernetes import layout, pki
from node.capabilities.orchestrators.kubernetes.care import KubeObjectReconciler
from node.capabilities.orchestrators.kubernetes.finder import ApiFinder
from node.commands import DrainHost, MarkHostDown, MarkHostUp, RemoveHost, SetHostState, StopDrainedHost, UpdateHost
from protocol.pki import utc
from scripts.lablib import kubernetes, procs
from scripts.lightlib.cluster import free_port
from tests.fakes.replica import FakeReplica
from tests.node.capabilities.orchestrators.kubernetes.test_care_plan import running

pytestmark = pytest.mark.tier(4)

ROLES = ("owner", "member", "restricted", "readonly")
CONTROLLERS = "clusterrole-aggregation,serviceaccount,disruption,namespace,root-ca-cert-publisher"
READY = '{"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}'


@dataclass(frozen=True)
class Plane:
    """A control plane without hosts."""

    folder: Path
    address: str

    def attempt(self, line: str, *more: str, role: str = "owner", body: object = None) -> tuple[bool, str]:
        own = self.folder / "pki" / "corral" / role
        argv = [f"{kubernetes.programs()}/kubectl", f"--kubeconfig={own}", f"--cache-dir={self.folder}", *line.split()]
        done = subprocess.run([*argv, *more], input=json.dumps(body), capture_output=True, text=True, check=False)
        return done.returncode == 0, done.stderr if done.returncode else done.stdout

    def kubectl(self, line: str, *more: str, role: str = "owner", body: object = None) -> str:
        is_done, said = self.attempt(line, *more, role=role, body=body)
        assert is_done, said
        return said

    def admin(self, line: str, *more: str, body: object = None) -> str:
        return self.kubectl(line, *more, role="admin", body=body)

    def refuses(self, role: str, line: str, why: str = "Forbidden") -> bool:
        is_done, said = self.attempt(line, role=role)
        return not is_done and why in said

    def node(self, number: int) -> Any:
        return json.loads(self.admin(f"get node host-1h{number} -o json"))

    def add_pod(self, name: str, *, owner: str = "", host: int = 2, labels: object = None, **spec: object) -> None:
        owners = [{"apiVersion": "apps/v1", "kind": owner, "name": "x", "uid": "x", "controller": True}]
        space, _, name = name.rpartition("/")
        metadata = {"name": name, "labels": labels or {"app": name}, "ownerReferences": owners if owner else []}
        spec = {"nodeName": f"host-1h{host}", "containers": [{"name": "a", "image": "nginx"}], **spec}
        body = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
        self.admin(f"-n {space or 'default'} create -f -", body=body)
        self.admin(f"-n {space or 'default'} patch pod {name} --subresource=status -p", READY)


def write_keys(plane: Plane) -> Path:
    authorities, own = pki.read_authorities(pki.make_authorities(int(time.time() * 1000))), plane.folder / "pki/corral"
    own.mkdir(parents=True)
    groups = {"admin": "system:masters", **{role: f"corral:{role}" for role in ROLES}}
    leaves = [layout.Leaf("corral", f"{name}.pem", "cluster", name, group) for name, group in groups.items()]
    leaves += [leaf for leaf in layout.leaves_of("h", plane.address) if leaf.component == "kube-apiserver"]
    for leaf in leaves:
        (own / leaf.file).write_bytes(pki.ensure_leaf(b"", leaf, authorities, utc(time.time())))
    for signer, name in layout.CA_FILES.items():
        (own / name).write_text(authorities.certificates[signer])
    (own / layout.ACCOUNTS_KEY).write_text(authorities.accounts_key)
    (own / layout.ACCOUNTS_PUBLIC_KEY).write_bytes(pki.public_half(authorities.accounts_key))
    server = {"server": f"https://{plane.address}:{layout.API_PORT}", "certificate-authority": layout.CA}
    for name in groups:
        config = {
            "clusters": [{"name": "x", "cluster": server}],
            "users": [{"name": "x", "user": {"client-certificate": f"{name}.pem", "client-key": f"{name}.pem"}}],
            "contexts": [{"name": "x", "context": {"cluster": "x", "user": "x"}}],
            "current-context": "x",
        }
        (own / name).write_text(json.dumps(config))
    return own


@pytest.fixture(scope="module")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Plane]:
    made = Plane(tmp_path_factory.mktemp("plane"), "127.43.{}.{}".format(*SystemRandom().sample(range(1, 255), 2)))
    own, (etcd, peers) = write_keys(made), (f"http://{made.address}:{free_port(made.address)}" for _ in range(2))
    with ExitStack() as running_programs:

        def start(name: str, options: str) -> None:
            log = running_programs.enter_context((made.folder / f"{name}.log").open("w"))
            argv = [str(kubernetes.programs() / name), *options.split()]
            program = running_programs.enter_context(subprocess.Popen(argv, cwd=own, stdout=log, stderr=log))
            running_programs.callback(program.kill)

        start("etcd", f"--listen-client-urls={etcd} --advertise-client-urls={etcd} --listen-peer-urls={peers}")
        start(
            "kube-apiserver",
            f"""--etcd-servers={etcd} --bind-address={made.address} --advertise-address=192.0.2.1
            --tls-cert-file={layout.OWN} --tls-private-key-file={layout.OWN} --client-ca-file={layout.CA}
            --service-account-key-file={layout.ACCOUNTS_PUBLIC_KEY} --service-account-issuer=https://x
            --service-account-signing-key-file={layout.ACCOUNTS_KEY} --authorization-mode=RBAC --allow-privileged
            --service-cluster-ip-range={layout.SERVICE_NETWORK} --requestheader-client-ca-file={layout.FRONT_PROXY_CA}
            --requestheader-username-headers=X-Remote-User --requestheader-group-headers=X-Remote-Group""",
        )
        assert procs.wait_until(lambda: made.attempt("get --raw /readyz", role="admin")[0], timeout=180, step=0.5)
        options = f"--kubeconfig=admin --secure-port=0 --leader-elect=false --controllers={CONTROLLERS}"
        start("kube-controller-manager", options)
        assert procs.wait_until(lambda: made.attempt("get sa default", role="admin")[0], timeout=120, step=0.5)
        yield made


class Hosts:
    """Hosts h1 and h2 with their Nodes; h1 is the one that cares."""

    def __init__(self, plane: Plane) -> None:
        self.replica, finder, unused = FakeReplica(running()), ApiFinder(plane.folder), cast("Any", None)
        finder.target = plane.address
        outside = KeeperDependencies(
            replica=self.replica, engine=unused, folder=plane.folder, ask=unused, seal_private=b"",
            now_ms=self.replica.now_ms, rng=Random(1), offload=unused,
        )  # fmt: skip
        self.cares = {number: KubeObjectReconciler(outside, finder.connect) for number in (1, 2)}

    async def step(self, number: int = 1) -> str:
        waits = await self.cares[number].step(self.replica.state, self.replica.state.hosts[number])
        assert "waits for Kubernetes" not in waits
        return waits


@pytest.fixture
def hosts(plane: Plane) -> Hosts:
    plane.admin("delete pods,nodes,pdb --all -A --force")
    for name in ("host-1h1", "host-1h2"):
        plane.admin("create -f -", body={"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}})
    return Hosts(plane)


async def test_host_waits_for_its_node_and_its_dns_and_what_corral_made_is_no_content(
    plane: Plane, hosts: Hosts
) -> None:
    assert await hosts.step() == "waits for its Node to be Ready"
    plane.admin("patch node host-1h1 --subresource=status -p", READY)
    assert "CoreDNS" in await hosts.step()
    labels = json.loads(plane.admin("-n kube-system get ds coredns -o jsonpath={.spec.template.metadata.labels}"))
    plane.add_pod("kube-system/dns-2", host=2, labels=labels)
    assert "CoreDNS" in await hosts.step()
    plane.add_pod("kube-system/dns-1", host=1, labels=labels)
    assert await hosts.step() == ""
    assert await hosts.cares[1].contents() == []
    plane.admin("create secret generic db")
    plane.admin("-n kube-system create deployment web --image=nginx")
    assert await hosts.cares[1].contents() == ["deployment kube-system/web", "secret default/db"]
    plane.admin("delete secret db")
    plane.admin("-n kube-system delete deployment web")


async def test_readonly_only_looks_and_members_do_all(plane: Plane, hosts: Hosts) -> None:
    await hosts.step()
    plane.add_pod("web")
    assert procs.wait_until(lambda: plane.attempt("get pods,nodes,namespaces -A", role="readonly")[0], timeout=60)
    for line in ("get secrets", "exec web -- sh", "delete pod web", "get pods --as=admin", "label node host-1h1 a=b"):
        assert plane.refuses("readonly", line, "forbidden"), line
    assert plane.refuses("readonly", "get --raw /api/v1/nodes/host-1h1/proxy/pods")
    for role in ("owner", "member"):
        assert plane.kubectl("auth can-i * * -A", role=role) == "yes\n"


async def test_restricted_works_only_where_it_is_let_and_cannot_climb(plane: Plane, hosts: Hosts) -> None:
    plane.admin("create namespace play")
    await hosts.step()
    plane.kubectl("get namespaces,nodes", role="restricted")
    assert plane.refuses("restricted", "-n play get pods")
    plane.kubectl("label namespace play kube-system corral.restricted=edit")
    await hosts.step()
    assert procs.wait_until(lambda: plane.attempt("-n play run a --image=nginx", role="restricted")[0], timeout=60)
    plane.kubectl("-n play expose pod a --port=80 --type=NodePort", role="restricted")
    assert plane.refuses("restricted", "-n play run b --image=nginx --privileged", "violates PodSecurity")
    stealing = "-n play expose pod a --name=b --port=53 --external-ip=192.0.2.1 --dry-run=server"
    assert procs.wait_until(lambda: plane.refuses("restricted", stealing, "no externalIPs"), timeout=60)
    for line in (
        "label namespace play pod-security.kubernetes.io/enforce-",
        "label namespace default corral.restricted=edit",
        "-n kube-system get secrets",
        "-n play create rolebinding more --clusterrole=admin --group=corral:restricted",
        "-n play get pods --as=system:serviceaccount:kube-system:coredns",
    ):
        assert plane.refuses("restricted", line, "forbidden"), line
    for what in ("endpoints", "endpointslices", "services --subresource=status", "pods --subresource=status"):
        assert not plane.attempt(f"-n play auth can-i patch {what}", role="restricted")[0], what
    plane.kubectl("label namespace play kube-system corral.restricted-")
    await hosts.step()
    assert procs.wait_until(lambda: plane.refuses("restricted", "-n play get pods"), timeout=60)
    plane.admin("-n play delete pods --all --force")
    plane.admin("delete namespace play")


async def test_nodes_follow_their_hosts_and_keep_what_people_did(plane: Plane, hosts: Hosts) -> None:
    plane.admin("label node host-1h2 mine=yes")
    plane.admin("cordon host-1h1")
    hosts.replica.apply(UpdateHost(id=2, labels={"disk": "ssd", "old": "x", "no good": "x"}))
    for number in (1, 2):
        hosts.replica.apply(SetHostState(id=number, state="inactive"))
    await hosts.step()
    assert plane.node(2)["spec"]["unschedulable"]
    hosts.replica.apply(UpdateHost(id=2, name="Big_One", labels={"disk": "ssd"}))
    for number in (1, 2):
        hosts.replica.apply(SetHostState(id=number, state="active"))
    await hosts.step()
    after = plane.node(2)
    assert after["metadata"]["labels"] == {"mine": "yes", "disk": "ssd", "corral.host": "Big_One"}
    assert [plane.node(number)["spec"].get("unschedulable") for number in (1, 2)] == [True, None]
    hosts.replica.apply(RemoveHost(id=2))
    hosts.replica.leaderless_since = 1
    await hosts.step()
    assert plane.node(2) == after
    hosts.replica.leaderless_since = None
    await hosts.step()
    assert plane.admin("get nodes -o name") == "node/host-1h1\n"


async def test_only_a_host_whose_kubelet_is_silent_too_is_out_of_service(
    plane: Plane, hosts: Hosts, mock_clock: MockClock
) -> None:
    async def is_out_after(seconds: float) -> bool:
        mock_clock.jump(seconds)
        await hosts.step()
        return "out-of-service" in json.dumps(plane.node(2)["spec"])

    for name in ("ending", "tolerant"):
        plane.add_pod(name)
    plane.admin("delete pod ending --wait=false")
    hosts.replica.apply(MarkHostDown(id=2, why=""))
    for second in range(3):
        lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "host-1h2"}}
        renewed = {"renewTime": f"2020-01-01T00:00:0{second}.000000Z"}
        plane.admin("-n kube-node-lease apply -f -", body={**lease, "spec": renewed})
        assert not await is_out_after(20)
    hosts.replica.leaderless_since = 1
    assert not await is_out_after(100)
    hosts.replica.leaderless_since = None
    assert [await is_out_after(seconds) for seconds in (1, 20)] == [False, False]
    assert "ending" in plane.admin("get pods -o name")
    assert await is_out_after(10)
    assert plane.admin("get pods -o name") == "pod/tolerant\n"
    hosts.replica.apply(MarkHostUp(id=2, why=""))
    assert not await is_out_after(0)


async def test_drain_respects_budgets_until_its_deadline_and_keeps_data(plane: Plane, hosts: Hosts) -> None:
    async def left() -> dict[str, str]:
        await hosts.step(2)
        return {pod.name.removeprefix("default/"): pod.progress for pod in hosts.cares[2].left_pods or ()}

    def ending() -> list[str]:
        return plane.admin("get pods -o jsonpath={.items[?(@.metadata.deletionTimestamp)].metadata.name}").split()

    plane.add_pod("bare")
    plane.add_pod("cache", owner="ReplicaSet", volumes=[{"name": "v", "emptyDir": {}}])
    plane.add_pod("elsewhere", owner="ReplicaSet", host=1)
    for name in ("last", "web"):
        plane.add_pod(name, owner="ReplicaSet")
    plane.admin("create pdb last --selector=app=last --min-available=1")
    hosts.replica.apply(DrainHost(id=2, deadline_ms=1000))
    await hosts.step(2)
    assert (hosts.cares[2].left_pods, ending()) == (None, []), "nothing goes before the Node is cordoned"
    await hosts.step(1)
    assert await left() == {"bare": "staying", "cache": "staying", "last": "waiting", "web": "moving"}
    assert ending() == ["web"]
    hosts.replica.apply(StopDrainedHost(id=2, why=""))
    await left()
    assert ending() == ["last", "web"]


async def test_host_finds_the_data_of_its_pods(plane, hosts):
    plane.add_pod("cache", volumes=[{"name": "v", "emptyDir": {}}])
    plane.add_pod("plain")
    term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["host-1h2"]}]}
    spec = {
        "capacity": {"storage": "1Gi"},
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": "/srv/db"},
        "claimRef": {"namespace": "default", "name": "db"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
    }
    plane.admin(
        "create -f -", body={"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "a"}, "spec": spec}
    )
    for number in (1, 2):
        await hosts.step(number)
    plane.admin("delete pv a --wait=false")
    plane.admin("patch pv a -p", '{"metadata": {"finalizers": null}}')
    assert hosts.cares[1].pod_data == ()
    assert hosts.cares[2].pod_data == ("volume claim default/db", "emptyDir of pod default/cache")
