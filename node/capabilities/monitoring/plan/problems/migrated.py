"""Problems of services that were migrated with a config which can no longer be deployed.  Pure.

Each ends when a user changes that config.
"""

from collections.abc import Iterator

from node.capabilities.monitoring.plan.problems.problem import Problem, ProblemSubject
from node.model import Service, State
from node.state.protection import launches_in
from node.state.resources.neighbours import path_of

SEED_FOLDER, SEED_SUFFIX = "/run/corral/seeds", ".seed"
"""A *seed* is an archive with the first contents of a host's path. It is mounted at that path between these two."""


def problems_of_migrated_rows(state: State) -> Iterator[Problem | None]:
    """Yield the problems of all services; None is a pause."""
    return (_retired_seed(state, row) for row in state.services.values() if row.removed is None)


def _retired_seed(state: State, service: Service) -> Problem | None:
    targets = (mount.target for launch in launches_in(service) for mount in launch.secrets)
    if (seed := next((each for each in targets if each.startswith(f"{SEED_FOLDER}/")), None)) is None:
        return None
    name, path = path_of(state, service.id), seed.removeprefix(SEED_FOLDER).removesuffix(SEED_SUFFIX)
    return Problem(
        key=f"seed-retired-service-{service.id}",
        kind="seed-retired",
        severity="warning",
        environment_id=service.environment_id,
        subject=ProblemSubject("service", service.id, name),
        what=f"{name} no longer fills {path} with the project's files on a new host",
        since=service.created,
        advice="copy those files to each host that lacks them and may run it; then run `node compose up -d`",
    )
