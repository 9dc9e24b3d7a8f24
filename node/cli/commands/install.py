"""`install`: write and enable a systemd unit that starts this host's node."""

import os

import click

from node.cli.detaching import install_unit, program_argv, read_unit_options, refuse_other_unit, start_unit
from node.cli.errors import CliError, say
from node.cli.lazy import CliCommand
from node.config import DATA_DIR, Folders
from node.installation.unit import SYSTEMD, render_unit


@click.command("install", cls=CliCommand, examples=("node install --now", "node install --print"))
@click.option("--print", "only_print", is_flag=True, help="Print the unit, and change nothing.")
@click.option("--now", is_flag=True, help="Also start or restart the service, and wait until this host is active.")
def command(only_print: bool, now: bool) -> None:
    """Let systemd start this host's node at every boot.

    `node start --detach` and `node join --detach` do this too, and keep their options in the unit.
    """
    unit = render_unit((*program_argv(), "start"))
    if only_print:
        click.echo(unit, nl=False)
        return
    if not SYSTEMD.is_dir():
        try_ = "`node start --detach`, or have this host's init system run `node start`"
        raise CliError("systemd does not run here", f"{SYSTEMD} does not exist", try_)
    if os.geteuid() != 0:
        raise CliError("only root can install a unit", f"started by user {os.geteuid()}", "`sudo node install`")
    refuse_other_unit(Folders())
    if unit_options := read_unit_options():
        try_ = "`systemctl stop corral`, then `node start --detach`, which keeps them"
        raise CliError("this would drop the options of the service", f"it runs with {' '.join(unit_options)}", try_)
    is_member, first = (DATA_DIR / "identity").exists(), "`node start --detach` or `node join --detach`"
    if now and not is_member:
        raise CliError("there is no node to start", "this host is in no cluster yet", first)
    install_unit(unit)
    if now:
        start_unit()
    else:
        say(f"the service corral is enabled; start it with {'`systemctl start corral`' if is_member else first}")
