"""Parses and validates container options, and turns them into the API's launchConfig. Errors name the option.

Like Docker, it reads env files and this process's environment variables.
"""

import os
import posixpath
import re
import shlex
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

import click

from node.cli.errors import CliError
from node.cli.options import all_options
lazy from node.model.images import image_from_user_input, image_name_error

Json = dict[str, Any]

NAME_CHARS = 63
"""Maximum length of a resource's name."""
_NAME = re.compile(r"[A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?\Z")
_CONTAINER = re.compile(r"[A-Za-z0-9]([A-Za-z0-9_-]*[A-Za-z0-9])?\Z")
_SIZE = re.compile(r"([0-9]{1,15}(?:\.[0-9]{1,3})?) ?([kmgt]?)i?b?\Z")
_PORT = re.compile(r"((?:[0-9.]{7,15}|\[[0-9a-fA-F:]{2,39}\]):[0-9]{0,5}:|[0-9]{1,5}:)?[0-9]{1,5}(/(tcp|udp))?\Z")

_RESTART = re.compile(r"(no|always|unless-stopped|on-failure(:[0-9]{1,9})?)\Z")
_SECRET_OPTION = click.option(
    "--secret",
    "secrets",
    multiple=True,
    metavar="NAME",
    help="A secret as the file /run/secrets/NAME, or as NAME,target=/etc/key,uid=33,gid=33,mode=400.",
)
_HEALTH_OPTIONS = (
    click.option(
        "--health-port",
        type=click.IntRange(1, 65535),
        metavar="PORT",
        help="Health check: this port must accept connections.",
    ),
    click.option("--health-path", metavar="PATH", help="HTTP path of the health check; 2xx and 3xx are healthy."),
    click.option(
        "--health-interval",
        type=click.FloatRange(0.5),
        metavar="SECONDS",
        help="Seconds between health checks; default: 2.",
    ),
)


def health_options[F: Callable[..., Any]]() -> Callable[[F], F]:
    """Return a decorator that adds --health-port, --health-path and --health-interval."""
    return all_options(_HEALTH_OPTIONS)


def launch_options[F: Callable[..., Any]](*, starts: bool = True) -> Callable[[F], F]:
    """Add the options that describe a container and its command. With `starts` false, --no-start is left out."""
    options = [
        click.argument("words", nargs=-1, metavar="[-- COMMAND...]", type=click.UNPROCESSED),
        click.option(
            "--port",
            "-p",
            "ports",
            multiple=True,
            metavar="PUBLIC:PRIVATE",
            help="Publish a port, such as 10086:80/tcp.",
        ),
        click.option(
            "--env",
            "-e",
            "variables",
            multiple=True,
            metavar="NAME=VALUE",
            help="Environment variable of the container; NAME alone takes the value that it has here.",
        ),
        click.option(
            "--env-file",
            "files",
            multiple=True,
            type=click.Path(exists=True, dir_okay=False, path_type=Path),
            metavar="FILE",
            help="Variables from a file with a NAME=VALUE in each line.",
        ),
        click.option("--label", "-l", "labels", multiple=True, metavar="NAME=VALUE", help="A label."),
        click.option(
            "--volume", "-v", "volumes", multiple=True, metavar="SOURCE:PATH", help="A volume, as /srv:/srv:ro."
        ),
        _SECRET_OPTION,
        *_HEALTH_OPTIONS,
        click.option(
            "--reserve-memory",
            metavar="SIZE",
            callback=lambda ctx, param, value: None if value is None else read_size(value),
            help="Memory to reserve on the host, such as 512m or 2g.",
        ),
        click.option(
            "--reserve-cpu",
            type=click.FloatRange(0.001),
            metavar="CPUS",
            help="CPUs to reserve on the host, such as 0.5.",
        ),
        click.option("--command", help="Command and arguments, quoted as for a shell."),
        click.option("--no-start", is_flag=True, help="Create it, but do not start it."),
    ]
    return all_options(options if starts else options[:-1])


def read_pairs(texts: Iterable[str], flag: str, known: Mapping[str, str] = frozendict()) -> dict[str, str]:
    """Parse NAME=VALUE pairs of the option `flag`; a bare NAME takes its value from `known`."""
    found: dict[str, str] = {}
    for text in texts:
        name, equals, value = text.partition("=")
        if not equals and name in known:
            value = known[name]
        elif not name or not equals:
            hint = "; to choose an environment of the cluster, use --environment" if flag == "--env" else ""
            raise click.UsageError(f"{flag} takes NAME=VALUE, not {text!r}{hint}")
        found[name] = value
    return found


def check_name(name: str, noun: str) -> str:
    """Return `name` if it is valid for the resource type `noun`, such as "container"; else raise UsageError.

    This is only an early check: node/state/rules is authoritative.
    """
    pattern, signs = (_CONTAINER, "hyphens and underscores") if noun == "container" else (_NAME, "hyphens")
    if not pattern.match(name) or len(name) > NAME_CHARS:
        raise click.UsageError(
            f"{name[:80]!r} cannot be the name of a {noun}: "
            f"use letters, digits, and {signs} in between, {NAME_CHARS} at most"
        )
    return name


def check_port(text: str) -> str:
    """Return a --port value such as `10086:80`, `80` or `10086:80/udp` unchanged; raise UsageError if invalid."""
    numbers = [int(each) for each in re.findall(r"(?<![0-9.])[0-9]{1,5}(?![0-9.])", text.rpartition("]")[2])]
    if not _PORT.match(text) or not all(0 < number < 65536 for number in numbers):
        raise click.UsageError(f"--port takes PUBLIC:PRIVATE such as 10086:80 or 10086:80/udp, not {text!r}")
    return text


def read_secret(text: str) -> Json:
    """Parse a --secret value in Docker's syntax into the API's secretMount."""
    first, *others = text.split(",")
    fields = read_pairs((first if "=" in first else f"source={first}", *others), "--secret")
    try:
        name = fields.pop("source")
        target = posixpath.join("/run/secrets", fields.pop("target", name))
        numbers = {key: int(value, {"uid": 10, "gid": 10, "mode": 8}[key]) for key, value in fields.items()}
    except KeyError, ValueError:
        raise click.UsageError("--secret takes NAME, or NAME,target=/etc/key,uid=33,gid=33,mode=400") from None
    return {"name": name, "target": target, **numbers}


def read_restart(text: str) -> Json:
    """Parse a --restart value in Docker's syntax into the API's restartPolicy."""
    if not _RESTART.match(text):
        raise click.UsageError(f"--restart takes no, always, unless-stopped, on-failure or on-failure:3, not {text!r}")
    name, _, count = text.partition(":")
    return {"name": name, **({"maximumRetryCount": int(count)} if count else {})}


def read_command(text: str) -> list[str]:
    """Split a command as a shell would."""
    try:
        return shlex.split(text)
    except ValueError as error:
        raise click.UsageError(f"--command cannot be read: {error}") from None


def check_image(image: str) -> None:
    """Raise UsageError unless `image` is a valid image reference."""
    if not image or any(character.isspace() for character in image):
        raise click.UsageError(f"{image!r} is not an image: use one such as nginx:1.30-alpine")
    if (fault := image_name_error(image_from_user_input(image))) is not None:
        raise click.UsageError(f"{image!r} is not an image: {fault}")


def read_env_file(path: Path) -> list[str]:
    """Return the lines of an env file, without blank lines and comments. As in Docker, quotes are not removed."""
    try:
        lines = path.read_text().splitlines()
    except (OSError, ValueError) as error:
        raise CliError(f"cannot read {path}", str(error), "write NAME=VALUE in each line, in UTF-8") from None
    return [line.lstrip() for line in lines if line.strip() and not line.lstrip().startswith("#")]


def read_size(text: str) -> int:
    """Parse a size in Docker's syntax, such as `512m`, `2g` or `1024`, into bytes."""
    match = _SIZE.match(text.lower())
    if match is None:
        raise click.BadParameter(f"write a size such as 512m or 2g, not {text[:40]!r}")
    return int(float(match[1]) * 1024 ** " kmgt".index(match[2] or " "))


def read_health_check(port: int | None, path: str | None, interval: float | None) -> Json:
    """Convert the --health-* options to `{"healthCheck": ...}`, or to an empty dict if none was given.

    `interval` is in seconds. Raises UsageError if `port` is missing or `path` is invalid.
    """
    if port is None:
        if path is not None or interval is not None:
            raise click.UsageError("a health check needs a port: add --health-port, such as --health-port 80")
        return {}
    if path is not None and (not path.startswith("/") or any(character.isspace() for character in path)):
        raise click.UsageError(f"--health-path takes a path such as /ping, not {path!r}")
    check: Json = {"port": port}
    check |= {"requestLine": f"GET {path} HTTP/1.0"} if path is not None else {}
    check |= {"interval": round(interval * 1000)} if interval is not None else {}
    return {"healthCheck": check}


def launch_config(
    image: str,
    ports: Iterable[str],
    variables: Iterable[str],
    labels: Iterable[str],
    volumes: Iterable[str],
    command: str | None,
    files: Iterable[Path] = (),
    words: Sequence[str] = (),
    health_port: int | None = None,
    health_path: str | None = None,
    health_interval: float | None = None,
    reserve_memory: int | None = None,
    reserve_cpu: float | None = None,
    secrets: Sequence[str] = (),
) -> Json:
    """Build the API's launchConfig (a container's settings) from `image` and the values of `launch_options`.

    `variables` and `files` come from --env and --env-file. The command is either `command`, a shell-quoted string, or
    `words`, the arguments after `--`. `health_interval` is in seconds, `reserve_memory` in bytes and `reserve_cpu` in
    CPUs. Options that were not given are left out of the result.
    """
    check_image(image)
    made: Json = {"imageUuid": f"docker:{image_from_user_input(image)}"}
    made |= {"ports": [check_port(each) for each in ports]} if ports else {}
    pairs = read_pairs((line for file in files for line in read_env_file(file)), "--env-file", os.environ)
    pairs |= read_pairs(variables, "--env", os.environ)
    made |= {"environment": pairs} if pairs else {}
    made |= {"labels": read_pairs(labels, "--label")} if labels else {}
    made |= {"dataVolumes": list(volumes)} if volumes else {}
    made |= {"secrets": [read_secret(each) for each in secrets]} if secrets else {}
    made |= read_health_check(health_port, health_path, health_interval)
    made |= {"memoryReservation": reserve_memory} if reserve_memory is not None else {}
    made |= {"milliCpuReservation": round(reserve_cpu * 1000)} if reserve_cpu is not None else {}
    if words and command is not None:
        raise click.UsageError("write the command after the image or with --command, not both")
    made |= {"command": list(words) or read_command(command or "")} if words or command is not None else {}
    return made
