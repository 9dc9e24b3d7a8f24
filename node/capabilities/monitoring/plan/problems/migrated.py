"""Problems of services and containers that were migrated with a config which can no longer be deployed.  Pure.

Each ends when a user changes that config.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence

from node.capabilities.monitoring.plan.problems.problem import Problem, ProblemKind, ProblemSubject
from node.model import Container, Service, State
from node.state.protection import launches_in
from node.state.resources.neighbours import path_of
from node.state.rules.disposable_providers import explain_suspension
from node.state.rules.trackable_data import untracked_data_of

SEED_FOLDER, SEED_SUFFIX = "/run/corral/seeds", ".seed"
"""A *seed* is an archive with the first contents of a host's path. It is mounted at that path between these two."""
ROWS_PER_STEP = 1000
"""Most containers that the search passes over before it lets other tasks run."""


def problems_of_migrated_rows(state: State) -> Iterator[Problem | None]:
    """Yield the problems of all services and stand-alone containers; None is a pause."""
    by_service = defaultdict[int | None, list[Container]](list)
    for number, row in enumerate(state.containers.values(), 1):
        if row.removed is None:
            by_service[row.service_id].append(row)
        if number % ROWS_PER_STEP == 0:
            yield None
    for service in (each for each in state.services.values() if each.removed is None):
        subject = ProblemSubject("service", service.id, path_of(state, service.id))
        yield from _problems_of(service, subject, by_service[service.id])
        yield None
    for row in by_service[None]:
        yield from _problems_of(row, ProblemSubject("container", row.id, row.title), [row])
        yield None


def _problems_of(owner: Service | Container, subject: ProblemSubject, rows: Sequence[Container]) -> Iterator[Problem]:
    for kind, what, advice in _findings(owner, subject.name, rows):
        yield Problem(
            key=f"{kind}-{subject.type}-{subject.id}",
            kind=kind,
            severity="notice" if kind == "label-suspended" else "warning",
            environment_id=owner.environment_id,
            subject=subject,
            what=what,
            since=owner.created,
            advice=advice,
        )


def _findings(
    owner: Service | Container, name: str, rows: Sequence[Container]
) -> Iterator[tuple[ProblemKind, str, str]]:
    """Yield the kind, description and advice of each problem."""
    if data := untracked_data_of(owner, rows):
        first = "" if isinstance(owner, Service) else "create it again on its host: "
        yield "untracked-data", data.describe(name), first + data.advice
    if isinstance(owner, Service) and (explanation := explain_suspension(name, owner.launch, owner.sidekicks)):
        what, advice = explanation
        yield "label-suspended", f"{what}; its containers wait for their hosts, and upgrades are refused", advice
    targets = (mount.target for launch in launches_in(owner) for mount in launch.secrets)
    if seed := next((each for each in targets if each.startswith(f"{SEED_FOLDER}/")), None):
        path = seed.removeprefix(SEED_FOLDER).removesuffix(SEED_SUFFIX)
        advice = "copy those files to each host that lacks them and may run it; then run `node compose up -d`"
        yield "seed-retired", f"{name} no longer fills {path} with the project's files on a new host", advice
