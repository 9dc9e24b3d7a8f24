"""The host disk under QEMU, beside a lab host: boot loader, cloud-init, systemd, the kernel's WireGuard, firewalld.

Each test builds a disk and boots it, which takes minutes.  The user data is the example of docs/operations.md.
"""

import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from node.config import ACTIVE_STATUS
from scripts.demolib.cluster import Cluster, eventually, find_in_docker
from scripts.lablib.layout import REPO
from scripts.lablib.vm import DISK_GIB, NAME, Vm
from tests.labs import own_lab
from tests.live.packages import LATER, build, later_package

pytestmark = pytest.mark.tier(4)

PATIENCE = 900.0
WORD = "only for containers"
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
SURVIVORS = "docker inspect -f '{{.State.Pid}}' $(docker ps -q); cat /sys/class/net/corral-wg/ifindex"
OPEN_PORTS = """
runcmd:
  - firewall-cmd --permanent --add-port=8080/tcp --add-port=8090/tcp --add-port=8090/udp --add-port=51820/udp
  - firewall-cmd --reload
"""
ADD_FIREWALLD = """
mount -o "loop,offset=$1" "$0" /mnt
mount -t proc proc /mnt/proc
mount -t tmpfs tmpfs /mnt/run
install -D /etc/resolv.conf /mnt/run/systemd/resolve/stub-resolv.conf
DEBIAN_FRONTEND=noninteractive chroot /mnt sh -ec '
    apt-get -qq update
    apt-get -qq install --yes --download-only --no-install-recommends firewalld
    dpkg --force-conflicts --install /var/cache/apt/archives/*.deb
    sed -i /network-pre.target/d /usr/lib/systemd/system/firewalld.service'
umount --recursive /mnt
"""
"""Debian's cloud-init conflicts with firewalld, since the order of their units has a cycle: this breaks the cycle."""


@dataclass(frozen=True, slots=True)
class Pair:
    """A cluster on the lab host h1, and the virtual machine that is to join it."""

    cluster: Cluster
    vm: Vm

    def boot_and_join(self, disk: Path, more: str = "", *, uefi: bool = False) -> None:
        example = re.findall(r"```\n(#cloud-config\n.*?)```", (REPO / "docs/operations.md").read_text(), re.DOTALL)[0]
        token = self.cluster.node("h1", "token", "create", "--uses", "1", "--quiet").strip()
        user_data = example.replace("ssh-ed25519 AAAA…", self.vm.prepare()).replace("corral1_…", token)
        self.vm.boot(disk, user_data.replace("//h1:", f"//{self.cluster.lab.address('h1')}:") + more, uefi=uefi)
        self.wait_until_active()

    def wait_until_active(self) -> None:
        def is_active() -> bool:
            # The lab host is asked first, since each command slows the virtual machine down.
            states = [each["agentState"] for each in self.cluster.rows("h1", "hosts")]
            line = "systemctl show --value --property=StatusText corral"
            return states == ["active", "active"] and self.vm.run(line).strip() == ACTIVE_STATUS

        eventually(is_active, "it has joined, and is active", timeout=PATIENCE, step=10)

    def deploy(self) -> None:
        """Start `a/here` on the lab host and `a/there` on the virtual machine; both serve a secret by HTTP."""
        lab, image = self.cluster.lab, self.vm.folder / "busybox.tar"
        lab.exec("h1", ["docker", "save", "--output", str(image), "busybox:latest"])
        self.vm.run("docker load", input=image.read_bytes())
        lab.exec("h1", ["node", "secret", "create", "word"], input=WORD)
        for name, rule in (("here", "host_label_ne"), ("there", "host_label")):
            flags = ["--create-stack", "--secret", "word", "--label", f"io.rancher.scheduler.affinity:{rule}=zone=b"]
            command = ["--", "httpd", "-f", "-h", "/run/secrets"]
            self.cluster.node("h1", "service", "create", f"a/{name}", "busybox:latest", "--no-wait", *flags, *command)

    def wait_until_containers_talk(self) -> None:
        fetch = "timeout 20 wget -qO- http://{}/word"

        def talk() -> bool:
            there = self.cluster.inside("h1", "a_here_1", *fetch.format("there").split()).stdout
            return there == self.vm.run(f"docker exec $({find_in_docker('a_there_1')}) {fetch.format('here')}") == WORD

        eventually(talk, "containers reach each other by name", timeout=PATIENCE, step=3)

    def wait_until_well(self) -> None:
        self.wait_until_active()
        self.wait_until_containers_talk()
        eventually(lambda: self.vm.run("corral doctor"), "the doctor is content", timeout=PATIENCE / 3, step=5)
        assert self.vm.run("systemctl --failed --no-legend") == ""
        assert self.vm.run("systemctl show --value --property=NRestarts corral") == "0\n"
        assert "Traceback" not in self.vm.run("journalctl --boot --unit corral")

    def wait_for_boot_after(self, boot: str) -> None:
        eventually(lambda: self.vm.run(BOOT_ID) != boot, "it has booted again", timeout=PATIENCE, step=5)


@pytest.fixture(scope="module")
def deb(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build("deb", tmp_path_factory.mktemp("deb"))


@pytest.fixture
def pair() -> Iterator[Pair]:
    with own_lab("vm", 1) as lab:
        made = Pair(Cluster(lab), Vm(lab))
        made.cluster.start("h1")
        yield made
        print(made.vm.console()[-10_000:])  # Shown after a failure.
        print(made.vm.run("journalctl --lines 100 --unit 'corral*'", check=False))


def root_offset(disk: Path) -> int:
    """Return the byte at which the root partition of a raw disk begins."""
    table = subprocess.run(["sfdisk", "--dump", disk], capture_output=True, text=True, check=True).stdout
    return int(re.findall(r"start= *(\d+)", table)[-1]) * 512


def read_from(disk: Path, request: str) -> str:
    """Return the answer of debugfs about the root partition of a raw disk."""
    argv = ["debugfs", "-R", request, f"{disk}?offset={root_offset(disk)}"]
    return subprocess.run(argv, capture_output=True, text=True, check=True).stdout


def test_disk_joins_and_survives_upgrade_reboot_and_reset(pair: Pair, deb: Path) -> None:
    vm = pair.vm
    pair.boot_and_join(build("disk", pair.cluster.lab.layout.folder, "--deb", deb))
    pair.deploy()
    pair.wait_until_well()
    assert "Valid schema user-data" in vm.run("cloud-init schema --system")
    assert int(vm.run("df --block-size=1G --output=size / | tail -n 1")) == DISK_GIB
    assert "corral-wg" in vm.run("ip link show type wireguard")
    assert vm.run("ls /etc/corral") == ""
    assert vm.run("systemctl show --value --property=FragmentPath corral") == "/usr/lib/systemd/system/corral.service\n"
    assert "corral1_" not in vm.console() + vm.run("journalctl; cat /var/log/cloud-init*.log")
    host = pair.cluster.find("a_there_1")["hostId"]

    survivors = vm.run(SURVIVORS)
    vm.run(
        "cat >/root/later.deb; dpkg --install /root/later.deb", input=later_package(deb).read_bytes(), timeout=PATIENCE
    )
    eventually(
        lambda: LATER in [each["version"] for each in pair.cluster.cluster("h1")["members"]], "the later one runs"
    )
    pair.wait_until_well()
    assert vm.run(SURVIVORS) == survivors

    boot = vm.run(BOOT_ID)
    vm.run("systemctl reboot", check=False)
    pair.wait_for_boot_after(boot)
    pair.wait_until_well()

    boot = vm.run(BOOT_ID)
    pair.cluster.node("h1", "service", "scale", "a/there=2")
    vm.reset()
    pair.wait_for_boot_after(boot)
    pair.wait_until_well()
    assert {pair.cluster.find(f"a_there_{number}")["hostId"] for number in (1, 2)} == {host}
    assert sorted(each["hostname"] for each in pair.cluster.rows("h1", "hosts")) == ["h1", NAME]

    assert "still a member" in vm.run("dpkg --purge corral 2>&1; test -s /var/lib/corral/identity")
    assert vm.run("systemctl is-active corral", check=False) == "inactive\n"
    pair.wait_until_containers_talk()


def test_disk_has_no_identity_boots_by_uefi_and_works_with_firewalld(pair: Pair, deb: Path) -> None:
    disk = build("disk", pair.cluster.lab.layout.folder, "--deb", deb, "--format", "raw", "--package", "less")
    assert "Type: regular" in read_from(disk, "stat /usr/bin/less")
    assert re.search(r"Size: 0\n", read_from(disk, "stat /etc/machine-id"))
    assert re.findall(r"ssh_host|sshd_config\b(?!\.)", read_from(disk, "ls /etc/ssh")) == ["sshd_config"]
    assert {line.split(":")[1][0] for line in read_from(disk, "cat /etc/shadow").splitlines()} == {"*", "!"}

    apart = ["unshare", "--mount", "--pid", "--fork", "--uts"]
    subprocess.run([*apart, "sh", "-ec", ADD_FIREWALLD, disk, str(root_offset(disk))], check=True)
    pair.boot_and_join(disk, OPEN_PORTS, uefi=True)
    assert pair.vm.run("test -d /sys/firmware/efi; firewall-cmd --state") == "running\n"
    pair.deploy()
    pair.wait_until_well()
    assert pair.vm.run("firewall-cmd --permanent --get-zone-of-interface=corral-wg") == "trusted\n"
    pair.vm.run("firewall-cmd --reload")
    pair.wait_until_well()
