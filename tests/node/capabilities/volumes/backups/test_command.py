"""The pre-backup command in the shells that images have."""

import shutil
import subprocess

import pytest

from node.capabilities.volumes.backups.command import strict_shell

pytestmark = pytest.mark.tier(2)
IMAGES = {
    "Debian": {"sh": "dash", "bash": "bash"},
    "Alpine": {"sh": "busybox"},
    "Fedora": {"sh": "bash", "bash": "bash"},
    "only dash": {"sh": "dash"},
}


@pytest.fixture(params=IMAGES)
def run(request, tmp_path):
    for name, program in {**IMAGES[request.param], "gzip": "gzip"}.items():
        (tmp_path / name).symlink_to(shutil.which(program))
    variables = {"PATH": str(tmp_path), "PGDATA": str(tmp_path)}
    return lambda command: subprocess.run(strict_shell(command), env=variables, capture_output=True, text=True)


@pytest.mark.parametrize(
    "command",
    ["false | gzip >$PGDATA/all.gz", "false; true", "false\ntrue", "true && false|gzip >$PGDATA/a", "a=$(false); true"],
)
def test_command_fails_with_any_of_its_steps(run, command):
    assert run(command).returncode != 0


@pytest.mark.parametrize("command", ['echo "it\'s" >"$PGDATA/all.sql"', "false || true", "if false; then false; fi"])
def test_command_without_a_failed_step_succeeds(run, command):
    assert run(command).returncode == 0


def test_good_pipe_succeeds_unless_no_shell_could_tell(run, tmp_path):
    can_tell = (tmp_path / "bash").exists() or not subprocess.call([tmp_path / "sh", "-c", "set -o pipefail"])
    done = run("echo dump | gzip >$PGDATA/all.gz")
    assert (done.returncode == 0, (tmp_path / "all.gz").exists(), "use a file" not in done.stderr) == (can_tell,) * 3
