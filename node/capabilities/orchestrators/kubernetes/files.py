"""Renders the configuration files of containerd, the kubelet and the CNI plugins. Pure; YAML is written as JSON."""

import json
from dataclasses import dataclass
from pathlib import Path

from node.capabilities.orchestrators.kubernetes import layout
from node.state.resources.addresses import parse_subnet

NETWORK_NAME = "corral"
"""The name of the CNI network to which pods are attached."""
MAX_PODS = 110


@dataclass(frozen=True, slots=True, kw_only=True)
class HostSetup:
    """The host-specific inputs of the configuration files."""

    folder: Path
    """The host's Kubernetes folder, with certificates, CNI configuration and containerd's data."""
    subnet: str
    """This host's part of Corral's overlay network, as a CIDR; pods get their addresses from it."""
    bridge: str
    """The name of the Linux bridge of Corral's overlay network."""
    mtu: int
    pause_image: str
    plugins: Path
    """The directory of the CNI plugin binaries."""
    resolver_file: str
    """The path of the resolv.conf that the kubelet uses as its `resolvConf`."""
    has_systemd_cgroups: bool
    may_lower_oom_scores: bool
    """Whether the host has CAP_SYS_RESOURCE, which containerd needs to lower a container's OOM score."""


def render_containerd(setup: HostSetup) -> str:
    """Return containerd's TOML configuration, in format version 2, which containerd 1.6 to 2 read.

    Nothing is shared with Docker's containerd.
    """
    cri, text = 'plugins."io.containerd.grpc.v1.cri"', _literal
    return f"""version = 2
root = {text(setup.folder / "containerd")}
state = {text(layout.RUNTIME)}
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.nri.v1.nri"]
[grpc]
address = {text(layout.CONTAINERD_SOCKET)}
[{cri}]
sandbox_image = {text(setup.pause_image)}
restrict_oom_score_adj = {text(not setup.may_lower_oom_scores)}
netns_mounts_under_state_dir = true
[{cri}.registry]
config_path = "/etc/containerd/certs.d:/etc/docker/certs.d"
# The transfer service, which pulls from containerd 2.1 on, would take that list for the name of one folder.
[plugins."io.containerd.cri.v1.images"]
use_local_image_pull = true
[{cri}.cni]
bin_dir = {text(setup.plugins)}
conf_dir = {text(setup.folder / "cni")}
[{cri}.containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
[{cri}.containerd.runtimes.runc.options]
Root = {text(layout.RUNTIME / "runc")}
SystemdCgroup = {text(setup.has_systemd_cgroups)}
"""


def render_kubelet(setup: HostSetup) -> str:
    """Return the KubeletConfiguration."""
    own = layout.component_folder(setup.folder, "kubelet")
    settings = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "containerRuntimeEndpoint": f"unix://{layout.CONTAINERD_SOCKET}",
        "authentication": {"x509": {"clientCAFile": own / layout.CA}},
        "tlsCertFile": own / layout.OWN,
        "tlsPrivateKeyFile": own / layout.OWN,
        "clusterDNS": [layout.DNS_ADDRESS],
        "clusterDomain": layout.DOMAIN,
        "resolvConf": setup.resolver_file,
        "cgroupDriver": "systemd" if setup.has_systemd_cgroups else "cgroupfs",
        "failSwapOn": False,
        "healthzPort": 0,
        "maxPods": min(MAX_PODS, len(parse_subnet(setup.subnet).pod_offsets)),
        "volumePluginDir": layout.KUBELET_ROOT / "volume-plugins",
    }
    return _literal(settings)


def render_network(setup: HostSetup) -> str:
    """Return the CNI configuration list.

    It attaches pods to the bridge of Corral's overlay network, so they use the overlay's routes and masquerading.
    """
    subnet = parse_subnet(setup.subnet)
    first, last = (subnet.address(subnet.pod_offsets[end]) for end in (0, -1))
    addresses = {
        "type": "host-local",
        "ranges": [[{"subnet": setup.subnet, "rangeStart": first, "rangeEnd": last, "gateway": subnet.address(1)}]],
        "routes": [{"dst": "0.0.0.0/0", "gw": subnet.address(1)}],
        "dataDir": layout.RUNTIME / "addresses",
    }
    bridge = {"type": "bridge", "bridge": setup.bridge, "mtu": setup.mtu, "hairpinMode": True, "ipam": addresses}
    ports = {"type": "portmap", "capabilities": {"portMappings": True}}
    return _literal({"cniVersion": "1.0.0", "name": NETWORK_NAME, "plugins": [bridge, ports]})


def render_kubeconfig(server: str) -> str:
    """Return a kubeconfig for the apiserver URL `server`. It expects the certificates in its own directory."""
    user = {"client-certificate": layout.OWN, "client-key": layout.OWN}
    settings = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "own", "cluster": {"server": server, "certificate-authority": layout.CA}}],
        "users": [{"name": "own", "user": user}],
        "contexts": [{"name": "own", "context": {"cluster": "own", "user": "own"}}],
        "current-context": "own",
    }
    return _literal(settings)


def _literal(value: object) -> str:
    """Return a value as JSON, which for strings and booleans is also valid TOML."""
    return json.dumps(value, indent=1, default=str, ensure_ascii=False)
