"""Finds the problems that are past events rather than conditions: failed backups, OOM kills and lost alerts. Pure.

`now` is in milliseconds since the epoch. A yielded None lets the caller run other tasks.
"""

from collections import defaultdict
from collections.abc import Iterator
from zlib import crc32

from node.capabilities.monitoring.plan.problems.cluster import DAY_MS
from node.capabilities.monitoring.plan.problems.problem import Problem, ProblemSubject
from node.capabilities.monitoring.plan.problems.services import ROWS_PER_STEP
from node.capabilities.volumes.plan.backups import failed_manual_backups
from node.model import Container, State

OOM_SHOWN_MS = DAY_MS
"""How long repeated OOM kills stay a problem after the last one."""
REFUSAL_SHOWN_MS = 7 * DAY_MS
"""How long an alert that was refused and dropped stays a notice."""


def problems_of_manual_backups(state: State) -> Iterator[Problem | None]:
    """Yield a problem for each failed backup that a user has started, until its data has a good one."""
    for task in failed_manual_backups(state):
        if task is None:
            yield None
            continue
        host, titles = state.hosts[task.host_id], sorted(each.title for each in task.volumes)
        others = f" and {len(titles) - 1} more" if titles[1:] else ""
        yield Problem(
            key=f"backup-manual-{host.id}-{crc32(' '.join(titles).encode()):08x}",
            kind="backup",
            severity="warning",
            environment_id=task.environment_id,
            subject=ProblemSubject("host", host.id, host.name),
            what=f"the backup of {titles[0]}{others} on {host.name} has failed: {task.message[:400]}",
            since=task.finished or task.created,
            advice="see `node volume tasks`; the next good backup of this data ends the problem",
        )


def problems_of_memory(state: State, now: int) -> Iterator[Problem | None]:
    """Yield a problem for each service or stand-alone container in which the kernel has repeatedly killed processes."""
    hit = defaultdict[ProblemSubject, list[Container]](list)
    for place, row in enumerate(state.containers.values(), 1):
        if place % ROWS_PER_STEP == 0:
            yield None
        if row.seen.oom_kills and row.desired == "running" and row.removed is None:
            hit[_owner_of(state, row)].append(row)
    for owner, rows in hit.items():
        kills, last = sum(row.seen.oom_kills for row in rows), max(row.seen.oom_killed_at for row in rows)
        if kills > 1 and now - last < OOM_SHOWN_MS:
            yield Problem(
                key=f"memory-{owner.type}-{owner.id}",
                kind="out-of-memory",
                severity="warning",
                environment_id=rows[0].environment_id,
                subject=owner,
                what=f"{owner.name} has run out of memory {kills} times",
                since=min(last, now),
                advice=f"raise its mem_limit, or free memory on its host; see `node history {owner.name}`",
            )


def _owner_of(state: State, row: Container) -> ProblemSubject:
    if (service := state.services.get(row.service_id or 0)) is None:
        return ProblemSubject("container", row.id, row.title)
    return ProblemSubject("service", service.id, f"{state.stacks[service.stack_id].name}/{service.name}")


def notices_of_refused_alerts(state: State, now: int) -> Iterator[Problem]:
    """Yield a notice for each receiver that has lately refused a message, which was then dropped."""
    for row in state.alert_receivers.values():
        if row.refusal and row.removed is None and now - row.refused_at < REFUSAL_SHOWN_MS:
            owner = state.environments.get(row.scope)
            yield Problem(
                key=f"{row.problem_key}-refusal",
                kind="receiver",
                severity="notice",
                environment_id=row.scope or None,
                subject=ProblemSubject("project", owner.id, owner.name)
                if owner
                else ProblemSubject("cluster", None, "cluster"),
                what=f"the receiver {row.name} has refused an alert: {row.refusal}",
                since=row.refused_at,
                advice="",
            )
