"""`kubernetes upgrade`: sets the version of an environment's Kubernetes, and where its images are."""

import click

from node.cli.lazy import CliCommand
from node.cli.options import connection_options, output_options
from node.cli.orchestration import require_orchestrator
from node.cli.output import clean
from node.cli.session import ApiSession, pass_session


@click.command(
    "upgrade",
    cls=CliCommand,
    examples=("node kubernetes upgrade 1.35.1", "node kubernetes upgrade --image-prefix registry.example/k8s"),
)
@click.argument("version", required=False)
@click.option(
    "--image-prefix", "prefix", metavar="REGISTRY", help="Registry of the Kubernetes images; initially registry.k8s.io."
)
@output_options()
@connection_options()
@pass_session
def upgrade(session: ApiSession, version: str | None, prefix: str | None) -> None:
    """Set the version of the control plane; its hosts change one after the other.  Upgrade the kubelets afterwards."""
    if not version and not prefix:
        raise click.UsageError("say what to change: a VERSION or --image-prefix")
    require_orchestrator(session, "kubernetes")
    body = {"kubernetesVersion": version and version.removeprefix("v"), "kubernetesImagePrefix": prefix}
    row = session.client.put(f"/v1/projects/{session.environment['id']}", {k: v for k, v in body.items() if v})
    summary = f"Kubernetes {row['kubernetesVersion']} from {row['kubernetesImagePrefix']}"
    session.printer.one(row, clean(f"{summary}: `node kubernetes status` shows how far the hosts are"))
