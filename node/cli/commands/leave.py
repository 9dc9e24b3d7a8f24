"""`leave`: remove this host from its cluster, and wait until everything is cleaned up."""

import os
import socket
import struct
import time
from pathlib import Path

import click

from node.cli.confirming import check_data_loss, lose_data_option
from node.cli.errors import CliError, Interrupted, NotConverged, program
from node.cli.lazy import CliCommand
from node.cli.options import connection_options, timeout_option
from node.cli.orchestration import HAND_OVER_SECONDS, can_hand_over, hand_over
from node.cli.session import CLUSTER, ApiSession, own_member, pass_session
from node.config import DATA_DIR, Folders
from node.installation.container import LEFT, read_membership
lazy from node.cli.client import ApiFailure
lazy from node.cli.leaving import leave_stopped

LEAVE_TIMEOUT = 180.0
EXIT_TIMEOUT = 30.0
"""Seconds to wait for the daemon to exit after it has left the cluster."""


@click.command("leave", cls=CliCommand, examples=("node leave", "node leave --force --yes"))
@click.option(
    "--force",
    is_flag=True,
    help="Leave even without the cluster's confirmation, as the last host, or with the daemon stopped.",
)
@lose_data_option()
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@click.option("--data-dir", type=click.Path(path_type=Path), help=f"Of a stopped daemon; default: {DATA_DIR}.")
@click.option(
    "--engine", type=click.Choice(["docker", "memory"]), default="docker", help="Engine that the stopped daemon used."
)
@timeout_option(HAND_OVER_SECONDS, "How long to wait for another host to take its control role")
@connection_options()
@pass_session
def command(session: ApiSession, force: bool, lose_data: bool, yes: bool, data_dir: Path | None, engine: str) -> None:
    """Remove this host from its cluster, with its containers, its overlay network and its data."""
    if session.target.socket is None:
        raise CliError(
            "`node leave` works only on the host itself",
            f"{session.target.base} is not this host's socket",
            "run it there, as root",
        )
    if not is_daemon_stopped(session.target.socket):
        _leave_running(session, session.target.socket, force=force, lose_data=lose_data, yes=yes)
        return
    if not force:
        try_ = "`node start` first; or `node leave --force`, which cannot notify the other hosts"
        raise CliError("this host's daemon does not run", f"nothing listens on {session.target.socket}", try_)
    api_socket = Path(session.target.socket).absolute()
    if data_dir is None and api_socket != Folders().api_socket:
        raise CliError("which data folder is to be deleted?", f"{api_socket} is not the usual socket", "add --data-dir")
    leave_stopped(session, Folders((data_dir or DATA_DIR).absolute(), api_socket.parent), engine, yes=yes)


def is_daemon_stopped(path: str) -> bool:
    """Return whether the Unix socket `path` is missing or refuses connections.

    Any other error gives False, so that the following API request can report it.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
        connection.settimeout(2.0)
        try:
            connection.connect(path)
        except OSError as error:
            return isinstance(error, FileNotFoundError | ConnectionRefusedError)
    return False


def _leave_running(session: ApiSession, path: str, *, force: bool, lose_data: bool, yes: bool) -> None:
    session.client.warns_if_stale = False  # Others elect a leader while this host leaves.
    cluster = session.client.get(CLUSTER)
    own = own_member(cluster)
    name = own.get("hostName") or cluster["nodeId"]
    is_last = sum(bool(member.get("hostId")) for member in cluster["members"]) == 1
    if is_last and not force:
        why = "this is the last host: the cluster would end, and its stacks would be forgotten"
        raise CliError(f"{name} does not leave", why, "`node leave --force` if you want that")
    host_path = f"/v1/hosts/{own.get('hostId')}"
    hands_over = bool(own.get("hostId")) and not force and can_hand_over(session, host_path)
    if own.get("hostId") and not cluster.get("fenced"):
        check_data_loss(session, host_path, name, lose_data=lose_data, hands_over=hands_over)
    session.confirm(f"Remove {name} from cluster {cluster['uuid'][:12]}, with all its containers?", yes=yes)
    if hands_over:
        hand_over(session, host_path, name)
    session.note(f"{name} leaves: its containers are removed, then its overlay and its names")
    stat_fd = _open_daemon_stat(path)
    try:
        session.client.post(
            f"{CLUSTER}/?action=leave", {"force": force, "loseData": lose_data}, timeout=LEAVE_TIMEOUT, is_patient=False
        )
        _wait_for_exit(stat_fd)
    except ApiFailure as failure:
        way = "--lose-data" if failure.body.get("fieldName") == "loseData" else None if force else "--force"
        try_ = f"`node leave {way}`" if way else "see its log"
        raise CliError("this host did not leave", failure.why, try_) from None
    except KeyboardInterrupt:
        raise Interrupted("stopped waiting; the host is still leaving", try_="see `node status`") from None
    finally:
        if stat_fd is not None:
            os.close(stat_fd)
    again = "start` creates a new cluster" if is_last else "join` makes it a member again"
    again = "`docker rm` removes its container" if read_membership() else f"`{program()} {again}"
    click.echo(f"{name} has left; {again}")


def _open_daemon_stat(path: str) -> int | None:
    """Open /proc/PID/stat of the process that listens on the socket; some builds of Python lack `os.pidfd_open`."""
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
            connection.settimeout(2.0)
            connection.connect(path)
            credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
        return os.open(f"/proc/{struct.unpack('3i', credentials)[0]}/stat", os.O_RDONLY)
    except OSError:
        return None


def _has_exited(stat_fd: int) -> bool:
    try:
        return os.pread(stat_fd, 1024, 0).rpartition(b") ")[2].startswith((b"Z", b"X"))
    except ProcessLookupError:
        return True


def _wait_for_exit(stat_fd: int | None) -> None:
    """Wait until the daemon has exited: only then is the cleanup complete."""
    give_up_at = time.monotonic() + EXIT_TIMEOUT
    # Inside the daemon's container this process would die with it, so the daemon records when it is done.
    while stat_fd is not None and not _has_exited(stat_fd) and read_membership() != LEFT:
        time.sleep(0.1)
        if time.monotonic() > give_up_at:
            raise NotConverged(
                "this host's node has not ended yet", "it was told to leave", "see its log, and `node status`"
            )
