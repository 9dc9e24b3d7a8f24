"""The API resource `cluster`, which Corral adds to Rancher's API: one row with this node's view of its cluster."""

import hashlib
from collections.abc import Mapping
from typing import Any

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.authority import AUTHORITY_ACTIONS, authority_values
from node.api.definitions.definition import Action, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED
from node.api.definitions.host_roles import ROLES, role_name
from node.api.definitions.key_rotations import KEY_ROTATION_ACTIONS, key_rotation_values
from node.api.definitions.problems import may_see_problem
from node.api.definitions.projects import may_see_project
from node.api.definitions.recovery import RECOVER_ACTION
from node.api.definitions.self_upgrade import UPGRADE_ACTIONS, upgrade_values
from node.api.definitions.state_backups import BACKUP_ACTIONS, backup_values
from node.api.derived.reach import describe_isolation, isolated_since, spare_voters
from node.api.operations import NodeOperations
from node.capabilities.monitoring.plan.problems import undated_problems
from node.capabilities.monitoring.plan.problems.cluster import problems_of_cluster
from node.capabilities.monitoring.plan.problems.hosts import problems_of_alarms
from node.http.server.messages import Response
from node.model import Cluster, Host
from node.replica_ports import FollowerView
from protocol.ids import NodeId

CLUSTER_ID = "cluster"
"""The fixed id of the single `cluster` resource in URLs; not the cluster's uuid."""


def _find(call: Call, text: str) -> Cluster | None:
    return call.state.cluster if text == CLUSTER_ID else None


def _progress_values(call: Call, node: NodeId, follower: FollowerView | None) -> Values:
    """Return a member's replication progress: the leader knows everyone's, other nodes their own."""
    view = call.consensus
    if node == view.node:
        return {"lag": view.last_index - view.applied_index, "replication": None, "heardAgo": 0}
    if follower is None:
        return {"lag": None, "replication": None, "heardAgo": None}
    heard_ago = round(follower.heard_ago * 1000)
    return {"lag": view.last_index - follower.match, "replication": follower.state, "heardAgo": heard_ago}


def _member_values(call: Call, node: NodeId, host: Host | None, follower: FollowerView | None) -> Values:
    member = call.members.get(node)
    view = call.consensus
    status = None if member is None else member.status
    return {
        "type": "clusterMember",
        **_progress_values(call, node, follower),
        "featureLevel": None if member is None else member.feature_level,
        "address": member.address if member is not None else host.address if host is not None else None,
        "apiPort": None if host is None else host.api_port,
        "hostId": None if host is None else format_id("host", host.id),
        "hostName": host.name if host is not None else member.name if member is not None else None,
        "hostRole": None if host is None else role_name(host.is_worker),
        "nodeId": node,
        "role": "voter" if node in view.voters else "learner" if node in view.learners else None,
        # A removed host falls silent with the next gossip key, perhaps before it could say that it leaves.
        "status": "left" if status == "dead" and node in call.state.removed_nodes else status,
        "version": member.version if member is not None else None,
    }


def _members(call: Call) -> list[Values]:
    """Return all nodes that the state, Raft or gossip knows; others than administrators see only their hosts."""
    hosts: Mapping[NodeId, Host] = {host.node: host for host in call.state.hosts.values() if host.removed is None}
    nodes = {*hosts, *call.members, *call.consensus.voters, *call.consensus.learners}
    is_admin, followers = call.caller.kind == "admin", call.node.replica.followers()
    environments = call.state.environments.values()
    visible = {row.id for row in environments if call.owns(row.id) or (not call.scope and may_see_project(call, row))}
    return [
        _member_values(call, node, hosts.get(node), followers.get(node))
        for node in sorted(nodes, key=lambda node: (hosts[node].id if node in hosts else 0, node))
        if is_admin or (node in hosts and hosts[node].environment_id in visible)
    ]


def _alarms(call: Call) -> list[str]:
    """Return the problems that hosts report, and the like, as texts; this looks at no container."""
    state, view = call.state, call.node.problems.local_view()
    own = (each for each in problems_of_alarms(state, view) if each.kind == "alarm")
    found = (*own, *undated_problems(state, view, call.now), *problems_of_cluster(state, view, call.now))
    texts = [each.text for each in found if each.kind != "no-leader" and may_see_problem(call, each)]
    return [*filter(None, (describe_isolation(call),)), *texts]


def _values(call: Call, row: Cluster) -> Values:
    view = call.consensus
    return {
        "accessControl": "open" if row.open_access else "closed",
        "alarms": _alarms(call),
        "appliedIndex": view.applied_index,
        "authority": authority_values(call),
        **backup_values(call),
        "caDigest": f"sha256:{hashlib.sha256(row.ca).hexdigest()}",
        "commitIndex": view.commit_index,
        "created": row.created,
        "featureLevel": call.state.feature_level,
        "fenced": call.node.operations.is_fenced(),
        "isolatedSince": isolated_since(call),
        "keyRotation": key_rotation_values(call),
        "kind": "cluster",
        "leader": view.leader,
        "learners": list(view.learners),
        "members": _members(call),
        "nodeId": view.node,
        "overlay": {"mode": row.overlay_mode, "network": row.overlay_network},
        "plainHttp": call.node.plain_http,
        "refused": dict(call.node.refusals),
        "role": view.role,
        "snapshotIndex": view.snapshot_index,
        "snapshotted": view.snapshot_at,
        "spareVoters": spare_voters(call),
        "staleSince": view.stale_since,
        "state": "active",
        "term": view.term,
        "transitioning": "no",
        "transitioningMessage": None,
        "transitioningProgress": None,
        "upgrade": upgrade_values(call),
        "uuid": row.id,
        "voters": list(view.voters),
    }


async def _doctor(operations: NodeOperations, data: Input) -> Values:
    findings = [dict(finding) for finding in await operations.doctor(data.get("hostId"))]
    return {"id": None, "type": "doctorReport", "links": {}, "actions": {}, "findings": findings}


async def _bundle(call: Call, row: Cluster, data: Input) -> Response:
    disposition = ("Content-Disposition", 'attachment; filename="corral-debug.zip"')
    headers = (("Content-Type", "application/zip"), disposition, ("Cache-Control", "no-store"))
    return Response(200, await call.node.bundle(), headers)


async def _transfer(operations: NodeOperations, data: Input) -> Values:
    await operations.transfer(data.get("hostId"))
    return {}


async def _contact(operations: NodeOperations, data: Input) -> Values:
    await operations.contact(data["addresses"])
    return {}


async def _leave(operations: NodeOperations, data: Input) -> Values:
    await operations.leave(force=bool(data.get("force")), lose_data=bool(data.get("loseData")))
    return {}


_ACTIVE = frozenset({"active"})
_NODES = "array[string]"
_CLUSTER_FIELDS: dict[str, Any] = {
    "accessControl": define(
        "enum",
        options=("open", "closed"),
        description="the state of access control; with `open`, all callers are administrators",
    ),
    "alarms": define("array[string]", description="a subset of the current `problems`, as texts"),
    "appliedIndex": define("int", description="the index of the last log entry that the answering node has applied"),
    "authority": define("clusterAuthority", NULLABLE, description="the CA and its rotation; for administrators"),
    "backups": define(
        "array[stateBackup]", NULLABLE, description="the latest backups of the state; for administrators"
    ),
    "caDigest": define("string", description="digest of the cluster's CA, to verify the https of all nodes"),
    "commitIndex": define(
        "int", description="the index of the last log entry that the answering node knows to be committed"
    ),
    "created": define("date", NULLABLE),
    "featureLevel": define("int", description="the feature level that all hosts support"),
    "fenced": define("boolean", description="whether the answering node stops its containers because it was replaced"),
    "id": define("string"),
    "isolatedSince": define(
        "date", NULLABLE, description="since when the answering node reaches too few voters for a leader"
    ),
    "keyRotation": define(
        "keyRotation", NULLABLE, description="the latest rotation of the gossip and session keys; for administrators"
    ),
    "kind": define("string", NULLABLE),
    "leader": define("string", NULLABLE, description="the leader's node id, as the answering node knows it"),
    "learners": define(_NODES, description="the ids of the nodes that have the state but do not vote"),
    "members": define("array[clusterMember]"),
    "nodeId": define("string", description="the id of the answering node"),
    "overlay": define("map[string]", description="the overlay network's `mode` and its address range, `network`"),
    "paused": define("boolean", description="whether the cluster was restored from a backup and is not resumed yet"),
    "plainHttp": define(
        "enum", options=("anywhere", "loopback"), description="from where the answering node accepts plain HTTP"
    ),
    "refused": define("map[int]", description="how often the answering node refused invalid input, by kind"),
    "role": define("string", description="the answering node's Raft role: leader, candidate, follower or learner"),
    "spareVoters": define("int", description="how many more voters may fail; negative if the majority is lost"),
    "staleSince": define("date", NULLABLE, description="since when the answering node knows no leader"),
    "snapshotIndex": define(
        "int", description="the index of the last log entry in the answering node's latest snapshot"
    ),
    "snapshotted": define(
        "date", NULLABLE, description="when the answering node made its latest snapshot; null if none since it started"
    ),
    "state": define("enum", options=("active",)),
    "term": define("int", description="the Raft term, as the answering node knows it"),
    "transitioning": define("enum", options=("yes", "no", "error"), is_filter=False),
    "transitioningMessage": define("string", NULLABLE, is_filter=False),
    "transitioningProgress": define("int", NULLABLE, is_filter=False),
    "upgrade": define(
        "clusterUpgrade", NULLABLE, description="the latest upgrade of Corral itself; for administrators"
    ),
    "uuid": define("string", NULLABLE),
    "voters": define(_NODES, description="the ids of the nodes that count for the majority"),
}

CLUSTER = Definition(
    id="cluster",
    plural="clusters",
    fields=_CLUSTER_FIELDS,
    actions=(
        Action("doctor", _ACTIVE, input="doctorInput", output="doctorReport", operate=_doctor),
        Action("debugbundle", _ACTIVE, answer=_bundle),
        Action("transferleader", _ACTIVE, input="transferLeaderInput", output="cluster", operate=_transfer),
        Action("leave", _ACTIVE, input="leaveInput", output="cluster", operate=_leave, local_only=True),
        Action("contact", _ACTIVE, input="contactInput", output="cluster", operate=_contact),
        *KEY_ROTATION_ACTIONS,
        RECOVER_ACTION,
        *BACKUP_ACTIONS,
        *UPGRADE_ACTIONS,
        *AUTHORITY_ACTIONS,
    ),
    acl={"admin": "r", "project": "r"},
    rows=lambda call: [call.state.cluster],
    find=_find,
    values=_values,
    may_change=lambda call, row: call.caller.kind == "admin",
    keeps_admin_rights=True,
)
CLUSTER_MEMBER = Definition(
    id="clusterMember",
    plural="clusterMembers",
    fields={
        "address": define("string", NULLABLE),
        "apiPort": define("int", NULLABLE),
        "featureLevel": define("int", NULLABLE, description="the feature level that the member's release supports"),
        "hostId": define("reference[host]", NULLABLE),
        "heardAgo": define(
            "int",
            NULLABLE,
            description="milliseconds since the leader last heard from the member; only the leader knows this",
        ),
        "hostName": define("string", NULLABLE),
        "hostRole": define("enum", NULLABLE, options=ROLES),
        "lag": define(
            "int",
            NULLABLE,
            description=(
                "the number of log entries that the member may still lack; for other members, only the leader knows "
                "this"
            ),
        ),
        "nodeId": define("string"),
        "replication": define(
            "enum",
            NULLABLE,
            options=("probe", "replicate", "snapshot"),
            description="how the leader sends its log to the member; only the leader knows this",
        ),
        "role": define("enum", NULLABLE, options=("voter", "learner")),
        "status": define(
            "enum",
            NULLABLE,
            options=("alive", "suspect", "dead", "left"),
            description="the member's status according to gossip",
        ),
        "version": define("string", NULLABLE),
    },
    acl={"admin": "", "project": ""},
)
"""One entry of the cluster's `members`: a node with its Raft role and gossip status."""
CONTACT_INPUT = Definition(
    id="contactInput",
    plural="contactInputs",
    fields={
        "addresses": define(
            "array[string]",
            CREATE | REQUIRED,
            description="the addresses of other hosts, each with or without its peer port",
        )
    },
    acl={"admin": "c"},
    keeps_admin_rights=True,
)
"""The request body of `contact`, which makes this node contact other hosts at the given addresses."""
LEAVE_INPUT = Definition(
    id="leaveInput",
    plural="leaveInputs",
    fields={
        "force": define(
            "boolean",
            CREATE,
            default=False,
            description="whether to leave even as the last host, or if the others are or would be without a majority",
        ),
        "loseData": define(
            "boolean",
            CREATE,
            default=False,
            description="whether to leave even if data that only this host has is lost",
        ),
    },
    acl={"admin": "c"},
    keeps_admin_rights=True,
)
"""The request body of `leave`, with which the answering node leaves the cluster."""
TRANSFER_LEADER_INPUT = Definition(
    id="transferLeaderInput",
    plural="transferLeaderInputs",
    fields={
        "hostId": define(
            "reference[host]", CREATE | NULLABLE, description="the new leader; without it, any other voter"
        )
    },
    acl={"admin": "c"},
    keeps_admin_rights=True,
)
"""The request body of `transferleader`, with which the leader hands over to another voter."""
DOCTOR_INPUT = Definition(
    id="doctorInput",
    plural="doctorInputs",
    fields={"hostId": define("reference[host]", CREATE | NULLABLE, description="the host to examine; without it, all")},
    acl={"admin": "c"},
    keeps_admin_rights=True,
)
"""The request body of `doctor`, which runs diagnostic checks on hosts and returns a DOCTOR_REPORT."""
DOCTOR_REPORT = Definition(
    id="doctorReport",
    plural="doctorReports",
    fields={"findings": define("array[json]")},
    acl={"admin": ""},
    keeps_admin_rights=True,
)
