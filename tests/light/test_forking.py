"""A fork does what a program that starts from nothing does, and does not outlive the tests."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from scripts.lightlib.cluster import PATIENCE, ROOT, LightCluster, eventually, run_node
from tests.dns.test_server import is_alive
from tests.tiers import variants

ORPHANING = """
import os, pathlib, signal, sys
from scripts.lightlib.forking import Fork, Program
pipe, nothing = pathlib.Path(sys.argv[1]), pathlib.Path(os.devnull)
os.mkfifo(pipe)
words = ["join", "http://127.0.0.1:1", "--token", "-", "--data-dir", "none"]
fork = Fork(Program(words, pipe.parent, {}, pipe, nothing, nothing))
kept_open = os.open(pipe, os.O_WRONLY)
print(fork.pid, flush=True)
signal.pause()
"""


@pytest.mark.parametrize("words", [("--help",), ("stack", "ls", "--url", "http://127.0.0.1:1"), ("nonsense",)])
def test_command_prints_the_same_and_ends_the_same(words: tuple[str, ...]) -> None:
    cold = subprocess.run([sys.executable, "-m", "node", *words], cwd=ROOT, capture_output=True, text=True, check=False)
    forked = run_node(*words)
    assert (forked.code, forked.out, forked.err) == (cold.returncode, cold.stdout, cold.stderr)


@pytest.mark.parametrize("is_cold", variants([False], [True]))
def test_daemon_runs_until_a_signal_ends_it(light: LightCluster, is_cold: bool) -> None:
    light.is_cold = is_cold
    node = light.found()
    assert node.process is not None
    with pytest.raises(subprocess.TimeoutExpired):
        node.process.wait(0.01)
    assert light.stop(node) == 0
    light.start(node)
    assert light.stop(node, signal.SIGKILL) == -signal.SIGKILL


@pytest.mark.tier(4)
def test_fork_ends_with_the_process_that_has_started_it(tmp_path: Path) -> None:
    pipe = tmp_path / "pipe"
    with subprocess.Popen([sys.executable, "-c", ORPHANING, str(pipe)], cwd=ROOT, stdout=subprocess.PIPE) as parent:
        assert parent.stdout is not None
        pid = int(parent.stdout.readline())
        with pipe.open("wb"):  # The command waits for its token as long as this is open.
            parent.kill()
            parent.wait(PATIENCE)
            eventually(lambda: not is_alive(pid), "the fork ends")
