"""`uninstall`: remove Corral from a host that is in no cluster.

Docker, its images and all volumes stay. So do the users' saved CLI contexts (API URLs with credentials), because they
may hold keys to other clusters.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import click
lazy import trio

from node.cli.commands.leave import is_daemon_stopped
from node.cli.detaching import systemctl
from node.cli.errors import CliError, say
from node.cli.hosting import clear_leftovers
from node.cli.lazy import CliCommand
from node.cli.options import connection_options
from node.cli.session import ApiSession, pass_session
from node.config import Folders
from node.installation import unit
from node.installation.layout import BIN, find_install_dir, installed_by
lazy from node.cli.joining.leftovers import Leftovers, LeftoversError, find_leftovers
lazy from node.cli.leaving import remove_orchestrator

OTHER_INSTALL_METHODS = {
    "deb": ("a Debian package", "`apt-get purge corral`"),
    "image": ("an image", "`docker rm -f` with its container, and `docker rmi` with the image"),
}
"""The installation methods that this command cannot undo, each mapped to (description, removal instructions)."""


@click.command("uninstall", cls=CliCommand, examples=("node uninstall", "node uninstall --yes"))
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@connection_options()
@pass_session
def command(session: ApiSession, yes: bool) -> None:
    """Remove Corral from this host, after `node leave`: its service, folders, releases and commands.

    Docker, images and volumes stay.
    """
    if (way := OTHER_INSTALL_METHODS.get(installed_by())) is not None:
        raise CliError(f"Corral came to this host as {way[0]}", None, f"`node leave`, then {way[1]}")
    if os.geteuid() != 0:
        raise CliError("only root can uninstall Corral", f"started by user {os.geteuid()}", "`sudo node uninstall`")
    folders = Folders()
    leftovers = trio.run(_find_leftovers, folders)
    _refuse_member(folders, leftovers)
    paths = _own_paths(folders)
    names = [str(each) for each in (*paths, leftovers.describe() if leftovers else "") if each]
    if names:
        session.confirm(f"Remove {', '.join(names)}?", yes=yes)
    trio.run(remove_orchestrator, folders)
    if leftovers is not None:
        trio.run(clear_leftovers, leftovers)
    is_managed = unit.UNIT in paths and unit.SYSTEMD.is_dir()
    if is_managed:
        systemctl("disable", "--now", unit.NAME)
        subprocess.run(["systemctl", "reset-failed", unit.NAME], capture_output=True, check=False)
    rest = (
        ""
        if find_install_dir()
        else f"; its program stays: remove {sys.prefix} with what has installed it, such as pipx"
    )
    for path in paths:
        _remove(path)
    if is_managed:
        systemctl("daemon-reload")
    say(f"Corral is removed from this host{rest}; Docker, images and volumes stay")


async def _find_leftovers(folders: Folders) -> Leftovers | None:
    try:
        return await find_leftovers(folders.dns_socket)
    except LeftoversError as error:
        say(f"warning: containers and networks of a former membership cannot be looked for: {error}")
        return None


def _refuse_member(folders: Folders, leftovers: Leftovers | None) -> None:
    identities = [each / "identity" for each in (folders.data, *(leftovers.engine.data_dirs if leftovers else ()))]
    identities += filter(None, [unit.identity_of(unit.UNIT.read_text())] if unit.UNIT.exists() else [])
    why = next((f"its data is in {each.parent}" for each in identities if each.exists()), None)
    if why is None and not is_daemon_stopped(str(folders.api_socket)):
        why = "its node runs"
    if why is not None:
        raise CliError("this host is a member of a cluster; nothing was removed", why, "`node leave` first")


def _own_paths(folders: Folders) -> list[Path]:
    """Return the existing files and folders of Corral, with the program itself last."""
    paths = [unit.UNIT, Path(f"{unit.UNIT}.d"), folders.data, folders.run]
    if (place := find_install_dir()) is not None:
        places = {BIN, *map(Path, os.get_exec_path()), Path(sys.argv[0]).absolute().parent}
        links = {each.resolve() / name for each in places for name in ("corral", "node")}
        paths += [*sorted(each for each in links if place.has(each) and place.path not in each.parents), place.path]
    return [each for each in paths if each.exists()]


def _remove(path: Path) -> None:
    """Delete a file or folder. A mount point is only emptied."""
    if path.is_symlink() or not path.is_dir():
        path.unlink()
        return
    shutil.rmtree(path, ignore_errors=True)
    if path.exists() and any(path.iterdir()):
        raise CliError(f"{path} could not be removed", None, f"see what is mounted there: `findmnt -R {path}`")
