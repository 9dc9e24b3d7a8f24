"""Launch configs and configuration files for the containers of the Kubernetes control plane. Pure.

Each container uses the host's network and sets its entry point, since those of the official images differ.
"""

import base64
import hashlib
from collections.abc import Mapping
from pathlib import Path

import msgspec

from node.capabilities.orchestrators.kubernetes import layout
from node.capabilities.orchestrators.kubernetes.layout import Component, container_path
from node.model import Host, KubernetesRelease, LaunchConfig
from node.model.kubernetes_release import image_of

API_COMPONENTS: tuple[Component, ...] = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
"""The components of the control plane other than etcd."""
ETCD_FOLDER, ETCD_CONFIG, ETCD_DATA = "etcd", "config.json", "data"
"""Names of etcd's directory in the host's Kubernetes folder, and of the config file and data directory inside it."""
ENCRYPTION = "encryption.json"
"""Name of the EncryptionConfiguration file in the apiserver's folder."""
_ETCD_MOUNT = "/var/lib/etcd"
_OWN, _KUBECONFIG = container_path(layout.OWN), container_path(layout.KUBECONFIG)

_APISERVER = {
    "secure-port": layout.API_PORT,
    "etcd-servers": f"https://127.0.0.1:{layout.ETCD_PORT}",
    "etcd-cafile": container_path(layout.ETCD_CA),
    **dict.fromkeys(("etcd-certfile", "etcd-keyfile"), container_path(layout.ETCD_CLIENT)),
    **dict.fromkeys(("tls-cert-file", "tls-private-key-file"), _OWN),
    **dict.fromkeys(("client-ca-file", "kubelet-certificate-authority"), container_path(layout.CA)),
    **dict.fromkeys(("kubelet-client-certificate", "kubelet-client-key"), container_path(layout.KUBELET_CLIENT)),
    **dict.fromkeys(("proxy-client-cert-file", "proxy-client-key-file"), container_path(layout.FRONT_PROXY_CLIENT)),
    "kubelet-preferred-address-types": "InternalIP",
    "service-account-key-file": container_path(layout.ACCOUNTS_PUBLIC_KEY),
    "service-account-signing-key-file": container_path(layout.ACCOUNTS_KEY),
    "service-account-issuer": f"https://kubernetes.default.svc.{layout.DOMAIN}",
    "service-cluster-ip-range": layout.SERVICE_NETWORK,
    "authorization-mode": "Node,RBAC",
    # By `externalIPs`, a restricted member could take the traffic to any address.
    "enable-admission-plugins": "NodeRestriction,DenyServiceExternalIPs",
    "shutdown-watch-termination-grace-period": "1s",
    "allow-privileged": "true",
    "encryption-provider-config": container_path(ENCRYPTION),
    "requestheader-client-ca-file": container_path(layout.FRONT_PROXY_CA),
    "requestheader-allowed-names": layout.FRONT_PROXY_NAME,
    "requestheader-username-headers": "X-Remote-User",
    "requestheader-group-headers": "X-Remote-Group",
}
_FLAGS: Mapping[Component, Mapping[str, object]] = {
    "etcd": {"config-file": f"{_ETCD_MOUNT}/{ETCD_CONFIG}"},
    "kube-apiserver": _APISERVER,
    "kube-controller-manager": {
        "kubeconfig": _KUBECONFIG,
        "use-service-account-credentials": "true",
        "service-account-private-key-file": container_path(layout.ACCOUNTS_KEY),
        "root-ca-file": container_path(layout.CA),
        "secure-port": 0,
    },
    "kube-scheduler": {"kubeconfig": _KUBECONFIG, "secure-port": 0},
    # With the last five it changes no settings of the kernel, and so needs no privileges.
    "kube-proxy": {
        "kubeconfig": _KUBECONFIG,
        "proxy-mode": "iptables",
        "iptables-localhost-nodeports": "false",
        "conntrack-max-per-core": 0,
        "conntrack-tcp-timeout-established": 0,
        "conntrack-tcp-timeout-close-wait": 0,
        "oom-score-adj": 0,
    },
}


def service_name(component: Component, host: Host) -> str:
    """Return the name of the Corral service that runs `component` on `host`, such as `etcd-1h3`."""
    return f"{component}-1h{host.id}"


def launch_of(component: Component, release: KubernetesRelease, host: Host, folder: Path, pods: str) -> LaunchConfig:
    """Return the container configuration (image, flags, mounts) with which `host` runs `component`.

    `folder` is the host's Kubernetes folder, with certificates and etcd's data. `pods` is the CIDR of all pod
    addresses.
    """
    flags, volumes = dict(_FLAGS[component]), [f"{layout.component_folder(folder, component)}:{layout.MOUNT}:ro"]
    if component == "etcd":
        volumes.append(f"{folder / ETCD_FOLDER}:{_ETCD_MOUNT}")
    elif component == "kube-apiserver":
        flags["advertise-address"] = host.address
    elif component == "kube-proxy":
        flags |= {"cluster-cidr": pods, "hostname-override": layout.node_name(host)}
    return LaunchConfig(
        image_uuid=f"docker:{image_of(release, component)}",
        entry_point=(f"/usr/local/bin/{component}",),
        command=tuple(f"--{name}={value}" for name, value in flags.items()),
        data_volumes=tuple(volumes),
        network_mode="host",
        user="0",
        cap_add=("NET_ADMIN",) if component == "kube-proxy" else (),
        log_driver="json-file",
        log_options={"max-size": "10m", "max-file": "2"},
        requested_host_id=host.id,
        is_system=True,
    )


def peer_url(address: str) -> str:
    """Return where other members reach the etcd of a host."""
    return f"https://{address}:{layout.ETCD_PEER_PORT}"


def etcd_config(name: str, address: str, cluster: str, peers: Mapping[str, str], *, is_new: bool) -> bytes:
    """Return the configuration file for the etcd member `name` at the IP `address`.

    `cluster` is the `initial-cluster-token`, and `peers` maps the names of the other members to their addresses.
    `is_new` bootstraps a new etcd cluster. If it is false and `peers` is empty, etcd starts only if it has data.
    """
    tls = {
        "cert-file": _OWN,
        "key-file": _OWN,
        "trusted-ca-file": container_path(layout.ETCD_CA),
        "client-cert-auth": True,
    }
    members = {**peers, name: address}
    settings = {
        "name": name,
        "data-dir": f"{_ETCD_MOUNT}/{ETCD_DATA}",
        **dict.fromkeys(("listen-client-urls", "advertise-client-urls"), f"https://127.0.0.1:{layout.ETCD_PORT}"),
        "listen-peer-urls": peer_url("0.0.0.0"),  # Behind NAT, the host's address is on none of its interfaces.
        "initial-advertise-peer-urls": peer_url(address),
        "initial-cluster": ",".join(f"{each}={peer_url(at)}" for each, at in members.items()),
        "initial-cluster-state": "new" if is_new else "existing",
        "initial-cluster-token": cluster,
        **dict.fromkeys(("client-transport-security", "peer-transport-security"), tls),
        **dict.fromkeys(("enable-grpc-gateway", "strict-reconfig-check", "pre-vote"), True),
        "snapshot-count": 10000,
        "logger": "zap",
    }
    return msgspec.json.encode(settings)


def encryption_config(accounts_key: bytes) -> bytes:
    """Return the EncryptionConfiguration with which the apiserver encrypts Secrets in etcd.

    The encryption key is derived from `accounts_key`, the signing key for service account tokens, which all hosts of
    the control plane share.
    """
    key = base64.b64encode(hashlib.sha256(b"secrets in etcd\n" + accounts_key).digest()).decode()
    secrets = {"resources": ["secrets"], "providers": [{"secretbox": {"keys": [{"name": "1", "secret": key}]}}]}
    kind = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
    return msgspec.json.encode({**kind, "resources": [secrets]})
