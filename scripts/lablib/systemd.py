"""Boots a real systemd on a lab host, as PID 1 of further namespaces, with only a journal and Docker as its units.

It sees none of the machine's units, devices or cgroups, and cannot write to /proc/sys except for its own network.
/opt, /usr/local and /etc/systemd/system are empty folders of the host, which outlast a new boot.
"""

import shlex
import subprocess
from collections.abc import Mapping

from scripts.lablib import engine, ground, layout as names, procs
from scripts.lablib.errors import LabError
from scripts.lablib.lab import Lab
from scripts.lablib.space import Space

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_PROGRAM = "/lib/systemd/systemd"

_ENTER = """
for each in /sys/fs/cgroup/*/ /sys/fs/cgroup/; do
    [ -e "$each/cgroup.procs" ] && [ ! -e "$each/cpuset.mems" ] || continue
    mkdir -p "$each/{cgroup}/init"
    echo $$ >"$each/{cgroup}/init/cgroup.procs"
done
exec unshare --fork --pid --mount --mount-proc --cgroup sh -euc {boot}
"""
_BOOT = """
cgroups=$(awk '$2 ~ "^/sys/fs/cgroup" && !seen[$2]++ {{ print $3, $4, $2 }}' /proc/self/mounts)
while umount -R /sys/fs/cgroup 2>/dev/null; do :; done
echo "$cgroups" | while read -r kind options folder; do
    mkdir -p "$folder"
    mount -t "$kind" -o "$options" "$kind" "$folder"
done
mount -o remount,bind,ro /sys
mount --bind /proc/sys /proc/sys
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,ro /proc/sys
for each in /opt /usr/local/bin /etc/systemd/system /var/log; do
    mkdir -p {folder}/systemd$each
    mount --bind {folder}/systemd$each $each
done
mount -t tmpfs -o mode=755 tmpfs /run
mkdir /run/dev /run/units
mount -t tmpfs -o mode=755 tmpfs /run/dev
mkdir /run/dev/net /run/dev/pts /run/dev/shm
for each in null zero full random urandom tty net/tun; do cp -a /dev/$each /run/dev/$each; done
mount -t devpts -o newinstance,ptmxmode=666 devpts /run/dev/pts
ln -s pts/ptmx /run/dev/ptmx
mount --move /run/dev /dev
cd /run/units
cp /lib/systemd/system/systemd-journald.service /lib/systemd/system/systemd-journald.socket .
for each in sysinit basic network-online shutdown; do echo '[Unit]' >$each.target; done
printf '[Unit]\\nWants=systemd-journald.service docker.service\\n' >multi-user.target
printf '[Unit]\\nWants=containerd.service\\nAfter=containerd.service\\n' >docker.service
printf '[Service]\\nType=notify\\nKillMode=process\\nExecStart=%s\\n' {dockerd} >>docker.service
{engine}
cd /
mount --make-rshared /
exec env -i container=lab SYSTEMD_UNIT_PATH=/etc/systemd/system:/run/units SYSTEMD_GENERATOR_PATH=/run/none \\
    {program} --unit=multi-user.target
"""
_CONTAINERD_STORE = f"""
echo {shlex.quote(engine.CONTAINERD_CONFIG)} >/run/containerd.toml
echo {shlex.quote(engine.STORE_CONFIG)} >/run/daemon.json
printf '[Service]\\nType=notify\\nKillMode=process\\n' >containerd.service
echo 'ExecStart=containerd --config=/run/containerd.toml' >>containerd.service
"""


class SystemdHost:
    """A lab host whose Docker and commands are under systemd. It keeps its release of Docker, and its images."""

    def __init__(self, lab: Lab, host: str) -> None:
        ground.install({"systemctl": "systemd", "sudo": "sudo", "curl": "curl"}, lambda _: None)
        self.lab, self.host = lab, host
        self.boot()

    def boot(self) -> None:
        """Start systemd in place of the host's engine, and wait until Docker answers."""
        self.lab.stop_engine(self.host)
        cgroup = f"{self.lab.layout.cgroup}/{self.host}"
        options = f"--bip={names.engine_bridge(self.host)} --exec-opt=native.cgroupdriver=cgroupfs"
        choice = engine.installed_engine(self.lab.layout, self.host)
        steps = [f"ln -sf {shlex.quote(str(choice.programs))}/* /usr/local/bin"] if choice.programs else []
        if choice.has_containerd_store:
            steps.append(_CONTAINERD_STORE)
            options = " ".join((options, *engine.STORE_OPTIONS))
        dockerd = shlex.quote(f"dockerd {options} --cgroup-parent=/{cgroup}")
        folder = shlex.quote(str(self.lab.layout.host_folder(self.host)))
        boot = _BOOT.format(folder=folder, dockerd=dockerd, engine="\n".join(steps), program=_PROGRAM)
        log = self.lab.log_path(self.host, "systemd")
        self.lab.detach(self.host, ["sh", "-euc", _ENTER.format(cgroup=cgroup, boot=shlex.quote(boot))], log)
        if not procs.wait_until(lambda: (space := self._find()) is not None and engine.is_up(space), timeout=60):
            raise LabError(f"{self.host}: systemd does not start Docker: {log.read_text(errors='replace')}")

    def _find(self) -> Space | None:
        with procs.Namespace(self.lab.space(self.host).holder, "net") as network:
            found = [pid for pid in network.members() if procs.command_line(pid)[:1] == [_PROGRAM]]
        return Space(self.lab.layout, self.host, min(found)) if found else None

    def run(
        self, line: str, *, check: bool = True, env: Mapping[str, str] | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Run a line of shell as root, with its errors in `stdout` too; with `check` a failure is a LabError."""
        if (space := self._find()) is None:
            raise LabError(f"{self.host}: systemd does not run")
        variables = {"PATH": PATH, "HOME": str(self.lab.layout.home(self.host)), **(env or {})}
        done = subprocess.run(
            space.enter(["sh", "-c", line], leash="KILL"), env=variables, stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=400, check=False,
        )  # fmt: skip
        if check and done.returncode:
            raise LabError(f"{self.host}: {line}: exit status {done.returncode}\n{done.stdout}")
        return done
