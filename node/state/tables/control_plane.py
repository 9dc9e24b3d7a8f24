"""Command handlers for the control plane of Kubernetes.

node.capabilities.orchestrators.kubernetes.control_plan decides on the commands.

A *control host* runs etcd and the control plane's components.
"""

from msgspec.structs import replace

from node.commands import AddControlPlane, RecoverEtcd, SetControlHosts
from node.model import ControlPlane, Done, EtcdRecovery, Host, RefusedError, control_plane_of
from node.state.handlers import handles
from node.state.secrets import check_secret
from node.state.tables.environments import live_environment
from node.state.tables.hosts import live_host
from node.state.tables.system_stacks import remove_system_services
from node.state.txn import Txn

MAX_CONTROL_HOSTS = 32
"""Maximum length of the list of control hosts, which also holds dead hosts that have yet to delete their data."""


@handles(AddControlPlane)
def add_control_plane(txn: Txn, command: AddControlPlane) -> Done:
    """Create an environment's control plane record with its encrypted Kubernetes CAs; refused if it exists."""
    environment = live_environment(txn, command.environment_id)
    if environment.orchestration != "kubernetes" or control_plane_of(txn.view(), environment.id) is not None:
        raise RefusedError("Conflict", f"{environment.name} has its authorities for Kubernetes, or needs none")
    check_secret(txn, environment.id, command.secret)
    row = txn.new_row(ControlPlane, command)
    txn.put(row)
    return Done("control_plane", row.id)


@handles(SetControlHosts)
def set_control_hosts(txn: Txn, command: SetControlHosts) -> Done:
    """Replace the list of control hosts; refused if the record has changed since `command.revision`."""
    row = txn.table(ControlPlane).get(command.id)
    if row is None or row.revision != command.revision:
        raise RefusedError("Conflict", "another host has just changed the control plane")
    if not 0 < len(command.hosts) <= MAX_CONTROL_HOSTS:
        raise RefusedError("MaxLimitExceeded", f"a control plane has 1 to {MAX_CONTROL_HOSTS} hosts", "hosts")
    txn.put(replace(row, hosts=command.hosts, revision=row.revision + 1))
    return Done("control_plane", row.id)


@handles(RecoverEtcd)
def recover_etcd(txn: Txn, command: RecoverEtcd) -> Done:
    """Begin an etcd recovery with one host as the only member.

    The services that run Kubernetes' components are removed on all hosts of the environment, so that a former member
    that comes back does not run its old etcd for long.
    """
    host = live_host(txn, command.host_id)
    row = control_plane_of(txn.view(), host.environment_id)
    if row is None or not row.hosts or row.epoch != command.epoch:
        raise RefusedError("Conflict", "the control plane has changed meanwhile: see `node kubernetes status`")
    if txn.cluster.is_paused:
        raise RefusedError("Conflict", "the cluster is paused after a restore: run `node backup resume` first")
    at = max(txn.at, row.epoch + 1)
    template = max(row.hosts, key=lambda each: (each.step != "gone", each.host_id == host.id))
    founder = replace(template, host_id=host.id, token=f"{at:012x}", step="started", since=at)
    recovery = EtcdRecovery(at=at, host_id=host.id, snapshot=command.snapshot, holder_id=command.holder_id)
    txn.put(replace(row, hosts=(founder,), revision=row.revision + 1, recovery=recovery))
    for each in [each for each in txn.table(Host).values() if each.environment_id == host.environment_id]:
        remove_system_services(txn, each.id)
        if each.orchestrator is not None and each.removed is None:  # Whoever waits must not see the old `ready`.
            txn.put(replace(each, orchestrator=replace(each.orchestrator, phase="starting", serves_api=False)))
    return Done("environment", host.environment_id)
