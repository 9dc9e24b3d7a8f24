"""Balancers, external services, selectors and domains in compose files, by `node compose` and by the API."""

import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import msgspec
import pytest
import trio

from node.cli.errors import CliError
from node.cli.session import ApiSession
from node.cli.settings import Settings
from node.commands import HealthVerdict, ReportHealth
from node.model import BalancerConfig, PortRule
from node.state.rules.bounds import MAX_ROUTES
from node.state.traffic.domains import BUILT_IN_STACK
from tests.clients.rancher_compose import RancherCompose, Wanted
from tests.clients.wire import Wire
from tests.fakes.sealed import certificate, give_key
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_compose import Compose, compose, lines, running, services, write
from tests.node.compose.projects import CASES, files_of

__all__ = ["compose"]

SITE = """
lb:
  image: rancher/load-balancer-service
  ports: [8888]
  links: [web]
  labels: {io.rancher.loadbalancer.target.web: a.example.com=81}
  default_cert: shop
  lb_config: {port_rules: [{source_port: 90, service: web, target_port: 91}]}
web: {image: a, x-corral: {domains: [shop.example.com]}, labels: {io.rancher.service.selector.link: tier=data}}
db: {image: rancher/external-service, external_ips: [192.0.2.1], labels: {tier: data}}
all: {image: rancher/none, labels: {io.rancher.service.selector.container: a=b}}
"""
CHANGES = {
    "=81": "=82",
    "cert: shop": "cert: blog",
    "service: web": "service: new",
    "shop.example": "www.example",
    "external_ips: [192.0.2.1]": "hostname: db.example.com",
    "a=b}}": "a=c}}\nnew: {image: rancher/dns-service}",
}
Deploy = Callable[[str], None]


def post(served: Served, path: str, body: dict[str, Any]) -> Any:
    with closing(ApiSession(Settings(socket=str(served.socket)), {})) as session:
        return session.client.post(f"{session.scope}/{path}", body)


def by_api(served: Served, text: str, query: str = "") -> Any:
    """Make the stack shop from files, or upgrade it."""
    files = files_of(text)
    body = {"dockerCompose": files["compose.yaml"], "rancherCompose": files.get("rancher-compose.yml", "")}
    for row in served.replica.state.stacks.values():
        if row.name == "shop":
            return post(served, f"environments/1e{row.id}?action=upgrade{query}", body)
    return post(served, "environments", {"name": "shop", "startOnCreate": True, **body})


def refusal(served: Served, text: str) -> str:
    with pytest.raises(CliError) as caught:
        by_api(served, text)
    return str(caught.value.why)


@pytest.fixture(autouse=True)
def _hosts_find_all_healthy(served: Served) -> None:
    replica, settle = served.replica, served.replica.settle

    def settle_with_checks() -> None:
        settle()
        rows = [
            row for row in replica.state.containers.values() if row.launch.health_check and row.id in running(served)
        ]
        verdicts = tuple(HealthVerdict(container_id=row.id, starts=1, is_healthy=True) for row in rows)
        for host in replica.state.hosts.values() if verdicts else ():
            replica.apply(ReportHealth(node=host.node, verdicts=verdicts))
        settle()

    replica.settle = settle_with_checks  # type: ignore[method-assign]


@pytest.fixture(params=["command line", "API"])
def deploy(request: pytest.FixtureRequest, compose: Compose, served: Served) -> Deploy:
    """Writes files and deploys them as the stack shop; the environment has two certificates."""
    served.do(give_key, served.replica)
    for name in ("shop", "blog"):
        pair = certificate(name, names=("www.example.com",))
        post(served, "certificates", {"name": name, "cert": pair.cert, "key": pair.key})

    def run(text: str) -> None:
        write(text)
        if request.param == "API":
            by_api(served, text)
        else:
            lines(compose("up -d"))
        assert compose("diff --json").json == []

    return run


@pytest.mark.parametrize("name", ["v1-balancer", "v2-port-rules", "v1-external", "v1-selectors", "spec-domains"])
def test_stack_has_and_exports_what_the_files_say(
    deploy: Deploy, compose: Compose, typed: Typed, served: Served, name: str
) -> None:
    post(served, "environments", {"name": "blog", "dockerCompose": "web: {image: a}"})
    deploy(next(each for each in CASES if each.stem == name).read_text())
    typed("stack", "export", "shop", "-o", "exported")
    assert compose("-p shop -f exported/docker-compose.yml diff --json").json == []
    assert compose("up --upgrade --plan --json").json == []


def test_links_and_rules_are_read_by_a_process_that_has_not_loaded_the_api(compose: Compose, served: Served) -> None:
    write(SITE.replace("  default_cert: shop\n", ""))
    lines(compose("up -d"))
    argv = [sys.executable, "-m", "node", "--socket", str(served.socket), "compose", "diff", "--json"]
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout.strip()) == (0, "[]"), done.stderr


def test_routing_changes_without_an_upgrade_and_shows_in_both_plans(
    deploy: Deploy, compose: Compose, served: Served
) -> None:
    deploy(SITE)
    before, text = running(served), SITE
    for old, new in CHANGES.items():
        text = text.replace(old, new)
    write(text)
    for plan in (compose("diff --json").json, by_api(served, text, "&dryRun=true")["services"]):
        assert {each["name"]: {one["field"] for one in each["differences"]} for each in plan} == {
            "lb": {"default_cert", "lb_config.port_rules", "targets.web"},
            "web": {"domains"},
            "db": {"external_ips", "hostname"},
            "all": {"selector_container"},
            "new": set(),
        }
    deploy(text)
    rows = services(served)
    assert rows["lb"].balancer is not None
    assert rows["lb"].balancer.port_rules == (PortRule(source_port=90, service_id=rows["new"].id, target_port=91),)
    assert [each.ports for each in rows["lb"].links] == [("a.example.com=82",)]
    assert (running(served), {each.launch_number for each in rows.values()}) == (before, {1})


def test_what_the_files_no_longer_say_is_removed(deploy: Deploy, served: Served) -> None:
    deploy(SITE)
    bare = "lb: {image: rancher/load-balancer-service, ports: [8888]}\nweb: {image: a, x-corral: {domains: []}}"
    deploy(bare + SITE[SITE.index("\ndb:") :])
    lb, web = (services(served)[name] for name in ("lb", "web"))
    assert (lb.balancer, lb.links, web.domains, web.links) == (BalancerConfig(), (), (), ())


def test_files_that_are_silent_take_no_domain_and_no_stable_address_away(
    deploy: Deploy, compose: Compose, typed: Typed, served: Served
) -> None:
    deploy("web: {image: a}")
    lines(typed("domain", "add", "shop/web", "shop.example.com"))
    lines(typed("service", "update", "shop/web", "--vip"))
    deploy("web: {image: a, x-corral: {}}")
    assert "it keeps shop.example.com, which the files do not name" in compose("up -d --upgrade").err
    web = services(served)["web"]
    assert ([each.name for each in web.domains], web.has_vip) == (["shop.example.com"], True)


def test_links_of_a_selector_stay_and_are_not_exported(deploy: Deploy, typed: Typed, served: Served) -> None:
    deploy(SITE)
    deploy(SITE.replace("web: {image: a,", "web: {image: a, links: [all],"))
    rows = services(served)
    assert {each.service_id for each in rows["web"].links} == {rows["db"].id, rows["all"].id}
    typed("stack", "export", "shop", "-o", "exported")
    assert "db:db" not in Path("exported/docker-compose.yml").read_text()


def test_listeners_and_labels_change_with_an_upgrade(deploy: Deploy, compose: Compose, served: Served) -> None:
    deploy(SITE)
    write(SITE.replace("[8888]", "[8888/tcp]").replace("{tier: data}", "{tier: other}"))
    assert "WARN Service lb is out of sync with local configuration file" in lines(compose("up -d"))
    lines(compose("up -d --upgrade --confirm-upgrade"))
    assert (compose("diff").code, services(served)["lb"].launch.image.partition(":")[0]) == (0, "haproxy")
    assert lines(compose("restart")).count("INFO [0/4] [db]: Restarting") == 0
    assert "no containers of its own" in compose("scale all=2").err


@pytest.mark.parametrize(
    ("key", "said"), [("certs: [nope]", "certificate nope"), ("lb_config: {port_rules: [RULE]}", "nope")]
)
def test_missing_certificate_or_target_changes_nothing(compose: Compose, served: Served, key: str, said: str) -> None:
    text = f"lb: {{image: rancher/load-balancer-service, {key}}}".replace("RULE", "{source_port: 80, service: nope}")
    write(text)
    assert said in compose("up -d").err
    assert said in refusal(served, text)
    assert not services(served)


def test_api_takes_a_limited_number_of_rules(served: Served) -> None:
    rules = ", ".join(f"{{source_port: 80, service: a, path: /{each}}}" for each in range(MAX_ROUTES + 1))
    text = f"a: {{image: a}}\nlb: {{image: rancher/load-balancer-service, lb_config: {{port_rules: [{rules}]}}}}"
    assert f"more than {MAX_ROUTES} rules" in refusal(served, text)


def test_domain_moves_to_another_service_in_one_step(deploy: Deploy, served: Served) -> None:
    has = ", x-corral: {domains: [shop.example.com]}"
    deploy(f"a: {{image: a{has}}}")
    deploy(f"a: {{image: a}}\nb: {{image: a{has}}}")
    deploy(f"a: {{image: a{has}}}\nb: {{image: a}}")
    assert [name for name, row in services(served).items() if row.domains] == ["a"]


def test_options_of_a_domain_follow_the_files_and_outlive_other_domains(
    deploy: Deploy, compose: Compose, typed: Typed, served: Served
) -> None:
    deploy("web: {image: a, x-corral: {domains: [{domain: a.example/x, plain_http: true}]}}")
    lines(typed("domain", "add", "shop/web", "b.example"))
    assert [row["url"] for row in typed("domain", "ls", "--json").json] == ["http://a.example/x", "https://b.example"]
    typed("stack", "export", "shop", "-o", "exported")
    assert "plain_http: true" in Path("exported/docker-compose.yml").read_text()
    deploy("web: {image: a, x-corral: {domains: [a.example/x, b.example]}}")
    assert not services(served)["web"].domains[0].options.plain_http


ANN = f"ann:$2y$05${'s' * 53}"
CLOSED = "services: {web: {image: a, x-corral: {domains: [{domain: a.example, allow: ['::1'], basic_auth: ['USER']}]}}}"
CLOSED = CLOSED.replace("USER", ANN.replace("$", "$$"))


def test_files_have_hashes_that_no_diff_shows_and_no_empty_restrictions(
    deploy: Deploy, compose: Compose, served: Served
) -> None:
    deploy(CLOSED)
    assert (services(served)["web"].domains[0].options.basic_auth, compose("diff").code) == ((ANN,), 0)
    write(CLOSED.replace("sss'", "ssx'"))
    assert ("ann:hidden" in compose("diff").out, "sss" in compose("diff").out) == (True, False)
    assert "allow is empty" in refusal(served, CLOSED.replace("['::1']", "$UNSET"))
    assert "htpasswd" in refusal(served, CLOSED.replace("$$05", "$$12"))


def test_up_and_rollback_say_that_they_remove_a_restriction(compose: Compose, typed: Typed, served: Served) -> None:
    write("services: {web: {image: a, x-corral: {domains: [a.example]}}}")
    lines(compose("up -d"))
    lines(typed("domain", "add", "shop/web", "a.example/admin", "--allow", "::1"))
    assert "remove the restriction allow of a.example/admin" in compose("up -d --yes").err
    write(CLOSED)
    assert "restriction" not in compose("up -d").err
    assert (
        "removes the restriction allow and basic_auth of a.example" in typed("stack", "rollback", "shop", "--yes").err
    )
    assert not services(served)["web"].domains[0].options.allow


def test_built_in_balancer_is_listed_and_not_exported(compose: Compose, typed: Typed) -> None:
    write("web: {image: a, x-corral: {domains: [shop.example.com]}}")
    lines(compose("up -d"))
    assert BUILT_IN_STACK in typed("stack", "ls").out
    assert typed("stack", "export", BUILT_IN_STACK, "-o", "exported").code == 0
    assert not Path("exported/docker-compose.yml").read_text()


def test_variables_that_other_members_can_have_set_do_not_shape_a_balancer(compose: Compose, served: Served) -> None:
    stack = post(served, "environments", {"name": "shop", "environment": {"LINE": "maxconn 9"}})
    text = "lb: {image: rancher/load-balancer-service, load_balancer_config: {haproxy_config: {global: $LINE}}}"
    write(text)
    assert "can have set LINE" in compose("up -d").err
    assert "can have set LINE" in refusal(served, text)
    post(served, f"environments/{stack['id']}?action=upgrade", {"dockerCompose": text, "environment": {"LINE": "a"}})
    assert services(served)["lb"].balancer == BalancerConfig(custom_global="a")


@pytest.mark.parametrize("is_ours_first", [True, False])
def test_rancher_compose_and_ours_agree_on_a_balancer(compose: Compose, served: Served, is_ours_first: bool) -> None:
    key = post(served, "apikeys", {"name": "theirs"})
    write("lb: {image: rancher/load-balancer-service, links: [web]}\nweb: {image: web}")
    wanted = {"lb": Wanted("rancher/load-balancer-service", links=("web",)), "web": Wanted("web")}

    async def theirs() -> None:
        login = key["publicValue"], key["secretValue"]
        program = await RancherCompose.start(Wire(), served.url, login, "shop", wanted)
        await program.create()
        assert not await program.is_outdated("lb", await program.found("lb"))

    if is_ours_first:
        lines(compose("create"))
    trio.run(theirs)
    assert [each["steps"] for each in compose("up -u --plan --json").json] == [["start"]] * 2


ON_PORT_80 = "services: {web: {image: a, ports: ['80:8000']}}"


def test_plan_refuses_a_port_of_the_built_in_balancer_and_proposes_a_domain(
    compose: Compose, typed: Typed, served: Served
) -> None:
    typed("service", "create", "other/site", "a", "--create-stack", "--domain", "a.example.com")
    write(ON_PORT_80)
    proposal = "x-corral: {domains: [web.example.com:8000]}"
    for refused in map(compose, ("up --plan", "up -d")):
        assert (refused.code, proposal in refused.err) == (1, True)
    assert proposal in refusal(served, ON_PORT_80)
    assert "web" not in services(served)
    write(f"services: {{web: {{image: a, ports: ['80:80/udp', 80], {proposal}}}}}")
    assert compose("up -d").code == 0
    write(ON_PORT_80)
    assert proposal in compose("up --plan --upgrade").err
    typed("service", "stop", f"{BUILT_IN_STACK}/balancer")
    assert compose("up --plan --upgrade").code == 0
    by_api(served, ON_PORT_80, "&dryRun=true")


def test_plan_refuses_port_443_beside_a_domain_of_the_same_files(compose: Compose) -> None:
    write("services: {a: {image: a, ports: ['443:443']}, b: {image: a, x-corral: {domains: [b.example.com]}}}")
    assert "needs port 443" in compose("up --plan").err


def test_service_that_had_port_80_before_the_first_domain_can_be_upgraded(compose: Compose, typed: Typed) -> None:
    write(ON_PORT_80)
    assert compose("up -d").code == 0
    typed("service", "create", "other/site", "a", "--create-stack", "--domain", "a.example.com")
    write(ON_PORT_80.replace("image: a", "image: b"))
    assert compose("up --plan --upgrade").code == 0


def test_traefik_may_have_port_80_if_all_domains_come_from_its_labels(compose: Compose, typed: Typed) -> None:
    label = "traefik.http.routers.a.rule=Host(`a.example.com`)"
    typed("service", "create", "other/site", "a", "--create-stack", "-p", "81:80", "-l", label)
    for image, code in (("a", 1), ("traefik", 0)):
        write(ON_PORT_80.replace("image: a", f"image: {image}"))
        assert compose("up --plan").code == code


@pytest.mark.parametrize(
    ("port", "said"),
    [
        ("8080:80", 'web.example.com:80]}`, or publish a free port, such as "8082:80"'),
        ("127.0.0.1:8090:80", '"127.0.0.1:8091:80"'),
        ("8090:53/udp", "on every host, for gossip"),
        ("51820:51820/udp", '"51821:51820/udp"'),
        ("942:80", "reserved for Corral's DNS and metadata"),
    ],
)
def test_plan_refuses_a_port_of_corral_and_proposes_a_free_one(
    compose: Compose, typed: Typed, served: Served, port: str, said: str
) -> None:
    typed("service", "create", "other/site", "a", "--create-stack", "-p", "8081:80")
    write(text := f"services: {{web: {{image: a, ports: ['{port}']}}}}")
    for refused in map(compose, ("up --plan", "up -d")):
        assert (refused.code, said in refused.err) == (1, True)
    assert (said in refusal(served, text), list(services(served))) == (True, ["site"])


def test_plan_accepts_a_port_of_corral_that_one_allowed_host_has_free(compose: Compose, served: Served) -> None:
    state = served.replica.state
    moved = msgspec.structs.replace(state.hosts[2], api_port=9000, state="inactive")
    served.replica._put(msgspec.structs.replace(state, hosts=state.hosts | {2: moved}))
    write(
        "services: {web: {image: a, ports: ['8080:80', '8080:80/udp']}, off: {image: a, scale: 0, ports: ['8090:1']}}"
    )
    assert compose("up --plan").code == 0
    assert "on every host that the service may use, for the API" in compose("up --plan --on h1").err
