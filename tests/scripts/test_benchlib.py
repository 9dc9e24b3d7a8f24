"""What the benchmarks beside etcd count by: replies told apart however they are cut, and failures never counted."""

from pathlib import Path
from socket import AF_INET, SOCK_DGRAM, socket, socketpair

import pytest

from node.consensus.proposals import encode_result
from node.model import Done, Refused
from protocol.messages import Kind, Submit, encode
from protocol.wire import Frame, FrameReader, encode_frame
from scripts.benchlib.commit_handler import STARTUP
from scripts.benchlib.commits import STACKS, Commits, CommitTalk
from scripts.benchlib.etcd import (
    ACK,
    DATA,
    END_HEADERS,
    END_STREAM,
    FIRST_WINDOW,
    GOAWAY,
    HEADERS,
    PING,
    SETTINGS,
    WINDOW_UPDATE,
    EtcdError,
    PutTalk,
    ResponseReader,
    _field,
    _frame,
)
from scripts.benchlib.load import LoadError
from scripts.benchlib.prober import Prober
from scripts.benchlib.profiled import daemons_running
from scripts.benchlib.subscribers import Subscriber
from scripts.lightlib.cluster import LightCluster


def put_reply(stream: int) -> bytes:
    head = _frame(HEADERS, END_HEADERS, stream, b"\x88")
    return (
        head + _frame(DATA, 0, stream, b"\x00\x00\x00\x00\x00") + _frame(HEADERS, END_HEADERS | END_STREAM, stream, b"")
    )


def asked(talk: PutTalk | CommitTalk) -> int:
    question = talk.ask()
    assert question is not None
    return question[0]


@pytest.mark.parametrize("cut", [1, 7, 10_000])
def test_puts_are_counted_however_their_replies_are_cut(cut: int) -> None:
    talk = PutTalk("127.0.0.1:2379", 256)
    numbers = [asked(talk) for _ in range(5)]
    data = b"".join(put_reply(number) for number in numbers)
    done: list[int] = []
    for start in range(0, len(data), cut):
        done += talk.receive(data[start : start + cut])[0]
    assert done == numbers == [1, 3, 5, 7, 9]


def test_put_has_the_size_wanted() -> None:
    talk = PutTalk("127.0.0.1:2379", 256)
    question = talk.ask()
    assert question is not None
    body = question[1][question[1].rindex(_field(1, b"00000000")) :]
    assert len(body) == 256


def test_put_that_failed_is_never_counted() -> None:
    talk = PutTalk("127.0.0.1:2379", 256)
    number = asked(talk)
    with pytest.raises(EtcdError, match="a put failed"):
        talk.receive(_frame(HEADERS, END_HEADERS | END_STREAM, number, b"\x88"))


def test_connection_that_etcd_ends_is_an_error() -> None:
    with pytest.raises(EtcdError, match="ended a conversation"):
        PutTalk("127.0.0.1:2379", 256).receive(_frame(GOAWAY, 0, 0, bytes(8)))


def test_puts_stop_at_the_window_and_go_on_when_it_grows() -> None:
    talk = PutTalk("127.0.0.1:2379", 256)
    count = 0
    while talk.ask() is not None:
        count += 1
    assert count == FIRST_WINDOW // 261
    talk.receive(_frame(WINDOW_UPDATE, 0, 0, (1000).to_bytes(4, "big")))
    assert talk.ask() is not None


def test_settings_and_pings_are_acknowledged() -> None:
    talk = PutTalk("127.0.0.1:2379", 256)
    ping = bytes(range(8))
    _, owed = talk.receive(_frame(SETTINGS, 0, 0, bytes(6)) + _frame(PING, 0, 0, ping) + _frame(PING, ACK, 0, ping))
    assert owed == _frame(SETTINGS, ACK, 0, b"") + _frame(PING, ACK, 0, ping)


def test_responses_are_counted_however_they_are_cut() -> None:
    reader = ResponseReader(200)
    data = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}" * 3
    assert sum(reader.feed(data[start : start + 5]) for start in range(0, len(data), 5)) == 3
    with pytest.raises(EtcdError, match="expected a response of status 200"):
        reader.feed(b"HTTP/1.1 500 Internal Server Error\r\nContent-Length: 0\r\n\r\n")


def reply(number: int, result: Done | Refused | None) -> bytes:
    kind, payload = (Kind.REPLY, encode_result(result)) if result else (Kind.FAILED, b"no leader is known")
    return encode_frame(Frame(kind, number, payload))


def test_commits_are_counted_by_what_became_of_them() -> None:
    talk = CommitTalk([1, 2], 256)
    numbers = [asked(talk) for _ in range(2)]
    assert talk.receive(b"".join(reply(number, Done("stack", 1)) for number in numbers)) == (numbers, b"")
    with pytest.raises(LoadError, match="no such stack"):
        talk.receive(reply(3, Refused("Not Found", "no such stack")))
    with pytest.raises(LoadError, match="no leader"):
        talk.receive(reply(4, None))


def test_proposal_has_the_size_wanted() -> None:
    question = CommitTalk([1, 2], 256).ask()
    assert question is not None
    (frame,) = FrameReader().feed(question[1])
    assert abs(len(encode(Submit("f" * 32, frame.payload))) - 256) <= 2


@pytest.mark.tier(4)
def test_commit_is_answered_with_its_result_by_a_follower(tmp_path: Path) -> None:
    with LightCluster(tmp_path) as cluster, daemons_running(STARTUP, tmp_path):
        cluster.is_cold = True
        cluster.make(3)
        assert sorted(Commits(cluster, at_follower=True).make_stacks()) == [*range(1, STACKS + 1)]


@pytest.mark.parametrize("cut", [1, 5, 1000])
def test_subscriber_knows_a_word_however_the_network_cuts_it(cut: int) -> None:
    here, there = socketpair()
    with here, there:
        subscriber = Subscriber(here)
        data, words = b'{"name":"change-0001"} {"name":"change-0002"}', [b"change-0002"]
        for start in range(0, len(data), cut):
            subscriber.take(data[start : start + cut], words, float(start))
        assert subscriber.told_at == {b"change-0002": (len(data) - 3) // cut * cut}


@pytest.mark.tier(2)
def test_prober_counts_each_answer_once() -> None:
    with socket(AF_INET, SOCK_DGRAM) as server:
        server.bind(("127.0.0.1", 0))
        address, port = server.getsockname()
        with Prober(address, port, "web") as prober:
            for _ in range(3):
                question, asker = server.recvfrom(512)
                server.sendto(b"\xff\xff late", asker)
                server.sendto(question, asker)
            question, asker = server.recvfrom(512)  # It goes on only once it has the third answer.
            assert len(prober.delays) == 3
            server.sendto(question, asker)
