"""`node lb` by typing, against the real API on a replica in memory."""

from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, strategies as st

from node.cli.port_rules import read_rule, rule_text
from tests.fakes.sealed import certificate, give_key
from tests.node.cli.conftest import Result, Typed
from tests.node.cli.served import Served


@pytest.fixture
def lb(typed: Typed, served: Served) -> Typed:
    """Types `node lb` in a cluster with the services shop/web and shop/api, whose containers are healthy at once."""
    served.replica.round_ms = 1000
    for name in ("shop/web", "shop/api"):
        assert typed("service", "create", name, "nginx", "--create-stack").code == 0

    def run(*words: str) -> Result:
        return typed("lb", *words, *(("--wait-timeout", "10") if words[0] in ("create", "update") else ()))

    return run


def shown(lb: Typed) -> Any:
    return lb("inspect", "shop/lb").json


def test_balancer_is_created_listed_and_removed(lb: Typed, typed: Typed) -> None:
    rules = ("--rule", "Shop.example.com/api=shop/api:8000", "--rule", "80=web", "--rule", "tcp://:5432=@tier=db")
    made = lb("create", "shop/lb", *rules, "--global", "--sticky")
    assert made.code == 0, made.err
    row = shown(lb)
    assert (row["launchConfig"]["ports"], row["currentScale"]) == (["80", "5432/tcp"], 3)
    assert row["loadBalancerConfig"]["lbCookieStickinessPolicy"]["mode"] == "insert"
    listed = lb("ls").out
    assert "http://shop.example.com:80/api=shop/api:8000 http://:80=shop/web:80 tcp://:5432=@tier=db:5432" in listed
    assert "3/hosts" in listed
    assert "TARGETS" in listed
    assert (row["status"]["containers"], row["status"]["answered"]) == (3, 0)
    assert typed("service", "history", "shop/lb").code == 0
    assert "shop/web is a service" in lb("rm", "shop/web", "--yes").err
    assert lb("rm", "shop/lb", "--yes").code == 0
    assert lb("ls", "--json").json == []


def test_rule_replaces_those_of_its_listener_and_keeps_the_containers(lb: Typed) -> None:
    lb("create", "shop/lb", "--rule", "80=web", "--rule", "/api=web")
    assert lb("update", "shop/lb", "--rule", "/api=api:8000,send-proxy", "--scale", "2").code == 0
    assert "http://:80=shop/web:80 http://:80/api=shop/api:8000,send-proxy " in lb("ls").out
    assert (shown(lb)["launchVersion"], shown(lb)["currentScale"]) == (1, 2)


def test_custom_lines_are_set_by_section_and_taken_away(lb: Typed) -> None:
    lb("create", "shop/lb", "--rule", "80=web", "--sticky", "--haproxy-global", "maxconn 9")
    assert lb("update", "shop/lb", "--haproxy-defaults", "log global", "--haproxy-defaults", "retries 1").code == 0
    config = shown(lb)["loadBalancerConfig"]
    assert config["haproxyConfig"].items() >= {"global": "maxconn 9", "defaults": "log global\nretries 1"}.items()
    assert lb("update", "shop/lb", "--haproxy-defaults", "", "--haproxy-global", "").code == 0
    assert shown(lb)["loadBalancerConfig"] == {**config, "haproxyConfig": None}


def test_public_ports_come_and_go_with_their_rules(lb: Typed) -> None:
    lb("create", "shop/lb", "--rule", "80=web")
    for words, ports in (
        (("--rule", "81=api"), ["80", "81"]),
        (("--rule", "82=api", "--internal"), ["80", "81"]),
        (("--rule", ":82/more=web"), ["80", "81"]),
        (("--rm-rule", "80"), ["81"]),
        (("--rule", "81=api", "--internal"), []),
        (("--rule", "83=api"), []),
        (("--rule", "83=api", "--public"), ["83"]),
    ):
        changed = lb("update", "shop/lb", *words)
        assert changed.code == 0, changed.err
        row = shown(lb)
        assert (row["state"], row["launchConfig"].get("ports") or []) == ("active", ports), words
        assert {str(each["port"]) for each in row["publicEndpoints"] or ()} == {*ports}


def test_new_port_waits_for_an_unfinished_upgrade_and_a_stopped_balancer_takes_it(lb: Typed, typed: Typed) -> None:
    lb("create", "shop/lb", "--rule", "80=web")
    assert "`node service finish shop/lb`" in lb("update", "shop/lb", "--image", "haproxy:9", "--no-wait").err
    refused = lb("update", "shop/lb", "--rule", "81=api")
    assert (refused.code, len(shown(lb)["portRules"])) == (1, 1)
    assert "`node service finish shop/lb`" in refused.err
    assert typed("service", "finish", "shop/lb").code == typed("service", "stop", "shop/lb").code == 0
    assert lb("update", "shop/lb", "--rule", "81=api").code == 0
    config = shown(lb)["launchConfig"]
    assert (config["ports"], config["imageUuid"]) == (["80", "81"], "docker:haproxy:9")


def test_https_needs_a_certificate_which_then_cannot_be_removed(
    lb: Typed, typed: Typed, served: Served, tmp_path: Path
) -> None:
    give_key(served.replica)
    pair = certificate("shop.example")
    (cert := tmp_path / "cert").write_text(pair.cert)
    (key := tmp_path / "key").write_text(pair.key)
    typed("certificate", "add", "shop", "--cert", str(cert), "--key", str(key))
    assert "https://:443 needs a certificate" in lb("create", "shop/lb", "--rule", "443=web").err
    assert lb("create", "shop/lb", "--rule", "443=web", "--cert", "shop").code == 0
    assert "load balancer lb serves shop" in typed("certificate", "rm", "shop", "--yes").err
    assert "needs a certificate" in lb("update", "shop/lb", "--no-cert").err
    assert lb("update", "shop/lb", "--no-cert", "--rule", "http://:443=web", "--rm-rule", "443").code == 0
    assert typed("certificate", "rm", "shop", "--yes").code == 0


@pytest.mark.parametrize(
    ("words", "code", "said"),
    [
        (("--rule", "shop/web"), 2, "expected LISTENER=TARGET"),
        (("--rule", "udp://:53=web"), 2, "as a listener"),
        (("--rule", "tcp://=web"), 2, "needs a port"),
        (("--rule", "80=wep"), 1, "did you mean shop/web"),
        (("--rule", "42=web"), 1, "health check"),
        (("--rm-rule", "81"), 1, "has no rule for http://:81"),
        (("--image", "nginx"), 1, "lb.image"),
        (("--internal",), 2, "--rule"),
        ((), 2, "nothing to change"),
    ],
)
def test_mistakes_change_nothing_and_say_what_to_do(lb: Typed, words: tuple[str, ...], code: int, said: str) -> None:
    lb("create", "shop/lb", "--rule", "80=web")
    before = shown(lb) | {"status": None}  # The status has the log index, which the audit log advances.
    result = lb("update", "shop/lb", *words)
    assert (result.code, shown(lb) | {"status": None}) == (code, before)
    assert said in result.err


@given(
    st.fixed_dictionaries(
        {
            "protocol": st.sampled_from(["http", "https", "tcp", "tls"]),
            "sourcePort": st.integers(1, 65535),
            "hostname": st.sampled_from([None, "a.com", "*.a.com", "10.0.0.1"]),
            "path": st.sampled_from([None, "/a", "/a:1/b"]),
            "targetPort": st.integers(1, 65535),
            "priority": st.none() | st.integers(1, 65535),
            "sendProxy": st.booleans(),
        }
    ),
    st.sampled_from([{"serviceId": "shop/web"}, {"selector": "a=b,c in (d,e)"}, {"selector": "port=a:1"}]),
)
def test_rule_is_read_as_it_is_listed(rule: dict[str, Any], target: dict[str, str]) -> None:
    assert read_rule(rule_text(rule | target, {}), str) == rule | target
