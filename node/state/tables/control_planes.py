"""What commands mean for the control plane of Kubernetes; node.orchestrators.kubernetes.control_plan decides them."""

from msgspec.structs import replace

from node.commands import AddControlPlane, SetControlHosts
from node.model import ControlPlane, Done, RefusedError, control_plane_of
from node.state.handlers import handles
from node.state.secrets import check_secret
from node.state.tables.environments import live_environment
from node.state.txn import Txn

MAX_CONTROL_HOSTS = 32
"""Most of them would be dead hosts that have yet to drop their data."""


@handles(AddControlPlane)
def add_control_plane(txn: Txn, command: AddControlPlane) -> Done:
    environment = live_environment(txn, command.environment_id)
    if environment.orchestration != "kubernetes" or control_plane_of(txn.view(), environment.id) is not None:
        raise RefusedError("Conflict", f"{environment.name} has its authorities for Kubernetes, or needs none")
    check_secret(txn, environment.id, command.secret)
    row = txn.new_row(ControlPlane, command)
    txn.put(row)
    return Done("control_plane", row.id)


@handles(SetControlHosts)
def set_control_hosts(txn: Txn, command: SetControlHosts) -> Done:
    row = txn.table(ControlPlane).get(command.id)
    if row is None or row.revision != command.revision:
        raise RefusedError("Conflict", "another host has just changed the control plane")
    if not 0 < len(command.hosts) <= MAX_CONTROL_HOSTS:
        raise RefusedError("MaxLimitExceeded", f"a control plane has 1 to {MAX_CONTROL_HOSTS} hosts", "hosts")
    txn.put(replace(row, hosts=command.hosts, revision=row.revision + 1))
    return Done("control_plane", row.id)
