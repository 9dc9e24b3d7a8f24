"""What a machine is and how busy it is, from texts of /proc as kernels wrote them."""

import pytest

from node.capabilities.monitoring.plan.machine import (
    MAX_CORES,
    MAX_FILE_SYSTEMS,
    Space,
    Usage,
    busy_times,
    core_shares,
    known_memory,
    read_addresses,
    read_load,
    read_mount_points,
    read_processor,
)
from node.capabilities.monitoring.usage import USAGE
from protocol.errors import DecodeError

INTEL = """processor\t: 0
vendor_id\t: GenuineIntel
model name\t: Intel(R) Xeon(R) CPU E5-2676 v3 @ 2.40GHz
cpu MHz\t\t: 1277.123

processor\t: 1
model name\t: Intel(R) Xeon(R) CPU E5-2676 v3 @ 2.40GHz
cpu MHz\t\t: 2400.000
"""
AMD = "processor\t: 0\nmodel name\t: AMD EPYC\ncpu MHz\t\t: 2596.138\n"
ARM = "processor\t: 0\nBogoMIPS\t: 50.00\nCPU implementer\t: 0x41\n"
MOUNTS = r"""proc /proc proc rw,nosuid 0 0
/dev/nvme0n1p2 / ext4 rw,relatime 0 0
/dev/nvme0n1p1 /boot/efi vfat rw 0 0
/dev/loop3 /snap/core/1 squashfs ro 0 0
/dev/mapper/vg-data /srv/my\040data xfs rw 0 0
/dev/nvme0n1p2 /var/lib/docker ext4 rw,relatime 0 0
nas:/export /mnt/nas nfs4 rw 0 0
overlay /var/lib/docker/overlay2/x/merged overlay rw 0 0
"""


@pytest.mark.parametrize(
    ("text", "processor"),
    [
        (INTEL, ("Intel(R) Xeon(R) CPU E5-2676 v3 @ 2.40GHz", 2400)),
        (AMD, ("AMD EPYC", 2596)),
        (ARM, ("", 0)),
        ("", ("", 0)),
        ("cpu MHz : inf\n", ("", 0)),
    ],
)
def test_processor_is_told_by_its_name_and_its_own_clock_rate(text: str, processor: tuple[str, int]) -> None:
    assert read_processor(text) == processor


def test_file_system_is_counted_once_and_only_if_it_is_on_a_disk_of_this_machine() -> None:
    assert read_mount_points(MOUNTS) == {"/dev/nvme0n1p2": "/", "/dev/mapper/vg-data": "/srv/my data"}


def test_file_systems_are_bounded_in_number_and_name() -> None:
    many = "".join(f"/dev/sd{number} /mnt/{number} ext4 rw 0 0\n" for number in range(MAX_FILE_SYSTEMS + 9))
    assert len(read_mount_points(many)) == MAX_FILE_SYSTEMS
    assert read_mount_points(f"/dev/{'x' * 200} / ext4 rw 0 0\n") == {}


def test_share_of_a_processor_is_that_of_the_time_between_two_looks() -> None:
    before = busy_times("cpu  20 0 0 0 0 0 0 0\ncpu0 10 0 0 5 0 0 0 0 0 0\ncpu1 10 0 0 5 0 0 0 0 0 0\n")
    after = busy_times("cpu  70 0 0 0 0 0 0 0\ncpu0 60 0 0 5 0 0 0 0 0 0\ncpu1 10 0 0 99 0 0 0 0 0 0\n")
    assert core_shares(before, after, 1.0) == (50.0, 0.0)


@pytest.mark.parametrize(("after", "seconds"), [((1, 2, 3), 1.0), ((1, 2), 0.0)])
def test_there_are_no_shares_when_looks_cannot_be_compared(after: tuple[int, ...], seconds: float) -> None:
    assert core_shares((1, 2), after, seconds) == ()


def test_load_and_memory_are_read_in_bytes_and_by_the_names_that_clients_know() -> None:
    assert read_load("4.68 2.48 1.08 5/166 15331\n") == (4.68, 2.48, 1.08)
    assert known_memory("MemTotal:   24683536 kB\nMemFree: 1 kB\nHugePages_Total: 3\n") == {
        "MemTotal": 24683536 * 1024,
        "MemFree": 1024,
    }


def test_usage_survives_its_way_and_is_bounded() -> None:
    usage = Usage(load=(1.0, 2.0, 3.0), cores=(1.5,), memory={"MemFree": 5}, disks={"/dev/vda": Space(9, 4)})
    assert USAGE.reply.decode(USAGE.reply.encode(usage)) == usage
    crowded = Usage(load=(1.0, 2.0, 3.0), cores=(0.0,) * (MAX_CORES + 1), memory={}, disks={})
    for wrong in (USAGE.reply.encode(crowded), b"", b"\x93\x01\x02"):
        with pytest.raises(DecodeError):
            USAGE.reply.decode(wrong)


def test_addresses_are_those_of_the_machine_itself_without_loopback() -> None:
    routes = """Main:
  +-- 127.0.0.0/31 1 0 0
     |-- 127.0.0.1
        /32 host LOCAL
  +-- 192.0.2.0/24 2 0 2
     |-- 192.0.2.0
        /24 link UNICAST
     |-- 192.0.2.2
        /32 host LOCAL
     |-- 192.0.2.255
        /32 link BROADCAST
Local:
     |-- 192.0.2.2
        /32 host LOCAL
     |-- 10.0.0.7
        /32 host LOCAL
"""
    assert read_addresses(routes) == ("10.0.0.7", "192.0.2.2")
    assert read_addresses("") == ()
