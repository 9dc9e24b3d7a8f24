"""Checks a host's prerequisites for Kubernetes, and gives advice for each that is unmet. Blocking.

The checks run when a host joins, in `node doctor`, and periodically on the hosts that run Kubernetes.
"""

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

from node.capabilities.orchestrators.kubernetes import layout
from node.config import KUBELET_MARK
from node.installation.container import IS_IMAGE
from node.installation.unit import SYSTEMD
from node.membership.preflight import check_port
from node.network.overlay.pods import find_service_network_conflicts
from node.plan.host.overlay_model import overlaps
from node.runtime.processes import run_program_blocking
from protocol.join import Finding

PACKAGES = {"containerd": "containerd", "runc": "runc", "iptables": "iptables", "nft": "nftables"}
"""Maps each required program to the Debian package that provides it."""
PLUGINS = ("bridge", "host-local", "loopback", "portmap")
"""The required CNI plugins."""
OLDEST_KUBELET = 30
"""Oldest supported minor version: the first that reads drop-in files without an opt-in."""
MAX_SKEW = 3
"""A kubelet may be this many minor versions behind the apiserver, and none ahead."""
FOREIGN_KUBERNETES_PATHS = ("/etc/kubernetes/kubelet.conf", "/var/lib/kubelet/pods", "/var/lib/k0s/kubelet")
"""Paths that reveal a Kubernetes installation that is not Corral's."""

_MINOR = re.compile(r"1\.([0-9]{1,3})")


def check_kubernetes(version: str, overlay_network: str, *, is_set_up: bool = False) -> tuple[Finding, ...]:
    """Check whether this host can run Kubernetes `version`, such as `v1.34.3`.

    `overlay_network` is the CIDR of Corral's container network, which must not overlap the network of Services. With
    `is_set_up`, or if the file KUBELET_MARK exists, skip the checks for free ports, since Kubernetes already holds
    them.
    """
    if IS_IMAGE:
        detail = "a node that runs from the container image cannot run a kubelet"
        return (Finding("Kubernetes", "fail", detail, "install Corral on the host itself, with the join script"),)
    ports = (
        ()
        if is_set_up or KUBELET_MARK.exists()
        else (layout.API_PORT, layout.ETCD_PORT, layout.ETCD_PEER_PORT, layout.KUBELET_PORT)
    )
    return (
        check_kubelet(version),
        *_check_programs(),
        _check_no_other_kubernetes(),
        _check_network(overlay_network),
        *map(_check_port, ports),
    )


def find_plugins() -> Path | None:
    """Return the first of the usual CNI folders that has all PLUGINS, or None."""
    return next((each for each in layout.CNI_FOLDERS if all((each / name).exists() for name in PLUGINS)), None)


def check_kubelet(version: str) -> Finding:
    """Check that a kubelet is installed and is compatible with a control plane of `version`."""
    wanted = _minor_of(version)
    advice = (
        f'add the package repository of Kubernetes 1.{wanted} (its guide "Installing kubeadm" has the lines), then '
        "`apt-get install kubelet && systemctl mask --now kubelet`"
    )
    if shutil.which("kubelet") is None:
        return Finding("kubelet", "fail", "not installed", advice)
    installed = _output("kubelet", "--version")[:100]
    if not max(OLDEST_KUBELET, wanted - MAX_SKEW) <= _minor_of(installed) <= wanted:
        return Finding("kubelet", "fail", f"{installed or 'an unknown version'} does not fit {version}", advice)
    return Finding("kubelet", "ok", installed)


def _minor_of(text: str) -> int:
    match = _MINOR.search(text)
    return int(match[1]) if match else 0


def _check_programs() -> Iterator[Finding]:
    found = [(name, shutil.which(name), package) for name, package in PACKAGES.items()]
    for name, place, package in (*found, ("CNI plugins", find_plugins(), "containernetworking-plugins")):
        if place is None:
            yield Finding(name, "fail", "not installed", f"`apt-get install {package}`")
        else:
            yield Finding(name, "ok", str(place))


def _check_no_other_kubernetes() -> Finding:
    check = "no other Kubernetes"
    others = () if KUBELET_MARK.exists() else FOREIGN_KUBERNETES_PATHS
    if other := next((each for each in others if Path(each).is_file() or any(Path(each).glob("*"))), None):
        advice = "take it off this host with its own tool, such as `kubeadm reset`, or use another host"
        return Finding(check, "fail", f"{other} is of a Kubernetes that Corral has not made", advice)
    if SYSTEMD.exists() and _output("systemctl", "is-enabled", "kubelet.service") == "enabled":
        detail = "kubelet.service would start a second kubelet beside Corral's"
        return Finding(check, "fail", detail, "`systemctl mask --now kubelet`")
    return Finding(check, "ok")


def _check_network(overlay_network: str) -> Finding:
    check = f"service network {layout.SERVICE_NETWORK}"
    if overlaps(overlay_network, layout.SERVICE_NETWORK):
        advice = "Kubernetes needs a cluster that was started with another --overlay-network"
        return Finding(check, "fail", f"the overlay has {overlay_network}", advice)
    if users := find_service_network_conflicts(layout.SERVICE_NETWORK):
        advice = "move that network to other addresses, or use another host"
        # Of a wider one, such as a VPN's 10.0.0.0/8, these addresses may well be unused.
        detail = ", ".join(f"{each.network} ({each.what})" for each in users[:5])
        return Finding(check, "warn" if all(each.is_wider for each in users) else "fail", detail, advice)
    return Finding(check, "ok", "free on this host")


def _check_port(port: int) -> Finding:
    found = check_port("Kubernetes' port", "TCP", "0.0.0.0", port, "")
    return found if found.ok else Finding(found.check, "fail", found.detail, f"end what `ss -ltnp sport {port}` shows")


def _output(*words: str) -> str:
    try:
        return run_program_blocking(words, timeout=60).stdout.strip()
    except OSError:
        return ""
