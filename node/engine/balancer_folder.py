"""The files of a load balancer's container on this host, in memory, below a folder that only root can enter.

The container reads `config`, and can write only to `run`, where HAProxy has its socket.  Like secrets, the files
outlast the daemon, but not a reboot.
"""

import hashlib
import os
import shutil
import stat
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import msgspec

from node.engine.secret_folder import check_in_memory
from node.engine.selinux import label_for_containers
from node.plan.host.spec import BALANCER_CONFIG, BALANCER_SOCKET


class BalancerFolder(msgspec.Struct, frozen=True):
    """The folder of one container; its methods block, and raise OSError."""

    path: Path

    @classmethod
    def of(cls, root: Path, uuid: str) -> BalancerFolder:
        """Return the folder below `root` for the container with this uuid, without creating it."""
        return cls(root / hashlib.sha256(uuid.encode()).hexdigest()[:32])

    @property
    def config(self) -> Path:
        return self.path / "config"

    @property
    def run(self) -> Path:
        """The subfolder that the container can write to, which holds HAProxy's socket."""
        return self.path / "run"

    @property
    def mounts(self) -> list[dict[str, Any]]:
        """Docker's `Mounts` for the container."""
        return [
            {"Type": "bind", "Source": str(self.config), "Target": str(BALANCER_CONFIG.parent), "ReadOnly": True},
            {"Type": "bind", "Source": str(self.run), "Target": str(BALANCER_SOCKET.parent)},
        ]

    def make(self) -> None:
        """Create the folders, usable by any container user.  Raises EngineError if they would not be in memory."""
        check_in_memory(self.path.parent)
        for folder, mode in ((self.path.parent, 0o700), (self.path, 0o700), (self.config, 0o755), (self.run, 0o777)):
            folder.mkdir(mode=0o700, exist_ok=True)
            folder.chmod(mode)
            label_for_containers(folder)

    def write(self, files: Mapping[str, bytes]) -> None:
        """Write configuration files in order, each atomically."""
        draft = self.path / "draft"
        for name, content in files.items():
            draft.write_bytes(content)
            draft.chmod(0o644)
            draft.replace(self.config / name)

    def names(self) -> set[str]:
        """Return the names of the files in `config`."""
        return {file.name for file in self.config.iterdir()}

    def keep_only(self, names: Collection[str]) -> None:
        """Delete all files in `config` except `names`."""
        for name in self.names().difference(names):
            (self.config / name).unlink()

    @contextmanager
    def socket_address(self) -> Iterator[str]:
        """Yield an address of HAProxy's socket.

        Symlinks are refused: the container could aim one at any host socket.
        """
        held = os.open(self.run / BALANCER_SOCKET.name, os.O_PATH | os.O_NOFOLLOW)
        try:
            if not stat.S_ISSOCK(os.fstat(held).st_mode):
                raise OSError("it is no socket")
            yield f"/proc/self/fd/{held}"
        finally:
            os.close(held)


def drop_balancers(root: Path, besides: Collection[str]) -> None:
    """Delete the folders of all containers except the uuids in `besides`. If none is kept, delete `root` too."""
    with suppress(OSError):
        for folder in set(root.iterdir()) - {BalancerFolder.of(root, uuid).path for uuid in besides}:
            shutil.rmtree(folder / "config", ignore_errors=True)
            with suppress(RecursionError):  # The container decides how deep its own folder is.
                shutil.rmtree(folder, ignore_errors=True)
        if not besides:
            root.rmdir()
