"""`node history` by typing: what happened, who did it, how it ended."""

import json

from node.commands import Observation, ReportContainers
from node.model import ContainerStatus
from tests.fakes.replica import ME
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_events_and_stats import ended, started


def lines(typed: Typed, *words: str) -> list[str]:
    result = typed("history", *words)
    assert result.code == 0, result.err
    return result.out.splitlines()


def test_history_is_a_table_with_the_newest_last(typed: Typed) -> None:
    typed("service", "create", "web/nginx", "nginx:1.8", "--create-stack")
    typed("service", "scale", "web/nginx=2")
    title, first, *others = lines(typed, "web/nginx")
    assert title.split() == ["TIME", "WHO", "RESULT", "WHAT"]
    assert first.split("  ")[-1].strip() == "created web/nginx: image nginx:1.8, scale 1"
    assert any(line.endswith("changed web/nginx: scale 1 → 2") for line in others)
    assert lines(typed, "web/ngi") == [title, first, *others], "the beginning of a name is enough"
    assert json.loads(typed("history", "web/nginx", "-n", "1", "--json").out)[0]["resourceId"] == "1s1"


def test_crash_loop_is_one_line_with_its_beginning(typed: Typed, served: Served) -> None:
    typed("service", "create", "web/nginx", "nginx:1.8", "--create-stack")
    served.replica.settles = False
    row = next(row for row in served.replica.state.containers.values() if row.host_id == 1)
    for starts in range(1, 8):
        seen = ContainerStatus(status="exited", exit_code=3, starts=starts, message="exited with code 3")
        served.replica.apply(ReportContainers(node=ME, observations=(Observation(container_id=row.id, seen=seen),)))
    last = lines(typed, "web/nginx")[-1]
    assert "web_nginx_1 exited with code 3, 7 times since " in last
    assert "not over yet" in last


def test_unknown_name_gets_a_suggestion(typed: Typed) -> None:
    typed("service", "create", "web/nginx", "nginx:1.8", "--create-stack")
    result = typed("history", "web/nginy")
    assert result.code == 1
    assert "did you mean web/nginx?" in result.err


def test_following_goes_on_with_what_is_new(typed: Typed, served: Served) -> None:
    typed("stack", "create", "shop")
    with started(served, "history", "-f", "-n", "1") as process:
        assert process.stdout is not None
        assert process.stdout.readline().decode().endswith("root on h1  -  created shop\n")
        typed("stack", "create", "web")
        assert process.stdout.readline().decode().endswith("created web\n")
        assert ended(process) == (130, "interrupted: stopped watching\n")
