"""Networks as they are outside a lab: narrow paths, hosts that die in silence, a home router, and IPv6."""

import sys
from collections.abc import Iterator
from itertools import permutations

import pytest
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from scripts.demolib.cluster import Cluster, eventually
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
        hosts.lab.pause(host)
    set_path(1400)
    assert not gets_large_file(hosts, "h1", "h2")
    for host in HOSTS:
        hosts.lab.resume(host)
    eventually(lambda: gets_large_file(hosts, "h1", "h2") and gets_large_file(hosts, "h2", "h1"), "large files arrive")
    # The limit of one end suffices for TCP, so h1 may not have measured yet.
    eventually(lambda: " mtu 13" in shell(hosts, "h1", "ip route"), "h1 limits its routes")
    eventually(lambda: "carries" not in hosts.node("h1", "doctor", check=False), "the doctor is content")
    set_path(1500)
    eventually(lambda: " mtu " not in shell(hosts, "h1", "ip route"), "the limit is lifted")


def test_idle_client_of_a_stable_address_is_reset_when_its_dead_server_is_replaced(hosts: Cluster) -> None:
    form(hosts)
    hosts.node("h1", "service", "create", "app/cache", "memcached:latest", "--create-stack", "--vip")
    server = hosts.host_of(hosts.find("app_cache_1"))
    client = next(each for each in HOSTS if each != server)
    hosts.node("h1", "container", "create", "client", "busybox", "--host", client, "--", "sleep", "1000")
    wait = "(echo version; sleep 1000) | nc cache.app 11211 > /said 2>&1"
    hosts.inside(client, "client", "sh", "-c", f"({wait}) > /dev/null 2>&1 &")
    eventually(lambda: "VERSION" in hosts.inside(client, "client", "cat", "/said").stdout, "it is connected")

    def is_connected() -> bool:
        return f":{11211:04X} 01" in hosts.inside(client, "client", "cat", "/proc/net/tcp").stdout

    assert is_connected()
    hosts.lab.cut(server)
    eventually(lambda: not is_connected(), "it is reset", timeout=180)


def test_ipv6_visitor_keeps_its_address_through_reloads_restarts_and_without_the_daemon(hosts: Cluster) -> None:
    def visit(name: str, address: str = "[2001:db8::1]") -> str:
        curl = f"curl -skm3 --noproxy '*' -H 'X-Forwarded-For: 10.0.0.1' --resolve '{name}:443:{address}'"
        return shell(hosts, "h2", f"{curl} -d post https://{name}/ || true")

    for host in HOSTS[:2]:
        enable = "echo 0 > /proc/sys/net/ipv6/conf/eth0/disable_ipv6"
        shell(hosts, host, f"{enable}; ip address add 2001:db8::{host[1]}/64 dev eth0 nodad")
    hosts.start("h1")
    config = "user root; events {} http { access_log off; server { return 200 $http_x_forwarded_for; } }"
    script = f"echo '{config}' > /a.conf; exec nginx -c /a.conf -g 'daemon off;'"
    create = ("service", "create", "site/web", "nginx:1.8-alpine", "--create-stack", "--domain", "a.internal:80")
    hosts.node("h1", *create, "--", "sh", "-c", script)
    eventually(lambda: visit("a.internal", hosts.lab.address("h1")) == hosts.lab.address("h2"), "it answers by IPv4")
    assert visit("a.internal") == "2001:db8::2"
    hosts.node("h1", "service", "restart", "corral-domains/balancer")
    hosts.node("h1", "domain", "add", "site/web", "b.internal:80")
    eventually(lambda: visit("b.internal") == "2001:db8::2", "it answers after a restart and a reload")
    hosts.end("h1")
    assert visit("a.internal") == "2001:db8::2"
    hosts.start("h1")
    assert "IPv6" not in str(hosts.rows("h1", "containers"))

    balancer = "corral-domains/balancer"
    hosts.node("h1", "lb", "update", balancer, "--haproxy-defaults", "errorfile 503 /missing", check=False)
    hosts.node("h1", "domain", "update", "a.internal", "--allow", "192.0.2.1")
    eventually(lambda: "403" in visit("a.internal"), "a refused custom line does not hold up a restriction")
    eventually(lambda: "not served as they are" in hosts.node("h1", "problems", check=False), "it is a problem")
    eventually(lambda: "HAProxy refuses" in hosts.node("h1", "domain", "ls"), "the domain says why")


HOME = {"h2": "192.168.77.2", "h3": "192.168.77.3"}
CONFIGURE_VPN = """
import socket, sys
with socket.socket(socket.AF_UNIX) as control:
    control.connect("/var/run/wireguard/wg0.sock")
    control.sendall("\\n".join((*sys.argv[1:], "", "")).encode())
    assert control.recv(100).startswith(b"errno=0")
"""


def move_behind_one_router(cluster: Cluster) -> None:
    for host, address in HOME.items():
        shell(cluster, host, f"ip address flush dev eth0; ip address add {address}/24 dev eth0")
        shell(cluster, host, "ip route replace default via 192.168.77.1")
    cluster.lab.switch_space().script("""
        echo 1 > /proc/sys/net/ipv4/ip_forward
        for each in all br0; do echo 0 > /proc/sys/net/ipv4/conf/$each/send_redirects; done
        [ ! -d /proc/sys/net/bridge ] || echo 0 > /proc/sys/net/bridge/bridge-nf-call-iptables
        ip address add 192.168.77.1/24 dev br0
        nft add table ip home
        nft 'add chain ip home outward { type nat hook postrouting priority 100; }'
        nft add rule ip home outward ip saddr 192.168.77.0/24 masquerade
        nft 'add chain ip home guard { type filter hook forward priority 0; }'
        nft add rule ip home guard ip daddr 192.168.77.0/24 ct state new drop
    """)


def connect_by_vpn(cluster: Cluster) -> None:
    keys = {host: X25519PrivateKey.generate() for host in HOSTS}
    for host in HOSTS:
        lines = ["set=1", f"private_key={keys[host].private_bytes_raw().hex()}", "listen_port=41641"]
        for peer in (each for each in HOSTS if each != host):
            lines.append(f"public_key={keys[peer].public_key().public_bytes_raw().hex()}")
            lines.append(f"allowed_ip=100.64.0.{peer[1]}/32")
            endpoint = f"endpoint={HOME.get(peer, cluster.lab.address(peer))}:41641"
            lines += (endpoint, "persistent_keepalive_interval=25") if host in HOME else ()
        shell(cluster, host, "wireguard-go wg0 > /dev/null 2>&1")
        cluster.lab.exec(host, [sys.executable, "-c", CONFIGURE_VPN, *lines])
        shell(cluster, host, f"ip address add 100.64.0.{host[1]}/24 dev wg0; ip link set wg0 up mtu 1280")


def test_hosts_behind_one_router_are_told_of_the_vpn_and_join_through_it(hosts: Cluster) -> None:
    move_behind_one_router(hosts)
    hosts.start("h1")
    token = hosts.node("h1", "token", "create", "-q").strip()
    refused = hosts.lab.exec("h2", ["node", "join", "h1", "--token", token], check=False)
    assert (refused.returncode, "Hosts at home and in a cloud" in refused.stderr) == (1, True)
    connect_by_vpn(hosts)
    hosts.end("h1")
    hosts.start("h1", "--advertise", "wg0")
    for host in HOME:
        hosts.join(host, "100.64.0.1", token, "--advertise", "wg0")
    serve_large_files(hosts)
    pairs = list(permutations(HOSTS, 2))
    eventually(lambda: all(gets_large_file(hosts, *each) for each in pairs), "large files pass between all hosts")
    eventually(lambda: "carries" not in hosts.node("h2", "doctor"), "the doctor is content")
