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
    [
        *("false | gzip >$PGDATA/all.gz", "false; true", "false\ntrue", "true && false|gzip >$PGDATA/a"),
        *("false && true; true", "false && true # é\ntrue", "false >$PGDATA/a && true >$PGDATA/b; true"),
        *("[ -d / ] && false && true; true", "false || false && true; true", "true && { false; true; }; true"),
        *("for a in 1 2; do false && true; true; done", "if true; then false && true; true; fi"),
        *("(false && true; true)", "case a in a) false && true; true;; esac", "f() { false && true; true; }; f"),
        *("true && false >$PGDATA/a && true; true", "true && false | false && true; true"),
        *("for a in false true; do $a; done && true", "(false; true) && true", "{ false; true; } >&2 && true"),
        *("f() { false; true; }; f && true", "if true; then false; true; fi && true", "(a=$(false); true) && true"),
        *("for a in false true; do $a | true; done && true", "{ (false; true); true; } && true"),
        *("{ false <<END\ntext\nEND\ntrue; } && true", "case a in a) false; true;; esac && true"),
        *("false & true & wait", "for a in false true; do $a >$PGDATA/$a & done; wait", "false & wait $!"),
        "false <<END && true\ntext\nEND\ntrue",
        *("a=$(false); true", "echo $(false)", 'echo "a $(false; true)"', "echo `false`", "export a=$(false)"),
        *("echo $(false && true; true)", "for a in $(false); do true; done", "echo $(echo $(false))"),
    ],
)
def test_command_fails_with_any_of_its_steps(run, command):
    done = run(f"{command}\necho the end")
    assert (done.returncode != 0, "the end" in done.stdout, "yntax" in done.stderr) == (True, False, False)


@pytest.mark.parametrize(
    "command",
    [
        *('echo "it\'s" >"$PGDATA/all.sql"', "false || true", "if false; then false; fi", "! false; true"),
        *("false && true || true", "if false && true; then false; fi", "while false && true; do false; done"),
        *("[ -f /none ] && false; echo a", "test -f /none && [ a ] && false; echo a", "true && echo a; echo b"),
        *("echo 'false && a; $(b)'", 'echo "$(echo a && echo b)" `echo c` $((1 && 0))', "echo a && echo b # c"),
        *("a=$(false) || echo b", 'if [ -z "$(false)" ]; then echo a; fi', "echo $(false || echo a)"),
        *("false && true & echo a", "case a in a) true && echo b;; esac", "echo `true && echo a`"),
        *("[ -f /none ] && false && false; echo a", "cd / && [ -f /none ] && false; echo a", "! true && false; echo a"),
        *("[ -f /none ] 2>&1 && false; echo a", "command -v none >/dev/null && a=b; echo a"),
        *("for a in 1 2; do [ -f /none ] && false && false; done; echo a", "a=b && c=$a && echo $c >&1 && echo d"),
        *("for a in 1 2; do echo $a; done && (cd /; echo b) && echo c", "{ false || true; a=$(echo b); } && echo $a"),
        *("f() { false && true; }; if f; then false; fi; echo a", "f() { A=b true; echo $1; }; f a && f b"),
        *("{ read a <<END\ntext\nEND\necho $a; } && echo b", 'echo "$(echo a;echo b)" $(echo c) `echo d` && echo e'),
        "echo a & true & wait; echo b",
        "read a <<END && echo $a\n$(echo b) && c\nEND\necho d",
        "read a <<'END'\n$(false) && c\nEND\necho $a",
    ],
)
def test_command_without_a_failed_step_does_what_it_does_in_any_shell(run, command, tmp_path):
    plain = subprocess.run(["sh", "-c", command], env={"PGDATA": str(tmp_path)}, capture_output=True, text=True)
    done = run(command)
    assert (done.returncode, done.stdout, done.stderr) == (0, plain.stdout, "")


def test_good_pipe_succeeds_unless_no_shell_could_tell(run, tmp_path):
    can_tell = (tmp_path / "bash").exists() or not subprocess.call([tmp_path / "sh", "-c", "set -o pipefail"])
    done = run("echo dump | gzip >$PGDATA/all.gz")
    assert (done.returncode == 0, (tmp_path / "all.gz").exists(), "use a file" not in done.stderr) == (can_tell,) * 3


def test_bash_still_reads_a_file_in_a_substitution(run, tmp_path):
    (tmp_path / "names").write_text("shop")
    plain = subprocess.run(
        [tmp_path / "sh", "-c", command := f"echo $(< {tmp_path}/names) && echo a"], capture_output=True
    )
    assert run(command).stdout == plain.stdout.decode()


def test_failure_in_a_substitution_is_named(run):
    assert "a step inside $(...) has failed" in run("echo $(false)").stderr
