"""Finds the problems of hosts, from the cluster state, gossip and the hosts' alarms. Pure.

An *alarm* is a fault that a host has detected and reported itself. `view` has this node's own observations, such as its
Raft and gossip status. `now` is in milliseconds since the epoch.
"""

from collections.abc import Iterator

from msgspec.structs import replace

from node.capabilities.monitoring.plan.problems.problem import (
    LocalView,
    Problem,
    ProblemKind,
    ProblemSubject,
    Severity,
    key_of_text,
)
from node.model import Host, State, rescue_remedy
from node.model.hosts import HostAlarm
from node.plan.engine_health import ENGINE_PROBLEM_TEXTS, FULL_DISK, is_engine_responsive
from node.plan.host.problems import host_problems, orchestrator_problem
from node.plan.tunnel_health import explain_tunnel
from node.state.host_removal import data_on_host, lost_host_advice, lost_host_remedies
from protocol.ids import NodeId


def _problem(host: Host, kind: ProblemKind, severity: Severity, what: str, advice: str, since: int) -> Problem:
    return Problem(
        key=f"host-{host.id}-{kind.removeprefix('host-')}",
        kind=kind,
        severity=severity,
        environment_id=host.environment_id,
        subject=ProblemSubject("host", host.id, host.name),
        what=what,
        since=since,
        advice=advice,
    )


def outage_of(state: State, view: LocalView, host: Host, now: int, *, has_data: bool) -> Problem | None:
    """Return the problem that reports `host` or its Docker as down, or None if there is no such outage.

    A removed host has no outage. Neither has a host whose turn it is to restart in an upgrade of Corral. `has_data`
    says whether one of its containers has data there.
    """
    name, upgrade = host.name, state.cluster.upgrade
    if host.removed is not None or (upgrade is not None and upgrade.is_moving and upgrade.turn == host.id):
        return None
    if host.is_placeholder:
        return _given_up(state, host)
    severity: Severity = "critical" if host.state == "active" else "warning"
    if not host.up or host.node in view.silent:
        since = (view.stale_since if host.up else host.since) or host.created
        if host.node not in view.lost:
            what = f"the daemon of {name} does not answer; its containers go on"
            return _problem(host, "host-down", severity, what, "`node start` there starts it", since)
        advice = "see whether it runs and has a network"
        found = _problem(host, "host-down", severity, f"{name} does not answer", advice, since)
        if host.up:  # Only this node misses it, and may itself be the one that is cut off.
            return found
        has_data = has_data or bool(data_on_host(state, host.id))
        advice += f"; {lost_host_advice(state, host, has_data=has_data)}"
        return replace(found, advice=advice, remedies=lost_host_remedies(state, host) if has_data else ())
    if is_engine_responsive(host):
        return None
    what, advice = ENGINE_PROBLEM_TEXTS[host.engine_trouble]
    return _problem(host, "docker-down", severity, f"{name}: {what}", advice, host.engine_silent_since or now)


def _given_up(state: State, host: Host) -> Problem:
    """Return the problem of a host that a recovery has given up, and that is kept only for its data."""
    name, orchestration = host.name, state.environments[host.environment_id].orchestration
    found = _problem(host, "host-down", "critical", f"{name} was given up", "", host.since or host.created)
    if orchestration != "cattle" and not data_on_host(state, host.id):  # It is kept for the orchestrator's objects.
        return replace(found, advice=f"keep it off; run `node {orchestration} recover`, and then `node host rm {name}`")
    rescue = rescue_remedy(host.id, name)
    advice = f"keep it off; restore its data: `{rescue.command}`; or give that up: `node host rm {name} --lose-data`"
    return replace(found, advice=advice, remedies=(rescue,))


def is_in_maintenance(state: State, problem: Problem) -> bool:
    """Return whether the problem is only that a drained host, or its Docker, is switched off."""
    host = state.hosts.get(problem.subject.id or 0) if problem.kind in ("host-down", "docker-down") else None
    return host is not None and host.drain is not None


def is_hidden(state: State, key: str) -> bool:
    """Whether the problem with this `Problem.key` cannot be observed now, because a host that reports it is down.

    Its absence from the problem list then does not mean that it is resolved.
    """
    kind, *parts = key.split("-")
    number = int(parts[0]) if parts and parts[0].isdecimal() else 0
    if kind == "host":
        hosts = map(state.hosts.get, (number, int(parts[2])) if parts[1:2] == ["unreachable"] else (number,))
        return any(host is not None and host.removed is None and not host.up for host in hosts)
    away = (
        host for host in state.hosts.values() if host.removed is None and not (host.up and is_engine_responsive(host))
    )
    if kind == "container" and (row := state.containers.get(number)) and row.removed is None:
        return any(host.id == row.host_id for host in away)
    if kind == "service":
        return any(each.about == number and each.kind != "unreachable" for host in away for each in host.alarms)
    failed = (host for host in away if host.orchestrator is not None and host.orchestrator.phase == "problem")
    return kind == "orchestrator" and any(host.environment_id == number for host in failed)


def undated_of_hosts(state: State, view: LocalView, now: int) -> Iterator[Problem]:
    """Yield the problems of running hosts, such as a full disk or a broken tunnel.

    They are undated: a host's record does not say when they began, so `since` is `now` until the caller corrects it.
    """
    for host in state.hosts.values():
        if host.removed is not None or not host.up:
            continue
        explanations: dict[ProblemKind, tuple[str, str] | None] = {
            "docker-down": ENGINE_PROBLEM_TEXTS.get(host.engine_trouble) if is_engine_responsive(host) else None,
            "tunnel-down": explain_tunnel(host),
            "disk-full": FULL_DISK if host.disk_is_full else None,
            "pool": _explain_pool(host),
        }
        for kind, words in explanations.items():
            if words is not None:
                severity: Severity = "warning" if kind in ("disk-full", "pool") else "critical"
                yield _problem(host, kind, severity, f"{host.name}: {words[0]}", words[1], now)
    yield from _of_orchestrators(state, now)
    for each in host_problems(state, view.members, view.voters, NodeId("")):
        yield _problem(each.host, "host-fault", "critical", f"{each.host.name} {each.detail}", each.advice, now)


def _explain_pool(host: Host) -> tuple[str, str] | None:
    if host.pool_trouble:
        return "its pool cannot be used", host.pool_trouble
    advice = "it takes no standby copies meanwhile; see `node volume prune`, or add a disk with `btrfs device add`"
    return ("its pool is nearly full", advice) if host.pool_is_full else None


def _of_orchestrators(state: State, now: int) -> Iterator[Problem]:
    """Yield Kubernetes and Swarm problems, grouped per environment under a control host; skip Docker outages."""
    hosts = (
        row
        for row in state.hosts.values()
        if orchestrator_problem(row) and row.removed is None and is_engine_responsive(row)
    )
    groups: set[str] = set()
    for host in sorted(hosts, key=lambda each: not (each.orchestrator and each.orchestrator.is_control)):
        found = _problem(host, "orchestrator", "critical", f"{host.name}: {orchestrator_problem(host)}", "", now)
        key = f"orchestrator-{host.environment_id}"
        yield replace(found, cause=key) if key in groups else replace(found, key=key)
        groups.add(key)


def alarms_of_hosts(state: State, view: LocalView) -> Iterator[tuple[Host, HostAlarm]]:
    """Yield each alarm of the hosts that are up, with its host.

    This node's own alarms come from `view`, so they appear even while it cannot write them to the state.
    """
    for host in state.hosts.values():
        if host.node == view.node:
            yield from ((host, each) for each in view.alarms)
        elif host.removed is None and host.up and host.node not in view.silent:
            yield from ((host, each) for each in host.alarms)


def problems_of_alarms(state: State, view: LocalView) -> Iterator[Problem]:
    """Yield problems for the hosts' alarms.

    Alarms with free text are shown only to administrators, since the text may name other environments.
    """
    for host, alarm in alarms_of_hosts(state, view):
        other = state.hosts.get(alarm.about)
        if alarm.kind in ("alarm", "certificate") and not alarm.is_about_server_errors:
            found = _problem(host, alarm.kind, "warning", f"{host.name}: {alarm.text}", "", alarm.since)
            key = f"{found.key}-{key_of_text(alarm.text)}"
            yield replace(found, key=key, environment_id=None, cause=f"host-{host.id}-fault")
        elif alarm.kind == "unreachable" and other is not None and other.removed is None and other.up:
            first, second = sorted((host, other), key=lambda each: each.id)
            what = f"{first.name} and {second.name} cannot reach each other, although both run"
            ports = " and ".join(map(str, sorted({first.peer_port, second.peer_port})))
            advice = f"open TCP {ports} between them, in both directions; `node doctor` says more"
            found = _problem(first, "unreachable", "warning", what, advice, alarm.since)
            shared = first.environment_id if first.environment_id == second.environment_id else None
            yield replace(found, key=f"{found.key}-{second.id}", environment_id=shared)
