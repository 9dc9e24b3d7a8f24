"""Errors of Docker get their code from status and text."""

import errno

import docker.errors
import pytest
import requests
import requests.exceptions
import urllib3.exceptions

from node.engine.errors import engine_error, pull_error, without_ids


def api_error(status: int, words: str) -> docker.errors.APIError:
    response = requests.Response()
    response.status_code = status
    return docker.errors.APIError(words, response=response, explanation=words)


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (api_error(500, "driver failed: Bind for 0.0.0.0:80 failed: port is already allocated"), "port-taken"),
        (api_error(500, "listen tcp4 0.0.0.0:80: bind: address already in use"), "port-taken"),
        (api_error(403, "Address already in use"), "address-taken"),
        (api_error(409, 'Conflict. The container name "/r-a" is already in use by container "f"'), "name-taken"),
        (api_error(404, "No such image: nginx:9"), "image-missing"),
        (api_error(404, "No such container: f"), "not-found"),
        (api_error(400, "invalid volume specification"), "invalid"),
        (api_error(500, "OCI runtime create failed"), "failed"),
        (
            api_error(
                500,
                "failed to start shim: mkdir /run/containerd/io.containerd.runtime.v2.task/moby/"
                + f"{'f' * 64}: file exists: unknown",
            ),
            "spoiled",
        ),
        (api_error(500, "OCI runtime create failed: container with id exists: f: unknown"), "spoiled"),
        (api_error(500, f"task {'f' * 64}: already exists: unknown"), "spoiled"),
        (requests.exceptions.ConnectionError("refused"), "unavailable"),
        (FileNotFoundError("no socket"), "unavailable"),
        (urllib3.exceptions.ProtocolError("Connection broken: IncompleteRead"), "unavailable"),
        (docker.errors.InvalidArgument("network_mode is incompatible with port_bindings"), "invalid"),
        (docker.errors.InvalidRepository("Repository name cannot contain a scheme"), "invalid"),
        (ValueError("not enough values to unpack"), "failed"),
        (KeyError("State"), "failed"),
    ],
)
def test_refusal_has_its_code(error: Exception, code: str) -> None:
    assert engine_error(error).code == code


@pytest.mark.parametrize(
    "wrappers",
    [
        "failed to create shim: OCI runtime create failed: container_linux.go:380: starting container process caused: ",
        "failed to create task for container: failed to create shim task: OCI runtime create failed: "
        "runc create failed: unable to start container process: ",
    ],
    ids=["20.10", "28"],
)
def test_reason_of_a_failed_start_is_told_without_the_layers_that_passed_it_on(wrappers: str) -> None:
    reason = 'exec: "ngnix": executable file not found in $PATH'
    assert str(engine_error(api_error(400, f"{wrappers}{reason}: unknown"))) == reason
    assert engine_error(api_error(400, f"{wrappers}{reason}: unknown")).code == "no-program"


@pytest.mark.parametrize(
    ("text", "kept"),
    [
        ("driver failed on endpoint r-web_1 ({hex}): port is already allocated", "endpoint r-web_1: port"),
        ('The name "/r-web" is already in use by container "{hex}". Remove it', 'by container "…". Remove it'),
        ("read udp 10.0.0.5:{port}->10.0.0.1:53: i/o timeout", "read udp 10.0.0.5->10.0.0.1:53: i/o timeout"),
        ("read udp [fd00::5]:{port}->[fd00::1]:53: i/o timeout", "[fd00::5]->[fd00::1]:53"),
        ("unauthorized: authentication required. CorrelationId: {uuid}", "unauthorized: authentication required"),
        ("denied (request id: {uuid}): try later", "denied: try later"),
        ('toomanyrequests, "requestId"="{uuid}"', "toomanyrequests"),
        ("<Code>SlowDown</Code><RequestId>{port}ABC</RequestId><HostId>{hex}=</HostId>", "<Code>SlowDown</Code>"),
        ('Get "https://s3.example/blob?Signature={hex}&Expires={port}": EOF', 'Get "https://s3.example/blob": EOF'),
        ("write /var/lib/docker/tmp/GetImageBlob{port}00: no space left on device", "GetImageBlob…: no space left"),
        ("open /run/containerd/moby/{hex}/log.json: no such file", "moby/…/log.json: no such file"),
    ],
)
def test_messages_about_one_cause_are_equal_each_time(text: str, kept: str) -> None:
    said = {
        without_ids(text.format(hex=digit * 64, port=f"4{digit}123", uuid=f"{digit * 8}-1111-2222-3333-444444444444"))
        for digit in "12"
    }
    assert len(said) == 1
    assert kept in said.pop()


@pytest.mark.parametrize(
    "text",
    [
        f"manifest for quay.io/web@sha256:{'a' * 64} not found",
        'Get "https://registry.example:5000/v2/": dial tcp 10.0.0.1:5000: connect: connection refused',
        "pull access denied for web, repository does not exist or may require 'docker login'",
        'container_linux.go:380: exec: "nosuch": executable file not found in $PATH',
    ],
)
def test_messages_keep_what_helps(text: str) -> None:
    assert without_ids(text) == text
    assert str(pull_error(text)) == text


def test_full_disk_is_not_taken_for_a_docker_that_does_not_answer() -> None:
    error = engine_error(OSError(errno.ENOSPC, "No space left on device"))
    assert (error.code, "disk of this host is full" in str(error)) == ("failed", True)
