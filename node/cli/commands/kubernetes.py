"""`kubernetes`: the command group for environments whose orchestrator is Kubernetes."""

import click

from node.cli.commands.client_configs import kubeconfig
from node.cli.commands.kubernetes_recovery import recover, snapshots
from node.cli.commands.kubernetes_upgrade import upgrade
from node.cli.lazy import CliGroup
from node.cli.orchestration import status_command


@click.group("kubernetes", cls=CliGroup, examples=("node kubernetes status", "node kubernetes status --wait"))
def command() -> None:
    """Show and reach the Kubernetes of an environment."""


command.add_command(status_command("kubernetes"))
command.add_command(kubeconfig)
command.add_command(upgrade)
command.add_command(snapshots)
command.add_command(recover)
