"""Creates or upgrades a stack from a catalog template: shows the plan, confirms, applies, waits, prints the result."""

import shlex
import sys
import uuid
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from node.cli.balancer_reloads import wait_for_domains
from node.cli.client import ApiFailure
from node.cli.compose.report import render_planned
from node.cli.output import clean
from node.cli.releasing import follow_release
from node.cli.session import ApiSession
from node.cli.waiting import outcome_verb
from node.compose.project import DOCKER_FILE, RANCHER_FILE

Json = dict[str, Any]

SWARM_TIMEOUT = 90.0


@dataclass(frozen=True, slots=True)
class TemplateLaunch:
    """A template version with the answers to its questions, to be deployed as the stack `name`."""

    session: ApiSession
    name: str
    version: Json
    """The API's JSON for the template version, with its files and questions."""
    answers: Mapping[str, str]
    stack_id: str | None = None
    """The id of the stack to upgrade; None creates a new one."""
    release_key: str = field(default_factory=lambda: str(uuid.uuid4()))

    def send(self, **params: str) -> Json:
        """Ask the API to create or upgrade the stack, and return its response.

        `params` are query parameters. With `dryRun="true"`, nothing changes and the response is the plan.
        """
        files = self.version["files"]
        body = {"dockerCompose": files[DOCKER_FILE], "rancherCompose": files[RANCHER_FILE]}
        body |= {
            "environment": dict(self.answers),
            "externalId": self.version["externalId"],
            "releaseKey": self.release_key,
        }
        if self.stack_id is None:
            body |= {"name": self.name, "startOnCreate": True}
        else:
            params["action"] = "upgrade"
        try:
            return self.session.client.post(self.session.path("stack", self.stack_id), body, params=params)
        except ApiFailure as failure:
            failure.why = failure.why and clean(failure.why)  # It may quote the template.
            if failure.body.get("reason") == "UntrustedVariables":
                failure.try_ = f"check them with `node stack inspect {self.name}`, then add --trust-stack-variables"
            if answers := failure.body.get("keptAnswers"):
                options = shlex.join(word for each in answers for word in ("--set", clean(each)))
                failure.try_ = f"add {options} to keep the data, or --name; `node volume rm` deletes it"
            raise

    @property
    def passwords(self) -> dict[str, str]:
        """The generated passwords that the user has not overridden, by variable.

        Only this process has their plain text.
        """
        generated = (each for each in self.version["questions"] if each["type"] == "password" and each["generated"])
        pairs = ((each["variable"], each["default"]) for each in generated)
        return {name: value for name, value in pairs if self.answers.get(name) == value}


def deploy_template(launch: TemplateLaunch, *, yes: bool, dry_run: bool) -> None:
    """Show the plan, ask for confirmation, create or upgrade the stack, wait for it, and print the result.

    `yes` skips the confirmation. Without a terminal it is skipped too, unless a service has privileges on its host:
    then `yes` is required. `dry_run` stops after the plan.
    """
    session, plan = launch.session, launch.send(dryRun="true")
    plan["warnings"] = [*launch.version["warnings"], *plan["warnings"]]
    text = "\n".join(map(clean, _describe(launch, plan)))
    if dry_run:
        session.printer.one(plan | {"id": plan["digest"]}, text)
        return
    for line in text.split("\n"):
        session.note(line)
    is_privileged = any(each["privileges"] for each in plan["services"] if each["change"] != "unnamed")
    question = "Give it these privileges on your hosts?" if is_privileged else "Continue?"
    session.confirm(question, yes=yes or not (is_privileged or sys.stdin.isatty()))
    row: Json = {}
    try:
        row = launch.send(ifPlan=plan["digest"])
        follow_release(session, row, launch.release_key)
        if domains := session.list("domain", environmentId=row["id"]):
            wait_for_domains(session)
        row = session.client.get(session.path("stack", row["id"])) | {"urls": [each["url"] for each in domains]}
    except BaseException as error:
        if row or not _is_refusal(error):
            _rescue_passwords(launch)
        raise
    _print_result(launch, row, outcome_verb(session, "started" if launch.stack_id is None else "upgraded"))


def deploy_to_swarm(launch: TemplateLaunch, *, yes: bool, dry_run: bool) -> None:
    """Show the template's Compose file, ask for confirmation unless `yes`, and deploy it to Docker Swarm.

    The whole file is shown, since Corral cannot work out the privileges of a Swarm stack. `dry_run` only shows it.
    """
    session, version = launch.session, launch.version
    lines = [f"{version['name']} {version['version']} as stack {launch.name} of Swarm{session.where}:"]
    text = "\n".join(map(clean, lines + version["files"][DOCKER_FILE].expandtabs().splitlines()))
    if dry_run:
        session.printer.one(version, text)
        return
    for line in text.split("\n"):
        session.note(line)
    session.confirm("Deploy it? A stack of Swarm can have root on your hosts.", yes=yes)
    body = {"name": launch.name, "templates": version["files"], "externalId": version["externalId"]}
    try:
        path = f"{session.scope}/composeprojects"
        row = session.client.post(path, body | {"environment": dict(launch.answers)}, timeout=SWARM_TIMEOUT)
    except BaseException as error:
        if isinstance(error, ApiFailure):
            error.why = error.why and clean(error.why)
        if not _is_refusal(error):
            _rescue_passwords(launch)
        raise
    for each in row["warnings"]:
        session.note(clean(f"warning: {each}"))
    _print_result(launch, row | {"urls": []}, "deployed")
    session.note(f"next: `docker stack ps {launch.name}` shows its tasks; see `node swarm context`")


def _is_refusal(error: BaseException) -> bool:
    return isinstance(error, ApiFailure) and error.status < 500


def _rescue_passwords(launch: TemplateLaunch) -> None:
    """Print the generated passwords after a failure: unless the cluster refused the change, they may be in use."""
    for line in _password_lines(launch):
        print(line, file=sys.stderr)


def _print_result(launch: TemplateLaunch, row: Json, done: str) -> None:
    """Print the stack's URLs and its generated passwords."""
    session = launch.session
    lines = [clean(f"{done} {launch.name}: {launch.version['name']} {launch.version['version']}"), *row["urls"]]
    session.printer.one(row | {"passwords": launch.passwords}, "\n".join(lines))
    for line in () if session.settings.json else _password_lines(launch):
        print(line, file=sys.stderr if session.settings.quiet else sys.stdout)
    if launch.stack_id is not None:
        session.note(f"`node catalog upgrade {launch.name} --rollback` goes back to what served before")


def _password_lines(launch: TemplateLaunch) -> list[str]:
    lines = [clean(f"  {name}={value}") for name, value in launch.passwords.items()]
    return ["Generated passwords, shown only this once:", *lines] if lines else []


def _describe(launch: TemplateLaunch, plan: Json) -> Iterator[str]:
    yield f"{launch.version['name']} {launch.version['version']} as stack {launch.name}{launch.session.where}:"
    for each in plan["services"]:
        if each["change"] == "unnamed":
            yield f"  service {each['name']} stays, though this version lacks it"
        elif each["change"] != "none":
            yield f"{'+' if each['change'] == 'add' else '~'} service {each['name']}: {each['change']}"
        for one in each["differences"]:
            old = "" if each["change"] == "add" else f"{render_planned(one['old'])} → "
            yield f"    {one['field']}: {old}{render_planned(one['new'])}"
    yield from (f"warning: {each}" for each in plan["warnings"])
    yield from (f"warning: no host fits {each['name']} now: {each['why']}" for each in plan["unplaced"])
    for each in plan["services"]:
        yield from (f"privilege: {each['name']} has {text}" for text in each["privileges"])
