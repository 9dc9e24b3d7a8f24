"""Load balancers, external services, domains, stable addresses and selectors, from their forms to their pages."""

import re
from typing import Any

import pytest
from playwright.sync_api import Page, WebSocketRoute, expect

from scripts.lightlib.cluster import LightCluster, eventually
from tests.fakes.sealed import certificate
from tests.ui.conftest import PROJECT, address_of, findings_of, wait_state
from tests.ui.test_service_form import add_service, service_named

NGINX: dict[str, object] = {"imageUuid": "docker:nginx:1.8"}


def add_balancer(cluster: LightCluster, ports: list[str], **fields: object) -> Any:
    """Make `web/lb`, which sends port 8081 to `web/shop`, and return it when it runs."""
    node, shop = cluster.nodes[0], add_service(cluster, "shop", NGINX)
    body = {"name": "lb", "environmentId": service_named(cluster, "shop")["environmentId"], "startOnCreate": True}
    body |= {"launchConfig": {"ports": ports}, "portRules": [{"sourcePort": 8081, "targetPort": 80, "serviceId": shop}]}
    made = node.ask("POST", f"{PROJECT}/loadbalancerservices", body | fields)
    assert made.status == 201, made.body
    return wait_state(node, f"services/{made.body['id']}", "active")


def open_service(page: Page, cluster: LightCluster, row: Any) -> None:
    page.goto(address_of(cluster.nodes[0], f"/env/1a5/apps/stacks/{row['environmentId']}/services/{row['id']}"))


def choose(page: Page, menu: str, item: str) -> None:
    page.get_by_role("button", name=menu).click()
    page.get_by_role("menuitem", name=item).click()


@pytest.mark.tier(2)
def test_balancer_is_added_cloned_and_drawn(page: Page, cluster: LightCluster) -> None:
    node, shop, pair = cluster.nodes[0], add_service(cluster, "shop", NGINX), certificate("shop.test")
    stored = node.ask("POST", f"{PROJECT}/certificates", {"name": "site", "cert": pair.cert, "key": pair.key}).body
    page.goto(address_of(node, "/env/1a5/apps/stacks"))
    choose(page, "More: web", "Add load balancer")
    first, second = (page.get_by_role("group", name=f"Rule {number}") for number in (1, 2))
    first.get_by_label("Protocol", exact=True).select_option("https")
    first.get_by_label("Hostname").fill("shop.test")
    first.get_by_label("Target", exact=True).select_option(label="web/shop")
    expect(page.get_by_text("https and tls need a certificate")).to_be_visible()
    page.get_by_label("Default certificate").select_option(label="site")
    page.get_by_role("button", name="Add rule").click()
    second.get_by_label("Protocol", exact=True).select_option("tcp")
    second.get_by_label("Port", exact=True).fill("5432")
    second.get_by_label("Target", exact=True).select_option(label="Services with labels…")
    second.get_by_label("Labels of the services").fill("tier=db")
    page.get_by_label("Sticky sessions").check()
    page.get_by_label("One container on each host").check()
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_role("row", name="https://shop.test:443")).to_contain_text("public")
    expect(page.locator("dd > a[href^=https]")).to_have_count(2)
    made = service_named(cluster, "lb")
    rules = [(each["serviceId"] or each["selector"], each["targetPort"]) for each in made["portRules"]]
    assert rules == [(shop, 80), ("tier=db", 5432)]
    assert (made["launchConfig"]["ports"], made["defaultCertificateId"]) == (["443", "5432/tcp"], stored["id"])
    assert made["loadBalancerConfig"]["lbCookieStickinessPolicy"]

    choose(page, "More: lb", "Clone")
    expect(page.get_by_text("lb wants port 443 too")).to_be_visible()
    page.get_by_label("Internal").check()
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_role("row", name="https://shop.test:443")).to_contain_text("internal")
    copy = service_named(cluster, "lb-2")
    assert (copy["portRules"], copy["loadBalancerConfig"]) == (made["portRules"], made["loadBalancerConfig"])
    page.get_by_role("link", name="web", exact=True).click()
    page.get_by_role("tab", name="Graph").click()
    expect(page.locator(".graph-name")).to_have_text([":443", ":443"])
    for row in (made, copy):
        node.ask("DELETE", f"{PROJECT}/services/{row['id']}")
    eventually(lambda: node.ask("DELETE", f"{PROJECT}/certificates/{stored['id']}").status < 300, "it is free")


def test_rules_change_in_place_and_ports_by_an_upgrade(page: Page, cluster: LightCluster) -> None:
    row = add_balancer(cluster, ["8081"])
    open_service(page, cluster, row)
    page.get_by_role("link", name="Edit rules").click()
    page.get_by_label("Path").fill("/api")
    config = {"loadBalancerConfig": {"haproxyConfig": {"defaults": "timeout server 1m"}}}
    cluster.nodes[0].ask("PUT", f"{PROJECT}/loadbalancerservices/{row['id']}", config)
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_role("row", name="http://*:8081/api")).to_be_visible()
    now = service_named(cluster, "lb")
    assert now["launchVersion"] == row["launchVersion"]
    assert now["loadBalancerConfig"]["haproxyConfig"]["defaults"] == "timeout server 1m"

    page.get_by_role("link", name="Edit rules").click()
    page.get_by_label("Port", exact=True).fill("8082")
    expect(page.get_by_text("The public ports will be: 8082.")).to_be_visible()
    page.get_by_role("button", name="Save").click()
    page.get_by_role("button", name="Finish", exact=True).click()
    expect(page.get_by_role("link", name=re.compile(r":8082 ↗"))).to_be_visible()
    assert service_named(cluster, "lb")["launchConfig"]["ports"] == ["8082"]


def test_counters_and_targets_follow_the_balancer(page: Page, cluster: LightCluster) -> None:
    row = add_balancer(cluster, [])
    counts = {"requests": 7, "errors": 0, "connections": 1}
    target = {"target": "192.0.2.7:80", "state": "up", "serviceId": None, "instanceId": None, **counts}
    status = {"containers": 2, "answered": 1, **counts, "targets": [target]}
    # Containers in memory run no HAProxy.
    page.route("**/status", lambda route: route.fulfill(json=status))
    open_service(page, cluster, row)
    expect(page.get_by_role("row", name="192.0.2.7:80")).to_contain_text("up")
    expect(page.get_by_text("1 of its 2 containers")).to_be_visible()
    target["state"], status["requests"] = "down", 1840
    expect(page.get_by_role("row", name="192.0.2.7:80")).to_contain_text("down")
    expect(page.get_by_text("1,840")).to_be_visible()
    assert not findings_of(page)
    page.unroute_all(behavior="ignoreErrors")


def test_refused_configuration_is_shown_as_a_problem(page: Page, cluster: LightCluster) -> None:
    row = add_balancer(cluster, [])
    refusal = "web_lb_1: HAProxy refuses the new configuration, and serves the old one: unknown keyword"

    def without_changes(socket: WebSocketRoute) -> None:
        socket.connect_to_server().on_message(lambda text: None if "resourceType" in str(text) else socket.send(text))

    page.route_web_socket(re.compile("/subscribe"), without_changes)
    told = {"data": [row | {"condition": "ok", "transitioningMessage": refusal}]}
    page.route("**/services?*", lambda route: route.fulfill(json=told))
    open_service(page, cluster, row)
    expect(page.get_by_role("region", name="What is wrong")).to_contain_text(refusal)


def test_authority_of_an_acme_server_keeps_its_lines(page: Page, cluster: LightCluster) -> None:
    node, pem = cluster.nodes[0], certificate("ca.test").cert.strip()
    page.goto(address_of(node, "/admin/settings"))
    form = page.get_by_role("form", name="Authority of a private ACME server")
    form.get_by_role("textbox").fill(pem)
    form.get_by_role("button", name="Save").click()
    expect(form.get_by_text("Saved")).to_be_visible()
    assert node.ask("GET", "/v1/settings/acme.ca").body["activeValue"] == pem
    form.get_by_role("button", name="Use the default").click()
    expect(form.get_by_role("textbox")).to_be_empty()


def test_external_service_gets_a_host_name_for_its_addresses(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/env/1a5/apps/stacks"))
    choose(page, "Add another kind of service", "Add external service")
    page.get_by_label("Name", exact=True).fill("db")
    targets = page.get_by_label("Points to")
    targets.fill("192.0.2.7\n127.0.0.1")
    page.get_by_label("Health check port").fill("5432")
    page.get_by_role("button", name="Create").click()
    expect(targets).to_have_attribute("aria-invalid", "true")
    targets.fill("192.0.2.7\n192.0.2.8\n")
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_text("192.0.2.7, 192.0.2.8", exact=True)).to_be_visible()
    choose(page, "More: db", "Edit")
    targets.fill("db.example.com")
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_role("definition").first).to_have_text("db.example.com")
    made = service_named(cluster, "db")
    assert (made["externalIpAddresses"], made["healthCheck"]["port"]) == (None, 5432)


def test_service_gets_a_domain_and_a_stable_address(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/env/1a5/apps/add-service"))
    page.get_by_label("Image").fill("nginx:1.8")
    page.get_by_role("button", name="Domains, stable address and selectors").click()
    page.get_by_label("Domain 1", exact=True).fill("shop.test:8000/api")
    page.get_by_role("checkbox", name="Stable address").check()
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_role("link", name="shop.test/api")).to_have_attribute("href", "https://shop.test/api")
    expect(page.get_by_role("row", name="shop.test/api")).to_contain_text("active")
    expect(page.get_by_text(service_named(cluster, "nginx")["vip"])).to_be_visible()
    choose(page, "More: nginx", "Edit")
    page.get_by_label("Domain 1", exact=True).fill("wiki.test")
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_role("link", name="wiki.test")).to_be_visible()
    expect(page.get_by_role("link", name="shop.test/api")).to_have_count(0)
    counts = [{"serviceId": service_named(cluster, "nginx")["id"], "requests": 321, "errors": 17}]
    status = {"containers": 3, "answered": 2, "services": counts}  # These nodes run no HAProxy.
    page.route("**/loadbalancerservices/*/status", lambda route: route.fulfill(json=status))
    page.get_by_role("main").get_by_role("link", name="Default", exact=True).click()
    expect(page.get_by_role("row", name="wiki.test").get_by_role("cell")).to_contain_text(["nginx", "321", "17"])
    expect(page.get_by_text("Counted by 2 of 3 balancers")).to_be_visible()
    page.unroute("**/loadbalancerservices/*/status")
    page.get_by_role("link", name="Stacks", exact=True).first.click()
    expect(page.get_by_role("region", name="Default").get_by_role("link", name="wiki.test")).to_be_visible()
    page.get_by_role("link", name="balancer", exact=True).click()
    expect(page.get_by_role("row", name="wiki.test")).to_contain_text("Default/nginx")
    expect(page.get_by_role("link", name="Edit rules")).to_have_count(0)


@pytest.mark.tier(2)
def test_domain_gets_options_and_keeps_its_users(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/env/1a5/apps/add-service"))
    page.get_by_label("Image").fill("nginx:1.8")
    page.get_by_role("button", name="Domains, stable address and selectors").click()
    page.get_by_label("Domain 1", exact=True).fill("shop.test")
    page.get_by_role("button", name="Create").click()
    row = page.get_by_role("row", name="shop.test")
    for inputs, shown in (
        ({"New user": "ann", "Password": "secret", "Requests per minute": "60"}, "Users"),
        ({"Allowed addresses": "192.0.2.0/24\n", "Requests per minute": ""}, "Allowed addresses"),
    ):
        row.get_by_role("button", name="Edit").click()
        for label, text in inputs.items():
            page.get_by_label(label).fill(text)
        page.get_by_label("Protocol of the containers").select_option("gRPC (h2c)")
        page.get_by_role("button", name="Save").click()
        expect(row).to_contain_text(shown)
    options = service_named(cluster, "nginx")["domainOptions"]["shop.test"]
    assert (options.pop("basicAuth")[0][:8], options) == ("ann:$2b$", {"allow": ["192.0.2.0/24"], "protocol": "h2c"})


def test_service_without_containers_shows_those_that_its_selector_finds(page: Page, cluster: LightCluster) -> None:
    add_service(cluster, "worker", NGINX | {"labels": {"role": "worker"}})
    page.goto(address_of(cluster.nodes[0], "/env/1a5/apps/add-service"))
    page.get_by_label("Image").fill("rancher/none")
    page.get_by_role("button", name="Domains, stable address and selectors").click()
    page.get_by_label("Lead to containers with these labels too").fill("role=worker")
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_role("link", name="web_worker_1")).to_be_visible()
    expect(page.get_by_role("link", name="Upgrade")).to_have_count(0)


@pytest.mark.tier(2)
def test_domain_is_added_and_removed_on_the_page_of_its_service(page: Page, cluster: LightCluster) -> None:
    path = f"{PROJECT}/services/{add_service(cluster, 'shop', NGINX)}"
    open_service(page, cluster, service_named(cluster, "shop"))
    page.get_by_role("button", name="Add domain").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Domain 1", exact=True).press_sequentially("shop_.test:8000")
    dialog.get_by_role("button", name="Add", exact=True).click()
    expect(dialog.get_by_role("alert")).to_have_count(1)
    dialog.get_by_label("Domain 1", exact=True).fill("https://shop.test/api")
    cluster.nodes[0].ask("PUT", path, {"domains": ["theirs.test:80"]})
    dialog.get_by_role("button", name="Add", exact=True).click()
    row = page.get_by_role("row", name="shop.test/api")
    row.get_by_role("button", name="Edit").click()
    assert service_named(cluster, "shop")["domains"] == ["theirs.test:80", "shop.test:8000/api"]

    dialog.get_by_label("New user").fill("bo:b")
    dialog.get_by_label("Password").fill("secret")
    dialog.get_by_role("button", name="Save").click()
    expect(dialog.get_by_label("New user")).to_have_accessible_description(re.compile("cannot have a colon"))
    dialog.get_by_role("button", name="Cancel").click()
    assert service_named(cluster, "shop")["domainOptions"] is None

    row.get_by_role("button", name="Remove").click()
    dialog.get_by_role("button", name="Remove").click()
    expect(row).to_have_count(0)
    assert service_named(cluster, "shop")["domains"] == ["theirs.test:80"]


def test_rule_that_another_has_added_meanwhile_stays(page: Page, cluster: LightCluster) -> None:
    row = add_balancer(cluster, ["8081"])
    open_service(page, cluster, row)
    page.get_by_role("link", name="Edit rules").click()
    page.get_by_role("group", name="Rule 1").get_by_label("Hostname").fill("mine.test")
    rules = [*row["portRules"], row["portRules"][0] | {"hostname": "theirs.test"}]
    cluster.nodes[0].ask("PUT", f"{PROJECT}/loadbalancerservices/{row['id']}", {"portRules": rules})
    expect(page.get_by_role("alert", name="Changed by somebody else")).to_contain_text("theirs.test")
    page.get_by_role("button", name="Keep these changes").click()
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_role("link", name="Edit rules")).to_be_visible()
    assert {each["hostname"] for each in service_named(cluster, "lb")["portRules"]} == {"mine.test", "theirs.test"}


def test_rule_that_both_have_edited_gets_both_changes(page: Page, cluster: LightCluster) -> None:
    row = add_balancer(cluster, ["8081"])
    open_service(page, cluster, row)
    page.get_by_role("link", name="Edit rules").click()
    page.get_by_label("Path").fill("/mine")
    [rule] = row["portRules"]
    rules = [rule | {"hostname": "theirs.test", "targetPort": 81}, rule | {"targetPort": 8080}]
    cluster.nodes[0].ask("PUT", f"{PROJECT}/loadbalancerservices/{row['id']}", {"portRules": rules})
    difference = page.get_by_role("alert", name="Changed by somebody else").get_by_role("row", name="Port rules")
    expect(difference).to_contain_text("http://*:8081 → web/shop:8080")
    page.get_by_role("button", name="Keep these changes").click()
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_role("link", name="Edit rules")).to_be_visible()
    assert service_named(cluster, "lb")["portRules"] == [rules[0], rules[1] | {"path": "/mine"}]


def test_domains_stay_as_typed_until_their_input_is_left(page: Page, cluster: LightCluster) -> None:
    add_service(cluster, "shop", NGINX)
    open_service(page, cluster, service_named(cluster, "shop"))
    page.get_by_role("button", name="Add domain").click()
    for number, text in enumerate(("a.test:8080/api", "https://b.test", "c.test:81, http://d.test:82"), 1):
        field = page.get_by_label(f"Domain {number}", exact=True)
        field.press_sequentially(text)
        expect(field).to_have_value(text)
    expect(page.get_by_label("Domain 1", exact=True)).to_have_value("a.test/api")
    page.get_by_label("Port of the domain 2").press_sequentially("83/app")
    page.keyboard.press("Enter")
    expect(page.get_by_role("dialog")).to_have_count(0)
    assert service_named(cluster, "shop")["domains"] == ["a.test:8080/api", "b.test:83/app", "c.test:81", "d.test:82"]
