"""Schemathesis finds no 500 in a daemon, and no answer outside its OpenAPI document; see fuzzing.py."""

import subprocess
import sys
from pathlib import Path

import pytest

from scripts.lightlib.cluster import ROOT

pytestmark = pytest.mark.tier(4)

NAMESPACES = ("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc")
SANDBOX = """
ip link set lo up
findmnt --raw --noheadings --output TARGET | while read -r target; do
  target="$(printf %b "$target")"
  ! mountpoint -q "$target" || mount -o remount,bind,ro "$target"
done
mount -t tmpfs none /run
mount -t tmpfs none /dev/shm
mount -t tmpfs none "$1"
exec env -i PATH="$PATH" CORRAL_FUZZ="$CORRAL_FUZZ" LANG=C.UTF-8 HOME="$1" TMPDIR="$1" "$0" -m tests.light.fuzzing "$1"
"""
"""Fuzzed input names URLs and folders that the daemon then uses. So it gets only loopback, read-only file systems, none
of the sockets in /run, none of the caller's variables, and one folder in memory."""


def test_schemathesis_finds_no_server_error_and_no_answer_outside_the_document(tmp_path: Path) -> None:
    command = [*NAMESPACES, "sh", "-ec", SANDBOX, sys.executable, str(tmp_path)]
    assert subprocess.run(command, cwd=ROOT, check=False, timeout=900).returncode == 0
