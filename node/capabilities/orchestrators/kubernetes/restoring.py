"""Makes the data folder of a new etcd with one member, from a snapshot or from the database of a stopped member.

Both go through etcd's `snapshot restore`.  Unlike `--force-new-cluster` that gives the cluster another id, so the old
members cannot talk to it.
"""

import gzip
import shutil
import zlib
from functools import partial
from pathlib import Path

import msgspec

from node.capabilities.orchestrators.keeper import KeeperDependencies
from node.capabilities.orchestrators.kubernetes.client import JsonClient
from node.capabilities.orchestrators.kubernetes.components import ETCD_DATA, ETCD_FOLDER, peer_url
from node.capabilities.orchestrators.kubernetes.control_plan import member_name
from node.capabilities.orchestrators.kubernetes.snapshots import MAX_FILE_BYTES, read_snapshot
from node.model import ControlHost, ControlPlane, Host, LaunchConfig, State
from node.model.kubernetes_release import image_of
from node.ports import ContainerSpec, EngineError, OrchestratorError

DATABASE = Path(ETCD_FOLDER, ETCD_DATA, "member", "snap", "db")
"""Path of etcd's database, relative to Corral's Kubernetes folder on the host."""
CONTAINER = "corral-etcd-restore"
"""Name of the temporary container that runs `snapshot restore`."""
RESTORE_TIMEOUT = 300.0
_BUMP = ("--bump-revision=1000000000", "--mark-compacted")
"""Flags that prevent reuse of revisions and make old watchers list again. etcd 3.4 has neither them nor `etcdutl`."""


class _Exit(msgspec.Struct, rename="pascal"):
    status_code: int


async def restore_etcd(outside: KeeperDependencies, state: State, host: Host, plane: ControlPlane, to: Path) -> None:
    """Atomically create the etcd folder `to` from the source in `plane.recovery`; no other data is changed.

    The source is a snapshot, which is downloaded from the host that has it, or else the local database. `host` is this
    host, which becomes the only member. `outside` provides Docker and the connection to other hosts. Raises
    OrchestratorError.
    """
    assert plane.recovery is not None
    work, name, entry = outside.folder / "restoring", plane.recovery.snapshot, plane.hosts[0]
    await outside.offload(partial(shutil.rmtree, work, ignore_errors=True))
    work.mkdir(mode=0o700)
    try:
        if name:
            await _fetch(outside, state.hosts.get(plane.recovery.holder_id), plane.uuid, name, work / "db")
        else:
            await outside.offload(shutil.copyfile, outside.folder / DATABASE, work / "db")
        member, url = member_name(host.id, entry.token), peer_url(host.address)
        argv = (
            *("snapshot", "restore", "/work/db", f"--data-dir=/work/out/{ETCD_DATA}", f"--name={member}"),
            *(f"--initial-cluster={member}={url}", f"--initial-advertise-peer-urls={url}"),
            *(f"--initial-cluster-token={plane.uuid}-{plane.epoch}", f"--skip-hash-check={not name}"),
        )
        try:
            await _run(outside, entry, work, ("/usr/local/bin/etcdutl", *argv, *_BUMP))
        except EngineError as error:
            if error.code != "no-program":
                raise
            await _run(outside, entry, work, ("/usr/local/bin/etcdctl", *argv))
        (work / "out").rename(to)
    except (OrchestratorError, EngineError, OSError, EOFError, zlib.error) as error:
        try_ = "`node kubernetes recover --snapshot NAME` tries another source"
        raise OrchestratorError(f"etcd cannot be restored from {name or 'its data'} ({error}): {try_}") from None
    finally:
        await outside.offload(partial(shutil.rmtree, work, ignore_errors=True))


async def _fetch(outside: KeeperDependencies, holder: Host | None, uuid: str, name: str, to: Path) -> None:
    if holder is None:
        raise OrchestratorError("the host that had it was removed")
    with to.with_suffix(".gz").open("w+b") as packed:
        async for piece in read_snapshot(outside.ask, holder, uuid, name, MAX_FILE_BYTES):
            await outside.offload(packed.write, piece)
        packed.seek(0)
        with to.open("wb") as file:
            await outside.offload(shutil.copyfileobj, gzip.GzipFile(fileobj=packed, mode="rb"), file)


async def _run(outside: KeeperDependencies, entry: ControlHost, work: Path, argv: tuple[str, ...]) -> None:
    """Run a command in etcd's image. The container has no cluster label, so the agent ignores it."""
    engine, docker = outside.engine, JsonClient("Docker", outside.engine.connect)
    image, volumes = f"docker:{image_of(entry.release, 'etcd')}", (f"{work.absolute()}:/work",)
    launch = LaunchConfig(image_uuid=image, entry_point=argv, data_volumes=volumes, user="0", tty=True)
    await engine.remove(CONTAINER)
    made = await engine.create(ContainerSpec(name=CONTAINER, launch=launch, network="none"))
    try:
        await engine.start(made)
        if (await docker.call("POST", f"/containers/{made}/wait", into=_Exit, timeout=RESTORE_TIMEOUT)).status_code:
            async with docker.open("GET", f"/containers/{made}/logs?stdout=1&tail=1") as response:
                raise OrchestratorError((await response.receive()).decode(errors="replace").strip()[:300])
    finally:
        await engine.remove(made)
