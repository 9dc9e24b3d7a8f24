"""The wait for a detached daemon, with a program that never becomes active."""

import sys
from pathlib import Path

import pytest

from node.cli import detaching
from node.cli.errors import CliError
from node.config import Folders


def test_long_wait_says_once_where_to_look(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(detaching, "HINT_DELAY", 0.0)
    tell = "s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM); s.connect('\\0' + os.environ['NOTIFY_SOCKET'][1:])"
    program = f"import os, socket; {tell}; s.send(b'STATUS=waits'); s.send(b'STATUS=waits')"
    with pytest.raises(CliError, match="has ended"):
        detaching.start_process([sys.executable, "-c", program], {}, Folders(data=tmp_path))
    assert capsys.readouterr().err.count("is not active yet") == 1
