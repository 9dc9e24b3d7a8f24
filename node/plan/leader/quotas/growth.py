"""Estimates an upper bound on what a command adds to the state, so that quotas can be checked before it is applied.

The estimate covers the rows that the command writes and those that planners will write because of it, such as a
service's scale times its launch config. Commands that remove something or only change a status add nothing, and neither
do rows with a limit of their own.
"""

from collections.abc import Callable, Sequence
from functools import cache
from typing import Any

import msgspec

from node import commands as c
from node.commands import SingleCommand
from node.model import ServiceConfig, State, Table, host_of_node
from node.plan.leader.quotas.usage import (
    FREE_TEXT,
    HEADROOM,
    HEADROOM_BYTES,
    Growth,
    container_bytes,
    reserved_units,
    share_of,
    size_of,
    unit_bytes,
)
from node.plan.leader.quotas.weights import INDEXED_BYTES
from node.state.service_states import STATE_TRAITS
from node.state.site_access import find_external_account, identity_key
from node.state.tables.releases import services_of, snapshot_stack
from node.state.units import launches_of
from node.state.volumes.standbys import standby_of

ROW_BYTES = 512
"""Overhead of a row: its field names, and values that the command omits."""
MEMBER_BYTES = 256
"""Overhead of the row that makes a user a member of an environment."""
LINK_BYTES = 64 + INDEXED_BYTES
"""Bytes charged for each link from one service to another, including its index entry."""
VERSION_BYTES = 64
"""Overhead of an entry in a service's launch history, besides the launch config."""
REST_BYTES = 64
"""Overhead of an entry that is in no table, such as a setting."""
PUBLIC_BYTES = len("65535:")
"""What a port specification grows by when its public port is chosen automatically."""
PULL_BYTES = 96
"""Size of one host's entry in a pull task, besides the host's name."""

Estimate = Callable[[State, Any], Growth]
"""A function that takes the state and a command, and returns the most that the command may add."""
NOTHING = Growth()


def growths_of(state: State, command: SingleCommand) -> Sequence[Growth]:
    """Return upper bounds for everything that a command adds.

    Creating or upgrading a stack gives separate entries for the stack, its services and its secrets. Any other command
    gives the single result of `growth_of`.
    """
    if isinstance(command, c.DeployRelease):
        nested = filter(None, (command.upgrade, *command.changes))
        return (growth_of(state, command), *(growth for each in nested for growth in growths_of(state, each)))
    if isinstance(command, c.AdvanceRelease):
        return (growth_of(state, command), *(_reserved(growth_of)(state, each) for each in command.changes))
    if isinstance(command, c.UpgradeStack) and (stack := state.stacks.get(command.id)) is not None:
        added = (_service_of(stack.environment_id, each) for each in command.services)
        changes = (growth_of(state, each) for each in command.changes)
        return (growth_of(state, command), *added, *changes, *_secrets_of(stack.environment_id, command))
    if isinstance(command, c.CreateStack) and (command.services or command.secrets):
        services = (_service_of(command.environment_id, each) for each in command.services)
        own = growth_of(state, msgspec.structs.replace(command, services=(), secrets=()))
        own = msgspec.structs.replace(own, stored=own.stored + _link_bytes(command.links))
        return (own, *services, *_secrets_of(command.environment_id, command))
    return (growth_of(state, command),)


def _secrets_of(environment_id: int, command: c.CreateStack | c.UpgradeStack) -> list[Growth]:
    more = ROW_BYTES + HEADROOM["secrets"]
    return [Growth(environment_id, size_of(each) + more, table="secrets", rows=1) for each in command.secrets]


def _link_bytes(links: c.StackLinks) -> int:
    return LINK_BYTES * sum(map(len, links.values()))


def growth_of(state: State, command: SingleCommand) -> Growth:
    """Return the most that a command may add to its main table, or NOTHING if the row that it changes is missing.

    Use `growths_of` for commands that may create or upgrade a stack, since these add to several tables.
    """
    kind = type(command)
    return (ESTIMATES.get(kind) or _default_estimate(kind))(state, command)


def _nothing(state: State, command: Any) -> Growth:
    return NOTHING


def _new(table: Table) -> Estimate:
    """Return the estimator for commands that create a row in `table`."""

    def estimate(state: State, command: Any) -> Growth:
        share = getattr(command, "environment_id", None) or getattr(command, "account_id", None) or 0
        return Growth(share, size_of(command) + ROW_BYTES + HEADROOM[table], table=table, rows=1)

    return estimate


def _changed(table: Table) -> Estimate:
    """Return the estimator for commands that update a row of `table`."""

    def estimate(state: State, command: Any) -> Growth:
        row = getattr(state, table).get(command.id)
        if row is None or (more := _longer_by(row, command)) <= 0:
            return NOTHING
        return Growth(share_of(row), more)

    return estimate


def _longer_by(row: Any, command: Any) -> int:
    more = 0
    for name in _common_fields(row.__class__, command.__class__):
        if (value := getattr(command, name)) is None:
            continue
        old = getattr(row, name)
        if isinstance(value, str) and isinstance(old, str) and value.isascii() and old.isascii():
            more += len(value) - len(old)  # As below, but for the few bytes that say how long a text is.
        else:
            more += size_of(value) - size_of(old)
    return more


@cache
def _common_fields(row: Any, command: Any) -> tuple[str, ...]:
    # Room for another state was reserved with the row: an environment that is full can still remove things.
    return tuple(sorted(set(row.__struct_fields__) & set(command.__struct_fields__) - {"id", "state"}))


def _reserved(estimate: Estimate) -> Estimate:
    """Wrap an estimator so that its growth may use the reserve, as writes of hosts and planners may."""

    def reserved(state: State, command: Any) -> Growth:
        growth = estimate(state, command)
        fields = {name: getattr(growth, name) for name in Growth.__struct_fields__}
        fields["is_reserved"] = True
        return Growth(**fields)

    return reserved


def _command_size(state: State, command: Any) -> Growth:
    """As many bytes as the command has, counted for the cluster."""
    return Growth(stored=size_of(command) + REST_BYTES)


def _environment(state: State, command: c.CreateEnvironment) -> Growth:
    members = MEMBER_BYTES * len(command.members)
    return Growth(0, size_of(command) + ROW_BYTES + members, table="environments", rows=1)


def _own_environment(state: State, command: c.CreateOwnEnvironment) -> Growth:
    return Growth(0, size_of(command) + ROW_BYTES + MEMBER_BYTES, table="environments", rows=1)


def _members(state: State, command: c.SetMembers) -> Growth:
    """Existing members keep their rows."""
    rows = [row for row in state.members.values() if row.environment_id == command.environment_id]
    known = {(row.external_id, row.role) for row in rows if row.removed is None}
    new = [member for member in command.members if (member.external_id, member.role) not in known]
    if not new:
        return NOTHING
    return Growth(command.environment_id, size_of(new) + MEMBER_BYTES * len(new), table="members", rows=len(new))


def _member(state: State, command: c.ChangeMember) -> Growth:
    if command.role is None:
        return NOTHING
    return Growth(command.environment_id, size_of(command) + MEMBER_BYTES, table="members", rows=1)


def _preference(state: State, command: c.SetPreference) -> Growth:
    row = state.accounts.get(command.account_id)
    old = None if row is None else row.preferences.get(command.name)
    new = 0 if command.value is None else size_of(command.value) + (size_of(command.name) if old is None else 0)
    return Growth(command.account_id, new - (0 if old is None else size_of(old)))


def _volume_search(state: State, command: c.RecordVolumeSearch) -> Growth:
    return Growth(command.environment_id, size_of(command.results) + ROW_BYTES * len(command.results))


def _bound_volume(state: State, command: c.BindVolume) -> Growth:
    host = state.hosts.get(command.host_id)
    return NOTHING if host is None else Growth(host.environment_id, size_of(command) + ROW_BYTES)


def _renamed_volume(state: State, command: c.RenameVolume) -> Growth:
    copies = sum(row.name == command.name for row in state.volumes.values())
    return Growth(command.environment_id, (copies + 1) * (size_of(command.name) + size_of(command.alias) + REST_BYTES))


def _host_report(state: State, command: c.ReportHost | c.ClaimHost) -> Growth:
    row = host_of_node(state, command.node)
    return NOTHING if row is None else Growth(row.environment_id, _longer_by(row, command))


def _service(state: State, command: c.CreateService) -> Growth:
    stack = state.stacks.get(command.stack_id)
    return NOTHING if stack is None else _service_of(stack.environment_id, command)


def _built_in_balancer(state: State, command: c.AddBuiltInBalancer) -> Growth:
    """Count the balancer's service and its stack."""
    stored = 2 * (size_of(command) + ROW_BYTES + HEADROOM_BYTES)
    return Growth(command.environment_id, stored, unit_bytes(command.launch, ()), "services", 1, 1)


def _service_of(environment_id: int, service: ServiceConfig) -> Growth:
    scale = reserved_units(service)
    stored = size_of(service) + ROW_BYTES + HEADROOM_BYTES
    ports = sum(len(each.ports) for each in launches_of(service.launch, service.sidekicks))
    planned = scale * (unit_bytes(service.launch, service.sidekicks) + PUBLIC_BYTES * ports)
    return Growth(environment_id, stored, planned, "services", 1, scale * (1 + len(service.sidekicks)))


def _stack_upgrade(state: State, command: c.UpgradeStack) -> Growth:
    """The old files stay; `growths_of` adds the services."""
    row = state.stacks.get(command.id)
    stored = (
        size_of(command.files)
        + size_of(command.links)
        + _link_bytes(command.links)
        + size_of(command.routes)
        + REST_BYTES
    )
    return NOTHING if row is None else Growth(row.environment_id, stored)


def _release(state: State, command: c.DeployRelease | c.AdvanceRelease) -> Growth:
    """The stack's configuration may be recorded before and after the change, and earlier files may return."""
    if isinstance(new := getattr(command, "upgrade", None), c.CreateStack):
        return Growth(new.environment_id, 2 * (size_of(command) + ROW_BYTES * (1 + len(new.services))))
    if (row := state.stacks.get(command.id)) is None:
        return NOTHING
    idle = (each for each in services_of(state, row).values() if not STATE_TRAITS[each.state].runs)
    recorded = size_of(snapshot_stack(state, row, 0)) + sum(map(size_of, idle)) + size_of(command) + ROW_BYTES
    return Growth(row.environment_id, 2 * (recorded + max((size_of(each.files) for each in row.releases), default=0)))


def _of_stack(state: State, command: c.AddWebhook | c.RedeployStack | c.AdvanceRedeploy) -> Growth:
    row = state.stacks.get(command.id)
    return NOTHING if row is None else Growth(row.environment_id, size_of(command) + REST_BYTES)


def _git_source(state: State, command: c.SetGitSource | c.ReportGitFetch | c.AdvanceGitDeployment) -> Growth:
    """A source or a deployment may be added, and the stack's redeploy may end with a copy of the outcome."""
    row = state.stacks.get(command.id)
    return NOTHING if row is None else Growth(row.environment_id, 2 * (size_of(command) + ROW_BYTES + HEADROOM_BYTES))


def _service_change(state: State, command: c.UpdateService) -> Growth:
    row = state.services.get(command.id)
    if row is None:
        return NOTHING
    more = 0 if command.scale is None else command.scale - row.scale
    planned = more * unit_bytes(row.launch, row.sidekicks)
    return Growth(row.environment_id, _longer_by(row, command), planned, containers=more * (1 + len(row.sidekicks)))


def _upgrade(state: State, command: c.UpgradeService) -> Growth:
    """The old launch config stays in the service, for a rollback and in its history, and the old containers stay beside
    the new ones."""
    row = state.services.get(command.id)
    if row is None:
        return NOTHING
    sidekicks = {each.name.lower(): each for each in (*row.sidekicks, *command.sidekicks)}
    planned = reserved_units(row) * unit_bytes(command.launch, sidekicks.values())
    stored = size_of(command) + size_of(row.launch) + 2 * size_of(row.sidekicks) + VERSION_BYTES
    stored += 0 if row.upgrade is None else row.scale * size_of(row.create_index)  # For `interim`.
    return Growth(row.environment_id, stored, planned, containers=reserved_units(row) * (1 + len(sidekicks)))


def _links(state: State, command: c.SetServiceLinks) -> Growth:
    row = state.services.get(command.id)
    if row is None:
        return NOTHING
    more = size_of(command.links) + LINK_BYTES * len(command.links) - size_of(row.links)
    return Growth(row.environment_id, more)


def _link(state: State, command: c.AddServiceLink) -> Growth:
    row = state.services.get(command.id)
    return NOTHING if row is None else Growth(row.environment_id, size_of(command.link) + LINK_BYTES)


def _redirected_links(state: State, command: c.UpgradeToService) -> Growth:
    """Each link to the old service is made again for its successor, and so is each port rule."""
    row = state.services.get(command.id)
    if row is None or not command.update_links:
        return NOTHING
    inside = [each for each in state.services.values() if each.environment_id == row.environment_id]
    links = [link for each in inside for link in each.links if link.service_id == row.id]
    rules = [rule for each in inside if each.balancer for rule in each.balancer.port_rules if rule.service_id == row.id]
    stored = sum(LINK_BYTES + len(link.name or row.name) for link in links)
    stored += sum(size_of(link) for link in links if link.ports) + sum(LINK_BYTES + size_of(rule) for rule in rules)
    return Growth(row.environment_id, stored)


def _service_state(state: State, command: c.SetServiceState) -> Growth:
    row = state.services.get(command.id)
    return NOTHING if row is None else Growth(row.environment_id, _beyond_free(command.message))


def _job_run(state: State, command: c.StartRun | c.UpdateRun) -> Growth:
    row = state.services.get(command.id)
    return NOTHING if row is None else Growth(row.environment_id, size_of(command) + 2 * REST_BYTES)


def _failed_upgrade(state: State, command: c.RollBackFailedUpgrade) -> Growth:
    row = state.services.get(command.id)
    return NOTHING if row is None else Growth(row.environment_id, _beyond_free(command.why))


def _container(state: State, command: c.CreateContainer) -> Growth:
    stored = size_of(command) + container_bytes(command.launch) - size_of(command.launch)
    return Growth(command.environment_id, stored, table="containers", rows=1)


def _planned_container(state: State, command: c.AddContainer) -> Growth:
    """Room for the container was reserved with its service: it now moves from expected to written."""
    row = state.services.get(command.service_id)
    if row is None:
        return NOTHING
    size, count = unit_bytes(row.launch, row.sidekicks), 1 + len(row.sidekicks)
    mounts = (each for launch in launches_of(row.launch, row.sidekicks) for each in launch.data_volumes)
    volumes = sum(size_of(each) + ROW_BYTES for each in mounts)
    return Growth(row.environment_id, size + volumes, -size, "containers", count, -count)


def _placement(state: State, command: c.PlaceContainer) -> Growth:
    row = state.containers.get(command.id)
    if row is None:
        return NOTHING
    volumes = sum(size_of(each) + ROW_BYTES for each in row.launch.data_volumes)
    return Growth(row.environment_id, _beyond_free(command.why) if command.placement is None else volumes)


def _delay(state: State, command: c.DelayMove) -> Growth:
    row = state.containers.get(command.id)
    return NOTHING if row is None else Growth(row.environment_id, _beyond_free(command.why))


def _container_report(state: State, command: c.ReportContainers) -> Growth:
    texts = ((each.seen.external_id, each.seen.message) for each in command.observations)
    stored = sum(_beyond_free(external_id) + _beyond_free(message) for external_id, message in texts)
    volumes = (each.seen.anonymous_volumes for each in command.observations)
    # The container's row has them twice, and each gets a row of its own.
    return Growth(stored=stored + sum(3 * size_of(each) + ROW_BYTES * len(each) for each in volumes if each))


def _beyond_free(text: str | None) -> int:
    return 0 if text is None else max(0, size_of(text) - FREE_TEXT)


def _pull_task(state: State, command: c.CreatePullTask) -> Growth:
    hosts = [host for host in state.hosts.values() if host.environment_id == command.environment_id]
    pulls = sum(PULL_BYTES + len(host.name) for host in hosts)
    stored = size_of(command) + ROW_BYTES + HEADROOM["pull_tasks"] + pulls
    return Growth(command.environment_id, stored, table="pull_tasks", rows=1)


def _pull_report(state: State, command: c.ReportPull | c.GiveUpPull) -> Growth:
    row = state.pull_tasks.get(command.id)
    text = command.error if isinstance(command, c.ReportPull) else command.why
    return NOTHING if row is None or text is None else Growth(row.environment_id, size_of(text))


def _volume_task_report(state: State, command: c.ReportVolumeTask | c.CancelVolumeTask) -> Growth:
    """A restore gives its volumes to a host, and a check copies its message to the repository."""
    row = state.volume_tasks.get(command.id)
    return NOTHING if row is None else Growth(row.environment_id, 2 * (size_of(command) + size_of(row.volumes)))


def _login(state: State, command: c.CreateRegistryCredential) -> Growth:
    registry = state.registries.get(command.registry_id)
    if registry is None:
        return NOTHING
    stored = size_of(command) + ROW_BYTES + HEADROOM["registry_credentials"]
    return Growth(registry.environment_id, stored, table="registry_credentials", rows=1)


def _key_copies(state: State, command: c.ShareEnvironmentKey) -> Growth:
    row = state.environment_keys.get(command.id)
    return NOTHING if row is None else Growth(row.environment_id, size_of(command))


def _resealed(state: State, command: c.ResealSecrets) -> Growth:
    more = sum(size_of(each.secret) - size_of(each.before) for each in command.secrets)
    return Growth(command.environment_id, max(0, more))


def _domain_step(state: State, command: Any) -> Growth:
    return Growth(command.environment_id, size_of(command) + REST_BYTES)


def _volume_move(state: State, command: c.MoveVolume | c.CancelVolumeMove | c.ReportVolumeMove) -> Growth:
    """The names of the volumes are in the move, in two holds, and in the end in the lists of both hosts."""
    return Growth(stored=5 * size_of(command) + REST_BYTES)


def _standby_step(
    state: State, command: c.ReportSnapshot | c.ReportStandbyCopy | c.ReportStandbyError | c.FailOverStack
) -> Growth:
    """A copy repeats a snapshot, and a failover names the volumes as a move does."""
    if (view := standby_of(state, command.id)) is None:
        return NOTHING
    return Growth(view.row.environment_id, size_of(command) + 5 * size_of(view.names) + REST_BYTES)


def _access_control(state: State, command: c.EnableLocalAuth) -> Growth:
    """Environments without an owner are given one."""
    return Growth(stored=size_of(command) + 2 * ROW_BYTES + 2 * MEMBER_BYTES * len(state.environments))


def _person(state: State, command: c.AdmitPerson) -> Growth:
    """A user who already has an account can log in even if the cluster is full."""
    provider = state.login_providers.get(command.provider_id)
    known = provider and find_external_account(state, provider.realm, identity_key(command.identity))
    more = 2 * size_of(command) + 2 * ROW_BYTES + (len(provider.realm.encode()) if provider else 0)
    more += 2 * MEMBER_BYTES * len(state.environments) if command.sets_up else 0
    return Growth(stored=more, is_reserved=True) if known else Growth(stored=more, table="accounts", rows=1)


ESTIMATES: dict[type[Any], Estimate] = {
    c.AdmitPerson: _person,
    c.ConfirmPerson: _reserved(_changed("external_accounts")),
    c.DisableProvider: _nothing,
    c.CreateEnvironment: _environment,
    c.CreateOwnEnvironment: _own_environment,
    c.SetMembers: _members,
    c.ChangeMember: _member,
    c.EnableLocalAuth: _reserved(_access_control),
    c.EndSession: _reserved(_command_size),
    **dict.fromkeys((c.TrySecondFactor, c.ApproveLogin), _reserved(_command_size)),
    **dict.fromkeys((c.RemoveSecondFactor, c.UseLoginApproval), _nothing),
    c.SetPreference: _preference,
    # A setting may be what raises the limit.
    c.RecordBackup: _nothing,
    c.SetSetting: _reserved(_command_size),
    c.AdmitHost: _reserved(_new("hosts")),
    c.SetHostRole: _reserved(_command_size),
    c.ReportHost: _reserved(_host_report),
    c.ClaimHost: _reserved(_host_report),
    c.ReportOrchestrator: _reserved(_command_size),
    **dict.fromkeys((c.ReportAlarms, c.NoteOnsets), _reserved(_command_size)),
    **dict.fromkeys((c.ClaimSwarm, c.RecordSwarm, c.RecoverSwarm), _reserved(_command_size)),
    c.RecordVolumeSearch: _reserved(_volume_search),
    c.BindVolume: _reserved(_bound_volume),
    c.RenameVolume: _renamed_volume,
    c.ReportVolumes: _reserved(lambda state, command: Growth(stored=REST_BYTES * len(command.inodes))),
    c.CreateService: _service,
    c.AddBuiltInBalancer: _reserved(_built_in_balancer),
    c.UpdateService: _service_change,
    c.UpgradeService: _upgrade,
    c.UpgradeStack: _stack_upgrade,
    c.UpgradeToService: _redirected_links,
    c.SetServiceLinks: _links,
    c.AddServiceLink: _link,
    c.SetServiceState: _reserved(_service_state),
    c.RollBackFailedUpgrade: _reserved(_failed_upgrade),
    **dict.fromkeys((c.StartRun, c.UpdateRun), _reserved(_job_run)),
    c.CreateContainer: _container,
    c.AddContainer: _reserved(_planned_container),
    c.PlaceContainer: _reserved(_placement),
    c.DelayMove: _reserved(_delay),
    c.ReportContainers: _reserved(_container_report),
    c.ReportHealth: _reserved(_command_size),
    c.CreatePullTask: _pull_task,
    c.ReportVolumeTask: _reserved(_volume_task_report),
    c.CancelVolumeTask: _reserved(_volume_task_report),
    c.ReportPull: _reserved(_pull_report),
    c.GiveUpPull: _reserved(_pull_report),
    **dict.fromkeys((c.UpgradeCluster, c.ReportHostUpgrade, c.EndClusterUpgrade), _reserved(_command_size)),
    **dict.fromkeys((c.AddWebhook, c.RedeployStack), _of_stack),
    c.SetGitSource: _git_source,
    **dict.fromkeys((c.ReportGitFetch, c.AdvanceGitDeployment), _reserved(_git_source)),
    c.DeployRelease: _release,
    c.AdvanceRelease: _reserved(_release),
    c.AdvanceRedeploy: _reserved(_of_stack),
    c.SealCaKey: _reserved(_command_size),
    **dict.fromkeys((c.InstallKeys, c.ConfirmKeyStep), _reserved(_command_size)),
    **dict.fromkeys(
        (c.RotateCa, c.AnnounceCa, c.ReportCaStep, c.FinishCaStep, c.ReadmitHost), _reserved(_command_size)
    ),
    **dict.fromkeys(
        (c.ReportSnapshot, c.ReportStandbyCopy, c.ReportStandbyError, c.FailOverStack), _reserved(_standby_step)
    ),
    **dict.fromkeys((c.MoveVolume, c.CancelVolumeMove, c.ReportVolumeMove), _reserved(_volume_move)),
    **dict.fromkeys(
        (c.QueueAlerts, c.RecordAlertDelivery, c.RecordAlertRefusal, c.ReportOutageAlert), _reserved(_command_size)
    ),
    c.CreateRegistryCredential: _login,
    c.ClaimMachine: _reserved(_new("tokens")),
    c.ReportMachine: _reserved(_changed("machines")),
    c.AddEnvironmentKey: _reserved(_new("environment_keys")),
    c.ShareEnvironmentKey: _reserved(_key_copies),
    c.ResealSecrets: _reserved(_resealed),
    c.AddControlPlane: _reserved(_new("control_planes")),
    **dict.fromkeys((c.SetControlHosts, c.RecoverEtcd, c.KeepSystemServices), _reserved(_command_size)),
    c.AddDomainIssuer: _reserved(_new("domain_issuers")),
    c.StoreDomainCertificate: _reserved(_new("domain_certificates")),
    **dict.fromkeys((c.ClaimDomainOrder, c.ReportDomainProblem, c.RenewDomainCertificate), _reserved(_domain_step)),
    c.RewindTimers: _nothing,
    # These rows have a limit of their own.
    **dict.fromkeys((c.InitCluster, c.PurgeRows, c.RecordAudit, c.ReleaseVolumes, c.RemoveHost), _nothing),
}
"""Estimators by command type.

An unlisted command is estimated from its class attributes: as one new row in the table `INSERTS_INTO`, or as an update
of a row in the table `UPDATES_TABLE`.
"""


@cache
def _default_estimate(kind: type[SingleCommand]) -> Estimate:
    if kind.INSERTS_INTO is not None:
        return _new(kind.INSERTS_INTO)
    return _nothing if kind.UPDATES_TABLE is None else _changed(kind.UPDATES_TABLE)
