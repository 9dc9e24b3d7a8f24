"""The CLI's entry point: the table of commands, and the handling of interrupts, broken pipes and exit codes.

Imports no command; node.cli.lazy does when one is called.
"""

import contextlib
import io
import os
import sys
from typing import NoReturn

import click

from node.cli.errors import DONE, FAILED, INTERRUPTED, CliError, Interrupted, program, with_program_name
from node.cli.lazy import LazyCommand, LazyGroup
from node.cli.options import connection_options
from node.config import VERSION


def _entry(module: str, help_: str) -> LazyCommand:
    return LazyCommand(help_, f"node.cli.commands.{module}")


ENTRIES = {
    "start": _entry("start", "Start this host's node; on a new host, create a cluster."),
    "join": _entry("join", "Join this host to a cluster, and start its node."),
    "leave": _entry("leave", "Remove this host from its cluster."),
    "recover": _entry("recover", "Go on with the hosts that are left after a majority is lost."),
    "status": _entry("status", "Show this node, its cluster and the cluster's members."),
    "cluster": _entry("clusters", "Show leader and voters, transfer leadership, choose voters, rotate keys."),
    "problems": _entry("problems", "List all that is wrong now, the worst first."),
    "doctor": _entry("doctor", "Check all hosts and the connections between them."),
    "debug": _entry("debug", "Collect logs, states and figures of all hosts for a bug report."),
    "alert": _entry("alerts", "Send problems to webhooks and mailboxes, and silence them."),
    "token": _entry("tokens", "Create, list and rotate join tokens."),
    "env": _entry("envs", "List, create, choose and remove environments, and manage their members."),
    "host": _entry("hosts", "List, label, drain, deactivate and remove hosts."),
    "stack": _entry("stacks", "List, create, export and remove stacks."),
    "compose": _entry("compose", "Run the services of compose files as a stack."),
    "kubernetes": _entry("kubernetes", "Show and reach the Kubernetes of an environment."),
    "swarm": _entry("swarm", "Show and reach the Swarm of an environment."),
    "catalog": _entry("catalog", "Find applications in catalogs, launch and upgrade them."),
    "service": _entry("services", "List, create, scale, upgrade, start, stop and remove services."),
    "lb": _entry("balancers", "Create, list, change and remove load balancers."),
    "container": _entry("containers", "List, create, start, stop and remove containers."),
    "domain": _entry("domains", "Publish services under host names, with HTTPS."),
    "dns-provider": _entry("dns_providers", "Get certificates for wildcards and private servers."),
    "volume": _entry("volumes", "List the volumes on all hosts, and remove those that nothing uses."),
    "rebalance": _entry("rebalance", "Move containers so that all hosts have equal shares."),
    "pull": _entry("pulls", "Pull an image on hosts before a container needs it."),
    "image": _entry("images", "Push, list and prune images that need no registry."),
    "logs": _entry("logs", "Show the logs of containers and services."),
    "exec": _entry("execs", "Run a command in a container."),
    "run": _entry("runs", "Run a one-off container, and show its output."),
    "cp": _entry("copies", "Copy files to or from a container."),
    "port-forward": _entry("forwards", "Reach ports of a container from this machine."),
    "dns": _entry("dns", "Look up a name as a container does, and see who answers."),
    "stats": _entry("stats", "Show what containers and services use: CPU, memory, network, disks."),
    "docker": _entry("docker", "Run docker against the Docker engine of any host."),
    "events": _entry("events", "Print the changes in an environment as they happen."),
    "history": _entry("history", "Show what happened to a service, stack, container or host, and why."),
    "audit": _entry("audit", "Print who changed what, from where, and the result."),
    "apikey": _entry("apikeys", "Create, list and remove API keys."),
    "access-control": _entry("access_control", "Show access control, and turn it on or off."),
    "account": _entry("accounts", "List, create, deactivate and remove accounts, and set passwords."),
    "login": _entry("login", "Log in to the chosen context's cluster."),
    "logout": _entry("logout", "End the session of the chosen context."),
    "registry": _entry("registries", "Manage logins at private registries."),
    "certificate": _entry("certificates", "Add, list and remove certificates."),
    "secret": _entry("secrets", "Create, list, update and remove secrets: files for containers."),
    "backup": _entry("state_backups", "Back up the cluster's state and keys, and restore them on a new machine."),
    "setting": _entry("settings", "List, show and set the cluster's settings."),
    "api": _entry("api", "Send a request to the API, like curl with your key."),
    "ctx": _entry("ctx", "Save and choose contexts: clusters and the keys for them."),
    "install": _entry("install", "Let systemd start this host's node."),
    "uninstall": _entry("uninstall", "Remove Corral from a host that has left its cluster."),
    "upgrade": _entry("self_upgrade", "Upgrade Corral on all hosts, one after the other."),
    "completion": _entry("completion", "Print completion for bash, zsh or fish."),
    "version": _entry("version", "Show the version of this program and of every node."),
    "help": _entry("helps", "Help on a command, or on exit-codes and environment."),
}
"""The top-level commands by name, each with its module and its one-line help."""


DOCKER_VERBS = {
    "ps": "container ls",
    "stop": "container stop",
    "kill": "container kill",
    "restart": "container restart",
    "rm": "container rm",
    "inspect": "container inspect",
    "scale": "service scale",
}
"""Docker-style aliases, and the command that each one runs."""
DOCKER_ONLY_COMMANDS = (
    "attach", "builder", "commit", "diff", "export", "import", "load",
    "network", "pause", "plugin", "port", "rename", "rmi", "save", "search", "system", "tag", "top", "unpause",
    "wait",
)  # fmt: skip
"""Docker commands without an equivalent here; the hint for them is `node docker HOST`."""
HINTS = {
    "create": "container create NAME IMAGE",
    "build": "compose build",
    "images": "image ls",
    "push": "image push IMAGE",
    "drain": "host drain HOST",
    "cordon": "host deactivate HOST",
    "up": "compose up",
    "deploy": "compose up -d",
    "down": "stack rm STACK",
    "update": "service upgrade STACK/NAME IMAGE",
    "rollback": "service rollback STACK/NAME",
    "ls": "service ls",
    "info": "status",
    "node": "host ls",
    "nodes": "host ls",
    "members": "status",
    "k8s": "kubernetes status",
    "kubectl": "kubernetes config",
    "context": "ctx ls",
    "user": "account ls",
    "shell": "exec -it NAME sh",
    "ssh": "exec -it NAME sh",
    **{name: f"docker HOST {name}" for name in DOCKER_ONLY_COMMANDS},
}
"""The command to suggest for each command name that users know from other tools."""
NO_ARGUMENT_ERRORS = {
    "stop": "name the containers to stop; the node of this host is stopped with `systemctl stop corral`",
    "restart": "name the containers to restart; the node of this host is restarted with `systemctl restart corral`",
}
"""The usage error for a Docker-style alias that is given no arguments."""


@click.group(
    "node",
    cls=LazyGroup,
    entries=ENTRIES,
    verbs=DOCKER_VERBS,
    hints=HINTS,
    alone=NO_ARGUMENT_ERRORS,
    examples=(
        "node start",
        "node join http://h1:8080 --token corral1_…",
        "node service create web/nginx nginx:1.30-alpine --create-stack --scale 2 --port 10086:80",
    ),
    epilog="Exit codes: 0 done, 1 failed, 2 usage, 3 accepted but not complete in time, 4 problems, 130 interrupted.",
)
@click.version_option(VERSION, "--version", "-v", message="Corral %(version)s")
@connection_options()
def cli() -> None:
    """Run containers on many Docker hosts, without a server.

    Root on a host of the cluster needs no key.  Elsewhere, use --url with a key, or save both with `ctx add`.
    """


def run(args: list[str] | None = None) -> NoReturn:
    """Run the CLI with `args` (None for `sys.argv`), and exit. Known errors never cause a traceback."""
    sys.exit(run_args(args))


def run_args(args: list[str] | None) -> int:
    """Run the command and return the exit code."""
    try:
        code = cli.main(args=args, standalone_mode=False, prog_name=program())
    except (click.Abort, KeyboardInterrupt):
        return _say_interrupted()
    except click.ClickException as error:
        with contextlib.suppress(BrokenPipeError):
            _show(error)
        return error.exit_code
    except BrokenPipeError:
        # Python flushes again at exit; discard the rest, because the pipe is closed.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return FAILED
    except RuntimeError as error:
        # Before release 3.12 Python wraps what is raised while it makes a class, and commands are imported when called.
        if not isinstance(error.__cause__, KeyboardInterrupt):
            raise
        return _say_interrupted()
    except OSError as error:
        CliError(f"{error.strerror or error}", f"{error.filename}" if error.filename else None).show()
        return FAILED
    # click returns the code if a command ended with `Exit`, as --help does.
    return code if isinstance(code, int) else DONE


def _show(error: click.ClickException) -> None:
    if isinstance(error, CliError):
        error.show()
        return
    text = io.StringIO()
    error.show(text)
    click.echo(with_program_name(text.getvalue()), nl=False, err=True)


def _say_interrupted() -> int:
    Interrupted("nothing was sent to the cluster, or it has not answered yet").show()
    return INTERRUPTED
