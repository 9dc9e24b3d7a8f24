"""Two hosts behind the same one-to-one NAT and a plain one make a cluster; the lab's switch is their router."""

import re
from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import Cluster, eventually
from scripts.lablib import Lab
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

HOSTS = FOUNDER, PLAIN, JOINER = "h1", "h2", "h3"
PRIVATE = {FOUNDER: "192.168.77.11", JOINER: "192.168.77.13"}
ROUTER, NETWORK = "192.168.77.1", "192.168.77.0/24"
ALWAYS = ("--restart", "always")
HEADERS = 28
"""Of IP and ICMP."""


@pytest.fixture
def cloud() -> Iterator[Cluster]:
    """A lab in which the usual addresses of two hosts are on the switch, which translates them."""
    with own_lab("nat", len(HOSTS)) as lab:
        lines = [
            "echo 1 > /proc/sys/net/ipv4/ip_forward",
            "for each in all br0; do echo 0 > /proc/sys/net/ipv4/conf/$each/send_redirects; done",
            "[ ! -d /proc/sys/net/bridge ] || echo 0 > /proc/sys/net/bridge/bridge-nf-call-iptables",
            f"ip address add {ROUTER}/24 dev br0",
            "nft add table ip cloud",
            "nft 'add chain ip cloud inward { type nat hook prerouting priority -100; }'",
            "nft 'add chain ip cloud outward { type nat hook postrouting priority 100; }'",
            "nft 'add chain ip cloud guard { type filter hook forward priority 0; }'",
        ]
        for host, private in PRIVATE.items():
            move_behind_nat(lab, host)
            lines += [
                f"ip address add {lab.address(host)}/32 dev br0",
                f"nft add rule ip cloud inward ip daddr {lab.address(host)} dnat to {private}",
                f"nft add rule ip cloud outward ip saddr {private} snat to {lab.address(host)}",
            ]
        lab.switch_space().script("\n".join(lines))
        yield Cluster(lab)


def move_behind_nat(lab: Lab, host: str) -> None:
    script = f"ip address flush dev eth0; ip address add {PRIVATE[host]}/24 dev eth0"
    lab.exec(host, ["sh", "-ec", f"{script}; ip route replace default via {ROUTER}"])


def refusal_while_dropping(cloud: Cluster, token: str, packets: str) -> str:
    switch = cloud.lab.switch_space()
    switch.script(f"nft add rule ip cloud guard {packets} drop")
    ran = cloud.lab.exec(JOINER, ["node", "join", PLAIN, "--token", token], check=False)
    switch.script("nft flush chain ip cloud guard")
    assert ran.returncode == 1
    return ran.stderr


def check_overlay(cloud: Cluster, mtu: int) -> None:
    for host in HOSTS:
        assert int(cloud.inside(host, f"on-{host}", "cat", "/sys/class/net/eth0/mtu").stdout) == mtu
        for other in HOSTS:
            ping = ["ping", "-M", "do", "-s", str(mtu - HEADERS), "-c", "1", "-W", "2", f"on-{other}"]
            eventually(lambda: cloud.inside(host, f"on-{host}", *ping), f"{host} reaches {other}")  # noqa: B023


@pytest.mark.parametrize(
    ("mode", "mtu", "through", "flags"),
    [("wireguard", 1440, PLAIN, ()), ("vxlan", 1450, FOUNDER, ("--advertise", "auto"))],
)
def test_hosts_behind_nat_join_carry_the_overlay_and_keep_their_addresses(
    cloud: Cluster, mode: str, mtu: int, through: str, flags: tuple[str, ...]
) -> None:
    lab = cloud.lab
    cloud.start(FOUNDER, "--advertise", lab.address(FOUNDER), "--overlay", mode)
    token = cloud.node(FOUNDER, "token", "create", "-q").strip()
    assert "behind NAT" not in cloud.join(PLAIN, FOUNDER, token)

    closed = refusal_while_dropping(cloud, token, f"ip daddr {PRIVATE[JOINER]} ct state new")
    assert f"the cluster sees it at {lab.address(JOINER)}, and finds no way back" in closed
    no_hairpin = refusal_while_dropping(cloud, token, f"ip saddr {NETWORK} ip daddr {NETWORK}")
    assert f"cannot reach {lab.address(FOUNDER)}:8090" in no_hairpin
    assert "hairpin" in no_hairpin

    joined = cloud.join(JOINER, through, token, *flags)
    assert f"ok    address {lab.address(JOINER)}, as the cluster sees this host behind NAT" in joined
    for host in HOSTS:
        cloud.node(PLAIN, "container", "create", f"on-{host}", "corral-test/glibc", "--host", host, *ALWAYS, "-q")
    check_overlay(cloud, mtu)
    cloud.node(PLAIN, "container", "create", "web", "nginx:1.8-alpine", "--host", JOINER, "--port", "8000:80", "-q")
    eventually(lambda: lab.exec(PLAIN, ["curl", "-fsm5", f"http://{JOINER}:8000"]), "the published port answers")

    cloud.end(FOUNDER)
    cloud.start(FOUNDER)
    lab.kill(JOINER)
    lab.start(JOINER)
    move_behind_nat(lab, JOINER)
    cloud.start(JOINER)
    eventually(lambda: f"r-on-{JOINER}" in cloud.docker_names(JOINER), "the container runs after the reboot")
    check_overlay(cloud, mtu)
    said = eventually(lambda: cloud.node(JOINER, "doctor", "--local"), "the doctor finds nothing wrong")
    assert not re.findall(r"(?m)^warn +(?! |plain HTTP).*", said)
    members = cloud.cluster(PLAIN)["members"]
    assert {each["hostName"]: each["address"] for each in members} == {host: lab.address(host) for host in HOSTS}
