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
            "string",
            CREATE | NULLABLE,
            description="the plan's `founder`, to carry out the plan; null only returns a plan",
        ),
        "giveUp": define("array[string]", CREATE | NULLABLE, description="the ids of the nodes in the plan's `giveUp`"),
    },
    acl={"admin": "c"},
    keeps_admin_rights=True,
)
RECOVERY_PLAN = Definition(
    id="recoveryPlan",
    plural="recoveryPlans",
    fields={
        "absent": define(
            "array[string]", description="the names of the non-voting hosts that did not answer; they stay members"
        ),
        "founder": define(
            "string", description="the id of the node with the most complete log, which forms the new Raft group"
        ),
        "founderName": define("string"),
        "giveUp": define(
            "map[string]", description="the names of the voters that did not answer and are given up, by node id"
        ),
        "isCaKeyLost": define("boolean", description="whether no remaining host has the CA's private key"),
        "isDone": define("boolean", description="whether the recovery has been carried out; false in a mere plan"),
        "lostSecrets": define(
            "array[string]",
            description="the secrets, certificates and registry logins that no remaining host can decrypt",
        ),
        "strandedData": define(
            "map[string]", description="the volumes and folders on the hosts that are given up, by host name"
        ),
        "survivors": define(
            "map[int]", description="the index of the last log entry of each host that answered, by host name"
        ),
        "uncommitted": define(
            "int", description="the number of log entries that are kept though not known to be committed"
        ),
    },
    acl={"admin": ""},
    keeps_admin_rights=True,
)
