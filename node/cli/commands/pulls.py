"""`pull`: pull an image on hosts before a container needs it, and show the progress of each host.

A pull task is the API resource that tracks one such pull on all hosts.
"""

import time
from collections.abc import Callable
from typing import Any

import click

from node.cli.errors import CliError
from node.cli.following import PollResult, follow
from node.cli.inputs import check_image, read_pairs
from node.cli.lazy import CliCommand
from node.cli.options import connection_options, wait_options
from node.cli.output import clean
from node.cli.session import ApiSession, pass_session

Json = dict[str, Any]

HOST_LABEL = "io.rancher.scheduler.affinity:host_label"
"""The scheduling label whose value, `NAME=VALUE,...`, limits a pull to the hosts with those labels."""
DONE = "Done"
"""A host's status in a pull task once it has the image."""


@click.command(
    "pull",
    cls=CliCommand,
    examples=(
        "node pull nginx:1.30-alpine",
        "node pull shop/web:2 --label disk=ssd",
        "node pull nginx:latest --cached",
    ),
)
@click.argument("image")
@click.option("--label", "-l", "labels", multiple=True, metavar="NAME=VALUE", help="Only on hosts with this label.")
@click.option("--cached", is_flag=True, help="Only on hosts that have some version of the image.")
@wait_options()
@connection_options()
@pass_session
def command(session: ApiSession, image: str, labels: tuple[str, ...], cached: bool) -> None:
    """Pull an image on the hosts of the environment before a container needs it.

    Exits with 0 when every host has the image, even if its registry cannot be reached.  Hosts that are down or inactive
    are left out.
    """
    check_image(image)
    wanted = ",".join(f"{name}={value}" for name, value in read_pairs(labels, "--label").items())
    body = {"image": image, "mode": "cached" if cached else "all", "labels": {HOST_LABEL: wanted} if wanted else {}}
    row = session.client.post(f"{session.scope}/pulltasks", body)
    if session.settings.wait:
        row = wait_for_pull(session, row)
        check_pulled(row)
        if warning := row.get("transitioningMessage"):
            session.note(clean(str(warning)))
    session.printer.one(row, f"{row['id']}  {image}")


def wait_for_pull(session: ApiSession, row: Json, *, sleep: Callable[[float], None] = time.sleep) -> Json:
    """Wait until every host has finished or failed the pull task `row`, and return the final task."""
    path = f"{session.scope}/pulltasks/{row['id']}"

    def poll() -> PollResult[Json]:
        task = session.client.get(path)
        lines = [f"{clean(host)}: {clean(text)}" for host, text in sorted(task["status"].items())]
        return PollResult(task, task["transitioning"] != "yes", lines, why=str(task["transitioningMessage"]))

    advice = f"see `node api GET {path}`"
    return follow(session, poll, f"the pull of {row['image']}", advice, sleep=sleep, must_finish=True)


def has_other_build(task: Json, service: Json) -> bool:
    """Return whether the finished pull `task` left any host with another build of the image than `service` runs.

    Both arguments are the API's JSON. Builds are compared by digest or image id. The result is False if the service
    records no digest for the image.
    """
    runs = (service.get("imageDigests") or {}).get(task["image"])
    found = (task.get("imageDigests") or {}).items()
    return runs is not None and any(runs not in (digest, task["imageIds"][host]) for host, digest in found)


def check_pulled(row: Json) -> None:
    """Raise CliError if the finished pull task `row` matched no host, or failed on any host."""
    status, image = row["status"], row["image"]
    if not status:
        raise CliError(f"no host pulls {image}", "none is active and has these labels", "see `node host ls`")
    if failed := [f"{clean(host)}: {clean(text)}" for host, text in sorted(status.items()) if text != DONE]:
        what = f"{len(failed)} of {len(status)} hosts could not pull {image}"
        raise CliError(what, "; ".join(failed), "fix that and run it again: hosts that have the image are done at once")
