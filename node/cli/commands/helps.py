"""`help`: help on a command, or on exit codes and variables."""

import click

from node.cli.errors import with_program_name
from node.cli.lazy import CliCommand, LazyGroup

TOPICS = {
    "exit-codes": """\
0    done
1    failed; standard error says what, why and what to try
2    wrong usage; nothing was sent to the cluster
3    accepted, but not complete within --wait-timeout, or contact was lost; it continues
4    `node problems` has listed problems
130  interrupted with Ctrl-C; accepted changes continue, and the message names them""",
    "environment": """\
CORRAL_URL, RANCHER_URL                a node's API, such as http://h1:8080
CORRAL_ACCESS_KEY, RANCHER_ACCESS_KEY  access key
CORRAL_SECRET_KEY, RANCHER_SECRET_KEY  secret key
CORRAL_CA                              authority to trust for https: a file, or sha256:DIGEST
CORRAL_ENV                             environment to work in
CORRAL_CONTEXT                         saved context to use
CORRAL_SOCKET                          unix socket of this host's node
CORRAL_TOKEN                           join token, for `node join`
NO_COLOR, FORCE_COLOR                  no colours, or colours even where the output is no terminal

Options come before variables, variables before the chosen context, and the context before this host's socket.""",
}


@click.command("help", cls=CliCommand, examples=("node help service create", "node help exit-codes"))
@click.argument("words", nargs=-1, metavar="[COMMAND... | exit-codes | environment]")
@click.pass_context
def command(ctx: click.Context, words: tuple[str, ...]) -> None:
    """Show help on a command, on exit-codes or on environment."""
    if len(words) == 1 and words[0] in TOPICS:
        click.echo(with_program_name(TOPICS[words[0]]))
        return
    here = ctx.find_root()
    found: click.Command = here.command
    if words and isinstance(found, LazyGroup) and words[0] in found.verbs:
        words = (*found.verbs[words[0]].split(), *words[1:])
    for word in words:
        if not isinstance(found, click.Group):
            raise click.UsageError(f"{here.command_path} has no commands below it", ctx)
        _, inner, _ = found.resolve_command(here, [word])
        assert inner is not None
        found = inner
        here = click.Context(found, here, info_name=word)
    click.echo(found.get_help(here))
