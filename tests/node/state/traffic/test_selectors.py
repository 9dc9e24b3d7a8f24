"""What selectors mean, and that selected links are always those of the matching services."""

import string
import time
from random import Random
from typing import Any

import pytest
from hypothesis import given, strategies as st
from msgspec.structs import replace

from node import commands as c
from node.model import Refused, StackFiles, State, WantedLink
from node.model.casing import lowercase
from node.state.apply import apply
from node.state.rules.bounds import MAX_VALUES
from node.state.tables.service_links import MAX_LINKS
from node.state.traffic.selectors import (
    MAX_SELECTING,
    MAX_SELECTOR,
    MAX_TERMS,
    label_keys,
    matches,
    parse_selector,
    select,
    selector_keys,
)
from tests.fakes.states import done, found, launch, with_service, with_stack

LABELS = {"Tier": "Web", "zone": "a", "empty": ""}


@pytest.mark.parametrize(
    "selector",
    ["tier", "tier=web", " TIER = WEB ", "tier!=db", "tier in (db, web)", "tier NOTIN(db,x),zone=a", "empty=", "zone,"],
)
def test_selector_matches(selector: str) -> None:
    assert matches(selector, LABELS)


@pytest.mark.parametrize(
    "selector", ["", " ", "tie", "tier=we", "tier!=WEB", "x!=a", "x notin (a)", "tier notin (a,web)", "Tier,zone=b"]
)
def test_selector_does_not_match(selector: str) -> None:
    assert not matches(selector, LABELS)


@pytest.mark.parametrize(
    "selector",
    [
        *("k not in v", "k in v", "k in (a", "=v", "k==v", "a,,b", "a b", "a=\u00fc", "!k", "k in (a) b"),
        *("k" * (MAX_SELECTOR + 1), ",".join("k" * (MAX_TERMS + 1))),
    ],
)
def test_text_that_is_no_selector_is_refused(selector: str) -> None:
    with pytest.raises(ValueError, match=r"selector|term"):
        parse_selector(selector)


WORDS = st.sampled_from(("a", "A", "b", "in", "notin", "x.y/z", "1"))
TERMS = st.tuples(WORDS, st.sampled_from(("", "=", "!=", "in", "notin")), st.lists(WORDS, min_size=1, max_size=3))


def written(key: str, operator: str, values: list[str], space: str) -> str:
    if operator.isalpha():
        return f"{key} {operator}{space}({f',{space}'.join(values)})"
    return f"{key}{space}{operator}{space}{values[0]}" if operator else key


def holds(key: str, operator: str, values: list[str], labels: dict[str, str]) -> bool:
    named = [each.lower() for each in (values if operator.isalpha() else values[:1])]
    present = [value.lower() for name, value in labels.items() if name.lower() == key.lower()]
    if operator in ("=", "in"):
        return any(value in named for value in present)
    return bool(present) and not (operator and any(value in named for value in present))


@given(st.lists(TERMS, min_size=1, max_size=3), st.dictionaries(WORDS, WORDS), st.sampled_from(("", " ")))
def test_selector_matches_if_all_terms_hold_and_then_the_index_finds_the_labels(
    terms: list[tuple[str, str, list[str]]], labels: dict[str, str], space: str
) -> None:
    selector = f"{space},{space}".join(written(*term, space) for term in terms)
    assert matches(selector, labels) == all(holds(*term, labels) for term in terms)
    assert not matches(selector, labels) or label_keys(labels) & set(selector_keys(selector))


@given(st.text("ab ,=!()in\n", max_size=20))
def test_any_text_is_a_selector_or_refused(text: str) -> None:
    try:
        assert bool(parse_selector(text)) == bool(text.strip())
    except ValueError:
        assert text.strip()


@pytest.mark.tier(4)
@pytest.mark.parametrize(("start", "piece"), [("", "a"), ("a", " "), ("a=", "b "), ("a in (", "b,"), ("", "a in ")])
def test_parsing_takes_linear_time(start: str, piece: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.state.traffic.selectors.MAX_SELECTOR", 1 << 30)

    def cost(count: int) -> float:
        began = time.process_time()
        with pytest.raises(ValueError, match="expected a term"):
            parse_selector(f"{start}{piece * count}!")
        return time.process_time() - began

    assert cost(200_000) < 100 * cost(20_000) / 3 + 0.05


def random_command(state: State, rng: Random, number: int) -> Any:
    labels = {key: rng.choice("ab") for key in rng.sample(("tier", "zone"), rng.randrange(3))}
    selector = rng.choice(("", "", "tier", "tier=a", "zone!=a,tier in (a,b)"))
    one, other = (rng.randrange(1, len(state.services) + 2) for _ in range(2))
    link = WantedLink(service_id=other, name=rng.choice(("", "named")))
    made: dict[str, Any] = {"uuid": f"s{number}", "name": f"s{number}", "stack_id": 1, "selector_link": selector}
    return rng.choice(
        (
            c.CreateService(**made, launch=launch(labels=labels), start_on_create=True),
            c.CreateService(**made, launch=launch(labels=labels), kind="dnsService", scale=0),
            c.UpdateService(id=one, selector_link=selector),
            c.UpgradeService(id=one, launch=launch(labels=labels)),
            c.RollBackUpgrade(id=one),
            c.SetServiceLinks(id=one, links=rng.choice(((), (link,)))),
            c.AddServiceLink(id=one, link=link),
            c.RemoveServiceLink(id=one, link=link),
            c.Batch(commands=(c.RemoveService(id=one), c.SetServiceState(id=one, state="removed"))),
        )
    )


@pytest.mark.parametrize("seed", range(10))
def test_after_any_commands_a_service_is_linked_to_all_that_match_and_selected_links_keep_their_ids(seed: int) -> None:
    rng, state, ever = Random(seed), with_stack(found()), 0
    for number in range(150):
        before, applied = state, apply(state, random_command(state, rng, number), at=1000)
        state = applied.state
        assert all(each.code != "Internal Server Error" for each in applied.results if isinstance(each, Refused))
        live = [row for row in state.services.values() if row.removed is None]
        for row in live:
            own = {link.service_id for link in row.links if not link.is_selected and not link.name}
            wanted = [each.id for each in live if each is not row and matches(row.selector_link, each.launch.labels)]
            selected = {link.service_id: link.id for link in row.links if link.is_selected}
            assert list(selected) == [each for each in wanted if each not in own]
            earlier = before.services.get(row.id, row).links
            assert all(selected.get(link.service_id, link.id) == link.id for link in earlier if link.is_selected)
            ever += len(selected)
    assert ever


def crowded(count: int) -> State:
    state = with_service(with_stack(found()), launch=launch(labels={"app": "1", "tier": "a"}))
    rows = {
        each: replace(
            state.services[1], id=each, name=f"s{each}", launch=launch(labels={"app": f"{each}", "tier": "a"})
        )
        for each in range(1, count + 1)
    }
    return replace(state, services=rows, next_ids={**state.next_ids, "services": count + 1})


def test_selector_links_to_the_oldest_services_that_there_is_room_for() -> None:
    state = done(crowded(MAX_LINKS + 9), c.UpdateService(id=1, selector_link="tier"))
    assert [link.service_id for link in state.services[1].links] == list(range(2, MAX_LINKS + 2))


class CountedLabels(dict[str, str]):
    reads = 0

    def items(self) -> Any:
        self.reads += 1
        return super().items()


def test_command_reads_labels_once_however_many_selectors_and_terms_it_has() -> None:
    state, labels = crowded(50), CountedLabels(tier="a")
    state = replace(state, services=state.services | {50: replace(state.services[50], launch=launch(labels=labels))})
    changes = tuple(c.UpdateService(id=each, selector_link=f"tier=a,tier!={each}") for each in range(1, 33))
    state = done(state, c.UpgradeStack(id=1, files=StackFiles(), changes=changes))
    assert (labels.reads, len(state.services[1].links)) == (1, 49)
    with_service(state, "new", launch=launch(labels={"tier": "a"}))
    assert labels.reads == 1


def test_environment_has_few_selectors() -> None:
    state = crowded(200)
    selecting = (
        c.UpdateService(id=each, selector_link=f"tier,app={each + 99}") for each in range(1, MAX_SELECTING + 1)
    )
    state = done(state, c.Batch(commands=tuple(selecting)))
    state = with_service(state, "new", launch=launch(labels={"app": "100", "tier": "b"}))
    assert [link.service_id for link in state.services[1].links] == [100, 201]
    refused = apply(state, c.UpdateService(id=99, selector_container="app"), at=1000).result
    assert isinstance(refused, Refused)
    assert (refused.code, refused.field) == ("MaxLimitExceeded", "selectorContainer")
    done(done(state, c.UpdateService(id=1, selector_link="")), c.UpdateService(id=99, selector_container="app"))


def test_full_service_with_a_selector_keeps_no_other_from_being_made() -> None:
    full = {"list": [0] * (MAX_VALUES - 1)}
    state = with_service(with_stack(found()), selector_link="app", metadata=full)
    assert with_service(state, "new", launch=launch(labels={"app": "1"})).services[1].links


def test_selector_matches_the_labels_whose_lower_case_it_names() -> None:
    labelled = [(code, {chr(code): chr(code)}) for code in range(128, 0x20000)]
    expected = {code for code, _ in labelled if lowercase(chr(code)).isascii()}
    found = select([f"{each}={each}" for each in string.ascii_lowercase], labelled)
    assert set().union(*found.values()) == expected == found["k=k"] == {ord("\N{KELVIN SIGN}")}
