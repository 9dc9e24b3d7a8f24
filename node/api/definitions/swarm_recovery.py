"""The API actions of a Swarm environment (project) that plan and start the recovery of its swarm."""

from contextlib import suppress

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.definition import Action, Deferred, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, REQUIRED
from node.commands import RecoverSwarm
from node.model import Environment, Host, RefusedError
from node.peers.rpc import fan_out
from node.ports import OrchestratorError
lazy from node.capabilities.orchestrators.swarm.membership import hosts_of
lazy from node.capabilities.orchestrators.swarm.model import AskSurvival, SurvivalReport
lazy from node.capabilities.orchestrators.swarm.recovery import SwarmRecovery, plan_recovery

QUERY_TIMEOUT = 35.0
"""Seconds to wait for the hosts to report what is left of the swarm on them."""
_STATES = frozenset({"active"})


async def _plan(call: Call, row: Environment, data: Input) -> SwarmRecovery:
    hosts, reports = hosts_of(call.state, row.id), dict[int, SurvivalReport]()

    async def ask(host: Host) -> None:
        with suppress(OrchestratorError, msgspec.DecodeError):
            answer = await call.node.orchestrator.ask(host, msgspec.json.encode(AskSurvival()))
            reports[host.id] = msgspec.json.decode(answer, type=SurvivalReport)

    await fan_out(hosts, ask, timeout=QUERY_TIMEOUT)
    return plan_recovery(row.swarm, hosts, reports)


def _recover(call: Call, row: Environment, data: Input) -> Deferred:
    async def as_planned(access: object) -> RecoverSwarm:
        plan, epoch = await _plan(call, row, data), row.swarm.epoch if row.swarm else 0
        if (format_id("host", plan.founder.id), plan.is_empty) != (data["hostId"], bool(data.get("empty"))):
            raise RefusedError("Conflict", "the plan has changed: look at it again, with `node swarm recover`")
        return RecoverSwarm(host_id=plan.founder.id, chosen_at=row.chosen_at, epoch=epoch, is_empty=plan.is_empty)

    return as_planned


def _values(call: Call, plan: SwarmRecovery) -> Values:
    founder = {"hostId": format_id("host", plan.founder.id), "hostName": plan.founder.name}
    return {**founder, "empty": plan.is_empty, "silent": [each.name for each in plan.silent]}


def _has_swarm(call: Call, row: Environment) -> bool:
    return row.orchestration == "swarm"


SWARM_ACTIONS = (
    Action("planswarmrecovery", _STATES, output="swarmRecovery", answer=_plan, status=200, when=_has_swarm),
    Action("recoverswarm", _STATES, input="swarmRecovery", output="project", command=_recover, when=_has_swarm),
)
"""The environment actions `planswarmrecovery`, which changes nothing, and `recoverswarm`, which starts recovery."""
SWARM_RECOVERY = Definition(
    id="swarmRecovery",
    plural="swarmRecoveries",
    fields={
        "empty": define(
            "boolean",
            CREATE,
            default=False,
            description="whether no manager survives, so that all services, secrets and configs are lost",
        ),
        "hostId": define(
            "string", CREATE | REQUIRED, max_length=32, description="the host that becomes the only manager"
        ),
        "hostName": define("string"),
        "silent": define(
            "array[string]",
            description="the names of the managers that do not answer; changes that only they have are lost",
        ),
    },
    acl={"admin": "c", "project": "c", "user": "c"},
    values=_values,
    is_ephemeral=True,
)
"""The recovery plan: `planswarmrecovery` returns it, and the client sends it to `recoverswarm` to confirm."""
