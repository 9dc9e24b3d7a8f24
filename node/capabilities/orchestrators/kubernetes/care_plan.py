"""Planner for Kubernetes Nodes: syncs them with their hosts, detects dead hosts, and picks pods to evict. Pure.

Corral marks its own changes to a Node, and reverts no others.

Two hosts that sync at once do no harm, since a patch names the Node's version. A kubelet is silent when its Lease
stays the same from step to step, so no two clocks are compared.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from node.capabilities.orchestrators.kubernetes.layout import node_name
from node.capabilities.orchestrators.kubernetes.objects import KubeObject
from node.model import MAX_LEFT_PODS, NAME_LABEL, Host, LeftPod, State
from node.plan.leader.move_delay import move_delay

OUT_OF_SERVICE = {"key": "node.kubernetes.io/out-of-service", "value": "corral", "effect": "NoExecute"}
"""The taint that Corral puts on the Node of a dead host, so that its pods move."""
ZONE_LABEL = "topology.kubernetes.io/zone"
MIRRORED = "corral.labels"
"""The annotation with the names of the labels that Corral has set."""
CORDONED = "corral.cordoned"
"""The annotation of a Node that Corral has cordoned."""
MIN_SILENCE = 25.0
"""Least time without a lease renewal before a kubelet counts as dead, in seconds; it renews every ten."""
NOTICED_AFTER = 5.0
"""Assumed seconds from when a host is declared down until Corral begins to watch its kubelet's Lease.

`is_dead` subtracts this time from the configured delay after which the workloads of a dead host move.
"""

_WORD = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9._-]{0,61}[A-Za-z0-9])?")
_DNS_WORD = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?")
_NODE_NAME = re.compile(r"host-1h([0-9]{1,18})")
_ON_EVERY_NODE = ("DaemonSet", "Node")
"""The kinds of controllers whose pods belong to their host; static pods have their Node."""
_KUBELETS_PREFIXES = ("kubernetes.io", "beta.kubernetes.io")


@dataclass(frozen=True, slots=True)
class LeaseWatch:
    """Uninterrupted observation of a kubelet's Lease since its host went down. Uses only the local clock."""

    renewed: str | None
    """The Lease's `renewTime` as last seen; None if there was none."""
    since: float
    """When that value of `renewed` was first seen, in seconds on trio's clock."""
    has_changed: bool = False
    """Whether the kubelet has renewed the Lease during this observation."""


def hosts_in_same_environment(state: State, host: Host) -> list[Host]:
    """Return the hosts of a host's environment, itself included."""
    return [row for row in state.hosts.values() if row.environment_id == host.environment_id and row.removed is None]


def is_node_reconciler(state: State, host: Host) -> bool:
    """Return whether `host` is the one host of the control plane that reconciles all Nodes.

    Two hosts may briefly both get True, which does no harm.
    """
    able = [
        (status.phase == "problem", row.id)
        for row in hosts_in_same_environment(state, host)
        if row.up and (status := row.orchestrator) and status.is_control and status.serves_api
    ]
    return bool(able) and min(able)[1] == host.id


def follow_lease(before: LeaseWatch | None, renewed: str | None, now: float) -> LeaseWatch:
    """Return the watch `before`, updated with `renewed`, the Lease's current `renewTime`.

    If `before` is None, a new watch starts at `now`, which is in seconds on trio's clock.
    """
    if before is None:
        return LeaseWatch(renewed, now)
    return before if before.renewed == renewed else LeaseWatch(renewed, now, has_changed=True)


def is_dead(state: State, node: KubeObject, watch: LeaseWatch, now: float) -> bool:
    """Return whether the kubelet of a down host has left its Lease unrenewed for long enough to count as dead.

    A Node that already has the OUT_OF_SERVICE taint stays dead until the Lease is renewed.
    """
    stands = not watch.has_changed and any(map(_is_ours, node.spec.taints))
    return stands or now - watch.since >= max(MIN_SILENCE, move_delay(state) - NOTICED_AFTER)


def is_orphan(state: State, node: KubeObject) -> bool:
    """Return whether `node`, which matches no current host, is left over from a removed host.

    If the state does not know its host at all, the Node is an orphan only while it is not Ready. Nodes that users have
    added under names of their own are never orphans.
    """
    if (name := _NODE_NAME.fullmatch(node.metadata.name)) is None:
        return False
    # This replica may have yet to hear of a host whose kubelet runs.
    return int(name[1]) in state.hosts or not node.is_ready


def plan_node(host: Host, node: KubeObject, *, is_out: bool) -> dict[str, Any] | None:
    """Return the merge patch that syncs a Node's labels, cordon and taints with `host`; None if they match.

    `is_out` says that the host is dead and needs the OUT_OF_SERVICE taint. The apiserver rejects the patch if the Node
    has changed since it was read.
    """
    has, wanted = node.metadata, _labels_of(host)
    gone = [name for name in has.annotations.get(MIRRORED, "").split() if name not in wanted]
    labels = _changes(has.labels, {**dict.fromkeys(gone), **wanted})
    annotations: dict[str, str | None] = {MIRRORED: " ".join(sorted(wanted))}
    spec: dict[str, Any] = {}
    if host.state != "active" and not node.spec.unschedulable:
        spec["unschedulable"], annotations[CORDONED] = True, "true"
    elif host.state == "active" and CORDONED in has.annotations:
        spec["unschedulable"], annotations[CORDONED] = None, None
    taints = node.spec.taints
    if is_out and all(each.get("key") != OUT_OF_SERVICE["key"] for each in taints):
        spec["taints"] = [*taints, OUT_OF_SERVICE]
    elif not is_out and any(map(_is_ours, taints)):
        spec["taints"] = [each for each in taints if not _is_ours(each)]
    annotations = _changes(has.annotations, annotations)
    if not (labels or annotations or spec):
        return None
    return {
        "metadata": {"resourceVersion": has.resource_version, "labels": labels, "annotations": annotations},
        "spec": spec,
    }


def plan_pod(state: State, host: Host, pod: KubeObject) -> LeftPod | None:
    """Decide whether a pod on a draining host moves, waits or stays.

    Returns None for DaemonSet pods and static pods, which a drain ignores. If the result's `why` is empty, the caller
    must evict the pod.
    """
    if (owner := _controller_of(pod)) in _ON_EVERY_NODE:
        return None
    if pod.metadata.deletion_timestamp:
        return LeftPod(name=pod.title, progress="moving", why="it stops")
    kinds = {kind for volume in pod.spec.volumes for kind in volume}
    is_over = host.drain is not None and host.drain.is_over
    has_room = any(
        row.up and row.state == "active" and _is_ready(row) for row in hosts_in_same_environment(state, host)
    )
    by_hand = "`kubectl delete pod` ends it"
    # A deadline stops containers and keeps their data; a pod cannot be stopped, only deleted.
    reasons = (
        (owner is None, f"nothing would start it again; {by_hand}"),
        (bool(kinds & {"emptyDir", "hostPath", "ephemeral"}), f"it has data on this host; {by_hand}"),
        (not is_over and owner == "Job", "it is a job"),
        (not is_over and "persistentVolumeClaim" in kinds, "its volume may be on this host"),
    )
    if why := next((why for applies, why in reasons if applies), ""):
        return LeftPod(name=pod.title, progress="staying", why=why)
    if not (is_over or has_room):
        return LeftPod(name=pod.title, progress="waiting", why="no other host takes pods")
    return LeftPod(name=pod.title, progress="moving")


def describe_pod_data(host: Host, pods: Sequence[KubeObject], volumes: Sequence[KubeObject]) -> tuple[str, ...]:
    """Describe the data that would be lost with a host, given its `pods` and all PersistentVolumes, `volumes`.

    That is the claimed volumes on its disk, even without a pod, and then the folders of its pods.
    """
    claimed = {
        (pod.metadata.namespace, source["persistentVolumeClaim"]["claimName"])
        for pod in pods
        for source in pod.spec.volumes
        if "persistentVolumeClaim" in source
    }
    found = sorted(
        f"volume claim {claim.namespace}/{claim.name}"
        for each in volumes
        if (claim := each.spec.claim_ref) is not None
        and (_is_pinned(each, host) or (each.spec.host_path and (claim.namespace, claim.name) in claimed))
    )
    found += sorted({f"{kind} of pod {pod.title}" for pod in pods for kind in _folders_of(pod)})
    if len(found) > MAX_LEFT_PODS:
        found[MAX_LEFT_PODS - 1 :] = ["the data of further pods"]
    return tuple(found)


def _is_pinned(volume: KubeObject, host: Host) -> bool:
    """Whether a PersistentVolume's node affinity names only this host, by any key: storage drivers have their own."""
    terms = volume.spec.node_affinity.get("required", {}).get("nodeSelectorTerms", ())
    rules = (rule for term in terms for kind in ("matchExpressions", "matchFields") for rule in term.get(kind, ()))
    return any(rule["operator"] == "In" and rule["values"] in ([node_name(host)], [host.name]) for rule in rules)


def _folders_of(pod: KubeObject) -> Iterator[str]:
    for source in () if _controller_of(pod) in _ON_EVERY_NODE else pod.spec.volumes:
        if "hostPath" in source:
            yield "hostPath"
        elif "emptyDir" in source and source["emptyDir"].get("medium") != "Memory":
            yield "emptyDir"


def _controller_of(pod: KubeObject) -> str | None:
    return next((each.kind for each in pod.metadata.owner_references if each.controller), None)


def _is_ready(host: Host) -> bool:
    return host.orchestrator is not None and host.orchestrator.phase == "ready"


def _is_ours(taint: dict[str, Any]) -> bool:
    return OUT_OF_SERVICE.items() <= taint.items()


def _changes(has: dict[str, str], wanted: dict[str, str | None]) -> dict[str, str | None]:
    return {name: value for name, value in wanted.items() if has.get(name) != value}


def _labels_of(host: Host) -> dict[str, str]:
    labels = {**host.all_labels, NAME_LABEL: host.name, **({ZONE_LABEL: host.zone} if host.zone else {})}
    return {name: value for name, value in labels.items() if _is_key(name) and (not value or _WORD.fullmatch(value))}


def _is_key(name: str) -> bool:
    prefix, slash, word = name.rpartition("/")
    is_domain = len(prefix) <= 253 and all(map(_DNS_WORD.fullmatch, prefix.split(".")))
    return bool(_WORD.fullmatch(word)) and (not slash or is_domain) and prefix not in _KUBELETS_PREFIXES
