"""Logins at registries and certificates by typing: nothing secret on the screen or in the state."""

import json
from pathlib import Path

import pytest

from node.model.sealing import open_secret
from node.model.secret_purposes import password_purpose
from tests.fakes.sealed import PRIVATE, certificate, give_key
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_access_control import pipe

PASSWORD = "correct horse"


@pytest.fixture
def sealing(served: Served) -> Served:
    """A node whose environment has a key."""
    give_key(served.replica)
    return served


def log_in(typed: Typed, monkeypatch: pytest.MonkeyPatch, host: str = "quay.io", user: str = "ann") -> str:
    pipe(monkeypatch, f"{PASSWORD}\n")
    result = typed("registry", "add", host, "--username", user, "--password-stdin")
    assert result.code == 0, result.err
    assert PASSWORD not in result.out + result.err
    return result.out


def test_login_is_added_listed_and_removed(sealing: Served, typed: Typed, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "ann at quay.io" in log_in(typed, monkeypatch, "https://quay.io/")
    log_in(typed, monkeypatch, user="bob")
    shown = typed("registry", "ls").out
    assert "quay.io   ann, bob  active" in shown
    assert typed("registry", "rm", "quay.io", "--username", "ann", "--yes").code == 0
    assert [each["publicValue"] for each in typed("registry", "ls", "--json").json[0]["logins"]] == ["bob"]
    assert typed("registry", "rm", "quay.io", "--yes").code == 0
    assert typed("registry", "ls", "--json").json == []
    assert PASSWORD not in repr(sealing.replica.submitted)


def test_adding_a_login_again_sets_its_password_anew(
    sealing: Served, typed: Typed, monkeypatch: pytest.MonkeyPatch
) -> None:
    log_in(typed, monkeypatch, "index.docker.io")
    (before,) = sealing.replica.state.registry_credentials.values()
    assert "is changed" in log_in(typed, monkeypatch, "docker.io")
    (after,) = sealing.replica.state.registry_credentials.values()
    assert (after.id, after.secret != before.secret) == (before.id, True)


def test_registry_that_docker_would_not_find_is_refused_before_anything_is_asked(typed: Typed, served: Served) -> None:
    for host, words in (("registry", "write the port too"), ("http://quay.io", "insecure-registries")):
        result = typed("registry", "add", host, "--username", "ann")
        assert (result.code, words in result.err) == (2, True), result.err
    assert "no terminal" in typed("registry", "add", "quay.io", "--username", "ann").err
    assert not served.replica.submitted


def test_registry_is_not_left_behind_when_its_login_fails(
    served: Served, typed: Typed, monkeypatch: pytest.MonkeyPatch
) -> None:
    pipe(monkeypatch, f"{'x' * 5000}\n")
    result = typed("registry", "add", "quay.io", "--username", "ann", "--password-stdin")
    assert (result.code, "secretValue has more than" in result.err) == (1, True), result.err
    assert typed("registry", "ls", "--json").json == []


def files(folder: Path, name: str, days: int = 90) -> tuple[str, ...]:
    pair = certificate(name, days=days)
    (folder / "cert").write_text(pair.cert)
    (folder / "key").write_text(pair.key)
    return ("--cert", str(folder / "cert"), "--key", str(folder / "key"))


def test_certificate_is_added_replaced_inspected_and_removed(sealing: Served, typed: Typed, tmp_path: Path) -> None:
    result = typed("certificate", "add", "www", *files(tmp_path, "www.example"))
    assert "for www.example, until 2016-07-11" in result.out, result.err
    again = typed("certificate", "add", "www", *files(tmp_path, "www.example", days=300))
    assert (again.code, "--replace" in again.err) == (1, True)
    assert (
        "until 2017-02-06" in typed("certificate", "add", "www", "--replace", *files(tmp_path, "www.example", 300)).out
    )
    assert "EXPIRED" in typed("certificate", "ls").out
    shown = typed("certificate", "inspect", "www").json
    assert (shown["CN"], shown["key"]) == ("www.example", None)
    assert typed("certificate", "rm", "www", "--yes").code == 0
    assert typed("certificate", "ls", "--json").json == []


def test_certificate_that_has_expired_is_taken_with_a_warning(sealing: Served, typed: Typed, tmp_path: Path) -> None:
    result = typed("certificate", "add", "old", *files(tmp_path, "old.example", days=-5))
    assert (result.code, "it expired on 2016-04-07" in result.err) == (0, True), result.err


def test_key_of_another_certificate_is_refused_by_the_words_of_the_api(
    sealing: Served, typed: Typed, tmp_path: Path
) -> None:
    words = files(tmp_path, "www.example")
    (tmp_path / "key").write_text(certificate("other.example").key)
    result = typed("certificate", "add", "www", *words)
    assert (result.code, "belongs to another certificate" in result.err) == (1, True), result.err
    (tmp_path / "cert").write_bytes(b"\x30\x82\xff")
    assert "is no PEM file" in typed("certificate", "add", "www", *words).err


def test_password_from_standard_input_may_have_several_lines(sealing, typed, monkeypatch):
    key = json.dumps({"type": "service_account", "private_key": "line\n" * 400}, indent=2)
    pipe(monkeypatch, f"{key}\r\n")
    assert typed("registry", "add", "gcr.io", "--username", "_json_key", "--password-stdin").code == 0
    (row,) = sealing.replica.state.registry_credentials.values()
    assert open_secret(PRIVATE, row.secret, password_purpose("gcr.io")) == key
