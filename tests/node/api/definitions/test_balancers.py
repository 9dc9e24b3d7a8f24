"""Load balancers by the API: what Rancher's clients expect, and the port rules that follow."""

from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.model import BalancerConfig, RefusedError, Service
from node.plan.host.spec import render_spec
from node.plan.leader.rounds import ClusterView
from node.state.resources.published import wanted_ports
from node.state.traffic import balancers
from node.state.traffic.listeners import SSL_PORTS_LABEL
from node.state.traffic.port_rules import MAX_PORT_RULES, port_rules
from tests.fakes.planning import plan
from tests.fakes.replica import FakeReplica
from tests.fakes.sealed import certificate, give_key
from tests.fakes.states import launch
from tests.node.api.client import Answer, Client, make_service, make_stack
from tests.node.api.resources.test_methods import admit

URL = "/v1/loadbalancerservices"
WEB, API, LB = "1s1", "1s2", "1s3"


class Shop:
    """A stack with the services `web` and `api`, in which a test makes the balancer."""

    def __init__(self) -> None:
        self.replica = FakeReplica(open_access=True)
        self.client = Client(self.replica)

    async def build(self) -> Shop:
        admit(self.replica)
        give_key(self.replica)
        stack = await make_stack(self.client, "shop")
        for name in ("web", "api"):
            await make_service(self.client, stack, name)
        return self

    async def post(self, **fields: Any) -> Answer:
        return await self.client.post(URL, {"name": "lb", "environmentId": "1e1", **fields})

    async def act(self, action: str, body: Any = None, on: str = LB) -> Answer:
        return await self.client.post(f"/v1/services/{on}/?action={action}", body)

    async def link(self, **rules: list[str] | None) -> Answer:
        links = [{"serviceId": {"web": WEB, "api": API}[name], "ports": ports} for name, ports in rules.items()]
        return await self.act("setservicelinks", {"serviceLinks": links})

    async def maps(self) -> list[tuple[str, list[str]]]:
        rows = (await self.client.get(f"/v1/serviceconsumemaps?serviceId={LB}")).data
        return [(row["consumedServiceId"], row["ports"]) for row in rows]

    async def certificate(self, name: str) -> str:
        pair = certificate(name)
        return str(
            (await self.client.make("/v1/certificates", {"name": name, "cert": pair.cert, "key": pair.key}))["id"]
        )

    def remove(self, service_id: int) -> None:
        self.replica.apply(c.RemoveService(id=service_id))
        self.replica.apply(c.SetServiceState(id=service_id, state="removed"))

    @property
    def row(self) -> Service:
        return self.replica.state.services[3]

    @property
    def rules(self) -> set[str]:
        state = self.replica.state
        return {
            f"{each.protocol}://{each.hostname}:{each.source_port}{each.path} "
            f"{each.selector or state.services[each.service_id or 0].name}:{each.target_port}"
            for each in port_rules(state, self.row)
        }


async def balanced(**fields: Any) -> Shop:
    shop = await Shop().build()
    answer = await shop.post(**fields)
    assert answer.status == 201, answer.body
    return shop


def rule(**fields: Any) -> dict[str, Any]:
    return {"sourcePort": 80, "serviceId": WEB, "targetPort": 8000, **fields}


def error(answer: Answer) -> tuple[int, str | None]:
    return answer.status, answer.body.get("code")


async def test_balancer_needs_no_image_and_gets_a_health_check() -> None:
    shop = await Shop().build()
    made = (await shop.post(scale=0)).body
    assert (made["type"], made["kind"], made["scale"]) == ("loadBalancerService", "loadBalancerService", 0)
    assert made["launchConfig"]["imageUuid"] == f"docker:{balancers.DEFAULT_BALANCER_IMAGE}"
    assert made["launchConfig"]["healthCheck"]["port"] == 42
    assert "isBalancer" not in made["launchConfig"]
    assert [row["id"] for row in (await shop.client.get(URL)).data] == [LB]
    assert [row["type"] for row in (await shop.client.get("/v1/services")).data][-1] == "loadBalancerService"
    assert (await shop.client.get(f"{URL}/{WEB}")).status == 404


@pytest.mark.parametrize(
    ("sent", "runs"),
    [
        (None, "lab/proxy:1"),
        ("docker:nginx", "lab/proxy:1"),
        ("sim:x", "lab/proxy:1"),
        ("docker:haproxy:3", "haproxy:3"),
    ],
)
async def test_image_is_that_of_the_setting_unless_one_of_haproxy_is_sent(sent: str | None, runs: str) -> None:
    shop = await Shop().build()
    shop.replica.apply(c.SetSetting(name="lb.image", value="lab/proxy:1"))
    await shop.post(launchConfig={"imageUuid": sent, "command": ["sleep"], "entryPoint": ["sh"]})
    assert (shop.row.launch.image, shop.row.launch.command, shop.row.launch.entry_point) == (runs, None, None)


async def test_ports_come_back_as_sent_and_hosts_publish_the_listeners() -> None:
    sent = {"ports": ["80:8080", "81", "127.0.0.1:82:9/tcp"], "expose": ["90:9090", "91/tcp"]}
    shop = await balanced(launchConfig=sent)
    shown = (await shop.client.get(f"{URL}/{LB}")).body["launchConfig"]
    assert {name: shown[name] for name in sent} == sent
    published = [(each.bind, each.public, each.private) for each in wanted_ports(shop.row.launch)]
    assert published == [("", 80, 80), ("", 81, 81), ("127.0.0.1", 82, 82)]


async def test_containers_are_placed_by_their_listeners_and_one_host_takes_one() -> None:
    shop = await balanced(launchConfig={"ports": ["80:8080"], "expose": ["90:9090"]}, scale=2, startOnCreate=True)
    for _ in range(2):
        for command in plan(shop.replica.state, ClusterView(), shop.replica.now, shop.replica.rng):
            shop.replica.apply(command)
    [row] = shop.replica.state.containers.values()
    spec = render_spec(row, shop.replica.state)
    assert (row.name, [(each.public, each.private) for each in spec.ports]) == ("shop_lb_1", [(80, 80)])
    assert spec.launch.expose == ("80", "90")
    assert "80/tcp" in (shop.row.message or "")
    assert [each["instanceId"] for each in (await shop.client.get("/v1/serviceexposemaps")).data] == [f"1i{row.id}"]


@pytest.mark.parametrize(
    ("config", "code"),
    [
        ({"ports": ["42:80"]}, "InvalidOption"),
        ({"expose": ["42"]}, "InvalidOption"),
        ({"ports": ["53/udp"]}, "InvalidFormat"),
        ({"expose": ["http"]}, "InvalidFormat"),
        ({"ports": ["80", "80:81"]}, "NotUnique"),
        ({"labels": {SSL_PORTS_LABEL: "443,x"}}, "InvalidFormat"),
        ({"expose": [str(port) for port in range(100, 101 + balancers.MAX_LISTENERS)]}, "MaxLimitExceeded"),
    ],
)
async def test_listeners_that_cannot_be_are_refused(config: dict[str, Any], code: str) -> None:
    shop = await Shop().build()
    assert error(await shop.post(launchConfig=config)) == (422, code)
    await shop.post()
    assert error(await shop.act("upgrade", {"inServiceStrategy": {"launchConfig": config}})) == (422, code)


async def test_links_stand_for_rules_on_all_listeners() -> None:
    config = {
        "ports": ["80:8080", "443:8080", "5432/tcp"],
        "expose": ["99/tcp"],
        "labels": {SSL_PORTS_LABEL: "443, 99"},
    }
    shop = await balanced(launchConfig=config)
    await shop.link(web=None, api=["API.example.com:443/v1=9000", "a.com:5432/x=6000"])
    assert shop.rules == {
        *("http://:80 web:8080", "https://:443 web:8080", "tcp://:5432 web:5432", "tls://:99 web:99"),
        *("http://:80 api:8080", "https://api.example.com:443/v1 api:9000", "tcp://:5432 api:6000", "tls://:99 api:99"),
    }
    await shop.link(api=["a.com"])
    assert shop.rules == {
        "http://a.com:80 api:8080",
        "https://a.com:443 api:8080",
        "tcp://:5432 api:5432",
        "tls://:99 api:99",
    }


async def test_maps_show_rules_as_sent_and_setting_links_replaces_them() -> None:
    shop = await balanced()
    assert (await shop.link(web=None, api=["90:A.com/hello", "81"])).status == 200
    assert await shop.maps() == [(WEB, []), (API, ["90:A.com/hello", "81"])]
    before = shop.row.links[1].id
    await shop.link(api=["b.com"])
    assert (await shop.maps(), shop.row.links[0].id) == ([(API, ["b.com"])], before)
    twice = [{"serviceId": WEB, "ports": ["a.com"]}, {"serviceId": WEB, "ports": ["b.com"]}]
    assert error(await shop.act("setservicelinks", {"serviceLinks": twice})) == (422, "NotUnique")


async def test_link_that_is_added_again_gets_the_new_rules() -> None:
    shop = await balanced()
    for ports in (["a.com"], ["b.com"]):
        assert (await shop.act("addservicelink", {"serviceLink": {"serviceId": WEB, "ports": ports}})).status == 200
    assert await shop.maps() == [(WEB, ["b.com"])]
    await shop.act("removeservicelink", {"serviceLink": {"serviceId": WEB, "ports": ["c.com"]}})
    assert await shop.maps() == []


@pytest.mark.parametrize(
    "text", ["a.com=80=81", "a.com:80:81", "a.com:0", "a b", "/a\nb", "=70000", f"{' ' * 600}a.com"]
)
async def test_link_with_a_rule_that_is_none_is_refused(text: str) -> None:
    shop = await balanced()
    assert error(await shop.link(web=[text])) == (422, "InvalidPort")
    added = await shop.act("addservicelink", {"serviceLink": {"serviceId": WEB, "ports": [text]}})
    assert error(added) == (422, "InvalidPort")


async def test_rules_of_links_are_bounded_on_all_listeners_together() -> None:
    hosts = [f"h{number}.com" for number in range(balancers.MAX_LINK_RULES)]
    ports = [str(100 + number) for number in range(MAX_PORT_RULES // len(hosts))]
    shop = await balanced(launchConfig={"expose": ports})
    assert error(await shop.link(web=[*hosts, "more.com"])) == (422, "MaxLimitExceeded")
    assert (await shop.link(web=hosts)).status == 200
    assert error(await shop.link(web=hosts, api=None)) == (422, "MaxLimitExceeded")
    wider = {"inServiceStrategy": {"launchConfig": {"expose": [*ports, "99"]}}}
    assert error(await shop.act("upgrade", wider)) == (422, "MaxLimitExceeded")
    assert error(await shop.client.put(f"{URL}/{LB}", {"portRules": [rule()]})) == (422, "MaxLimitExceeded")


async def test_port_rules_can_be_sent_back_as_they_are_read_and_decide_the_protocol_of_their_port() -> None:
    rules = [
        rule(protocol="https", hostname="*.Example.com", path="/api", priority=2, sendProxy=True),
        rule(protocol="tcp", sourcePort=81, serviceId=None, selector="tier=db"),
    ]
    shop = await balanced(portRules=rules, launchConfig={"ports": ["80"]})
    await shop.link(api=None)
    assert shop.rules == {"https://*.example.com:80/api web:8000", "tcp://:81 tier=db:8000", "https://:80 api:80"}
    read, before = (await shop.client.get(f"{URL}/{LB}")).body, shop.row
    assert (read["portRules"][0]["priority"], read["portRules"][0]["sendProxy"]) == (2, True)
    assert (await shop.client.put(f"{URL}/{LB}", read)).body["portRules"] == read["portRules"]
    assert shop.row.balancer == before.balancer
    assert (await shop.client.put(f"/v1/services/{LB}", {"portRules": None})).body["portRules"] == []


@pytest.mark.parametrize(
    ("rules", "code"),
    [
        ([rule(hostname="a.com }\n")], "InvalidFormat"),
        ([rule(hostname="a.*.com")], "InvalidFormat"),
        ([rule(path="api")], "InvalidFormat"),
        ([rule(path="/a #")], "InvalidFormat"),
        ([rule(path="/${HOME}")], "InvalidFormat"),
        ([rule(sourcePort=42)], "InvalidOption"),
        ([rule(targetPort=0)], "MinLimitExceeded"),
        ([rule(protocol="udp")], "InvalidOption"),
        ([rule(protocol="tcp", hostname="a.com")], "InvalidOption"),
        ([rule(), rule(protocol="https")], "InvalidOption"),
        ([rule(serviceId=None)], "InvalidOption"),
        ([rule(selector="a=b")], "InvalidOption"),
        ([rule(serviceId=None, selector="k not in v")], "InvalidFormat"),
        ([rule(serviceId=LB)], "InvalidReference"),
        ([rule(serviceId=None, selector="a")] * (balancers.MAX_SELECTOR_RULES + 1), "MaxLimitExceeded"),
        ([rule(sourcePort=100 + each) for each in range(balancers.MAX_LISTENERS + 1)], "MaxLimitExceeded"),
    ],
)
async def test_port_rules_that_cannot_be_are_refused(rules: list[Any], code: str) -> None:
    shop = await balanced()
    assert error(await shop.client.put(f"{URL}/{LB}", {"portRules": rules})) == (422, code)


async def test_targets_and_certificates_of_another_environment_are_refused_to_administrators_too() -> None:
    shop = await balanced()
    root = Client(shop.replica, is_local=True)
    other = await root.make("/v1/projects", {"name": "other"})
    admit(shop.replica, 2, int(other["id"][2:]))
    give_key(shop.replica, int(other["id"][2:]))
    stack = await root.make(f"/v1/projects/{other['id']}/environments", {"name": "far"})
    far, pair = await make_service(root, stack), certificate("far.example")
    key = await root.make(f"/v1/projects/{other['id']}/certificates", {"name": "a", "cert": pair.cert, "key": pair.key})
    for body in ({"portRules": [rule(serviceId=far["id"])]}, {"defaultCertificateId": key["id"]}):
        assert error(await root.put(f"{URL}/{LB}", body)) == (422, "InvalidReference")


async def test_rules_end_with_their_service() -> None:
    shop = await balanced(portRules=[rule(), rule(serviceId=API, path="/api")], launchConfig={"ports": ["81"]})
    await shop.link(web=None)
    shop.remove(1)
    assert shop.rules == {"http://:80/api api:8000"}
    changed = await shop.client.put(f"{URL}/{LB}", {"loadBalancerConfig": {"haproxyConfig": {"global": "maxconn 9"}}})
    assert [each["serviceId"] for each in changed.body["portRules"]] == [API]


async def test_certificates_change_survive_other_changes_and_can_be_null_again() -> None:
    shop = await balanced()
    first, second = await shop.certificate("a.example"), await shop.certificate("b.example")
    said = {"certificateIds": [first], "defaultCertificateId": second}
    await shop.client.put(f"{URL}/{LB}", said)
    for other in ({"scale": 2}, {"portRules": [rule()]}):
        assert (await shop.client.put(f"{URL}/{LB}", other)).body.items() >= said.items()
    for each in (first, second):
        assert error(await shop.client.delete(f"/v1/certificates/{each}")) == (405, "InvalidAction")
        assert error(await shop.client.post(f"/v1/certificates/{each}/?action=remove")) == (405, "InvalidAction")
        with pytest.raises(RefusedError, match="load balancer lb serves"):
            shop.replica.apply(c.UpdateCertificate(id=int(each[2:]), state="removed"))
    nulls = dict.fromkeys(said)
    assert (await shop.client.put(f"{URL}/{LB}", nulls)).body.items() >= nulls.items()
    assert (await shop.client.delete(f"/v1/certificates/{first}")).status == 200


async def test_certificate_of_a_removed_balancer_can_be_removed() -> None:
    shop = await Shop().build()
    await shop.post(defaultCertificateId=(used := await shop.certificate("a.example")))
    shop.remove(3)
    assert (await shop.client.delete(f"/v1/certificates/{used}")).status == 200


async def test_configuration_that_was_read_can_be_sent_back() -> None:
    shop = await balanced(loadBalancerConfig={"lbCookieStickinessPolicy": {"cookie": "c1"}})
    shown = (await shop.client.get(f"{URL}/{LB}")).body["loadBalancerConfig"]
    assert (await (await Shop().build()).post(loadBalancerConfig=shown)).body["loadBalancerConfig"] == shown


async def test_stickiness_and_custom_lines_come_back_unchanged() -> None:
    policy = {"name": "my policy", "cookie": "c1", "domain": ".test.com", "mode": "prefix", "nocache": True}
    custom = {"global": "maxconn 4096\n\ttune.bufsize 32768", "defaults": "timeout client 5s"}
    sent = {"lbCookieStickinessPolicy": {**policy, "indirect": "true", "postonly": None}, "haproxyConfig": custom}
    shop = await balanced(loadBalancerConfig=sent)
    shown = (await shop.client.put(f"{URL}/{LB}", {"scale": 2})).body["loadBalancerConfig"]
    assert shown["lbCookieStickinessPolicy"].items() >= {**policy, "indirect": True, "postonly": False}.items()
    assert shown["haproxyConfig"].items() >= custom.items()
    assert (await shop.client.put(f"{URL}/{LB}", {"loadBalancerConfig": None})).body["loadBalancerConfig"] is None


@pytest.mark.parametrize(
    ("config", "code"),
    [
        ({"lbCookieStickinessPolicy": {"cookie": "a b"}}, "InvalidCharacters"),
        ({"lbCookieStickinessPolicy": {"domain": "a.com\n"}}, "InvalidCharacters"),
        ({"lbCookieStickinessPolicy": {"name": "a\nb"}}, "InvalidCharacters"),
        ({"haproxyConfig": {"global": "\x1b"}}, "InvalidCharacters"),
        ({"haproxyConfig": {"defaults": "#" * (balancers.MAX_CUSTOM_CONFIG + 1)}}, "MaxLengthExceeded"),
    ],
)
async def test_texts_that_would_break_the_configuration_are_refused(config: Any, code: str) -> None:
    assert error(await (await Shop().build()).post(loadBalancerConfig=config)) == (422, code)


async def test_upgrade_to_another_service_adds_its_links_and_rules_and_keeps_the_old_ones() -> None:
    shop = await balanced(portRules=[rule(sourcePort=81)], launchConfig={"ports": ["80"]})
    await shop.link(web=["a.com=90"])
    for number in (1, 2):
        shop.replica.apply(c.ActivateService(id=number))
        shop.replica.apply(c.SetServiceState(id=number, state="active"))
    answer = await shop.act("upgrade", {"toServiceStrategy": {"toServiceId": API, "updateLinks": True}}, on=WEB)
    assert answer.status == 202, answer.body
    assert await shop.maps() == [(WEB, ["a.com=90"]), (API, ["a.com=90"])]
    assert shop.rules == {
        each for to in ("web", "api") for each in (f"http://a.com:80 {to}:90", f"http://:81 {to}:8000")
    }


async def test_upgrade_brings_new_ports_and_the_present_image_and_a_rollback_the_old_ones() -> None:
    shop = await balanced(launchConfig={"ports": ["80:8080"]}, portRules=[rule()], startOnCreate=True)
    shop.replica.apply(c.SetServiceState(id=3, state="active"))
    shop.replica.apply(c.SetSetting(name="lb.image", value="haproxy:9"))
    before = shop.row
    shown = (await shop.act("upgrade", {"inServiceStrategy": {"launchConfig": {"ports": ["8080"]}}})).body
    assert (shown["launchConfig"]["ports"], shown["launchConfig"]["imageUuid"]) == (["8080"], "docker:haproxy:9")
    assert (shop.row.launch.health_check, shop.row.balancer) == (before.launch.health_check, before.balancer)
    shop.replica.apply(c.SetServiceState(id=3, state="upgraded"))
    await shop.act("rollback")
    assert shop.row.launch == before.launch


async def test_no_command_mixes_balancers_and_other_services_or_makes_one_built_in() -> None:
    shop = await balanced(builtIn=True)
    assert shop.row.balancer == BalancerConfig()
    plain = c.CreateService(uuid="u", stack_id=1, name="other", launch=launch())
    commands = (
        c.UpdateService(id=1, balancer=BalancerConfig()),
        c.UpdateService(id=3, balancer=BalancerConfig(is_built_in=True)),
        c.UpgradeService(id=1, launch=shop.row.launch),
        c.UpgradeService(id=3, launch=launch()),
        c.CreateContainer(uuid="u", environment_id=5, name="alone", launch=shop.row.launch),
        replace(plain, kind="loadBalancerService"),
        replace(plain, launch=shop.row.launch),
    )
    for command in commands:
        with pytest.raises(RefusedError, match="load balancer"):
            shop.replica.apply(command)
