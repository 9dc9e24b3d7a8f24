"""Docker's multiplexed output and its logs, in pieces of any size."""

from random import Random

import pytest

from node.engine.cutting import MAX_LINE_BYTES, Demultiplexer, LogSplitter
from node.peers.log_lines import LineJoiner
from node.ports import BOTH, ERR, OUT, UNFINISHED, LogLine

AT = "2016-04-12T06:00:00.123456789Z"


def frame(kind: int, payload: bytes) -> bytes:
    return bytes([kind, 0, 0, 0]) + len(payload).to_bytes(4, "big") + payload


def stamped(text: bytes) -> bytes:
    return AT.encode() + b" " + text


def cut(data: bytes, *, step: int, has_terminal: bool = False) -> list[LogLine]:
    cutter = LogSplitter(has_terminal=has_terminal)
    found = [line for at in range(0, len(data), step) for line in cutter.feed(data[at : at + step])]
    return found + cutter.end()


@pytest.mark.parametrize("step", [1, 3, 8, 50, 10_000])
def test_lines_are_the_same_in_whatever_pieces_they_come(step: int) -> None:
    data = frame(OUT, stamped(b"one\n")) + frame(ERR, stamped(b"\n")) + frame(OUT, stamped(b"two words\n"))
    assert cut(data, step=step) == [LogLine(OUT, AT, b"one"), LogLine(ERR, AT, b""), LogLine(OUT, AT, b"two words")]


@pytest.mark.parametrize("step", [3, 50, 10_000])
def test_terminal_has_no_frames_and_ends_lines_with_two_characters(step: int) -> None:
    data = stamped(b"one\r\n") + stamped(b"two\r\n")
    assert cut(data, step=step, has_terminal=True) == [LogLine(BOTH, AT, b"one"), LogLine(BOTH, AT, b"two")]


@pytest.mark.parametrize("has_terminal", [True, False])
def test_long_line_that_came_in_several_messages_is_one_line(has_terminal: bool) -> None:
    parts = [stamped(b"a" * 100), stamped(b"b"), stamped(b"c" * 100 + b"\n")]
    data = b"".join(parts if has_terminal else (frame(OUT, part) for part in parts))
    whole = LogLine(BOTH if has_terminal else OUT, AT, b"a" * 100 + b"b" + b"c" * 100)
    for step in range(1, len(data) + 1):
        assert cut(data, step=step, has_terminal=has_terminal) == [whole], step


def test_time_inside_a_line_of_a_terminal_is_dropped_also_where_the_line_is_cut() -> None:
    for length in range(MAX_LINE_BYTES - 80, MAX_LINE_BYTES + 5):
        data = stamped(b"a" * length) + stamped(b"b\r\n")
        lines = cut(data, step=MAX_LINE_BYTES + 1, has_terminal=True)
        assert b"".join(line.line for line in lines) == b"a" * length + b"b", length


def test_line_without_end_is_given_in_parts_of_bounded_length() -> None:
    lines = cut(frame(OUT, stamped(b"x" * 300_000)), step=7_000)
    assert b"".join(line.line for line in lines) == b"x" * 300_000
    assert all(line.at == AT and len(line.line) <= MAX_LINE_BYTES for line in lines)


@pytest.mark.parametrize("has_terminal", [True, False])
def test_long_line_is_cut_between_characters_and_joined_again(has_terminal: bool) -> None:
    for character in ("x", "ß", "€", "🚢"):
        for shift in range(4):
            text = ("a" * shift + character * (200_000 // len(character.encode()))).encode()
            data = stamped(text + b"\r\n" * has_terminal + b"\n" * (not has_terminal))
            lines = cut(data if has_terminal else frame(OUT, data), step=7_000, has_terminal=has_terminal)
            assert "".join(line.line.decode() for line in lines) == text.decode()
            joiner = LineJoiner(1_000_000)
            kind = BOTH if has_terminal else OUT
            assert [whole for line in lines if (whole := joiner.feed(line))] == [LogLine(kind, AT, text)]
            assert joiner.end() == []


def test_joined_lines_have_a_limit_and_sources_are_kept_apart() -> None:
    joiner = LineJoiner(10)
    part = LogLine(OUT | UNFINISHED, AT, b"abcd")
    assert joiner.feed(part) is None
    assert joiner.feed(LogLine(ERR, AT, b"oops")) == LogLine(ERR, AT, b"oops")
    assert joiner.feed(part) == LogLine(OUT, AT, b"abcdabcd")
    assert joiner.feed(part) is None
    assert joiner.end() == [LogLine(OUT, AT, b"abcd")]


def test_text_without_a_time_is_kept_whole() -> None:
    assert cut(frame(ERR, b"no time here\n"), step=100) == [LogLine(ERR, "", b"no time here")]


def test_last_line_without_an_end_is_given_at_the_end() -> None:
    assert cut(frame(OUT, stamped(b"prompt> ")), step=100) == [LogLine(OUT, AT, b"prompt> ")]


def test_junk_of_any_kind_gives_lines_and_never_raises() -> None:
    for seed in range(200):
        rng = Random(seed)
        assert isinstance(cut(rng.randbytes(rng.randrange(400)), step=rng.randrange(1, 50)), list), seed


def test_pieces_of_a_frame_are_given_as_they_come() -> None:
    demultiplexer = Demultiplexer()
    whole = frame(ERR, b"abcdef")
    assert demultiplexer.feed(whole[:10]) == [(ERR, b"ab", True)]
    assert demultiplexer.feed(whole[10:]) == [(ERR, b"cdef", False)]
