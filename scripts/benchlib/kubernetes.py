"""Kubernetes set up by hand on the hosts of a lab, for comparison: as fast as a careful script gets.

Programs, images, flags and files are Corral's own, and pods are on its overlay.  All hosts work at once, etcd starts
with all its members, and no program starts before what it needs is there, so none waits out a back-off.
"""

import shlex
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import cast

from node.capabilities.orchestrators.kubernetes import addons, components, files, layout, pki
from node.capabilities.orchestrators.kubernetes.keeper import PAUSE_IMAGE
from node.model import Host
from node.model.kubernetes_release import DEFAULT_RELEASE, image_of
from protocol.pki import utc
from scripts.lablib import Lab

FOLDER = Path("/var/lib/corral/by-hand")
"""The rest of a lab host's /var/lib is an overlay, on which containerd cannot mount its own."""
OVERLAY, BRIDGE = "10.42.0.0/16", "corral0"
PATIENCE = 900.0

_SCRIPT = """
cd {folder}
setsid --fork containerd --config=containerd.conf >containerd.log 2>&1
ip route add {services} dev {bridge} src {gateway}
iptables -I DOCKER-USER -d {overlay} -m conntrack --ctstate DNAT -j ACCEPT
echo 1 >/proc/sys/net/bridge/bridge-nf-call-iptables
for image in {later_images}; do docker pull -q $image & done
{etcd}
until curl -fsm 2 --cacert pki/corral/etcd-ca.crt --cert pki/corral/etcd-client.pem https://127.0.0.1:2379/health
do sleep 0.2; done
{kube-apiserver}
until curl -fskm 2 https://127.0.0.1:6443/readyz; do sleep 0.2; done
setsid --fork kubelet --config=kubelet.conf --kubeconfig={folder}/pki/kubelet/kubeconfig \\
    --hostname-override={node} --node-ip={address} >kubelet.log 2>&1
{kube-controller-manager} &
{kube-scheduler} &
{kube-proxy} &
"""
_PROGRAMS: tuple[layout.Component, ...] = ("etcd", *components.API_COMPONENTS, "kube-proxy")


def administrator(folder: Path, address: str) -> str:
    """Return a kubectl that goes straight to an apiserver, with a certificate of the group system:masters."""
    own = layout.component_folder(folder, "kube-apiserver")
    keys = f"--client-certificate={own / layout.KUBELET_CLIENT} --client-key={own / layout.KUBELET_CLIENT}"
    server = f"--server=https://{address}:{layout.API_PORT} --certificate-authority={own / layout.CA}"
    return f"kubectl --kubeconfig=/dev/null {server} {keys}"


def set_up(lab: Lab, hosts: Sequence[str], manifest: str) -> None:
    """Make all hosts control hosts and nodes; the first applies CoreDNS and a manifest once its apiserver is ready."""
    authorities = pki.read_authorities(pki.make_authorities(time.time_ns() // 1_000_000))
    peers = {host: lab.address(host) for host in hosts}
    objects = addons.render_addons(DEFAULT_RELEASE.image_prefix)
    named = "metadata: {namespace: kube-system, name:"
    dns = [text.replace("metadata: {name:", named) for path, text in objects.items() if path.endswith("dns")]

    def on(host: str) -> None:
        row = cast(Host, SimpleNamespace(id=hosts.index(host) + 1, address=peers[host]))
        gateway = lab.exec(host, ["ip", "-4", "-brief", "address", "show", BRIDGE]).stdout.split()[2].partition("/")[0]
        contents = {
            **_certificates(row, authorities),
            **_settings(lab, host, gateway),
            "etcd/config.json": components.etcd_config(host, row.address, "by-hand", peers, is_new=True),
            "all.yaml": "\n---\n".join([*dns, manifest]).encode(),
        }
        for name, content in contents.items():
            path = lab.space(host).path(str(FOLDER / name))
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
        apply = f"{administrator(FOLDER, '127.0.0.1')} apply -f all.yaml\n" if host == hosts[0] else ""
        lab.exec(host, ["sh", "-ec", f"{_script(row, gateway)}{apply}wait"], timeout=PATIENCE)

    with ThreadPoolExecutor() as pool:
        list(pool.map(on, hosts))


def _certificates(host: Host, authorities: pki.KubeAuthorities) -> dict[str, bytes]:
    made = {}
    for leaf in layout.leaves_of(layout.node_name(host), host.address):
        own = f"pki/{leaf.component}"
        made[f"{own}/{leaf.file}"] = pki.ensure_leaf(b"", leaf, authorities, utc(time.time()))
        made[f"{own}/{layout.KUBECONFIG}"] = files.render_kubeconfig(f"https://127.0.0.1:{layout.API_PORT}").encode()
        made |= {f"{own}/{name}": authorities.certificates[signer].encode() for signer, name in layout.CA_FILES.items()}
    key = authorities.accounts_key
    return made | {
        f"pki/kube-apiserver/{layout.ACCOUNTS_KEY}": key.encode(),
        f"pki/kube-apiserver/{layout.ACCOUNTS_PUBLIC_KEY}": pki.public_half(key),
        f"pki/kube-apiserver/{components.ENCRYPTION}": components.encryption_config(key.encode()),
        f"pki/kube-controller-manager/{layout.ACCOUNTS_KEY}": key.encode(),
    }


def _settings(lab: Lab, host: str, gateway: str) -> dict[str, bytes]:
    setup = files.HostSetup(
        folder=FOLDER,
        subnet=f"{gateway.rpartition('.')[0]}.0/24",
        bridge=BRIDGE,
        mtu=int(lab.exec(host, ["cat", f"/sys/class/net/{BRIDGE}/mtu"]).stdout),
        pause_image=f"{DEFAULT_RELEASE.image_prefix}/{PAUSE_IMAGE}",
        plugins=layout.CNI_FOLDERS[0],
        resolver_file="/etc/resolv.conf",
        has_systemd_cgroups=False,
        may_lower_oom_scores=False,
    )
    return {
        "containerd.conf": files.render_containerd(setup).encode(),
        "kubelet.conf": files.render_kubelet(setup).encode(),
        "cni/10-pods.conflist": files.render_network(setup).encode(),
    }


def _script(host: Host, gateway: str) -> str:
    words = {
        "folder": FOLDER,
        "services": layout.SERVICE_NETWORK,
        "bridge": BRIDGE,
        "gateway": gateway,
        "overlay": OVERLAY,
        "later_images": " ".join(image_of(DEFAULT_RELEASE, each) for each in _PROGRAMS[1:]),
        "node": layout.node_name(host),
        "address": host.address,
    }
    return _SCRIPT.format_map(words | {each: _docker_run(each, host) for each in _PROGRAMS})


def _docker_run(component: layout.Component, host: Host) -> str:
    launch = components.launch_of(component, DEFAULT_RELEASE, host, FOLDER, OVERLAY)
    options = [
        *(f"--volume={each}" for each in launch.data_volumes),
        *(f"--cap-add={each}" for each in launch.cap_add),
        f"--entrypoint=/usr/local/bin/{component}",
    ]
    run = ["docker", "run", "--detach", "--restart=always", "--network=host", "--user=0", f"--name={component}"]
    return shlex.join([*run, *options, image_of(DEFAULT_RELEASE, component), *(launch.command or ())])
