"""`node login URL`: trust on first use, and a context that is saved only after a successful login."""

import io
import json
import socket
from pathlib import Path

import pytest

from node.cli.trust import digest_of
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_accounts import SECRET, People, config as config, people as people


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.mark.parametrize("answer", ["y", "n"])
def test_unknown_authority_is_trusted_only_after_its_fingerprint_is_confirmed(
    people: People, typed: Typed, served: Served, config: Path, monkeypatch: pytest.MonkeyPatch, answer: str
) -> None:
    monkeypatch.setattr("sys.stdin", Terminal(f"{answer}\n{SECRET}\n"))
    result = typed("login", served.url, "root", "--name", "prod", "--password-stdin")
    assert digest_of(served.ca) in result.err
    saved = json.loads(config.read_text())
    if answer == "n":
        assert (result.code, list(saved["contexts"])) == (1, ["lab"])
        return
    assert (saved["current"], saved["contexts"]["prod"]["url"]) == ("prod", served.secure_url)
    assert "h2" in people("host", "ls")
    assert "fingerprint" not in people("login", served.secure_url, "root", "--password-stdin")
    assert list(json.loads(config.read_text())["contexts"]) == ["lab", "prod"]


def test_script_must_name_the_authority_and_a_failure_saves_nothing(
    people: People, served: Served, config: Path
) -> None:
    login, before = ("login", served.secure_url, "root", "--password-stdin"), config.read_text()
    assert digest_of(served.ca) in people(*login, code=1)
    assert "not the cluster that --ca names" in people(*login, "--ca", f"sha256:{'0' * 64}", code=1)
    pinned = (*login, "--ca", digest_of(served.ca))
    assert "refuses the login" in people(*pinned, code=1, password="wrong")
    assert "has another URL" in people(*pinned, "--name", "lab", code=1)
    assert config.read_text() == before
    assert "logged in to 127.0.0.1:" in people(*pinned)


def test_plain_context_of_another_machine_moves_to_tls_before_the_password_is_sent(people, served, config, monkeypatch):
    resolve = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda _, *more, **options: resolve("127.0.0.1", *more, **options))
    url = served.url.replace("127.0.0.1", "h1.test")
    people("ctx", "add", "far", "--url", url)
    login = ("login", "root", "--password-stdin", "--context", "far")
    assert digest_of(served.ca) in people(*login, code=1)
    people(*login, "--ca", digest_of(served.ca))
    assert json.loads(config.read_text())["contexts"]["far"]["url"] == url.replace("http:", "https:")
    assert "h2" in people("host", "ls", "--context", "far")
