"""Env files. The expected values are those of `docker compose config` 2.40."""

import pytest

from node.compose.document import ComposeError
from node.compose.project import Project
from tests.node.compose.projects import read_files

FILE = "services: {a: {image: a, environment: {OWN: own}, env_file: [first.env, {path: a.env, format: %s}]}}"


def read(text: str, form: str = "") -> Project:
    return read_files({"compose.yaml": FILE % form, "first.env": "FIRST=first", "a.env": text})


@pytest.mark.parametrize(
    ("text", "form", "value"),
    [
        ("\ufeffexport A: 1\r\n", "", "1"),
        ('A="x\r\ny"\r\n', "", "x\r\ny"),
        ('\u2003A\xa0=\xa0"x"\xa0', "", "x"),
        ('B="x" A=y', "", "y"),
        ("A='a\\'b\\\\'\nB='b'", "", "a'b\\\\"),
        (r'A="\a\v\0101\q\$X\\n"', "", "\a\vA\\q$X\\n"),
        ("=x\n# caf\udce9\nA=1\u200b", "", "1\u200b"),
        ("A=$FIRST $OWN", "", "first own"),
        ("A=1\nA:b=c", "raw", "1"),
        (" A= '$x' #c\r\n", "raw", " '$x' #c"),
    ],
)
def test_env_file_is_read_as_by_docker_compose(text: str, form: str, value: str) -> None:
    assert read(text, form).services["a"].config.launch.environment["A"] == value


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("A=1\n\ufeffB=2", r"a.env:2:1: .* U\+FEFF \(byte order mark\)"),
        ("\n\nA\u200b=1", r"a.env:3:1: .* U\+200B \(zero width space\)"),
        ('A="1\n"\u200e', r"a.env:2:1: .* U\+200E"),
        ("A\u2003=1", r"a.env:1:1: .* U\+2003 \(em space\)"),
        ("A\0=\0001\0", r"a.env:1:2: .* UTF-16"),
        ("A='it''s'", "a.env:1:1: expected the end of the line"),
    ],
)
def test_refusal_names_the_file_the_line_and_an_invisible_character(text: str, said: str) -> None:
    with pytest.raises(ComposeError, match=said):
        read(text)


def test_value_in_another_encoding_is_warned_of() -> None:
    assert "the value of A is not UTF-8" in read("A=caf\udce9").warnings[0]
