"""The keeper (per-host reconciler) of Kubernetes: certificates, containerd and kubelet, then the control plane."""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from functools import partial

from node.capabilities.orchestrators.keeper import Keeper, KeeperDependencies
from node.capabilities.orchestrators.kubernetes.authorities import open_authorities
from node.capabilities.orchestrators.kubernetes.care import KubeObjectReconciler
from node.capabilities.orchestrators.kubernetes.control import ControlPlaneReconciler, api_hosts
from node.capabilities.orchestrators.kubernetes.finder import ApiFinder
from node.capabilities.orchestrators.kubernetes.removal import stop_pods
from node.capabilities.orchestrators.kubernetes.worker import KubeWorker, remove_worker
from node.model import MAX_STATUS_MESSAGE, SYSTEM_STACK, Host, OrchestratorStatus, State, control_plane_of
from node.model.kubernetes_release import release_of
from node.network.overlay import pods
from node.network.overlay.overlay import FAILURES
from node.ports import Connection, EngineError, OrchestratorError

PAUSE_IMAGE = "pause:3.10.1"


class KubernetesKeeper:
    """Runs Kubernetes on this host; implements node.capabilities.orchestrators.keeper.Keeper."""

    def __init__(self, outside: KeeperDependencies) -> None:
        self._outside = outside
        self._worker, self._finder = KubeWorker(outside.folder), ApiFinder(outside.folder)
        self._control, self._care = (
            ControlPlaneReconciler(outside, self._finder),
            KubeObjectReconciler(outside, self.connect),
        )

    async def step(self, state: State, host: Host) -> OrchestratorStatus:
        """Reconcile certificates, kubelet, control plane and API objects once, and return this host's status.

        This also takes etcd's daily snapshot when it is due.
        """
        if not self._worker.is_set_up and (await self._outside.engine.version()).version == "memory":
            raise OrchestratorError("a node with `--engine memory` runs no Kubernetes: start it with Docker")
        version, overlay = release_of(state, host.environment_id).version, state.cluster.overlay_network
        unmet = await self._run_blocking(partial(self._worker.check_prerequisites, version, overlay))
        problems, waits = [unmet], []
        # Once it is set up, no failure of one part keeps the others from their work.
        parts = (
            self._write_certificates,
            self._keep_running,
            self._control.step,
            self._care.step,
            self._control.take_daily_snapshot,
        )
        for part in parts if self._worker.is_set_up else ():
            try:
                waits.append(await part(state, host))
            except (OrchestratorError, EngineError) as error:
                problems.append(str(error))
        problem, waiting = next(filter(None, problems), ""), next(filter(None, waits), "")
        reported = host.orchestrator.pod_data if host.orchestrator else ()
        return OrchestratorStatus(
            phase="problem" if problem else "starting" if waiting else "ready",
            message=(problem or waiting)[:MAX_STATUS_MESSAGE],
            is_control=self._control.is_control(state, host),
            serves_api=self._finder.is_ready,
            left_pods=self._care.left_pods,
            pod_data=reported if self._care.pod_data is None else self._care.pod_data,
        )

    async def fence(self) -> None:
        """Stop the kubelet and all pods. The control plane runs in Corral's containers, which the agent stops."""
        if self._worker.is_set_up:
            await self._run_blocking(partial(stop_pods, self._outside.folder))

    async def remove(self) -> None:
        """Remove Kubernetes from this host, with all its pods; does nothing if it was never set up."""
        if self._worker.is_set_up:
            # Before the agent gets to it: kube-proxy would put its rules back, and etcd writes to the folder.
            for container in await self._outside.engine.list_containers():
                if container.given_name.startswith((f"{SYSTEM_STACK}_kube-proxy-1h", f"{SYSTEM_STACK}_etcd-1h")):
                    await self._outside.engine.remove(container.external_id)
            await self._run_blocking(remove_worker)

    async def answer(self, asker: Host, payload: bytes) -> bytes:
        """Handle another host's JSON request to report on the local etcd member, or to take a snapshot of it."""
        return await self._control.answer(payload)

    async def contents(self) -> list[str]:
        """Return the names of some user-created objects, which would be lost if Kubernetes were removed."""
        return await self._care.contents()

    def connect(self) -> AbstractAsyncContextManager[Connection]:
        """Connect to an apiserver, authenticated as its front proxy."""
        return self._finder.connect()

    async def _write_certificates(self, state: State, host: Host) -> str:
        if (authorities := await open_authorities(self._outside, state, host)) is None:
            return "waits for the environment's certificate authorities"
        await self._run_blocking(partial(self._worker.write_certificates, authorities, host, self._outside.now_ms()))
        return ""

    async def _keep_running(self, state: State, host: Host) -> str:
        hosts, finder = api_hosts(state, host.environment_id), self._finder
        finder.target = finder.target or await self._run_blocking(pods.read_target)
        plane = control_plane_of(state, host.environment_id)
        if plane and plane.recovery and finder.target not in (each.address for each in hosts):
            finder.target = ""  # Members that were given up may serve their old data there.
        await finder.refresh(sorted((each.address for each in hosts), key=host.address.__ne__))
        image = f"{release_of(state, host.environment_id).image_prefix}/{PAUSE_IMAGE}"
        keep = partial(self._worker.keep_running, host, state.cluster.overlay_network, image, finder.target)
        return await self._run_blocking(keep) or ("" if finder.is_ready else "waits for an apiserver")

    async def _run_blocking[T](self, work: Callable[[], T]) -> T:
        try:
            done: T = await self._outside.offload(work)
        except FAILURES as error:
            raise OrchestratorError(f"this host cannot be set up for Kubernetes: {error}") from None
        return done


def make_keeper(outside: KeeperDependencies) -> Keeper:
    """Create this host's Kubernetes reconciler from `outside`, the services that the Corral daemon provides."""
    return KubernetesKeeper(outside)
