"""README and docs name only what exists: files, scripts, commands with their flags, and every dependency."""

import json
import re
import shlex
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from itertools import takewhile
from pathlib import Path

import click
import pytest
import yaml
from jsonschema import Draft202012Validator

from node.capabilities.catalog.templates.versions import version_key
from node.cli.root import cli

ROOT = Path(__file__).resolve().parent.parent
PAGES = [
    ROOT / "README.md",
    ROOT / "CHANGELOG.md",
    ROOT / ".github/CONTRIBUTING.md",
    *sorted((ROOT / "docs").rglob("*.md")),
]
FROZEN = {ROOT / "node/state/host_removal.py"}
"""The refusals of these handlers are part of the replicated state; `with_current_advice` changes them in answers."""
NAMED_FILE = re.compile(r"[A-Za-z0-9_-]+\.(md|py|toml|lock)")
CITED_DOCUMENT = re.compile(r"(?<![\w./-])\w[\w./-]*\.md\b")
GENERATED = {"__pycache__", "build", "dist", "node_modules"}
PROMPT = re.compile(r"(?:h\d)?[#$] ")


def name_of(path: Path) -> str:
    return str(path.relative_to(ROOT))


def spans_of(page: Path) -> list[str]:
    """Return the inline code of a page."""
    text = re.sub(r"^```.*?^```", "", page.read_text(), flags=re.DOTALL | re.MULTILINE)
    return re.findall(r"`([^`\n]+)`", text)


def typed_in(page: Path) -> list[str]:
    """Return what a page has people type, in code blocks and inline."""
    blocks = re.findall(r"^```\w*\n(.*?)^```", page.read_text(), flags=re.DOTALL | re.MULTILINE)
    return [PROMPT.sub("", line) for block in blocks for line in block.splitlines()] + spans_of(page)


def words_of(text: str) -> list[str]:
    try:
        return shlex.split(text, comments=True)
    except ValueError:
        return text.split()


def is_ours(word: str) -> bool:
    """Whether a word names something in this repository."""
    first = word.partition("/")[0]
    return bool(NAMED_FILE.fullmatch(word)) or (
        "/" in word and first not in ("", ".", "dist") and (ROOT / first).is_dir()
    )


@pytest.mark.parametrize("page", PAGES, ids=name_of)
def test_page_names_only_files_that_exist(page: Path) -> None:
    named = {word.rstrip(",.;:") for text in typed_in(page) for word in words_of(text)[:1] if is_ours(word)}
    missing = [name for name in sorted(named) if not list(ROOT.glob(name.rstrip("/"))) and not _is_module(name)]
    assert not missing


def _is_module(name: str) -> bool:
    """`node/plan/services` and `dns/answer` mean modules, as prose names them."""
    return (ROOT / f"{name}.py").exists()


@pytest.mark.parametrize("page", PAGES, ids=name_of)
def test_page_links_only_to_files_that_exist(page: Path) -> None:
    links = re.findall(r"\]\(([^)#\s]+)[^)]*\)", page.read_text())
    assert not [link for link in links if "://" not in link and not (page.parent / link).exists()]


def files_below(folder: Path) -> Iterator[Path]:
    """Return the files below a folder, without hidden and generated ones."""
    for path in folder.iterdir():
        if not path.name.startswith(".") and path.name not in GENERATED:
            yield from files_below(path) if path.is_dir() else [path]


def test_every_document_that_a_file_cites_is_in_the_repository() -> None:
    files = list(files_below(ROOT))
    documents = [path.as_posix() for path in files if path.suffix == ".md"]
    missing = [
        f"{path.relative_to(ROOT)}: {name}"
        for path in files
        if path.suffix not in (".png", ".gz") and path not in FROZEN
        for name in CITED_DOCUMENT.findall(path.read_text(errors="replace"))
        if not any(document.endswith(f"/{name}") for document in documents)
    ]
    assert not missing


def test_pages_name_only_variables_that_something_reads() -> None:
    code = "".join(path.read_text() for top in ("node", "scripts", "tests") for path in (ROOT / top).rglob("*.py"))
    named = {name for page in PAGES for name in re.findall(r"\bCORRAL_[A-Z_]+", page.read_text())}
    assert not [name for name in named if f'"{name}"' not in code]


def test_examples_name_no_outdated_image() -> None:
    """Docker refuses the manifests of the oldest tags, and nobody should start with a series that gets no fixes."""
    oldest = {"nginx": "1.30", "postgres": "17", "redis": "7.4", "mariadb": "11.4", "haproxy": "3.2"}
    outdated = [
        f"{path.relative_to(ROOT)}: {image}:{tag}"
        for path in (ROOT / "README.md", *files_below(ROOT / "docs"), *files_below(ROOT / "node"))
        if path not in FROZEN
        for image, tag in re.findall(rf"\b({'|'.join(oldest)}):(\d+(?:\.\d+)*)", path.read_text(errors="replace"))
        if version_key(tag) < version_key(oldest[image])
    ]
    assert not outdated


def commands_in(page: Path) -> Iterator[list[str]]:
    for text in typed_in(page):
        words = words_of(text)
        if len(words) > 1 and words[0] in ("node", "corral"):
            yield words[1:]


def flags_of(command: click.Command) -> set[str]:
    own = {name for option in command.params for name in (*option.opts, *option.secondary_opts)}
    return own | {name for option in cli.params for name in option.opts} | {"--help", "-h"}


def what_is_wrong(words: list[str]) -> str | None:
    """Return why a command line would not be understood."""
    command: click.Command = cli
    context = click.Context(cli)
    while isinstance(command, click.Group):
        with_value = {name for each in command.params if not getattr(each, "is_flag", True) for name in each.opts}
        while words and words[0] in with_value:
            words = words[2:]
        if not words or words[0].startswith("-"):
            break
        name, words = words[0].rstrip(",.;:"), words[1:]
        found = None if name not in command.list_commands(context) else command.get_command(context, name)
        if found is None:
            return f"no command {name}"
        command = found
    if command.name == "docker":  # The options are Docker's.
        return None
    own = takewhile("--".__ne__, words)
    unknown = [word for word in own if word.startswith("--") and word.partition("=")[0] not in flags_of(command)]
    return f"{command.name} knows no {unknown}" if unknown else None


@pytest.mark.parametrize("page", PAGES, ids=name_of)
def test_page_names_only_commands_that_exist(page: Path) -> None:
    wrong = {" ".join(words): why for words in commands_in(page) if (why := what_is_wrong(words))}
    assert not wrong


def test_checks_of_commands_notice_what_is_wrong() -> None:
    assert what_is_wrong(["service", "scale", "web/nginx=3", "--no-wait"]) is None
    assert what_is_wrong(["compose", "-p", "shop", "up", "--wide"]) == "up knows no ['--wide']"
    assert what_is_wrong(["service", "shrink"]) == "no command shrink"
    assert what_is_wrong(["host", "ls", "--wide"]) == "ls knows no ['--wide']"


def words_in_table(page: Path, heading: str) -> set[str]:
    """Return the first column of the table below a heading."""
    part = page.read_text().split(heading, 1)[1].split("\n#", 1)[0]
    rows = [line.split("|")[1].strip() for line in part.splitlines() if line.startswith("|")]
    return set(rows[2:])


def names_of(requirements: list[str]) -> set[str]:
    return {re.split(r"[<>=!~\[; ]", requirement, maxsplit=1)[0] for requirement in requirements}


def test_each_dependency_has_a_written_reason_and_nothing_else_has() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    page = ROOT / "docs/internals/dependencies.md"
    assert words_in_table(page, "## At run time") == names_of(project["project"]["dependencies"])
    assert words_in_table(page, "## Development") == names_of(project["dependency-groups"]["dev"])


def test_security_page_names_only_tests_that_exist() -> None:
    text = (ROOT / "docs/internals/security-checklist.md").read_text()
    written = "\n".join(path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))
    assert not [name for name in re.findall(r"`(test_\w+)`", text) if f"def {name}(" not in written]


def test_schema_of_x_corral_accepts_the_examples_and_refuses_a_misspelt_key() -> None:
    schema = json.loads((ROOT / "docs/reference/x-corral.schema.json").read_text())
    Draft202012Validator.check_schema(schema)
    blocks = [each for page in PAGES for each in re.findall(r"^```yaml\n(.*?)^```", page.read_text(), re.S | re.M)]
    files = [path.read_text() for path in (ROOT / "docs/examples").glob("*/compose.yaml")]
    validator = Draft202012Validator(schema)
    for text in (each for each in (*blocks, *files) if "x-corral" in each):
        validator.validate(yaml.load(text, yaml.BaseLoader))
    assert not validator.is_valid({"services": {"web": {"x-corral": {"domains": [{"alow": ["::1"]}]}}}})


def test_reference_has_every_label_that_changes_what_corral_does() -> None:
    code = "".join(path.read_text() for path in (ROOT / "node").rglob("*.py"))
    read = set(re.findall(r'^\w+_LABEL = "(corral\.[\w.-]+)"', code, re.MULTILINE))
    written = "".join((ROOT / "docs" / page).read_text() for page in ("reference/labels.md", "guides/kubernetes.md"))
    set_by_commands = {"corral.on", "corral.one_off"}
    assert {label for label in read if f"{label}=" not in written} == set_by_commands


@pytest.mark.tier(2)
def test_site_builds_without_a_dead_link(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "docs", tmp_path / "docs")
    shutil.copy(ROOT / "mkdocs.yml", tmp_path)
    argv = [sys.executable, "-m", "zensical", "build", "--strict"]
    built = subprocess.run(argv, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert built.returncode == 0, built.stdout + built.stderr
    assert "<h1" in (tmp_path / "dist/site/architecture.html").read_text()


def test_navigation_of_the_site_has_every_page() -> None:
    listed = re.findall(r"[\w/-]+\.md$", (ROOT / "mkdocs.yml").read_text().partition("\nnav:")[2], re.MULTILINE)
    assert sorted(listed) == sorted(str(each.relative_to(ROOT / "docs")) for each in (ROOT / "docs").rglob("*.md"))


def test_licence_is_the_declared_one() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert project["license"] == "Apache-2.0"
    assert "Apache License" in (ROOT / "LICENSE").read_text()[:200]
