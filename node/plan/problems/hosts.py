"""The problems of hosts.  Pure."""

from collections.abc import Iterator

from node.model import State
from node.plan.problems.problem import Problem, ProblemSubject


def problems_of_hosts(state: State) -> Iterator[Problem]:
    for host in state.hosts.values():
        if host.removed is None and not host.up:
            yield Problem(
                key=f"host-{host.id}-down",
                kind="host-down",
                severity="critical",
                environment_id=host.environment_id,
                subject=ProblemSubject("host", host.id, host.name),
                what=f"{host.name} does not answer",
                since=host.since or host.created,
                advice=f"see whether it runs; if it is gone for good, `node host rm {host.name}`",
            )
