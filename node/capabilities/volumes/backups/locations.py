"""Guards for the folders and addresses that restic uses as root.  Blocking.

They run on the host that runs restic, before each use, since links and names differ between hosts and over time.
"""

import os
from collections.abc import Sequence
from ipaddress import IPv6Network, ip_address
from pathlib import Path
from urllib.parse import urlsplit

from node.config import Folders
from node.http.ssrf import is_internal, resolve_checked
from node.installation.container import IS_IMAGE, on_host
from node.installation.layout import DEFAULT_INSTALL_DIR

_GLOBAL_IPV6 = IPv6Network("2000::/3")


def check_folder(path: str, own: Folders) -> None:
    """Raise OSError if a folder of the host is, contains or lies in one of Corral's own, also through symlinks."""
    # Restic removes `..` before it follows links, and the kernel afterwards.
    for folder in map(_resolve, (path, os.path.normpath(path))):
        for each in map(_resolve, (own.data, own.run, DEFAULT_INSTALL_DIR)):
            if folder.is_relative_to(each) or each.is_relative_to(folder):
                raise OSError(f"{path} is in or above one of Corral's own folders: choose another folder")


def _resolve(path: Path | str) -> Path:
    # pathlib treats two leading slashes as a root of their own.
    return on_host(f"/./{path}") if IS_IMAGE else Path(os.path.realpath(path))


def check_address(location: str, cluster_networks: Sequence[str]) -> None:
    """Raise OSError if the server of an S3 or SFTP location is unknown or has an internal address.

    Restic picks among the addresses itself, so all must pass. Global IPv6 passes beside an allowed IPv4 address.
    """
    host = urlsplit("//" + location.removeprefix("s3:").rpartition("://")[2]).hostname or ""
    allowed, blocked = resolve_checked(host, lambda address: is_internal(address, cluster_networks))
    if not allowed or any(ip_address(each) not in _GLOBAL_IPV6 for each in blocked):
        raise OSError("only administrators can use the hosts' own, containers', link-local and IPv6-only addresses")
