"""`node secret` and `--secret`."""

import io
from pathlib import Path

import click
import pytest

from node.cli.inputs import read_secret
from tests.fakes.sealed import give_key
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served


def test_secret_is_created_used_updated_and_removed(
    served: Served, typed: Typed, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    give_key(served.replica)
    file = tmp_path / "key"
    file.write_bytes(b"\xff\r\n")
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(file.read_bytes())))
    assert typed("secret", "create", "key").code == 0
    assert "has this value already" in typed("secret", "update", "key", str(file)).out
    assert typed("service", "create", "a/b", "nginx", "--create-stack", "--secret", "key", "--no-start").code == 0
    assert "a/b" in typed("secret", "ls").out
    file.write_bytes(b"")
    assert "did you mean key?" in typed("secret", "update", "k", str(file)).err
    assert "version 2" in typed("secret", "update", "key", str(file)).out
    assert "used by service a/b" in typed("secret", "rm", "key", "--yes").err
    assert typed("secret", "create", "unused", str(file)).code == 0
    assert typed("secret", "rm", "unused", "--yes").code == 0


def test_option_is_written_as_for_docker() -> None:
    assert read_secret("source=a,target=b") == {"name": "a", "target": "/run/secrets/b"}
    assert read_secret("a,target=/b,uid=33,mode=0400") == {"name": "a", "target": "/b", "uid": 33, "mode": 0o400}


@pytest.mark.parametrize("text", ["a,mode=9", "a,owner=1", "target=/a", "a,b"])
def test_wrong_option_is_refused(text: str) -> None:
    with pytest.raises(click.UsageError, match="--secret takes"):
        read_secret(text)
