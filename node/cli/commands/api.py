"""`api`: send one request to the API and print the response unchanged."""

import json
import re
import sys
from pathlib import Path

import click
lazy import httpx

from node.cli.errors import CliError
from node.cli.lazy import CliCommand
from node.cli.options import connection_options
from node.cli.session import ApiSession, pass_session

_SECRET = frozenset({"authorization", "cookie", "set-cookie"})
_TOKEN = re.compile(r"((?:[?&]token=|/scripts/)(?!transform\b))[^&/?#]+")
"""Matches the secret tokens in a URL, to redact them."""


@click.command(
    "api",
    cls=CliCommand,
    examples=(
        "node api GET /v1/projects",
        """node api POST services/1s7?action=activate""",
        """node api PUT services/1s7 -d '{"scale": 3}'""",
    ),
)
@click.argument("method", type=click.Choice(["GET", "POST", "PUT", "DELETE", "HEAD"], case_sensitive=False))
@click.argument("path")
@click.option("--data", "-d", "body", metavar="BODY|@FILE|-", help="The body: text, a file, or standard input.")
@click.option("--include", "-i", "with_head", is_flag=True, help="Print the status and headers of the response, too.")
@click.option("--verbose", is_flag=True, help="Print what is sent to standard error, without secrets.")
@connection_options()
@pass_session
def command(session: ApiSession, method: str, path: str, body: str | None, with_head: bool, verbose: bool) -> None:
    """Send METHOD PATH and print the response; exits 1 for an error status.

    A PATH that begins with / is absolute; any other is relative to the environment.
    """
    content = _read_body(body)
    full = path if path.startswith("/") else f"{session.scope}/{path}"
    response = session.client.send(method.upper(), full, content)
    if verbose:
        _print_request(response.request)
    if with_head:
        click.echo(f"{response.http_version} {response.status_code} {response.reason_phrase}")
        for name, value in response.headers.items():
            click.echo(f"{name}: {value}")
        click.echo()
    click.echo(_pretty(response))
    if response.status_code >= 400:
        raise CliError(f"the API answers {response.status_code}", _reason(response), None)


def _read_body(text: str | None) -> bytes | None:
    if text is None:
        return None
    if text == "-":
        return sys.stdin.buffer.read()
    if not text.startswith("@"):
        return text.encode()
    try:
        return Path(text[1:]).read_bytes()
    except OSError as error:
        raise CliError(
            f"cannot read {text[1:]}", error.strerror or str(error), "give -d @FILE, -d TEXT or -d -"
        ) from None


def _print_request(request: httpx.Request) -> None:
    url = _TOKEN.sub(r"\1(not shown)", str(request.url))
    click.echo(f"> {request.method} {url}", err=True)
    for name, value in request.headers.items():
        click.echo(f"> {name}: {'(not shown)' if name.lower() in _SECRET else value}", err=True)


def _pretty(response: httpx.Response) -> str:
    try:
        return json.dumps(response.json(), indent=2)
    except ValueError, RecursionError:
        return response.text


def _reason(response: httpx.Response) -> str:
    try:
        found = response.json()
        return str(found.get("detail") or found.get("code"))
    except ValueError, AttributeError, RecursionError:
        return response.reason_phrase
