"""API fields for an environment's orchestrator (Cattle, Kubernetes or Swarm), and for its status on a host.

"Cattle" is Rancher's name for the built-in orchestrator.
"""

from node.api.calls.call import Call
from node.api.definitions.definition import Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, UPDATE
from node.http.server.errors import ApiError
from node.model import Environment, Host, Orchestration, RefusedError, State
from node.ports import OrchestratorError
from node.state.host_removal import is_only_control, why_needed
lazy from node.model.kubernetes_release import release_of, wanted_release

MAX_NAMED = 5
"""Most leftover objects that the error of `check_no_contents` names."""
_FLAGS: tuple[Orchestration, ...] = ("kubernetes", "swarm")

ORCHESTRATION_FIELDS = {
    "kubernetes": define("boolean", CREATE | UPDATE, default=False),
    "swarm": define("boolean", CREATE | UPDATE, default=False),
    "orchestration": define(
        "enum",
        CREATE | UPDATE,
        options=("cattle", *_FLAGS),
        description="the environment's orchestrator; it can be changed only while the environment is empty",
    ),
    "kubernetesVersion": define(
        "string",
        UPDATE | NULLABLE,
        description="the desired Kubernetes version, such as 1.34.3; a change upgrades the control plane",
    ),
    "kubernetesImagePrefix": define(
        "string",
        UPDATE | NULLABLE,
        description="the registry prefix of the Kubernetes images; by default registry.k8s.io",
    ),
}


def orchestration_values(row: Environment) -> Values:
    """Return an environment's orchestrator by name, and as Rancher's flags `kubernetes` and `swarm`."""
    return {"orchestration": row.orchestration, **{name: row.orchestration == name for name in _FLAGS}}


def release_values(state: State, row: Environment) -> Values:
    """Return the API fields with the environment's desired Kubernetes version and image registry prefix."""
    if row.orchestration != "kubernetes":
        version, prefix = row.kubernetes_version or None, row.kubernetes_image_prefix or None
        return {"kubernetesVersion": version, "kubernetesImagePrefix": prefix}
    wanted = wanted_release(row, release_of(state, row.id))
    return {"kubernetesVersion": wanted.version, "kubernetesImagePrefix": wanted.image_prefix}


def read_orchestration(data: Input, current: Orchestration) -> Orchestration | None:
    """Return the orchestrator that a request switches to, or None.

    Clients send back all fields that they were shown, so only values that differ from `current` count.
    Setting the flag of `current` to false selects Cattle.  Raises ApiError if the request selects two orchestrators.
    """
    flagged = [name for name in _FLAGS if data.get(name)]
    wanted: set[Orchestration] = {data.get("orchestration") or current, *flagged} - {current}
    if len(flagged) > 1 or len(wanted) > 1:
        raise ApiError("InvalidOption", "an environment has one orchestration: choose one", field="orchestration")
    return wanted.pop() if wanted else "cattle" if data.get(current) is False else None


async def check_no_contents(call: Call, row: Environment) -> None:
    """Raise RefusedError unless the environment's Kubernetes or Swarm is known to hold no user objects."""
    # Its hosts may still run an orchestrator that a restored state does not know.
    is_cattle = row.orchestration == "cattle"
    name = "the hosts' orchestrator" if is_cattle else row.orchestration.capitalize()
    try:
        found = await call.node.orchestrator.contents(row.id)
    except OrchestratorError as error:
        hint = f"see `node {'host ls' if is_cattle else f'{row.orchestration} status'}`, or remove the hosts first"
        raise RefusedError("Conflict", f"cannot tell whether {name} is empty ({error}): {hint}") from None
    if found:
        named = ", ".join(found[:MAX_NAMED]) + (" and more" if len(found) > MAX_NAMED else "")
        raise RefusedError("Conflict", f"{name} has {named}: remove them first, or create another environment")


def drain_waits_for(state: State, row: Host) -> str:
    """Return why Kubernetes or Swarm still needs the host `row`, so that the host's drain must wait; else "".

    A drain never waits for a host that is down.  Nor does it wait for the environment's only control-plane host, since
    no other host could take over.
    """
    return "" if row.drain is None or not row.up or is_only_control(state, row) else why_needed(state, row)


def status_values(state: State, row: Host) -> Values | None:
    """Return the status of Kubernetes or Swarm on a host, or None."""
    if (status := row.orchestrator) is None or row.removed is not None:
        return None
    message = status.message or drain_waits_for(state, row)
    return {"phase": status.phase, "message": message, "control": status.is_control, "api": status.serves_api}
