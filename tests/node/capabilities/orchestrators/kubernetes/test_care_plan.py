"""How Nodes follow hosts, when a host is dead, and which pods leave a drained one."""

from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from node.api.derived.drains import drain_values, pods_left
from node.capabilities.orchestrators.kubernetes import care_plan
from node.capabilities.orchestrators.kubernetes.care_plan import (
    OUT_OF_SERVICE,
    follow_lease,
    is_dead,
    plan_node,
    plan_pod,
)
from node.capabilities.orchestrators.kubernetes.objects import KubeObject
from node.commands import (
    DrainHost,
    MarkHostDown,
    RemoveHost,
    ReportOrchestrator,
    SetHostState,
    SetSetting,
    UpdateEnvironment,
)
from node.model import (
    DEFAULT_ENVIRONMENT_ID,
    MAX_LEFT_PODS,
    Drain,
    LeftPod,
    OrchestratorStatus,
    Refused,
    RefusedError,
    State,
)
from node.plan.leader import move_delay
from node.state.apply import apply
from node.state.host_removal import host_removal
from tests.fakes.states import done, grown, node_id

READY = OrchestratorStatus(phase="ready", is_control=True, serves_api=True)


def report(number: int, **fields: Any) -> ReportOrchestrator:
    return ReportOrchestrator(node=node_id(number), status=replace(READY, **fields))


def running(hosts: int = 2) -> State:
    state = done(grown(hosts), UpdateEnvironment(id=DEFAULT_ENVIRONMENT_ID, orchestration="kubernetes"))
    for number in range(1, hosts + 1):
        state = done(state, report(number))
    return state


def thing(name: str = "host-1h1", *, spec: object = None, is_ready: bool = False, **metadata: object) -> KubeObject:
    status = {"conditions": [{"type": "Ready", "status": str(is_ready)}]}
    return msgspec.convert({"metadata": {"name": name, **metadata}, "spec": spec or {}, "status": status}, KubeObject)


def test_one_living_control_host_cares_and_one_without_a_problem_comes_first() -> None:
    state = done(running(4), report(1, is_control=False))

    def carers() -> list[int]:
        return [host.id for host in state.hosts.values() if care_plan.is_node_reconciler(state, host)]

    assert carers() == [2]
    state = done(state, report(2, phase="problem"))
    assert carers() == [3]
    state = done(state, MarkHostDown(id=3, why=""))
    assert carers() == [4]


def test_only_labels_that_kubernetes_takes_are_mirrored() -> None:
    good = {"disk": "ssd", "example.com/rack": "7", "empty": ""}
    bad = {"a b": "x", "x": "a b", "long": "x" * 64, "/x": "", "A.com/x": "", "a/b/c": "", "kubernetes.io/os": "x"}
    host = replace(running().hosts[1], labels={**good, **bad, "zone": "north"})
    patch = plan_node(host, thing(), is_out=False) or {}
    assert patch["metadata"]["labels"] == {**good, "zone": "north", care_plan.ZONE_LABEL: "north", "corral.host": "h1"}


def test_a_persons_own_taint_of_the_same_name_is_neither_doubled_nor_removed() -> None:
    node = thing(spec={"taints": [{**OUT_OF_SERVICE, "value": "nodeshutdown"}]})
    for is_out in (False, True):
        assert (plan_node(running().hosts[1], node, is_out=is_out) or {})["spec"] == {}


def test_host_is_dead_once_its_lease_has_stood_still_for_as_long_as_containers_wait() -> None:
    state, watch = running(), follow_lease(follow_lease(None, "a", 0), "a", 20)
    assert [is_dead(state, thing(), watch, now) for now in (24, 25)] == [False, True]
    assert not is_dead(state, thing(), follow_lease(watch, "b", 24), 48)
    for delay, expected in (("0", 25), ("300", 295)):
        other = done(state, SetSetting(name=move_delay.SETTING, value=delay))
        assert [is_dead(other, thing(), watch, now) for now in (expected - 1, expected)] == [False, True]


def test_verdict_of_an_earlier_carer_stands_until_the_lease_is_renewed() -> None:
    node, watch = thing(spec={"taints": [OUT_OF_SERVICE]}), follow_lease(None, "a", 0)
    assert is_dead(running(), node, watch, 0)
    assert not is_dead(running(), node, follow_lease(watch, "b", 3), 3)


def test_node_is_deleted_if_its_host_is_removed_but_not_if_it_may_be_new_or_anothers() -> None:
    state = done(running(), RemoveHost(id=2))
    nodes = (thing("host-1h2", is_ready=True), thing("host-1h9"), thing("host-1h9", is_ready=True), thing("mine"))
    assert [care_plan.is_orphan(state, node) for node in nodes] == [True, True, False, False]


@pytest.mark.parametrize(
    ("owner", "volume", "before", "after_the_deadline"),
    [
        ("ReplicaSet", "configMap", "moving", "moving"),
        ("Job", "secret", "staying", "moving"),
        ("StatefulSet", "persistentVolumeClaim", "staying", "moving"),
        ("ReplicaSet", "emptyDir", "staying", "staying"),
        ("ReplicaSet", "hostPath", "staying", "staying"),
        ("ReplicaSet", "ephemeral", "staying", "staying"),
        (None, "secret", "staying", "staying"),
        ("DaemonSet", "secret", None, None),
    ],
)
def test_drain_deletes_no_pod_that_would_be_lost_or_lose_data(
    owner: str | None, volume: str, before: str | None, after_the_deadline: str | None
) -> None:
    state = done(running(), DrainHost(id=1))
    owners = [{"kind": owner, "controller": True}] if owner else []
    pod = thing("web", spec={"volumes": [{"name": "v", volume: {}}]}, ownerReferences=owners)
    fates = [plan_pod(state, replace(state.hosts[1], drain=Drain(is_over=over)), pod) for over in (False, True)]
    assert [fate and fate.progress for fate in fates] == [before, after_the_deadline]


def test_pods_wait_while_no_other_host_takes_them() -> None:
    state = done(done(running(), DrainHost(id=1)), SetHostState(id=2, state="inactive"))
    pod = thing("web", ownerReferences=[{"kind": "ReplicaSet", "controller": True}])
    assert plan_pod(state, state.hosts[1], pod) == LeftPod(
        name="web", progress="waiting", why="no other host takes pods"
    )


def test_drain_is_done_only_when_the_host_has_reported_that_no_pod_moves() -> None:
    def shown(state: State) -> object:
        return drain_values(state, Drain(), (), {}, pods_left(state, state.hosts[1]))["state"]

    state = done(running(), DrainHost(id=1))
    assert shown(state) == "draining"
    assert shown(done(state, MarkHostDown(id=1, why=""))) == "drained"
    assert shown(done(state, report(1, left_pods=(LeftPod(name="a/b", progress="waiting"),)))) == "draining"
    assert shown(done(state, report(1, left_pods=(LeftPod(name="a/b", progress="staying"),)))) == "drained"


def test_report_of_pods_is_bounded() -> None:
    pod = LeftPod(name="a/b", progress="moving")
    for pods in ((pod,) * (MAX_LEFT_PODS + 1), (replace(pod, why="x" * 1000),)):
        assert isinstance(apply(running(), report(1, left_pods=pods), at=1000).result, Refused)


def test_data_of_pods_is_what_is_on_the_disk_of_this_host():
    def pod(name, owner="ReplicaSet", **volume):
        owners = [{"kind": owner, "controller": True}]
        return thing(name, namespace="shop", ownerReferences=owners, spec={"volumes": [{"name": "v", **volume}]})

    def volume(claim, *nodes, **source):
        terms = [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": list(nodes)}]}]
        affinity = {"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}} if nodes else {}
        return thing("pv", spec={"claimRef": {"namespace": "shop", "name": claim}, **affinity, **source})

    pods = [
        pod("cache", emptyDir={}),
        pod("files", hostPath={"path": "/srv"}),
        pod("shm", emptyDir={"medium": "Memory"}),
        pod("agent", "DaemonSet", hostPath={"path": "/var/log"}),
        *(pod(name, persistentVolumeClaim={"claimName": name}) for name in ("nfs", "path")),
    ]
    volumes = [
        volume("idle", "host-1h2", local={"path": "/a"}),
        volume("other", "host-1h1", local={"path": "/a"}),
        volume("nfs", nfs={}),
        volume("path", hostPath={"path": "/a"}),
    ]
    assert care_plan.describe_pod_data(running().hosts[2], pods, volumes) == (
        "volume claim shop/idle",
        "volume claim shop/path",
        "emptyDir of pod shop/cache",
        "hostPath of pod shop/files",
    )


def test_worker_with_data_of_pods_is_removed_only_with_consent_even_if_it_is_down():
    state = done(running(), report(2, is_control=False, pod_data=("volume claim shop/db",)))
    state = done(state, MarkHostDown(id=2, why=""))
    with pytest.raises(RefusedError, match="only h2 has volume claim shop/db"):
        host_removal(state, state.hosts[2], lose_data=False)
    assert done(state, host_removal(state, state.hosts[2], lose_data=True)).hosts[2].removed
