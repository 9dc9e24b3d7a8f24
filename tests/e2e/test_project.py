"""The example shop (docs/examples/shop) runs from its folder on two hosts, and keeps every order that it confirms."""

from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import Cluster, eventually
from scripts.demolib.shop import PROJECT, ShopClient, copy_project, run_sql
from tests.e2e.traffic import remove_built_in_balancer

HOSTS = ("h1", "h2")


def run(cluster: Cluster, line: str) -> str:
    return cluster.lab.exec("h2", ["sh", "-ec", f"cd {PROJECT}; {line}"], timeout=300).stdout


@pytest.fixture
def client(cluster: Cluster) -> Iterator[ShopClient]:
    """Deploy the shop from a folder that only h2 has, and yield its client."""
    copy_project(cluster.lab, "h2", "h1")
    try:
        run(cluster, "node compose up -d")
        client = ShopClient(cluster, HOSTS)
        client.wait_acknowledged()
        yield client
    finally:
        run(cluster, "node compose rm -f; node stack rm shop --yes; node secret rm shop_db_password --yes")
        run(cluster, f"node volume rm shop_data shop_uploads --yes; node image prune --yes; rm -r {PROJECT}")
        remove_built_in_balancer(cluster)


def wait_page(client: ShopClient, path: str, text: str) -> None:
    eventually(lambda: all(text in client.request(host, "GET", path)[1] for host in HOSTS), f"{path} has {text}")


def test_shop_follows_its_files_and_keeps_orders_and_uploads(cluster: Cluster, client: ShopClient) -> None:
    run(cluster, "node compose diff")
    assert {cluster.host_of(cluster.find(f"shop_web_{number}")) for number in (1, 2)} == set(HOSTS)
    wait_page(client, "/", "Hello! Orders")
    status, path = client.request("h1", "POST", "/uploads", "a picture")
    assert status == 201

    run(cluster, "sed -i s/Hello/Welcome/ shop.toml; sed -i 's/! Orders/ back&/' shop.py")
    run(cluster, "echo 'ALTER TABLE orders ADD note text' > migrations/002-notes.sql")
    with client.ordering():
        run(cluster, "node compose up -d --build")
        wait_page(client, "/", "Welcome back! Orders")
        client.wait_acknowledged()
    assert client.compare("h1") == {}
    assert run_sql(cluster, "h1", "SELECT count(note) FROM orders") == "0\n"
    wait_page(client, path.strip(), "a picture")
    assert "Welcome" in run(cluster, "node compose run --rm web cat /etc/shop.toml </dev/null")
    run(cluster, "node cp shop_web_1:/app/shop.py copy; cmp shop.py copy")

    # The comparison notices damage in the real database.
    first, *_, last = (each.order.id for each in client.attempts if each.outcome == "acknowledged")
    damage = f"ALTER TABLE orders DROP CONSTRAINT orders_pkey; UPDATE orders SET id = '{last}' WHERE id = '{first}'"
    run_sql(cluster, "h1", f"{damage}; UPDATE products SET sold = sold + 1 WHERE name = 'hat'")
    assert client.compare("h1") == {"lost": [first], "duplicated": [last], "wrong sum": ["hat"]}


@pytest.mark.tier(4)
def test_no_order_is_lost_when_the_cable_of_the_database_is_cut(cluster: Cluster, client: ShopClient) -> None:
    database = cluster.find("shop_db_1")
    home = cluster.host_of(database)

    def agent_states() -> set[str]:
        return {row["agentState"] for row in cluster.rows("h3", "hosts")}

    with client.ordering():
        cluster.lab.cut(home)
        try:
            assert client.order(home).outcome == "failed"
            eventually(lambda: agent_states() != {"active"}, f"the cluster misses {home}")
            eventually(lambda: client.outcomes()["unknown"], "an order through the other host gets no clear answer")
        finally:
            cluster.lab.heal()
        eventually(lambda: agent_states() == {"active"} and cluster.is_active(home), f"{home} is back")
        client.wait_acknowledged()
    assert client.compare(home) == {}
    assert cluster.find("shop_db_1")["externalId"] == database["externalId"]
