"""A host as a node of Kubernetes: its certificates, its network, containerd and the kubelet.  Blocks.

containerd and the kubelet run outside the sandbox of Corral's unit, by `systemd-run`. Volumes of users are mounted in
`/var/lib/kubelet`, which is why that is not in the data folder. Pods and rules are removed only where it has the file
`made-by-corral`.
"""

import sys
import time
from contextlib import suppress
from math import inf
from pathlib import Path

from node.capabilities.orchestrators.kubernetes import checks, files, layout, pki
from node.capabilities.orchestrators.kubernetes.programs import HostProgram, call_unconfined
from node.config import KUBELET_MARK
from node.installation.unit import SYSTEMD
from node.model import Host
from node.network.overlay import pods
from node.plan.host.overlay_model import gateway_of
from node.ports import OrchestratorError
from node.store.files import write_private
from protocol.pki import utc

CHECK_EVERY = 60.0
"""Seconds between checks of prerequisites and certificates, while nothing fails."""
CHECK_AGAIN = 5.0
"""Seconds between checks of the prerequisites while one is unmet."""
CAP_SYS_RESOURCE = 24
_RESOLVED = Path("/run/systemd/resolve/resolv.conf")
"""The real servers, where /etc/resolv.conf has only one on loopback."""
_BRIDGE_FILTER = Path("/proc/sys/net/bridge/bridge-nf-call-iptables")


class KubeWorker:
    """Sets this host up as a Kubernetes node and keeps it running.

    Calls must not overlap; each may raise OrchestratorError or one of the overlay's FAILURES.

    `folder` is where certificates, configuration and containerd's data are stored. In the methods, `overlay` is the
    CIDR of Corral's overlay network, which pods use too.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._containerd, self._kubelet = HostProgram("containerd", folder), HostProgram("kubelet", folder)
        self._checked = folder / "checked"
        self._unmet = ""
        self._done: dict[str, tuple[object, float]] = {}

    @property
    def is_set_up(self) -> bool:
        """Whether `check_prerequisites` has ever passed, so that Kubernetes may have been started here."""
        return self._checked.exists()

    def check_prerequisites(self, version: str, overlay: str) -> str:
        """Check this host for Kubernetes `version`; return the unmet prerequisites with advice, or "".

        The first success removes the leftovers of any earlier setup by Corral, and marks the host as set up.
        """
        if self._is_due("checks", version, CHECK_AGAIN if self._unmet else CHECK_EVERY):
            found = checks.check_kubernetes(version, overlay, is_set_up=self.is_set_up)
            self._unmet = "; ".join(f"{each.check}: {each.detail}: {each.try_}" for each in found if not each.ok)
            if not self._unmet and not self.is_set_up:
                remove_worker()  # Leftovers of an earlier membership whose data folder is lost.
                _write(KUBELET_MARK, bytes(self._folder))
                self._checked.touch()
            self._mark_done("checks", version)
        return self._unmet

    def write_certificates(self, opened: pki.KubeAuthorities, host: Host, now_ms: int) -> None:
        """Write the certificates, keys and kubeconfigs of all Kubernetes components, using the decrypted CAs `opened`.

        A certificate is reissued when it is due for renewal, or when the host's address has changed.
        """
        if not self._is_due("certificates", (opened, host.address)):
            return
        for leaf in layout.leaves_of(layout.node_name(host), host.address):
            own = layout.component_folder(self._folder, leaf.component)
            for signer, name in layout.CA_FILES.items():
                _write(own / name, opened.certificates[signer].encode())
            _write(own / leaf.file, pki.ensure_leaf(_read(own / leaf.file), leaf, opened, utc(now_ms / 1000)))
            if server := layout.SERVERS.get(leaf.component):
                _write(own / layout.KUBECONFIG, files.render_kubeconfig(server).encode())
        apiserver = layout.component_folder(self._folder, "kube-apiserver")
        _write(apiserver / layout.ACCOUNTS_PUBLIC_KEY, pki.public_half(opened.accounts_key))
        for own in (apiserver, layout.component_folder(self._folder, "kube-controller-manager")):
            _write(own / layout.ACCOUNTS_KEY, opened.accounts_key.encode())
        self._mark_done("certificates", (opened, host.address))

    def keep_running(self, host: Host, overlay: str, pause_image: str, target: str) -> str:
        """Reconcile the pod network, containerd and the kubelet; return what the host is waiting for, or "".

        `target` is the IP address of the apiserver that the kubelet should use. If it is empty, no apiserver is known
        yet and the kubelet is not started. `pause_image` is the image for pod sandboxes.
        """
        if not host.facts.mtu or not Path("/sys/class/net", pods.BRIDGE).exists():
            return "waits for the overlay network"
        if self._is_due("network", (host.subnet, target), CHECK_AGAIN * 2):
            pods.set_up_pod_routing(layout.SERVICE_NETWORK, overlay, gateway_of(host.subnet))
            if target and pods.read_target() != target:
                pods.redirect_api_address(layout.API_ADDRESS, target, layout.API_PORT)
            _filter_bridges()
            self._mark_done("network", (host.subnet, target))
        setup = self._setup(host, pause_image)
        _write(self._folder / "cni" / "10-corral.conflist", files.render_network(setup).encode())
        self._containerd.keep((), [_write(self._containerd.settings, files.render_containerd(setup).encode())])
        if target and layout.CONTAINERD_SOCKET.exists():
            self._keep_kubelet(setup, host, target)
        if failure := self._containerd.failure or self._kubelet.failure:
            raise OrchestratorError(failure)
        return "" if self._kubelet.find() else "waits for containerd" if target else "waits for the control plane"

    def _keep_kubelet(self, setup: files.HostSetup, host: Host, target: str) -> None:
        own, drop_ins = layout.component_folder(self._folder, "kubelet"), sorted(layout.KUBELET_DROP_INS.glob("*.conf"))
        options = (
            f"--kubeconfig={own / layout.KUBECONFIG}",
            f"--hostname-override={layout.node_name(host)}",
            f"--node-ip={host.address}",
            *([f"--config-dir={layout.KUBELET_DROP_INS}"] if drop_ins else []),
        )
        settings = _write(self._kubelet.settings, files.render_kubelet(setup).encode())
        # With another target it starts again: it would sit on its dead connection for 45 s.
        # And after a recovery, since what it has cached may be newer than etcd.
        inputs = (own / layout.OWN, self._folder / layout.EPOCH, *drop_ins)
        self._kubelet.keep(options, [settings, target.encode(), *map(_read, inputs)])

    def _setup(self, host: Host, pause_image: str) -> files.HostSetup:
        bounds = Path("/proc/1/status").read_text().partition("CapBnd:")[2].split()[0]
        return files.HostSetup(
            folder=self._folder,
            subnet=host.subnet,
            bridge=pods.BRIDGE,
            mtu=host.facts.mtu,
            pause_image=pause_image,
            plugins=checks.find_plugins() or layout.CNI_FOLDERS[0],
            resolver_file=str(_RESOLVED) if _RESOLVED.exists() else "/etc/resolv.conf",
            has_systemd_cgroups=SYSTEMD.exists() and Path("/sys/fs/cgroup/cgroup.controllers").exists(),
            may_lower_oom_scores=bool(int(bounds, 16) >> CAP_SYS_RESOURCE & 1),
        )

    def _is_due(self, work: str, inputs: object, every: float = CHECK_EVERY) -> bool:
        before, at = self._done.get(work, (None, -inf))
        return inputs != before or time.monotonic() >= at + every

    def _mark_done(self, work: str, inputs: object) -> None:
        self._done[work] = inputs, time.monotonic()


def remove_worker() -> None:
    """Remove the kubelet's processes, pods and network rules from this host, if Corral has set them up."""
    if KUBELET_MARK.exists():
        pods.tear_down_pod_routing(layout.SERVICE_NETWORK)
        call_unconfined([sys.executable, "-P", "-m", "node.capabilities.orchestrators.kubernetes.removal"])


def _filter_bridges() -> None:
    """Enable br_netfilter: replies between pods of one host must pass iptables to get their Service's address back."""
    if _read(_BRIDGE_FILTER).strip() != b"1":
        with suppress(OrchestratorError):  # It may be built in.
            call_unconfined(["modprobe", "br_netfilter"])
        if not _BRIDGE_FILTER.exists():
            raise OrchestratorError("Services need the kernel's module br_netfilter: try `modprobe br_netfilter`")
        _BRIDGE_FILTER.write_text("1")


def _read(path: Path) -> bytes:
    return path.read_bytes() if path.exists() else b""


def _write(path: Path, content: bytes) -> bytes:
    if _read(path) != content:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_private(path, content)
    return content
