"""Finds the problems of the cluster as a whole, and of certificates, backups, cloud machines and quotas. Pure.

`view` has this node's own observations, such as its Raft and gossip status. `now` is in milliseconds since the epoch.
Some generators also yield None, which is no problem but a signal to the caller to let other tasks run.
"""

from collections.abc import Iterator, Mapping
from functools import cache, partial

from msgspec.structs import replace

from node.capabilities.monitoring.plan.problems.problem import (
    LocalView,
    Problem,
    ProblemKind,
    ProblemSubject,
    key_of_text,
)
from node.capabilities.state_backups.plan import explain_state_backups
from node.capabilities.volumes.plan.backups import failing_backups, unscheduled_data
from node.model import Remedy, Service, State, host_of_node, repository_remedy
from node.plan.authority import describe_progress
from node.plan.host.problems import read_only_nodes
from node.plan.host.recovery import describe_fencing
from node.state.tables.backup_repositories import repository_of
from node.state.traffic.certificates import domain_names

DAY_MS = 86_400_000
EXPIRES_SOON_MS = 14 * DAY_MS
"""How long before its expiry an uploaded certificate is reported."""
CA_EXPIRES_SOON_MS = 180 * DAY_MS
ROTATION_MS = 600_000
"""Milliseconds after which an unfinished step of a CA rotation is reported as stuck."""
_CLUSTER = ProblemSubject("cluster", None, "cluster")


def _warning(
    key: str,
    kind: ProblemKind,
    what: str,
    advice: str,
    since: int,
    subject: ProblemSubject = _CLUSTER,
    environment_id: int | None = None,
) -> Problem:
    return Problem(
        key=key,
        kind=kind,
        severity="warning",
        environment_id=environment_id,
        subject=subject,
        what=what,
        since=since,
        advice=advice,
    )


def _public_critical(kind: ProblemKind, what: str, advice: str, since: int) -> Problem:
    return replace(_warning(kind, kind, what, advice, since), severity="critical", is_public=True)


def _explain_no_leader(state: State, view: LocalView) -> tuple[str, str]:
    """Return description and advice. A host cannot tell whether the others are down or it is partitioned."""
    reachable = {view.node, *(node for node, member in view.members.items() if member.status in ("alive", "suspect"))}
    host, count = host_of_node(state, view.node), len(reachable.intersection(view.voters))
    what = f"there is no leader for {host.name if host else 'this host'}"
    effect = "containers go on, and changes wait"
    if 2 * count > len(view.voters):
        return f"{what}: {effect}", "wait a few seconds for the election; if none comes, see `node doctor`"
    first = "this host's alarms may say why; if not, " if any(each.kind == "alarm" for each in view.alarms) else ""
    return (
        f"{what}, which reaches {count} of {len(view.voters)} voters: the others are down, or it is cut off; {effect}",
        f"{first}ask another host first: if that has a leader, fix the network. Otherwise bring most voters back; "
        "if addresses have changed, `node cluster contact ADDRESS` names a new one; only if those hosts are lost for "
        "good, run `node recover` on one that is left",
    )


def fenced_problem(view: LocalView, now: int) -> Problem:
    """Return the only problem of a fenced host.  Its state is outdated, so any other advice would mislead."""
    what = f"THIS HOST IS FENCED: the cluster has replaced it; {describe_fencing(view.why_not_halted)}"
    advice = (
        "to use it again, run `node leave --force`, which keeps its volumes, and join; other hosts show the cluster"
    )
    return _public_critical("host-fault", what, advice, min((each.since for each in view.alarms), default=now))


def problems_of_cluster(state: State, view: LocalView, now: int) -> Iterator[Problem]:
    """Yield cluster-wide problems: no leader, a paused cluster, a stuck upgrade or CA rotation, an expiring CA."""
    cluster = state.cluster
    if view.stale_since is not None:
        yield _public_critical("no-leader", *_explain_no_leader(state, view), view.stale_since)
    if cluster.restore is not None and cluster.is_paused:
        what = "THE CLUSTER IS PAUSED after a restore: no container is started, stopped or replaced"
        yield _public_critical("paused", what, "`node backup resume` ends that", cluster.restore.at)
    if (upgrade := cluster.upgrade) is not None and upgrade.state == "failed":
        what = f"the upgrade of Corral to {upgrade.release.version} has stopped: {upgrade.message}"
        yield _warning("upgrade", "upgrade-stuck", what, "`node upgrade` shows how far it is", upgrade.since)
    if upgrade is not None and upgrade.state == "upgraded" and upgrade.changes_format:
        what = f"changes pause until all hosts run release {upgrade.release.version} of Corral"
        advice = "`node upgrade` names the hosts that are left to you; or run `node upgrade --rollback`"
        yield _warning("upgrade-unfinished", "upgrade-stuck", what, advice, upgrade.since)
    if (rotation := cluster.ca_rotation) and now - rotation.since > ROTATION_MS and (step := describe_progress(state)):
        yield _warning("ca-rotation", "certificate", f"the CA's rotation is stuck at {step}", "", rotation.since)
    if view.ca_ends is not None and now >= view.ca_ends - CA_EXPIRES_SOON_MS:
        found = _warning("ca", "certificate", "the cluster's CA", "`node cluster rotate ca`", 0)
        yield _expiring(found, view.ca_ends, CA_EXPIRES_SOON_MS, now)


def lacking_voter(state: State, view: LocalView, failures: Mapping[str, Problem]) -> Iterator[Problem]:
    """Yield a warning if one more voter failure would lose the quorum.

    Only lost fault tolerance counts: a cluster of one or two hosts has one voter by design.

    `failures` has the problems found so far, by key; the failed Raft voters are looked up in it.
    """
    read_only = read_only_nodes(view.members)
    voters = (host for host in state.hosts.values() if host.node in view.voters and host.removed is None)
    keys = (f"host-{host.id}-{'fault' if host.up and host.node in read_only else 'down'}" for host in voters)
    failed = [failures[key] for key in keys if key in failures]
    if view.stale_since is None and len(failed) >= (len(view.voters) - 1) // 2 > 0:
        last = max(failed, key=lambda each: each.since)
        what = "no voter is spare: if one more fails, the cluster takes no changes"
        advice = f"bring {last.subject.name} back, or add a manager"
        yield replace(_warning("no-spare-voter", "no-spare-voter", what, advice, last.since), cause=last.key)


def _expiring(problem: Problem, ends: int, warning_ms: int, now: int) -> Problem:
    what = f"{problem.what} {f'ends in {-((now - ends) // DAY_MS)} d' if now < ends else 'has ended'}"
    severity = "warning" if now < ends else "critical"
    return replace(problem, what=what, severity=severity, since=max(problem.since, ends - warning_ms))


def problems_of_certificates(state: State, view: LocalView, now: int) -> Iterator[Problem | None]:
    """Yield problems for expiring uploaded certificates and failed domain certificates; None lets other tasks run."""
    for row in state.certificates.values():
        if (ends := view.certificate_ends.get(row.id)) is not None and now >= ends - EXPIRES_SOON_MS:
            subject, advice = ProblemSubject("certificate", row.id, row.name), "add a new one, and remove this one"
            what, key = f"the certificate {row.name}", f"certificate-{row.id}"
            found = _warning(key, "certificate", what, advice, row.created, subject, row.environment_id)
            yield from (_expiring(found, ends, EXPIRES_SOON_MS, now), None)
    # The certificate of a removed domain is kept for a while, with its last problem.
    used_names = cache(partial(domain_names, state))
    for each in state.domain_certificates.values():
        if each.problem and (not each.directory or now >= each.renew_at):
            if each.name not in used_names(each.environment_id):
                yield None
                continue
            what = f"the certificate of {each.name} is not {'renewed' if each.directory else 'issued'}: {each.problem}"
            advice = f"fix that, then `node domain renew {each.name}`"
            subject = ProblemSubject("domain", None, each.name)
            since = each.renew_at if each.directory else each.created
            found = _warning(f"domain-{each.id}", "certificate", what, advice, since, subject, each.environment_id)
            yield from (replace(found, severity="critical") if now >= each.ends else found, None)


def problems_of_volume_backups(state: State, now: int) -> Iterator[Problem | None]:
    """Yield a problem for each failing volume backup and failed repository check; None lets other tasks run."""
    for each in state.backup_repositories.values():
        if each.check_failure and each.removed is None:
            owner = state.environments[each.environment_id]
            what = f"the check of the backup repository {each.location} has failed: {each.check_failure[:400]}"
            advice = f"fix that or set another repository, then `node volume repository check --env 1a{owner.id}`"
            subject = ProblemSubject("project", owner.id, owner.name)
            yield _warning(f"repository-{owner.id}", "backup", what, advice, each.checked_at, subject, owner.id)
    for failure in failing_backups(state, now):
        yield None
        if failure is not None:
            row, why, since = failure
            slot = f"{row.service_id}-{row.number or row.host_id}-{row.sidekick}"
            key, subject = (
                f"backup-{slot if row.service_id else row.id}",
                ProblemSubject("container", row.id, row.title),
            )
            what = f"the backup of {row.title} on {state.hosts[row.host_id or 0].name}: {why}"
            found = _warning(key, "backup", what, "see `node volume tasks`", since, subject, row.environment_id)
            has_repository = repository_of(state, row.environment_id) is not None
            yield found if has_repository else replace(found, remedies=(repository_remedy(row.environment_id),))


def notices_of_unscheduled_data(state: State) -> Iterator[Problem | None]:
    """Yield a notice for each service whose data has no backup schedule; None lets other tasks run."""
    for container in unscheduled_data(state):
        yield None
        if container is not None and (row := state.services.get(container.service_id or 0)) is not None:
            yield _unscheduled(state, row)


def _unscheduled(state: State, row: Service) -> Problem:
    name, owner = f"{state.stacks[row.stack_id].name}/{row.name}", row.environment_id
    daily = Remedy("schedule-backups", "project", owner, arguments=(("every", "1d"), ("env", f"1a{owner}")))
    never = Remedy("schedule-backups", "service", row.id, name, (("every", "never"), ("env", f"1a{owner}")))
    advice, first = f"`{daily.command}`; if it needs none, `{never.command}`", daily
    if repository_of(state, owner) is None:
        first = repository_remedy(owner)
        advice = f"`{first.command}`; then {advice}"
    what, subject = f"{name} has data, and no scheduled backup", ProblemSubject("service", row.id, name)
    found = _warning(f"no-backup-{row.id}", "backup", what, advice, row.created, subject, owner)
    return replace(found, severity="notice", remedies=(first, never))


def problems_of_receivers(state: State) -> Iterator[Problem]:
    """Yield a problem for each alert receiver to which delivery fails."""
    for row in state.alert_receivers.values():
        if row.failing_since is not None and row.removed is None:
            owner = state.environments.get(row.scope)
            subject = _CLUSTER if owner is None else ProblemSubject("project", owner.id, owner.name)
            what = f"alerts do not reach the receiver {row.name}: {row.error}"
            advice = f"`node alert test {row.name}{f' --env 1a{row.scope}' if owner else ''}` tries it now"
            yield _warning(row.problem_key, "receiver", what, advice, row.failing_since, subject, row.scope or None)


def undated_of_cluster(state: State, view: LocalView, now: int) -> Iterator[Problem]:
    """Yield the problems of state backups, cloud machines and quotas.

    These problems are "undated": the state does not record when they began. Each has `since` set to `now`, and the
    caller replaces that with the time at which the problem was first seen.
    """
    if (explanation := explain_state_backups(state, now)) is not None:
        yield _warning("backup", "backup", *explanation, now)
    for row in state.machines.values():
        if row.message and row.removed is None:
            what = f"machine {row.name} at {row.driver} ({row.state}) may cost money: {row.message}"
            advice = f"`node host rm {row.name} --env 1a{row.host_environment_id}` destroys it"
            subject = ProblemSubject("machine", row.id, row.name)
            yield _warning(f"machine-{row.id}", "machine", what, advice, now, subject)
    for each in view.quotas:
        found = _warning(f"quota-{each.share}-{key_of_text(each.detail)}", "quota", each.detail, each.advice, now)
        if (owner := state.environments.get(each.share)) is not None:
            found = replace(found, subject=ProblemSubject("project", owner.id, owner.name), environment_id=owner.id)
        yield found
