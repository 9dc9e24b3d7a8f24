"""Copies volumes with the host's rsync, one pass at a time; the caller carries the bytes between the two hosts.

Each end runs in a container without a network that has only the volumes, a work folder and the host's programs. So no
link in a volume leads to the host's files, even if a running container swaps it in while rsync reads.

rsync skips a file with unchanged size and mtime, although programs can preserve both. So the source finds changed files
by inode and ctime, which cannot be set, and the target resets their mtime to force a copy.
"""

import fcntl
import os
import shutil
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import docker
import docker.errors
import trio

from node.engine.client import DockerCall
from node.engine.own_containers import ROLE_LABEL
from node.engine.volumes import OWNER_LABEL, remove_volume
from node.installation.container import IS_IMAGE
from node.plan.host.spec import CLUSTER_LABEL
from node.ports import EngineError
from node.runtime.untrusted_files import read_head
from node.volume_ports import CopyPass
lazy from node.engine.own_containers import inspect_self

MOVE_LABEL = "io.corral.move"
"""Label with a move's uuid, on its containers and on the volumes that it created.  A move writes to no other volume."""
HELPER_ROLE = "rsync"
"""The value of `ROLE_LABEL` on the containers that copy."""
PIPE_BYTES = 1024 * 1024
CHUNK_BYTES = 240 * 1024
NO_RSYNC = "rsync is not installed: run `apt-get install rsync` there, or `dnf install rsync`"
_PROGRAMS = ("/usr", "/bin", "/sbin", "/lib", "/lib64")
_COMMON = r"""
set -eu
exec 2>/work/errors
cd /work
# While containers run, files vanish or change their type: the next pass sees to them.
copy() { "$@" || { status=$?; [ "$LAST$status" = no23 ] || [ "$LAST$status" = no24 ] || exit $status; }; }
digest() {
    find /data -mindepth 1 -printf '%p %y %m %U:%G %Ts %l' \( -type f -printf ' %s\0' -o -printf '\0' \) |
        sort -z -T /work | sha256sum >digest
}
"""
_SEND = r"""
list() { find /data -type f -printf '%C@ %i %p\0' 2>/dev/null | sort -z -T /work; }
list >now
[ -e before ] || cp now before
comm -z -13 before now | cut -z -d ' ' -f 3- >changed
mv now before
# From here on each write gives a file a later ctime than the listed one: on coarse clocks, and through mmap too.
[ $LAST = yes ] || { sleep 1; sync -f /data/*; }
cat >shell <<'END'
shift
exec 3<&0
{ echo "$*"; wc -c <changed; cat changed - <&3; } >out &
exec cat in
END
copy rsync --archive --hard-links --acls --xattrs --sparse --numeric-ids --delete --force --modify-window=-1 \
    --filter='-x system.*' --filter='-x security.selinux' --blocking-io --rsh='sh shell' /data/* target:/data/ >&2
[ $LAST = yes ] || exit 0
digest
list | cmp -s - before || { echo 'something wrote to the volumes while their containers were stopped' >&2; exit 1; }
"""
_RECEIVE = r"""
exec <in >out
read -r server
read -r bytes
head -c "$bytes" >changed
xargs -0 -r touch -c -h -m -d @1.234567891 <changed 2>/dev/null || true
copy $server
sync -f /data/*
[ $LAST = no ] || digest
"""


class RsyncCopier:
    """The VolumeCopier port for a Docker daemon."""

    def __init__(self, call: DockerCall, cluster_id: str, folder: Path) -> None:
        """`folder` holds a work folder for each move. Docker must see it at the same path as this process."""
        self._call, self._cluster_id, self._folder = call, cluster_id, folder.absolute()

    async def make_room(self, uuid: str, volumes: Sequence[str], *, overwrites: bool) -> None:
        """Create the empty target volumes of the move `uuid` on this host. Idempotent.

        Other volumes with these names are deleted if `overwrites` is set, and otherwise raise EngineError.
        """

        def make(client: docker.APIClient) -> None:
            others = [name for name in volumes if _maker_of(client, name) not in (None, uuid)]
            if others and not overwrites:
                raise EngineError("failed", f"it has a volume {others[0]} already: --overwrite deletes that")
            for name in others:
                remove_volume(client, name)
            (self._folder / uuid).mkdir(mode=0o700, parents=True, exist_ok=True)
            for name in volumes:
                client.create_volume(name, "local", labels={OWNER_LABEL: self._cluster_id, MOVE_LABEL: uuid})

        await self._call(make)

    async def discard(self, uuid: str, volumes: Sequence[str]) -> None:
        """Undo the move `uuid` on its target host: delete those of `volumes` that the move created.

        Does nothing if `tidy` has already deleted the move's work folder. Then the move was completed, and only looks
        unfinished because the cluster state was restored from a backup. Its volumes have the latest data, and must
        stay.
        """

        def remove(client: docker.APIClient) -> None:
            _remove_containers(client, uuid)
            for name in volumes:
                if _maker_of(client, name) == uuid:
                    remove_volume(client, name)

        if (self._folder / uuid).exists():
            await self._call(remove)

    async def tidy(self, besides: Sequence[str]) -> None:
        """Delete the containers, images and work folders of all moves except `besides`.  Volumes stay."""

        def remove(client: docker.APIClient) -> None:
            for work in (each for each in self._folder.iterdir() if each.name not in besides):
                _remove_containers(client, work.name)
                with suppress(docker.errors.NotFound):
                    client.remove_image(_empty_image(work.name))
                shutil.rmtree(work)

        if self._folder.exists():
            await self._call(remove)

    async def copy(
        self, job: CopyPass, receive: Callable[[], Awaitable[bytes]], send: Callable[[bytes], Awaitable[None]]
    ) -> bytes:
        """Run the sending or receiving end of one rsync pass.  The last pass returns a digest of the file listing."""
        _check_installed()
        work = self._folder / job.uuid
        container_id = await self._call(lambda client: self._create(client, job, work))
        try:
            with _pipes(work) as (to_rsync, from_rsync, kept_open):
                async with trio.open_nursery() as output, trio.open_nursery() as feeding:
                    output.start_soon(_drain, from_rsync, send)
                    await self._call(lambda client: client.start(container_id))
                    feeding.start_soon(_feed, receive, to_rsync)
                    status = await self._wait(container_id)
                    kept_open.close()
                    if status or not job.sends:
                        feeding.cancel_scope.cancel()
        finally:
            with trio.move_on_after(10, shield=True), suppress(EngineError):
                await self._call(lambda client: client.remove_container(container_id, force=True))
        if status:
            raise EngineError("failed", _first_error(work) or f"rsync has ended with status {status}")
        return read_head(work, "digest").encode() if job.is_last else b""

    async def _wait(self, container_id: str) -> int:
        """Return the exit status; a call that waits would take one of the engine's few threads for hours."""
        began = trio.current_time()
        while (found := (await self._call(lambda client: client.inspect_container(container_id)))["State"])["Running"]:
            await trio.sleep(min(0.5, 0.03 + (trio.current_time() - began) / 30))
        return int(found["ExitCode"])

    def _create(self, client: docker.APIClient, job: CopyPass, work: Path) -> str:
        for name in () if job.folders else job.volumes:
            _check_volume(client, name, job)
        work.mkdir(mode=0o700, parents=True, exist_ok=True)
        image, programs = _rsync_image(client, job.uuid)
        volume = {"Type": "volume", "ReadOnly": job.sends, "VolumeOptions": {"NoCopy": True}}
        mounts = [{**volume, "Source": name, "Target": f"/data/{name}"} for name in job.volumes]
        if job.folders:
            places = zip(job.folders, job.volumes, strict=True)
            mounts = [{"Type": "bind", "Source": folder, "Target": f"/data/{name}"} for folder, name in places]
        config = {
            "Image": image,
            "Entrypoint": ["/bin/sh", "-c", _COMMON + (_SEND if job.sends else _RECEIVE)],
            "Env": [f"LAST={'yes' if job.is_last else 'no'}", "LC_ALL=C"],
            "Labels": {MOVE_LABEL: job.uuid, ROLE_LABEL: HELPER_ROLE},
            "NetworkDisabled": True,
            "HostConfig": {
                "Binds": [f"{work}:/work", *(f"{each}:{each}:ro" for each in programs)],
                "Mounts": mounts,
                "NetworkMode": "none",
                "ReadonlyRootfs": True,
                "UsernsMode": "host",
                "SecurityOpt": ["no-new-privileges", "label=disable"],
                "LogConfig": {"Type": "none"},
            },
        }
        return str(client.create_container_from_config(config)["Id"])  # type: ignore[no-untyped-call]


def _check_installed() -> None:
    if shutil.which("rsync") is None:
        raise EngineError("failed", NO_RSYNC)


def _maker_of(client: docker.APIClient, name: str) -> str | None:
    """Return the move that has made a volume: "" if none has, None if there is no such volume."""
    try:
        return str((client.inspect_volume(name).get("Labels") or {}).get(MOVE_LABEL, ""))
    except docker.errors.NotFound:
        return None


def _check_volume(client: docker.APIClient, name: str, job: CopyPass) -> None:
    """Raise EngineError if a volume cannot be copied.  Docker would create a missing one, and it would move empty."""
    maker = _maker_of(client, name)
    if maker is None or not (job.sends or maker == job.uuid):
        raise EngineError("failed", f"Docker does not have the volume {name}")
    found = client.inspect_volume(name)
    if found["Driver"] != "local" or found.get("Options"):
        raise EngineError("failed", f"the volume {name} has a driver or options: copy it by hand")
    for row in client.containers(filters={"volume": name}):
        if {CLUSTER_LABEL, MOVE_LABEL}.isdisjoint(row["Labels"]):
            raise EngineError("failed", f"the container {row['Names'][0][1:]} runs with {name}: stop it first")


def _empty_image(uuid: str) -> str:
    return f"corral.invalid/move:{uuid}"


def _rsync_image(client: docker.APIClient, uuid: str) -> tuple[str, list[str]]:
    """Return the image for the rsync container, and the host folders to mount so that it has rsync."""
    if IS_IMAGE:
        return inspect_self()["Image"], []
    if not client.images(name=(image := _empty_image(uuid))):
        client.import_image_from_data(bytes(1024), *image.split(":"))
    return image, [each for each in _PROGRAMS if os.path.isdir(each)]


def _remove_containers(client: docker.APIClient, uuid: str) -> None:
    for row in client.containers(all=True, filters={"label": f"{MOVE_LABEL}={uuid}"}):
        client.remove_container(row["Id"], force=True)


@contextmanager
def _pipes(work: Path) -> Iterator[tuple[trio.lowlevel.FdStream, trio.lowlevel.FdStream, trio.lowlevel.FdStream]]:
    """Yield rsync's input and output pipes, and a spare writer that prevents EOF on the output before it starts."""
    with ExitStack() as stack:
        for name in ("in", "out"):
            (work / name).unlink(missing_ok=True)
            os.mkfifo(work / name, 0o600)
        ends = []
        for name, mode in (("in", os.O_RDWR), ("out", os.O_RDONLY), ("out", os.O_WRONLY)):
            ends.append(trio.lowlevel.FdStream(os.open(work / name, mode | os.O_NONBLOCK)))
            stack.callback(ends[-1].close)
            with suppress(OSError):
                fcntl.fcntl(ends[-1].fileno(), fcntl.F_SETPIPE_SZ, PIPE_BYTES)
        yield ends[0], ends[1], ends[2]


async def _feed(receive: Callable[[], Awaitable[bytes]], pipe: trio.lowlevel.FdStream) -> None:
    while data := await receive():
        await pipe.send_all(data)
    pipe.close()


async def _drain(pipe: trio.lowlevel.FdStream, send: Callable[[bytes], Awaitable[None]]) -> None:
    while data := await pipe.receive_some(CHUNK_BYTES):
        await send(data)


def _first_error(work: Path) -> str:
    """Return the first line of errors, which may quote the names of files."""
    with suppress(OSError):
        line = read_head(work, "errors").strip().partition("\n")[0]
        return "".join(filter(str.isprintable, line))
    return ""
