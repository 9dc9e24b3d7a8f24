"""Docker Compose is the judge of an ordinary week: what is harmless there needs no label, flag or question here.

Each action must succeed and print the same under both programs, and Corral must not warn of it. The exceptions are in
docs/reference/compose.md; Corral must refuse these, and its advice must work.
"""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.e2e.compose_runners import HOSTS, JUDGE_HOST, ComposeRunner, runners as runners
from tests.e2e.week_projects import FUNCTIONS, WEEKS, Action

pytestmark = pytest.mark.tier(4)

REFERENCE = Path(__file__).parents[2] / "docs/reference/compose.md"


def run(runner: ComposeRunner, root: str, script: str) -> tuple[int, str, str]:
    """Run a script in the folder in which the last one has ended; return its status, its words, and its errors."""
    start = f"{runner.shell}\n{FUNCTIONS}\ncd \"$(cat {root}/folder)\"; trap 'pwd >{root}/folder' EXIT\n"
    ended = runner.lab.exec(JUDGE_HOST, ["sh", "-ec", start + script], timeout=300, check=False)
    runner.lab.space(JUDGE_HOST).path(f"{root}/said").write_text(ended.stderr)
    return ended.returncode, " ".join(ended.stdout.split()), ended.stderr


def fault_of(runner: ComposeRunner, root: str, action: Action) -> str | None:
    status, printed, said = run(runner, root, action.script)
    if action.differs and runner.hosts == HOSTS:
        if status == 0:
            return f"is no exception any more\n{said}"
        status, printed, said = run(runner, root, action.instead)
    warns = runner.hosts == HOSTS and any(line.startswith("WARN[") for line in said.splitlines())
    return f"exit {status}, printed {printed!r}\n{said}" if status or printed != action.prints or warns else None


def play(runner: ComposeRunner, name: str) -> list[str]:
    """Return a description of each action that has failed."""
    root, space = f"/srv/{runner.hosts[0]}/week-{name}", runner.lab.space(JUDGE_HOST)
    for file, content in {
        **{f"{name}/{key}": text for key, text in WEEKS[name].files.items()},
        "folder": f"{root}/{name}",
    }.items():
        space.path(f"{root}/{file}").parent.mkdir(parents=True, exist_ok=True)
        space.path(f"{root}/{file}").write_text(content)
    faults = [f"{each.name}: {fault}" for each in WEEKS[name].actions if (fault := fault_of(runner, root, each))]
    run(runner, root, f"compose {runner.purge}")
    return faults


@pytest.mark.parametrize("name", WEEKS)
def test_ordinary_week_needs_nothing_that_docker_compose_does_not(
    name: str, runners: tuple[ComposeRunner, ComposeRunner]
) -> None:
    for image in WEEKS[name].images:
        runners[0].lab.load(image)
    with ThreadPoolExecutor() as pool:
        theirs, ours = pool.map(lambda runner: play(runner, name), runners)
    assert not theirs, "\n".join(theirs)
    assert not ours, "\n".join(ours)


def test_each_exception_is_documented() -> None:
    exceptions = {action.differs for week in WEEKS.values() for action in week.actions} - {""}
    assert [each for each in exceptions if f"| {each} |" not in REFERENCE.read_text()] == []
