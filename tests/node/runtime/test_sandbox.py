"""What a function can reach from the sandbox. `unshare` lets any user play a daemon that is not root."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from node.runtime.sandbox import USER

pytestmark = pytest.mark.tier(2)

ROOT = Path(__file__).parents[3]
NOT_ROOT = ("unshare", "--map-user=1000", "--map-group=1000")
PROGRAM = """
import ctypes, json, os, signal, sys, time
from pathlib import Path
from node.runtime.sandbox import SandboxError, run_sandboxed

def fails(act):
    try:
        act()
    except OSError:
        return True
    return False

signal.signal(signal.SIGTERM, lambda *_: sys.exit(3))
scratch, parent = Path(sys.argv[1]), os.getpid()
given, own = scratch / "given", scratch / "own"
try:
    print(run_sandboxed(lambda: json.dumps(eval(sys.argv[2])).encode(), scratch, [given], own).decode())
except SandboxError as error:
    print(json.dumps(str(error)))
"""


@pytest.fixture(params=[(), NOT_ROOT], ids=["this user", "not root"])
def prefix(request: pytest.FixtureRequest) -> Sequence[str]:
    words: Sequence[str] = request.param
    return words


def start(prefix: Sequence[str], scratch: Path, expression: str) -> subprocess.Popen[str]:
    for name in ("given", "own", "host"):
        (scratch / name).mkdir()
        (scratch / name / "file").write_text(name)
    (scratch / "given").chmod(0o777)
    (scratch / "given/link").symlink_to(scratch / "host/file")
    argv = [*prefix, sys.executable, "-c", PROGRAM, str(scratch), expression]
    return subprocess.Popen(argv, cwd=ROOT, stdout=subprocess.PIPE, text=True)


def evaluate(prefix: Sequence[str], scratch: Path, expression: str) -> Any:
    """Return the value of an expression in the sandbox, or the message of the SandboxError."""
    return json.loads(start(prefix, scratch, expression).communicate()[0])


def test_only_the_given_folders_and_modules_exist(prefix: Sequence[str], tmp_path: Path) -> None:
    seen = [tmp_path / "given/file", tmp_path / "own/file", ROOT / "node/config.py"]
    hidden = [tmp_path / "host", tmp_path / "given/link", ROOT / "pyproject.toml", sys.executable]
    paths = [str(each) for each in (*seen, *hidden, "/etc/passwd", "/proc/self", "/run/docker.sock", "/dev/null")]
    assert evaluate(prefix, tmp_path, f"[*filter(os.path.exists, {paths})]") == [str(each) for each in seen]


def test_it_has_no_rights_and_writes_only_to_its_own_folder(prefix: Sequence[str], tmp_path: Path) -> None:
    acts = ("(own / 'new').touch()", "(given / 'new').touch()", "os.chroot(own)", "os.unshare(os.CLONE_NEWUSER)")
    failures = ", ".join(f"fails(lambda: {each})" for each in (*acts, "os.kill(parent, 0)"))
    flags = "[ctypes.CDLL(None).prctl(each, 0, 0, 0, 0) for each in (3, 39)]"  # PR_GET_DUMPABLE, PR_GET_NO_NEW_PRIVS
    found = evaluate(prefix, tmp_path, f"[{failures}], {flags}, [*os.getresuid(), *os.getresgid(), *os.getgroups()]")
    assert found[:2] == [[False, True, True, True, True], [0, 1]]
    assert found[2] == [USER] * 6 if os.geteuid() == 0 and not prefix else 0 not in found[2][:6]


def test_modules_with_shared_libraries_can_be_imported_in_it(tmp_path: Path) -> None:
    names = ["ssl", "zlib", "lzma", "protocol.seal", "node.engine.build_context", "node.compose.syntax"]
    assert evaluate((), tmp_path, f"[each for each in {names} if __import__(each)]") == names


def test_nothing_runs_if_it_cannot_be_set_up(tmp_path: Path) -> None:
    earlier_unit = ("unshare", "--map-root-user", "setpriv", "--bounding-set=-sys_chroot")
    assert "node install --now" in evaluate(earlier_unit, tmp_path, "(own / 'new').touch()")
    assert not (tmp_path / "own/new").exists()


def test_crash_is_reported(tmp_path: Path) -> None:
    assert evaluate((), tmp_path, "os._exit(7)") == "the process has ended with the status 7"


@pytest.mark.parametrize("before", ["0", "signal.signal(signal.SIGTERM, signal.SIG_IGN)"], ids=["obeys", "ignores"])
def test_child_ends_with_its_parent_on_sigterm(before: str, tmp_path: Path) -> None:
    with start((), tmp_path, f"{before}, print('runs', flush=True), time.sleep(3600)") as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "runs\n"
        process.send_signal(signal.SIGTERM)
        assert (process.stdout.read(), process.wait()) == ("", 3), "the pipe ends only when both have ended"
