"""`catalog`: manage template sources (git repositories), and launch and upgrade stacks from their templates.

Templates are untrusted input, so their text is sanitized before it is printed. See docs/guides/catalog.md.
"""

import shlex
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import quote

import click

from node.cli.commands.catalog_check import check
from node.cli.commands.releases import roll_back_stacks
from node.cli.commands.upgrades import run_upgrade_step
from node.cli.completing import complete_names
from node.cli.confirming import count, yes_option
from node.cli.errors import CliError
from node.cli.inputs import check_name
from node.cli.lazy import CliGroup
from node.cli.names import REMOVED_STATES, AmbiguousName, NamedRow, NameNotFound, pick
from node.cli.options import all_options, connection_options, list_options, output_options, wait_options
from node.cli.output import Column, clean
from node.cli.passwords import STDIN_HELP, read_password
from node.cli.session import ApiSession, Json, pass_session
lazy from node.cli.catalog.asking import complete_answers, given_answers, questions_in
lazy from node.cli.catalog.launching import TemplateLaunch, deploy_template, deploy_to_swarm
lazy from node.compose.project import stack_name

TEMPLATES = "/v1-catalog/templates"
SOURCES = "/v1/catalogsources"
FETCH_TIMEOUT = 300.0


@click.group("catalog", cls=CliGroup, examples=("node catalog ls", "node catalog install wordpress"))
def command() -> None:
    """Find applications in catalogs, launch and upgrade them."""


def _print_sources(session: ApiSession, rows: Sequence[Json]) -> None:
    columns = [
        Column("NAME", lambda row: row["name"]),
        Column("URL", lambda row: row["url"]),
        Column("BRANCH", lambda row: row["branch"], is_extra=True),
        Column("COMMIT", lambda row: row["commit"][:10]),
        Column("TEMPLATES", lambda row: row["templateCount"]),
        Column("MESSAGE", lambda row: row["error"] or "", is_whole=True),
    ]
    session.printer.rows(columns, rows)


def _find_sources(session: ApiSession, names: Sequence[str]) -> list[Json]:
    """Return the sources with exactly these names, or all sources if `names` is empty."""
    rows = {row["name"]: row for row in session.client.list(SOURCES) if row["state"] not in REMOVED_STATES}
    if missing := [name for name in names if name not in rows]:
        why = "it is a part of Corral" if missing[0] == "builtin" else f"there are: {', '.join(rows) or 'none'}"
        raise NameNotFound(f"no source {missing[0][:100]!r} was added", why, "see `node catalog sources`")
    return [rows[name] for name in dict.fromkeys(names or rows)]


@command.command("sources", examples=("node catalog sources", "node catalog sources --json"))
@list_options()
@connection_options()
@pass_session
def sources(session: ApiSession) -> None:
    """List the git repositories that were added; for administrators."""
    _print_sources(session, _find_sources(session, ()))


@command.command(
    "add",
    examples=(
        "node catalog add dokploy",
        "node catalog add rancher",
        "node catalog add ours https://git.example.com/catalog.git --username ci --password-stdin < token",
    ),
)
@click.argument("name")
@click.argument("git_url", required=False)
@click.option("--branch", metavar="NAME", help="Git branch; default: the repository's default branch.")
@click.option("--username", "-u", metavar="NAME", help="User of a private repository; prompts for the password.")
@click.option("--password-stdin", is_flag=True, help=STDIN_HELP)
@output_options()
@connection_options()
@pass_session
def add(session: ApiSession, /, name: str, git_url: str | None, password_stdin: bool, **body: Any) -> None:
    """Add a git repository with templates; `dokploy` and `rancher` need no URL."""
    if (url := git_url) is None:
        known = {row["id"]: row["url"] for row in session.client.list("/v1/knowncatalogsources")}
        if (url := known.get("community" if name == "rancher" else name)) is None:
            raise click.UsageError("give a NAME and the URL of its git repository; only dokploy and rancher need none")
    if body["username"] or password_stdin:
        body["password"] = read_password("Password or access token", from_stdin=password_stdin)
    session.note(f"fetching {clean(name)}")
    sent = {field: value for field, value in {"name": name, "url": url, **body}.items() if value}
    row = session.client.post(SOURCES, sent, timeout=FETCH_TIMEOUT)
    hint = "see `node catalog ls`" if row["templateCount"] else "it needs templates/NAME or blueprints/NAME at its top"
    session.printer.one(row, f"added {name} with {count(row['templateCount'], 'template')}: {hint}")


@command.command("rm", examples=("node catalog rm dokploy", "node catalog rm ours theirs --yes"))
@click.argument("names", nargs=-1, required=True, metavar="SOURCE...")
@yes_option()
@output_options()
@connection_options()
@pass_session
def rm(session: ApiSession, names: tuple[str, ...], yes: bool) -> None:
    """Remove sources with their logins; the stacks that were launched from them stay."""
    rows = _find_sources(session, names)
    session.confirm(f"Remove {', '.join(names)}? Stacks stay, without upgrades.", yes=yes or not sys.stdin.isatty())
    for row in rows:
        session.printer.one(session.client.delete(f"{SOURCES}/{row['id']}"), f"removed {row['name']}")


@command.command("refresh", examples=("node catalog refresh", "node catalog refresh ours"))
@click.argument("names", nargs=-1, metavar="[SOURCE]...")
@list_options()
@connection_options()
@pass_session
def refresh(session: ApiSession, names: tuple[str, ...]) -> None:
    """Fetch the named sources, or all, now; otherwise that happens within five minutes."""
    rows = []
    for row in _find_sources(session, names):
        session.note(f"fetching {row['name']}")
        rows.append(session.client.post(f"{SOURCES}/{row['id']}?action=refresh", timeout=FETCH_TIMEOUT))
    _print_sources(session, rows)
    if failed := [row["name"] for row in rows if row["error"]]:
        raise CliError(f"{', '.join(failed)} could not be fetched", None, "try again later: the last copy stays in use")


def _template_base(session: ApiSession) -> str:
    """Return the kind of templates that the environment can launch; "cattle" if there is no environment."""
    try:
        return "swarm" if session.environment.get("swarm") else "cattle"
    except CliError:
        if session.target.environment is not None:
            raise
        return "cattle"


def _list(session: ApiSession, **filters: str | None) -> None:
    filters["templateBase"] = _template_base(session)
    found = session.client.get(TEMPLATES, **{name: value for name, value in filters.items() if value})
    for source, problem in found["problems"].items():
        session.note(clean(f"the templates of {source} are missing: {problem}"))
    columns = [
        Column("TEMPLATE", lambda row: row["path"]),
        Column("VERSION", lambda row: row["defaultVersion"]),
        Column("CATEGORY", lambda row: row["category"], is_wide=True),
        Column("DESCRIPTION", lambda row: row["description"] if session.settings.wide else _short(row["description"])),
    ]
    session.printer.rows(columns, found["data"])
    if not found["data"]:
        more = "`node catalog add dokploy` or `node catalog add rancher` brings more"
        swarm = "an environment with Swarm takes those in a source's swarm-templates/"
        session.note(f"no template fits; {swarm if filters['templateBase'] == 'swarm' else more}")


def _short(text: str) -> str:
    return text if len(text) <= 70 else f"{text[:69]}…"


def _filter_options[F: Callable[..., Any]](func: F) -> F:
    source = click.option("--source", metavar="NAME", help="Only templates of this source.")
    category = click.option("--category", metavar="NAME", help="Only templates of this category.")
    return source(category(list_options()(connection_options()(func))))


@command.command("ls", examples=("node catalog ls", "node catalog ls --source builtin --category databases"))
@_filter_options
@pass_session
def ls(session: ApiSession, source: str | None, category: str | None) -> None:
    """List the templates of all sources."""
    _list(session, catalogId=source, category=category)


@command.command("search", examples=("node catalog search wiki", "node catalog search git server --json"))
@click.argument("words", nargs=-1, required=True)
@_filter_options
@pass_session
def search(session: ApiSession, words: tuple[str, ...], source: str | None, category: str | None) -> None:
    """List the templates that have all words in their name, categories or description."""
    _list(session, q=" ".join(words), catalogId=source, category=category)


def _find_template(session: ApiSession, text: str) -> tuple[Json, str]:
    """Return the template for `[SOURCE/]NAME[:VERSION]` or an id, and the version that is named."""
    rows = session.client.get(TEMPLATES, all="true", templateBase=_template_base(session))["data"]
    for row in rows:
        if f"{text}:".startswith(f"{row['id']}:"):
            return row, text[len(row["id"]) + 1 :]
    name, _, version = text.partition(":")
    known = [NamedRow(row, (row["path"], row["path"].lower(), row["folderName"].lower())) for row in rows]
    if len(named := [each for each in known if name.lower() in each.names]) == 1:
        return named[0].row, version
    if named:
        paths = ", ".join(each.names[0] for each in named)
        raise AmbiguousName(f"{name!r} fits {len(named)} templates", paths, f"name its source too: {named[0].names[0]}")
    try:  # A prefix is not accepted: tomorrow it may match another author's template.
        hint = f"did you mean {pick(known, name, 'template').names[0]}?"
    except (NameNotFound, AmbiguousName) as missing:
        is_near = isinstance(missing, NameNotFound) and missing.has_suggestion
        hint = str(missing.try_) if is_near else "`node catalog search WORD`, or `node catalog add dokploy`"
    raise NameNotFound(f"no template {name[:100]!r}", None, hint)


def _read_version(session: ApiSession, versions: Sequence[Json], text: str, stack: str) -> Json:
    """Fetch the version whose name, or else revision, is `text`, with defaults generated for `stack`."""
    chosen = [each for each in versions if each["version"] == text]
    chosen += [each for each in versions if each["id"].rpartition(":")[2] == text]
    if not chosen:
        names = ", ".join(each["version"] for each in versions)
        raise CliError(f"there is no version {clean(text)} to choose", f"there are: {names}")
    path = f"{TEMPLATES}/{quote(chosen[0]['id'], safe=':')}"
    query = {"stack": stack}
    with suppress(CliError):  # `show` needs no environment.
        query["projectId"] = session.environment["id"]
    return session.client.get(path, **query)


def _find_version(session: ApiSession, text: str, stack: str | None = None) -> tuple[Json, str]:
    """Return the version that is named, or the default one, and the name for its stack."""
    row, version = _find_template(session, text)
    if row["problem"]:
        raise CliError(f"template {row['path']} cannot be used", row["problem"], "tell the authors of its source")
    stack = stack or stack_name(row["folderName"])[:63]
    return _read_version(session, row["versions"], version or row["defaultVersion"], stack), stack


@command.command("show", examples=("node catalog show wordpress", "node catalog show builtin/postgres:17 --readme"))
@click.argument("template", metavar="[SOURCE/]TEMPLATE[:VERSION]")
@click.option("--readme", is_flag=True, help="Print the template's README instead.")
@output_options()
@connection_options()
@pass_session
def show(session: ApiSession, template: str, readme: bool) -> None:
    """Describe a template: its versions, and the questions of one; --json also has its files."""
    row = _find_version(session, template)[0]
    if readme:
        if "readme" not in row["links"]:
            raise CliError(f"{row['path']} has no README")
        text = session.client.send("GET", f"{TEMPLATES}/{quote(row['id'], safe=':')}?readme").text
        click.echo("\n".join(map(clean, text.expandtabs().splitlines())))
        return
    facts = {"Template": f"{row['path']}:{row['version']}", "Versions": ", ".join(row["versionLinks"])}
    facts |= {"Categories": ", ".join(row["categories"]), "Project": row["projectURL"], "License": row["license"]}
    lines = [f"{row['name']}: {row['description']}", *(f"{name}: {text}" for name, text in facts.items() if text)]
    lines += [f"Warning: {each}" for each in row["warnings"]] + ["Questions:"] * bool(row["questions"])
    for each in row["questions"]:
        default = "generated" if each["generated"] else each["default"] and f"default {each['default'][:80]}"
        about = filter(None, ("|".join(each["options"]) or each["type"], each["required"] and "required", default))
        meaning = " ".join((each["description"] or each["label"]).split())
        lines.append(f"  {each['variable']} ({', '.join(about)}): {meaning}")
    session.printer.one(row, "\n".join(map(clean, lines)))


def _launch_options[F: Callable[..., Any]](func: F) -> F:
    options = (
        click.option(
            "--set",
            "pairs",
            multiple=True,
            metavar="NAME[=VALUE]",
            help="Answer to a question of the template; NAME alone uses $NAME.",
        ),
        click.option("--answers", "file", type=Path, metavar="FILE", help="Answers: lines of NAME=VALUE, or JSON."),
        click.option(
            "--domain",
            "domains",
            multiple=True,
            metavar="NAME",
            help="Answer to the template's next question for a domain.",
        ),
        click.option("--yes", "-y", is_flag=True, help="Ask nothing: take the defaults, and grant privileges."),
        click.option("--dry-run", "--plan", is_flag=True, help="Print the plan, and do nothing."),
        wait_options(),
        connection_options(),
    )
    return all_options(options)(func)


@command.command(
    "install",
    examples=(
        "node catalog install wordpress",
        "node catalog install builtin/wordpress --name blog --domain blog.example.com --yes",
        "node catalog install builtin/postgres:17 --answers db.env --dry-run",
    ),
)
@click.argument("template", metavar="[SOURCE/]TEMPLATE[:VERSION]")
@click.option("--name", metavar="STACK", help="Name of the new stack; default: that of the template.")
@_launch_options
@pass_session
def install(session: ApiSession, /, template: str, name: str | None, yes: bool, dry_run: bool, **given: Any) -> None:
    """Launch a template as a new stack.

    Asks its questions, shows the plan, waits until the services run, and prints the URL and the generated passwords.
    Without a terminal the defaults are taken, and a template with privileges on hosts needs --yes. In an environment
    with Swarm the template becomes a Swarm stack, which always counts as privileged.
    """
    version, name = _find_version(session, template, name and check_name(name, "stack"))
    if session.list("stack", name=name):
        try_ = f"choose another name with --name, or see `node catalog upgrade {name} --dry-run`"
        raise CliError(f"there is a stack {name}{session.where} already", None, try_)
    answers = complete_answers(questions_in(version), given_answers(version, **given), yes=yes)
    launch = deploy_to_swarm if version["templateBase"] == "swarm" else deploy_template
    launch(TemplateLaunch(session, name, version, answers), yes=yes, dry_run=dry_run)


def _next_version(session: ApiSession, stack: NamedRow, wanted: str | None, *, may_stay: bool) -> Json | None:
    """Return the version to upgrade to: `wanted`, else the latest of the same major, else the current if `may_stay`."""
    name, own = stack.names[0], (stack.row.get("externalId") or "").removeprefix("catalog://")
    rows = session.client.list("/v1-catalog/upgrades", projectId=session.environment["id"])
    row = next((each for each in rows if each["id"] == stack.id), None)
    if row is None:
        why = f"it is from {clean(own)}, which no source has now" if own else "it was not launched from one"
        raise CliError(f"stack {name} has no template", why, "see `node catalog sources`")
    current = [{"id": own, "version": row["version"]}] if row["version"] and (may_stay or wanted) else []
    major = row["majorUpgrades"]
    versions = [*current, *row["upgrades"], *(major if wanted else ())]
    if major and not versions:
        raise CliError(
            f"stack {name} can only be upgraded to another major version",
            "that may convert its data, which a rollback does not undo",
            f"back up its volumes, then add --version {shlex.quote(major[0]['version'])}",
        )
    if not versions and (wanted or may_stay):
        why = "its source no longer has its version, and has none that may follow it"
        raise CliError(f"stack {name} cannot be changed from the catalog", why, 'use "Upgrade from files" on its page')
    return _read_version(session, versions, wanted or versions[-1]["version"], name) if versions else None


@command.command(
    "upgrade",
    examples=(
        "node catalog upgrade blog",
        "node catalog upgrade blog --version 7.1 --set WORKERS=4 --yes",
        "node catalog upgrade blog --rollback",
    ),
)
@click.argument("stack", shell_complete=complete_names("stack"))
@click.option(
    "--version", "wanted", metavar="VERSION", help="Template version; default: the latest of the stack's major version."
)
@click.option("--finish", is_flag=True, hidden=True, help="Finish an upgrade that is no release.")
@click.option("--rollback", is_flag=True, help="Only go back to the version and answers that served last.")
@click.option(
    "--trust-stack-variables",
    "trusts",
    is_flag=True,
    help="Pass the saved answers, with their passwords, to a version that needs new host privileges.",
)
@_launch_options
@pass_session
def upgrade(session: ApiSession, /, stack: str, wanted: str | None, finish: bool, rollback: bool, **given: Any) -> None:
    """Upgrade a stack to a later version of its template.

    Only new questions are asked; the other answers stay, unless options change them.  The upgrade is a release,
    which the cluster rolls back if it fails.
    """
    yes, dry_run, trusts = given.pop("yes"), given.pop("dry_run"), given.pop("trusts")
    changes = bool(wanted or dry_run or any(given.values()))
    if (rollback and (finish or changes)) or (finish and not session.settings.wait):
        raise click.UsageError("--rollback goes with no other change, and --finish not with --no-wait")
    found = session.find("stack", stack)
    name, saved_answers = found.names[0], found.row.get("environment") or {}
    if rollback:
        roll_back_stacks(session, [stack], None, yes=yes)
        return
    if finish and not changes and found.row["state"] != "active":
        run_upgrade_step(session, "stack", "finish", [stack], yes=yes)
        return
    if (version := _next_version(session, found, wanted, may_stay=any(given.values()))) is None:
        session.printer.one(
            found.row,
            f"{name} has the latest version that it can be upgraded to; `node catalog refresh` looks for new ones",
        )
        return
    answers = given_answers(version, **given)
    asked = [each for each in questions_in(version) if each.variable in answers or each.variable not in saved_answers]
    answers = (saved_answers if trusts else {}) | complete_answers(asked, answers, yes=yes)
    deploy_template(TemplateLaunch(session, name, version, answers, found.id), yes=yes, dry_run=dry_run)


command.add_command(check)
