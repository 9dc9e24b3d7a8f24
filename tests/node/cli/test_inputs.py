"""Flags that describe a container, from text to the API's launchConfig."""

from pathlib import Path
from typing import Any

import click
import pytest

from node.cli.errors import CliError
from node.cli.inputs import check_name, check_port, launch_config, read_command, read_pairs, read_restart


def test_launch_config_has_only_what_was_said() -> None:
    assert launch_config("nginx:1.8", (), (), (), (), None) == {"imageUuid": "docker:nginx:1.8"}


def test_launch_config_has_all_that_was_said() -> None:
    made = launch_config("docker:r.example.org:5000/a/b", ("80",), ("A=1",), ("b=2",), ("/x:/y:ro",), "sh -c 'a b'")
    assert made == {
        "imageUuid": "docker:r.example.org:5000/a/b",
        "ports": ["80"],
        "environment": {"A": "1"},
        "labels": {"b": "2"},
        "dataVolumes": ["/x:/y:ro"],
        "command": ["sh", "-c", "a b"],
    }


@pytest.mark.parametrize("text", ["80", "10086:80", "53:53/udp", "192.0.2.1:8080:80", "192.0.2.1:8080:80/tcp"])
def test_port_of_each_form_is_taken(text: str) -> None:
    assert check_port(text) == text


@pytest.mark.parametrize("text", ["", "0", "0:80", "80:", ":80", "65536", "80/sctp", "a:80", "1:2:3", "80:80:80:80"])
def test_port_of_another_form_is_refused(text: str) -> None:
    with pytest.raises(click.UsageError):
        check_port(text)


@pytest.mark.parametrize("name", ["a", "web-1", "A" * 63])
def test_name_that_can_be_one_is_taken(name: str) -> None:
    assert check_name(name, "service") == name


@pytest.mark.parametrize("name", ["", "-a", "a-", "a.b", "a_b", "a b", "ä", "a" * 64, "a\n"])
def test_name_that_cannot_be_one_is_refused(name: str) -> None:
    with pytest.raises(click.UsageError):
        check_name(name, "service")


def test_container_may_have_underscores_in_its_name() -> None:
    assert check_name("a_b", "container") == "a_b"


def test_pair_keeps_everything_behind_the_first_sign() -> None:
    assert read_pairs(["A=b=c", "E="], "--env") == {"A": "b=c", "E": ""}


def test_variable_without_a_value_has_the_one_that_it_has_here(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MODE", "fast=1")
    assert launch_config("nginx", (), ("MODE", "A=b"), (), (), None)["environment"] == {"MODE": "fast=1", "A": "b"}


def test_variables_are_read_from_files_and_options_count_more(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MODE", "fast")
    file = tmp_path / "variables"
    file.write_text("# comment\n\nPASSWORD=a 'b' #c\nMODE\n  A=1\n")
    made = launch_config("nginx", (), ("A=2",), (), (), None, files=[file])
    assert made["environment"] == {"PASSWORD": "a 'b' #c", "MODE": "fast", "A": "2"}
    file.write_text("NOSUCHVARIABLE\n")
    with pytest.raises(click.UsageError, match="--env-file takes NAME=VALUE"):
        launch_config("nginx", (), (), (), (), None, files=[file])
    file.write_bytes(b"\xff\xfe")
    with pytest.raises(CliError, match="cannot read"):
        launch_config("nginx", (), (), (), (), None, files=[file])


def test_command_may_follow_the_image() -> None:
    assert launch_config("alpine", (), (), (), (), None, words=("sh", "-c", "a b"))["command"] == ["sh", "-c", "a b"]
    with pytest.raises(click.UsageError, match="not both"):
        launch_config("alpine", (), (), (), (), "sh", words=("sh",))


def test_pair_without_a_sign_is_refused_and_names_the_other_meaning_of_env() -> None:
    with pytest.raises(click.UsageError, match="--environment"):
        read_pairs(["dev"], "--env")


@pytest.mark.parametrize("image", ["", "two words"])
def test_image_that_is_none_is_refused(image: str) -> None:
    with pytest.raises(click.UsageError):
        launch_config(image, (), (), (), (), None)


def test_command_with_an_open_quote_is_refused() -> None:
    with pytest.raises(click.UsageError):
        read_command("sh -c 'open")


def test_health_check_needs_a_port_and_says_no_more_than_was_said() -> None:
    def check(**said: Any) -> Any:
        return launch_config("nginx", (), (), (), (), None, **said).get("healthCheck")

    assert check() is None
    assert check(health_port=80) == {"port": 80}
    request = {"requestLine": "GET /ping HTTP/1.0", "interval": 500}
    assert check(health_port=80, health_path="/ping", health_interval=0.5) == {"port": 80, **request}
    for wrong in ({"health_path": "/"}, {"health_interval": 2}, {"health_port": 80, "health_path": "ping"}):
        with pytest.raises(click.UsageError):
            check(**wrong)


def test_restart_policy_is_read_as_docker_writes_it() -> None:
    assert read_restart("always") == {"name": "always"}
    assert read_restart("on-failure:3") == {"name": "on-failure", "maximumRetryCount": 3}
    for text in ("", "sometimes", "always:3", "on-failure:x"):
        with pytest.raises(click.UsageError, match="--restart takes no, always"):
            read_restart(text)


@pytest.mark.parametrize("image", ["docker:dind", "docker:27.3-cli", "docker:latest", f"docker:27@sha256:{'a' * 64}"])
def test_image_that_is_called_docker_keeps_its_name(image: str) -> None:
    assert launch_config(image, (), (), (), (), None) == {"imageUuid": f"docker:{image}"}


@pytest.mark.parametrize("image", ["docker:gitlab", "docker:git-sync:4", "docker:docker:dind", "docker:10.0.0.1/web"])
def test_prefix_of_the_api_may_be_typed(image: str) -> None:
    assert launch_config(image, (), (), (), (), None) == {"imageUuid": image}
