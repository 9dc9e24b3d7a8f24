"""Stacks, services and containers by typing, against the real API on a replica in memory."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from node.cli.commands import containers, hosts, services, stacks
from node.cli.progress import PlainDisplay, TerminalDisplay
from node.cli.root import DOCKER_VERBS, HINTS
from node.commands import ReportHost
from node.config import VERSION
from node.model import HostFacts
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_confirming import changes


def test_service_is_created_with_its_stack_and_waited_for(typed: Typed) -> None:
    result = typed("service", "create", "web/nginx", "nginx:1.8-alpine", "--create-stack", "--scale", "2")
    assert (result.code, result.out.split()) == (0, ["1s1", "web/nginx"])
    assert "created stack web (1e1)" in result.err
    assert "service web/nginx: active, 2 of 2 containers run" in result.err


def test_service_list_shows_what_runs_of_what_is_wanted(typed: Typed) -> None:
    typed("service", "create", "web/nginx", "nginx:1.8-alpine", "--create-stack", "--scale", "2", "--port", "10086:80")
    lines = typed("service", "ls").out.splitlines()
    assert lines[0].split() == ["ID", "NAME", "STATE", "SCALE", "IMAGE", "ENDPOINTS", "AGE"]
    assert lines[1].split()[:5] == ["1s1", "web/nginx", "active", "2/2", "nginx:1.8-alpine"]
    assert ":10086" in lines[1]


def test_global_service_has_a_container_on_each_host_and_no_scale(typed: Typed) -> None:
    assert typed("service", "create", "ops/agent", "agent", "--create-stack", "--global").code == 0
    assert typed("service", "ls").out.splitlines()[1].split()[3] == "3/hosts"
    refused = typed("service", "create", "ops/other", "agent", "--global", "--scale", "2")
    assert (refused.code, "one container on each host" in refused.err) == (2, True)
    refused = typed("service", "scale", "ops/agent=0", "--no-wait")
    assert refused.code == 1
    assert "service stop ops/agent" in refused.err


def test_health_is_listed_where_something_checks_it(typed: Typed) -> None:
    typed("service", "create", "web/plain", "nginx", "--create-stack")
    assert "HEALTH" not in typed("service", "ls").out + typed("container", "ls").out
    check = ["--health-port", "80", "--health-path", "/ping", "--health-interval", "1"]
    assert typed("service", "create", "web/nginx", "nginx", "--no-wait", *check).code == 0
    for noun in ("service", "container"):
        rows = typed(noun, "ls", "--format", "{{.name}} {{.healthState}}").out
        assert "nginx" in rows
        assert "initializing" in rows
        first, *lines = (line.split() for line in typed(noun, "ls").out.splitlines())
        assert [line[first.index("HEALTH")] for line in lines] == ["-", "initializing"]
    kept = typed("service", "inspect", "web/nginx").json["launchConfig"]["healthCheck"]
    assert (kept["port"], kept["requestLine"], kept["interval"]) == (80, "GET /ping HTTP/1.0", 1000)


def test_alias_stands_for_other_services(typed: Typed) -> None:
    typed("service", "create", "web/nginx", "nginx", "--create-stack")
    typed("service", "create", "web/other", "nginx")
    result = typed("service", "alias", "web/all", "nginx", "web/other")
    assert (result.code, result.out.split()) == (0, ["1s3", "web/all"])
    row = typed("service", "ls").out.splitlines()[3].split()
    assert row[:5] == ["1s3", "web/all", "active", "-", "(alias)"]
    assert typed("service", "scale", "web/all=2").code == 1
    assert "no service 'nowhere'" in typed("service", "alias", "web/x", "nowhere").err


def test_service_is_made_as_the_flags_say(typed: Typed) -> None:
    typed("stack", "create", "web")
    words = ["--env", "A=b=c", "--label", "tier=front", "--command", "sh -c 'sleep 1d'", "--port", "5353:53/udp"]
    assert typed("service", "create", "web/box", "alpine:3", *words).code == 0
    config = typed("service", "inspect", "web/box").json["launchConfig"]
    assert config["imageUuid"] == "docker:alpine:3"
    assert config["environment"] == {"A": "b=c"}
    assert config["labels"] == {"tier": "front"}
    assert config["command"] == ["sh", "-c", "sleep 1d"]
    assert config["ports"] == ["5353:53/udp"]


def test_service_scales_by_each_of_its_names(typed: Typed) -> None:
    typed("service", "create", "web/nginx", "nginx", "--create-stack")
    for name, scale in (("web/nginx", 3), ("nginx.web", 2), ("1s1", 4), ("nginx", 1), ("web/n", 2)):
        assert typed("service", "scale", f"{name}={scale}").code == 0, name
        assert typed("service", "inspect", "1s1", "--format", "{{.scale}}").out == f"{scale}\n"


def test_service_stops_and_starts_again(typed: Typed) -> None:
    typed("service", "create", "web/nginx", "nginx", "--create-stack")
    assert typed("service", "stop", "web/nginx").code == 0
    assert typed("service", "ls", "--format", "{{.state}}").out == "inactive\n"
    assert "nothing to do" in typed("service", "stop", "web/nginx").err
    assert typed("service", "start", "web/nginx").code == 0
    assert typed("service", "ls", "--format", "{{.state}}").out == "active\n"


def test_no_start_leaves_a_service_inactive(typed: Typed) -> None:
    assert typed("service", "create", "web/nginx", "nginx", "--create-stack", "--no-start").code == 0
    assert typed("service", "ls", "--format", "{{.state}}").out == "inactive\n"


def test_rm_removes_a_service_and_a_stack_and_lists_forget_them(typed: Typed) -> None:
    typed("service", "create", "web/nginx", "nginx", "--create-stack")
    assert typed("service", "rm", "web/nginx").out == "removed web/nginx\n"
    assert typed("stack", "rm", "web").out == "removed web\n"
    assert typed("stack", "ls", "-q").out == typed("service", "ls", "-q").out == ""


def test_change_that_nobody_waits_for_has_only_begun(typed: Typed) -> None:
    typed("service", "create", "web/nginx", "nginx", "--create-stack")
    assert typed("service", "stop", "web/nginx", "--no-wait").out == "stopping web/nginx\n"
    assert typed("service", "rm", "web/nginx", "--no-wait").out == "removing web/nginx\n"
    assert typed("stack", "rm", "web", "--no-wait").out == "removing web\n"


def test_stack_export_writes_both_files_for_their_owner_only(typed: Typed, tmp_path: Path) -> None:
    typed("service", "create", "web/nginx", "nginx", "--create-stack", "--scale", "2", "--env", "PASSWORD=x")
    folder = tmp_path / "new" / "web"
    result = typed("stack", "export", "web", "-o", str(folder))
    assert (result.code, result.out.split()) == (0, [f"{folder}/docker-compose.yml", f"{folder}/rancher-compose.yml"])
    assert (folder / "docker-compose.yml").read_text().startswith("nginx:\n  image: nginx\n")
    assert (folder / "rancher-compose.yml").read_text() == "nginx:\n  scale: 2\n"
    assert {path.stat().st_mode & 0o777 for path in folder.iterdir()} == {0o600}


def test_stack_export_replaces_files_only_when_told_to(typed: Typed, tmp_path: Path) -> None:
    typed("service", "create", "web/nginx", "nginx", "--create-stack")
    kept = tmp_path / "rancher-compose.yml"
    kept.write_text("mine")
    result = typed("stack", "export", "web", "-o", str(tmp_path))
    assert (result.code, result.out, kept.read_text()) == (1, "", "mine")
    assert "rancher-compose.yml would be replaced" in result.err
    assert list(tmp_path.glob("docker-compose.yml")) == []
    assert typed("stack", "export", "web", "-o", str(tmp_path), "--force").code == 0
    assert kept.read_text() == "nginx:\n  scale: 1\n"


def test_stack_export_writes_to_standard_output(typed: Typed, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    typed("service", "create", "web/nginx", "nginx", "--create-stack")
    texts = typed("stack", "export", "web", "-o", "-").out.split("---\n")
    assert texts == ["# docker-compose.yml\nnginx:\n  image: nginx\n", "# rancher-compose.yml\nnginx:\n  scale: 1\n"]
    assert not Path("-").exists()


def test_stack_export_as_json_writes_no_file(typed: Typed, tmp_path: Path) -> None:
    typed("service", "create", "web/nginx", "nginx", "--create-stack")
    folder = tmp_path / "none"
    result = typed("stack", "export", "web", "--json", "-o", str(folder))
    assert result.json["rancherComposeConfig"] == "nginx:\n  scale: 1\n"
    assert not folder.exists()


def test_container_is_created_stopped_started_restarted_and_removed(typed: Typed) -> None:
    assert typed("container", "create", "my_box", "alpine:3", "--host", "h2", "--command", "sleep 1d").code == 0
    assert typed("container", "ls").out.splitlines()[1].split()[:5] == ["1i1", "my_box", "running", "alpine:3", "h2"]
    assert typed("container", "restart", "my_box", "--no-wait").out == "restarting my_box\n"
    for action in ("stop", "start", "rm"):
        assert typed("container", action, "my_box", "--no-wait").code == 0, action
    assert typed("container", "ls", "-q").out == ""


def test_container_is_killed_also_by_dockers_verb(typed: Typed, served: Served) -> None:
    typed("container", "create", "box", "alpine:3")
    started = served.replica.state.containers[1].seen.started
    assert typed("kill", "box").out == "killed box\n"
    row = served.replica.state.containers[1]
    assert (row.desired, row.killed_start) == ("stopped", started)
    assert "nothing to do" in typed("container", "kill", "box").err


def test_second_container_of_a_name_is_refused_as_by_docker(typed: Typed) -> None:
    typed("container", "create", "box", "alpine")
    refused = typed("container", "create", "Box", "alpine")
    assert refused.code == 1
    assert "its id is 1i1" in refused.err


def test_container_list_of_a_service_has_its_containers_only(typed: Typed) -> None:
    typed("service", "create", "web/nginx", "nginx", "--create-stack", "--scale", "2")
    typed("container", "create", "box", "alpine")
    assert typed("container", "ls", "--service", "web/nginx", "--format", "{{.name}}").out.split() == [
        "web_nginx_1",
        "web_nginx_2",
    ]


def test_lists_are_filtered_by_stack_and_service_and_show_them_when_wide(typed: Typed) -> None:
    for name in ("web/nginx", "shop/db"):
        typed("service", "create", name, "nginx", "--create-stack")
    typed("container", "create", "box", "alpine")
    assert typed("service", "ls", "-q", "--filter", "stack=shop").out == "1s2\n"
    assert typed("ps", "--filter", "stack=shop", "--format", "{{.name}} {{.service}}").out == "shop_db_1 shop/db\n"
    assert typed("ps", "-q", "--filter", "service=web/nginx").out == "1i1\n"
    assert "SERVICE" not in typed("ps").out
    assert typed("ps", "-o", "wide").out.split()[:5] == ["ID", "NAME", "SERVICE", "STACK", "STATE"]


def test_unknown_stack_is_an_error_that_names_the_near_one_and_changes_nothing(typed: Typed, served: Served) -> None:
    typed("stack", "create", "shop")
    count = changes(served)
    result = typed("service", "create", "shpo/web", "nginx")
    assert (result.code, result.out) == (1, "")
    assert "no stack 'shpo' in environment Default" in result.err
    assert "did you mean shop?" in result.err
    assert "--create-stack" in result.err
    assert changes(served) == count


def test_unknown_service_is_an_error_that_names_the_near_one(typed: Typed) -> None:
    typed("service", "create", "web/nginx", "nginx", "--create-stack")
    result = typed("service", "scale", "web/ngnix=2")
    assert result.code == 1
    assert "no service 'web/ngnix'" in result.err
    assert "did you mean web/nginx?" in result.err


def test_name_that_fits_several_lists_them(typed: Typed) -> None:
    for stack in ("web", "shop"):
        typed("service", "create", f"{stack}/nginx", "nginx", "--create-stack")
    result = typed("service", "inspect", "nginx")
    assert result.code == 1
    assert "web/nginx (1s1), shop/nginx (1s2)" in result.err


@pytest.mark.parametrize("name", ["web/-a", "web/a_b", "web/a.b", "web/" + "a" * 64, "web/", "nostack", "/a", "w/ä"])
def test_invalid_service_name_is_refused_before_anything_is_asked(typed: Typed, served: Served, name: str) -> None:
    assert typed("service", "create", name, "nginx", "--create-stack").code == 2
    assert served.replica.submitted == []


@pytest.mark.parametrize(
    "words",
    [
        ("--port", "80:99999"), ("--port", "x"), ("--port", "1:2:3"), ("--env", "nameonly"), ("--label", "=x"),
        ("--command", "'open"), ("--scale", "-1"),
    ],
)  # fmt: skip
def test_bad_flag_is_a_usage_error_that_names_it(typed: Typed, served: Served, words: tuple[str, ...]) -> None:
    result = typed("service", "create", "web/nginx", "nginx", "--create-stack", *words)
    assert result.code == 2
    assert words[0] in result.err
    assert served.replica.submitted == []


def test_not_converged_in_time_exits_3_with_the_reason(typed: Typed, served: Served) -> None:
    served.replica.settles = False
    words = ["service", "create", "web/nginx", "nginx", "--create-stack", "--wait-timeout", "0"]
    result = typed(*words)
    assert result.code == 3
    assert "accepted, but not complete" in result.err
    assert "web/nginx is activating, 0 of 1 containers run" in result.err


def test_no_wait_returns_once_accepted(typed: Typed, served: Served) -> None:
    served.replica.settles = False
    assert typed("service", "create", "web/nginx", "nginx", "--create-stack", "--no-wait").code == 0


def test_ctrl_c_while_waiting_says_what_was_accepted_and_exits_130(typed: Typed, served: Served) -> None:
    served.replica.settles = False
    words = [sys.executable, "-m", "node", "service", "create", "web/nginx", "nginx", "--create-stack"]
    with subprocess.Popen(words, stderr=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as process:
        assert process.stderr is not None
        seen = ""
        while "activating" not in seen:
            line = process.stderr.readline()
            assert line, seen
            seen += line
        process.send_signal(signal.SIGINT)
        out, err = process.communicate(timeout=10)
    assert process.returncode == 130
    assert "the change of web/nginx continues" in err
    assert "node service ls`" in err
    assert "Traceback" not in err
    assert out == ""
    assert len(served.replica.state.services) == 1


def test_quiet_prints_the_id_alone(typed: Typed) -> None:
    result = typed("stack", "create", "web", "-q")
    assert (result.out, result.err) == ("1e1\n", "")


def test_json_is_all_that_standard_output_has(typed: Typed) -> None:
    assert typed("stack", "create", "web", "--json").json["name"] == "web"
    assert [row["name"] for row in typed("stack", "ls", "--json").json] == ["web"]


def test_refusal_of_the_cluster_is_told_with_its_reason(typed: Typed) -> None:
    typed("stack", "create", "web")
    result = typed("stack", "create", "web")
    assert result.code == 1
    assert "refused: NotUnique (name)" in result.err
    assert "why:" in result.err


def test_terminal_display_rewrites_its_lines(capsys: pytest.CaptureFixture[str]) -> None:
    display = TerminalDisplay()
    display.show(["a: activating"])
    display.show(["a: active"])
    assert capsys.readouterr().err == "\r\x1b[2Ka: activating\n\x1b[1A\r\x1b[2Ka: active\n"


def test_terminal_display_goes_back_over_lines_that_were_too_long(capsys: pytest.CaptureFixture[str]) -> None:
    display = TerminalDisplay(width=20)
    display.show(["a: activating (there are no hosts yet)"])
    display.show(["a: active"])
    display.show(["a: active"])
    first, _, second = capsys.readouterr().err.partition("\x1b[2A")
    assert first == "\r\x1b[2Ka: activating (there\n\r\x1b[2K  are no hosts yet)\n"
    assert second == "\r\x1b[2Ka: active\n\x1b[J"


def test_plain_display_prints_news_only(capsys: pytest.CaptureFixture[str]) -> None:
    display = PlainDisplay()
    for line in ("a: activating", "a: activating", "a: active"):
        display.show([line])
    assert capsys.readouterr().err == "a: activating\na: active\n"


def test_verbs_of_docker_do_what_they_do_there(typed: Typed) -> None:
    typed("service", "create", "web/nginx", "nginx", "--create-stack")
    assert typed("ps", "--format", "{{.name}}").out == "web_nginx_1\n"
    assert typed("inspect", "web_nginx_1").json["name"] == "web_nginx_1"
    assert typed("scale", "web/nginx=2").code == 0
    refused = typed("create", "nginx")
    assert (refused.code, "container create NAME IMAGE" in refused.err) == (2, True)
    assert typed("ps", "--all", "-q").out == "1i1\n1i2\n"
    assert typed("--version").out == typed("-v").out == f"Corral {VERSION}\n"


def test_verbs_that_could_mean_the_node_itself_say_how_to_do_either(typed: Typed) -> None:
    for words, right in (
        (("start", "box"), "node container start box"),
        (("stop",), "systemctl stop corral"),
        (("restart",), "systemctl restart corral"),
    ):
        result = typed(*words)
        assert (result.code, right in result.err) == (2, True), words


OF_GROUPS = {"container": containers.HINTS, "host": hosts.HINTS, "service": services.HINTS, "stack": stacks.HINTS}


@pytest.mark.parametrize(("group", "word"), [(group, word) for group, hints in OF_GROUPS.items() for word in hints])
def test_groups_know_the_words_of_docker_too(group: str, word: str, typed: Typed) -> None:
    refused = typed(group, word, "web/nginx")
    assert (refused.code, f"Use `node {OF_GROUPS[group][word]}`" in refused.err) == (2, True)


@pytest.mark.parametrize(
    "words",
    [*DOCKER_VERBS.values(), *HINTS.values(), *(words for each in OF_GROUPS.values() for words in each.values())],
)
def test_what_a_verb_stands_for_is_a_command(words: str, typed: Typed) -> None:
    command = [word for word in words.split() if word.islower() and "/" not in word][:2]
    assert typed(*(command if command[0] != "docker" else command[:1]), "--help").code == 0


def test_explain_says_where_containers_are_and_what_speaks_against_each_host(typed: Typed, served: Served) -> None:
    typed("service", "create", "web/nginx", "nginx:1.8", "--create-stack", "--port", "10086:80", "--scale", "2")
    said = typed("service", "explain", "web/nginx")
    assert said.code == 0
    assert said.out.splitlines() == [
        "web/nginx is active with 2 containers, its scale is 2.",
        "One more would go to h3: no other host fits",
        "",
        "CONTAINER    HOST  WHY THERE",
        "web_nginx_1  h1    fewer images to pull (0) than h3 (1)",
        "web_nginx_2  h2    fewer images to pull (0) than h3 (1)",
        "",
        "HOST  OF SERVICE  CONTAINERS  IMAGES TO PULL  NOT THERE BECAUSE",
        "h3    0           0           1               -",
        "h1    1           1           0               port 10086/tcp taken (web_nginx_1 on h1)",
        "h2    1           1           0               port 10086/tcp taken (web_nginx_2 on h2)",
    ]
    assert typed("service", "explain", "web/nginx", "--format", "{{.nextHostId}}").out == "1h3\n"
    typed("service", "scale", "web/nginx=4", "--no-wait")
    assert "One more has no place: no host fits: 3 of 3 hosts have port" in typed("service", "explain", "web/nginx").out


def test_explain_sends_from_an_alias_to_its_targets(typed: Typed) -> None:
    typed("service", "create", "web/nginx", "nginx:1.8", "--create-stack")
    typed("service", "alias", "web/all", "web/nginx")
    said = typed("service", "explain", "web/all")
    assert (said.code, "it is an alias" in said.err) == (1, True)


def test_reservations_are_read_as_docker_reads_sizes_and_shown_for_each_host(typed: Typed, served: Served) -> None:
    facts = HostFacts(cpus=2, memory_bytes=4 * 2**30)
    served.replica.apply(ReportHost(node=served.me, facts=facts))
    options = ("--reserve-memory", "1.5g", "--reserve-cpu", "0.25")
    assert typed("service", "create", "web/db", "postgres:9.5", "--create-stack", *options).code == 0
    config = typed("service", "inspect", "web/db", "--format", "{{.launchConfig.memoryReservation}}")
    assert config.out == f"{3 * 2**29}\n"
    head, first, *_ = typed("host", "ls").out.splitlines()
    assert "RESERVED" in head
    assert "1.5 GiB / 4.0 GiB, 0.25 / 2 CPUs" in first
    odd = typed("service", "create", "web/odd", "nginx", "--reserve-memory", "much")
    assert (odd.code, "write a size such as 512m or 2g" in odd.err) == (2, True)


def test_stable_address_is_given_with_a_new_service_and_changed_later(typed: Typed) -> None:
    typed("service", "create", "web/api", "nginx", "--create-stack", "--vip")
    shown = typed("service", "inspect", "web/api", "--format", "{{.assignServiceIpAddress}} {{.vip}}")
    assert shown.out.lower() == "true 169.254.64.2\n"
    assert typed("service", "update", "web/api", "--no-vip").out == "web/api has no stable address\n"
    assert typed("service", "update", "web/api", "--vip").out == "web/api has the stable address 169.254.64.3\n"
    assert typed("service", "update", "web/api").code == 2
    typed("service", "alias", "web/other", "web/api")
    assert "only a service with containers" in typed("service", "update", "web/other", "--vip").err
