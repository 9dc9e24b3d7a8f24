"""Times and frames of logs."""

import msgspec
import pytest

from node.api.derived.logs import Frame, LogEvent, encode_frames, format_log_time, frame_of, parse_log_time
from node.ports import BOTH, ERR, OUT, UNFINISHED, LogLine
from tests.node.api.derived.test_container_states import PLACED

NOON = 1_460_462_400_000_000_000


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("2016-04-12T12:00:00Z", NOON),
        ("2016-04-12T12:00:00.5Z", NOON + 500_000_000),
        ("2016-04-12T12:00:00.000000001Z", NOON + 1),
        ("1460462400000", NOON - 1),
        ("0", -1),
        ("2016-04-12T12:00:00+01:00", None),
        ("2016-04-32T12:00:00Z", None),
        ("2016-04-12T12:00:00.0000000001Z", None),
        ("9" * 15, None),
        ("-1", None),
        ("", None),
        ("٣", None),
    ],
)
def test_moment_is_read_to_the_nanosecond(text: str, expected: int | None) -> None:
    assert parse_log_time(text) == expected


@pytest.mark.parametrize("moment", [0, 1, NOON, NOON + 123_456_789, NOON + 999_999_999])
def test_moment_is_written_as_it_is_read(moment: int) -> None:
    assert parse_log_time(format_log_time(moment)) == moment


def test_frames_have_only_what_there_is_to_say() -> None:
    frames: list[Frame] = [
        frame_of(PLACED.id, PLACED.title, LogLine(OUT, "t", b"a")),
        frame_of(PLACED.id, PLACED.title, LogLine(ERR | UNFINISHED, "t", b"\xc3")),
        frame_of(PLACED.id, PLACED.title, LogLine(BOTH, "", b"<b>")),
        LogEvent("limited", "too many"),
    ]
    common = {"id": "1i1", "name": "c"}
    expected: list[dict[str, object]] = [
        {**common, "stream": "stdout", "line": "a", "time": "t"},
        {**common, "stream": "stderr", "line": "\ufffd", "time": "t", "continues": True},
        {**common, "stream": "stdout", "line": "<b>"},
        {"event": "limited", "detail": "too many"},
    ]
    assert msgspec.json.decode(encode_frames(frames, times=True)) == expected
    for each in expected:
        each.pop("time", None)
    assert msgspec.json.decode(encode_frames(frames, times=False)) == expected
