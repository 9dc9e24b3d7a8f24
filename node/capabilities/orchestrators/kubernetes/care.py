"""Reconciler for the Kubernetes API objects that Corral manages: Nodes, add-ons, role bindings and evictions.

Each host waits for its own Node, finds the data of its own pods, and evicts them in a drain.

One host of the control plane applies the add-ons, gives users with the role `restricted` access to labelled namespaces,
and syncs all Nodes with their hosts. Nothing changes while this host's copy of Corral's state is outdated, or the
cluster is paused after a restore.
"""

import logging
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from functools import partial
from math import inf
from urllib.parse import urlencode

import msgspec
import trio
from msgspec.structs import replace

from node.capabilities.orchestrators.keeper import KeeperDependencies
from node.capabilities.orchestrators.kubernetes import addons, care_plan
from node.capabilities.orchestrators.kubernetes.care_plan import LeaseWatch
from node.capabilities.orchestrators.kubernetes.client import AS_CORRAL, JsonClient, StatusError
from node.capabilities.orchestrators.kubernetes.layout import node_name
from node.capabilities.orchestrators.kubernetes.objects import KubeList, KubeObject
from node.model import MAX_LEFT_PODS, Host, LeftPod, State
from node.model.kubernetes_release import release_of
from node.ports import Connection, EngineError, OrchestratorError

APPLY_EVERY = 300.0
"""Seconds after which the add-ons are applied again, which reverts manual changes."""
FORCE_DELETE_WINDOW = 120.0
"""For how many seconds after a dead kubelet fell silent Corral force-deletes its terminating pods.

After that, Kubernetes cleans them up just as fast by itself.
"""
POD_DATA_INTERVAL = 15.0
"""Seconds between two searches for the data of this host's pods."""
MAX_NAMED = 5
"""Most objects of each kind that `contents` lists."""

_MERGE = "application/merge-patch+json"
_RACES = (404, 409)
_ONLY_METADATA = {"Accept": "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"}
_SYSTEM = ("kube-system", "kube-public", "kube-node-lease")
_USER_RESOURCES = (
    ("namespace", "/api/v1/namespaces", [f"metadata.name!={name}" for name in ("default", *_SYSTEM)]),
    *((kind, f"/apis/apps/v1/{kind}s", []) for kind in ("deployment", "statefulset", "daemonset")),
    *((kind, f"/apis/batch/v1/{kind}s", []) for kind in ("cronjob", "job")),
    *((kind, f"/api/v1/{kind}s", []) for kind in ("persistentvolumeclaim", "persistentvolume", "secret", "pod")),
    ("service", "/api/v1/services", ["metadata.name!=kubernetes"]),
    ("configmap", "/api/v1/configmaps", ["metadata.namespace=default", "metadata.name!=kube-root-ca.crt"]),
    ("customresourcedefinition", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", []),
)

log = logging.getLogger("corral.kubernetes")


class KubeObjectReconciler:
    """Reconciles Kubernetes objects with Corral's state.

    `outside` holds the services of the Corral daemon. `connect` opens a connection to any apiserver, authenticated as
    its front proxy.
    """

    def __init__(
        self, outside: KeeperDependencies, connect: Callable[[], AbstractAsyncContextManager[Connection]]
    ) -> None:
        self.left_pods: tuple[LeftPod, ...] | None = None
        """The pods that remain on this host during a drain; None without a drain, or while they are unknown."""
        self.pod_data: tuple[str, ...] | None = None
        """Descriptions of the data of pods that only this host has; None until the apiserver has answered."""
        self._searched_at = -inf
        self._outside = outside
        self._api = JsonClient("the apiserver", connect, AS_CORRAL)
        self._has_started = False
        self._applied = ("", -inf)
        """The image prefix and the time of the last application of the add-ons."""
        self._watches: dict[int, LeaseWatch] = {}

    async def step(self, state: State, host: Host) -> str:
        """Reconcile once; return a message that says what the host is waiting for, or ""."""
        may_act = self._outside.is_current() and self._outside.replica.stale_since is None
        may_act = may_act and not state.cluster.is_paused
        before, self.left_pods = self.left_pods, None
        # Silence counts only across consecutive steps: while the apiserver is down, kubelets cannot renew leases.
        watches, self._watches = self._watches, {}
        try:
            is_responsible = may_act and care_plan.is_node_reconciler(state, host)
            refusal = await self._reconcile_cluster(state, host, watches) if is_responsible else ""
            node = await self._find(f"/api/v1/nodes/{node_name(host)}")
            if trio.current_time() - self._searched_at >= POD_DATA_INTERVAL:
                pods, volumes = await self._list_unfinished_pods(host), await self._list("/api/v1/persistentvolumes")
                self.pod_data, self._searched_at = care_plan.describe_pod_data(host, pods, volumes), trio.current_time()
            if host.drain is not None:
                self.left_pods = await self._drain(state, host, node) if may_act else before
            return refusal or await self._why_not_ready(host, node)
        except (OrchestratorError, EngineError) as error:
            return f"waits for Kubernetes: {error}"

    async def contents(self) -> list[str]:
        """List up to MAX_NAMED user-created objects of each kind, as kind and name: `secret shop/db`."""
        found = []
        for kind, path, fields in _USER_RESOURCES:
            query = {"labelSelector": f"{addons.OWN_LABEL}!=corral", "fieldSelector": ",".join(fields)}
            found += [f"{kind} {each.title}" for each in await self._list_metadata(path, **query, limit=str(MAX_NAMED))]
        return found

    async def _reconcile_cluster(self, state: State, host: Host, watches: dict[int, LeaseWatch]) -> str:
        """Reconcile Nodes, add-ons and namespaces; return the first API error, which does not stop the other tasks."""
        refusal, prefix = "", release_of(state, host.environment_id).image_prefix
        keep_nodes = partial(self._reconcile_nodes, state, host, watches)
        for duty in (keep_nodes, partial(self._apply_addons, prefix), self._reconcile_namespaces):
            try:
                await duty()
            except StatusError as error:
                refusal = refusal or f"waits for Kubernetes: {error}"
        return refusal

    async def _why_not_ready(self, host: Host, node: KubeObject | None) -> str:
        if node is None or not node.is_ready:
            self._has_started = False
            return "waits for its Node to be Ready" if node else "waits for the kubelet to register its Node"
        if not self._has_started:
            if await self._find("/api/v1/namespaces/default/serviceaccounts/default") is None:
                return "waits for the default service account"
            here = {"labelSelector": addons.DNS_PODS, "fieldSelector": f"spec.nodeName={node_name(host)}"}
            if not any(pod.is_ready for pod in await self._list("/api/v1/namespaces/kube-system/pods", **here)):
                return "waits for CoreDNS: see `kubectl -n kube-system describe pods`"
            self._has_started = True
        return ""

    async def _apply_addons(self, prefix: str) -> None:
        if self._applied[0] != prefix or trio.current_time() - self._applied[1] > APPLY_EVERY:
            for path, text in addons.render_addons(prefix).items():
                await self._apply(path, text)
            self._applied = (prefix, trio.current_time())

    async def _reconcile_namespaces(self) -> None:
        """Give restricted members the namespaces that have the label, each only once it refuses privileged pods."""
        chosen = await self._list_metadata("/api/v1/namespaces", labelSelector=f"{addons.OPEN_LABEL}=edit")
        ours = {"labelSelector": f"{addons.OWN_LABEL}=corral", "fieldSelector": f"metadata.name={addons.BINDING}"}
        bound = {
            each.metadata.namespace for each in await self._list_metadata(f"/apis/{addons.RBAC}/rolebindings", **ours)
        }
        spaces = {
            each.metadata.name: each.metadata.labels
            for each in chosen
            if each.metadata.name not in _SYSTEM and not each.metadata.deletion_timestamp
        }
        for name in sorted(bound - spaces.keys()):
            await self._api.attempt("DELETE", addons.render_binding(name)[0], None, unless=_RACES)
        for name, labels in spaces.items():
            if labels.get(addons.ENFORCE_LABEL) not in ("baseline", "restricted"):
                patch = {"metadata": {"labels": {addons.ENFORCE_LABEL: "baseline"}}}
                await self._api.attempt("PATCH", f"/api/v1/namespaces/{name}", patch, unless=(), kind=_MERGE)
            if name not in bound:
                await self._apply(*addons.render_binding(name))

    async def _reconcile_nodes(self, state: State, me: Host, watches: dict[int, LeaseWatch]) -> None:
        hosts = {node_name(host): host for host in care_plan.hosts_in_same_environment(state, me)}
        for node in await self._list("/api/v1/nodes"):
            path = f"/api/v1/nodes/{node.metadata.name}"
            if (host := hosts.get(node.metadata.name)) is None:
                if care_plan.is_orphan(state, node):
                    await self._api.attempt("DELETE", path, None, unless=_RACES)
                continue
            is_out = not host.up and await self._is_dead(state, host, node, watches.get(host.id))
            patch = care_plan.plan_node(host, node, is_out=is_out)
            is_patched = patch and await self._api.attempt("PATCH", path, patch, unless=_RACES, kind=_MERGE)
            if patch and is_patched and "taints" in patch["spec"]:
                log.info("host %s is %s", host.name, "dead: its pods move" if is_out else "back: it takes pods again")
            if is_out and trio.current_time() - self._watches[host.id].since < FORCE_DELETE_WINDOW:
                await self._force_delete_pods(host)

    async def _force_delete_pods(self, host: Host) -> None:
        """Drop the pods that a dead kubelet is to stop, since a StatefulSet waits for that."""
        for pod in await self._list_metadata("/api/v1/pods", fieldSelector=f"spec.nodeName={node_name(host)}"):
            if pod.metadata.deletion_timestamp:
                options = {"gracePeriodSeconds": 0, "preconditions": {"uid": pod.metadata.uid}}
                await self._api.attempt("DELETE", _path_of(pod), options, unless=_RACES)

    async def _is_dead(self, state: State, host: Host, node: KubeObject, before: LeaseWatch | None) -> bool:
        lease = await self._find(f"/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{node_name(host)}")
        now = trio.current_time()
        self._watches[host.id] = care_plan.follow_lease(before, lease.spec.renew_time if lease else None, now)
        return care_plan.is_dead(state, node, self._watches[host.id], now)

    async def _drain(self, state: State, host: Host, node: KubeObject | None) -> tuple[LeftPod, ...] | None:
        """Evict pods and return the remaining ones, those that will leave first; None until the Node is cordoned."""
        if node is not None and not node.spec.unschedulable:
            return None
        left = []
        for pod in await self._list_unfinished_pods(host):
            if (fate := care_plan.plan_pod(state, host, pod)) is not None:
                left.append(fate if fate.why else await self._evict(host, pod, fate))
        return tuple(sorted(left, key=lambda each: each.progress == "staying")[:MAX_LEFT_PODS])

    async def _list_unfinished_pods(self, host: Host) -> tuple[KubeObject, ...]:
        unfinished = f"spec.nodeName={node_name(host)},status.phase!=Succeeded,status.phase!=Failed"
        return await self._list("/api/v1/pods", fieldSelector=unfinished)

    async def _evict(self, host: Host, pod: KubeObject, fate: LeftPod) -> LeftPod:
        # A StatefulSet's next pod has the same name.
        name, options = pod.metadata.name, {"preconditions": {"uid": pod.metadata.uid}}
        path = _path_of(pod)
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}, "deleteOptions": options}
        try:
            if host.drain is not None and host.drain.is_over:
                await self._api.attempt("DELETE", path, options, unless=_RACES)
            else:
                await self._api.attempt("POST", f"{path}/eviction", eviction, unless=_RACES)
        except StatusError as error:
            why = "its disruption budget allows no eviction now" if error.status == 429 else error.reason
            return replace(fate, progress="waiting", why=why)
        return replace(fate, why="it stops")

    async def _apply(self, path: str, text: str) -> None:
        target = f"{path}?fieldManager=corral&force=true"
        await self._api.attempt("PATCH", target, msgspec.Raw(text), unless=(), kind="application/apply-patch+yaml")

    async def _find(self, path: str) -> KubeObject | None:
        try:
            return await self._api.call("GET", path, into=KubeObject)
        except StatusError as error:
            if error.status != 404:
                raise
            return None

    async def _list(self, path: str, **query: str) -> tuple[KubeObject, ...]:
        return (await self._api.call("GET", f"{path}?{urlencode(query)}", into=KubeList)).items or ()

    async def _list_metadata(self, path: str, **query: str) -> tuple[KubeObject, ...]:
        """Return objects without their contents, which may be large or secret."""
        found = await self._api.call("GET", f"{path}?{urlencode(query)}", into=KubeList, headers=_ONLY_METADATA)
        return found.items or ()


def _path_of(pod: KubeObject) -> str:
    return f"/api/v1/namespaces/{pod.metadata.namespace}/pods/{pod.metadata.name}"
