"""The layout of a pool, and the symbolic links by which Docker's volumes have their files there. All blocks.

    POOL/corral/CLUSTER/STACK/
        current              a link to the generation that is copied
        volumes-ID/          a *generation*: a subvolume with NAME/_data for each volume
        snapshots/TIME/      read-only snapshots of it, taken here or received
        TIME.whole           marks a snapshot as complete and on the disk

A pooled volume's folder `_data` is a link into a generation, so no container starts while the pool is not mounted.
"""

import logging
import os
import re
import shutil
import threading
import time
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

import docker
import docker.errors

from node.engine.pools.btrfs import create_subvolume, is_nearly_full, run_blocking
from node.engine.selinux import label_for_containers
from node.installation.container import HOST_ROOT, on_host
from node.ports import EngineError
from node.store.files import exchange, sync_directory

DATA = "_data"
GENERATION = "volumes-"
"""How the name of a generation begins."""
_BEGINNING = threading.Lock()
_SPARE = "corral-spare"
"""The name beside `_data` of what is about to take its place, or has just left it."""
_POOLED = re.compile(rf"/(.+/)?corral/[^/]+/[^/]+/{GENERATION}[^/]+/[^/]+/{DATA}")

log = logging.getLogger("corral.volumes")


def entry(path: Path) -> Path:
    """Return where this process finds a path of the host, without following it if it is a link itself."""
    return on_host(path.parent) / path.name


def host_path(place: Path) -> Path:
    """Return the host's path for one that `on_host` has returned."""
    return "/" / place.relative_to(HOST_ROOT)


def cluster_folder(pool: str, cluster_id: str) -> Path:
    """Return the folder that has one folder for each stack."""
    return Path(pool, "corral", cluster_id)


def mountpoint(client: docker.APIClient, name: str) -> Path:
    """Return the path that Docker mounts for a volume."""
    return Path(client.inspect_volume(name)["Mountpoint"])


def pooled_folder(point: Path) -> Path | None:
    """Return the folder in a pool to which a volume's mountpoint leads; None for other volumes."""
    with suppress(OSError):
        if _POOLED.fullmatch(target := os.readlink(entry(point))):
            return Path(target)
    return None


def share_generation(places: Collection[Path]) -> bool:
    """Whether folders are those of pooled volumes, and one snapshot has them all."""
    folders = [host_path(each) for each in places]
    return all(_POOLED.fullmatch(str(each)) for each in folders) and len(set(map(generation_of, folders))) == 1


def generation_of(folder: Path) -> Path:
    """Return the subvolume that has a `pooled_folder`."""
    return folder.parents[1]


def current_generation(stack: Path) -> Path | None:
    """Return the subvolume in a stack's folder of which snapshots are taken; None if there is none yet."""
    with suppress(FileNotFoundError):
        return stack / os.readlink(entry(stack / "current"))
    return None


def prepare_stack(client: docker.APIClient, stack: Path) -> None:
    """Create a stack's folder. Only those may enter it who may enter Docker's own."""
    with suppress(FileExistsError):
        on_host(top := stack.parents[1]).mkdir(mode=0o710)
        os.chown(on_host(top), -1, on_host(client.info()["DockerRootDir"]).stat().st_gid)
    on_host(stack).mkdir(mode=0o755, parents=True, exist_ok=True)
    create_subvolume(stack / "snapshots")


def make_current(generation: Path) -> None:
    """Let a generation be the one of which snapshots are taken."""
    (new := entry(generation.with_name("current.new"))).unlink(missing_ok=True)
    new.symlink_to(generation.name)
    new.replace(new.with_name("current"))
    sync_directory(new.parent)


def ensure_generation(client: docker.APIClient, stack: Path) -> Path:
    """Return a stack's current generation, which is created if there is none."""
    with _BEGINNING:
        if (found := current_generation(stack)) is None or not on_host(found).exists():
            prepare_stack(client, stack)
            create_subvolume(found := stack / f"{GENERATION}{time.time_ns()}")
            label_for_containers(on_host(found))
            make_current(found)
        return found


def vacant_folder(generation: Path, name: str) -> Path:
    """Return the place for a volume's files, still to be created. Files that Docker has lost are set aside."""
    own = on_host(generation / name)
    if own.exists():
        own.rename(own.with_name(f"{name[:200]}.found-{time.time_ns()}"))
    own.mkdir(mode=0o755)
    return generation / name / DATA


def link_empty(point: Path, folder: Path) -> None:
    """Let a volume without files lead to a folder in a pool."""
    (link := entry(point.with_name(_SPARE))).unlink(missing_ok=True)
    link.symlink_to(folder)
    exchange(link, entry(point))
    link.rmdir()
    sync_directory(link.parent)


def adopt_new(client: docker.APIClient, pooled: tuple[str, str] | None, cluster_id: str, name: str) -> None:
    """Move a volume that was never mounted to where `ContainerSpec.pooled` says, with the files from its image.

    After an error it stays an ordinary volume, which its host moves into the pool later.
    """
    if pooled is None or (found := client.inspect_volume(name))["Driver"] != "local":
        return
    point, stack = Path(found["Mountpoint"]), cluster_folder(pooled[0], cluster_id) / pooled[1]
    try:
        is_nearly_full(Path(pooled[0]))  # It raises if the disk is not mounted.
        folder = vacant_folder(ensure_generation(client, stack), name)
        run_blocking("cp", "--archive", "--no-target-directory", point, folder)
        run_blocking("sync", "--file-system", folder)
        (link := entry(point.with_name(_SPARE))).symlink_to(folder)
        exchange(link, entry(point))
        sync_directory(link.parent)
        shutil.rmtree(link)
    except (EngineError, OSError) as error:
        log.warning("the new volume %s is not in the pool: %s", name, error)


def take_owner(point: Path) -> None:
    """Give a pooled volume the owner of its image's folder, which Docker has set on the link when it filled it."""
    if (folder := pooled_folder(point)) is not None and ((link := entry(point).lstat()).st_uid or link.st_gid):
        os.chown(on_host(folder), link.st_uid, link.st_gid)
        os.lchown(entry(point), 0, 0)


def swap_files(one: Path, other: Path) -> None:
    """Atomically give two volumes each other's files, pooled or not. The paths are their mountpoints."""
    exchange(entry(one), entry(other))
    for point in (one, other):
        sync_directory(on_host(point.parent))


def create_beside(point: Path, other: Path) -> None:
    """If the folder `other` is in a pool, give a volume without files a folder in the same generation."""
    if _POOLED.fullmatch(str(other)) and pooled_folder(point) is None:
        on_host(folder := vacant_folder(generation_of(other), point.parent.name)).mkdir(mode=0o755)
        link_empty(point, folder)


def unlink_if_lost(point: Path) -> None:
    """Make a pooled volume whose folder is gone an ordinary empty one, for a caller that may do without its data."""
    if (folder := pooled_folder(point)) is not None and not on_host(folder).exists():
        (empty := entry(point.with_name(_SPARE))).mkdir(mode=0o755, exist_ok=True)
        exchange(empty, entry(point))
        empty.unlink()


def remove_volume(client: docker.APIClient, name: str) -> None:
    """Remove a volume with its files, pooled or not; raises Docker's errors, as when a container has it.

    Docker refuses to remove a volume whose link leads elsewhere, so `docker volume prune` spares pooled ones.
    """
    if (folder := pooled_folder(point := mountpoint(client, name))) is None:
        client.remove_volume(name)
        return
    if client.containers(all=True, filters={"volume": name}):
        client.remove_volume(name)  # It says which container that is.
    (empty := entry(point.with_name(_SPARE))).mkdir(exist_ok=True)
    exchange(empty, entry(point))
    try:
        client.remove_volume(name)
    except docker.errors.APIError:
        exchange(empty, entry(point))
        raise
    shutil.rmtree(on_host(folder.parent), ignore_errors=True)
    if (generation := generation_of(folder)) != current_generation(generation.parent):
        with suppress(OSError):  # It has other volumes.
            on_host(generation).rmdir()
