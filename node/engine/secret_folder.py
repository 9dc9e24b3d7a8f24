"""Stores the secret files of this host's containers on a tmpfs, in one root-only folder per container.

Docker mounts each file separately.  The files survive a restart of the daemon, but not a reboot; Docker refuses to
start a container without them.  Nothing is written unless the folder is on a tmpfs.
"""

import hashlib
import os
import shutil
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from node.engine.selinux import label_for_containers
from node.model import SecretMount
from node.model.file_trees import FileNotice
from node.model.folder_archives import ArchiveEntry, read_archive
from node.ports import EngineError, SecretFiles

IN_MEMORY = ("tmpfs", "ramfs")
VERSION_FILE = "version"
NOTICES_SUFFIX = ".notices"
FOLDER_SUFFIX = ".d"
"""The name suffix of a secret that is unpacked as a folder."""


class SecretFolder(msgspec.Struct, frozen=True):
    """The folder with the secrets of all containers."""

    path: Path

    def write(self, uuid: str, secrets: SecretFiles) -> None:
        """Write the files of a container that does not run, or raise EngineError."""
        folder = self.folder_of(uuid)
        try:
            check_in_memory(self.path)
            self.path.mkdir(mode=0o700, exist_ok=True)
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir(mode=0o700)
            label_for_containers(folder)
            for number, (mount, value) in enumerate(secrets.files):
                file = folder / _name(number, mount)
                if mount.kind == "folder":
                    _unpack(file, _entries(mount, value))
                    continue
                file.write_bytes(value)
                os.chown(file, mount.uid, mount.gid)
                file.chmod(mount.mode)
            (folder / VERSION_FILE).write_text(str(secrets.version))
        except EngineError:
            shutil.rmtree(folder, ignore_errors=True)
            raise
        except OSError as error:
            shutil.rmtree(folder, ignore_errors=True)  # Docker must not start the container with half a file.
            why = f"cannot write its secrets to {self.path}: {error.strerror}"
            raise EngineError("failed", f"{why}; see `df {self.path.parent}` on its host") from error

    def find_private(self, uuid: str, number: int) -> list[Path]:
        """Return the files and folders of a container's secret that not every user can read."""
        file = self.folder_of(uuid) / str(number)
        folder = file.with_suffix(FOLDER_SUFFIX)
        paths = filter(Path.exists, (file, folder, *folder.rglob("*")))
        return [each for each in paths if each.stat().st_mode & (needed := 0o005 if each.is_dir() else 0o004) != needed]

    def version_of(self, uuid: str) -> int:
        """Return the version of a container's files, 0 if it has none."""
        try:
            return int((self.folder_of(uuid) / VERSION_FILE).read_text())
        except FileNotFoundError, ValueError:
            return 0

    def set_notices(self, uuid: str, number: int, notices: dict[FileNotice, str]) -> None:
        """Note what is wrong with a container's mount of project files, until its next start."""
        (staged := self.folder_of(uuid) / f"{number}.staged").write_bytes(msgspec.json.encode(notices))
        staged.replace(staged.with_suffix(NOTICES_SUFFIX))

    def notices_of(self, uuid: str) -> dict[FileNotice, str]:
        """Return the notices of a container's mounts, with one line for each kind."""
        found: dict[FileNotice, str] = {}
        with suppress(FileNotFoundError):
            for file in sorted(self.folder_of(uuid).glob(f"*{NOTICES_SUFFIX}")):
                for code, text in msgspec.json.decode(file.read_bytes(), type=dict[FileNotice, str]).items():
                    found[code] = f"{found[code]}; {text}" if code in found else text
        return found

    def drop(self, besides: Collection[str]) -> None:
        """Delete the files of all containers whose uuid is not in `besides`; if that is empty, the root folder too."""
        with suppress(OSError):  # The agent's next round tries again.
            for folder in set(self.path.iterdir()).difference(map(self.folder_of, besides)):
                shutil.rmtree(folder, ignore_errors=True)
            if not besides:
                self.path.rmdir()

    def mounts_for(
        self, uuid: str, secrets: Sequence[SecretMount], inherited: Iterable[Mapping[str, Any]]
    ) -> list[dict[str, Any]]:
        """Return Docker's `Mounts` for a container's secrets. `Binds` would create a folder for a missing file.

        `inherited` has the mounts that come from other containers through `--volumes-from`. Secrets among them are
        hidden by empty mounts.
        """
        sources = {each["Destination"]: _mask_source(each["Source"]) for each in inherited if self._is_ours(each)}
        for number, mount in enumerate(secrets):
            if mount.kind in ("file", "folder"):
                sources[mount.target] = str(self.folder_of(uuid) / _name(number, mount))
        return [
            {"Type": "bind" if path else "tmpfs", "Source": path, "Target": target, "ReadOnly": True}
            for target, path in sources.items()
        ]

    def _is_ours(self, mount: Mapping[str, Any]) -> bool:
        return self.path in Path(mount.get("Source", "")).parents

    def folder_of(self, uuid: str) -> Path:
        """Return a container's folder.  The uuid is hashed because it may come from an untrusted label."""
        return self.path / hashlib.sha256(uuid.encode()).hexdigest()[:32]


def _name(number: int, mount: SecretMount) -> str:
    return f"{number}{FOLDER_SUFFIX if mount.kind == 'folder' else ''}"


def _mask_source(source: str) -> str:
    """Return the mount source that masks an inherited secret: /dev/null, or "" (an empty tmpfs) for a folder."""
    return "" if source.endswith(FOLDER_SUFFIX) else os.devnull


def _entries(mount: SecretMount, value: bytes) -> list[ArchiveEntry]:
    try:
        return read_archive(value)
    except ValueError as error:
        raise EngineError("failed", f"{mount.name} is no archive ({error}): `node compose up` stores it") from None


def _unpack(root: Path, entries: Iterable[ArchiveEntry]) -> None:
    for each in entries:
        path = root / each.path
        if each.content is None:
            path.mkdir()
        else:
            path.write_bytes(each.content)
        path.chmod(each.mode)
        os.chown(path, each.uid, each.gid)


def check_in_memory(path: Path) -> None:
    """Raise EngineError unless `path`, or its parent if it does not exist yet, is on a tmpfs or ramfs."""
    device = (path if path.exists() else path.parent).stat().st_dev
    # proc(5): the third field is the device, and the type of the file system follows the hyphen.
    mounts = (line.split(" ") for line in Path("/proc/self/mountinfo").read_text(errors="replace").split("\n") if line)
    kinds = {fields[2]: fields[fields.index("-") + 1] for fields in mounts}
    if kinds.get(f"{os.major(device)}:{os.minor(device)}") not in IN_MEMORY:
        remedy = f"`mkdir -p {path} && mount -t tmpfs -o mode=700 tmpfs {path}` on its host"
        raise EngineError("failed", f"secrets are never written to a disk, and {path} is on one: {remedy}")
