"""Reads passwords from the terminal without echo, or from standard input; never from arguments.

A password is only sent in the body of one request, and stored nowhere.
"""

import sys
from typing import Any

import click

from node.cli.errors import CliError
lazy from node.cli.client import ApiFailure, Client

STDIN_HELP = "Read the password from a line of standard input."


def read_password(prompt: str, *, from_stdin: bool, is_new: bool = False, is_multiline: bool = False) -> str:
    """Prompt for a password, or with `from_stdin` read it from one line of standard input.

    With `is_multiline`, all of the input is the password, as with `docker login`. With `is_new`, the prompt asks twice.
    Raises CliError if the password is empty or there is no terminal to prompt on.
    """
    if from_stdin:
        password = (sys.stdin.read() if is_multiline else sys.stdin.readline()).rstrip("\r\n")
    elif sys.stdin.isatty():
        password = click.prompt(prompt, hide_input=True, confirmation_prompt=is_new, err=True)
    else:
        raise CliError("a password is needed and there is no terminal", None, "pipe it in, with --password-stdin")
    if not password:
        raise CliError("the password is empty", "nothing was sent to the cluster")
    return password


def read_code(prompt: str = "Code of your authenticator app, or a recovery code") -> str:
    """Prompt for a two-factor authentication code; without a terminal, read it from a line of standard input."""
    code = click.prompt(prompt, err=True) if sys.stdin.isatty() else sys.stdin.readline()
    if not code.strip():
        raise CliError("the code of an authenticator app is needed", None, "pipe it in, on the line after the password")
    return str(code).strip()


def post_with_second_factor(client: Client, path: str, body: dict[str, str]) -> dict[str, Any]:
    """POST `body`, which contains a password, and return the response.

    If the API demands a second factor, ask the user for a code and repeat the request with it.
    """
    try:
        return client.post(path, body)
    except ApiFailure as failure:
        if failure.code != "SecondFactorRequired":
            raise
    return client.post(path, {**body, "secondFactor": read_code()})


def post_until_code_accepted(client: Client, path: str, body: dict[str, str]) -> dict[str, Any]:
    """Confirm the setup of an authenticator app: ask for its code, POST it with `body`, and return the response.

    On a terminal, ask again after a wrong code, so that the user need not set the app up again.
    """
    while True:
        try:
            return client.post(path, {**body, "secondFactor": read_code("Code that the app shows")})
        except ApiFailure as failure:
            if failure.code != "SecondFactorWrong" or not sys.stdin.isatty():
                raise
            click.echo(failure.why, err=True)


def read_login(login: str | None, prompt: str = "Login") -> str:
    """Return the user name `login`, or prompt for one if it is None. Refuses an empty name or one with a colon."""
    if login is None:
        if not sys.stdin.isatty():
            raise CliError("a login is needed and there is no terminal", None, "give it on the command line")
        login = click.prompt(prompt, err=True)
    if not login or ":" in login:
        raise click.UsageError("a login is not empty and has no colon in it")
    return login
