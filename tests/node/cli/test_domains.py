"""`node domain` and `--domain`: what they print, and what a domain says when requests do not get through."""

from pathlib import Path
from typing import Any

from msgspec.structs import replace

from node.capabilities.balancers.ipv6 import LOST_MESSAGE
from node.cli.commands.domains import with_target_health
from node.commands import Observation, ReportContainers
from node.model import ContainerStatus, SealedSecret
from node.plan.leader.rounds import ClusterView
from tests.fakes.sealed import certificate, give_key
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.state.tables.test_domain_certificates import ISSUER, PEM, REPORT, STORE

CREATE = ("service", "create", "--create-stack")
ROUTER = "traefik.http.routers.web"


def only_domain(typed: Typed) -> Any:
    (row,) = typed("domain", "ls", "--json").json
    return row


def test_domains_are_added_listed_and_removed(typed: Typed) -> None:
    made = typed(*CREATE, "shop/web", "nginx", "--port", "8000", "--domain", "Shop.example")
    assert (made.code, "https://shop.example leads to port 8000" in made.err) == (0, True)
    assert typed("domain", "add", "shop/web", "bücher.example/x", "shop.example:81").code == 0
    assert typed("service", "inspect", "shop/web").json["domains"] == [
        "xn--bcher-kva.example:8000/x",
        "shop.example:81",
    ]
    listed = typed("domain", "ls").out
    assert "shop/web:81" in listed
    assert "web exposes port 8000: does it listen on 81?" in listed
    taken = typed(*CREATE, "other/web", "nginx", "--domain", "shop.example")
    assert (taken.code, "belongs to the stack of shop/web" in taken.err) == (1, True)
    assert typed("domain", "rm", "https://shop.example", "bücher.example/x").code == 0
    assert typed("domain", "ls", "--json").json == []
    assert typed("domain", "rm", "shop.example").code == 1


def test_domain_says_why_requests_do_not_get_through(typed: Typed) -> None:
    typed(*CREATE, "shop/web", "nginx", "--domain", "shop.example")
    row = only_domain(typed)
    assert (row["state"], row["transitioningMessage"], row["certificateState"]) == ("active", None, "pending")
    for command, said in (
        (("scale", "shop/web=0"), "no container of web is ready"),
        (("stop", "shop/web"), "service web is stopped"),
        (("stop", "corral-domains/balancer"), "node service start corral-domains/balancer"),
    ):
        assert typed("service", *command, "--yes").code == 0
        assert said in only_domain(typed)["transitioningMessage"]


def test_domain_is_degraded_by_its_own_targets_that_are_down(typed: Typed) -> None:
    typed(*CREATE, "shop/web", "nginx", "--domain", "shop.example:81")
    row = only_domain(typed)
    down = {"serviceId": row["serviceId"], "instanceName": "shop_web_1", "target": "10.42.0.2:81", "state": "down"}
    others = [{**down, "serviceId": "1s99"}, {**down, "target": "10.42.0.2:8081"}, {**down, "state": "up"}]
    assert with_target_health(row, others) == row
    shown = with_target_health(row, [down, *others])
    assert shown["state"] == "degraded"
    assert "1 of 2 targets are down, such as shop_web_1: does it answer on port 81?" in shown["transitioningMessage"]
    both = with_target_health({**row, "state": "degraded", "transitioningMessage": "h2 is lost"}, [down])
    assert both["transitioningMessage"].endswith("port 81?; h2 is lost")


def test_external_service_is_not_called_healthy(typed: Typed) -> None:
    typed(*CREATE, "shop/web", "nginx")
    assert typed("service", "external", "shop/db", "192.0.2.7", "--health-port", "80").code == 0
    assert "healthy" not in typed("service", "ls").out


def test_domain_says_who_has_port_80(typed: Typed) -> None:
    typed(*CREATE, "old/proxy", "nginx", "--port", "80:80")
    typed(*CREATE, "shop/web", "nginx", "--domain", "shop.example")
    row = only_domain(typed)
    assert row["state"] == "degraded"
    assert "80/tcp" in row["transitioningMessage"], row


def test_domain_names_the_host_where_the_balancer_cannot_start(typed: Typed, served: Served) -> None:
    typed(*CREATE, "shop/web", "nginx", "--domain", "shop.example")
    state = served.replica.state
    row = next(row for row in state.containers.values() if row.launch.is_balancer and row.host_id == 2)
    seen = ContainerStatus(status="exited", starts=1, step_failed=True, message="address already in use")
    told = (Observation(container_id=row.id, seen=seen),)
    served.replica.apply(ReportContainers(node=state.hosts[2].node, observations=told))
    assert only_domain(typed)["transitioningMessage"] == "not served on every host: on h2: address already in use"


def test_labels_are_domains_or_warnings_on_their_service(typed: Typed) -> None:
    rule = ("nginx", "--port", "8000", "--label", f"{ROUTER}.rule=Host(`shop.example`)")
    typed(*CREATE, "shop/admin", *rule, "--label", f"{ROUTER}.middlewares=auth")
    typed(*CREATE, "shop/web", *rule)
    typed(*CREATE, "other/web", *rule)
    assert (only_domain(typed)["source"], only_domain(typed)["serviceId"]) == ("label", "1s2")
    assert "label for Traefik" in typed("domain", "rm", "shop.example").err
    listed = typed("service", "ls").out
    assert "may be a login" in listed
    assert "shop.example is not published: another stack has it" in listed
    typed(*CREATE, "edge/traefik", "traefik:3")
    assert "published" not in typed("service", "ls").out


def test_built_in_balancer_is_upgraded_or_made_afresh_with_the_setting(typed: Typed) -> None:
    image = ("service", "inspect", "corral-domains/balancer", "--format", "{{.launchConfig.imageUuid}} {{.builtIn}}")
    typed(*CREATE, "shop/web", "nginx", "--domain", "shop.example")
    assert typed("service", "upgrade", "corral-domains/balancer", "haproxy:3.3", "--no-wait").code == 0
    assert typed(*image).out == "docker:haproxy:3.3 true\n"
    assert typed("setting", "set", "lb.image", "mirror.example/haproxy:3").code == 0
    assert typed("stack", "rm", "corral-domains", "--yes").code == 0
    assert typed(*image).out == "docker:mirror.example/haproxy:3 true\n"


def test_authority_is_printed_and_a_certificate_is_renewed_on_request(typed: Typed, served: Served) -> None:
    assert "there is no domain" in typed("domain", "authority").err
    typed(*CREATE, "shop/web", "nginx", "--domain", "a.org/x")
    assert "no authority yet" in typed("domain", "authority").err
    assert "no certificate yet" in typed("domain", "renew", "a.org").err
    give_key(served.replica)
    secret = SealedSecret(max(served.replica.state.environment_keys), b"box")
    for command in (replace(ISSUER, secret=secret), replace(STORE, secret=secret), REPORT):
        served.replica.apply(command)
    assert typed("domain", "authority").out == PEM
    assert only_domain(typed)["certificateRetryAt"] is not None
    assert typed("domain", "renew", "A.org").code == 0
    assert only_domain(typed)["certificateRetryAt"] is None
    assert typed("domain", "renew", "b.org").code == 1


def test_settings_for_acme_are_checked_and_can_come_from_a_file(typed: Typed, tmp_path: Path) -> None:
    pair, path = certificate("root"), tmp_path / "root.pem"
    for text, code in ((pair.cert + pair.key, 1), (pair.cert * 4, 0)):
        path.write_text(text)
        assert typed("setting", "set", "acme.ca", "--file", str(path)).code == code
    for name, wrong, right in (("acme.directory", "http://ca/dir", "off"), ("acme.email", "ops", "ops@example.org")):
        assert [typed("setting", "set", name, value).code for value in (wrong, right)] == [1, 0]


def test_trusted_proxies_are_ranges_and_never_everybody(typed: Typed) -> None:
    values = ("cdn.example", "0.0.0.0/0", "fe80::1%x", "192.0.2.0/24,\nproxy-protocol:2001:db8::1")
    assert [typed("setting", "set", "trusted.proxies", each).code for each in values] == [1, 1, 1, 0]


def test_route_with_different_middlewares_says_that_it_is_closed(typed: Typed) -> None:
    rule = ("nginx", "--port", "8000", "--label", f"{ROUTER}.rule=Host(`shop.example`)")
    limit = ("--label", f"{ROUTER}.middlewares=m", "--label", "traefik.http.middlewares.m.ratelimit.average=1")
    typed(*CREATE, "shop/web", *rule, *limit)
    assert only_domain(typed)["options"] == {"rateLimit": 60}
    typed(*CREATE, "shop/twin", *rule)
    assert "it is closed" in typed("domain", "ls").out
    assert "loses the options of its labels" in typed("domain", "add", "shop/web", "shop.example").err


def test_removal_of_a_restricted_path_asks_if_it_opens_that_path(typed: Typed) -> None:
    typed(*CREATE, "shop/web", "nginx", "--domain", "a.example", "--domain", "*.a.example")
    typed("domain", "add", "shop/web", "a.example/admin", "b.example/admin", "x.a.example", "--allow", "192.0.2.1")
    lines = "b.example/admin", "a.example/admin", "a.example/admin -y", "x.a.example"
    assert [typed("domain", "rm", *each.split()).code for each in lines] == [0, 1, 0, 1]


def test_domain_is_degraded_while_a_running_balancer_has_a_problem(typed: Typed, served: Served) -> None:
    typed(*CREATE, "shop/web", "nginx", "--domain", "a.example")
    state = served.replica.state
    row = next(each for each in state.containers.values() if each.launch.is_balancer)
    report = Observation(container_id=row.id, seen=replace(row.seen, message=LOST_MESSAGE))
    served.do(served.replica.apply, ReportContainers(node=state.hosts[row.host_id or 0].node, observations=(report,)))
    shown = only_domain(typed)
    assert (shown["state"], LOST_MESSAGE in shown["transitioningMessage"]) == ("degraded", True)


def test_domain_is_degraded_while_a_host_may_serve_it_as_before(typed: Typed, served: Served) -> None:
    typed(*CREATE, "shop/web", "nginx")
    typed("domain", "add", "shop/web", "a.example", "--allow", "192.0.2.1")
    assert only_domain(typed)["transitioningMessage"] is None
    host = next(each for each in served.replica.state.hosts.values() if each.name == "h3")
    served.replica.view = ClusterView(dead_for={host.node: 100_000.0}, lost=frozenset({host.node}))
    served.replica.round_ms = 60_000
    served.do(served.replica.settle)
    shown = only_domain(typed)
    assert (shown["state"], "h3 does not answer" in shown["transitioningMessage"]) == ("degraded", True)


def test_restricting_a_domain_names_its_paths_that_stay_open(typed: Typed) -> None:
    typed(*CREATE, "shop/web", "nginx", "--domain", "a.example", "--domain", "a.example/up")
    assert "stay open: https://a.example/up\n" in typed("domain", "update", "a.example", "--allow", "192.0.2.1").err
