"""Rebalancing containers across hosts: Corral's link `moves` proposes moves, and the action `migrate` makes one."""

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.definition import Action, Definition, Input, Relationship, Values, define
from node.api.derived.index import Index
from node.commands import MoveContainer
from node.http.server.errors import ApiError
from node.model import Container
from node.plan.leader.placement.explaining import allocations_of
from node.plan.leader.placement.staying import AwaitedJobs, why_unit_pinned
from node.plan.leader.services.balancing import Move, find_moves
from node.steps import Steps


def _moves(index: Index, environment_id: int, service_id: int | None) -> Steps[tuple[Move, ...]]:
    allocations = yield from allocations_of(index.state, environment_id)
    services = index.owned("services", environment_id)
    chosen = [row for row in services if row.removed is None and service_id in (None, row.id)]
    return tuple((yield from find_moves(index.state, allocations, chosen)))


def _values(call: Call, row: tuple[Move, ...]) -> Values:
    return {"moves": [_move(each) for each in row]}


def _move(row: Move) -> Values:
    return {
        "containerId": format_id("container", row.container.id),
        "name": row.container.title,
        "hostId": format_id("host", row.container.host_id),
        "toHostId": format_id("host", row.to.id),
        "toHost": row.to.name,
        "why": row.why,
    }


BALANCE = Definition(
    id="balance",
    plural="balances",
    fields={
        "moves": define("array[json]", description="the container moves that would even out hosts and zones, in order")
    },
    acl={"admin": "", "project": ""},
    values=_values,
    is_ephemeral=True,
)
"""The response type of the link `moves`: a list of proposed container moves."""
BALANCE_OF_PROJECT = Relationship(
    "moves",
    "balance",
    lambda call, row: call.index.found(_moves, row.id, None),
    prepare=lambda call, row: call.index.precompute(_moves, row.id, None),
)
"""The link that proposes moves for all services of an environment (`project` in the API)."""
BALANCE_OF_SERVICE = Relationship(
    "moves",
    "balance",
    lambda call, row: call.index.found(_moves, row.environment_id, row.id),
    prepare=lambda call, row: call.index.precompute(_moves, row.environment_id, row.id),
)
"""The link that proposes moves for one service."""


def _migrate(call: Call, row: Container, data: Input) -> MoveContainer:
    service = None if row.service_id is None else call.state.services.get(row.service_id)
    unit = [
        each for each in call.index.containers_of_service.get(row.service_id or 0, ()) if _is_in_same_unit(each, row)
    ]
    if data.get("hostId") is not None and (why := why_unit_pinned(AwaitedJobs(call.state), service, unit or [row])):
        raise ApiError("InvalidOption", f"{row.title} stays on its host: {why}", field="hostId")
    return MoveContainer(id=row.id, host_id=data.get("hostId"))


def _is_in_same_unit(one: Container, other: Container) -> bool:
    return one.removed is None and one.deployment_unit == other.deployment_unit


MIGRATE = Action(
    "migrate",
    frozenset({"running"}),
    input="containerMigration",
    output="instance",
    command=_migrate,
    when=lambda call, row: row.service_id is not None,
)
"""The container action that asks to move a service's running container to the host `hostId`.

Without `hostId`, it cancels an earlier request.
"""
