"""`node catalog check`, and `node compose` in the folder of a template."""

from pathlib import Path

import pytest

from tests.node.cli.conftest import Typed

QUESTIONS = ".catalog:\n  questions:\n  - {variable: PORT, type: int, required: true}\n"
FILES = {
    "config.yml": "name: Wiki\n",
    "0/docker-compose.yml.tpl": "web:\n  image: a\n  prots: []\n  ports: ['{{.Values.PORT}}:80']\n",
    "0/rancher-compose.yml": QUESTIONS,
    "1/docker-compose.yml.tpl": "web:\n  image: {{.Values.PORT | sha1sum}}\n",
}


@pytest.fixture
def wiki(tmp_path: Path) -> Path:
    folder = tmp_path / "catalog/templates/wiki"
    for name, text in FILES.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


@pytest.mark.parametrize("where", [".", "..", "../.."])
def test_check_says_what_stops_which_version(away: Typed, wiki: Path, where: str) -> None:
    result = away("catalog", "check", str(wiki / where))
    error, summary = result.out.splitlines()
    assert error.startswith("wiki 1: error: templates/wiki/1/docker-compose.yml.tpl:2:1: Go template: sha1sum is not")
    assert (result.code, summary.partition(";")[0]) == (1, "versions that give a plan: 1 of 2")


def test_check_of_one_version_passes_with_warnings(away: Typed, wiki: Path) -> None:
    result = away("catalog", "check", str(wiki / "0"), "--warnings")
    assert result.code == 0
    assert "0/docker-compose.yml.tpl:3:3: unknown key 'prots' in service: did you mean ports?" in result.out
    [found] = away("catalog", "check", str(wiki / "0"), "--json").json
    assert (found["revision"], found["problem"], len(found["warnings"])) == ("0", "", 1)


def test_check_fails_where_there_is_no_template(away: Typed, tmp_path: Path) -> None:
    result = away("catalog", "check", str(tmp_path))
    assert (result.code, "has no template" in result.err) == (1, True)


def test_compose_reads_the_folder_of_a_version(away: Typed, wiki: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(wiki / "0")
    monkeypatch.setenv("PORT", "81")
    assert away("compose", "config", "--json").json["services"]["web"]["ports"] == ["81:80/tcp"]
