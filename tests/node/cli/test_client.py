"""Requests: what is asked again, what is not, and how failures are told."""

import json
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from datetime import datetime

import pytest

from node.api.calls.access import provider_failure
from node.auth.providers.provider import ProviderError
from node.cli.client import ApiFailure, Client, failure_of, fetch_join_info
from node.cli.errors import CliError
from node.cli.reach import Target
from node.commands import CreateStack
from node.replica_ports import OutcomeUnknown
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served


class Time:
    """A clock that moves when somebody sleeps."""

    def __init__(self) -> None:
        self.now = 0.0
        self.slept: list[float] = []

    def clock(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds
        self.slept.append(seconds)


@contextmanager
def answering(raw: bytes) -> Iterator[str]:
    """A server that says the same to everybody."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(5)

        def run() -> None:
            try:
                connection, _ = server.accept()
            except OSError:
                return
            with connection:
                connection.recv(65536)
                connection.sendall(raw)

        thread = threading.Thread(target=run)
        thread.start()
        yield f"http://127.0.0.1:{server.getsockname()[1]}"
        thread.join(5)


def test_change_is_asked_for_again_until_there_is_a_leader(served: Served) -> None:
    clock, notes = Time(), list[str]()
    served.replica.leaderless_since = 1

    def sleep(seconds: float) -> None:
        clock.sleep(seconds)
        served.replica.leaderless_since = None

    client = Client(Target("http://localhost", str(served.socket)), note=notes.append, sleep=sleep, clock=clock.clock)
    assert client.post("/v1/projects/1a5/environments", {"name": "web"})["name"] == "web"
    client.close()
    assert clock.slept == [2.0]
    assert "trying again in 2 s" in notes[0]


def test_change_is_given_up_after_some_seconds_with_the_reason(served: Served) -> None:
    clock = Time()
    served.replica.leaderless_since = 1
    client = Client(Target("http://localhost", str(served.socket)), sleep=clock.sleep, clock=clock.clock)
    with pytest.raises(ApiFailure) as caught:
        client.post("/v1/projects/1a5/environments", {"name": "web"})
    client.close()
    assert clock.now == 8.0
    assert "nothing was changed" in caught.value.message
    assert "too few to elect one" in (caught.value.why or "")


def test_change_with_an_unknown_outcome_is_sent_once_whatever_the_message_says(
    served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock, submitted = Time(), list[object]()

    async def lose_the_result(command: object) -> None:
        submitted.append(type(command))
        raise OutcomeUnknown("its result is forgotten")

    monkeypatch.setattr(served.replica, "submit", lose_the_result)
    client = Client(Target("http://localhost", str(served.socket)), sleep=clock.sleep, clock=clock.clock)
    with closing(client), pytest.raises(ApiFailure) as caught:
        client.post("/v1/projects/1a5/environments", {"name": "web"})
    assert (submitted.count(CreateStack), caught.value.message) == (1, "the cluster did not confirm the change in time")


def test_change_has_an_unknown_outcome_if_the_daemon_ends_during_the_request() -> None:
    with answering(b"") as url, closing(Client(Target(url))) as client, pytest.raises(CliError) as caught:
        client.post("/v1/environments", {"name": "shop"})
    assert (caught.value.exit_code, "outcome is unknown" in caught.value.message) == (3, True)


def test_change_has_an_unknown_outcome_if_the_node_does_not_say() -> None:
    clock, raw = Time(), b'HTTP/1.0 503 No\r\nRetry-After: 1\r\n\r\n{"type": "error", "detail": "no leader"}'
    with (
        answering(raw) as url,
        closing(Client(Target(url), sleep=clock.sleep, clock=clock.clock)) as client,
        pytest.raises(ApiFailure, match="did not confirm"),
    ):
        client.delete("/v1/hosts/1h1")
    assert not clock.slept


def test_read_never_has_an_unknown_outcome() -> None:
    assert "cannot answer now" in failure_of("GET", 503, {}, Target("http://h1:8080")).message


def test_list_follows_every_page(served: Served) -> None:
    client = Client(Target("http://localhost", str(served.socket)))
    assert [row["name"] for row in client.list("/v1/hosts", limit="1")] == ["h1", "h2", "h3"]
    client.close()


@pytest.mark.parametrize(
    "raw",
    [
        b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello",
        b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n[]",
        b"HTTP/1.1 404 Not Found\r\nContent-Length: 4\r\n\r\nnope",
        b"SSH-2.0-OpenSSH_9.2\r\n",
    ],
)
def test_answer_that_is_not_of_the_api_is_told_so(raw: bytes) -> None:
    with answering(raw) as url:
        client = Client(Target(url))
        with pytest.raises(CliError) as caught:
            client.get("/v1")
        client.close()
    assert "is not a Corral node" in caught.value.message


@pytest.mark.parametrize(
    "raw",
    [
        b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n<html>",
        b"HTTP/1.1 404 Not Found\r\nContent-Length: 2\r\n\r\n{}",
        b"HTTP/1.1 200 OK\r\n\r\n{" + b" " * 300_000,
        b"SSH-2.0-OpenSSH_9.2\r\n",
    ],
    ids=["html", "404", "endless", "ssh"],
)
def test_join_information_of_another_kind_is_refused(raw: bytes) -> None:
    with answering(raw) as url, pytest.raises(CliError) as caught:
        fetch_join_info(url)
    assert "is not a Corral node" in caught.value.message


def test_socket_that_a_dead_daemon_left_is_no_daemon(tmp_path_factory: pytest.TempPathFactory) -> None:
    path = tmp_path_factory.mktemp("s") / "api.sock"
    with socket.socket(socket.AF_UNIX) as dead:
        dead.bind(str(path))
    with pytest.raises(CliError) as caught:
        Client(Target("http://localhost", str(path)))
    assert caught.value.message == "no node runs on this host"


def test_node_without_a_leader_says_once_how_old_its_answers_are(served: Served, typed: Typed) -> None:
    now = time.time()
    served.replica.leaderless_since = int((now - 100) * 1000)
    at = datetime.fromtimestamp(now - 100).strftime("%H:%M:%S")
    for words in (("host", "ls"), ("ps", "-q"), ("service", "ls", "--json"), ("inspect", "nosuch"), ("env", "ls")):
        result = typed(*words)
        assert result.err.count(f"no leader since {at} (1m ago): this is the state of then\n") == 1, words
        assert "leader" not in result.out
    assert typed("status").err == ""  # Its alarms say it.
    served.replica.leaderless_since = None
    assert typed("host", "ls").err == ""


def test_login_provider_that_is_down_is_not_taken_for_a_lost_leader() -> None:
    error = provider_failure(ProviderError("connection", "refused"), sets_up=False)
    failure = failure_of("POST", error.status, json.loads(error.response().body), Target("http://h1:8080"))
    assert "the login provider cannot be asked" in failure.message


LOST_RESPONSES = (
    b"",
    b"HTTP/1.1 201 Created\r\nContent-Length: 9\r\n\r\n{",
    b"HTTP/1.0 502 Bad Gateway\r\n\r\n<html>",
    b"HTTP/1.0 503 Service Unavailable\r\n\r\n<html>",
    b"HTTP/1.0 504 Gateway Timeout\r\n\r\n",
)


@pytest.mark.parametrize("raw", LOST_RESPONSES)
def test_change_whose_response_is_lost_may_have_happened(raw: bytes) -> None:
    with answering(raw) as url, closing(Client(Target(url))) as client, pytest.raises(CliError) as caught:
        client.delete("/v1/services/1s1")
    assert "check whether it happened" in str(caught.value.try_)
