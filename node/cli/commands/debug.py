"""`debug bundle`: download a zip archive with diagnostics of all hosts, for a bug report."""

import io
import json
import os
import time
from pathlib import Path
lazy import zipfile

import click

from node.cli.errors import CliError
from node.cli.lazy import CliGroup
from node.cli.options import connection_options, output_options
from node.cli.output import clean
from node.cli.session import CLUSTER, ApiSession, pass_session
from node.sizes import render_size
lazy from node.cli.client import failure_of

TIMEOUT = 300.0


@click.group("debug", cls=CliGroup, examples=("node debug bundle", "node debug bundle report.zip"))
def command() -> None:
    """Collect what a bug report needs."""


@command.command("bundle", examples=("node debug bundle", "node debug bundle report.zip --json"))
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path), required=False)
@output_options()
@connection_options()
@pass_session
def bundle(session: ApiSession, file: Path | None) -> None:
    """Write the logs, state and metrics of all hosts to FILE, or to a new zip archive in this folder.

    The archive contains names, addresses and image names, but no secrets, environment variables, commands or labels.
    """
    path = file or Path(time.strftime("corral-debug-%Y%m%d-%H%M%S.zip"))
    if os.path.lexists(path):
        raise CliError(f"{path} exists", "it is never overwritten", "choose another name")
    session.note("asking all hosts; what does not answer can make this take a minute")
    response = session.client.send("POST", f"{CLUSTER}?action=debugbundle", timeout=TIMEOUT)
    try:
        if response.status_code != 200:
            raise failure_of(response.request.method, response.status_code, response.json(), session.target)
        summary = json.loads(zipfile.ZipFile(io.BytesIO(response.content)).read("bundle.json"))
        with open(path, "xb", opener=lambda name, flags: os.open(name, flags, 0o600)) as made:
            made.write(response.content)
    except ValueError, zipfile.BadZipFile:
        raise CliError("no bundle was made", f"the answer ({response.status_code}) is not Corral's") from None
    except OSError as error:
        raise CliError(f"cannot write {path}", error.strerror, "choose another name") from None
    lines = [f"wrote {path}, {render_size(len(response.content))}"]
    lines += [f"{each['host']} is missing: {each['why']}" for each in summary["missing"]]
    session.printer.one({"file": str(path), "bytes": len(response.content), **summary}, "\n".join(map(clean, lines)))
