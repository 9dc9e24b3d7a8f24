"""Delivers secrets of the kinds `project-file` and `project-folder` before each start of a container.

Their content goes into the named volume at the same target, or without one into a read-only copy for that container.
Docker 20.10 cannot mount one file of a volume, and would follow a link that a container has put in its place. So a file
is mounted through a hard link beside the volume's data, which no container reaches. All functions block.

Small read-only copies are plain secrets (node.engine.secret_folder), and here only get the container's user as owner.

Delivery is at each start and not at creation, because a rollback may start an old container.
"""

import hashlib
import os
import re
import shutil
import stat
import tarfile
import threading
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import IO, Any

import docker
import docker.errors
import msgspec

from node.engine.pools.links import entry, pooled_folder
from node.engine.secret_folder import SecretFolder
from node.engine.selinux import label_for_containers
from node.installation.container import on_host
from node.model import LaunchConfig, SecretMount
from node.model.file_trees import MAGIC, PAYLOAD_NAME, FileNotice, TreeEntry
from node.plan.host.spec import UUID_LABEL
from node.ports import EngineError
from node.state.volumes.mounts import mounts_with_targets
from node.store.files import write_private
from protocol.seal import content_cipher
lazy from node.engine.tree_sync import CHUNK_BYTES, StagedTree, give_to, let_read, read_record, sync_tree

_FILE, _LINK, _STAGING, _PLAN = "file", "corral-file", "corral-staging", "plan"
_COPIES = "copies"
"""The file with the numbers of a container's secrets that are small read-only copies."""
_COPY_NAME = re.compile(r"[a-z0-9-]+\.copy\.")
"""The start of the name that node.compose.beside gives to such a secret."""

Inspected = Mapping[str, Any]
"""Docker's description of a container."""


class Delivery(msgspec.Struct, frozen=True):
    """One mount of a container, and where its content goes."""

    number: int
    """The index among the container's secrets."""
    mount: SecretMount
    volume: str
    """Empty for a read-only copy."""
    is_writable: bool


class ProjectMounts:
    """The project files of this host's containers."""

    def __init__(self, folder: Path, secrets: SecretFolder, host_root: Path) -> None:
        self.folders = SecretFolder(folder)
        """A folder on disk for each container, with its deliveries and its read-only copies."""
        self._secrets, self._host_root = secrets, host_root
        self._locks = defaultdict[str, threading.Lock](threading.Lock)
        """By volume, and for read-only copies by secret."""

    def prepare(self, client: docker.APIClient, launch: LaunchConfig) -> LaunchConfig:
        """Note the deliveries of a new container, and return its launch config with the mounts that they need."""
        own, plan = self.folders.folder_of(launch.labels.get(UUID_LABEL, "")), []
        binds = list(launch.data_volumes)
        copies = [number for number, each in enumerate(launch.secrets) if _COPY_NAME.match(each.name)]
        if copies or any(each.is_from_project for each in launch.secrets):
            self.folders.path.mkdir(mode=0o700, parents=True, exist_ok=True)
            own.mkdir(exist_ok=True)
            label_for_containers(own)
            write_private(own / _COPIES, msgspec.json.encode(copies))
        for number, mount in ((at, each) for at, each in enumerate(launch.secrets) if each.is_from_project):
            text = launch.volume_at(mount.target)
            volume, _, is_writable = next(mounts_with_targets([text]), ("", "", False))
            plan.append(each := Delivery(number, mount, volume, is_writable))
            root, access = _root_of(client, own, each), "rw" if is_writable else "ro"
            if not volume:
                root.mkdir(parents=True, exist_ok=True)
            if mount.kind == "project-file":
                with suppress(FileExistsError):  # Docker would create a folder.
                    on_host(root.with_name(_LINK), self._host_root).touch(exist_ok=False)
                binds.append(f"{root.with_name(_LINK)}:{mount.target}:{access}")
                if volume:  # It stays mounted, so that Docker and backups know that it is in use.
                    binds[binds.index(text)] = f"{volume}:/.corral/{volume}.{number}:{access}"
            elif not volume:
                binds.append(f"{root}:{mount.target}:ro")
        if plan:
            write_private(own / _PLAN, msgspec.json.encode(plan))
        return msgspec.structs.replace(launch, data_volumes=tuple(binds))

    def find_recipients(self, client: docker.APIClient, external_id: str) -> list[Inspected]:
        """Return the containers that need a delivery before this one starts: the lenders of its volumes, and itself."""
        container, lenders = client.inspect_container(external_id), []
        for name in container["HostConfig"].get("VolumesFrom") or ():
            with suppress(docker.errors.NotFound):
                lenders.append(client.inspect_container(name))
        # A lender that has not run since a reboot has no secrets.
        lenders = [each for each in lenders if self._secrets.folder_of(_uuid_of(each)).exists()]
        stopped = (each for each in (*lenders, container) if not each["State"]["Running"])
        return [each for each in stopped if self.folders.folder_of(_uuid_of(each)).exists()]

    def _plan(self, uuid: str) -> list[Delivery]:
        try:
            return msgspec.json.decode((self.folders.folder_of(uuid) / _PLAN).read_bytes(), type=list[Delivery])
        except FileNotFoundError:
            return []

    def deliver(self, client: docker.APIClient, container: Inspected, affected: list[str]) -> None:
        """Update the files of a container that is about to start, and note conflicts. Raises EngineError.

        The ids of running containers whose files change too are added to `affected`, also before an error.
        """
        uuid = _uuid_of(container)
        own, secrets = self.folders.folder_of(uuid), self._secrets.folder_of(uuid)
        roots = []
        for each in self._plan(uuid):
            mounted, target = _root_of(client, own, each), each.mount.target
            pooled = pooled_folder(mounted)
            root = on_host(pooled or mounted, self._host_root)
            try:
                with self._locks[each.volume or each.mount.name], _staging_beside(root) as staging:
                    before = read_record(root).version
                    conflict = _update(client, each.mount, secret := secrets / str(each.number), root, staging)
                    self._secrets.set_notices(uuid, each.number, describe_delivery(each.mount, secret, root, conflict))
                    if each.volume and read_record(root).version != before:
                        version = "" if conflict else self._version_for(uuid, each)
                        affected += self._warn_others(client, each.volume, version)
                    if each.mount.kind == "project-file":
                        _link_file(root, staging)
                    if (
                        each.mount.kind == "project-file" and pooled
                    ):  # Containers mount the path beside Docker's folder.
                        (link := entry(mounted.with_name(_LINK))).unlink(missing_ok=True)
                        link.symlink_to(pooled.with_name(_LINK))
            except (OSError, ValueError) as error:
                raise EngineError("failed", f"cannot put the project's files at {target}: {error}") from error
            roots.append((each, root))
        # This comes last: Docker reads a container's /etc/passwd only once all its mount points exist.
        private = self._private_copies(uuid)
        if (roots or private) and (user := _user_of(client, container))[0]:
            try:
                _open_to(user, private, roots)
            except OSError as error:
                raise EngineError("failed", f"cannot give the project's files to user {user[0]}: {error}") from error

    def _private_copies(self, uuid: str) -> list[Path]:
        """Return the files and folders in a container's small copies that not every user can read."""
        try:
            numbers = msgspec.json.decode((self.folders.folder_of(uuid) / _COPIES).read_bytes(), type=list[int])
        except FileNotFoundError:
            return []
        return [each for number in numbers for each in self._secrets.find_private(uuid, number)]

    def _version_for(self, uuid: str, delivery: Delivery) -> str:
        return _version_of(delivery.mount, (self._secrets.folder_of(uuid) / str(delivery.number)).read_bytes())

    def _warn_others(self, client: docker.APIClient, volume: str, version: str) -> Iterator[str]:
        """Note for each running container with a volume whether its new `version` is theirs, and yield their ids."""
        for other in client.containers(filters={"volume": volume, "label": UUID_LABEL}):
            uuid = other["Labels"][UUID_LABEL]
            for each in (each for each in self._plan(uuid) if each.volume == volume):
                with suppress(FileNotFoundError):  # The container has stopped meanwhile.
                    own = self._version_for(uuid, each)
                    what = f"another container has put its version of the project's files at {each.mount.target}"
                    text = f"{what}: `node service restart` brings back its own"
                    is_other = own and own != version
                    self._secrets.set_notices(uuid, each.number, {"other-version": text} if is_other else {})
            yield other["Id"]


class PayloadMissingError(EngineError):
    """Docker has lost the image with a mount's content."""

    def __init__(self, image: str) -> None:
        super().__init__("failed", f"its host has lost {image}: run `node compose up --force-recreate`")
        self.image = image


def _open_to(user: tuple[int, int], private: Sequence[Path], roots: Sequence[tuple[Delivery, Path]]) -> None:
    """Let a container's user read its files: it owns its copies, and the volumes that it is the first to write to."""
    for path in private:
        os.chown(path, *user)
    for each, root in roots:
        if (each.is_writable or not each.volume) and root.stat().st_uid == 0:
            give_to(root, *user)
        elif root.stat().st_uid != user[0]:
            let_read(root, user[0], is_private=not each.mount.mode & stat.S_IROTH)


def _uuid_of(container: Inspected) -> str:
    return str((container["Config"].get("Labels") or {}).get(UUID_LABEL, ""))


def _root_of(client: docker.APIClient, own: Path, delivery: Delivery) -> Path:
    """Return the host's folder for the content. Its parent folder belongs to this content alone."""
    if not delivery.volume:
        return own / str(delivery.number) / "data"
    found = client.inspect_volume(delivery.volume)
    if found["Driver"] != "local" or found.get("Options"):
        raise EngineError("invalid", f"the volume {delivery.volume} has a driver or options, so it cannot be filled")
    return Path(found["Mountpoint"])


@contextmanager
def _staging_beside(root: Path) -> Iterator[Path]:
    shutil.rmtree(staging := root.with_name(_STAGING), ignore_errors=True)
    staging.mkdir(mode=0o700)
    label_for_containers(staging)
    try:
        yield staging
    finally:
        shutil.rmtree(staging, ignore_errors=True)


def _version_of(mount: SecretMount, value: bytes) -> str:
    """Return what identifies the content of a mount; "" for a folder that the project lacks."""
    return f"{hashlib.sha256(value).hexdigest()} {mount.mode}" if value or mount.kind == "project-file" else ""


def _update(client: docker.APIClient, mount: SecretMount, secret: Path, root: Path, staging: Path) -> str:
    """Bring the content of a mount to `root`; return the conflict as `sync_tree` does."""
    value, record, is_file = secret.read_bytes(), read_record(root), mount.kind == "project-file"
    staged = StagedTree(staging, _version_of(mount, value), mount.name)
    is_missing = not staged.version
    if not record.pending and (is_missing or record.version == staged.version):
        return ""
    if is_missing:
        raise ValueError("an update was interrupted: deploy from a checkout that has this folder")
    if not is_file and not any(root.iterdir()):
        root.chmod(mount.mode)
    source = _decrypt(client, mount.image, value, staging) if mount.image else secret
    with source.open("rb") as content:
        if is_file:
            staged.add(TreeEntry(_FILE, "file", mount.mode, source.stat().st_size), content)
        else:
            staged.unpack(content)
    return sync_tree(root, staged, in_place=is_file)


def describe_delivery(mount: SecretMount, secret: Path, root: Path, conflict: str) -> dict[FileNotice, str]:
    """Say why `root` lacks the version in the file `secret` after an update with this `conflict`; else empty."""
    if conflict:
        what = "it, or has it open" if mount.kind == "project-file" else ascii(conflict[-80:])
        return {
            "not-updated": f"the project's changes are not applied to {mount.target}: a container has written {what}"
        }
    is_empty = mount.kind == "project-folder" and secret.stat().st_size <= len(MAGIC)
    has_leftovers = is_empty and any(each.is_regular for each in read_record(root).files.values())
    text = f"the project has nothing, and the files of another release stay, at {mount.target}"
    return {"kept": text} if has_leftovers else {}


def _link_file(root: Path, staging: Path) -> None:
    os.link(root / _FILE, staging / _LINK, follow_symlinks=False)
    if not stat.S_ISREG((staging / _LINK).lstat().st_mode):
        raise ValueError("its volume has something else in the place of the file")
    (staging / _LINK).replace(root.with_name(_LINK))


def _decrypt(client: Any, image: str, key: bytes, staging: Path) -> Path:
    """Write the content of an image to a file in `staging`, through a container that is never started."""
    # The name follows from the place, so the next try removes what a crash has left.
    name = f"corral-files-{hashlib.sha256(bytes(staging)).hexdigest()[:16]}"
    with suppress(docker.errors.NotFound):
        client.remove_container(name, v=True)
    try:
        config = client.inspect_image(image).get("Config") or {}
        if config.get("Volumes") or config.get("Labels"):  # The container would get them, without any check.
            raise ValueError(f"{image} has volumes or labels, unlike an image with a project's files")
        client.create_container(image, entrypoint=["none"], name=name, network_disabled=True)
    except docker.errors.NotFound:
        raise PayloadMissingError(image) from None
    decrypt, digest = content_cipher(key), hashlib.sha256()
    try:
        with _open_in(client, name, f"/{PAYLOAD_NAME}") as sealed, (staging / PAYLOAD_NAME).open("wb") as plain:
            while chunk := decrypt(sealed.read(CHUNK_BYTES)):
                digest.update(chunk)
                plain.write(chunk)
    finally:
        client.remove_container(name, v=True)
    if digest.digest() != key:
        raise ValueError(f"{image} does not match its secret")
    return staging / PAYLOAD_NAME


@contextmanager
def _open_in(client: Any, container: str, path: str) -> Iterator[IO[bytes]]:
    """Stream a regular file of a container; the library's `get_archive` yields no file object."""
    url, headers = client._url("/containers/{0}/archive", container), {"Accept-Encoding": "identity"}
    with closing(client._get(url, params={"path": path}, headers=headers, stream=True)) as response:
        client._raise_for_status(response)
        with tarfile.open(fileobj=response.raw, mode="r|") as archive:
            if not ((member := archive.next()) and member.isreg() and (file := archive.extractfile(member))):
                raise ValueError(f"{path} is no file")
            yield file


def _user_of(client: docker.APIClient, container: Inspected) -> tuple[int, int]:
    """Return the uid and gid of a container's user; those of root if the name is unknown."""
    user, _, group = (container["Config"].get("User") or "0").partition(":")
    if user.isdecimal():
        return int(user), int(group) if group.isdecimal() else 0
    with suppress(docker.errors.NotFound, ValueError), _open_in(client, container["Id"], "/etc/passwd") as file:
        for name, *fields in (line.split(b":") for line in file.read(CHUNK_BYTES).splitlines()):
            if name == user.encode():
                uid, gid = map(int, fields[1:3])
                return uid, gid
    return 0, 0
