"""Runs `compose up -d --build` unattended on the checkout of a git repository, whose content is not trusted.

One rule keeps the files from reaching the host, whichever key of a compose file names a path: while `up` runs, an audit
hook (PEP 578) lets this process open nothing outside the checkout and the time zone database, and start no program.
Nor can it find out what exists there.
"""

import errno
import inspect
import json
import os
import re
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import click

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
from node.compose.project import HASH, Project, service_name
from node.model.cron import system_zone_folders
from node.state.traffic.domains import parse_domain

_READS = ("open", "os.listdir", "os.scandir")
_STARTS = ("subprocess.Popen", "os.exec", "os.fork", "os.posix_spawn", "os.system")
_MAX_LINKS = 40
"""Most symbolic links in one path, as in Linux."""
_COMPOSE_FILE, _DOMAIN_FILE = "compose.json", "domain.json"
_EXPOSE = re.compile(rb"^[ \t]*EXPOSE[ \t]+([0-9]{1,5})\b", re.IGNORECASE | re.MULTILINE)


@contextmanager
def confined_to(folders: Sequence[Path]) -> Iterator[None]:
    """Within the block, raise PermissionError for any path that leads outside `folders`, and for any new process."""
    is_active, stat, lstat = True, os.stat, os.lstat

    def is_barred(path: Any, *, follows: bool = True) -> bool:
        is_checked = is_active and not isinstance(path, int) and not _is_importing()
        return is_checked and _leads_outside(os.fsdecode(path or "."), folders, follows)

    def check(event: str, arguments: tuple[Any, ...]) -> None:
        if is_active and event in _STARTS:
            raise PermissionError(errno.EACCES, "a deployment from git starts no programs")
        if event in _READS and is_barred(arguments[0]):
            raise PermissionError(errno.EACCES, "it leads outside the repository", arguments[0])

    def checked_stat(path: Any, *, follow_symlinks: bool = True, **more: Any) -> os.stat_result:
        # Everything outside seems to be one file. An error would pass for "missing", and the reason would be lost.
        shown = __file__ if is_barred(path, follows=follow_symlinks) else path
        return stat(shown, follow_symlinks=follow_symlinks, **more)

    sys.addaudithook(check)
    os.stat, os.lstat = checked_stat, partial(checked_stat, follow_symlinks=False)  # These raise no audit events.
    try:
        yield
    finally:
        is_active, os.stat, os.lstat = False, stat, lstat  # A hook cannot be removed.


def _leads_outside(path: str, folders: Sequence[Path], follows: bool) -> bool:
    """Resolve a path step by step, and return whether it leaves `folders` at any step but on the way to them.

    Nothing outside is looked at, so the result says nothing about it. `follows` resolves a link at the end, too.
    """
    here, steps, links = Path.cwd(), list(reversed(Path(path).parts)), 0
    while steps:
        step = steps.pop()
        here = here.parent if step == ".." else here / step
        if not any(here.is_relative_to(each) or each.is_relative_to(here) for each in folders):
            return True
        try:
            target = os.readlink(here) if steps or follows else None
        except OSError as error:
            if error.errno not in (errno.EINVAL, errno.ENOENT, errno.ENOTDIR):
                raise  # A path that is too long to resolve here may still resolve when it is opened.
            continue
        if target is not None:
            if (links := links + 1) > _MAX_LINKS:
                raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)
            here, steps = here.parent, [*steps, *reversed(Path(target).parts)]
    return not any(map(here.is_relative_to, folders))


def _is_importing() -> bool:
    """Return whether Python is loading one of its modules, which no content of a checkout can choose."""
    frame = inspect.currentframe()
    while frame is not None and not frame.f_code.co_filename.startswith("<frozen importlib"):
        frame = frame.f_back
    return frame is not None


def _time_zone_folders() -> list[Path]:
    """Return the folders from which the time zone of a schedule may be read."""
    package = find_spec("tzdata")
    folders = (*system_zone_folders(), *((package and package.submodule_search_locations) or ()))
    return [path for each in folders for path in (Path(each), Path(each).resolve())]


def deploy_checkout(checkout: Path, job: DeployJob) -> DeployResult:
    """Deploy the project in `checkout`, and return the outcome.

    The process's environment is cleared, and generated files are written to a new folder beside `checkout`.
    """
    (generated := checkout.with_name("generated")).mkdir()
    sys.argv[0] = "node"  # Advice in the log names the program.
    os.environ.clear()
    os.environ["HOME"] = str(generated)  # The command line finds no saved contexts there.
    connection = [f"--url={job.api_url}", f"--access-key={job.api_key[0]}", f"--secret-key={job.api_key[1]}"]
    # A daemon that is bound to another address may still accept plain HTTP only from loopback.
    connection.append("--source-address=127.0.0.1")
    digests = dict(job.input_digests)
    try:
        with _as_cli_errors(job), confined_to((checkout, generated, *_time_zone_folders())):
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
    names = os.listdir(folder)
    os.chdir(folder)
    # The variables stay out of the process's environment, where some would make libraries load code.
    variables = {**job.variables, "PWD": "."} | ({"DOMAIN": parse_domain(job.domain).name} if job.domain else {})
    options = FileOptions((), None, (), job.stack, (), verbose=False, trust_stack_variables=False, variables=variables)
    options = replace(options, reads_stack_variables=False)  # Restricted members can set those.
    report = Report(ApiSession(Settings(), {}), verbose=False)
    if any(each in names for each in DEFAULT_FILES):
        files, env_files = choose_files(options, report)
        if "-" in files:
            raise CliError("COMPOSE_FILE names standard input, which a deployment from git does not have")
    elif "Dockerfile" in names:
        ports = [each.decode() for each in _EXPOSE.findall(read_file("Dockerfile"))[-1:]]
        web = {"build": str(folder), "expose": ports, "restart": "always"}
        files, env_files = [_write_services(generated / _COMPOSE_FILE, {"web": web})], []
    else:
        raise CliError(f"the folder /{job.path.strip('/')} has neither a compose file nor a Dockerfile")
    options = replace(options, files=files, env_files=env_files)
    project = load_project(options, (), report, lambda name: {})
    if project.is_legacy:
        raise CliError("files of version 1 cannot be deployed from git", try_="put the services under `services:`")
    if key := job.domain and _service_for_domain(project, parse_domain(job.domain).name):
        override = _write_services(generated / _DOMAIN_FILE, {key: {"x-corral": {"domains": [job.domain]}}})
        return replace(options, files=[*files, override])
    return options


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
