"""What templates and filters find: fields of the API and columns of tables."""

import click
import pytest

from node.cli.errors import CliError
from node.cli.fields import (
    check_filters,
    check_template,
    matches,
    parse_filters,
    render_template,
    template_columns,
)
from node.cli.output import Column, render_table

ROW = {"id": "1s1", "name": "web", "state": "active", "labels": {"io.x/y": "1"}, "deep": {"er": [1]}, "none": None}
COLUMNS = [
    Column("NAME", lambda row: f"shop/{row['name']}"),
    Column("STATE", lambda row: "reconnecting", is_state=True),
    Column("HOST", lambda row: "h1"),
    Column("ACCESS KEY", lambda row: "AB12"),
    Column("PORTS", lambda row: "80:80/tcp, 53:53/udp"),
]


@pytest.mark.parametrize(
    ("template", "text"),
    [
        ("{{.name}} {{.state}}", "web active"),
        ("{{ .id }}", "1s1"),
        (r"{{.name}}\t{{.none}}|", "web\t|"),
        ("{{json .labels}}", '{"io.x/y": "1"}'),
        ("{{.labels.io.x/y}}", "1"),
        ("{{.deep.er}}", "[1]"),
        ("plain", "plain"),
    ],
)
def test_template_is_filled_from_the_row(template: str, text: str) -> None:
    assert render_template(template, ROW) == text


def test_template_with_an_unknown_field_lists_the_known_ones() -> None:
    with pytest.raises(CliError) as caught:
        render_template("{{.nmae}}", ROW)
    assert "name" in (caught.value.why or "")


def test_filters_match_fields_labels_and_lists() -> None:
    for text in ("state=active", "label=io.x/y=1", "labels.io.x/y=1", "deep.er=1", "none="):
        assert matches(ROW, parse_filters([text])), text
    assert not matches(ROW, parse_filters(["state=active", "name=other"]))


@pytest.mark.parametrize(
    ("template", "text"),
    [
        ("{{.name}}", "web"), ("{{.NAME}}", "shop/web"), ("{{.Names}}", "shop/web"), ("{{.ID}}", "1s1"),
        ("{{.host}} {{.accessKey}}", "h1 AB12"), ("{{.Status}}", "reconnecting"),
    ],
)  # fmt: skip
def test_template_takes_the_names_of_columns_too(template: str, text: str) -> None:
    assert render_template(template, ROW, COLUMNS) == text


@pytest.mark.parametrize(
    ("template", "why"),
    [
        ("{{.name", "not closed"), ("{{.name}} {{.state", "not closed"), ("{{.name}", "not closed"),
        (".name}}", "not closed"), ("{{name}}", "knows only"), ("{{range .labels}}", "knows only"),
        ("csv", "takes json"),
    ],
)  # fmt: skip
def test_template_that_nothing_can_fill_is_a_usage_error(template: str, why: str) -> None:
    with pytest.raises(click.UsageError, match=why):
        check_template(template)


def test_template_of_a_table_has_a_header() -> None:
    columns = template_columns(r"{{.ID}}\t{{.host}}", COLUMNS)
    assert render_table(columns, [ROW]) == "ID   HOST\n1s1  h1"


@pytest.mark.parametrize(
    "text",
    ["host=h1", "HOST=h1", "access-key=AB12", "name=web", "name=shop/web", "ports=53:53/udp", "status=reconnecting",
     "label=io.x/y"],
)  # fmt: skip
def test_filter_takes_columns_as_the_table_shows_them(text: str) -> None:
    assert matches(ROW, parse_filters([text]), COLUMNS)


@pytest.mark.parametrize("text", ["host=h2", "state=active", "label=zone", "ports=80", "none=x"])
def test_filter_leaves_out_what_the_table_shows_otherwise(text: str) -> None:
    assert not matches(ROW, parse_filters([text]), COLUMNS)


def test_filter_by_something_unknown_is_refused_and_names_what_there_is() -> None:
    check_filters(parse_filters(["host=h1", "deep.er=1"]), [ROW], COLUMNS)
    with pytest.raises(CliError) as caught:
        check_filters(parse_filters(["hosts=h1"]), [ROW], COLUMNS)
    assert (caught.value.why, caught.value.try_) == (
        "there are: name, state, host, access key, ports", "did you mean host or ports?"
    )  # fmt: skip


@pytest.mark.parametrize("text", ["state", "=active", ""])
def test_filter_without_key_and_value_is_a_usage_error(text: str) -> None:
    with pytest.raises(click.UsageError):
        parse_filters([text])
