"""A cluster gets new keys and then new addresses: its containers keep their API keys, and reach each other again."""

from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.e2e.test_metadata import KEY_LABELS, KEYED, WITH_KEY, deploy, shell
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

MOVES = {"h1": ("10.99.0.11", "10.99.0.71"), "h2": ("10.99.0.12", "10.99.0.72")}


@pytest.fixture
def pair() -> Iterator[Cluster]:
    with own_lab("addresses", 2) as lab:
        cluster = Cluster(lab)
        cluster.start("h1")
        cluster.join("h2", "h1", cluster.node("h1", "token", "create", "-q").strip())
        yield cluster


def test_containers_go_on_after_new_keys_and_new_addresses(pair: Cluster) -> None:
    pair.node("h1", "stack", "create", "meta")
    deploy(pair, "web", requestedHostId="1h1")
    deploy(pair, "keyed", labels=KEY_LABELS)
    token = shell(pair, KEYED, "wget -qO- http://rancher-metadata/latest/self/service/token")
    pair.node("h2", "cluster", "rotate", "gossip", "--yes")
    for host, (old, new) in MOVES.items():
        pair.kill(host)
        move = f"ip address delete {old}/24 dev eth0; ip address add {new}/24 dev eth0"
        pair.lab.exec(host, ["sh", "-ec", f"{move}; ip route replace unreachable default"])
    pair.start("h1")
    pair.start("h2", "--peer", MOVES["h1"][1])
    eventually(lambda: " 0% packet loss" in shell(pair, KEYED, "ping -c1 -W2 web.meta"), "the overlay has new ends")
    assert '"data"' in shell(pair, KEYED, WITH_KEY)
    assert shell(pair, KEYED, "wget -qO- http://rancher-metadata/latest/self/service/token") == token
    pair.node("h2", "cluster", "rotate", "sessions", "--yes")
    assert "401 Unauthorized" in shell(pair, KEYED, WITH_KEY)
    assert shell(pair, KEYED, "wget -qO- http://rancher-metadata/latest/self/service/token") == token
