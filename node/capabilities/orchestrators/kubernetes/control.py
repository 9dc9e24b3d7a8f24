"""Reconciler for the Kubernetes control plane on this host; on etcd's leader it also manages etcd's membership.

The module `control_plan` makes the decisions. "The record" is the ControlPlane row in Corral's state. While that state
is outdated, or the cluster is paused after a restore, only local files are changed.
"""

import logging
import shutil
from functools import partial
from pathlib import Path

import msgspec
import trio
from msgspec.structs import replace

from node.capabilities.orchestrators.keeper import KeeperDependencies
from node.capabilities.orchestrators.kubernetes import (
    components,
    control_plan as plan,
    layout,
    recovery_plan,
    snapshots,
)
from node.capabilities.orchestrators.kubernetes.components import API_COMPONENTS, ETCD_CONFIG, ETCD_DATA, ETCD_FOLDER
from node.capabilities.orchestrators.kubernetes.control_plan import VOTING, ControlPlaneView, MemberFile
from node.capabilities.orchestrators.kubernetes.etcd import FAILURES, Etcd
from node.capabilities.orchestrators.kubernetes.finder import ApiFinder
from node.capabilities.orchestrators.kubernetes.restoring import DATABASE, restore_etcd
from node.commands import KeepSystemServices, SetControlHosts
from node.model import ControlHost, Host, KubernetesRelease, LaunchConfig, State, control_plane_of
from node.model.kubernetes_release import image_of, release_of, wanted_release
from node.ports import EngineError, OrchestratorError
from node.state.tables.system_stacks import system_services
from node.store.files import write_private

MEMBER_FILE = "member.json"
"""Name of the file that records which etcd membership this host was last set up for."""
LEADERLESS_TIMEOUT_MS = 60_000
"""How long etcd may be without a leader before `step` raises an error."""
SNAPSHOT_RETRY_MS = 600_000
RECOVERY_ADVICE = (
    "if that is for good, run `node kubernetes recover` (after `node recover`, if `node status` has no leader)"
)
"""Advice that ends the error messages about an etcd that has lost its quorum or its data."""
_FIRST = ("etcd", "kube-apiserver")
DOCS_ADVICE = "see The control plane in docs/guides/kubernetes.md"
"""Advice in the error message for a host whose etcd data belongs to another Kubernetes."""

log = logging.getLogger("corral.kubernetes")


class ControlPlaneReconciler:
    """Runs this host's etcd member and control plane components, and takes etcd's snapshots.

    Call `step` after the host has written the certificate files that `layout` describes.

    `outside` holds the services of the Corral daemon, and `finder` tells whether an apiserver is ready.
    """

    def __init__(self, outside: KeeperDependencies, finder: ApiFinder) -> None:
        self._outside, self._finder = outside, finder
        self._folder = outside.folder / ETCD_FOLDER
        self._accounts_key = layout.component_folder(outside.folder, "kube-apiserver") / layout.ACCOUNTS_KEY
        self._etcd = Etcd(outside.folder)
        self._silent_since: dict[str, int] = {}
        """When each etcd member stopped responding, by member id; tracked while this host is etcd's leader."""
        self._stable_revision = (-1, 0)
        """The record's revision, and since when this host has led with it."""
        self._leaderless_since: int | None = None
        self._seen: ControlPlaneView | None = None
        self._snapshot_lock = trio.Lock()
        self._snapshot_failure = (0, "")
        """When the daily snapshot is tried again, and why it has failed."""

    def is_control(self, state: State, host: Host) -> bool:
        """Return whether this host holds a complete copy of etcd's data.

        That is true of a voting etcd member with data on disk, and of the host that has just restored etcd in a
        recovery. An etcd learner does not count, since its data may be incomplete.
        """
        plane = control_plane_of(state, host.environment_id)
        if plane and plane.recovery and [each.step for each in plane.hosts] == ["started"]:
            return self._has_data()
        return host.id in (each.id for each in api_hosts(state, host.environment_id)) and self._has_data()

    async def step(self, state: State, host: Host) -> str:
        """Reconcile once; return a message that says what the host is waiting for, or "". Raises OrchestratorError."""
        picture = self._picture(state, host)
        if picture is None or not self._accounts_key.exists():  # It is the last of the host's files.
            return "waits for the authorities"
        file, has_data = await self._outside.offload(partial(self._read_member_file, host))
        if has_data and file.plane != picture.plane.uuid:
            raise OrchestratorError(f"{self._folder} has the data of another Kubernetes: {DOCS_ADVICE}")
        self._seen = picture
        may_act = self._outside.is_current() and self._outside.replica.stale_since is None
        may_act = may_act and not state.cluster.is_paused
        if self._epoch() < picture.plane.epoch:
            return await self._follow_recovery(state, picture) if may_act else "waits for the cluster's current state"
        role = await self._etcd.role() if has_data else None
        if may_act:
            if role != "leader":
                self._silent_since, self._stable_revision = {}, (-1, 0)
            elif await self._reconcile_members(picture):
                return self._check_health(picture, file, has_data=has_data, has_leader=True)
            await self._reconcile_own_member(state, picture, file, has_data=has_data)
        return self._check_health(picture, file, has_data=has_data, has_leader=role is not None)

    async def take_daily_snapshot(self, state: State, host: Host) -> str:
        """Take today's etcd snapshot if it is due and this host is a working member; raises OrchestratorError.

        Always returns "" (waiting for nothing), so that it can be called like `step`.
        """
        picture, now = self._seen, self._outside.now_ms()
        if picture is None or not picture.serves(host.id) or self._leaderless_since or not self._has_data():
            return ""
        names = snapshots.names_in(self._snapshots(picture))
        if not recovery_plan.is_snapshot_due(names, now, picture.plane.epoch):
            return ""
        if now >= self._snapshot_failure[0]:
            try:
                await self._take_snapshot(picture)
                return ""
            except OrchestratorError as error:
                self._snapshot_failure = (now + SNAPSHOT_RETRY_MS, f"{error}; it is tried again within ten minutes")
        raise OrchestratorError(self._snapshot_failure[1])

    async def answer(self, payload: bytes) -> bytes:
        """Handle a JSON request of another host; the types are in `recovery_plan`.

        AskEtcd returns an EtcdReport as JSON. TakeSnapshot takes a snapshot of etcd and returns its name.
        """
        try:
            request = msgspec.json.decode(payload, type=recovery_plan.AskEtcd | recovery_plan.TakeSnapshot)
        except msgspec.DecodeError, ValueError:
            raise OrchestratorError("this host's Kubernetes knows no such question") from None
        if self._seen is None:
            raise OrchestratorError("this host is not ready for etcd: see `node kubernetes status`")
        if isinstance(request, recovery_plan.TakeSnapshot):
            return (await self._take_snapshot(self._seen)).encode()
        status, database = await self._etcd.status(), self._outside.folder / DATABASE
        is_whole = self._has_data() and database.exists() and not status.is_learner
        report = recovery_plan.EtcdReport(
            written=database.stat().st_mtime_ns // 10**6 if is_whole else None,
            epoch=self._epoch(),
            index=int(status.index),
            has_leader=status.leader != "0",
        )
        return msgspec.json.encode(report)

    def _snapshots(self, picture: ControlPlaneView) -> Path:
        return snapshots.folder_of(self._outside.folder / snapshots.OWN, picture.plane.uuid)

    async def _take_snapshot(self, picture: ControlPlaneView) -> str:
        async with self._snapshot_lock:
            name = recovery_plan.snapshot_name(self._outside.now_ms(), picture.me)
            try:
                if self._epoch() < picture.plane.epoch or await self._etcd.role() is None:
                    raise OrchestratorError("it does not run, or has no quorum")
                await snapshots.take_snapshot(self._etcd.client, self._snapshots(picture), name, self._outside.offload)
            except (*FAILURES, OSError) as error:
                raise OrchestratorError(f"no snapshot of etcd can be taken: {error}") from None
            return name

    def _epoch(self) -> int:
        path = self._outside.folder / layout.EPOCH
        return int(path.read_text()) if path.exists() else 0

    async def _follow_recovery(self, state: State, picture: ControlPlaneView) -> str:
        """Take this host's next step in a recovery of etcd.

        Hosts other than the founder leave their data in place until the new etcd works: a second attempt may need them.
        """
        plane, host = picture.plane, picture.hosts[picture.me]
        assert plane.recovery is not None
        if known := system_services(state, host.id):
            if any(row.state != "removing" for row in known.values()):
                await self._outside.replica.submit(KeepSystemServices(uuid=plane.uuid, node=host.node))
            return "ends its part of the old control plane"
        restored, founder = None, picture.hosts.get(plane.recovery.host_id)
        if not any(each.step in VOTING for each in plane.hosts):
            if founder is None or not founder.up:
                raise OrchestratorError(f"the host that was to restore etcd is away: {RECOVERY_ADVICE}")
            if founder.id != host.id:
                return f"waits for {founder.name} to restore etcd"
            if not (restored := self._folder.with_name(f"etcd-restored-{plane.epoch}")).exists():
                await self._pull(plane.hosts[0].release)
                await restore_etcd(self._outside, state, host, plane, restored)
        await self._outside.offload(self._enter_epoch, picture, restored)
        return "follows the recovery of etcd"

    def _enter_epoch(self, picture: ControlPlaneView, restored: Path | None) -> None:
        if self._folder.exists():
            aside = self._folder.rename(self._folder.with_name(f"etcd-before-{picture.now}"))
            log.warning("etcd was recovered: this host's old data are in %s", aside)
        if restored is not None:
            restored.rename(self._folder)
            file = MemberFile(picture.plane.uuid, picture.plane.hosts[0].token, has_run=True)
            self._write(picture.hosts[picture.me], file, {}, is_new=False)
        write_private(self._outside.folder / layout.EPOCH, b"%d" % picture.plane.epoch)

    def _picture(self, state: State, host: Host) -> ControlPlaneView | None:
        if (plane := control_plane_of(state, host.environment_id)) is None:
            return None
        hosts = (each for each in state.hosts.values() if each.environment_id == host.environment_id)
        return ControlPlaneView(
            plane=plane,
            hosts={each.id: each for each in hosts if each.removed is None},
            me=host.id,
            wanted=wanted_release(state.environments[host.environment_id], release_of(state, host.environment_id)),
            now=self._outside.now_ms(),
            token=f"{self._outside.rng.getrandbits(48):012x}",
        )

    def _has_data(self) -> bool:
        return any((self._folder / ETCD_DATA / "member" / "wal").glob("*.wal"))

    def _read_member_file(self, host: Host) -> tuple[MemberFile, bool]:
        """Return the member file and whether etcd has data. If it has, configure it never to start empty again."""
        path, has_data = self._outside.folder / MEMBER_FILE, self._has_data()
        file = msgspec.json.decode(path.read_bytes(), type=MemberFile) if path.exists() else MemberFile()
        if has_data and file.token:
            file = replace(file, has_run=True)
            self._write(host, file, {}, is_new=False)
        return file, has_data

    def _write(self, host: Host, file: MemberFile, peers: dict[str, str], *, is_new: bool) -> None:
        self._folder.mkdir(mode=0o700, exist_ok=True)
        name, key = plan.member_name(host.id, file.token), self._accounts_key
        _write_if_changed(
            self._folder / ETCD_CONFIG, components.etcd_config(name, host.address, file.plane, peers, is_new=is_new)
        )
        _write_if_changed(self._outside.folder / MEMBER_FILE, msgspec.json.encode(file))
        _write_if_changed(key.with_name(components.ENCRYPTION), components.encryption_config(key.read_bytes()))

    async def _reconcile_own_member(
        self, state: State, picture: ControlPlaneView, file: MemberFile, *, has_data: bool
    ) -> None:
        host, entry = picture.hosts[picture.me], picture.entry(picture.me)
        known = system_services(state, host.id)
        has_etcd = components.service_name("etcd", host) in known
        action = plan.plan_own(picture, file, has_data=has_data)
        if isinstance(action, plan.RecordHosts) and (has_data or not has_etcd or (entry and entry.step != "gone")):
            return await self._record(picture, action)
        if isinstance(action, plan.PrepareEtcd):
            await self._prepare(picture, action.entry)
        elif isinstance(action, plan.DropData) and not has_etcd:
            await self._outside.offload(self._drop)
            log.info("this host is no member of etcd any more, and has deleted its data")
        runs_etcd = isinstance(action, plan.PrepareEtcd) or (has_data and action is None)
        wanted = self._services(state, host, entry if runs_etcd else None)
        if wanted != {name: row.launch for name, row in known.items() if row.state != "removing"}:
            uuid = f"{self._outside.rng.getrandbits(128):032x}"
            await self._outside.replica.submit(KeepSystemServices(uuid=uuid, node=host.node, services=wanted))
        elif runs_etcd and entry is not None and (entry.step == "voting" or entry.release != picture.wanted):
            await self._upgrade(state, picture, wanted)
        return None

    def _services(self, state: State, host: Host, entry: ControlHost | None) -> dict[str, LaunchConfig]:
        """Return the system services that this host should run. kube-proxy is never newer than an apiserver.

        The API's clients are first started once it responds, since they back off for up to 30 s after failures.
        """
        releases: dict[layout.Component, KubernetesRelease] = {}
        if entry is not None:
            releases = dict.fromkeys(("etcd", *(API_COMPONENTS if entry.step in VOTING else ())), entry.release)
        if api_hosts(state, host.environment_id):
            releases["kube-proxy"] = release_of(state, host.environment_id)
        where = (host, self._outside.folder.absolute(), state.cluster.overlay_network)
        known = system_services(state, host.id)
        return {
            name: components.launch_of(each, release, *where)
            for each, release in releases.items()
            if (name := components.service_name(each, host)) in known or self._finder.is_ready or each in _FIRST
        }

    async def _prepare(self, picture: ControlPlaneView, entry: ControlHost) -> None:
        await self._pull(entry.release)
        others = (each for each in picture.plane.hosts if each.step != "gone" and each.host_id in picture.hosts)
        peers = {plan.member_name(each.host_id, each.token): picture.hosts[each.host_id].address for each in others}
        file, is_new = MemberFile(picture.plane.uuid, entry.token), entry.step == "founding"
        await self._outside.offload(partial(self._write, picture.hosts[picture.me], file, peers, is_new=is_new))

    async def _pull(self, release: KubernetesRelease) -> None:
        """Pull a release's images before any change, so that a wrong version or prefix cannot stop a control plane."""
        failures = []

        async def pull(image: str) -> None:
            try:
                if not await self._outside.engine.has_image(image):
                    await self._outside.engine.pull(image)
            except EngineError as error:
                failures.append(f"cannot pull {image} ({error})")

        async with trio.open_nursery() as nursery:
            for component in ("etcd", *API_COMPONENTS, "kube-proxy"):
                nursery.start_soon(pull, image_of(release, component))
        if failures:
            try_ = "`node kubernetes upgrade` sets the version and the prefix of images"
            raise OrchestratorError(f"{min(failures)}: {try_}")

    def _drop(self) -> None:
        """Delete etcd's folder, renaming it first so that etcd never finds partial data."""
        dropped = self._folder.with_suffix(".dropped")
        shutil.rmtree(dropped, ignore_errors=True)
        shutil.rmtree(self._folder.rename(dropped))

    async def _upgrade(self, state: State, picture: ControlPlaneView, wanted: dict[str, LaunchConfig]) -> None:
        rows = (row for row in state.containers.values() if row.host_id == picture.me and row.removed is None)
        running = [row.launch for row in rows if row.launch.is_system and row.seen.status == "running"]
        is_ready = all(each in running for each in wanted.values()) and await self._finder.is_ready_at("127.0.0.1")
        if (action := plan.plan_upgrade(picture, is_ready=is_ready)) is not None:
            await self._pull(picture.wanted)
            await self._record(picture, action)

    async def _record(self, picture: ControlPlaneView, action: plan.RecordHosts) -> None:
        plane = picture.plane
        await self._outside.replica.submit(SetControlHosts(id=plane.id, revision=plane.revision, hosts=action.hosts))

    async def _reconcile_members(self, picture: ControlPlaneView) -> bool:
        """Return whether the record has changed.  etcd refuses changes for some seconds after each one."""
        if self._stable_revision[0] != picture.plane.revision:
            self._stable_revision = (picture.plane.revision, picture.now)
        try:
            action = plan.plan_members(picture, await self._members(picture), picture.now - self._stable_revision[1])
            if isinstance(action, plan.AddLearner):
                await self._etcd.add_learner(action.address)
                log.info("etcd: add %s", action.address)
                action = action.then
            elif isinstance(action, plan.ChangeEtcd):
                await self._etcd.change(action)
                log.info("etcd: %s %s, since %s", action.verb, action.member.address, action.why)
        except FAILURES as error:
            log.debug("etcd's members stay as they are: %s", error)
            return False
        if isinstance(action, plan.RecordHosts):
            await self._record(picture, action)
        return isinstance(action, plan.RecordHosts)

    async def _members(self, picture: ControlPlaneView) -> list[plan.EtcdMember]:
        members, now = await self._etcd.members(), picture.now
        others = (each for each in members if not each.name.startswith(plan.member_name(picture.me, "")))
        silent = [each.id for each in others if not await self._etcd.answers_at(each.address)]
        self._silent_since = {each: self._silent_since.get(each, now) for each in silent}
        return [
            replace(one, silent_ms=now - self._silent_since[one.id]) if one.id in silent else one for one in members
        ]

    def _check_health(self, picture: ControlPlaneView, file: MemberFile, *, has_data: bool, has_leader: bool) -> str:
        entry = picture.entry(picture.me)
        is_leaderless = has_data and not has_leader and entry is not None and entry.step != "gone"
        self._leaderless_since = (self._leaderless_since or picture.now) if is_leaderless else None
        if not has_leader and (problem := plan.find_problem(picture, file, has_data=has_data)):
            raise OrchestratorError(f"{problem}; {RECOVERY_ADVICE}")
        if picture.now - (self._leaderless_since or picture.now) > LEADERLESS_TIMEOUT_MS:
            name = components.service_name("etcd", picture.hosts[picture.me])
            see = f"see `node service logs kubernetes/{name}`"
            raise OrchestratorError(f"etcd does not run or has no quorum: {see}; {RECOVERY_ADVICE}")
        return "waits for etcd" if is_leaderless else plan.waits_for(picture)


def api_hosts(state: State, environment_id: int) -> list[Host]:
    """Return the hosts of an environment that should run an apiserver, which are the voting members of its etcd."""
    plane = control_plane_of(state, environment_id)
    ids = [each.host_id for each in plane.hosts if each.step in VOTING] if plane else []
    return [host for each in ids if (host := state.hosts.get(each)) is not None and host.removed is None]


def _write_if_changed(path: Path, content: bytes) -> None:
    if not path.exists() or path.read_bytes() != content:
        write_private(path, content)
