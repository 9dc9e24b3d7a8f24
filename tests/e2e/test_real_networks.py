"""Networks as they are outside a lab: narrow paths, hosts that die in silence, a home router, and IPv6."""

from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.e2e.day import deploy
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

HOSTS = "h1", "h2", "h3"
LARGE_BYTES = 1_000_000


@pytest.fixture
def hosts() -> Iterator[Cluster]:
    """Three hosts without a daemon."""
    with own_lab("real", len(HOSTS)) as lab:
        yield Cluster(lab)


def shell(cluster: Cluster, host: str, script: str) -> str:
    return cluster.lab.exec(host, ["sh", "-ec", script]).stdout


def form(cluster: Cluster, *flags: str) -> None:
    cluster.start("h1", *flags)
    token = cluster.node("h1", "token", "create", "-q").strip()
    for host in HOSTS[1:]:
        cluster.join(host, "h1", token)


def serve_large_files(cluster: Cluster) -> None:
    script = f"head -c {LARGE_BYTES} /dev/zero > /large; exec httpd -f -h /"
    for host in HOSTS:
        cluster.node("h1", "container", "create", f"on-{host}", "busybox", "--host", host, "--", "sh", "-c", script)


def gets_large_file(cluster: Cluster, host: str, other: str) -> bool:
    fetch = f"timeout 5 wget -qO- http://on-{other}/large | wc -c"
    return int(cluster.inside(host, f"on-{host}", "sh", "-c", fetch).stdout) == LARGE_BYTES


@pytest.mark.parametrize("mode", ["wireguard", "vxlan"])
def test_overlay_follows_a_path_that_drops_large_packets(hosts: Cluster, mode: str) -> None:
    def set_path(mtu: int) -> None:
        """Set the MTU of the switch's ports, which send no ICMP errors."""
        ports = "$(ip -o link show master br0 | cut -d: -f2 | cut -d@ -f1)"
        hosts.lab.switch_space().script(f"for each in {ports}; do ip link set $each mtu {mtu}; done")

    form(hosts, "--overlay", mode)
    serve_large_files(hosts)
    for host in HOSTS:
        shell(hosts, host, "ip link set eth0 gso_max_segs 1; echo 1 > /proc/sys/net/ipv4/tcp_mtu_probing")
    hosts.lab.pause("h1"), hosts.lab.pause("h2")
    set_path(1400)
    assert not gets_large_file(hosts, "h1", "h2")
    hosts.lab.resume("h1"), hosts.lab.resume("h2")
    eventually(lambda: gets_large_file(hosts, "h1", "h2") and gets_large_file(hosts, "h2", "h1"), "large files arrive")
    assert " mtu 13" in shell(hosts, "h1", "ip route")
    eventually(lambda: "carries" not in hosts.node("h1", "doctor", check=False), "the doctor is content")
    set_path(1500)
    eventually(lambda: " mtu " not in shell(hosts, "h1", "ip route"), "the limit is lifted")


def test_idle_client_of_a_stable_address_is_reset_when_its_dead_server_is_replaced(hosts: Cluster) -> None:
    form(hosts)
    deploy(hosts, "app/cache", "memcached:latest", "--vip", "--command", "memcached -u root")
    server = hosts.host_of(hosts.find("app_cache_1"))
    client = next(each for each in HOSTS if each != server)
    hosts.node("h1", "container", "create", "client", "busybox", "--host", client, "--", "sleep", "1000")
    wait = "(echo version; sleep 1000) | (nc cache.app 11211; echo ended) > /said 2>&1"
    hosts.inside(client, "client", "sh", "-c", f"({wait}) > /dev/null 2>&1 &")
    eventually(lambda: "VERSION" in hosts.inside(client, "client", "cat", "/said").stdout, "it is connected")
    hosts.lab.cut(server)
    eventually(lambda: "ended" in hosts.inside(client, "client", "cat", "/said").stdout, "it is reset", timeout=180)
