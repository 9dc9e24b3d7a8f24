"""The API actions of a Kubernetes environment (project) that plan and start the recovery of its etcd."""

from contextlib import suppress

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.definition import Action, Deferred, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE
from node.commands import RecoverEtcd
from node.model import ControlPlane, Environment, Host, RefusedError, control_plane_of
from node.peers.rpc import fan_out
from node.ports import OrchestratorError
lazy from node.capabilities.orchestrators.kubernetes.recovery_plan import (
    AskEtcd,
    EtcdRecoveryPlan,
    EtcdReport,
    plan_etcd_recovery,
    taken_at,
)
lazy from node.capabilities.orchestrators.kubernetes.snapshots import list_snapshots

QUERY_TIMEOUT = 15.0
"""Seconds to wait for the hosts to report their etcd data and snapshots."""
_STATES = frozenset({"active"})


def _plane_of(call: Call, row: Environment) -> ControlPlane:
    if (plane := control_plane_of(call.state, row.id)) is None or not plane.hosts or plane.secret is None:
        raise RefusedError("Conflict", "there is no etcd to recover, or no key for it: see `node kubernetes status`")
    return plane


async def _plan(call: Call, row: Environment, data: Input) -> EtcdRecoveryPlan:
    plane, reports, snapshot_hosts = _plane_of(call, row), dict[int, EtcdReport](), dict[str, Host]()
    hosts = [each for each in call.state.hosts.values() if each.removed is None]

    async def ask(host: Host) -> None:
        snapshot_hosts.update(dict.fromkeys(await list_snapshots(call.node.orchestrator.ask, host, plane.uuid), host))
        with suppress(OrchestratorError, msgspec.DecodeError):
            if host.environment_id == row.id:
                answer = await call.node.orchestrator.ask(host, msgspec.json.encode(AskEtcd()))
                reports[host.id] = msgspec.json.decode(answer, type=EtcdReport)

    await fan_out((each for each in hosts if each.up), ask, timeout=QUERY_TIMEOUT)
    own = [each for each in hosts if each.environment_id == row.id and each.address]  # Without one it was given up.
    return plan_etcd_recovery(plane, own, reports, snapshot_hosts, data.get("snapshot") or "")


def _recover(call: Call, row: Environment, data: Input) -> Deferred:
    async def as_planned(access: object) -> RecoverEtcd:
        plane, plan = _plane_of(call, row), await _plan(call, row, data)
        if plan.founder is None:
            raise RefusedError("Conflict", plan.refusal)
        if (format_id("host", plan.founder.id), plan.snapshot) != (data.get("hostId"), data.get("snapshot") or ""):
            raise RefusedError("Conflict", "the plan is another: look at it again, with `node kubernetes recover`")
        holder = plan.snapshots.get(plan.snapshot, plan.founder)
        return RecoverEtcd(host_id=plan.founder.id, epoch=plane.epoch, snapshot=plan.snapshot, holder_id=holder.id)

    return as_planned


def _values(call: Call, plan: EtcdRecoveryPlan) -> Values:
    return {
        "hostId": plan.founder and format_id("host", plan.founder.id),
        "hostName": plan.founder and plan.founder.name,
        "refusal": plan.refusal or None,
        "silent": [each.name for each in plan.silent],
        "snapshot": plan.snapshot or None,
        "snapshots": [{"id": n, "createdTS": taken_at(n), "hostName": at.name} for n, at in plan.snapshots.items()],
        "written": plan.written,
    }


def _has_kubernetes(call: Call, row: Environment) -> bool:
    return row.orchestration == "kubernetes"


_TYPE = "etcdRecovery"
KUBERNETES_ACTIONS = (
    Action("planetcdrecovery", _STATES, input=_TYPE, output=_TYPE, answer=_plan, status=200, when=_has_kubernetes),
    Action("recoveretcd", _STATES, input=_TYPE, output="project", command=_recover, when=_has_kubernetes),
)
"""The environment actions `planetcdrecovery`, which changes nothing, and `recoveretcd`, which starts the recovery."""
ETCD_RECOVERY = Definition(
    id=_TYPE,
    plural="etcdRecoveries",
    fields={
        "hostId": define(
            "string", CREATE | NULLABLE, max_length=32, description="the host that becomes the only control host"
        ),
        "hostName": define("string", NULLABLE),
        "refusal": define("string", NULLABLE, description="why the recovery is refused; null if it is possible"),
        "silent": define("array[string]", description="the names of the control hosts that do not answer"),
        "snapshot": define(
            "string",
            CREATE | NULLABLE,
            max_length=64,
            description=(
                "the id of the snapshot to restore; null to use the host's own etcd data, or, when planning, to let "
                "the plan choose"
            ),
        ),
        "snapshots": define(
            "array[json]", description="all snapshots that the hosts have, newest first: `id`, `createdTS`, `hostName`"
        ),
        "written": define(
            "date",
            NULLABLE,
            description="when the snapshot, or the host's own etcd data, was last written; later changes are lost",
        ),
    },
    acl={"admin": "c", "project": "c", "user": "c"},
    values=_values,
    is_ephemeral=True,
)
"""The recovery plan: `planetcdrecovery` returns it, and the client sends it to `recoveretcd` to confirm it."""
