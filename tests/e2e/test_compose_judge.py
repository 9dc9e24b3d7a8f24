"""Docker Compose is the judge: containers see the same under Corral on three hosts as under Compose on a fourth.

Each project goes through up, a change, up, down, up and `down -v`. Several run at once, because they mostly wait.
"""

import textwrap
from collections.abc import Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from difflib import unified_diff
from pathlib import Path

import pytest

from tests.e2e.compose_projects import ANCHORS, EXAMPLES
from tests.e2e.compose_runners import JUDGE_HOST, ComposeRunner, runners as runners

pytestmark = pytest.mark.tier(4)

PARALLEL_RUNS = 6
PROBE = r"""
note() { echo $STEP >>$1/notes && xargs <$1/notes; }
get() { timeout 4 wget -qO- http://$1/ 2>/dev/null || echo unreachable; }
embedded() { nslookup -type=a $1. 127.0.0.11 | grep -q ^Name && echo resolves || echo unknown; }
echo "this container has seen: $(note /tmp)"
env | grep -v ^HOSTNAME= | sort; id; tr '\0' '|' </proc/1/cmdline; echo
awk '$2 !~ "^/(proc|sys|dev)" {print $2, substr($4, 1, 2)}' /proc/mounts | sort
"""
"""Prints a container's age in steps, variables, user, command and mounts, and defines functions for further probes."""

Views = dict[str, list[str]]
"""The output of the probe in each running container of a service, by `STEP/SERVICE`."""


def play(runner: ComposeRunner, name: str) -> Views:
    views: Views = {}
    up, folder = "up -d --remove-orphans", f"/srv/{runner.hosts[0]}/{name}"
    for step, command in {
        "up": up,
        "change": up,
        "down": runner.purge.replace(" -v", ""),
        "again": up,
        "purge": runner.purge,
    }.items():
        if step in ("up", "change"):
            _write(runner, name, folder, "1" if step == "up" else "2")
        runner.lab.exec(JUDGE_HOST, ["sh", "-c", f"{runner.shell}; cd {folder}; compose {command}"], timeout=200)
        for service, view in sorted(_probe(runner, name, step)):
            views.setdefault(f"{step}/{service}", []).append(view)
    left = [runner.docker(host, "volume", "ls", "-qf", f"name=^{name}_") for host in runner.hosts]
    return views | {"volumes": "".join(left).split()}


def _write(runner: ComposeRunner, name: str, folder: str, version: str) -> None:
    example = EXAMPLES[name]
    text = f"{ANCHORS}{example.top}\nservices:\n{textwrap.indent(example.services, '  ')}"
    for file, content in {"compose.yaml": text, **example.files}.items():
        path = runner.lab.space(JUDGE_HOST).path(f"{folder}/{file}")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content.replace("@", version))


def _probe(runner: ComposeRunner, name: str, step: str) -> Iterator[tuple[str, str]]:
    columns = f'{{{{.ID}}}} {{{{.Label "{runner.service_label}"}}}}'
    for host in runner.hosts:
        listed = runner.docker(host, "ps", "-f", f"label={runner.project_label}={name}", "--format", columns)
        for container, label in map(str.split, listed.splitlines()):
            service = label.rpartition("/")[2].replace("_", "-")
            script = f"exec 2>&1; STEP={step}{PROBE}{EXAMPLES[name].probe if service == 'app' else ''}\ntrue"
            yield service, runner.docker(host, "exec", container, "sh", "-c", script)


@pytest.fixture(scope="module")
def runs(
    runners: tuple[ComposeRunner, ComposeRunner], request: pytest.FixtureRequest
) -> Iterator[Mapping[str, list[Future[Views]]]]:
    """The runs of the selected projects under both programs."""
    selected = {item.name.partition("[")[2][:-1] for item in request.session.items if item.path == request.path}
    with ThreadPoolExecutor(PARALLEL_RUNS) as pool:
        yield {name: [pool.submit(play, each, name) for each in runners] for name in EXAMPLES if name in selected}
        pool.shutdown(cancel_futures=True)


def lines_of(views: Views) -> list[str]:
    return [f"{key}: {line}" for key, found in views.items() for view in found for line in view.splitlines()]


@pytest.mark.parametrize("name", EXAMPLES)
def test_containers_see_what_they_see_under_docker_compose(
    name: str, runs: Mapping[str, list[Future[Views]]], request: pytest.FixtureRequest
) -> None:
    example, (theirs, ours) = EXAMPLES[name], (each.result() for each in runs[name])
    assert any(example.shows in view for found in theirs.values() for view in found), theirs
    if example.differs:
        assert f"| {example.differs} |" in (Path(__file__).parents[2] / "docs/reference/compose.md").read_text()
        # The mark is added only now, so that it excuses neither a failed command nor a broken probe.
        request.applymarker(pytest.mark.xfail(reason=example.differs, strict=True))
    assert ours == theirs, "\n".join(unified_diff(lines_of(theirs), lines_of(ours), "Compose", "Corral", n=0))


def test_exec_reaches_a_sidecar_and_down_deletes_its_anonymous_volume(
    runners: tuple[ComposeRunner, ComposeRunner],
) -> None:
    text = ANCHORS + "services: {api: *idle, side: {<<: *idle, network_mode: 'service:api', volumes: [/data]}}"
    for each in runners:
        script = f"""mkdir -p /srv/exec; cd /srv/exec; cat >compose.yaml; compose up -d
            echo typed | compose exec -T side sh -c 'cat >/data/file; cat /data/file; exit 7' || echo $?
            compose exec -u 12 -w /etc -e A=b side sh -c 'id -u; pwd; echo $A'
            compose exec side grep -Eo 'volumes/[0-9a-f]{{64}}' /proc/self/mountinfo
            compose {each.purge}"""
        *said, volume = each.lab.exec(
            JUDGE_HOST, ["sh", "-ec", f"{each.shell}; {script}"], input=text, timeout=200
        ).stdout.split()
        assert said == ["typed", "7", "12", "/etc", "b"]
        assert not [host for host in each.hosts if volume[-64:] in each.docker(host, "volume", "ls")]


def test_up_does_not_wait_for_a_job_that_nothing_depends_on(runners: tuple[ComposeRunner, ComposeRunner]) -> None:
    text = ANCHORS + "services: {job: {<<: *idle, restart: 'no', command: [sh, -c, 'sleep 100; exit 3']}}"
    for each in runners:
        script = "mkdir -p /srv/late; cd /srv/late; cat >compose.yaml; compose up --wait; compose down"
        each.lab.exec(JUDGE_HOST, ["sh", "-ec", f"{each.shell}; {script}"], input=text, timeout=90)
