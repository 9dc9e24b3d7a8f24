"""The commands of docs/getting-started.md work on new hosts, and print what the page shows."""

import re
import shlex
import shutil
from pathlib import Path

import pytest

from node.config import VERSION
from scripts.lablib.sshd import serve_ssh
from scripts.lablib.systemd import SystemdHost
from tests.fakes.releases import write_archive
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

DOCS = Path(__file__).parents[2] / "docs"


def steps():
    """Yield each command, with the lines that its output must have."""
    for block in re.findall(r"```console\n(.*?)```", (DOCS / "getting-started.md").read_text(), re.DOTALL):
        for command, output in re.findall(r"^h1# (.*)\n((?:(?!h1# ).*\n)*)", block, re.MULTILINE):
            yield command, output.splitlines()


def diagnose(hosts):
    asked = "corral container ls; corral problems; journalctl -u corral -n 30 --no-pager"
    return "\n".join(each.run(asked, check=False).stdout for each in hosts)


@pytest.mark.parametrize("place", ["h1", "laptop"])
def test_tutorial_works_as_written(place, tmp_path):
    """The hosts have only systemd, sshd and three releases of Docker. From a laptop, `host add` starts the cluster."""
    archive = write_archive(tmp_path, VERSION)
    with own_lab("tutorial", 4, engines=("trixie", "machine", "sid:containerd", "machine")) as lab:
        for image in ("postgres", "python"):
            lab.load(image, "h1", "h2", "h3")
        hosts = [SystemdHost(lab, name) for name in ("h1", "h2", "h3")]
        ssh = shlex.join(f"--ssh-option={each}" for each in serve_ssh(lab, hosts))
        clone = lab.layout.folder / "clone"
        shutil.copytree(DOCS / "examples/shop", clone / "docs/examples/shop")
        typed = {"scripts/install": f"{DOCS.parent}/scripts/install {archive}", "host add": f"host add {ssh}"}
        if place == "laptop":
            add = f"host add {ssh} --archive {archive}"
            typed = {"scripts/install": "true", "host add": add, "start --detach": f"{add} root@h1"}
            typed["127.0.0.1"] = lab.address("h1")
        shell_state = f'exec 2>&1; cd {clone}; node() {{ corral "$@"; }}\n'
        for command, expected in steps():
            line = re.sub("|".join(map(re.escape, typed)), lambda found: typed[found[0]], command)
            if command.startswith(("cd ", "shop()")):
                shell_state += f"{line}\n"
                continue
            if place == "laptop":
                ran = lab.exec("h4", ["sh", "-c", shell_state + line], check=False, timeout=400)
            else:
                ran = hosts[0].run(shell_state + line, check=False)
            print(f"{place}# {command}\n{ran.stdout}")
            assert ran.returncode == (4 if command.endswith("# exits with 4") else 0), diagnose(hosts)
            assert set(expected) <= set(ran.stdout.splitlines())
