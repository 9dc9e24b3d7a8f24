"""The cluster action `recover`, which forms a new Raft group after quorum is lost; with its input and plan types."""

from node.api.definitions.definition import Action, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE
from node.api.operations import NodeOperations


async def _recover(operations: NodeOperations, data: Input) -> Values:
    plan = await operations.recover(data.get("founder"), data.get("giveUp") or ())
    return {"id": None, "type": "recoveryPlan", "links": {}, "actions": {}, **plan}


RECOVER_ACTION = Action(
    "recover", frozenset({"active"}), input="recoverInput", output="recoveryPlan", operate=_recover, local_only=True
)
RECOVER_INPUT = Definition(
    id="recoverInput",
    plural="recoverInputs",
    fields={
        "founder": define(
            "string", CREATE | NULLABLE, description="as in the plan, to carry that out; without it nothing changes"
        ),
        "giveUp": define("array[string]", CREATE | NULLABLE, description="the node ids that the plan gives up"),
    },
    acl={"admin": "c"},
    keeps_admin_rights=True,
)
RECOVERY_PLAN = Definition(
    id="recoveryPlan",
    plural="recoveryPlans",
    fields={
        "absent": define("array[string]", description="hosts without a vote that did not answer; they stay members"),
        "founder": define("string", description="the node with the most complete log, which forms the new group"),
        "founderName": define("string"),
        "giveUp": define("map[string]", description="the names of the voters that did not answer, by node id"),
        "isCaKeyLost": define("boolean"),
        "isDone": define("boolean"),
        "lostSecrets": define("array[string]", description="what only hosts that are given up could read"),
        "strandedData": define("map[string]", description="volumes and folders on those hosts, by host name"),
        "survivors": define("map[int]", description="the last log entry of each host that answered, by its name"),
        "uncommitted": define("int", description="entries that are kept though they are not known to be committed"),
    },
    acl={"admin": ""},
    keeps_admin_rights=True,
)
