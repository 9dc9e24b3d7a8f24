"""SELinux labels for the files that Corral mounts into containers: resolv.conf, secrets and HAProxy's configuration.

This does what the option `z` of a volume does, which Docker's `Mounts` lack.  The user's own paths are never relabeled.
"""

import os
from contextlib import suppress
from pathlib import Path

ATTRIBUTE = "security.selinux"
SHARED_LABEL = b"system_u:object_r:container_file_t:s0"


def label_for_containers(folder: Path) -> None:
    """Let confined containers use the files that are made in a folder from now on: they inherit its label.

    Does nothing on a host whose files have no labels, or whose policy knows no containers.
    """
    with suppress(OSError):
        if os.getxattr(folder, ATTRIBUTE).count(b":") >= 2:
            os.setxattr(folder, ATTRIBUTE, SHARED_LABEL)
