"""Finds and reads the compose files and env files of a project on the client machine."""

import os
import shlex
import subprocess
import sys
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from node.cli.compose.report import Report
from node.cli.errors import CliError
from node.cli.output import clean
from node.compose.document import MAX_FILE_BYTES, ComposeError, decode_env_file
from node.compose.project import DOCKER_FILE, RANCHER_FILE, Project
from node.compose.read import ComposeFile, ComposeInput, read_project
from node.compose.variables import VariableError, parse_env_file

DEFAULT_FILES = ("compose.yaml", "compose.yml", DOCKER_FILE, "docker-compose.yaml", f"{DOCKER_FILE}.tpl")
"""The compose file names to look for if the user names none, in order of preference."""


@dataclass(frozen=True, slots=True)
class FileOptions:
    """The options of `node compose` that precede the subcommand and select the files and the stack."""

    files: Sequence[str]
    rancher_file: str | None
    """Path of the rancher-compose.yml; None looks for one next to the first compose file."""
    env_files: Sequence[str]
    project_name: str | None
    profiles: Sequence[str]
    verbose: bool
    trust_stack_variables: bool
    """Whether --trust-stack-variables was given, which turns `check_stack_variables` off."""
    variables: Mapping[str, str] = field(default_factory=lambda: os.environ, repr=False)
    """The interpolation variables of the highest precedence."""
    reads_stack_variables: bool = True
    """Whether variables that are stored with the stack fill in for those that are not set here."""
    input_digests: dict[str, str] | None = None
    """What earlier images were built from, which `up` reads and updates; None unless it deploys from git."""
    read_file: Callable[[str], bytes] = field(default_factory=lambda: read_file, repr=False)
    """Reads the files that the compose files name."""

    def command(self, *words: str) -> str:
        """Return a shell-quoted `node compose` command line for the same files and stack, ending in `words`."""
        given = {
            "-f": self.files,
            "-r": [self.rancher_file],
            "-e": self.env_files,
            "-p": [self.project_name],
            "--profile": self.profiles,
        }
        options = (word for flag, values in given.items() for value in values if value for word in (flag, value))
        flags = ["--trust-stack-variables"] if self.trust_stack_variables else []
        return shlex.join(["node", "compose", *options, *flags, *words])


def load_project(
    options: FileOptions,
    named: Sequence[str],
    report: Report,
    stack_variables: Callable[[str], Mapping[str, str]],
    stack_volumes: Callable[[], Collection[str]] = tuple,
) -> Project:
    """Read and parse the files that `options` selects. Raises CliError if one is unreadable or invalid.

    The services in `named` are included even if their profiles are inactive. Two callbacks describe the stack, which is
    the project as deployed in the cluster: `stack_variables` takes its name and returns the interpolation variables
    stored with it, and `stack_volumes` returns the named volumes that it uses.
    """
    paths, env_files = choose_files(options, report)
    folder = os.path.dirname(paths[0]) if os.path.isfile(paths[0]) and not paths[0].startswith("/dev/") else ""
    rancher = options.rancher_file or os.path.join(folder, RANCHER_FILE)
    rancher += ".tpl" if not options.rancher_file and os.path.exists(f"{rancher}.tpl") else ""
    for path in paths:
        report.debug(f"Opening compose file: {path}")
    report.debug(f"Opening rancher-compose file: {os.path.abspath(rancher)}")
    given = ComposeInput(
        files=[_open(path) for path in paths],
        rancher_file=_open(rancher) if options.rancher_file or os.path.exists(rancher) else None,
        name=options.project_name,
        folder=os.path.abspath(folder),
        read_file=options.read_file,
        variables=options.variables,
        env_files=[os.path.abspath(path) for path in env_files],
        stack_variables=stack_variables,
        stack_volumes=stack_volumes,
        profiles=options.profiles,
        named=named,
    )
    try:
        return read_project(given)
    except ComposeError as error:
        raise CliError(clean(str(error))) from None


def check_stack_variables(options: FileOptions, project: Project) -> None:
    """Raise CliError if a project interpolates variables that are stored in the cluster, unless they are trusted.

    A restricted member may have set them, and with this user's rights they could name a privileged container's volume.
    """
    if project.from_stack and not options.trust_stack_variables:
        raise CliError(
            "the files take variables from the cluster",
            f"other members can have set {clean(', '.join(project.from_stack))} in stack {project.name}",
            f"set them in the shell or in .env; or check them with `node stack inspect {project.name}`, "
            "and write `node compose --trust-stack-variables`",
        )


def choose_files(options: FileOptions, report: Report) -> tuple[Sequence[str], Sequence[str]]:
    """Return the compose files and the env files. A `.env` that sets COMPOSE_FILE applies wherever those files are."""
    if options.files:
        return options.files, options.env_files
    env_files = options.env_files or ([".env"] if os.path.isfile(".env") else [])
    variables: dict[str, str] = {}
    # Only regular files, since a pipe can be read once.  The reader of the project reports errors, with their place.
    for path in filter(os.path.isfile, env_files):
        with suppress(OSError, ComposeError, VariableError):
            variables |= parse_env_file(
                decode_env_file(read_file(path), path), {**variables, **options.variables}, lambda name: None
            )
    variables |= options.variables
    named = variables.get("COMPOSE_FILE", "").split(variables.get("COMPOSE_PATH_SEPARATOR") or ":")
    paths = [each for each in named if each] or _find_default_files(report)
    return paths, options.env_files if "COMPOSE_FILE" in options.variables else env_files


def _find_default_files(report: Report) -> list[str]:
    """Return the compose file of this folder, and its override file if it has one."""
    found = [name for name in DEFAULT_FILES if os.path.exists(name)]
    if not found:
        why = f"{os.getcwd()} has none of {', '.join(DEFAULT_FILES)}"
        raise CliError("there is no compose file", why, "name one with -f, or write one with `node stack export STACK`")
    if len(found) > 1:
        report.warn(f"Using {found[0]}, not {' or '.join(found[1:])}: name another with -f")
    overrides = (f"{found[0].partition('.')[0]}.override.{suffix}" for suffix in ("yml", "yaml"))
    return [found[0], *filter(os.path.exists, overrides)][:2]


def _open(path: str) -> ComposeFile:
    if path == "-":
        return ComposeFile("<stdin>", sys.stdin.buffer.read(MAX_FILE_BYTES + 1))
    try:
        return ComposeFile(path, read_file(path))
    except OSError as error:
        raise CliError(f"cannot read {clean(path)}", error.strerror) from None


def read_file(path: str) -> bytes:
    """Return a file's first MAX_FILE_BYTES + 1 bytes, so that the caller can detect an oversized file."""
    with open(path, "rb") as file:
        return file.read(MAX_FILE_BYTES + 1)


def find_commit(folder: str) -> str | None:
    """Return the git commit that a folder has checked out, with `-dirty` if files differ; None outside a repository."""
    command = ["git", "-c", "core.fsmonitor=", "describe", "--always", "--dirty", "--abbrev=12", "--exclude=*"]
    with suppress(OSError, subprocess.SubprocessError):
        return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=5, check=True).stdout.strip()
    return None
