"""`swarm`: the command group for environments whose orchestrator is Docker Swarm."""

import click

from node.cli.commands.client_configs import docker_context
from node.cli.commands.swarm_recovery import recover
from node.cli.lazy import CliGroup
from node.cli.orchestration import status_command


@click.group("swarm", cls=CliGroup, examples=("node swarm status", "node swarm status --wait"))
def command() -> None:
    """Show and reach the Swarm of an environment."""


command.add_command(status_command("swarm"))
command.add_command(docker_context)
command.add_command(recover)
