"""A lab host and a virtual machine that joins it.  The user data is the example of docs/guides/install.md."""

import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from node.config import ACTIVE_STATUS
from scripts.demolib.cluster import Cluster, eventually, find_in_docker
from scripts.lablib.layout import REPO
from scripts.lablib.vm import Vm
from tests.labs import own_lab

PATIENCE = 900.0
WORD = "only for containers"
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"


@dataclass(frozen=True, slots=True)
class Pair:
    """A cluster on the lab host h1, and the virtual machine that is to join it."""

    cluster: Cluster
    vm: Vm

    def boot_and_join(self, disk: Path, more: str = "", *, uefi: bool = False) -> None:
        guide = (REPO / "docs/guides/install.md").read_text()
        example = re.findall(r"```yaml\n(#cloud-config\n.*?)```", guide, re.DOTALL)[0]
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


@contextmanager
def own_pair(*, with_kubernetes: bool = False) -> Iterator[Pair]:
    with own_lab("vm", 1, with_kubernetes=with_kubernetes) as lab:
        made = Pair(Cluster(lab), Vm(lab))
        made.cluster.start("h1")
        yield made
        print(made.vm.console()[-10_000:])  # Shown after a failure.
        print(made.vm.run("journalctl --lines 100 --unit 'corral*'", check=False))


def root_offset(disk: Path) -> int:
    """Return the byte at which the root partition of a raw disk begins."""
    table = subprocess.run(["sfdisk", "--dump", disk], capture_output=True, text=True, check=True).stdout
    return int(re.findall(r"start= *(\d+)", table)[-1]) * 512


def change_disk(disk: Path, script: str) -> None:
    """Run a script on this machine, while the root partition of a raw disk is at /mnt."""
    mounted = f'mount -o "loop,offset=$1" "$0" /mnt\n{script}\numount --recursive /mnt'
    apart = ["unshare", "--mount", "--pid", "--fork", "--uts"]
    subprocess.run([*apart, "sh", "-ec", mounted, disk, str(root_offset(disk))], check=True)
