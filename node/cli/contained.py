"""Support for `start` and `join` inside Corral's Docker image, where each restart reruns the same command.

A container runs a node (the Corral daemon) only if it has all the required `docker run` options, and it creates or
joins a cluster only once. `folders` are always the node's data and runtime folders.
"""

import os
import re
import sys
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from node.cli.errors import CliError
from node.config import Folders
from node.installation import container
from node.installation.container import DOCKER_SOCKET, IMAGE, LEFT, docker_run_command, missing_options, on_host
lazy from node.engine.own_containers import disable_own_restart, inspect_self
lazy from node.ports import EngineError
lazy from node.store.files import write_private

VARIABLES = ("CATTLE_AGENT_IP", "CATTLE_HOST_LABELS")
"""The environment variables that are carried over into a suggested `docker run` command."""
_MOUNTED_URL = f"unix://{DOCKER_SOCKET}"


def check_container(folders: Folders) -> Mapping[str, Any]:
    """Check that a node can run in this container, and return the container's `docker inspect` data.

    Also links the host's programs into the container. Raises CliError if no node can run. If `docker run` options are
    missing, the error shows the correct command, and the container's restart policy is turned off if possible.
    """
    if not os.path.exists(DOCKER_SOCKET):
        raise _missing_options_error([f"-v {DOCKER_SOCKET}:{DOCKER_SOCKET}"], folders, None)
    try:
        own = inspect_self(_MOUNTED_URL)
    except EngineError as error:
        raise CliError("Docker does not describe this container", str(error), "see `docker info` on the host") from None
    if missing := missing_options(own, folders):
        with suppress(EngineError):
            disable_own_restart(_MOUNTED_URL)
        raise _missing_options_error(missing, folders, own)
    try:
        if not all(os.path.samefile(each, on_host(each)) for each in (folders.data, folders.run) if each.exists()):
            raise OSError("its process 1 has other folders than Docker has mounted")
        container.link_host_programs()
    except OSError as error:
        try_ = "a Docker that runs as root on the host itself, without user namespaces and without --read-only"
        raise CliError("this container cannot work with its host's files", str(error), try_) from None
    return own


def _missing_options_error(missing: list[str], folders: Folders, own: Mapping[str, Any] | None) -> CliError:
    words = [re.sub(r"corral1_\w+", "TOKEN", word) for word in sys.argv[1:]]  # This goes to Docker's log.
    variables = [f"{name}={os.environ[name]}" for name in VARIABLES if os.environ.get(name)]
    line = docker_run_command(words, folders, own["Config"]["Image"] if own else IMAGE, variables)
    try_ = f"remove this container (`docker rm -f {own['Name'].lstrip('/') if own else 'NAME'}`), then: {line}"
    return CliError("a node cannot work in this container; nothing was written", f"it lacks {' '.join(missing)}", try_)


def prepare_flags(folders: Folders, flags: Mapping[str, Any]) -> dict[str, Any]:
    """Run `check_container`, and return the parsed command-line options `flags`, adjusted for this start.

    CATTLE_AGENT_IP is the default of --advertise, and CATTLE_HOST_LABELS adds labels. Name and labels apply only to the
    first start. Raises CliError if this container was in a cluster and has left it or lost its data.
    """
    name = check_container(folders)["Name"].lstrip("/")
    chosen = {**flags, "advertise": flags["advertise"] or os.environ.get("CATTLE_AGENT_IP") or None}
    if (folders.data / "identity").exists():
        return chosen | {"name": None, "labels": ()}  # They were for the first start, and may have been changed since.
    if membership := container.read_membership():
        what = (
            "this host has left its cluster" if membership == LEFT else f"the node's data is gone from {folders.data}"
        )
        again = f"`docker rm -f {name}`, and a new `docker run`"
        try_ = again if membership == LEFT else f"mount or restore that folder; to start over: {again}"
        raise CliError(what, "a container creates or joins a cluster only once", try_)
    labels = container.read_host_labels(os.environ.get("CATTLE_HOST_LABELS", ""))
    return chosen | {"labels": (*labels, *flags["labels"])}


def advise_member(folders: Folders) -> str:
    """Return advice for a failed join on a host that is already a member.

    It uses only Docker commands, since the host has no Corral CLI and no running node to `exec` into.
    """
    name, image = _name_and_image()
    start, leave = (docker_run_command(words, folders, image) for words in (["start"], ["leave", "--force"]))
    return f"`docker rm -f {name}`; then, to stay a member: `{start}`; or, to leave that cluster: `{leave}`"


def _name_and_image() -> tuple[str, str]:
    try:
        own = inspect_self()
    except EngineError:
        return "corral", IMAGE
    return own["Name"].lstrip("/"), own["Config"]["Image"]


def save_welcome(folders: Folders, welcome: str, url: str, token: str) -> str:
    """Write a new cluster's `welcome` message, which contains secrets, to a file that only root can read.

    A `docker run` command that joins with the API `url` and the join `token` is appended. Returns a message for
    Docker's log, which has no secrets and says how to read the file.
    """
    name, image = _name_and_image()
    line = docker_run_command(["join", url, "--token", token], Folders(), image)
    folders.run.mkdir(mode=0o755, parents=True, exist_ok=True)
    write_private(folders.welcome, f"{welcome}or, from the image:\n\n  {line}\n\n".encode())
    return (
        f"\nThis is the first host of a new cluster: {url}\n\n"
        "Until the host reboots, this shows the keys for the first login, and how other hosts join:\n\n"
        f"  docker exec {name} cat {folders.welcome}\n\n"
        f"The command line needs no key here:\n\n  docker exec -it {name} corral status\n\n"
    )
