"""Support for running Corral itself in a container: the required `docker run` options, and access to host files.

The container shares the host's network and PID namespaces, and mounts the node's two folders at their host paths,
because Docker mounts files from them into other containers.  Other host files are read through /proc/1/root, which also
shows disks that are mounted later.  Outside the image the host's root is simply /.
"""

import os
import shlex
import shutil
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from node.config import VERSION, Folders
from node.installation.layout import installed_by

IS_IMAGE = installed_by() == "image"
"""Whether this process runs from Corral's container image."""
HOST_ROOT = Path("/proc/1/root" if IS_IMAGE else "/")
IMAGE = f"corral.invalid/corral:{VERSION}"
"""The name of Corral's image, as `scripts/build image` tags it.

No registry can exist under `.invalid` (RFC 6761). So a host that lacks the image cannot pull a stranger's, which would
get access to the host and a join token.
"""
DOCKER_SOCKET = "/var/run/docker.sock"
CAPABILITIES = ("NET_ADMIN", "SYS_ADMIN", "SYS_PTRACE")
"""The Linux capabilities that Corral's container needs.

NET_ADMIN is for the overlay network, SYS_ADMIN for DNS queries from inside a container's network namespace, and
SYS_PTRACE for reading the host's files and processes.
"""
HOST_PROGRAMS = ("iptables", "firewall-cmd")
"""Programs that must be run from the host to act on its firewall rules: iptables, for example, has two backends."""
MEMBERSHIP = Path("/var/lib/corral-membership")
"""Marker file inside the container: MEMBER once it has run a node, LEFT once that node has left its cluster."""
MEMBER, LEFT = "member", "left"
MAX_LINKS = 40
"""The most symlinks that `on_host` follows in one path."""


def on_host(path: Path | str, root: Path = HOST_ROOT) -> Path:
    """Return where this process finds a file of the host; links are followed as the host would follow them."""
    if root == Path("/"):
        return Path(path)
    found, rest, links = root, list(Path(path).parts), 0
    while rest:
        part = rest.pop(0)
        if part in ("/", ".."):
            found = root if part == "/" or found == root else found.parent
        elif links < MAX_LINKS and os.path.islink(found / part):
            rest[:0], links = Path(os.readlink(found / part)).parts, links + 1
        else:
            found /= part
    return found


def link_host_programs() -> None:
    """Make the host's firewall programs (HOST_PROGRAMS) callable in this container. Raises OSError.

    Each program that the host has and the container lacks becomes a symlink to the image's wrapper `on-host`.
    """
    folders = [on_host(f"{top}/{kind}") for top in ("/usr/local", "/usr", "") for kind in ("sbin", "bin")]
    for name in HOST_PROGRAMS:
        if shutil.which(name) is None and any(os.path.lexists(folder / name) for folder in folders):
            Path(sys.prefix, "bin", name).symlink_to("on-host")


def launcher(part: str, socket: Path) -> tuple[str, ...]:
    """Return the command prefix for a process that must outlive the daemon; empty outside the image.

    The prefix runs the command in a separate container, and exits once the command listens on `socket`.

    `part` names the process: "dns" or "tunnel".
    """
    return (sys.executable, "-P", "-m", "node.engine.own_containers", part, str(socket)) if IS_IMAGE else ()


def read_membership() -> str:
    """Return MEMBER or LEFT, or "" if this container has never run a node."""
    try:
        return MEMBERSHIP.read_text()
    except FileNotFoundError:
        return ""


def run_options(folders: Folders) -> tuple[str, ...]:
    """Return the options of `docker run` that a node needs."""
    mounts = (shlex.quote(f"{path}:{path}") for path in (DOCKER_SOCKET, folders.data, folders.run))
    return (
        "--network host",
        "--pid host",
        *(f"--cap-add {name}" for name in CAPABILITIES),
        "--security-opt apparmor=unconfined",
        *(f"-v {mount}" for mount in mounts),
    )


def docker_run_command(
    words: Sequence[str], folders: Folders, image: str = IMAGE, variables: Sequence[str] = ()
) -> str:
    """Return the command that runs `corral WORDS` from the image; `variables` are NAME=VALUE."""
    how = "--rm -it" if "leave" in words[:1] else "-d --name corral --restart=always"
    given = (f"-e {shlex.quote(each)}" for each in variables)
    return " ".join(("docker run", how, *run_options(folders), *given, shlex.join((image, *words))))


def missing_options(container: Mapping[str, Any], folders: Folders) -> list[str]:
    """Return those of `run_options` that an inspected container lacks."""
    return [
        option
        for option, is_given in zip(run_options(folders), _options_present(container, folders), strict=True)
        if not is_given
    ]


def _options_present(container: Mapping[str, Any], folders: Folders) -> Iterator[bool]:
    config = container["HostConfig"]
    added = {name.upper().removeprefix("CAP_") for name in config.get("CapAdd") or ()}
    yield config["NetworkMode"] == "host"
    yield config["PidMode"] == "host"
    for name in CAPABILITIES:
        yield config["Privileged"] or bool({name, "ALL"} & added)
    yield container.get("AppArmorProfile", "") in ("", "unconfined")
    yield True  # The Docker socket is mounted, or the container could not have been inspected.
    for folder in (folders.data, folders.run):
        above = [each for each in container["Mounts"] if folder.is_relative_to(each["Destination"])]
        mount = max(above, key=lambda each: len(each["Destination"]), default=None)
        yield mount is not None and mount["RW"] and Path(mount["Source"]) == Path(mount["Destination"])


def read_host_labels(text: str) -> tuple[str, ...]:
    """Return the KEY=VALUE in Rancher's CATTLE_HOST_LABELS: a=b&c=d, with %26 for & and %25 for %."""
    return tuple(each.replace("%26", "&").replace("%25", "%") for each in text.split("&") if each)
