"""Makes lab hosts fit for Kubernetes: `scripts/lab up 3 --kubernetes`, or `Lab.up(3, with_kubernetes=True)`.

The programs are conda-forge's, kept in the lab's cache.  A host gets kubelet, kubectl and helm in /usr/local/bin and
the CNI plugins in /opt/cni/bin.  Images are pulled as anywhere else, from a registry on the switch that goes by the
public names.  A kubelet takes the whole machine for its own, so each host has stand-ins for what it would change.
"""

import fcntl
import hashlib
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from scripts.lablib import cgroups, conda, ground, layout as names, procs
from scripts.lablib.errors import LabError
from scripts.lablib.imagetar import Image, write_archive
from scripts.lablib.layout import cache_folder
from scripts.lablib.space import Space

VERSION = "1.34.3"
SHIELDED = {
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1000000,
    "kernel/keys/root_maxbytes": 25000000,
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
}
"""What a kubelet writes to /proc/sys unless it reads these values."""

_PACKAGES = (
    *(f"kubernetes-{part}={VERSION}" for part in ("server", "node", "client")),
    *("etcd", "cni-plugins", "coredns", "kubernetes-helm"),
)
_REGISTRIES = ("registry.k8s.io", "registry-1.docker.io")
_HERE = Path(__file__).parent

# The options of the kubelet count for more than its file of settings.
_HOST = """
cd {folder}
for each in /opt /usr/local/bin; do
    mkdir -p upper$each work$each
    mount -t overlay -o lowerdir=$each,upperdir=$PWD/upper$each,workdir=$PWD/work$each overlay $each
done
for each in /var/log /var/lib/kubelet; do
    mkdir -p own$each $each
    mount --bind own$each $each
done
mkdir -p /opt/cni/bin /run/shield
mount --bind -o ro {programs}/../lib/cni /opt/cni/bin
for each in {shielded}; do
    [ -e /proc/sys/${{each%=*}} ] || continue
    file=$(mktemp -p /run/shield)
    echo ${{each#*=}} >$file
    mount --bind $file /proc/sys/${{each%=*}}
done
mount --make-rshared /
ln -sf {programs}/kubectl {programs}/helm /usr/local/bin
rm -f /usr/local/bin/kubelet
cat >/usr/local/bin/kubelet <<'END'
#!/bin/sh
exec {programs}/kubelet "$@" --cgroup-root=/{cgroup} --volume-plugin-dir=/var/lib/kubelet/volume-plugins
END
chmod +x /usr/local/bin/kubelet
touch /run/shield/done
"""


def programs(say: Callable[[str], None] = lambda line: None) -> Path:
    """Return the folder with kubectl, helm, etcd, kube-apiserver and the others, installing them first if need be."""
    return conda.install(f"kubernetes-{VERSION}", _PACKAGES, say) / "bin"


def serve_images(switch: Space, others: Path, say: Callable[[str], None]) -> None:
    """Start the registry unless it runs, with the images of Kubernetes and those of the archive `others`."""
    if procs.listens(switch.holder, 443):
        return
    ground.install({"openssl": "openssl"}, say)
    archive, folder = _archive(say), switch.layout.folder
    key, certificate = folder / "registry.pem", folder / "registry.crt"
    if not certificate.exists():
        alternatives = "subjectAltName=" + ",".join(f"DNS:{name}" for name in _REGISTRIES)
        kind = ["-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=lab"]
        _run(["openssl", "req", *kind, "-addext", alternatives, "-keyout", str(key), "-out", str(certificate)])
        key.write_text(key.read_text() + certificate.read_text())
    argv = [sys.executable, "-I", "-S", _HERE / "registry.py", names.SWITCH_ADDRESS, key, others, archive]
    log = switch.layout.log_path(switch.host, "registry")
    switch.detach([str(word) for word in argv], log, env={"PATH": os.defpath})
    if not procs.wait_until(lambda: procs.listens(switch.holder, 443), timeout=30):
        raise LabError(f"the lab's registry does not start; see {log}")


def equip(space: Space) -> None:
    """Shield the machine from a host's kubelet, and only then give it one; needed after each boot."""
    layout = space.layout
    cgroup = f"{layout.cgroup}/{space.host}"
    _make_cgroup(cgroup)
    if not space.path("/run/shield/done").exists():
        folder = layout.host_folder(space.host) / "kubernetes"
        folder.mkdir(exist_ok=True)
        shielded = " ".join(f"{name}={value}" for name, value in SHIELDED.items())
        paths = {"folder": shlex.quote(str(folder)), "programs": shlex.quote(str(programs()))}
        space.script(_HOST.format(**paths, shielded=shielded, cgroup=cgroup))
    # Docker may have read the system's authorities already.
    for place in ("ssl/certs", *(f"docker/certs.d/{name}" for name in (*_REGISTRIES, "docker.io"))):
        space.path(f"/etc/{place}").mkdir(parents=True, exist_ok=True)
        shutil.copyfile(layout.folder / "registry.crt", space.path(f"/etc/{place}/lab.crt"))


def hosts_line() -> str:
    """Return the line of /etc/hosts that leads to the lab's registry."""
    return " ".join((names.SWITCH_ADDRESS, *_REGISTRIES))


def _make_cgroup(name: str) -> None:
    for hierarchy in cgroups.hierarchies():
        for folder in ((hierarchy / name).parent, hierarchy / name):
            folder.mkdir(exist_ok=True)
            # Version 1 lets no process into a cpuset that has no processors.
            for file in (folder / "cpuset.cpus", folder / "cpuset.mems"):
                if (above := folder.parent / file.name).exists() and file.exists() and not file.read_text().strip():
                    file.write_text(above.read_text())


def _cache() -> Path:
    cache = cache_folder()
    cache.mkdir(parents=True, exist_ok=True)
    return cache


def _archive(say: Callable[[str], None]) -> Path:
    """Return the stand-ins for the images of Kubernetes, building them first if there are none for this recipe."""
    source = programs(say)
    path = _cache() / f"kubernetes-images-{hashlib.sha256(Path(__file__).read_bytes()).hexdigest()[:16]}.tar"
    with (_cache() / "kubernetes.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not path.exists():
            say("building stand-ins for the images of Kubernetes (once)")
            ground.install(ground.BUILD_PROGRAMS, say)
            for old in _cache().glob("kubernetes-images-*"):
                old.unlink()
            with tempfile.TemporaryDirectory(prefix="build-", dir=_cache()) as work:
                write_archive(Path(work, "all.tar"), _images(source, Path(work)))
                Path(work, "all.tar").rename(path)
    return path


def _images(source: Path, work: Path) -> list[Image]:
    """As the official images, these have no shell, and their programs are in the same places."""
    base, pause, iptables = work / "base", work / "pause", work / "iptables"
    for folder in (base / "tmp", base / "run", base / "etc", pause):
        folder.mkdir(parents=True)
    _run(["musl-gcc", "-static", "-Os", "-s", "-o", str(pause / "pause"), str(_HERE / "standins" / "pause.c")])
    multi = Path(shutil.which("iptables", path="/usr/sbin:/sbin") or "").resolve()
    _copy(multi, iptables, str(multi))
    for extension in Path("/usr/lib").glob("*/xtables/*.so"):
        _copy(extension, iptables, str(extension), with_libraries=extension.name == "libxt_statistic.so")
    for name in ("iptables", "ip6tables"):
        for ending in ("", "-save", "-restore"):
            (iptables / "usr/sbin" / f"{name}{ending}").symlink_to(multi)
    # The programs of Kubernetes need the loader although ldd calls them static.
    _copy(multi, base, "")
    images = [Image("pause:any", (pause,), ("/pause",))]
    for name in ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy"):
        _copy(source / name, work / name, f"/usr/local/bin/{name}")
        layers = (base, iptables, work / name) if name == "kube-proxy" else (base, work / name)
        images.append(Image(f"{name}:any", layers, (name,)))
    _copy(source / "etcdctl", work / "etcd", "/usr/local/bin/etcdctl")
    _copy(source / "coredns", work / "coredns", "/coredns")
    return [*images, Image("coredns/coredns:any", (base, work / "coredns"), ("/coredns",))]


def _copy(program: Path, layer: Path, place: str, *, with_libraries: bool = True) -> None:
    """Copy a program to its place in a layer, if it has one, and the libraries that it needs to theirs."""
    files = {place: str(program)} if place else {}
    if with_libraries:
        listing = subprocess.run(["ldd", str(program)], capture_output=True, text=True, check=False).stdout
        files |= {word: word for word in listing.split() if word.startswith("/")}
    for inside, outside in files.items():
        target = layer / os.path.normpath(inside).lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(outside, target)


def _run(argv: Sequence[str]) -> None:
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    if done.returncode:
        raise LabError(f"{' '.join(argv)} failed:\n{(done.stderr or done.stdout).strip()}")
