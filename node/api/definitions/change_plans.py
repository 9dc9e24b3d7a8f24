"""Dry runs of removals, rollbacks and deactivations: with `dryRun=true` they answer with what goes and what stays.

The command is applied to a copy of this node's state, so a plan has the same refusals as the change itself.
"""

from collections.abc import Sequence
from typing import get_args

from node.api.calls.call import Call
from node.api.definitions.definition import Definition, Values, define
from node.api.dry_run import dry_run
from node.commands import (
    AnyCommand,
    ChangeStackUpgrade,
    DeployRelease,
    RemoveEnvironment,
    RemoveService,
    RemoveStack,
    RollBackUpgrade,
    SetEnvironmentState,
)
from node.model import Environment, Service, Stack
from node.plan.effects import ChangeEffect, EffectKind, Fate, find_effects
from node.runtime.checkpoints import off_loop

MAX_NAMES = 100
"""Most names in one effect."""
_COMMANDS = (ChangeStackUpgrade, RemoveEnvironment, RemoveService, RemoveStack, RollBackUpgrade, SetEnvironmentState)


def has_change_plan(command: object) -> bool:
    """Return whether `plan_effects` can tell the effects of a command."""
    return isinstance(command, _COMMANDS) or (isinstance(command, DeployRelease) and command.restores > 0)


async def plan_effects(call: Call, row: Environment | Stack | Service, command: AnyCommand) -> list[ChangeEffect]:
    """Dry-run a command on `row`, and return its effects. Raises RefusedError if it would be refused."""
    after, _, _ = await dry_run(call.state, command, call.now)
    environment_id = row.id if isinstance(row, Environment) else row.environment_id
    return await off_loop(lambda: find_effects(call.state, after, environment_id))


def _values(call: Call, effects: Sequence[ChangeEffect]) -> Values:
    return {
        "effects": [
            {"count": len(each.names), "fate": each.fate, "kind": each.kind, "names": each.names[:MAX_NAMES]}
            for each in effects
        ]
    }


CHANGE_EFFECT = Definition(
    id="changeEffect",
    plural="changeEffects",
    fields={
        "count": define("int", description="the number of things of this kind with this fate"),
        "fate": define("enum", options=get_args(Fate)),
        "kind": define(
            "enum",
            options=get_args(EffectKind),
            description="the change stops a `stoppedService`; an `unservedPort` is a balancer's port without a rule",
        ),
        "names": define("array[string]", description=f"the names of the first {MAX_NAMES}"),
    },
    acl={"admin": "", "project": ""},
)
CHANGE_PLAN = Definition(
    id="changePlan",
    plural="changePlans",
    fields={"effects": define("array[changeEffect]", description="what goes, comes, stays and breaks, by kind")},
    acl={"admin": "", "project": ""},
    values=_values,
    is_ephemeral=True,
)
