"""Any file that is accepted, exported and read back gives the same services."""

from pathlib import Path
from typing import Any

import pytest
import yaml
from hypothesis import given, reject, settings, strategies as st

from node.compose.diff import compare
from node.compose.document import ComposeError
from node.compose.project import ComposeFiles, Project
from node.compose.syntax import render_yaml
from node.compose.write import FIELDS_WITHOUT_KEY, merged_config
from node.model import LaunchConfig
from node.state.service_kinds import NO_LAUNCH
from node.state.units import launches_of
from tests.node.compose.projects import CASES, export, files_of, plain, read, read_back, read_files

ACCEPTED = [case for case in CASES if case.stem not in ("spec-build", "spec-misspelt")]
TEXT = st.text(st.characters(exclude_categories=["Cs"], exclude_characters="\0$"), max_size=8) | st.sampled_from(
    ["yes", "0755", "22:22", "2016-04-12", "$PASSED", "$$", "$${A:-b}", "one\ntwo\n", " a\n\nb\n\n", "a: b", "<<", "~"]
)
NAMES = TEXT.filter(lambda text: text and "=" not in text)
JSON: st.SearchStrategy[Any] = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | TEXT,
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(TEXT, inner, max_size=2),
    max_leaves=4,
)
FREE: dict[str, st.SearchStrategy[Any]] = {
    **dict.fromkeys(("environment", "labels"), st.dictionaries(NAMES, TEXT, max_size=3)),
    **dict.fromkeys(("command", "entrypoint"), st.lists(TEXT, max_size=3)),
    "metadata": st.dictionaries(TEXT, JSON, max_size=2),
    "description": TEXT,
}
BONDS = [("links", ["my_db:x"]), ("depends_on", ["my_db"]), ("volumes_from", ["my_db"]), ("net", "container:my_db")]


def settings_of_the_cases() -> list[tuple[str, Any]]:
    """Return the keys with their values that are accepted by themselves."""
    found = []
    for case in ACCEPTED:
        top = yaml.load(files_of(case.read_text())["compose.yaml"], yaml.CBaseLoader)
        for service in top.get("services", top).values():
            for key, value in service.items() if isinstance(service, dict) else ():
                try:
                    read(render_yaml({"a": {"image": "a", key: value}}))
                except ComposeError:
                    continue
                found += [(key, value)] if key not in ("image", "profiles") else []
    return found


ENTRIES = st.builds(
    lambda known, free: {"image": "a", **dict(known), **free},
    st.lists(st.deferred(lambda: st.sampled_from(settings_of_the_cases())), max_size=8),
    st.fixed_dictionaries({}, optional=FREE),
)


def assert_comes_back(project: Project) -> None:
    services = project.services.values()
    for files in (export(project.name, services), ComposeFiles(render_yaml(merged_config(project.name, services)))):
        again = read_back(project.name, files).services
        assert {name: plain(each) for name, each in again.items()} == {
            each.config.name: plain(each) for each in services
        }
        assert not [found for name, each in again.items() for found in compare(project.services[name], each)]


@pytest.mark.parametrize("case", ACCEPTED, ids=lambda path: path.stem)
def test_case_comes_back(case: Path) -> None:
    assert_comes_back(read(case.read_text()))


@settings(deadline=None)
@given(ENTRIES, ENTRIES, st.lists(st.sampled_from(BONDS), max_size=2), st.booleans())
def test_any_accepted_file_comes_back(web: Any, db: Any, bonds: list[tuple[str, Any]], is_legacy: bool) -> None:
    services = {"web": web | dict(bonds), **({"my_db": db} if bonds else {})}
    try:
        project = read_files({"compose.yaml": render_yaml(services if is_legacy else {"services": services})})
    except ComposeError:
        reject()
    assert_comes_back(project)


TARGETS = st.sampled_from(["web", "my_db", "other/api", "shop/by-hand"])
SELECTOR = st.sampled_from(["a", "a=b", "a in (b,c), d != e"])
SELECTED = {f"io.rancher.service.selector.{name}": SELECTOR for name in ("link", "container")}
RULES = st.builds(
    lambda listener, target, more: listener | target | more,
    st.sampled_from([{"source_port": 80}, {"source_port": 443, "protocol": "https", "hostname": "*.Example.com"}]),
    st.fixed_dictionaries({"service": TARGETS}) | st.fixed_dictionaries({"selector": SELECTOR}),
    st.fixed_dictionaries(
        {},
        optional={"path": st.just("/a"), "send_proxy": st.booleans()}
        | dict.fromkeys(("target_port", "priority"), st.integers(1, 9)),
    ),
)
LINES = st.sampled_from(["maxconn 9", "a $$b\n c\n"])
LISTENERS = st.lists(st.sampled_from(["80", "81:8080", "82:83/tcp"]), unique=True)


def some(**optional: Any) -> st.SearchStrategy[Any]:
    return st.fixed_dictionaries({}, optional=optional)


KINDS = {
    "a": some(labels=some(**SELECTED), **{"x-corral": some(domains=st.just(["A.example.com", "a.example.com:9/b"]))}),
    "rancher/none": some(labels=some(a=TEXT, **SELECTED), links=st.just(["web:a"])),
    "rancher/dns-service": some(labels=some(a=TEXT), links=st.just(["web"])),
    "rancher/external-service": some(hostname=st.just("db.example.com"), labels=some(a=TEXT))
    | some(external_ips=st.just(["192.0.2.2", "192.0.2.1"]), health_check=st.just({"port": 80, "interval": 500})),
    "rancher/load-balancer-service": some(
        ports=LISTENERS,
        expose=LISTENERS,
        links=st.just(["my_db:x", "web"]),
        external_links=st.just(["other/api:a", "by-hand"]),
        labels=st.dictionaries(TARGETS.map("io.rancher.loadbalancer.target.{}".format), st.just("a.com:80/b=1, 90")),
        certs=st.lists(TEXT, max_size=2),
        default_cert=TEXT,
        lb_config=some(port_rules=st.lists(RULES, max_size=3)),
        load_balancer_config=some(
            haproxy_config=some(defaults=LINES, **{"global": LINES}),
            lb_cookie_stickiness_policy=some(cookie=st.just("a"), mode=st.just("prefix"), nocache=st.booleans()),
        ),
    ),
}


@pytest.mark.parametrize("image", KINDS)
@settings(deadline=None)
@given(st.data(), st.booleans())
def test_any_service_of_any_kind_comes_back(image: str, data: st.DataObject, is_legacy: bool) -> None:
    services = {"it": {"image": image, **data.draw(KINDS[image])}, "web": {"image": "a"}, "my_db": {"image": "a"}}
    try:
        project = read_files({"compose.yaml": render_yaml(services if is_legacy else {"services": services})})
    except ComposeError as error:
        assert "needs the label" in str(error)  # noqa: PT017
        reject()
    assert_comes_back(project)


def test_every_field_of_a_launch_config_is_set_by_a_case_or_is_named_as_having_no_key() -> None:
    configs = [each.config for case in ACCEPTED for each in read(case.read_text()).services.values()]
    launches = [launch for each in configs for launch in launches_of(each.launch, each.sidekicks)]
    fields = LaunchConfig.__struct_fields__
    assert {name for name in fields if all(getattr(each, name) == getattr(NO_LAUNCH, name) for each in launches)} == {
        *FIELDS_WITHOUT_KEY
    }
