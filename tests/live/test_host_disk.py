"""The host disk under QEMU, beside a lab host: boot loader, cloud-init, systemd, the kernel's WireGuard, firewalld.

Each test builds a disk and boots it, which takes minutes.  The user data is the example of docs/guides/install.md.
"""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from scripts.demolib.cluster import eventually
from scripts.lablib.vm import DISK_GIB, NAME
from tests.live.packages import LATER, build, later_package
from tests.live.pairs import BOOT_ID, PATIENCE, Pair, change_disk, own_pair, root_offset

pytestmark = pytest.mark.tier(4)

SURVIVORS = "docker inspect -f '{{.State.Pid}}' $(docker ps -q); cat /sys/class/net/corral-wg/ifindex"
OPEN_PORTS = """
runcmd:
  - firewall-cmd --permanent --add-port=8080/tcp --add-port=8090/tcp --add-port=8090/udp --add-port=51820/udp
  - firewall-cmd --reload
"""
ADD_FIREWALLD = """
mount -t proc proc /mnt/proc
mount -t tmpfs tmpfs /mnt/run
install -D /etc/resolv.conf /mnt/run/systemd/resolve/stub-resolv.conf
DEBIAN_FRONTEND=noninteractive chroot /mnt sh -ec '
    apt-get -qq update
    apt-get -qq install --yes --download-only --no-install-recommends firewalld
    dpkg --force-conflicts --install /var/cache/apt/archives/*.deb
    sed -i /network-pre.target/d /usr/lib/systemd/system/firewalld.service'
"""
"""Debian's cloud-init conflicts with firewalld, since the order of their units has a cycle: this breaks the cycle."""


@pytest.fixture(scope="module")
def deb(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build("deb", tmp_path_factory.mktemp("deb"))


@pytest.fixture
def pair() -> Iterator[Pair]:
    with own_pair() as made:
        yield made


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

    change_disk(disk, ADD_FIREWALLD)
    pair.boot_and_join(disk, OPEN_PORTS, uefi=True)
    assert pair.vm.run("test -d /sys/firmware/efi; firewall-cmd --state") == "running\n"
    pair.deploy()
    pair.wait_until_well()
    assert pair.vm.run("firewall-cmd --permanent --get-zone-of-interface=corral-wg") == "trusted\n"
    pair.vm.run("firewall-cmd --reload")
    pair.wait_until_well()
