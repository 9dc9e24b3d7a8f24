"""External services and selectors by typing, against the real API on a replica in memory."""

from tests.node.cli.conftest import Typed


def test_external_service_is_made_listed_and_changed(typed: Typed) -> None:
    typed("stack", "create", "shop")
    assert typed("service", "external", "shop/db", "192.0.2.7", "192.0.2.8", "--health-port", "80").code == 0
    assert "(external) 192.0.2.7, 192.0.2.8" in typed("service", "ls").out
    assert typed("service", "update", "shop/db", "--external", "db.example.com").out == "updated shop/db\n"
    row = typed("service", "inspect", "shop/db").json
    assert (row["externalIpAddresses"], row["hostname"], row["healthCheck"]["port"]) == (None, "db.example.com", 80)
    assert typed("service", "external", "shop/two", "a.example", "192.0.2.7").code == 2
    for words in (("scale", "shop/db=2"), ("explain", "shop/db"), ("history", "shop/db")):
        assert "it is an external service" in typed("service", *words).err
    assert "shop/db has no selectorLink" in typed("service", "update", "shop/db", "--selector-link", "a").err


def test_selectors_are_set_listed_and_removed(typed: Typed) -> None:
    typed("service", "create", "shop/web", "nginx", "--create-stack")
    assert "SELECTORS" not in typed("service", "ls").out
    assert typed("service", "create", "shop/all", "rancher/none", "--selector-container", "role=worker").code == 0
    assert typed("service", "alias", "shop/caches", "--selector-link", "tier=cache", "--label", "a=b").code == 0
    assert typed("service", "alias", "shop/nothing").code == 2
    listed = typed("service", "ls").out
    assert ("container: role=worker" in listed, "link: tier=cache" in listed) == (True, True)
    assert typed("service", "update", "shop/caches", "--selector-link", "").code == 0
    assert "link:" not in typed("service", "ls").out
    assert "has no externalIpAddresses" in typed("service", "update", "shop/web", "--external", "192.0.2.7").err
