"""A host's life under a real systemd: from the pasted line to `uninstall`."""

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from node.capabilities.volumes.backups.locks import LockHolders
from scripts.demolib.cluster import Cluster, eventually
from scripts.lablib.systemd import SystemdHost
from tests.e2e.traces import LOOK
from tests.e2e.traffic import check_traffic
from tests.labs import own_lab
from tests.live.archives import corral_from_archive

pytestmark = pytest.mark.tier(4)

FILES = "find /opt /usr/local/bin /etc/systemd/system /run/corral /var/lib/corral -mindepth 1 -not -name '*.wants'"
PASSWORD = "open-sesame-for-restic"
HELPERS = "pgrep -f 'dns[.]server|^wireguard[-]go'"
INSIDE = "docker exec r-near sh -c 'cat /run/secrets/word && printf 1234 >/data/file && ping -c 1 -w 20 far'"
INSTALL = """
from pathlib import Path
from node.installation import archives, layout, releases
Path("/run/other.tar.xz").write_bytes(archives.own_archive().read_bytes() + bytes(4))
place = layout.find_install_dir()
place.make_current(releases.install_release(place, Path("/run/other.tar.xz")))
"""


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with own_lab("systemd", 2) as lab:
        yield Cluster(lab)


def shown(host: SystemdHost, name: str) -> str:
    return host.run(f"systemctl show --value -p {name} corral").stdout.strip()


def wait_active(host: SystemdHost) -> None:
    eventually(lambda: shown(host, "StatusText") == "this host is active", "the service says that it is active")


def leave_exclusive_lock(host: SystemdHost, repository: Path) -> None:
    """Leave a lock as a killed restic of the daemon does. To remove it, the daemon must be allowed to use seccomp."""
    restic = f"RESTIC_PASSWORD={PASSWORD} restic --no-cache -r {repository} key passwd --new-password-file /run/fifo"
    records = LockHolders.of_repository(Path("/var/lib/corral"), str(repository)).folder
    host.run(f"mkfifo /run/fifo; {restic} & exec 3>/run/fifo; kill -9 $!; wait; mkdir -p {records}; touch {records}/$!")
    assert host.run(f"ls {repository}/locks").stdout


def restore_special_files(host: SystemdHost) -> None:
    """Each kind of file that a container can make comes back from a live backup."""
    inside = "cd $(docker volume inspect -f '{{.Mountpoint}}' kept)"
    look = f"{inside}; stat -c '%n %A %u:%g %t:%T' *; python3 -c \"import os; print(os.listxattr('ping'))\""
    capable = "import os; os.setxattr('ping', 'security.capability', bytes.fromhex('010000020020') + bytes(14))"
    host.run(f'{inside}; touch ping set; chown 3:4 set; chmod 6755 set; mknod disk b 8 0; python3 -c "{capable}"')
    before, folder = host.run(look).stdout, host.lab.log_path("h1").parent / "backups"
    host.run(f"echo {PASSWORD} | corral volume repository set {folder} --password-file -")
    leave_exclusive_lock(host, folder)
    host.run(f"corral volume backup kept && {inside} && rm ping set disk")
    kept = host.run("corral volume restore kept --yes").stdout.split()[-1]
    assert host.run(look).stdout == before
    host.run(f"docker volume rm {kept}")


def fail_and_hang(host: SystemdHost) -> None:
    """A unit that fails is an error, one that hangs is replaced, and names and tunnel outlive both."""
    helpers = host.run(HELPERS).stdout
    host.run("systemctl stop corral")
    assert "sesame" in host.run(INSIDE).stdout
    host.run("mv /var/lib/corral/identity /var/lib/corral/good && echo broken >/var/lib/corral/identity")
    failed = host.run("corral install --now", check=False)
    assert (failed.returncode, "identity cannot be read" in failed.stdout) == (1, True), failed.stdout
    host.run("mv /var/lib/corral/good /var/lib/corral/identity")
    host.run(
        "cd /etc/systemd/system; mkdir corral.service.d; printf '[Service]\\nWatchdogSec=15' >corral.service.d/a.conf"
    )
    host.run("corral install --now")
    hung = shown(host, "MainPID")
    host.run(f"kill -STOP {hung}")
    eventually(lambda: shown(host, "MainPID") not in ("0", hung), "the watchdog has replaced it")
    wait_active(host)
    assert host.run(HELPERS).stdout == helpers


def keep_options(host: SystemdHost) -> None:
    """No command drops an option of the service that it was not told to change."""
    assert "`systemctl stop corral` first" in host.run("corral start --detach --voters 1", check=False).stdout
    for option in ("--voters 1", "--log-format json"):
        host.run(f"systemctl stop corral && corral start --detach {option}")
    assert host.run("corral install --now", check=False).returncode == 1
    assert "corral start --voters=1 --log-format=json" in shown(host, "ExecStart")


def install_as_the_daemon_would(host: SystemdHost) -> None:
    """An upgrade installs a release under the unit's restrictions."""
    edits = "s/^Type=.*/Type=oneshot/; /^Watchdog/d; /^Restart=/d; s|bin/corral start|bin/python /run/install.py|"
    unit = f"sed '{edits}' /etc/systemd/system/corral.service >/run/units/try.service"
    host.run(f'echo "$INSTALL" >/run/install.py; {unit}', env={"INSTALL": INSTALL})
    host.run("systemctl start try || { journalctl -u try; exit 1; }")
    assert len(host.run("ls /opt/corral/releases").stdout.split()) == 2


def test_pasted_line_leaves_a_service_that_works_recovers_and_goes_without_a_trace(
    cluster: Cluster, tmp_path: Path
) -> None:
    cluster.launch("h1", [corral_from_archive(tmp_path), "start"])
    host = SystemdHost(cluster.lab, "h2")
    host.run("docker volume create mine")
    before = host.run(f"{FILES}; {LOOK}", check=False).stdout

    made = json.loads(cluster.node("h1", "token", "create", "--json"))
    said = host.run(made["command"]).stdout
    assert "its node is the service corral" in said
    assert (shown(host, "ActiveState"), shown(host, "UnitFileState")) == ("active", "enabled")
    assert "/opt/corral/current/bin/corral start" in shown(host, "ExecStart")
    assert made["token"] not in host.run("journalctl; cat /etc/systemd/system/corral.service").stdout

    # What the hardening could break: secrets, lookups in a container's network, Docker's folders, the tunnel.
    cluster.lab.exec("h1", ["node", "secret", "create", "word", "-"], input="sesame")
    cluster.node("h1", "container", "create", "far", "corral-test/glibc", "--host", "h1")
    options = "--host h2 --restart always --secret word,uid=33,mode=400 -v kept:/data"
    host.run(f"corral container create near corral-test/glibc {options}")
    assert "sesame" in host.run(INSIDE).stdout
    assert "10.42.0." in host.run("corral dns lookup far --from near").stdout
    assert "FAIL" not in host.run("corral doctor").stdout
    sizes = "corral volume ls --format '{{.name}} {{.sizeBytes}}'"
    eventually(lambda: "kept 4" in host.run(sizes).stdout, "the size of the volume is known")
    check_traffic(cluster, "h2", partial(cluster.node, "h1"))

    restore_special_files(host)
    fail_and_hang(host)
    install_as_the_daemon_would(host)
    keep_options(host)

    cluster.lab.kill("h2")
    cluster.lab.start("h2")
    host.boot()
    wait_active(host)
    eventually(lambda: host.run(INSIDE), "the container runs again, with its secret")

    refused = host.run("corral uninstall --yes", check=False)
    assert (refused.returncode, "`corral leave` first" in refused.stdout) == (1, True), refused.stdout
    host.run("corral leave --yes --lose-data && corral uninstall --yes")
    assert shown(host, "LoadState") == "not-found"
    assert sorted(host.run(f"{FILES}; {LOOK}", check=False).stdout.splitlines()) == sorted(before.splitlines())
    assert "mine" in host.run("docker volume ls").stdout
