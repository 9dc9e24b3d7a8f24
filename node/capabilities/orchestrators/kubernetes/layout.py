"""The ports, addresses and file locations of Kubernetes on a host. Pure.

The files are in the private folder of the keeper, the reconciler that runs Kubernetes on the host. Each component has a
subfolder, `component_folder`, which its container mounts read-only at MOUNT. A `.pem` file has a certificate and its
key, so that both are replaced at once; the programs reload it by themselves.
"""

from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from node.model import Host

API_PORT = 6443
ETCD_PORT = 2379
"""The port on which etcd serves clients; it listens only on 127.0.0.1."""
ETCD_PEER_PORT = 2380
KUBELET_PORT = 10250

SERVICE_NETWORK = "10.43.0.0/16"
"""The CIDR from which Kubernetes Services get their cluster IPs."""
API_ADDRESS = "10.43.0.1"
"""Virtual IP whose port 443 is forwarded to a working apiserver, even before kube-proxy runs on the host."""
DNS_ADDRESS = "10.43.0.10"
"""The cluster IP of the DNS Service that pods query."""
DOMAIN = "cluster.local"

RUNTIME = Path("/run/corral-containerd")
"""Runtime directory of Kubernetes' own containerd; must not survive a reboot."""
CONTAINERD_SOCKET = RUNTIME / "containerd.sock"
KUBELET_ROOT = Path("/var/lib/kubelet")
"""The kubelet's root directory, at the path that storage drivers expect.

It must not be in Corral's data folder, since users' volumes are mounted below it.
"""
CNI_FOLDERS = (Path("/opt/cni/bin"), Path("/usr/lib/cni"), Path("/usr/libexec/cni"))
"""The directories that are searched for the CNI plugins, in order."""
KUBELET_DROP_INS = Path("/etc/corral/kubelet.conf.d")
"""Directory for the operator's `*.conf` files: partial KubeletConfigurations that override Corral's."""

Component = Literal[
    "etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy", "kubelet", "corral"
]
"""A program that has its own folder of certificates; `corral` is the Corral daemon itself."""
Signer = Literal["cluster", "etcd", "front-proxy"]
"""The name of one of the three CAs."""

EPOCH = "epoch"
"""Name of the file with the time (Unix ms) of the last etcd disaster recovery that this host has applied."""

MOUNT = "/etc/kubernetes"
"""The path at which a component's container sees its folder of certificates."""
CA = "ca.crt"
ETCD_CA = "etcd-ca.crt"
FRONT_PROXY_CA = "front-proxy-ca.crt"
CA_FILES: dict[Signer, str] = {"cluster": CA, "etcd": ETCD_CA, "front-proxy": FRONT_PROXY_CA}
"""File name of each CA's certificate; every component's folder has all of them."""
OWN = "own.pem"
"""A component's own certificate, used for serving and in its KUBECONFIG; etcd also uses it with its peers."""
KUBECONFIG = "kubeconfig"
ETCD_CLIENT = "etcd-client.pem"
"""Client certificate of the apiserver and the daemon for etcd."""
KUBELET_CLIENT = "kubelet-client.pem"
"""Client certificate of the apiserver for kubelets."""
FRONT_PROXY_CLIENT = "front-proxy-client.pem"
"""Front-proxy client certificate of the daemon, and of the apiserver for extension API servers."""
FRONT_PROXY_NAME = "front-proxy-client"
"""The common name in the FRONT_PROXY_CLIENT certificate."""
ACCOUNTS_KEY = "service-accounts.key"
"""Key that signs service account tokens; the apiserver and the controller-manager have it."""
ACCOUNTS_PUBLIC_KEY = "service-accounts.pub"
"""Key with which the apiserver verifies service account tokens."""

_LOCAL_API = f"https://127.0.0.1:{API_PORT}"
SERVERS: dict[Component, str] = {
    "kube-controller-manager": _LOCAL_API,
    "kube-scheduler": _LOCAL_API,
    "kube-proxy": f"https://{API_ADDRESS}",
    "kubelet": f"https://{API_ADDRESS}",
}
"""The apiserver URL of each component that has a KUBECONFIG."""


@dataclass(frozen=True, slots=True)
class Leaf:
    """Describes a leaf certificate that a host issues for one of its components, using the CA `signer`.

    `user` is the subject's common name, and `group` its organization.
    """

    component: Component
    file: str
    signer: Signer
    user: str
    group: str = ""
    names: tuple[str, ...] = ()
    """Subject alternative names; without any it is only a client certificate."""


def component_folder(folder: Path, component: Component) -> Path:
    """Return the host directory with a component's certificates, below the host's Kubernetes `folder`."""
    return folder / "pki" / component


def container_path(file: str) -> str:
    """Return the path at which a component's container sees the file named `file` from its `component_folder`."""
    return f"{MOUNT}/{file}"


def leaves_of(name: str, address: str) -> tuple[Leaf, ...]:
    """Describe all certificates of the host with the Node name `name` and the IP `address`.

    The control plane's certificates are always included, since any host may be asked to run it.
    """
    here = (address, "127.0.0.1", "localhost")
    service = ("kubernetes", "kubernetes.default", "kubernetes.default.svc", f"kubernetes.default.svc.{DOMAIN}")
    return (
        Leaf("etcd", OWN, "etcd", f"etcd-{name}"[:64], names=here),
        Leaf("kube-apiserver", OWN, "cluster", "kube-apiserver", names=(*here, API_ADDRESS, *service)),
        Leaf("kube-apiserver", ETCD_CLIENT, "etcd", "kube-apiserver"),
        Leaf("kube-apiserver", KUBELET_CLIENT, "cluster", "kube-apiserver-kubelet-client", "system:masters"),
        Leaf("kube-apiserver", FRONT_PROXY_CLIENT, "front-proxy", FRONT_PROXY_NAME),
        Leaf("kube-controller-manager", OWN, "cluster", "system:kube-controller-manager"),
        Leaf("kube-scheduler", OWN, "cluster", "system:kube-scheduler"),
        Leaf("kube-proxy", OWN, "cluster", "system:kube-proxy"),
        Leaf("kubelet", OWN, "cluster", f"system:node:{name}", "system:nodes", (address,)),
        Leaf("corral", ETCD_CLIENT, "etcd", "corral"),
        Leaf("corral", FRONT_PROXY_CLIENT, "front-proxy", FRONT_PROXY_NAME),
    )


def node_name(host: Host) -> str:
    """Return the name of a host's Node: made of its id, since a host can be renamed and a Node cannot."""
    return f"host-1h{host.id}"
