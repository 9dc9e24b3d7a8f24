"""Tables and spans."""

import click
import pytest

from node.cli.output import Column, parse_span, pluck, render_age, render_span, render_table, wrap_message

ROW = {"id": "1s1", "name": "web", "state": "active", "labels": {"io.x/y": "1"}, "deep": {"er": [1]}, "none": None}
COLUMNS = [Column("ID", lambda row: row["id"]), Column("STATE", lambda row: row["state"], is_state=True)]


def test_table_lines_its_columns_up_without_borders() -> None:
    rows = [{"id": "1s1", "state": "active"}, {"id": "1s1000", "state": ""}]
    assert render_table(COLUMNS, rows) == "ID      STATE\n1s1     active\n1s1000  -"


def test_table_of_nothing_is_its_headers() -> None:
    assert render_table(COLUMNS, []) == "ID  STATE"


WIDE = [
    Column("ID", lambda row: row["id"]),
    Column("IMAGE", lambda row: row["image"]),
    Column("DISK", lambda row: "1.0 GiB / 2.0 GiB", is_wide=True),
    Column("MESSAGE", lambda row: row["why"], is_whole=True),
    Column("LABELS", lambda row: "zone=a", is_wide=True),
]
ROWS = [{"id": "1i1", "image": "quay.io/shop/frontend:2", "why": "the image cannot be pulled: no such host"}]


def test_table_has_every_column_in_full_where_nobody_reads_it_on_a_terminal() -> None:
    assert [len(line) for line in render_table(WIDE, ROWS).splitlines()] == [97, 97]


@pytest.mark.parametrize(
    ("width", "header"),
    [
        (97, "ID IMAGE DISK MESSAGE LABELS"),
        (96, "ID IMAGE DISK MESSAGE"),
        (80, "ID IMAGE MESSAGE"),
        (60, "ID IMAGE"),
        (16, "ID IMAGE"),
    ],
)
def test_table_leaves_out_the_least_important_where_a_terminal_is_narrow(width: int, header: str) -> None:
    lines = render_table(WIDE, ROWS, width=width).splitlines()
    assert lines[0].split() == header.split()
    assert max(map(len, lines)) <= width
    assert "no such host" in " ".join(" ".join(lines).split())


def test_table_shortens_its_widest_column_first() -> None:
    assert render_table(WIDE, ROWS, width=20).splitlines()[1] == "1i1  quay.io/shop/f…"


def test_message_ends_its_lines_between_words_but_keeps_commands_whole() -> None:
    lines = wrap_message("  try: stop the service with `node service stop web/nginx` first", 40)
    assert lines == ["  try: stop the service with", "    `node service stop web/nginx` first"]


def test_message_keeps_its_line_breaks() -> None:
    lines = wrap_message("newer writes are lost\n\nThen h1 is removed from the cluster", 24)
    assert lines == ["newer writes are lost", "", "Then h1 is removed from", "  the cluster"]


def test_table_colours_states_only_and_keeps_its_columns() -> None:
    text = render_table(COLUMNS, [{"id": "error", "state": "error"}], colour=True)
    assert text.splitlines()[1] == "error  \x1b[31merror\x1b[0m"


def test_table_lets_no_control_character_reach_the_terminal() -> None:
    assert "\x1b" not in render_table(COLUMNS, [{"id": "\x1b[2J\u202e", "state": "a\nb"}])


def test_pluck_raises_for_what_is_not_there() -> None:
    with pytest.raises(KeyError):
        pluck(ROW, "name.first")


@pytest.mark.parametrize(("seconds", "text"), [(0, "0s"), (59.9, "59s"), (60, "1m"), (7200, "2h"), (864000, "10d")])
def test_span_is_shown_in_its_largest_unit(seconds: float, text: str) -> None:
    assert render_span(seconds) == text


def test_age_is_never_negative_and_unknown_for_what_has_none() -> None:
    assert render_age(2_000_000, 1000.0) == "0s"
    assert render_age(None, 1000.0) == "-"


@pytest.mark.parametrize(
    ("text", "seconds"), [("90", 90), ("15m", 900), ("24h", 86400), ("7d", 604800), ("2w", 1209600)]
)
def test_span_is_read_as_people_write_it(text: str, seconds: float) -> None:
    assert parse_span(text) == seconds


@pytest.mark.parametrize("text", ["", "h", "0", "-1h", "1.5h", "24 hours", "9" * 20])
def test_span_of_another_form_is_refused(text: str) -> None:
    with pytest.raises(click.BadParameter):
        parse_span(text)
