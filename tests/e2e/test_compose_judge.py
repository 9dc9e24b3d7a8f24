"""Docker Compose is the judge: containers see the same under Corral on three hosts as under Compose on a fourth.

Each project goes through up, a change, up, down, up and `down -v`. Several run at once, because they mostly wait.
"""

import json
import textwrap
from collections.abc import Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from difflib import unified_diff
from pathlib import Path

import pytest

from scripts.demolib.cluster import Cluster
from scripts.lablib import Lab
from tests.e2e.compose_projects import ANCHORS, EXAMPLES
from tests.labs import install_docker_compose, own_lab

pytestmark = pytest.mark.tier(4)

CORRAL_UP = "up -d"
HOSTS, JUDGE_HOST = ("h1", "h2", "h3"), "h4"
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


@dataclass(frozen=True, slots=True)
class ComposeRunner:
    """Runs projects with one of the two programs, which is started on JUDGE_HOST, and has its containers on `hosts`."""

    lab: Lab
    hosts: tuple[str, ...]
    program: str
    up: str
    purge: str
    project_label: str
    service_label: str

    def play(self, name: str) -> Views:
        views: Views = {}
        up, folder = f"{self.up} --remove-orphans", f"/srv/{self.hosts[0]}/{name}"
        for step, command in {
            "up": up,
            "change": up,
            "down": self.purge.replace(" -v", ""),
            "again": up,
            "purge": self.purge,
        }.items():
            if step in ("up", "change"):
                self._write(name, folder, "1" if step == "up" else "2")
            self.lab.exec(JUDGE_HOST, ["sh", "-c", f"cd {folder}; {self.program} {command}"], timeout=200)
            for service, view in sorted(self._probe(name, step)):
                views.setdefault(f"{step}/{service}", []).append(view)
        left = [self.docker(host, "volume", "ls", "-qf", f"name=^{name}_") for host in self.hosts]
        return views | {"volumes": "".join(left).split()}

    def _write(self, name: str, folder: str, version: str) -> None:
        example = EXAMPLES[name]
        text = f"{ANCHORS}{example.top}\nservices:\n{textwrap.indent(example.services, '  ')}"
        for file, content in {"compose.yaml": text, **example.files}.items():
            path = self.lab.space(JUDGE_HOST).path(f"{folder}/{file}")
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(content.replace("@", version))

    def _probe(self, name: str, step: str) -> Iterator[tuple[str, str]]:
        columns = f'{{{{.ID}}}} {{{{.Label "{self.service_label}"}}}}'
        for host in self.hosts:
            listed = self.docker(host, "ps", "-f", f"label={self.project_label}={name}", "--format", columns)
            for container, label in map(str.split, listed.splitlines()):
                service = label.rpartition("/")[2].replace("_", "-")
                script = f"exec 2>&1; STEP={step}{PROBE}{EXAMPLES[name].probe if service == 'app' else ''}\ntrue"
                yield service, self.docker(host, "exec", container, "sh", "-c", script)

    def docker(self, host: str, *argv: str) -> str:
        return self.lab.exec(host, ["docker", *argv]).stdout


@pytest.fixture(scope="module")
def runners() -> Iterator[tuple[ComposeRunner, ComposeRunner]]:
    """Docker Compose and Corral."""
    program = str(install_docker_compose())
    with own_lab("judge", 4) as lab:
        for host in lab.hosts():  # Lab hosts share the machine's files, but must not share the projects' folders.
            lab.exec(host, ["mount", "-t", "tmpfs", "tmpfs", "/srv"])
        cluster = Cluster(lab)
        cluster.start("h1")
        for host in HOSTS[1:]:
            cluster.join(host, "h1", cluster.node("h1", "token", "create", "-q").strip())
        cluster.node("h1", "env", "update", "Default", "--host-privileges", "--yes")
        key = json.loads(cluster.node("h1", "apikey", "create", "judge", "--env", "Default", "--json"))
        keys = f"RANCHER_ACCESS_KEY={key['publicValue']} RANCHER_SECRET_KEY={key['secretValue']}"
        corral = f"{keys} RANCHER_URL=http://h1:8080 node compose"
        theirs = "com.docker.compose.project", "com.docker.compose.service"
        ours = "io.rancher.stack.name", "io.rancher.stack_service.name"
        yield (
            ComposeRunner(lab, (JUDGE_HOST,), program, "up -d", "down -v", *theirs),
            ComposeRunner(lab, HOSTS, corral, CORRAL_UP, "down -v --yes", *ours),
        )


@pytest.fixture(scope="module")
def runs(
    runners: tuple[ComposeRunner, ComposeRunner], request: pytest.FixtureRequest
) -> Iterator[Mapping[str, list[Future[Views]]]]:
    """The runs of the selected projects under both programs."""
    selected = {item.name.partition("[")[2][:-1] for item in request.session.items if item.path == request.path}
    with ThreadPoolExecutor(PARALLEL_RUNS) as pool:
        yield {name: [pool.submit(each.play, name) for each in runners] for name in EXAMPLES if name in selected}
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
        script = f"""mkdir -p /srv/exec; cd /srv/exec; cat >compose.yaml; {each.program} {each.up}
            echo typed | {each.program} exec -T side sh -c 'cat >/data/file; cat /data/file; exit 7' || echo $?
            {each.program} exec -u 12 -w /etc -e A=b side sh -c 'id -u; pwd; echo $A'
            {each.program} exec side grep -Eo 'volumes/[0-9a-f]{{64}}' /proc/self/mountinfo
            {each.program} {each.purge}"""
        *said, volume = each.lab.exec(JUDGE_HOST, ["sh", "-ec", script], input=text, timeout=200).stdout.split()
        assert said == ["typed", "7", "12", "/etc", "b"]
        assert not [host for host in each.hosts if volume[-64:] in each.docker(host, "volume", "ls")]


def test_up_does_not_wait_for_a_job_that_nothing_depends_on(runners: tuple[ComposeRunner, ComposeRunner]) -> None:
    text = ANCHORS + "services: {job: {<<: *idle, restart: 'no', command: [sh, -c, 'sleep 100; exit 3']}}"
    for each in runners:
        script = f"mkdir -p /srv/late; cd /srv/late; cat >compose.yaml; {each.program} up --wait; {each.program} down"
        each.lab.exec(JUDGE_HOST, ["sh", "-ec", script], input=text, timeout=90)
