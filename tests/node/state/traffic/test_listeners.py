"""Rancher's notation for the rules of a balancer's links."""

from contextlib import suppress

import pytest
from hypothesis import given, strategies as st

from node.state.traffic.listeners import LinkRule, parse_link_rule

PORTS = st.none() | st.integers(1, 65535)
RULES = st.builds(
    LinkRule,
    hostname=st.just("") | st.from_regex(r"(\*\.)?[a-z][a-z0-9-]{0,8}(\.[a-z0-9]{1,5}){0,2}", fullmatch=True),
    source_port=PORTS,
    path=st.just("") | st.from_regex(r"/[A-Za-z0-9./_%-]{0,12}", fullmatch=True),
    target_port=PORTS,
)


@pytest.mark.parametrize(
    ("text", "rule"),
    [
        ("81", LinkRule(target_port=81)),
        ("80=81", LinkRule(source_port=80, target_port=81)),
        ("80/a", LinkRule(source_port=80, path="/a")),
        ("80/a=81", LinkRule(source_port=80, path="/a", target_port=81)),
        (" A.com ", LinkRule(hostname="a.com")),
        ("a.*:80", LinkRule(hostname="a.*", source_port=80)),
        ("10.0.0.1/a", LinkRule(hostname="10.0.0.1", path="/a")),
        ("90:a.com/hello", LinkRule(hostname="a.com", path="/hello", target_port=90)),
        ("90:/hello", LinkRule(path="/hello", target_port=90)),
        ("hostname/path:6000", LinkRule(hostname="hostname", path="/path", source_port=6000)),
    ],
)
def test_short_and_old_forms_are_read(text: str, rule: LinkRule) -> None:
    assert parse_link_rule(text) == rule


@given(RULES)
def test_rule_with_any_of_its_parts_is_read(rule: LinkRule) -> None:
    source, target = rule.source_port and f":{rule.source_port}", rule.target_port and f"={rule.target_port}"
    assert parse_link_rule(f"{rule.hostname}{source or ''}{rule.path}{target or ''}") == rule


@given(st.lists(st.sampled_from([*"a.*/:=80 \n#'\"\\${}é٣", "a.com", "99999"]), max_size=8).map("".join) | st.text())
def test_any_text_is_refused_or_gives_plain_words_and_ports(text: str) -> None:
    with suppress(ValueError):
        rule = parse_link_rule(text)
        assert text.count("=") < 2 > text.count(":")
        assert all("!" <= each <= "~" and each not in "#'\"\\${}" for each in rule.hostname + rule.path)
        assert all(each is None or 1 <= each <= 65535 for each in (rule.source_port, rule.target_port))
