"""Carries out the commands of `node compose` that change a stack, with the messages of rancher-compose.

The project is what the compose files describe. The stack is the group of services that runs for it in the cluster.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

import msgspec

from node.cli.balancer_reloads import wait_for_stack_routes
from node.cli.commands.pulls import check_pulled, has_other_build, wait_for_pull
from node.cli.compose.data import describe_unsaved_data
from node.cli.compose.files import find_commit
from node.cli.compose.jobs import Job, errors_about, run_jobs
from node.cli.compose.report import Report
from node.cli.compose.routing import networks_body
from node.cli.compose.stack import (
    RemoteStack,
    busy_service_advice,
    has_containers,
    launch_bodies,
    service_body,
    upgrade_strategy_body,
)
from node.cli.confirming import warn_of_anonymous_volumes
from node.cli.crashes import is_completed
from node.cli.errors import CliError, Interrupted, NotConverged, abandon_flags
from node.cli.names import REMOVED_STATES, is_sidekick
from node.cli.output import clean, message_of
from node.cli.releasing import describe_release, follow_release, run_release
from node.cli.waiting import is_global, is_rolled_back
from node.compose.document import suggest
from node.compose.plan import STOPPED, DataLossError, PlanEntry, PlanError, PlanOptions, needed_by, plan_project
from node.compose.project import ComposeService, Project
from node.model.local_images import is_local
from node.state.jobs import runs_once
from node.state.rules.affinity import HOST_LABEL
from node.state.service_kinds import runs_containers
from node.state.traffic.domains import parse_domain
from node.state.units import launches_of

Json = dict[str, Any]

_NOT_HEALTHY = ("initializing", "degraded", "unhealthy")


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
    """Applies a compose project to its stack in the cluster: up, stop, restart, scale, pull and remove."""

    project: Project
    stack: RemoteStack
    report: Report
    """The logger for progress and warnings."""
    input_digests: dict[str, str] | None = None
    """What the stack's images were built from, by reference; None if nobody keeps track of that."""
    _done: int = 0
    _has_pulled: bool = False

    def plan(self, texts: Sequence[str], options: PlanOptions, *, asks: bool = False) -> list[PlanEntry]:
        """Return the changes that would make the stack match the project, without applying them.

        `texts` are the service names that the user typed; empty means all. Raises CliError if a change is impossible.
        With `asks`, a user at a terminal may give up data that `options` does not name.
        """
        options = replace(options, services=choose_services(self.project, texts))
        for name in () if options.no_deps or options.command == "start" else options.services:
            self.report.debug(f"Finding service {name}")
            if self.stack.find(name) is not None:
                self.report.debug(f"Found service {name}")
        try:
            plan = self._plan_with_consent(options, asks=asks)
        except PlanError as error:
            raise self.stack.explain(error) from None
        _note_drift(plan, self.stack.releases() if options.is_release else ())
        return plan

    def _plan_with_consent(self, options: PlanOptions, *, asks: bool) -> list[PlanEntry]:
        running = self.stack.running(self.project, options)
        with suppress(DataLossError):
            return plan_project(self.project, running, options)
        running = self.stack.with_unwritten(running)
        try:
            return plan_project(self.project, running, options)
        except DataLossError as error:
            self.stack.session.confirm_loss(self.stack.explain(error), error.names, yes=not asks)
            return plan_project(
                self.project, running, replace(options, abandon_data=(*options.abandon_data, *error.names))
            )

    def up(
        self,
        plan: Sequence[PlanEntry],
        *,
        starts: bool = True,
        no_deps: bool = False,
        before_start: Callable[[], None] = lambda: None,
    ) -> None:
        """Apply `plan`, and wait until its services run.

        With `starts` false, as for `compose create`, services are only created. With `no_deps`, they do not wait for
        dependencies that are outside the plan. `before_start` is called when all services exist.
        """
        services = [each for each in plan if each.kind == "service" and "remove" not in each.steps]
        self._warn(plan)
        self._release_domains(plan)
        self._create(plan, self.report.debug if starts else self.report.info)
        if not starts:
            return
        self._apply_networks(plan)
        before_start()
        self.report.legacy(f"Project [{self.stack.name}]: Starting project")
        # Before the others start: a service that was renamed still has its ports.
        self._run([self._removal_job(each.name) for each in plan if "remove" in each.steps])
        chosen = {each.name for each in services} if no_deps else None
        jobs = [self._start_job(each, chosen) for each in services]
        try:
            self._run(jobs)
        except NotConverged as error:
            if not all(job.is_begun for job in jobs):
                error.try_ = f"{error.try_}; `up --no-deps SERVICE` waits for no other service"
            raise
        for each in services:
            self._warn_of_reruns(each)
        self.report.legacy(f"Project [{self.stack.name}]: Project started")

    def confirm_opened_domains(self, plan: Sequence[PlanEntry], *, yes: bool) -> None:
        """Ask before `plan` takes a restriction from a domain, which may have been set by hand.  Raises CliError."""
        for lifted in filter(None, (each.lifted_restrictions for each in plan)):
            self.stack.session.confirm(clean(f"The files lack the restriction {lifted}. Remove it?"), yes=yes)

    def wait_for_routes(self) -> None:
        """Wait until HAProxy serves the stack's domains and load balancers as they are now."""
        if self.stack.row:
            wait_for_stack_routes(self.stack.session, self.stack.row["id"])

    def confirm_left_data(self, plan: Sequence[PlanEntry], given_up: Collection[str], *, yes: bool) -> None:
        """Ask before `plan` removes orphans with data in anonymous volumes. Raises CliError without consent."""
        rows = self.stack.rows([each.name for each in plan if "remove" in each.steps])
        warn_of_anonymous_volumes(self.stack.session, rows)
        if lost := [path for row in rows for path in row.get("anonymousVolumes") or () if path not in given_up]:
            try_ = f"keep them, by leaving out --remove-orphans; to go on without it, add {abandon_flags(lost)}"
            refusal = CliError("removing the orphans would leave that data behind", try_=try_)
            self.stack.session.confirm_loss(refusal, lost, yes=yes)

    def _warn(self, plan: Sequence[PlanEntry]) -> None:
        for each in plan:
            if each.warning:
                self.report.warn(each.warning)
            if each.note:
                self.report.warn(clean(f"{each.name}: {each.note}"))
            for remark in each.remarks:
                self.report.info(f"{each.name}: {remark}")
        for warning in describe_unsaved_data(plan):
            self.report.warn(warning)

    def release(self, plan: Sequence[PlanEntry], *, no_deps: bool, before_start: Callable[[], None]) -> None:
        """Apply `plan` as one release, and wait until all its services serve.  The arguments are as for `up`.

        New secrets and services are created first, which changes nothing that runs. A cluster or stack that cannot have
        releases gets the same changes from `up`.
        """
        stack, session = self.stack, self.stack.session
        self._warn(plan)
        self._warn_of_unreleased(plan)
        held = any(row.get("domains") for row in stack.services.values())
        self._create([_without_domains(each) for each in plan] if held else plan, self.report.debug)
        plan = [_after_creation(each, lacks_domains=held) for each in plan if each.kind != "secret"]
        row = session.client.get(session.path("stack", (stack.row or {})["id"]))
        if "release" not in row["actions"]:
            self.report.warn('This is no release, and does not roll back: see "Releases" in docs/guides/deploying.md')
            self.up(plan, no_deps=no_deps, before_start=before_start)
            return
        names = [each.name for each in plan if each.kind == "service" and "remove" not in each.steps]
        body, latest = self._release_body(plan, names if no_deps else None), row["release"] or {"state": ""}
        before_start()
        release = None
        if any(each.steps for each in plan):
            release = run_release(session, row, "release", body)
        elif latest["state"] == "deploying":
            release = follow_release(session, row, latest["key"])
        # The cluster has judged only what the release changes.
        others = [each.name for each in plan if each.kind == "service" and each.steps.keys() <= {"remove"}]
        self._run([Job(name, self._settle_steps(), is_removal=name not in names) for name in others])
        if release is None and latest["state"] in ("failed", "rolling-back", "superseded"):
            release = run_release(session, row, "release", body)
        stack.refresh(with_containers=True)
        for each in plan:
            self._warn_of_reruns(each)
            self._warn_of_unfinished_job(each)
        self._report_crashes([name for name in others if name in names], has_released=release is not None)
        self.report.info(describe_release(row, release) if release else f"stack {stack.name} is up to date")

    def _warn_of_unreleased(self, plan: Sequence[PlanEntry]) -> None:
        """Warn of what the stack has outside the release: secrets that others may share, and orphans."""
        stack = self.stack
        for name in (each.name for each in plan if each.kind == "secret" and each.steps and each.name in stack.secrets):
            self.report.warn(f"{name} has a `name` of its own, so it is overwritten, and no rollback restores it")
        known = {name.lower() for name in (*self.project.names.values(), *(each.name for each in plan))}
        if orphans := [row["name"] for key, row in stack.services.items() if key not in known]:
            self.report.warn(f"Found orphan services ({', '.join(orphans)}): --remove-orphans removes them")

    def _report_crashes(self, unchanged: Sequence[str], *, has_released: bool) -> None:
        """Raise CliError if an unchanged service is between two crashes; only warn if a release may have mended it.

        These services have just settled, so only the cluster's list of problems still knows of their failures. A
        problem that has a cause, such as a host that is down, is not the service's own.
        """
        session, ids = self.stack.session, {row["id"] for row in self.stack.rows(unchanged)}
        problems = session.client.list(f"{session.scope}/problems") if ids else ()
        own = (each for each in problems if each["subjectId"] in ids and not each["cause"])
        for each in (each for each in own if each["kind"] in ("service-down", "service-degraded", "upgrade-stuck")):
            if not has_released:
                raise CliError(clean(each["what"]), try_=clean(each["advice"] or ""))
            self.report.warn(each["what"])

    def _release_body(self, plan: Sequence[PlanEntry], chosen: Collection[str] | None) -> Json:
        with self.stack.recording() as steps:
            self._release_domains(plan)
            self._apply_networks([each for each in plan if each.kind == "service"])
            for each in (each for each in plan if each.kind == "service"):
                if "remove" in each.steps:
                    self.report.info(f"Removing service {each.name}")
                    self.stack.act(each.name, "remove")
                    continue
                self._request_changes(each, chosen)
                if "start" in each.steps:
                    self.stack.act(each.name, "activate")
                if each.steps.keys() & {"start", "confirm"}:  # Any step makes the release wait for the service.
                    self.stack.update(each.name, self._skip_dependencies_field(each.name, chosen))
        isolated = self.project.is_isolated if any(each.kind == "stack" and each.steps for each in plan) else None
        return {
            "steps": steps,
            "isolated": isolated,
            "commit": find_commit(self.project.folder),
            "pull": self._has_pulled,
        }

    def _apply_networks(self, plan: Sequence[PlanEntry]) -> None:
        """Change all networks before any service starts: a service may need its peers in order to become healthy."""
        for each in plan:
            with errors_about(each.kind, each.name):
                if each.wanted and each.changes_networks:
                    self.stack.update(each.name, networks_body(each.wanted.config))
                elif each.kind == "stack" and each.steps:
                    self.stack.set_isolated(bool(self.project.is_isolated))

    def _release_domains(self, plan: Sequence[PlanEntry]) -> None:
        """Remove domains from their current service if the plan moves them to another: a domain has one owner."""
        routed = (each.wanted.config for each in plan if each.wanted and each.steps.keys() & {"create", "route"})
        takers = {(one.name, one.path): config.name for config in routed for one in config.domains}
        for name in (each.name for each in plan if each.steps.keys() & {"route", "remove"}):
            held = {text: parse_domain(text) for text in self.stack.require(name).get("domains") or ()}
            kept = [text for text, one in held.items() if takers.get((one.name, one.path), name) == name]
            if len(kept) < len(held):
                with errors_about("service", name):
                    self.stack.update(name, {"domains": kept})

    def _skip_dependencies_field(self, name: str, chosen: Collection[str] | None) -> Json:
        """Return the `skipDependencies` field for a service's dependencies outside `chosen`, if it has any."""
        needs = self.stack.require(name).get("dependsOn") or {}
        others = [each for each in needs if chosen is not None and self.project.names.get(each) not in chosen]
        return {"skipDependencies": others} if others else {}

    def _skip_dependencies(self, name: str, chosen: Collection[str] | None) -> None:
        """Let a start or upgrade in progress continue without waiting for services outside `chosen`."""
        if self.stack.require(name)["state"] in ("activating", "upgrading") and (
            body := self._skip_dependencies_field(name, chosen)
        ):
            self.stack.update(name, body)

    def _warn_of_reruns(self, planned: PlanEntry) -> None:
        """Warn if a service without `restart` exited with 0 and is restarted.

        Docker Compose would leave it stopped, so its author may have meant a job.
        """
        wanted = planned.wanted
        if wanted is None or not wanted.restarts_by_default:
            return
        rows = (row for row in (self.stack.find(planned.name) or {}).get("instances") or () if not is_sidekick(row))
        if any(row["state"] not in REMOVED_STATES and (row.get("completions") or is_completed(row)) for row in rows):
            self.report.warn(
                f'{planned.name} has ended with 0 and is started again: say `restart: "no"` if it is a job, '
                "or `restart: always` if that is meant"
            )

    def _warn_of_unfinished_job(self, planned: PlanEntry) -> None:
        """Warn if a release has started what may be a job, and has not waited for its end: it may be a server too."""
        config = planned.wanted.config if planned.wanted and "start" in planned.steps else None
        if config is None or not runs_once(config.launch) or config.domains or config.launch.ports:
            return
        rows = (self.stack.find(planned.name) or {}).get("instances") or ()
        if any(row["state"] == "running" and not row.get("healthState") and not is_sidekick(row) for row in rows):
            self.report.warn(
                f"{planned.name} still runs: if it is a job, only `node problems` will show a failure, since no "
                "service depends on it with `condition: service_completed_successfully`"
            )

    def _create(self, plan: Sequence[PlanEntry], say: Callable[[str], None]) -> None:
        """Make the secrets and services that are missing, and then all links and rules: those may form a cycle."""
        headline = self.report.debug if self.report.is_plain else say
        headline(f"Project [{self.stack.name}]: Creating project")
        try:
            for each in plan:
                with errors_about(each.kind, each.name):
                    if each.kind == "secret" and each.steps:
                        self.stack.put_secret(each.name, self.project.secrets[each.name] or b"")
                    elif each.kind == "service" and "remove" not in each.steps:
                        say(self._event(each.name, "Creating"))
                        if each.wanted and "create" in each.steps:
                            self.stack.create(each.wanted, isolated=self.project.isolates_new_stack)
                        say(self._event(each.name, "Created"))
            for each in plan:
                if each.wanted and "create" in each.steps:
                    self._connect(each.name, each.wanted)
        except KeyboardInterrupt:
            raise Interrupted("some services may be created, and are not started", try_="run this again") from None
        headline(f"Project [{self.stack.name}]: Project created")

    def _connect(self, name: str, wanted: ComposeService) -> None:
        with errors_about("service", name):
            if wanted.links:
                self.stack.set_links(name, wanted)
            if wanted.routes.rules:
                self.stack.route(name, wanted)

    def _start_job(self, planned: PlanEntry, chosen: Collection[str] | None) -> Job:
        name, wanted = planned.name, planned.wanted
        undoes_itself = "upgrade" in planned.steps and wanted is not None and bool(wanted.strategy.roll_back_after_ms)
        steps = self._logged_steps(name, "Starting", "Started", self._up_steps(planned, chosen))
        return Job(
            name, steps, planned.after, auto_rollback=undoes_itself, may_be_unhealthy="rollback" in planned.steps
        )

    def _request_changes(self, planned: PlanEntry, chosen: Collection[str] | None) -> None:
        name, steps, wanted, stack = planned.name, planned.steps, planned.wanted, self.stack
        if wanted and "link" in steps:
            stack.set_links(name, wanted)
        if wanted and "route" in steps:
            self.report.info(f"Updating {name}: {steps['route']}")
            stack.route(name, wanted)
        if wanted and "share" in steps:
            stack.update(name, {"sharedVolumes": wanted.config.shared_volumes})
        if wanted and "update" in steps:
            self.report.info(f"Updating {name}")
            stack.update(name, service_body(wanted.config))
        if wanted and "upgrade" in steps:
            self.report.info(f"Upgrading {name}")
            overrides = {"abandonData": planned.abandons_data, **self._skip_dependencies_field(name, chosen)}
            stack.act(name, "upgrade", {"inServiceStrategy": _strategy(wanted) | overrides})
        else:
            self._skip_dependencies(name, chosen)
        if "rollback" in steps:
            stack.act(name, "rollback")
        if wanted and "scale" in steps:
            self._set_scale(name, wanted.config.scale)

    def _up_steps(self, planned: PlanEntry, chosen: Collection[str] | None) -> Iterator[None]:
        """Bring one service up, yielding wherever it must settle. If `chosen` is set, skip all other dependencies."""
        name, steps, stack = planned.name, planned.steps, self.stack
        self._request_changes(planned, chosen)
        row = stack.require(name)
        if row["transitioning"] == "yes" or "scale" in steps or row.get("healthState") in _NOT_HEALTHY:
            yield
        if "upgrade" in steps and is_rolled_back(stack.require(name)):
            raise CliError("the upgrade was rolled back", clean(message_of(stack.require(name))))
        if "upgrade" in steps and stack.require(name)["state"] == "canceled-upgrade":
            raise CliError("the upgrade was canceled", try_="run this again, or with --rollback")
        if "confirm" in steps:
            yield from self._action_steps(name, "finishupgrade")
        if "start" in steps:
            stack.act(name, "activate")
            self._skip_dependencies(name, chosen)
            yield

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
        self._run([Job(name, self._settle_steps()) for name in scales])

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
        session, outdated, self._has_pulled = self.stack.session, set[str](), True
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

    def begin_replacing(self, old: str, new: str, strategy: Json) -> None:
        """Start a rolling replacement of the service `old` by the service `new`, without waiting for its end.

        If `new` does not exist, it is first created with scale 0. `strategy` is the API's `toServiceStrategy` without
        `toServiceId`; if its `finalScale` is 0 or None, the scale of `old` is used.
        """
        self._check_scalable(self._require_action(old, "upgrade"))
        scale = strategy["finalScale"] or self.stack.require(old)["scale"]
        if not scale:
            raise CliError(f"service {old} has the scale 0", try_=f"say with --scale how many containers {new} gets")
        if self.stack.find(new) is None and new in self.project.services:
            wanted = self.project.services[new]
            empty = replace(wanted, config=msgspec.structs.replace(wanted.config, scale=0))
            self.project = replace(self.project, services={**self.project.services, new: empty})
            self._create(self.plan([new], PlanOptions(no_deps=True)), self.report.debug)
        self._check_scalable(new)
        if self._is_stopped(new):
            self._run([Job(new, self._action_steps(new, "activate"))])
        self.report.info(f"Upgrading {old} to {new}, scale={scale}")
        strategy = {**strategy, "finalScale": scale, "toServiceId": self.stack.require(new)["id"]}
        self.stack.act(old, "upgrade", {"toServiceStrategy": strategy})

    def finish_replacing(self, old: str, new: str, *, cleanup: bool) -> None:
        """Wait until the service `new` has replaced `old`. With `cleanup`, then remove `old` if its scale is 0."""
        self._run([Job(old, self._settle_steps(), may_exit=True), Job(new, self._settle_steps())])
        if cleanup and self.stack.require(old)["scale"] == 0:
            self._run([self._removal_job(old)])

    def _action_steps(self, name: str, action: str, body: Json | None = None) -> Iterator[None]:
        self.stack.act(name, action, body)
        yield

    def _settle_steps(self) -> Iterator[None]:
        yield

    def _logged_steps(self, name: str, doing: str, done: str, steps: Iterator[None]) -> Iterator[None]:
        self.report.debug(f"Launching action for {name}")
        self.report.info(self._event(name, doing))
        yield from steps
        self._done += done == "Started"
        self.report.info(self._event(name, done))

    def _event(self, name: str, what: str) -> str:
        """Format a line of progress; in rancher-compose's style, with the number of started services and the total."""
        if self.report.is_plain:
            return f" Service {name}  {what.replace('Delet', 'Remov')}"
        return f"[{self._done}/{len(self.project.services) + len(self.project.placeholders)}] [{name}]: {what}"

    def _run_project(self, doing: str, done: str, jobs: Sequence[Job]) -> None:
        self.report.legacy(f"Project [{self.stack.name}]: {doing} project")
        self._run(jobs)
        self.report.legacy(f"Project [{self.stack.name}]: Project {done}")

    def _run(self, jobs: Sequence[Job]) -> None:
        if jobs:
            run_jobs(self.stack, self.report, jobs)


def _without_domains(planned: PlanEntry) -> PlanEntry:
    """Leave the domains of a new service to the release, since another service may have them until then."""
    wanted = planned.wanted
    return replace(
        planned, wanted=wanted and replace(wanted, config=msgspec.structs.replace(wanted.config, domains=()))
    )


def _after_creation(planned: PlanEntry, *, lacks_domains: bool) -> PlanEntry:
    steps = dict(planned.steps)
    if steps.pop("create", None) and lacks_domains and planned.wanted and planned.wanted.config.domains:
        steps["route"] = "the files give it domains"
    return replace(planned, steps=steps, note="", remarks=[], warning="")


def _note_drift(plan: Sequence[PlanEntry], releases: Sequence[Json]) -> None:
    """Add a note to each entry that overwrites something which differs from the last good and the latest release."""
    good = [each for each in releases if each["state"] == "succeeded"]
    if not good:
        return
    one, other = ({one["name"]: set(one["drift"]) for one in each["services"]} for each in (good[-1], releases[-1]))
    for entry in (each for each in plan if each.kind == "service"):
        overwritten = {"version" if each.effect == "upgrade" else each.field for each in entry.differences}
        if entry.steps and (lost := overwritten & one.get(entry.name, set()) & other.get(entry.name, set())):
            note = f"this undoes a change of its {', '.join(sorted(lost))} made after release {good[-1]['number']}"
            entry.note = "; ".join(filter(None, (entry.note, note)))


def _strategy(wanted: ComposeService) -> Json:
    return (
        upgrade_strategy_body(wanted)
        | {"intervalMillis": clamp_interval(wanted.strategy.interval_ms)}
        | launch_bodies(wanted.config)
    )


def clamp_interval(milliseconds: int) -> int:
    """Return the interval between upgrade or restart batches, increased to the API's minimum of 100 ms if needed."""
    return max(milliseconds, 100)
