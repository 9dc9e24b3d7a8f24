"""The operations of `node compose` on services that exist, with the messages of rancher-compose.

The project is what the compose files describe. The stack is the group of services that runs for it in the cluster.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from node.cli.balancer_reloads import wait_for_stack_routes
from node.cli.commands.pulls import check_pulled, has_other_build, wait_for_pull
from node.cli.compose.jobs import Job, errors_about, run_jobs
from node.cli.compose.report import Report
from node.cli.compose.rows import has_containers
from node.cli.compose.stack import (
    RemoteStack,
    busy_service_advice,
)
from node.cli.errors import CliError
from node.cli.output import clean, message_of
from node.cli.waiting import is_global
from node.compose.document import suggest
from node.compose.plan import STOPPED, needed_by
from node.compose.project import Project
from node.model.local_images import is_local
from node.state.rules.affinity import HOST_LABEL
from node.state.service_kinds import runs_containers
from node.state.units import launches_of

Json = dict[str, Any]


def choose_services(project: Project, texts: Sequence[str]) -> list[str]:
    """Resolve the service names that the user typed (`texts`) to their names in the stack.

    Returns all services of the project if `texts` is empty. Raises CliError for an unknown name.
    """
    known = project.names
    for text in texts:
        if text not in known:
            raise CliError(
                clean(f"No such service: {text}{suggest(text, known)}"), try_="`config --services` lists them"
            )
    return list(dict.fromkeys(known[text] for text in texts)) or [*project.services, *project.placeholders]


@dataclass(slots=True)
class Deployment:
    """A compose project with its stack: starts, stops, restarts, scales, pulls and removes services."""

    project: Project
    stack: RemoteStack
    report: Report
    """The logger for progress and warnings."""
    input_digests: dict[str, str] | None = None
    """What the stack's images were built from, by reference; None if nobody keeps track of that."""
    has_pulled: bool = False
    _started: int = 0

    def wait_for_routes(self) -> None:
        """Wait until HAProxy serves the stack's domains and load balancers as they are now."""
        if self.stack.row:
            wait_for_stack_routes(self.stack.session, self.stack.row["id"])

    def start(self, names: Sequence[str]) -> None:
        """Start the named services, each after the targets of its links, and wait until they run."""
        jobs = []
        for name in names:
            steps = self._action_steps(name, "activate") if self._is_stopped(name) else self._settle_steps()
            first = needed_by(self.project, name) - needed_by(self.project, name, links=False)
            jobs.append(Job(name, self._logged_steps(name, "Starting", "Started", steps), first))
        self._run_project("Starting", "started", jobs)

    def find_unconfirmed(self, names: Sequence[str]) -> list[str]:
        """Return those of the services whose upgrade can be rolled back. Raises CliError if there are none."""
        if able := [row["name"] for row in self.stack.rows(names) if "rollback" in row["actions"]]:
            return able
        name = self.stack.name
        why = f"none of these services of stack {name} has an upgrade that is not confirmed"
        try_ = f"`node service history {name}/SERVICE` lists what a service ran before"
        try_ += f", and `node service rollback {name}/SERVICE` undoes a release for it"
        raise CliError("Action [rollback] not available", why, try_)

    def roll_back(self, names: Sequence[str]) -> None:
        """Bring back the old containers of unconfirmed upgrades, and wait until they run."""
        steps = {
            name: self._logged_steps(name, "Starting", "Started", self._action_steps(name, "rollback"))
            for name in names
        }
        self._run_project("Starting", "started", [Job(name, steps[name], may_be_unhealthy=True) for name in names])

    def _is_stopped(self, name: str) -> bool:
        return self.stack.require(name)["state"] in STOPPED

    def stop(self, names: Sequence[str]) -> None:
        """Stop the named services, dependents before their dependencies, and wait until they have stopped."""
        jobs, needed = [], {name: needed_by(self.project, name) for name in names}
        for name in self.existing(names):
            steps = (
                self._settle_steps()
                if self._is_stopped(name)
                else self._action_steps(self._require_action(name, "deactivate"), "deactivate")
            )
            users = [other for other in names if name in needed[other]]
            jobs.append(Job(name, self._logged_steps(name, "Stopping", "Stopped", steps), users, may_exit=True))
        self._run_project("Stopping", "stopped", jobs)

    def restart(self, names: Sequence[str], batch_size: int, interval_ms: int) -> None:
        """Restart the named services, dependencies first. A stopped service is started.

        Each service restarts `batch_size` containers at a time, with `interval_ms` between batches.
        """
        body = {"rollingRestartStrategy": {"batchSize": batch_size, "intervalMillis": clamp_interval(interval_ms)}}
        jobs = []
        for name in (name for name in names if has_containers(self.stack.require(name))):
            action = "activate" if self._is_stopped(name) else "restart"
            steps = self._action_steps(self._require_action(name, action), action, body)
            first = needed_by(self.project, name)
            jobs.append(Job(name, self._logged_steps(name, "Restarting", "Restarted", steps), first))
        self._run_project("Restarting", "restarted", jobs)

    def _require_action(self, name: str, action: str) -> str:
        """Return `name`; raise CliError if the service's state does not allow the action."""
        row = self.stack.require(name)
        if "update" in row["actions"] and action not in row["actions"]:
            raise CliError(
                f"Action [{action}] not available", f"service {name} is {row['state']}", busy_service_advice(row)
            )
        return name

    def existing(self, names: Sequence[str]) -> list[str]:
        """Return the `names` that are services of the stack. Warns if the stack itself does not exist."""
        if self.stack.row is None:
            self.report.warn(f"There is no stack {self.stack.name}{self.stack.session.where}: name it with -p")
        return [name for name in names if self.stack.find(name) is not None]

    def remove(self, names: Sequence[str]) -> None:
        """Remove services that exist; their stack, volumes and secrets stay."""
        self._run_project("Deleting", "deleted", [self._removal_job(name) for name in names])

    def _removal_job(self, name: str) -> Job:
        def steps() -> Iterator[None]:
            if self.stack.find(name) is not None:
                self.stack.remove(name)
                yield

        return Job(name, self._logged_steps(name, "Deleting", "Deleted", steps()), is_removal=True)

    def scale(self, scales: Mapping[str, int]) -> None:
        """Set each service's number of containers to `scales[name]`, and wait until it is reached."""
        for name in scales:
            self._check_scalable(name)
        for name, scale in scales.items():
            with errors_about("service", name):
                self._set_scale(name, scale)
        self.run([Job(name, self._settle_steps()) for name in scales])

    def _check_scalable(self, name: str) -> None:
        row = self.stack.require(name)
        if not has_containers(row) or is_global(row):
            why = "it runs on every host" if is_global(row) else "it has no containers of its own"
            raise CliError(f"service {name} has no scale", why)

    def _set_scale(self, name: str, scale: int) -> None:
        self.report.info(f"Setting scale {name}={scale}...")
        self.stack.update(name, {"scale": scale})

    def pull(self, names: Sequence[str], *, cached: bool) -> set[str]:
        """Pull the images of the named services on the hosts that may run them.

        With `cached`, only hosts that already have an image pull it. Returns the names of the services that run another
        digest than the one pulled.
        """
        session, outdated, self.has_pulled = self.stack.session, set[str](), True
        configs = [self.project.services[name].config for name in names if name in self.project.services]
        pulls = {
            (launch.image, tuple(pair for pair in config.launch.labels.items() if pair[0].startswith(HOST_LABEL))): None
            for config in configs
            for launch in launches_of(config.launch, config.sidekicks)
            if runs_containers(config)
            and not (launch.is_balancer or is_local(launch.image) or launch.image in self.project.builds)
        }
        for image, labels in pulls:
            self.report.info(f"Pulling {image}")
            body = {"image": image, "mode": "cached" if cached else "all", "labels": dict(labels)}
            task = wait_for_pull(session, session.client.post(f"{session.scope}/pulltasks", body))
            check_pulled(task)
            if message_of(task):
                self.report.warn(message_of(task))
            self.report.info(f"Finished pulling {image}")
            outdated |= {name for name in names if has_other_build(task, self.stack.find(name) or {})}
        return outdated

    def final_scale(self, old: str, new: str, wanted: int | None) -> int:
        """Return the scale with which `new` replaces `old`. Raises CliError if `old` cannot be replaced."""
        self._check_scalable(self._require_action(old, "upgrade"))
        if not (scale := wanted or self.stack.require(old)["scale"]):
            raise CliError(f"service {old} has the scale 0", try_=f"say with --scale how many containers {new} gets")
        return scale

    def begin_replacing(self, old: str, new: str, strategy: Json) -> None:
        """Begin to replace the service `old` by `new`; `strategy` is a `toServiceStrategy` without `toServiceId`."""
        self._check_scalable(new)
        if self._is_stopped(new):
            self.run([Job(new, self._action_steps(new, "activate"))])
        self.report.info(f"Upgrading {old} to {new}, scale={strategy['finalScale']}")
        strategy = {**strategy, "toServiceId": self.stack.require(new)["id"]}
        self.stack.act(old, "upgrade", {"toServiceStrategy": strategy})

    def finish_replacing(self, old: str, new: str, *, cleanup: bool) -> None:
        """Wait until the service `new` has replaced `old`. With `cleanup`, then remove `old` if its scale is 0."""
        self.run([Job(old, self._settle_steps(), may_exit=True), Job(new, self._settle_steps())])
        if cleanup and self.stack.require(old)["scale"] == 0:
            self.run([self._removal_job(old)])

    def _action_steps(self, name: str, action: str, body: Json | None = None) -> Iterator[None]:
        self.stack.act(name, action, body)
        yield

    def _settle_steps(self) -> Iterator[None]:
        yield

    def _logged_steps(self, name: str, doing: str, done: str, steps: Iterator[None]) -> Iterator[None]:
        self.report.debug(f"Launching action for {name}")
        self.report.info(self.event(name, doing))
        yield from steps
        self.report.info(self.event(name, done))

    def event(self, name: str, what: str) -> str:
        """Format a line of progress; in rancher-compose's style, with the number of started services and the total."""
        self._started += what == "Started"
        if self.report.is_plain:
            return f" Service {name}  {what.replace('Delet', 'Remov')}"
        return f"[{self._started}/{len(self.project.services) + len(self.project.placeholders)}] [{name}]: {what}"

    def _run_project(self, doing: str, done: str, jobs: Sequence[Job]) -> None:
        self.report.legacy(f"Project [{self.stack.name}]: {doing} project")
        self.run(jobs)
        self.report.legacy(f"Project [{self.stack.name}]: Project {done}")

    def run(self, jobs: Sequence[Job]) -> None:
        """Run jobs until all their services have settled."""
        if jobs:
            run_jobs(self.stack, self.report, jobs)


def clamp_interval(milliseconds: int) -> int:
    """Return the interval between upgrade or restart batches, increased to the API's minimum of 100 ms if needed."""
    return max(milliseconds, 100)
