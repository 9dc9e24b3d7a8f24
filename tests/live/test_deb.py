"""The Debian package on a lab host: installed, upgraded, purged.

No systemd runs there: `test_host_disk.py` shows what the package does with a running unit.
"""

import platform
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.config import VERSION
from scripts.demolib.cluster import Cluster, eventually
from scripts.lablib import Lab
from scripts.lablib.layout import REPO
from tests.labs import own_lab
from tests.live.packages import LATER, build, later_package

KINDS = ("archive", "bridge", "deb", "disk", "wheel")
CORRAL = "/usr/bin/corral"
ENABLED = "/etc/systemd/system/multi-user.target.wants/corral.service"
OWN_UNIT = "/etc/systemd/system/corral.service"
OWN_FOLDERS = """
for each in usr var/log var/cache; do
    mkdir -p "$0/$each/upper" "$0/$each/work"
    mount -t overlay -o "lowerdir=/$each,upperdir=$0/$each/upper,workdir=$0/$each/work" overlay "/$each"
done
"""
"""With its /etc and /var/lib, the host then has all that dpkg changes for itself."""
TRACES = "find /usr/bin /usr/lib /usr/share/doc /etc/systemd /var/lib/systemd /var/lib/dpkg -maxdepth 4 -name 'corral*'"


@pytest.fixture(scope="module")
def deb(tmp_path_factory: pytest.TempPathFactory) -> Path:
    system = platform.freedesktop_os_release()
    if system["ID"] != "debian":
        pytest.skip("the package is for Debian")
    return build("deb", tmp_path_factory.mktemp("deb"))


@pytest.fixture
def lab() -> Iterator[Lab]:
    with own_lab("deb", 1) as made:
        made.exec("h1", ["sh", "-ec", OWN_FOLDERS, str(made.layout.host_folder("h1") / "own")])
        yield made


@pytest.mark.tier(4)
def test_package_is_installed_upgraded_and_purged_without_losing_data(lab: Lab, deb: Path) -> None:
    def run(line: str) -> str:
        return lab.exec("h1", ["sh", "-ec", f"exec 2>&1; {line}"], timeout=180).stdout

    cluster, before = Cluster(lab), run(TRACES)
    assert "corral start" in run(f"dpkg --install {deb}")
    files = run("dpkg --listfiles corral")
    assert "/usr/bin/node" not in files
    assert "/node/web/dist/index.html" in files
    assert run(f"cat {ENABLED}") == run(f"{CORRAL} install --print")
    assert (
        run("/usr/lib/corral/bin/python -c 'from node.installation.layout import *; print(installed_by())'") == "deb\n"
    )
    assert VERSION in run(f"{CORRAL} --version")
    cluster.launch("h1", [CORRAL, "start"])
    run(f"{CORRAL} service create a/db redis:alpine --create-stack --volume kept:/kept --steady 0")
    cluster.inside("h1", "a_db_1", "touch", "/kept/file")
    running = run("docker ps --quiet")

    # An upgrade keeps the administrator's choice.
    run(f"rm {ENABLED}; dpkg --install {later_package(deb)}; test ! -L {ENABLED}")
    cluster.end("h1")
    cluster.launch("h1", [CORRAL, "start"])
    assert cluster.cluster("h1")["members"][0]["version"] == LATER
    eventually(lambda: run(f"pgrep -f 'dns[.]server .*{LATER}'"), "the DNS server is replaced")
    names = eventually(lambda: cluster.addresses("h1", "a_db_1", "db.a.rancher.internal") or None, "names answer")
    cluster.end("h1")

    data = run("cd /var/lib/corral; sha256sum identity state.db")
    assert "still a member" in run("dpkg --purge corral")
    assert run(TRACES) == before
    assert run("cd /var/lib/corral; sha256sum identity state.db") == data
    assert run("docker ps --quiet") == running
    assert cluster.addresses("h1", "a_db_1", "db.a.rancher.internal") == names

    run(f"dpkg --install {deb}; test -L {ENABLED}; {CORRAL} leave --force --yes")
    run(f"cp {ENABLED} {OWN_UNIT}")  # As `corral start --detach` writes it, to keep options.
    assert "still a member" not in run("dpkg --purge corral")
    assert run(TRACES) == before
    assert run("ls -A /var/lib/corral") == ""
    assert run("find /var/lib/docker/volumes -name file").count("\n") == 1

    run(f"corral install --print >{OWN_UNIT}")  # That of this checkout.
    assert "starts another installation" in run(f"dpkg --install {deb}; test ! -L {ENABLED}")
    run(f"ln -s {OWN_UNIT} {ENABLED}; dpkg --purge corral; test -f {OWN_UNIT}; test -L {ENABLED}")


def test_scripts_are_clean_for_shellcheck() -> None:
    folder = REPO / "scripts/buildlib"
    scripts = [REPO / "scripts/conda", *(folder / kind for kind in KINDS), *folder.glob("deb-files/p*")]
    subprocess.run(["shellcheck", "--external-sources", "--exclude=SC2154", *scripts], cwd=REPO, check=True)
