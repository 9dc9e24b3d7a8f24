"""Stops all Kubernetes pods of a host, or removes them with their leftovers.

The removal is a separate program (`python -m`), since it must run outside the sandbox of Corral's systemd unit. It
works without containerd and the kubelet, and may be repeated. It deletes no directory while anything is mounted below
it: that could be a user's data.
"""

import hashlib
import os
import re
import shutil
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from node.capabilities.orchestrators.kubernetes import layout
from node.capabilities.orchestrators.kubernetes.files import NETWORK_NAME
from node.capabilities.orchestrators.kubernetes.programs import (
    HostProgram,
    all_processes,
    call,
    command_line_of,
    find_processes,
    terminate_processes,
)
from node.config import KUBELET_MARK
from node.installation.unit import SYSTEMD
from node.ports import OrchestratorError

_CHAINS = ("KUBE-", "CNI-HOSTPORT-", "CNI-DN-")
_CGROUP_ROOT = re.compile(r"""(?:--cgroup-root=|cgroupRoot["']?: {0,9}["']?)/([\w./-]{1,200})""")
_OCTAL = re.compile(rb"\\([0-7]{3})")
_LOGS = ("/var/log/pods", "/var/log/containers")


def remove_pods(folder: Path) -> None:
    """Stop the kubelet, containerd and all pods, and remove their mounts, data, cgroups and iptables rules.

    `folder` is Corral's Kubernetes folder on this host; only containerd's data is deleted from it. Raises
    OrchestratorError or OSError.
    """
    kubelet = HostProgram("kubelet", folder)
    kubelet_settings = [
        *command_line_of(kubelet.find() or 0),
        *(each.read_text() for each in layout.KUBELET_DROP_INS.glob("*.conf")),
    ]
    kubelet.stop()
    HostProgram("containerd", folder).stop()
    _end_shims()
    of_kubelet = [each for each in layout.KUBELET_ROOT.glob("*") if each != KUBELET_MARK]
    delete_trees([*of_kubelet, folder / "containerd", layout.RUNTIME, *map(Path, _LOGS)])
    for result in Path("/var/lib/cni/results").glob(f"{NETWORK_NAME}-*-eth0"):
        result.with_name(f"cni-loopback-{result.name.split('-')[1]}-lo").unlink(missing_ok=True)
        result.unlink()
    _remove_cgroups(next(iter(_CGROUP_ROOT.findall(" ".join(kubelet_settings))), ""))
    for program in filter(shutil.which, ("iptables", "ip6tables")):
        with suppress(OrchestratorError):  # A kernel may lack IPv6; rules that stay lead to nothing.
            call([f"{program}-restore", "--wait", "--noflush"], undo_rules(call([f"{program}-save"])))
    KUBELET_MARK.unlink()
    with suppress(OSError):  # It may be a disk of its own.
        layout.KUBELET_ROOT.rmdir()


def stop_pods(folder: Path) -> None:
    """Stop the kubelet and the processes of all pods. Their files stay, and a new kubelet restarts them."""
    HostProgram("kubelet", folder).stop()
    terminate_processes(_children_of(list(_find_shims())))


def _find_shims() -> dict[int, list[str]]:
    found = {pid: command_line_of(pid) for pid in find_processes(str(layout.CONTAINERD_SOCKET))}
    return {pid: words for pid, words in found.items() if "-id" in words[:-1]}


def _end_shims() -> None:
    shims = _find_shims()
    # First those that the shims have started, which may want to write their data; then what these have left.
    terminate_processes(_children_of(list(shims)))
    below, level = [], list(shims)
    while level := _children_of(level):
        below += level
    terminate_processes([*below, *shims])
    for words in shims.values():
        name = f"{layout.CONTAINERD_SOCKET}/k8s.io/{words[words.index('-id') + 1]}"
        Path("/run/containerd/s", hashlib.sha256(name.encode()).hexdigest()).unlink(missing_ok=True)


def _children_of(parents: Sequence[int]) -> list[int]:
    found = []
    for pid in all_processes():
        with suppress(OSError):
            if int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[1]) in parents:
                found.append(pid)
    return found


def delete_trees(tops: Sequence[Path]) -> None:
    """Unmount everything below the paths `tops`, and then delete them recursively. Symlinks in `tops` are skipped."""
    tops = [top.resolve() for top in tops if not top.is_symlink()]
    for mount_point in sorted(_mounts_in(tops), key=lambda path: len(path.parts)):
        # Private first: or what is mounted inside a user's folder would be unmounted there too.
        with suppress(OrchestratorError):  # It has gone with one above it.
            call(["mount", "--no-canonicalize", "--make-rprivate", str(mount_point)])
            call(["umount", "--no-canonicalize", "--internal-only", "--lazy", str(mount_point)])
    for mount_point in _mounts_in(tops):
        raise OrchestratorError(f"{mount_point} is still mounted, so nothing is deleted: try `umount {mount_point}`")
    for top in filter(Path.exists, tops):
        (shutil.rmtree if top.is_dir() else os.unlink)(top)


def _mounts_in(tops: Sequence[Path]) -> Iterator[Path]:
    return (mount_point for mount_point, _ in _mounts() if any(mount_point.is_relative_to(top) for top in tops))


def _mounts() -> Iterator[tuple[Path, bytes]]:
    for line in Path("/proc/self/mounts").read_bytes().splitlines():
        _, mount_point, kind, *_ = line.split(b" ")
        yield Path(os.fsdecode(_OCTAL.sub(lambda match: bytes([int(match[1], 8)]), mount_point))), kind


def _remove_cgroups(root: str) -> None:
    if SYSTEMD.exists():
        with suppress(OrchestratorError):
            call(["systemctl", "stop", "kubepods.slice"])
    for hierarchy in (mount_point for mount_point, kind in _mounts() if kind in (b"cgroup", b"cgroup2")):
        for name in ("kubepods", "kubepods.slice"):
            for group, _, _ in os.walk(hierarchy / root / name, topdown=False):
                with suppress(OSError):
                    os.rmdir(group)


def undo_rules(saved: str) -> str:
    """Return the input for `iptables-restore --noflush` that deletes Kubernetes' chains and the jumps to them.

    `saved` is the output of `iptables-save`.
    """
    lines, chains = [], []
    for line in saved.splitlines():
        words = line.split()
        if line.startswith("*"):
            lines.append(line)
        elif line.startswith(":") and line[1:].startswith(_CHAINS):
            chains.append(words[0][1:])
            lines.append(f":{chains[-1]} - [0:0]")  # Declaring a chain empties it.
        elif line.startswith("-A ") and words[1] not in chains and words[-2] == "-j" and words[-1] in chains:
            lines.append(f"-D{line[2:]}")
        elif line == "COMMIT":
            lines += [*(f"-X {chain}" for chain in chains), line]
            chains = []
    return "".join(f"{line}\n" for line in lines)


if __name__ == "__main__":
    try:
        remove_pods(Path(KUBELET_MARK.read_text()))
    except (OrchestratorError, OSError) as error:
        sys.exit(str(error))
