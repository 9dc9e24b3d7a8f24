"""What stories of traffic share: a visit to a site, and a check for nodes that run in a unit or a container."""

from collections.abc import Callable

from scripts.demolib.cluster import Cluster, eventually

VISIT = """
import hashlib, http.client, socket, ssl, sys
address, name = sys.argv[1:]
secure = http.client.HTTPConnection(name)
context = ssl.create_default_context(cadata=sys.stdin.read())
secure.sock = context.wrap_socket(socket.create_connection((address, 443), 10), server_hostname=name)
shown = hashlib.sha256(secure.sock.getpeercert(True)).hexdigest()
secure.request("GET", "/")
plain = http.client.HTTPConnection(address, timeout=10)
plain.request("GET", "/cart?a=1", headers={"Host": name})
print(secure.getresponse().status, plain.getresponse().headers["Location"], shown)
"""


def visit(cluster: Cluster, client: str, host: str, name: str, trusted: str) -> str:
    """Return the status over HTTPS, the target of the redirect and the certificate's digest, once it is accepted."""
    argv = ["python3", "-c", VISIT, cluster.lab.address(host), name]

    def look() -> str | None:
        seen = cluster.lab.exec(client, argv, input=trusted, check=False).stdout
        return seen if seen.startswith("200 ") else None

    return eventually(look, f"{host} serves {name} with a certificate of that authority")


def check_traffic(cluster: Cluster, host: str, corral: Callable[..., str]) -> None:
    """See that `host`, one of two, serves domains, stable addresses and metadata; `corral` runs a command."""
    options = ("--create-stack", "--label", "io.rancher.scheduler.global=true", "--steady", "0")
    corral("service", "create", "site/web", "nginx:1.8-alpine", *options, "--vip", "--domain", "site.internal")
    corral("service", "create", "site/box", "corral-test/glibc", *options)
    trusted = eventually(lambda: corral("domain", "authority"), "the environment has an authority")
    visit(cluster, "h1", host, "site.internal", trusted)
    asked = "wget -qO- http://rancher-metadata/latest/self/service/name && wget -qO /dev/null http://web"
    assert [corral("exec", f"site_box_{number}", "sh", "-c", asked) for number in (1, 2)] == ["box", "box"]
    for stack in ("site", "corral-domains"):
        corral("stack", "rm", stack, "-q", "--yes")


def remove_built_in_balancer(cluster: Cluster) -> None:
    """Free the ports 80 and 443 at once; the balancer would stay for a minute after the last domain."""
    cluster.node("h1", "stack", "rm", "corral-domains", "-q", "--yes", check=False)
    eventually(
        lambda: not any("corral-domains" in name for host in ("h1", "h2") for name in cluster.docker_names(host)),
        "port 80 is free",
    )
