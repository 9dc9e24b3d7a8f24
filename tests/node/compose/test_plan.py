"""What files mean for a running stack."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import msgspec
import pytest
from hypothesis import given, settings, strategies as st

from node.compose.plan import PlanEntry, PlanError, PlanOptions, RunningService, RunningStack, plan_project
from node.compose.project import ComposeService, UpgradeStrategy
from node.compose.syntax import render_yaml
from node.state.rules.backups import own_settings
from node.state.service_states import OPEN_UPGRADE_STATES, STATE_TRAITS
from tests.node.compose.projects import read

SHOP = "web: {image: a, links: [db]}\ndb: {image: a}\n"
NEWER = SHOP.replace("image: a", "image: b")
ALIAS = "all: {image: rancher/dns-service}"
SECRET = "services: {web: {image: a, secrets: [key]}}\nsecrets: {key: {content: a}}"
EXTERNAL = SECRET.replace("content: a", "external: true")
OUTSIDE = "web: {image: a, external_links: [Other/db]}"
UP, UPGRADE = PlanOptions(), PlanOptions(upgrade=True)


def changed(service: ComposeService, **fields: Any) -> ComposeService:
    return replace(service, config=msgspec.structs.replace(service.config, **fields))


def in_state(service: ComposeService, state: Any) -> RunningService:
    return RunningService(service, state, state in OPEN_UPGRADE_STATES or "upgrade" in STATE_TRAITS[state].moves)


def running(text: str, state: str = "active", *, is_hashed: bool = True, **more: Any) -> RunningStack:
    services = dict(read(text).services)
    for name, each in () if is_hashed else services.items():
        services[name] = changed(each, metadata={}, launch=msgspec.structs.replace(each.config.launch, labels={}))
    return RunningStack({name.lower(): in_state(each, state) for name, each in services.items()}, **more)


def plan(text: str, stack: RunningStack, options: PlanOptions) -> list[PlanEntry]:
    return plan_project(read(text, name="shop"), stack, options)


def summary(planned: Sequence[PlanEntry]) -> str:
    words = {each.name: [*each.steps, *(["warn"] if each.warning else [])] for each in planned}
    return "; ".join(f"{name}: {' '.join(own)}" for name, own in words.items() if own)


@pytest.mark.parametrize(
    ("text", "stack", "options", "steps"),
    [
        (SHOP, RunningStack(), UP, "web: create start; db: create start"),
        (SHOP, RunningStack(), PlanOptions("create"), "web: create; db: create"),
        (SHOP, RunningStack(), PlanOptions(services=["db"]), "db: create start"),
        (SHOP, RunningStack(), PlanOptions(services=["web"]), "web: create start; db: create start"),
        (SHOP, running("db: {image: a}", "inactive"), PlanOptions(services=["web"], no_deps=True), "web: create start"),
        (SHOP, running(SHOP), UPGRADE, ""),
        ("WEB: {image: a}", running("web: {image: a}"), PlanOptions(prune=True), ""),
        (SHOP, running(SHOP, "inactive"), UP, "web: start; db: start"),
        (SHOP, running("db: {image: a}", "inactive"), PlanOptions(start_stopped=False), "web: create start"),
        (NEWER, running(SHOP), UP, "web: warn; db: warn"),
        (NEWER, running(SHOP), PlanOptions("diff"), ""),
        (NEWER, running(SHOP), UPGRADE, "web: upgrade; db: upgrade"),
        (NEWER, running(SHOP), replace(UPGRADE, services=["web"]), "web: upgrade; db: warn"),
        (NEWER, running(SHOP, "upgraded"), UPGRADE, "web: upgrade; db: upgrade"),
        ("db: {image: b}", running(SHOP), replace(UPGRADE, confirm_upgrade=True), "db: upgrade confirm"),
        ("db: {image: b}", running(SHOP, "inactive"), replace(UPGRADE, confirm_upgrade=True), "db: upgrade start"),
        ("db: {image: a}", running(SHOP, "upgraded"), PlanOptions(confirm_upgrade=True), "db: confirm"),
        ("db: {image: a}", running(SHOP), PlanOptions(force_upgrade=True), "db: update upgrade"),
        (ALIAS, running(ALIAS), PlanOptions(force_upgrade=True), "all: update"),
        ("db: {image: a, metadata: {a: 1}}", running(SHOP), UPGRADE, "db: update"),
        ("db: {image: a, scale: 2}\nweb: {image: a}", running(SHOP), UP, "db: scale; web: link"),
        ("db: {image: a, scale: 2}\nweb: {image: a}", running(SHOP), PlanOptions("create"), ""),
        ("db: {image: a}\n# file: rancher-compose.yml\ndb: {scale: 2}", running(SHOP), UPGRADE, ""),
        ("db: {image: a}", running(SHOP, is_hashed=False), UPGRADE, "db: update upgrade"),
        ("db: {image: a}", running(SHOP, is_hashed=False), replace(UPGRADE, upgrade_unhashed=False), ""),
        (
            "db: {image: a, scale: 2}",
            running(SHOP, is_hashed=False),
            replace(UPGRADE, upgrade_unhashed=False),
            "db: scale",
        ),
        ("db: {image: a, tty: true}", running(SHOP, is_hashed=False), UP, ""),
        ("db: {image: a, tty: true}", running(SHOP), UP, "db: warn"),
        ("db: {image: a}", running(SHOP), PlanOptions(prune=True), "web: remove"),
        ("db: {image: a}\nweb: {image: a, profiles: [x]}", running(SHOP), PlanOptions(prune=True), ""),
        ("db:", running(SHOP, "inactive"), UPGRADE, "db: start"),
        (OUTSIDE, RunningStack(link_targets={"other/db"}), UP, "web: create start"),
        (SECRET, RunningStack(), PlanOptions("diff"), "shop_key: create; web: create"),
        (SECRET, RunningStack(secrets={"shop_key": True}), UP, "web: create start"),
        (SECRET, RunningStack(secrets={"shop_key": False}), UP, "shop_key: update; web: create start"),
        (SECRET, RunningStack(secrets={"shop_key": False}), PlanOptions("create"), "web: create"),
    ],
)
def test_files_and_options_give_steps(text: str, stack: RunningStack, options: PlanOptions, steps: str) -> None:
    assert summary(plan(text, stack, options)) == steps


@pytest.mark.parametrize(
    ("text", "stack", "options", "refusal"),
    [
        ("db:", RunningStack(), UP, ("no service", "db")),
        (EXTERNAL, RunningStack(), UP, ("no secret", "key")),
        (OUTSIDE, RunningStack(), UP, ("no link target", "Other/db")),
        (SHOP, RunningStack(), PlanOptions(services=["web"], no_deps=True), ("no link target", "db")),
        (SHOP, running(SHOP, "removing"), UP, ("removing", "web")),
        (NEWER, running(SHOP, "finishing-upgrade"), UPGRADE, ("busy", "web")),
        ("db: {image: a, retain_ip: true}", running(SHOP), UPGRADE, ("immutable", "db")),
    ],
)
def test_plan_that_cannot_work_is_refused(
    text: str, stack: RunningStack, options: PlanOptions, refusal: tuple[str, str]
) -> None:
    with pytest.raises(PlanError) as raised:
        plan(text, stack, options)
    assert (raised.value.reason, raised.value.name) == refusal


def test_steps_have_their_reasons_and_values() -> None:
    text = "db: {image: b, user: ann, scale: 2, upgrade_strategy: {batch_size: 5, interval_millis: 700}}"
    [db] = plan(text, running(SHOP), replace(UPGRADE, interval_ms=0))
    assert db.steps == {"upgrade": "the files change image, user", "scale": "the files change scale"}
    assert db.wanted is not None
    assert (db.wanted.config.launch.image, db.wanted.strategy) == ("b", UpgradeStrategy(5, 0))


def test_empty_description_in_the_files_keeps_that_of_the_service() -> None:
    [db] = plan("db: {image: a, description: '', metadata: {a: 1}}", running("db: {image: a, description: b}"), UPGRADE)
    assert db.wanted is not None
    assert db.wanted.config.description == "b"


@pytest.mark.parametrize(("b", "first"), [("", {"b"}), ("depends_on: [c]", set())])
def test_links_order_services_unless_they_close_a_cycle(b: str, first: set[str]) -> None:
    text = f"a: {{image: a, links: [b]}}\nb: {{image: a, {b}}}\nc: {{image: a, depends_on: [a]}}"
    assert {each.name: each.after for each in plan(text, running(text), UP)} == {"a": first, "b": set(), "c": set()}


def carried_out(stack: RunningStack, planned: Sequence[PlanEntry]) -> RunningStack:
    """Each step changes only what its request or command changes."""
    services, secrets = dict(stack.services), dict(stack.secrets)
    fields = {
        "update": ("metadata", "depends_on", "description"),
        "upgrade": ("launch", "sidekicks"),
        "scale": ("scale",),
    }
    for each in planned:
        if each.kind == "secret":
            secrets |= {each.name: True} if each.steps else {}
        elif "remove" in each.steps:
            del services[each.name]
        elif each.wanted is not None:
            service, state, *_ = in_state(each.wanted, "inactive") if "create" in each.steps else services[each.name]
            for step in each.steps:
                service = changed(service, **{name: getattr(each.wanted.config, name) for name in fields.get(step, ())})
                service = replace(service, links=each.wanted.links) if step == "link" else service
                state = "upgraded" if step == "upgrade" and state == "active" else state
                state = "active" if step in ("start", "confirm") else state
            services[each.name] = in_state(service, state)
    return RunningStack(services, secrets)


@st.composite
def files(draw: st.DrawFn) -> str:
    names = draw(st.lists(st.sampled_from("abcd"), min_size=1, unique=True))
    services = {}
    for place, name in enumerate(names):
        optional: dict[str, st.SearchStrategy[Any]] = {
            "scale": st.integers(0, 2),
            "tty": st.booleans(),
            "description": st.sampled_from(["", "one", "two"]),
            "metadata": st.dictionaries(st.sampled_from("xy"), st.integers(0, 1)),
            "ports": st.lists(st.sampled_from(["80", "81:81"]), unique=True),
            "secrets": st.just(["key"]),
            "links": st.lists(st.sampled_from(names), unique=True),
            "depends_on": st.just(names[:place]),
        }
        services[name] = draw(st.fixed_dictionaries({"image": st.sampled_from("ab")}, optional=optional))
    return render_yaml({"services": services, "secrets": {"key": {"content": "a"}}})


SWITCHES = ("upgrade", "confirm_upgrade", "prune", "start_stopped", "upgrade_unhashed")
OPTIONS = st.builds(PlanOptions, st.sampled_from(["up", "create"]), **dict.fromkeys(SWITCHES, st.booleans()))


@settings(deadline=None)
@given(files(), files(), st.sampled_from(["active", "inactive"]), st.booleans(), OPTIONS)
def test_planning_again_after_a_plan_is_carried_out_gives_no_steps(
    old: str, new: str, state: str, is_hashed: bool, options: PlanOptions
) -> None:
    stack = running(old, state, is_hashed=is_hashed)
    first = plan(new, stack, options)
    again = plan(new, carried_out(stack, first), options)
    assert all(why for each in first for why in each.steps.values())
    assert not [each for each in again if each.steps]
    if options.upgrade and options.command == "up":
        assert not [each for each in again if each.differences]


@pytest.mark.parametrize(
    ("keys", "anonymous", "told"),
    [
        ("volumes: ['db:/db']", (), "write to db:"),
        ("tty: false", ("/var/lib/pg",), "write to /var/lib/pg:"),
        ("volumes: ['db:/db:ro', '/run/a.sock:/a']", (), ""),
        ("volumes: ['db:/db'], labels: {corral.volumes: shared}", (), ""),
    ],
)
def test_plan_says_when_old_containers_stop_first_after_all(keys: str, anonymous: tuple[str, ...], told: str) -> None:
    text = f"db: {{image: a, upgrade_strategy: {{start_first: true}}, {keys}}}"
    stack = RunningStack({"db": running(text).services["db"]._replace(anonymous_volumes=anonymous)})
    (planned,) = plan(text.replace("image: a", "image: b"), stack, UPGRADE)
    assert [told in each for each in planned.remarks] == [True] * bool(told)


@pytest.mark.parametrize(
    ("keys", "pulled", "is_told"),
    [
        ("image: b", (), True),
        ("image: a", ("web",), True),
        ("image: a, user: x", (), False),
        ("image: b, labels: {corral.move: always}", (), False),
    ],
)
def test_plan_says_when_a_volume_hides_the_files_of_a_new_image(
    keys: str, pulled: Sequence[str], is_told: bool
) -> None:
    stack = RunningStack({"web": running("web: {image: a}").services["web"]._replace(anonymous_volumes=("/app",))})
    (planned,) = plan(f"web: {{{keys}}}", stack, replace(UPGRADE, new_builds=pulled))
    assert ("VOLUME /app counts as data" in planned.note) == is_told


def test_files_that_take_data_away_from_a_service_are_refused_unless_a_person_agrees() -> None:
    text = "db: {image: a, volumes: ['/home/ann/shop/pg:/pg']}"
    stack, elsewhere = running(text), text.replace("ann", "bob")
    with pytest.raises(PlanError) as refused:
        plan(elsewhere, stack, UPGRADE)
    assert (refused.value.reason, refused.value.why) == ("data", "/home/ann/shop/pg")
    (planned,) = plan(elsewhere, stack, replace(UPGRADE, abandon_data=["/home/ann/shop/pg"]))
    assert planned.note == "its data in /home/ann/shop/pg is left behind"


def test_refusal_names_all_that_its_confirmation_would_give_up() -> None:
    text = "".join(f"{name}: {{image: a, volumes: ['/ann/{name}:/d']}}\n" for name in ("web", "db"))
    with pytest.raises(PlanError) as refused:
        plan(
            text.replace("ann", "bob") + "cache: {image: a}",
            running(text + "cache: {image: a, labels: [corral.move=always]}"),
            UPGRADE,
        )
    assert all(each in refused.value.why for each in ("/ann/web", "/ann/db"))


def test_every_up_changes_how_traffic_is_routed_and_needs_no_upgrade_for_it() -> None:
    stack = RunningStack({"db": in_state(changed(read(SHOP).services["db"], has_vip=True), "active")})
    text = "db: {image: a, deploy: {endpoint_mode: dnsrr}}"
    assert [summary(plan(text, stack, options)) for options in (UP, UPGRADE)] == ["db: route"] * 2


@pytest.mark.parametrize(
    "deployed",
    ["labels: {corral.backup: 6h, corral.backup.command: dump}", "x-corral: {backup: {every: 6h, command: dump}}"],
)
@pytest.mark.parametrize("settings", [{"every": "6h", "command": "dump"}, {"every": "6h"}, {"every": "never"}, {}])
@pytest.mark.parametrize("image", ["a", "b"])
def test_backup_settings_follow_the_files_without_an_upgrade(
    deployed: str, settings: dict[str, str], image: str
) -> None:
    """The labels are how release 0.4 has deployed `x-corral.backup`."""
    stack = running(f"services: {{db: {{image: a, {deployed}}}}}")
    (entry,) = plan(f"services: {{db: {{image: {image}, x-corral: {{backup: {settings}}}}}}}", stack, UPGRADE)
    assert ("upgrade" in entry.steps, "route" in entry.steps) == (image == "b", "command" not in settings)
    assert entry.wanted
    old, new = stack.services["db"].service.config, entry.wanted.config
    assert own_settings(new.backup if "route" in entry.steps else old.backup, new.launch.labels) == settings


def test_files_without_backup_settings_leave_those_of_the_service() -> None:
    stack = running("services: {db: {image: a, x-corral: {backup: {every: 6h}}}}")
    assert not summary(plan("services: {db: {image: a}}", stack, UPGRADE))
