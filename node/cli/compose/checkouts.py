"""Runs `compose up -d --build` unattended on the checkout of a git repository, whose content is not trusted.

It runs in a sandbox (node.runtime.sandbox) that has none of the host's files. There, a path that leads outside the
checkout would pass for a missing one; `_check_inside` names the cause instead, and protects nothing.
"""

import errno
import json
import os
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import click
import msgspec

from node.capabilities.git_deploys.job import DeployJob, DeployResult
from node.cli.commands.compose import up
from node.cli.compose.deployment import Deployment
from node.cli.compose.files import DEFAULT_FILES, FileOptions, choose_files, load_project, read_file
from node.cli.compose.loading import load_with_stack
from node.cli.compose.report import Report
from node.cli.errors import CliError, NotConfirmed
from node.cli.options import connection_options
from node.cli.session import ApiSession, pass_session
from node.cli.settings import Settings
from node.compose.plan import STOPPED
from node.compose.project import HASH, RANCHER_FILE, Project, service_name
from node.model.cron import system_zone_folders
from node.runtime.sandbox import SandboxError, run_sandboxed
from node.state.traffic.domains import parse_domain

_COMPOSE_FILE, _DOMAIN_FILE = "compose.json", "domain.json"
_FOUND_BY_NAME = re.compile(r"(docker-)?compose(\.override)?\.ya?ml(\.tpl)?")
_EXPOSE = re.compile(rb"^[ \t]*EXPOSE[ \t]+([0-9]{1,5})\b", re.IGNORECASE | re.MULTILINE)


def deploy_checkout(checkout: Path, job: DeployJob) -> DeployResult:
    """Deploy the project in `checkout`, and return the outcome. Afterwards this process can start no other.

    `checkout` must be a real path. The sandbox's folders are made beside it, and the caller deletes them.
    """
    (generated := checkout.with_name("generated")).mkdir()
    readable = (checkout, *filter(Path.is_dir, map(Path, system_zone_folders())))
    try:
        answer = run_sandboxed(
            lambda: msgspec.json.encode(_deploy(checkout, generated, job)), checkout.parent, readable, generated
        )
    except SandboxError as error:
        return DeployResult(error=str(error))
    return msgspec.json.decode(answer, type=DeployResult)


def _deploy(checkout: Path, generated: Path, job: DeployJob) -> DeployResult:
    sys.argv[0] = "node"  # Advice in the log names the program.
    os.environ.clear()
    os.environ.update(HOME=str(generated), TMPDIR=str(generated))
    connection = [f"--url={job.api_url}", f"--access-key={job.api_key[0]}", f"--secret-key={job.api_key[1]}"]
    # A daemon that is bound to another address may still accept plain HTTP only from loopback.
    connection.append("--source-address=127.0.0.1")
    digests = dict(job.input_digests)
    try:
        with _as_cli_errors(job):
            options = replace(prepare_project(checkout, generated, job), input_digests=digests)
            up.main(["--detach", "--build", *connection], obj=options, standalone_mode=False)
            stopped = _stop_orphans.main(connection, obj=options, standalone_mode=False)
    except CliError as error:
        error.show()
        # Everybody who sees the stack sees this. The cause may quote a build's output, and is only in the log.
        return DeployResult(error=error.message.replace(f"{checkout}/", ""), input_digests=digests)
    return DeployResult(input_digests=digests, stopped=stopped)


@click.command()
@connection_options(env=False)
@pass_session
def _stop_orphans(session: ApiSession) -> tuple[str, ...]:
    """Stop the services that came from compose files and are no longer in them, and return their names.

    Nobody would read a mere warning, and a removal would leave anonymous volumes behind.
    """
    project, stack, report = load_with_stack(session, click.get_current_context().obj, ())
    known = {name.lower() for name in project.names.values()}
    orphans = (row for key, row in stack.services.items() if key not in known and HASH in (row.get("metadata") or {}))
    names = [row["name"] for row in orphans if row["state"] not in STOPPED and "deactivate" in row["actions"]]
    Deployment(project, stack, report).stop(names)
    for name in names:
        advice = f"its data stays, and `node service rm {stack.name}/{name}` removes the service"
        report.warn(f"Stopped {name}, which the files no longer have: {advice}")
    return tuple(names)


@contextmanager
def _as_cli_errors(job: DeployJob) -> Iterator[None]:
    try:
        yield
    except NotConfirmed as error:
        advice = f"answer it once in a clone, with the same variables: `node compose -p {job.stack} up -d --build`"
        raise CliError(error.message, "nobody attends a deployment from git", advice) from None
    except CliError as error:
        if error.try_ and "--abandon-data" in error.try_:
            error.try_ += f" to `node compose -p {job.stack} up -d --build` in a clone, with the same variables"
        raise
    except OSError as error:
        raise CliError(f"cannot read {error.filename}: {error.strerror}") from None


def prepare_project(checkout: Path, generated: Path, job: DeployJob) -> FileOptions:
    """Change to the project's folder, and return the options for `up`. Raises CliError and OSError.

    A folder with only a Dockerfile gets a compose file, and the job's domain may get an override file.
    """
    folder = checkout / job.path.strip("/")
    _check_inside(checkout, folder)
    names = os.listdir(folder)
    os.chdir(folder)
    _check_inside(checkout, *filter(_FOUND_BY_NAME.fullmatch, names))
    # The variables stay out of the process's environment, where some would make libraries load code.
    variables = {**job.variables, "PWD": "."} | ({"DOMAIN": parse_domain(job.domain).name} if job.domain else {})
    options = FileOptions((), None, (), job.stack, (), verbose=False, trust_stack_variables=False, variables=variables)
    options = replace(options, reads_stack_variables=False)  # Restricted members can set those.
    options = replace(options, read_file=partial(_read_inside, checkout, generated))
    report = Report(ApiSession(Settings(), {}), verbose=False)
    if any(each in names for each in DEFAULT_FILES):
        files, env_files = choose_files(options, report)
        if "-" in files:
            raise CliError("COMPOSE_FILE names standard input, which a deployment from git does not have")
        rancher_file = Path(files[0]).parent / RANCHER_FILE
        _check_inside(checkout, *files, rancher_file, f"{rancher_file}.tpl")
    elif "Dockerfile" in names:
        ports = [each.decode() for each in _EXPOSE.findall(options.read_file("Dockerfile"))[-1:]]
        web = {"build": str(folder), "expose": ports, "restart": "always"}
        files, env_files = [_write_services(generated / _COMPOSE_FILE, {"web": web})], []
    else:
        raise CliError(f"the folder /{job.path.strip('/')} has neither a compose file nor a Dockerfile")
    options = replace(options, files=files, env_files=env_files)
    project = load_project(options, (), report, lambda name: {})
    if project.is_legacy:
        raise CliError("files of version 1 cannot be deployed from git", try_="put the services under `services:`")
    _check_inside(checkout, *project.relative_mounts)
    for build in (each for each in project.builds.values() if each.folder):
        read = ("", build.options.dockerfile, f"{build.options.dockerfile}.dockerignore", ".dockerignore")
        _check_inside(checkout, *(Path(build.folder, each) for each in read))
    if key := job.domain and _service_for_domain(project, parse_domain(job.domain).name):
        override = _write_services(generated / _DOMAIN_FILE, {key: {"x-corral": {"domains": [job.domain]}}})
        return replace(options, files=[*files, override])
    return options


def _check_inside(checkout: Path, *paths: Path | str) -> None:
    """Raise PermissionError if one of the paths leads outside the checkout."""
    for path in paths:
        if not Path(path).resolve().is_relative_to(checkout):
            raise PermissionError(errno.EACCES, "it leads outside the repository", str(path))


def _read_inside(checkout: Path, generated: Path, path: str) -> bytes:
    if Path(path).parent != generated:  # A generated compose file has its `.env` there.
        _check_inside(checkout, path)
    return read_file(path)


def _write_services(path: Path, services: dict[str, Any]) -> str:
    path.write_text(json.dumps({"services": services}))
    return str(path)


def _service_for_domain(project: Project, name: str) -> str:
    """Return the key of the service that gets the domain `name`; empty if the files use that domain themselves."""
    configs = [each.config for each in project.services.values()]
    if any(domain.name == name for each in configs for domain in each.domains):
        return ""
    serving = [each for each in configs if each.launch.expose or each.launch.ports] or configs
    if len(serving) > 1:
        advice = 'give one of them `x-corral: {domains: ["${DOMAIN}:PORT"]}`'
        raise CliError(
            f"several services could get the domain {name}", ", ".join(each.name for each in serving), advice
        )
    return next(key for key in project.names if service_name(key) == serving[0].name)
