"""`node compose` by typing, against the real API on a replica in memory."""

import io
import json
import re
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import trio
from msgspec.structs import replace

from node.cli.compose.jobs import Job, run_jobs
from node.cli.compose.report import Report
from node.cli.compose.stack import RemoteStack
from node.cli.errors import Interrupted, NotConverged
from node.cli.session import ApiSession
from node.cli.settings import Settings
from node.commands import HealthVerdict, Observation, ReportContainers, ReportHealth
from node.model import Service
from node.plan.leader.rounds import ClusterView
from node.ports import EngineVolume
from tests.clients.rancher_compose import RancherCompose, Wanted
from tests.clients.wire import Wire
from tests.fakes.sealed import give_key
from tests.node.cli.conftest import Result, Typed
from tests.node.cli.served import Served
from tests.node.compose.projects import VARIABLES, files_of
from tests.node.compose.test_round_trip import ACCEPTED

SHOP = "web: {image: 'web:1', links: [my_db], ports: [80]}\nmy_db: {image: 'db:1'}\n"
NEVER = "z: {image: a, ports: [81:80], deploy: {mode: global, update_config: {order: start-first}}}"
DNSRR = {"deploy": {"endpoint_mode": "dnsrr"}}
"""What a file of version 1 means in the words of later ones."""

Compose = Callable[[str], Result]


def write(text: str) -> None:
    for name, content in files_of(text).items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(content)


@pytest.fixture
def compose(typed: Typed, served: Served, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Compose:
    """Types `node compose …` in the folder shop, which has the file SHOP."""
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    monkeypatch.setattr("node.cli.following.POLL_SECONDS", 0.0)
    served.replica.round_ms = 1000
    write(SHOP)
    return lambda line: typed("compose", "--steady", "0", "--wait-timeout", "20", *line.split())


def lines(result: Result) -> list[str]:
    assert result.code == 0, result.err
    return re.sub(r"\[\d{4}\]", "", result.err).splitlines()


def services(served: Served) -> dict[str, Service]:
    return {row.name: row for row in served.replica.state.services.values() if row.removed is None}


def states(served: Served) -> dict[str, str]:
    return {name: row.state for name, row in services(served).items()}


def running(served: Served) -> set[int]:
    return {row.id for row in served.replica.state.containers.values() if row.desired == "running"}


def test_up_starts_services_in_the_order_of_their_links_and_a_second_changes_nothing(
    compose: Compose, served: Served
) -> None:
    before = ["Project [shop]: Starting project", "[0/2] [web]: Starting", "[0/2] [my-db]: Starting"]
    after = ["[1/2] [web]: Started", "[2/2] [my-db]: Started", "Project [shop]: Project started"]
    starting = [f"INFO {each}" for each in before + after]
    creating = ["INFO Creating stack shop", "INFO Creating service web", "INFO Creating service my-db"]
    assert lines(compose("up -d")) == creating + starting
    db, web = served.replica.state.containers.values()
    assert (db.name, db.created < web.created) == ("shop_my-db_1", True)
    before = services(served)
    assert states(served) == {"web": "active", "my-db": "active"}
    assert lines(compose("up -d --upgrade")) == starting
    assert services(served) == before


@pytest.mark.tier(4)
@pytest.mark.parametrize(
    ("text", "changes"),
    [
        (SHOP, {}),
        (SHOP.replace("web:1", "web:2"), {"web": "upgrade"}),
        (SHOP.replace("'db:1'", "'db:2', scale: 2, metadata: {a: 1}"), {"my-db": "upgrade"}),
        (SHOP.replace("'db:1'", "'db:1', scale: 2"), {"my-db": "update"}),
        (SHOP.replace("links: [my_db]", "depends_on: [my_db], description: shop"), {"web": "update"}),
        (SHOP.replace("[my_db]", "['new:db']") + "new: {image: a, links: [my_db]}", {"web": "update", "new": "add"}),
    ],
)
def test_command_line_and_api_plan_the_same_and_leave_the_same(
    compose: Compose, served: Served, text: str, changes: dict[str, str]
) -> None:
    def upgrade_by_api(query: str) -> Any:
        stack = next(row for row in served.replica.state.stacks.values() if row.name == "api")
        with closing(ApiSession(Settings(socket=str(served.socket)), {})) as session:
            path = f"{session.path('stack', f'1e{stack.id}')}?action=upgrade{query}"
            return session.client.post(path, {"dockerCompose": text})

    def fields(entry: Any) -> list[tuple[str, Any, Any]]:
        return [(each["field"], each["old"], each["new"]) for each in entry["differences"]]

    for stack in ("cli", "api"):
        lines(compose(f"-p {stack} up -d"))
    write(text)
    ours = {each["name"]: each for each in compose("-p api up -u --plan --json").json}
    theirs = {each["name"]: each for each in upgrade_by_api("&dryRun=true")["services"] if each["change"] != "none"}
    kinds = {"create": "add", "upgrade": "upgrade"}
    assert {name: each["change"] for name, each in theirs.items()} == changes
    assert {
        name: next((kinds[step] for step in each["steps"] if step in kinds), "update") for name, each in ours.items()
    } == changes
    assert all(fields(ours[name]) == fields(theirs[name]) for name in changes if changes[name] != "add")
    upgrade_by_api("")
    lines(compose("-p cli up -d -u"))
    assert [compose(f"-p {stack} up -u --plan --json").json for stack in ("cli", "api")] == [[], []]
    left = [
        {
            row["name"]: (row["state"], row["scale"], row["metadata"])
            for row in compose(f"-p {stack} create --json").json
        }
        for stack in ("cli", "api")
    ]
    assert left[0] == left[1]


NEEDS_MORE = (
    "v1-only-a-name",
    "v1-links",
    "v3-secrets",
    "v3-configs",
    "spec-secret-references",
    "spec-one-host",
    "v1-balancer",
    "v2-port-rules",
    "spec-domains",
)
"""Cases that need something in the cluster."""


@pytest.mark.parametrize("case", [each for each in ACCEPTED if each.stem not in NEEDS_MORE], ids=lambda path: path.stem)
def test_cluster_has_and_exports_what_the_files_say(
    compose: Compose, typed: Typed, served: Served, case: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in VARIABLES.items():
        monkeypatch.setenv(name, value)
    served.do(give_key, served.replica)
    write(case.read_text())
    Path("settings.php").touch()  # The case spec-folders mounts it.
    served.engine.named_volumes |= {name: EngineVolume(name, False) for name in ("outer", "older")}
    served.engine.folders["/mnt/b"] = True
    lines(compose("-p shop create"))
    assert compose("-p shop diff --json").json == []
    typed("stack", "export", "shop", "-o", "exported")
    assert compose("-p shop -f exported/docker-compose.yml diff --json").json == []


def test_changed_file_is_shown_and_applied_only_by_an_upgrade_that_can_be_taken_back(
    compose: Compose, served: Served
) -> None:
    compose("up -d")
    old = running(served)
    write(SHOP.replace("web:1", "web:2"))
    shown = compose("diff")
    assert (shown.code, shown.out) == (1, '~ service web\n    image: "web:1" → "web:2"\n')
    [web] = json.loads(compose("diff --json").out)
    assert web["differences"] == [{"field": "image", "old": "web:1", "new": "web:2", "effect": "upgrade"}]
    assert compose("up --upgrade --plan").out.startswith("~ service web: upgrade\n")
    assert "WARN Service web is out of sync with local configuration file" in lines(compose("up -d"))
    assert running(served) == old
    assert "INFO Upgrading web" in lines(compose("up -d --upgrade"))
    assert (states(served), compose("diff").code) == ({"web": "upgraded", "my-db": "active"}, 0)
    assert "--confirm-upgrade" in compose("stop").err
    lines(compose("up -d --rollback"))
    assert running(served) == old
    assert "Action [rollback] not available" in compose("up -d --rollback").err
    lines(compose("up -d --upgrade --confirm-upgrade"))
    assert (states(served)["web"], services(served)["web"].launch.image) == ("active", "web:2")


def test_upgrade_that_leaves_data_behind_changes_nothing_until_a_person_agrees(
    compose: Compose, typed: Typed, served: Served
) -> None:
    text = "services: {web: {image: web:1}, db: {image: db, volumes: ['/srv/pg:/pg']}}"
    write(text)
    compose("up -d")
    write(text.replace("web:1", "web:2").replace("/srv/pg", "/srv/gp"))
    refused = compose("up -d --upgrade")
    assert (refused.code, "/srv/pg" in refused.err, "--abandon-data" in refused.err) == (1, True, True)
    assert states(served) == {"web": "active", "db": "active"}
    assert "WARN db: its data in /srv/pg is left behind" in lines(compose("up -d --upgrade -c --abandon-data /srv/pg"))
    for words in (("upgrade", "db", "--volume", "db:/pg"), ("rollback", "db", "--to", "1", "--yes")):
        refused = typed("service", *words, "--no-wait")
        assert (refused.code, "/srv/gp" in refused.err, "--abandon-data /srv/gp" in refused.err) == (1, True, True)
    assert typed("service", *words, "--no-wait", "--abandon-data", "/srv/gp").code == 0


def test_mended_file_goes_forward_after_a_failed_upgrade_and_back_to_the_last_good_version(
    compose: Compose, served: Served
) -> None:
    compose("up -d")
    old = running(served)
    write(SHOP.replace("'db:1'", "db, deploy: {placement: {constraints: [node.labels.disk==ssd]}}"))
    served.replica.settles = False
    assert compose("up -d --upgrade --wait-timeout 0.01").code == 3
    served.replica.settles = True
    assert "end its last upgrade with `up -d --rollback`\n" in compose("stop my_db").err
    write(SHOP.replace("db:1", "db:2"))
    lines(compose("up -d --upgrade"))
    assert (states(served)["my-db"], services(served)["my-db"].launch.image) == ("upgraded", "db:2")
    lines(compose("up -d --rollback"))
    assert running(served) == old


def test_upgrade_that_may_roll_back_by_itself_ends_when_it_has_succeeded(compose: Compose, served: Served) -> None:
    file = "services: {web: {image: %s, deploy: {update_config: {failure_action: rollback, monitor: 100ms}}}}"
    write(file % "web")
    lines(compose("up -d"))
    write(file % "'web:2'")
    lines(compose("up -d --upgrade --confirm-upgrade --wait-timeout 20"))
    assert (states(served)["web"], services(served)["web"].launch.image) == ("active", "web:2")


def test_named_service_brings_what_it_needs_and_upgrades_only_itself(compose: Compose, served: Served) -> None:
    write(SHOP + "other: {image: a}")
    lines(compose("up -d web"))
    lines(compose("up -d --force-upgrade web"))
    assert states(served) == {"web": "upgraded", "my-db": "active"}


def test_last_line_names_changes_that_were_not_applied_and_the_command_that_would(compose: Compose) -> None:
    compose("-p other up -d")
    write(SHOP.replace("web:1", "web:2"))
    again = "-p other up -d --upgrade web"
    assert lines(compose("-p other up -d"))[-1] == (
        f"WARN The changes of web are not applied: `diff` shows them, `node compose {again}` applies them"
    )
    assert lines(compose(again))[-1] == "INFO Project [other]: Project started"
    assert compose("-p other diff").code == 0


@pytest.mark.parametrize("need", ["links: [db]", "depends_on: {db: {condition: service_healthy}}"])
def test_no_deps_upgrades_a_service_while_the_host_of_its_database_is_down(
    compose: Compose, served: Served, need: str
) -> None:
    text = f"services: {{db: {{image: db, volumes: ['/srv/db:/db']}}, web: {{image: 'web:1', {need}}}}}"
    write(text)
    lines(compose("up -d"))
    [db] = [row for row in served.replica.state.containers.values() if row.name == "shop_db_1"]
    node = served.replica.state.hosts[db.host_id or 0].node
    served.replica.view = ClusterView(dead_for={node: 100.0}, lost=frozenset({node}))
    served.do(served.replica.settle)
    write(text.replace("web:1", "web:2"))
    assert "`up --no-deps" in compose("up -d --wait-timeout 0.01 web").err
    write(text.replace("web:1", "web:3"))
    lines(compose("up -d --upgrade --no-deps web"))
    assert states(served) == {"db": "updating-active", "web": "upgraded"}


@pytest.mark.parametrize(("more", "code"), [("", 0), (", health_check: {port: 80}", 3)])
def test_no_deps_starts_a_service_without_its_dependencies_and_leaves_them_in_place(
    compose: Compose, served: Served, more: str, code: int
) -> None:
    write(f"db: {{image: db}}\nweb: {{image: web, depends_on: [db]{more}}}")
    assert compose("up -d --no-deps web" + " --wait-timeout 0.01" * bool(code)).code == code
    assert (states(served), services(served)["web"].depends_on) == ({"web": "active"}, {"db": "started"})


def test_no_deps_lets_a_service_go_on_that_waits_already(compose: Compose, served: Served) -> None:
    write("db: {image: db, health_check: {port: 1}}\nweb: {image: a, depends_on: {db: {condition: service_healthy}}}")
    assert compose("up -d --wait-timeout 0.01").code == 3
    assert states(served)["web"] == "activating"
    lines(compose("up -d --no-deps web"))
    assert (states(served)["web"], services(served)["web"].depends_on) == ("active", {"db": "healthy"})


def test_services_are_stopped_started_restarted_scaled_and_removed(compose: Compose, served: Served) -> None:
    compose("create")
    assert set(states(served).values()) == {"inactive"}
    assert [each["state"] for each in compose("start --json").json] == ["active", "active"]
    assert lines(compose("scale my_db=2")) == ["INFO Setting scale my-db=2..."]
    assert len(compose("ps my_db -q").out.split()) == 2
    assert "INFO [0/2] [web]: Restarted" in lines(compose("restart web"))
    assert lines(compose("down"))[1:3] == ["INFO [0/2] [web]: Stopping", "INFO [0/2] [web]: Stopped"]
    assert not running(served)
    assert (compose("rm").code, len(states(served))) == (1, 2)
    assert (compose("rm --force").code, states(served)) == (0, {})


def test_up_sets_replicas_but_keeps_a_scale_that_is_only_in_the_file_for_rancher(
    compose: Compose, served: Served
) -> None:
    write("a: {image: a, deploy: {replicas: 2}}\nb: {image: a}\n# file: rancher-compose.yml\nb: {scale: 2}")
    for line in ("up -d", "scale a=3 b=3", "up -d"):
        lines(compose(line))
    assert [row.scale for row in services(served).values()] == [2, 3]


def test_secret_gets_a_new_value_from_up_but_not_from_create(compose: Compose, served: Served) -> None:
    served.do(give_key, served.replica)
    text = "services: {web: {image: a, scale: 0, secrets: [key]}}\nsecrets: {key: {content: one}}"
    write(text.replace("content: one", "external: true"))
    assert "the external secret key is missing" in compose("up -d").err
    write(text)
    assert "Creating secret shop_key" in lines(compose("create"))
    write(text.replace("one", "two"))
    lines(compose("create"))
    assert compose("diff").out == "~ secret shop_key: update\n"
    assert "Creating secret shop_key.r2" in lines(compose("up -d"))
    assert compose("diff").code == 0


def test_prune_spares_services_of_other_profiles(compose: Compose, served: Served) -> None:
    write(SHOP + "debug: {image: a, profiles: [debug]}")
    compose("--profile debug up -d")
    write("web: {image: 'web:1', ports: [80]}\ndebug: {image: a, profiles: [debug]}")
    assert "- service my-db: remove" in compose("diff").out
    lines(compose("up -d"))
    assert (len(states(served)), services(served)["web"].links) == (3, ())
    lines(compose("up -d --prune"))
    assert list(states(served)) == ["web", "debug"]


def test_other_service_takes_over_with_the_links(compose: Compose, served: Served) -> None:
    compose("up -d")
    write("my_db:\nnext: {image: 'db:2'}")
    said = lines(compose("upgrade my_db next --scale 2 --cleanup"))
    assert said[:2] == ["INFO Creating service next", "INFO Upgrading my-db to next, scale=2"]
    found = services(served)
    assert {name: row.scale for name, row in found.items()} == {"web": 1, "next": 2}
    assert (found["next"].id, "my_db") in [(link.service_id, link.name) for link in found["web"].links]


def test_links_may_form_a_cycle_and_lead_to_other_stacks(compose: Compose, served: Served) -> None:
    compose("-p other up -d")
    write("a: {image: a, links: [b], external_links: [other/web]}\nb: {image: a, links: [a]}")
    lines(compose("up -d"))
    assert (compose("diff").code, set(states(served).values())) == (0, {"active"})


def test_link_to_a_service_that_depends_on_it_holds_up_neither(compose: Compose, served: Served) -> None:
    write("a: {image: a, links: [b]}\nb: {image: a, depends_on: [c]}\nc: {image: a, depends_on: [a]}")
    lines(compose("up -d"))
    lines(compose("up -d --force-upgrade"))
    assert [row.name for row in served.replica.state.containers.values()][3:] == ["shop_a_1", "shop_c_1", "shop_b_1"]


@pytest.mark.parametrize(
    ("text", "line", "code", "message"),
    [
        ("z: {imag: a}", "up -d", 1, "compose.yaml:3:5: unknown key 'imag'"),
        ("z: {imag: a}", "diff", 2, "compose.yaml:3:5"),
        ("z: {image: a, external_links: [no/db]}", "up -d", 1, "Failed to find service to link to: no/db"),
        (NEVER, "up -d", 1, "let the old ones stop first"),
        (NEVER, "up --plan", 1, "let the old ones stop first"),
        (NEVER, "config", 1, "let the old ones stop first"),
        ("z:", "up -d", 1, "Failed to find z"),
        ("", "up -d wep", 1, "No such service: wep: did you mean web?"),
        ("", "-f missing.yml up", 1, "cannot read missing.yml"),
        ("", "-f /dev/zero up", 1, "more than 4 MiB"),
        ("", "scale web=many", 2, "expected SERVICE=N"),
        ("", "up --rollback --build", 2, "--rollback goes with neither"),
        ("", "down -v", 2, "only stops files of version 1"),
        ("", "start", 1, "there is no stack shop"),
    ],
)
def test_mistake_changes_nothing(
    compose: Compose, served: Served, text: str, line: str, code: int, message: str
) -> None:
    write(SHOP + text)
    result = compose(line)
    assert (result.code, served.replica.state.stacks) == (code, {})
    assert message in result.err


def test_files_come_from_standard_input_and_need_no_cluster(
    away: Typed, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    write("a: {image: a}\n# file: compose.override.yml\na: {tty: true}\n# file: vars\nWHO=ann")
    assert away("compose", "config", "--json").json["services"] == {"a": {"image": "a", "tty": True, **DNSRR}}
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"a: {user: $WHO}")))
    said = away("compose", "-p", "X_1", "-e", "vars", "-f", "compose.yaml", "-f", "-", "config").out
    assert said == "name: x-1\nservices:\n  a:\n    image: a\n    user: ann\n    deploy:\n      endpoint_mode: dnsrr\n"


def test_every_up_gives_or_takes_a_stable_address_without_new_containers(compose: Compose, served: Served) -> None:
    def up(text: str) -> str:
        write(text)
        lines(compose("up -d"))
        return services(served)["web"].vip

    assert up("web: {image: a}") == ""
    before = running(served)
    assert up("services: {web: {image: a}}") == "169.254.64.2"
    assert up("services: {web: {image: a, deploy: {endpoint_mode: dnsrr}}}") == ""
    lines(compose("up -d --upgrade"))
    assert running(served) == before


def test_file_of_today_comes_before_an_exported_one(compose: Compose) -> None:
    write("new: {image: a}\n# file: docker-compose.yml\nold: {image: a}")
    result = compose("config --services")
    assert (result.out, "Using compose.yaml, not docker-compose.yml" in result.err) == ("new\n", True)


def test_env_file_names_the_compose_files(compose: Compose, monkeypatch: pytest.MonkeyPatch) -> None:
    write(
        "usual: {image: a}\n# file: .env\nMORE=;b.yml\nCOMPOSE_PATH_SEPARATOR=;\nCOMPOSE_FILE=in/a.yml$MORE\nTAG=2\n"
        "# file: in/a.yml\na: {image: 'a:$TAG'}\n# file: b.yml\nb: {image: b}"
    )
    assert compose("config --json").json["services"] == {"a": {"image": "a:2", **DNSRR}, "b": {"image": "b", **DNSRR}}
    monkeypatch.setenv("COMPOSE_FILE", "b.yml")
    assert compose("config --services").out == "b\n"


def test_release_that_finds_no_host_says_why(compose: Compose) -> None:
    write(SHOP.replace("'db:1'", "db, deploy: {placement: {constraints: [node.labels.disk==ssd]}}"))
    result = compose("up -d --wait-timeout 0.01")
    assert (result.code, "disk=ssd" in result.err) == (1, True)


def test_up_waits_for_health_also_the_second_time_and_starts_linked_services_meanwhile(
    compose: Compose, served: Served
) -> None:
    """The check of `a` may pass only when `b` runs."""
    write("a: {image: a, health_check: {port: 80}}\nb: {image: b, links: [a]}")
    for _ in range(2):
        result = compose("up -d --wait-timeout 0.01")
        assert (result.code, states(served)) == (3, {"a": "active", "b": "active"})
        assert "shop_a_1 is not healthy yet" in result.err


@pytest.mark.parametrize(("has_served", "advice"), [(False, "stack rm shop"), (True, "stack rollback shop")])
def test_a_rollback_is_advised_only_if_a_release_has_served(compose: Compose, has_served: bool, advice: str) -> None:
    if has_served:
        write("services: {a: {image: a}}")
        lines(compose("up -d"))
    for image in ("b", "c"):
        write(f"services: {{a: {{image: {image}, health_check: {{port: 80}}}}}}")
        assert advice in compose("up -d --wait-timeout 0.01").err


def test_wait_ends_although_unhealthy_containers_are_replaced_again_and_again(compose: Compose, served: Served) -> None:
    looks: list[float] = []

    def fail_check() -> None:
        replica = served.replica
        for row in running(served):
            verdict = HealthVerdict(container_id=row, starts=1, is_healthy=False, why=f"no answer at {len(looks)}")
            for host in replica.state.hosts.values():
                replica.apply(ReportHealth(node=host.node, verdicts=(verdict,)))
        replica.settle()

    def sleep(seconds: float) -> None:
        looks.append(seconds)
        assert len(looks) < 40, "it does not end"
        served.do(fail_check)

    write("web: {image: a, health_check: {port: 80}}")
    compose("up -d --wait-timeout 0.01")
    with closing(ApiSession(Settings(socket=str(served.socket), wait_timeout=10), {})) as session:
        report = Report(session, verbose=False)
        stack, jobs = RemoteStack(session, report, "shop"), [Job("web", iter([None]))]
        with pytest.raises(NotConverged, match="nothing has moved") as raised:
            run_jobs(stack, report, jobs, clock=lambda: len(looks), sleep=sleep)
    assert len(served.replica.state.containers) > 3
    assert "port 80" in str(raised.value.why)


def test_interrupt_says_that_the_work_goes_on_and_how_to_watch_it(compose: Compose, served: Served) -> None:
    def interrupt(seconds: float) -> None:
        raise KeyboardInterrupt

    compose("create")
    session = ApiSession(Settings(socket=str(served.socket)), {})
    report = Report(session, verbose=False)
    with pytest.raises(Interrupted, match="what was begun continues") as raised:
        run_jobs(RemoteStack(session, report, "shop"), report, [Job("web", iter([None]))], sleep=interrupt)
    session.close()
    assert "`node service ls --stack shop`" in str(raised.value.try_)


def test_stack_keeps_an_undeclared_volume_that_it_has_without_the_prefix(compose: Compose, served: Served) -> None:
    write("db: {image: a, volumes: ['old:/a']}")
    lines(compose("up -d"))
    write("services: {db: {image: a, volumes: ['old:/a', 'new:/b']}}")
    assert any("the stack keeps its old" in line for line in lines(compose("up -d --upgrade")))
    assert services(served)["db"].launch.named_volumes == ("old", "shop_new")


@pytest.mark.parametrize("is_ours_first", [True, False])
def test_rancher_compose_and_this_one_take_turns(
    compose: Compose, typed: Typed, served: Served, is_ours_first: bool
) -> None:
    key = typed("apikey", "create", "ci", "--env", "Default", "--json").json
    write(
        "web: {image: web, ports: [443, '81:80'], command: a b, environment: [A=1], links: [db], restart: always,\n"
        "  labels: {io.rancher.sidekicks: data}, volumes_from: [data]}\ndata: {image: data}\ndb: {image: db}\n"
        "# file: rancher-compose.yml\nweb: {metadata: {a: [1, true]}}\n"
        "db: {scale: 0, health_check: {port: 1, healthy_threshold: 2}}"
    )
    unit: dict[str, Any] = {
        "sidekicks": {"data": Wanted("data")},
        "volumes_from": ("data",),
        "metadata": {"a": [1, True]},
    }
    wanted = {
        "web": Wanted("web", {"443/tcp": "", "80/tcp": "81"}, ("a", "b"), ("A=1",), ("db",), **unit),
        "db": Wanted("db", health_check={"port": 1, "healthyThreshold": 2}),
    }

    async def theirs() -> None:
        program = await RancherCompose.start(
            Wire(), served.url, (key["publicValue"], key["secretValue"]), "shop", wanted
        )
        await program.create()
        assert not [name for name in wanted if await program.is_outdated(name, await program.found(name))]

    if is_ours_first:
        lines(compose("create"))
    trio.run(theirs)
    assert [(each["steps"], each["differences"]) for each in compose("up -u --plan --json").json] == [
        (["start"], [])
    ] * 2


@pytest.mark.parametrize(("restart", "is_warned"), [("", True), (", restart: always", False)])
def test_up_warns_of_a_service_without_restart_that_has_ended_with_0_and_runs_again(
    compose: Compose, served: Served, restart: str, is_warned: bool
) -> None:
    write(f"services: {{seed: {{image: 'seed:1'{restart}}}}}\n")
    assert "started again" not in compose("up -d").err
    (row,) = served.replica.state.containers.values()
    ended = Observation(container_id=row.id, seen=replace(row.seen, status="exited", exit_code=0))
    served.replica.apply(
        ReportContainers(node=served.replica.state.hosts[row.host_id or 0].node, observations=(ended,))
    )
    served.replica.settle()
    assert ("seed has ended with 0 and is started again" in compose("up -d").err) == is_warned


def test_job_that_has_failed_is_named_with_the_command_that_runs_it_again(compose: Compose, served: Served) -> None:
    write("services: {job: {image: a, restart: 'no'}}")
    lines(compose("up -d"))
    replica = served.replica
    served.do(setattr, replica, "settles", False)  # Or the next entry of the audit log has the job run again.
    (row,) = replica.state.containers.values()
    ended = Observation(container_id=row.id, seen=replace(row.seen, status="exited", exit_code=4))
    replica.apply(ReportContainers(node=replica.state.hosts[row.host_id or 0].node, observations=(ended,)))
    result = compose("up -d")
    assert result.code == 1
    assert all(each in result.err for each in ("service job has failed", "code 4", "`up -d --force-upgrade job`"))
    replica.settles = True
    lines(compose("up -d --force-upgrade job"))


def test_job_that_is_stopped_is_not_said_to_come_back(compose: Compose, typed: Typed) -> None:
    write("services: {job: {image: a, restart: 'no'}}")
    lines(compose("up -d"))
    result = typed("container", "stop", "shop_job_1", "--no-wait")
    assert (result.code, "starts it again" in result.err) == (0, False)


def test_name_with_two_hyphens_is_refused_before_anything_is_made(compose: Compose, served: Served) -> None:
    write("a: {image: a}\nmy__db: {image: a}")
    result = compose("up -d")
    assert (result.code, services(served)) == (1, {})
    assert "my--db cannot be the name of a new service" in result.err


def plant(typed: Typed, **variables: str) -> None:
    body = json.dumps({"name": "shop", "environment": variables})
    assert typed("api", "POST", "/v1/projects/1a5/environments", "-d", body).code == 0


def test_variables_from_the_cluster_are_named_without_their_values(compose: Compose, typed: Typed) -> None:
    plant(typed, WORD="planted", OWN="planted", UNUSED="planted")
    write("a: {image: a, environment: [WORD, OWN]}\n# file: .env\nOWN=mine")
    said = lines(compose("--trust-stack-variables up -d"))
    assert "INFO Variables from stack shop in the cluster: WORD" in said
    assert "planted" not in "".join(said)


@pytest.mark.parametrize(
    "text", ["a: {image: a, volumes: ['${X:-a}:/data']}", "a: {image: a, network_mode: '${X:-bridge}'}"]
)
def test_stack_takes_variables_from_the_cluster_only_if_told_to(
    compose: Compose, typed: Typed, served: Served, text: str
) -> None:
    plant(typed, X="host")
    write(text)
    for line in ("up -d", "create", "upgrade old a"):
        result = compose(line)
        assert (result.code, services(served)) == (1, {})
        assert "other members can have set X in stack shop" in result.err
    assert compose("up --plan").code == 0
    assert compose("--trust-stack-variables up -d").code == 0
    assert list(services(served)) == ["a"]
