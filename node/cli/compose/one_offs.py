"""Prepares the one-off container of `compose run`: what it needs in the cluster, and the request that creates it."""

from collections.abc import Sequence
from typing import Any

from node.cli.commands.runs import NETWORKS_OF_LABEL, search_domain
from node.cli.compose.applying import ask_for_plan, create_missing, plan
from node.cli.compose.data import one_off_mounts
from node.cli.compose.deployment import Deployment
from node.cli.compose.renaming import check_no_path_has_moved
from node.cli.compose.report import Report
from node.cli.compose.spec import launch_body
from node.cli.compose.stack import RemoteStack
from node.cli.errors import CliError
from node.cli.names import REMOVAL_STATES
from node.cli.output import clean
from node.compose.diff import merge_for_upgrade
from node.compose.plan import STOPPED, DataLossError, PlanEntry, PlanError, PlanOptions
from node.compose.project import named_volumes, service_name
from node.model import ServiceConfig
from node.state.rules.affinity import HOST_LABEL
from node.state.rules.networks import network_names
from node.state.service_kinds import runs_containers

_SERVICE_ONLY_FIELDS = (
    "healthCheck",
    "labels",
    "networkLaunchConfig",
    "dataVolumesFromLaunchConfigs",
    "netAlias",
    "ports",
    "publishAllPorts",
    "restartPolicy",
)
"""Fields that a one-off container does not inherit: they would route traffic to it, restart it, or need sidekicks."""


def prepare_run(deployment: Deployment, name: str, *, no_deps: bool) -> ServiceConfig:
    """Create the secrets and start the dependencies of the service `name`, and return its config from the files.

    Nothing that runs is changed. Raises CliError.
    """
    stack, planned = deployment.stack, plan(deployment, [name], PlanOptions("create", no_deps=no_deps))
    _check_gets_its_data(deployment, name, planned.entries)
    for secret in (each.name for each in planned.entries if each.kind == "secret" and each.steps):
        stack.put_secret(secret, deployment.project.secrets[secret] or b"")
        stack.reload(stack.row)
    waiting = [each for each in planned.names if each != name and not _is_up(stack, each)]
    if missing := [each for each in waiting if stack.find(each) is None]:
        create_missing(deployment, missing, no_deps=True)
    if waiting:
        deployment.start(waiting)
    wanted = deployment.project.services[name].config
    return next((merge_for_upgrade(each, wanted) for each in stack.configs() if each.name == name), wanted)


def _check_gets_its_data(deployment: Deployment, name: str, entries: Sequence[PlanEntry]) -> None:
    """Raise CliError if the files have renamed a volume with data, so that the container would get an empty one."""
    project, stack = deployment.project, deployment.stack
    check_no_path_has_moved(project, stack, entries, ())
    deployed = next((each for each in stack.configs() if each.name == name), None)
    if deployed is None or named_volumes([deployed]) <= named_volumes([project.services[name].config]):
        return
    options = PlanOptions("diff", services=[name], upgrade=True, no_deps=True)
    try:
        ask_for_plan(deployment, options)
    except DataLossError as error:
        if renames := " and ".join(f"`node volume rename {old} {new}`" for old, new in error.renames.items()):
            try_ = f"if you have only renamed or moved it, run {renames}; otherwise deploy with `up` first"
            raise CliError(clean(f"the container would lack the data in {error.why}"), try_=clean(try_)) from None
    except PlanError:
        pass  # It concerns the upgrade, which `run` does not make.


def _is_up(stack: RemoteStack, name: str) -> bool:
    row = stack.find(name)
    return row is not None and row["state"] not in (*STOPPED, "activating") and row.get("healthState") != "initializing"


def one_off_body(stack: RemoteStack, config: ServiceConfig, typed: str, report: Report) -> dict[str, Any]:
    """Return the API request that creates a one-off container of a service, or of its sidekick if `typed` names that.

    If the service has containers, it requests the host of the first, where the image and the data already are.
    """
    launch = next((each.launch for each in config.sidekicks if each.name == service_name(typed)), config.launch)
    fields = launch_body(launch).items()
    body = {name: value for name, value in fields if name not in _SERVICE_ONLY_FIELDS and value is not None}
    body["dataVolumes"] = one_off_mounts(stack, launch, report)
    body["dnsSearch"] = [search_domain(stack.name), *launch.dns_search]
    body["labels"] = {NETWORKS_OF_LABEL: _network_owner(stack, config)}
    stack.refresh(with_containers=True)
    containers = (stack.find(config.name) or {}).get("instances") or ()
    if hosts := [each["hostId"] for each in containers if each.get("hostId") and each["state"] not in REMOVAL_STATES]:
        return body | {"requestedHostId": hosts[0]}
    body["labels"] |= {key: value for key, value in config.launch.labels.items() if key.startswith(HOST_LABEL)}
    return body


def _network_owner(stack: RemoteStack, config: ServiceConfig) -> str:
    """Return the service whose networks a one-off container joins: its own, one with the same, or else the stack."""
    if stack.find(config.name):
        return f"{stack.name}/{config.name}"
    wanted = set(network_names(config, stack.name))
    alike = (each for each in stack.configs() if runs_containers(each) and {*network_names(each, stack.name)} == wanted)
    return next((f"{stack.name}/{each.name}" for each in alike), stack.name)
