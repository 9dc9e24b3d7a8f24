"""`catalog check`: validate the catalog templates in a local folder, without a cluster."""

import json
import random
import time
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path

import click

from node.cli.errors import FAILED, CliError
from node.cli.lazy import CliCommand
from node.cli.output import clean
lazy from node.capabilities.catalog.templates.checking import VersionCheck, check_version
lazy from node.capabilities.catalog.templates.reading import FORMATS, is_wanted, read_catalog
lazy from node.compose.document import MAX_FILE_BYTES


@click.command(
    "check",
    cls=CliCommand,
    examples=("node catalog check .", "node catalog check templates/wiki/2 --warnings"),
)
@click.argument("folder", type=click.Path(exists=True, file_okay=False, path_type=Path))
@click.option("--warnings", "shows_warnings", is_flag=True, help="Also print what a launch would warn of.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def check(folder: Path, shows_warnings: bool, as_json: bool) -> None:
    """Validate each version of the templates in a folder by simulating its launch.

    FOLDER is a repository, one template or one version, in Rancher's format or Dokploy's. No cluster is needed.
    Required questions without a default get a made-up answer. Exits with 1 if any version has an error.
    """
    checks = []
    for each in _checks(folder):
        checks.append(each)
        if each.problem and not as_json:
            click.echo(clean(f"{each.template} {each.revision}".strip() + f": error: {each.problem}"))
        for warning in each.warnings if shows_warnings and not as_json else ():
            click.echo(clean(f"{each.template} {each.revision}: warning: {warning}"))
    if not checks:
        raise CliError(f"{folder} has no template: expected templates/NAME/config.yml or blueprints/NAME/template.toml")
    click.echo(json.dumps(list(map(asdict, checks)), indent=2) if as_json else _summary(checks, shows_warnings))
    if any(each.problem for each in checks):
        raise click.exceptions.Exit(FAILED)


def _checks(folder: Path) -> Iterator[VersionCheck]:
    files = _read_files(folder.resolve())
    for template in read_catalog(files):
        if template.problem:
            yield VersionCheck(template.folder, "", template.problem)
        for revision, _ in template.versions:
            yield check_version(files, template, revision, time.time(), random.SystemRandom())


def _read_files(folder: Path) -> dict[str, bytes]:
    """Return the files that matter, by the paths that they have, or would have, in a repository."""
    start, root, more = folder, "", []
    if (folder / "template.toml").exists():
        start, root = folder.parent, "blueprints/"
    elif (folder / "config.yml").exists() and not (folder / "templates").is_dir():
        start, root = folder.parent, _root_of(folder.parent)
    elif folder.name in FORMATS and not any((folder / each).is_dir() for each in FORMATS):
        start = folder.parent
    elif (folder.parent / "config.yml").exists():
        start, root, more = folder.parent.parent, _root_of(folder.parent.parent), [folder.parent / "config.yml"]
    found = {}
    for path in (*more, *(each for depth in range(4) for each in folder.glob("*/" * depth + "*"))):
        if is_wanted(name := root + path.relative_to(start).as_posix()) and path.is_file() and not path.is_symlink():
            try:
                with path.open("rb") as file:
                    found[name] = file.read(MAX_FILE_BYTES + 1)
            except OSError as error:
                raise CliError(f"cannot read {path}: {error.strerror}") from None
    return found


def _root_of(folder: Path) -> str:
    return "swarm-templates/" if folder.name == "swarm-templates" else "templates/"


def _summary(checks: list[VersionCheck], shows_warnings: bool) -> str:
    names, failed = {each.template for each in checks}, {each.template for each in checks if each.problem}
    planned, warnings = sum(not each.problem for each in checks), sum(len(each.warnings) for each in checks)
    hint = " (--warnings prints them)" if warnings and not shows_warnings else ""
    return (
        f"versions that give a plan: {planned} of {len(checks)}; "
        f"templates without an error: {len(names - failed)} of {len(names)}; warnings: {warnings}{hint}"
    )
