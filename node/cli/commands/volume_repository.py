"""`volume repository`: configure the restic repository that stores an environment's volume backups."""

import math
import secrets
from typing import Any, TextIO

import click

from node.cli.client import ApiFailure
from node.cli.errors import CliError
from node.cli.following import PollResult, follow
from node.cli.lazy import CliGroup
from node.cli.options import connection_options, follow_options, output_options, wait_options
from node.cli.output import clean, message_of
from node.cli.session import ApiSession, pass_session

Json = dict[str, Any]
TIMEOUT = 60.0
"""Seconds to wait for an API request for which a host must open the restic repository."""
_FILE = click.File("r")
_VARIABLES = {"accessKey": "AWS_ACCESS_KEY_ID", "secretKey": "AWS_SECRET_ACCESS_KEY", "region": "AWS_DEFAULT_REGION"}


@click.group(
    "repository", cls=CliGroup, examples=("node volume repository set /mnt/backups", "node volume repository show")
)
def repository() -> None:
    """Set, show, check and remove the restic repository that has the environment's backups."""


def find_repository(session: ApiSession) -> Json:
    """Return the API resource of the current environment's repository. Raises CliError if none is set."""
    for row in session.list("repository"):
        return row
    raise CliError(f"there is no repository for backups{session.where}", None, "`node volume repository set --help`")


def snapshots_in(session: ApiSession, row: Json, volume: str | None = None) -> list[Json]:
    """Return the snapshots in the repository whose API resource is `row`, newest first.

    If `volume` is given, only snapshots of the volume with that name are returned.
    """
    path = f"{session.path('repository', row['id'])}/?action=snapshots"
    return list(session.client.post(path, {"volume": volume}, timeout=TIMEOUT)["snapshots"])


@repository.command(
    "set",
    examples=(
        "node volume repository set s3:s3.example.com/backups",
        "node volume repository set sftp://backup@nas//srv/restic --ssh-key id_ed25519 --known-hosts known_hosts",
        "node volume repository set /mnt/backups --password-file password.txt",
    ),
)
@click.argument("location")
@click.option(
    "--password-file",
    type=_FILE,
    help="File with the password, or - for standard input; default: generate and show one.",
)
@click.option(
    "--ssh-key", type=_FILE, help="For SFTP: a private key without a passphrase; default: root's key on each host."
)
@click.option("--known-hosts", type=_FILE, help="For SFTP: the server's keys, as ssh-keyscan prints them.")
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@wait_options()
@connection_options()
@pass_session
def set_(
    session: ApiSession,
    location: str,
    password_file: TextIO | None,
    ssh_key: TextIO | None,
    known_hosts: TextIO | None,
    yes: bool,
) -> None:
    """Keep backups at LOCATION. A host tries it first, and creates a repository if there is none.

    S3 takes its keys from AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_DEFAULT_REGION.  A folder must have the
    same files on every host, as a mount of NFS has.
    """
    for old in session.list("repository"):
        session.confirm(f"The cluster forgets {clean(old['location'])} and its password. Continue?", yes=yes)
    password = password_file.read().strip() if password_file else secrets.token_urlsafe(24)
    if password_file is None:  # Before anything is created: an interruption must not lose it.
        session.note(f"The password is {password}")
        session.note("Keep it outside the cluster. It is not shown again, and no backup can be read without it.")
    body = {"location": location, "password": password}
    body |= {name: file.read() for name, file in (("sshKey", ssh_key), ("knownHosts", known_hosts)) if file}
    if location.startswith("s3:"):
        body |= {name: session.variables.get(variable, "") for name, variable in _VARIABLES.items()}
    try:
        made = session.client.post(session.path("repository"), body, timeout=TIMEOUT)
    except CliError as error:
        if password_file is None and isinstance(error, ApiFailure) and error.status < 500:
            session.note("The cluster has not stored that password. Do not replace one that you saved earlier.")
        if "wrong password" in f"{error} {error.why}":
            error.try_ = "there is a repository already: give its password with --password-file"
        elif "the sftp session" in f"{error} {error.why}":
            error.try_ = "check that ssh gets there without a question: see --ssh-key and --known-hosts"
        raise
    session.printer.one({**made, "password": None if password_file else password}, f"backups go to {clean(location)}")


@repository.command("show", examples=("node volume repository show", "node volume repository show --check"))
@click.option("--check", is_flag=True, help="Check that a host can open the repository.")
@output_options()
@connection_options()
@pass_session
def show(session: ApiSession, check: bool) -> None:
    """Show where the backups go; the password is never shown."""
    row = find_repository(session)
    status = f"can be opened; snapshots: {len(snapshots_in(session, row))}" if check else row["transitioningMessage"]
    session.printer.one(row, clean(": ".join(filter(None, (row["location"], status)))))


@repository.command("check", examples=("node volume repository check", "node volume repository check --no-wait"))
@follow_options(math.inf)
@output_options()
@connection_options()
@pass_session
def check_(session: ApiSession) -> None:
    """Look for damage in the repository with `restic check`. A host also does that once a week."""
    session.act("repository", find_repository(session)["id"], "check")
    row = [each for each in session.client.list(session.path("task")) if each["operation"] == "check"][-1]

    def poll() -> PollResult[None]:
        row.update(session.client.get(session.path("task", row["id"])))
        return PollResult(None, row["transitioning"] != "yes", [clean(message_of(row) or "waiting for the host")])

    follow(session, poll, "the check", "see `node volume tasks`", default_timeout=math.inf)
    if row["state"] == "error":
        raise CliError("the check has failed", clean(message_of(row)), "see docs/guides/backups.md")
    session.printer.one(row, clean(message_of(row) or f"{row['id']} has begun"))


@repository.command("rm", examples=("node volume repository rm", "node volume repository rm --yes"))
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@wait_options()
@connection_options()
@pass_session
def rm(session: ApiSession, yes: bool) -> None:
    """Forget the repository and its password. Its backups stay, and no new ones are made."""
    row = find_repository(session)
    session.confirm(f"The cluster forgets {clean(row['location'])} and its password. Continue?", yes=yes)
    session.client.delete(session.path("repository", row["id"]))
    session.printer.one(row, f"forgot {clean(row['location'])}")
