"""`image`: the images that were built on hosts or pushed to them, and that no registry has."""

import shutil
import subprocess
from typing import IO, Any, cast

import click

from node.cli.errors import FAILED, CliError
from node.cli.lazy import CliGroup
from node.cli.local_images import ImageInventory, add_image
from node.cli.options import connection_options, list_options, output_options
from node.cli.output import Column, clean
from node.cli.session import ApiSession, pass_session
from node.model.images import is_registry, split_image
from node.sizes import render_size

Json = dict[str, Any]

_COLUMNS = (
    Column("IMAGE", lambda row: row["image"]),
    Column("SIZE", lambda row: render_size(row["sizeBytes"])),
    Column("HOSTS", lambda row: ", ".join(row["hosts"])),
    Column("USED BY", lambda row: ", ".join(row["usedBy"])),
)


@click.group(
    "image",
    cls=CliGroup,
    hints={"build": "compose build", "pull": "pull IMAGE", "rm": "image prune"},
    examples=("node image push shop-web", "node image ls"),
)
def command() -> None:
    """Push, list and prune images that need no registry.

    A host that lacks such an image gets it from another host of its environment.
    """


def _images(session: ApiSession) -> list[Json]:
    found = ImageInventory.ask(session)
    if unreachable := sorted(map(found.host_name, found.hosts.keys() - found.architectures.keys())):
        session.note(clean(f"the images of {', '.join(unreachable)} are missing: no answer"))
    return [{**row, "hosts": sorted(map(found.host_name, row["hostIds"]))} for row in found.images]


@command.command("ls", examples=("node image ls", "node image ls --json"))
@list_options()
@connection_options()
@pass_session
def ls(session: ApiSession) -> None:
    """List the images that were built or pushed, newest first, with their hosts and users."""
    session.printer.rows(_COLUMNS, _images(session))


@command.command("push", examples=("node image push shop-web", "node image push web:dev --name shop-web"))
@click.argument("image")
@click.option(
    "--name", metavar="NAME", help="Name in the cluster; default: IMAGE's. `node compose up` expects STACK-SERVICE."
)
@output_options()
@connection_options()
@pass_session
def push(session: ApiSession, image: str, name: str | None) -> None:
    """Send an image of this machine's Docker to a host, and print the name under which services run it."""
    if (program := shutil.which("docker")) is None:
        raise CliError("there is no `docker` on this machine", None, "install Docker's command line")
    words = [program, "image", "inspect", "--format", "{{.Id}} {{.Architecture}}", "--", image]
    inspection = subprocess.run(words, capture_output=True, text=True, check=False)
    if inspection.returncode:
        raise CliError(
            clean(f"cannot read {image}"), clean(inspection.stderr.strip()), "`docker images` lists what is here"
        )
    image_id, _, architecture = inspection.stdout.strip().partition(" ")
    first, slash, rest = (repository := split_image(image)[0]).partition("/")
    name = name or (rest if slash and is_registry(first) else repository)

    found = ImageInventory.ask(session)
    host_id = found.pick_host(name, architecture)
    session.note(clean(f"sending {image} to {found.host_name(host_id)}"))
    with subprocess.Popen([program, "save", image_id], stdout=subprocess.PIPE) as save:
        assert save.stdout is not None
        first_bytes = save.stdout.read(1)  # Docker may pack for longer than a silent websocket stays open.

        def pack(out: IO[bytes]) -> None:
            out.write(first_bytes)
            shutil.copyfileobj(cast("IO[bytes]", save.stdout), out)
            if save.wait():
                raise CliError(clean(f"`docker save {image}` has failed"))

        reference = add_image(session, host_id, "loadimage", {"name": name}, pack)
    session.printer.one({"id": reference, "image": reference, "hostId": host_id}, reference)


@command.command("prune", examples=("node image prune", "node image prune --dry-run"))
@click.option("--dry-run", is_flag=True, help="Print what would be removed, and remove nothing.")
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@list_options()
@connection_options()
@pass_session
def prune(session: ApiSession, dry_run: bool, yes: bool) -> int:
    """Remove the images that were built or pushed, and that no service, container or rollback needs."""
    unused = [row for row in _images(session) if not row["usedBy"]]
    session.printer.rows(_COLUMNS, unused)
    if dry_run or not unused:
        return 0
    session.confirm(f"Remove these images from all hosts{session.where}? No registry has them.", yes=yes)
    code = 0
    for row in unused:
        for host_id in row["hostIds"]:
            try:
                session.act("host", host_id, "removeimage", {"image": row["image"]})
            except CliError as error:
                error.show()
                code = FAILED
    return code
