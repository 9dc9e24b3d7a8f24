"""`host simulate-failure` and `host drain --dry-run`."""

from tests.node.cli.conftest import Typed


def test_each_host_is_lost_in_turn_and_an_outage_gives_exit_status_4(typed: Typed) -> None:
    typed("service", "create", "shop/db", "postgres", "--create-stack", "--volume", "db:/db")
    typed("service", "create", "shop/web", "nginx")
    before = typed("container", "ls", "--json").json
    shown = typed("host", "simulate-failure")
    assert shown.code == 4
    assert shown.out.splitlines()[3:] == [
        "  !! shop_db_1 stays down with its data: db (no backup)",
        "     try: back it up, or it is lost with the host: `node volume schedule --every 1d`",
        "If h2 is lost: no outage",
        "     shop_web_1 moves to h3",
        "If h3 is lost: no outage",
    ]
    assert typed("host", "simulate-failure", "h2").code == 0
    assert typed("container", "ls", "--json").json == before


def test_hosts_of_a_zone_are_lost_together(typed: Typed) -> None:
    for host in ("h1", "h2"):
        typed("host", "label", host, "zone=a")
    (row,) = typed("host", "simulate-failure", "--zone", "a", "--json").json
    assert (row["hostNames"], [each["kind"] for each in row["effects"]]) == (["h1", "h2"], ["quorum"])
    assert "no host has the label zone=b" in typed("host", "simulate-failure", "--zone", "b").err
    assert typed("host", "simulate-failure", "h1", "--zone", "a").code == 2


def test_dry_run_of_a_drain_names_the_moves_that_the_drain_then_makes(typed: Typed) -> None:
    typed("service", "create", "shop/web", "nginx", "--create-stack", "--scale", "6")
    (row,) = typed("host", "drain", "h2", "--dry-run", "--json").json
    assert typed("host", "inspect", "h2").json["state"] == "active"
    typed("host", "drain", "h2")
    hosts = {each["name"]: f"h{each['hostId'][2:]}" for each in typed("container", "ls", "--json").json}
    assert [each["toHost"] == hosts[each["subject"]] for each in row["effects"]] == [True, True]
