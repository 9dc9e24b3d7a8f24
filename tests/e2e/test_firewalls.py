"""A host with real ufw or firewalld: what to type for its ports, containers that work, a doctor that sees blocks."""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from scripts.demolib.cluster import Cluster, eventually
from scripts.lablib import ground
from tests.e2e.day import NGINX_1, NGINX_SERVICE, SPARE, Day

pytestmark = pytest.mark.tier(4)

VISITOR = "walled"
FIREWALLD_NEEDS = ("python3-firewall", "python3-nftables", "gir1.2-nm-1.0", "dbus-daemon")
DROP_OUR_RULES = "iptables -S INPUT | grep corral-overlay | sed 's/^-A/-D/' | xargs -L1 iptables -w"
# The lab has no IPv6 filter and no kernel log, and the settings of ufw's sysctl file are not those of one host.
ENABLE_UFW = """
sed -i 's/^IPV6=.*/IPV6=no/; s/^IPT_SYSCTL=/#&/; s/^IPT_MODULES=.*/IPT_MODULES=""/' /etc/default/ufw
sed -i 's/^LOGLEVEL=.*/LOGLEVEL=off/' /etc/ufw/ufw.conf
ufw --force reset
ufw --force enable
"""
# Installed on the machine, firewalld would start at its next boot.  So only the host sees it, until it loses power.
START_FIREWALLD = """
mkdir -p /run/dbus /run/usr /run/usr-work /run/package
mount -t overlay -o lowerdir=/usr,upperdir=/run/usr,workdir=/run/usr-work overlay /usr
dpkg-deb -x {package} /run/package
cp -r /run/package/usr /run/package/etc /
sed -i 's/^IPv6_rpfilter=.*/IPv6_rpfilter=no/' /etc/firewalld/firewalld.conf
(cd /usr/share/polkit-1/actions; cp *.FirewallD1.server.policy.choice org.fedoraproject.FirewallD1.policy)
dbus-daemon --system --fork
setsid firewalld --nofork --nopid --log-target console >/run/firewalld.log 2>&1 </dev/null &
"""


@pytest.fixture
def cluster(day: Day) -> Iterator[Cluster]:
    """The cluster; afterwards the spare host has left, and starts again without any rules."""
    yield day.cluster
    if day.lab.daemons(SPARE):
        day.cluster.node(SPARE, "leave", "--force", "--lose-data", "--yes", check=False)
    sh(day.cluster, "sed -i 's/^ENABLED=.*/ENABLED=no/' /etc/ufw/ufw.conf; rm -rf /etc/firewalld")
    day.lab.kill(SPARE)
    day.lab.start(SPARE)


def sh(cluster: Cluster, script: str) -> str:
    return cluster.lab.exec(SPARE, ["sh", "-ec", script], timeout=120).stdout


def join_as_told(cluster: Cluster, program: str) -> None:
    """Be refused, type what the error says, join, and run a container."""
    token = cluster.node("h1", "token", "create", "--env", "dev", "-q").strip()
    refused = cluster.lab.exec(SPARE, ["node", "join", "h1", "--token", token], check=False)
    told = re.search(rf"FAIL +peer port TCP 8090: .* try on {SPARE}: `({program} .*?)`", refused.stderr)
    assert told, refused.stderr
    sh(cluster, told[1])
    cluster.join(SPARE, "h1", token)
    cluster.node("h1", "container", "create", VISITOR, "nginx:1.8-alpine", "--host", SPARE, "-q")


def has_names(cluster: Cluster) -> bool:
    return cluster.inside(SPARE, VISITOR, "timeout", "2", "nslookup", NGINX_1, check=False).returncode == 0


def fetches(cluster: Cluster, host: str, container: str, address: str) -> bool:
    fetch = ("timeout", "3", "wget", "-qO-", f"http://{address}")
    return cluster.inside(host, container, *fetch, check=False).returncode == 0


def is_reached(day: Day) -> bool:
    return fetches(day.cluster, day.host_of[NGINX_1], NGINX_1, day.cluster.find(VISITOR)["primaryIpAddress"])


def works(day: Day) -> bool:
    places = (NGINX_1, "rancher-metadata/latest/self/container/name")
    return has_names(day.cluster) and all(fetches(day.cluster, SPARE, VISITOR, at) for at in places) and is_reached(day)


def check_stable_address(day: Day) -> None:
    """It works for the host and its containers, also while the daemon does nothing."""
    cluster, update = day.cluster, ("service", "update", NGINX_SERVICE)
    vip = cluster.node("h1", *update, "--vip", "--format", "{{.vip}}").strip()
    try:
        eventually(lambda: fetches(cluster, SPARE, VISITOR, vip), "the stable address is forwarded")
        curl = f"curl -sS --max-time 10 --noproxy '*' http://{vip}/"
        eventually(lambda: "Welcome" in sh(cluster, curl), "the host itself reaches it")
        day.lab.pause(SPARE)
        assert fetches(cluster, SPARE, VISITOR, vip)
        assert "Welcome" in sh(cluster, curl)
    finally:
        day.lab.resume(SPARE)
        cluster.node("h1", *update, "--no-vip")


def failures(cluster: Cluster, host: str = SPARE) -> list[str]:
    """Return the checks that the doctor of a host finds failing, with what it says."""
    said = cluster.lab.exec(host, ["node", "doctor", "--local"], check=False).stdout
    assert re.search(rf"(h1|{SPARE}): containers", said), said
    return [" ".join(line.split()[1:]) for line in said.splitlines() if line.lower().startswith("fail")]


def test_containers_work_behind_ufw_and_the_doctor_sees_what_blocks_them(day: Day, cluster: Cluster) -> None:
    sh(cluster, ENABLE_UFW)
    join_as_told(cluster, "ufw")
    eventually(lambda: works(day), "containers have names and reach each other")
    assert failures(cluster) == []
    check_stable_address(day)

    day.lab.pause(SPARE)
    try:
        sh(cluster, "ufw reload; ufw disable; ufw --force enable")
        assert has_names(cluster), "the rules stay without the daemon's help"
        sh(cluster, DROP_OUR_RULES)
        assert not has_names(cluster), "ufw alone blocks names"
    finally:
        day.lab.resume(SPARE)
    eventually(lambda: works(day), "the daemon has put its rules back")

    blocks = ("INPUT -i corral0 -j DROP", "DOCKER-USER -i corral-wg -m conntrack --ctstate NEW -j DROP")
    sh(cluster, "; ".join(f"iptables -w -I {rule}" for rule in blocks))
    names, *others = failures(cluster)
    assert re.match(r"names for containers, .* does not answer.*ufw allow in on corral0", names)
    assert [re.sub(r".*those of (h\d) cannot reach those of (h\d).*", r"\1 \2", each) for each in others] == [
        f"h1 {SPARE}",
        f"h2 {SPARE}",
    ]
    sh(cluster, "; ".join(f"iptables -w -D {rule}" for rule in blocks))

    cluster.node(SPARE, "leave", "--force", "--yes")
    eventually(lambda: not day.lab.daemons(SPARE), "its daemon has ended")
    assert "corral" not in sh(cluster, "iptables-save; ip link; nft list tables")


def test_containers_work_behind_firewalld(day: Day, cluster: Cluster, tmp_path: Path) -> None:
    ground.apt(["install", "--yes", "--no-install-recommends", *FIREWALLD_NEEDS])
    subprocess.run(["apt-get", "-qq", "download", "firewalld"], cwd=tmp_path, check=True, capture_output=True)
    day.lab.stop_engine(SPARE)
    sh(cluster, START_FIREWALLD.format(package=next(tmp_path.glob("*.deb"))))
    eventually(lambda: sh(cluster, "firewall-cmd --state || { cat /run/firewalld.log; false; }"), "firewalld runs")
    day.lab.start(SPARE)
    join_as_told(cluster, "firewall-cmd")
    eventually(lambda: works(day), "containers have names and reach each other")
    assert failures(cluster) == []
    check_stable_address(day)
    gateway = sh(cluster, "ip -4 -o addr show corral0").split()[3].partition("/")[0]
    assert not fetches(cluster, day.host_of[NGINX_1], NGINX_1, f"{gateway}:8080/v1/join"), "the host stays closed"
    assert fetches(cluster, SPARE, VISITOR, f"{gateway}:8080/v1/join")

    day.lab.pause(SPARE)
    try:
        sh(cluster, "firewall-cmd --reload")
        assert "corral-wg" in sh(cluster, "firewall-cmd --zone=trusted --list-interfaces")
    finally:
        day.lab.resume(SPARE)
    eventually(lambda: works(day), "containers work after a reload")

    # A daemon that cannot run firewall-cmd goes on, and the doctors say what to type.
    sh(cluster, "mv /usr/bin/firewall-cmd /run/; /run/firewall-cmd --zone=trusted --remove-interface=corral-wg")
    assert not is_reached(day)
    (failure,) = failures(cluster, "h1")
    told = re.search(rf"those of h1 cannot reach those of {SPARE}.*? on {SPARE}: `(.*?)`", failure)
    assert told, failure
    sh(cluster, f"PATH=$PATH:/run; {told[1]}; mv /run/firewall-cmd /usr/bin/")
    assert is_reached(day)
    assert failures(cluster, "h1") == []

    cluster.node(SPARE, "leave", "--force", "--yes")
    eventually(lambda: not day.lab.daemons(SPARE), "its daemon has ended")
    assert "corral" not in sh(cluster, "nft list ruleset; firewall-cmd --permanent --list-all-zones")
