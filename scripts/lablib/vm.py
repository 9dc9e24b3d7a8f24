"""A virtual machine on a lab's switch: QEMU boots a host disk, with DHCP and with user data for cloud-init.

It shows what namespaces cannot: a boot loader, systemd, the kernel's WireGuard, a page cache that is lost.  QEMU
emulates the processor, because KVM hangs on some machines that offer it; so it needs a core, and is 20 times slower.
"""

import json
import shlex
import socket
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from scripts.lablib import ground, layout as names
from scripts.lablib.errors import LabError
from scripts.lablib.lab import Lab
from scripts.lablib.space import Space, find_space

NAME = "vm"
ADDRESS = "10.99.0.100"
DISK_GIB = 8
PROGRAMS: Mapping[str, str] = {
    "qemu-system-x86_64": "qemu-system-x86",
    "qemu-img": "qemu-utils",
    "mformat": "mtools",
    "ssh": "openssh-client",
}
_UEFI = Path("/usr/share/ovmf/OVMF.fd")
_FIRST_IN_LINE = 'echo -10 >/proc/self/autogroup; exec nice -n -10 "$0" "$@"'
"""Gives QEMU its one core.  Where the kernel groups processes by session, `nice` counts only within the session."""
_ENV = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}


@dataclass(frozen=True, slots=True)
class Vm:
    """The one virtual machine of a lab; it ends with the lab."""

    lab: Lab

    @property
    def folder(self) -> Path:
        """Folder with its disks, its key and its logs."""
        return self.lab.layout.folder / NAME

    def prepare(self) -> str:
        """Install what is missing, and return the public key that user data must let log in."""
        ground.install(PROGRAMS, print)
        self.folder.mkdir()
        _run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.folder / "key")
        return (self.folder / "key.pub").read_text().strip()

    def boot(self, disk: Path, user_data: str, *, uefi: bool = False) -> None:
        """Power on with a larger copy of a disk; returns at once."""
        if uefi and not _UEFI.exists():
            ground.apt(["install", "--yes", "--no-install-recommends", "ovmf"])
        own, seed = self.folder / "disk.qcow2", self._write_seed(user_data)
        _run("qemu-img", "create", "-f", "qcow2", "-b", disk.resolve(), "-F", disk.suffix[1:], own, f"{DISK_GIB}G")
        switch = self._switch()
        switch.script("ip tuntap add tap0 mode tap; ip link set tap0 master br0 up")
        dhcp = ["dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--pid-file=", "--user=root", "--port=0"]
        dhcp += ["--leasefile-ro", "--no-ping", "--log-facility=-", f"--dhcp-range={ADDRESS},{ADDRESS},12h"]
        switch.detach([*dhcp, f"--dhcp-option=option:dns-server,{names.SWITCH_ADDRESS}"], self._log("dhcp"), env=_ENV)
        qemu = ["sh", "-c", _FIRST_IN_LINE, "qemu-system-x86_64", "-accel", "tcg", "-m", "4096"]
        qemu += ["-nodefaults", "-display", "none", "-vga", "std", "-serial", f"file:{self._log('console')}"]
        qemu += ["-qmp", f"unix:{self.folder}/qmp,server,nowait", "-device", "virtio-rng-pci"]
        qemu += ["-drive", f"file={own},if=virtio,cache=unsafe", "-drive", f"file={seed},if=virtio,format=raw"]
        qemu += ["-nic", f"tap,ifname=tap0,script=no,downscript=no,model=virtio-net-pci,mac={names.VM_MAC}"]
        switch.detach([*qemu, *(["-bios", str(_UEFI)] if uefi else [])], self._log("qemu"), env=_ENV)

    def run(self, line: str, *, check: bool = True, timeout: float = 300, input: bytes = b"") -> str:
        """Run a line of shell as root, and return what it printed; raises LabError if it fails or takes too long."""
        options = {
            "BatchMode": "yes",
            "LogLevel": "ERROR",
            "StrictHostKeyChecking": "accept-new",
            "UserKnownHostsFile": f"{self.folder}/known_hosts",
            "ConnectTimeout": "30",
            "ServerAliveInterval": "5",
            "ServerAliveCountMax": "12",
            # One connection for all commands, since a login takes seconds.
            "ControlMaster": "auto",
            "ControlPath": f"{self.folder}/ssh",
            "ControlPersist": "600",
        }
        ssh = ["ssh", "-F", "none", "-i", f"{self.folder}/key", *(f"-o{key}={value}" for key, value in options.items())]
        argv = self._switch().enter([*ssh, f"debian@{ADDRESS}", shlex.join(["sudo", "sh", "-ec", line])], leash="KILL")
        try:
            done = subprocess.run(argv, input=input, capture_output=True, timeout=timeout, check=False)
        except subprocess.TimeoutExpired:
            raise LabError(f"{NAME}: {line}: no end after {timeout:.0f} s") from None
        if check and done.returncode:
            said = (done.stdout + done.stderr).decode(errors="replace").strip()
            raise LabError(f"{NAME}: {line}: exit status {done.returncode}\n{said}")
        return done.stdout.decode(errors="replace")

    def reset(self) -> None:
        """Press the reset button: what the machine has not written to its disk is lost."""
        with socket.socket(socket.AF_UNIX) as monitor, monitor.makefile("rw") as lines:
            monitor.settimeout(60)
            monitor.connect(str(self.folder / "qmp"))
            for command in ("qmp_capabilities", "system_reset"):
                print(json.dumps({"execute": command}), file=lines, flush=True)
            if not any(json.loads(line).get("event") == "RESET" for line in lines):
                raise LabError("QEMU has ended")

    def console(self) -> str:
        """Return what the machine has written to its serial port."""
        return self._log("console").read_text(errors="replace")

    def _write_seed(self, user_data: str) -> Path:
        """Return a disk for cloud-init's data source NoCloud."""
        files = {"user-data": user_data, "meta-data": f"instance-id: {NAME}\nlocal-hostname: {NAME}\n"}
        seed = self.folder / "seed.img"
        _run("mformat", "-i", seed, "-C", "-f", "1440", "-v", "cidata", "::")
        for name, text in files.items():
            (self.folder / name).write_text(text)
            _run("mcopy", "-i", seed, self.folder / name, "::")
        return seed

    def _log(self, what: str) -> Path:
        return self.lab.log_path(NAME, what)

    def _switch(self) -> Space:
        found = find_space(self.lab.layout, names.SWITCH)
        if found is None:
            raise LabError(f"lab {self.lab.layout.name} is not up")
        return found


def _run(*argv: str | Path) -> None:
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    if done.returncode:
        raise LabError(f"{argv[0]} failed: {done.stderr.strip()}")
