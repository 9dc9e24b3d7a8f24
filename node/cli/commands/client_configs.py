"""`kubernetes config` and `swarm context`: create a kubeconfig or a Docker context with a new API key.

All local checks run before the key is created.
"""

import os
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from node.cli.errors import CliError
from node.cli.lazy import CliCommand
from node.cli.options import connection_options, output_options
from node.cli.orchestration import require_orchestrator
from node.cli.output import clean
from node.cli.session import ApiSession, pass_session
from node.config import client_context_name
lazy from node.compose.syntax import parse_plain_yaml, render_yaml
lazy from node.store.files import write_private

Json = dict[str, Any]
_LISTS = ("clusters", "users", "contexts")
_TLS_FILES = ("ca.pem", "cert.pem", "key.pem")


def _options[F: Callable[..., Any]](where: str) -> Callable[[F], F]:
    install = click.option("--install", is_flag=True, help=f"Add it to {where}, instead of printing it.")
    name = click.option("--name", help="Name of the context.  Default: corral-ENVIRONMENT.")
    replace = click.option("--replace", is_flag=True, help="With --install: replace a context of this name.")
    return lambda command: install(name(replace(output_options()(connection_options()(command)))))


def _context_name(session: ApiSession, orchestration: str, name: str | None) -> str:
    require_orchestrator(session, orchestration)
    return name or client_context_name(session.environment["name"])


def _create_client_config(session: ApiSession) -> Json:
    made: Json = session.client.post(f"/v1/projects/{session.environment['id']}/?action=clientconfig")
    session.note(f"it has a new key, and works until `node apikey rm --admin {clean(made['keyId'])}`")
    return made


def _name_taken_error(name: str, where: str) -> CliError:
    return CliError(f"{where} has {name} already", None, "--name OTHER, or --replace, which leaves the old key valid")


def _show_installed(session: ApiSession, made: Json, name: str, text: str) -> None:
    session.printer.one({"id": made["keyId"], "name": name, "url": made["url"]}, text)


def _parse_kubeconfig(content: bytes, name: str) -> Json:
    try:
        config = {**(parse_plain_yaml(content) or {})}
        return config | {key: [{"name": each["name"], **each} for each in config.get(key) or ()] for key in _LISTS}
    except (ValueError, TypeError, KeyError) as error:
        raise CliError(f"{name} is no kubeconfig", str(error), "fix it, or set KUBECONFIG to another file") from None


@click.command(
    "config",
    cls=CliCommand,
    examples=("node kubernetes config --install", "node kubernetes config --env dev > dev.kubeconfig"),
)
@_options("the first file of KUBECONFIG, or ~/.kube/config")
@pass_session
def kubeconfig(session: ApiSession, install: bool, name: str | None, replace: bool) -> None:
    """Print or install a kubeconfig for kubectl and helm.  It has a new key with your role."""
    name = _context_name(session, "kubernetes", name)
    named = [each for each in session.variables.get("KUBECONFIG", "").split(os.pathsep) if each]
    path = Path(named[0] if named else Path(session.variables.get("HOME") or Path.home()) / ".kube/config").resolve()
    old = _parse_kubeconfig(path.read_bytes() if install and path.exists() else b"", str(path))
    if not replace and any(each["name"] == name for key in _LISTS for each in old[key]):
        raise _name_taken_error(name, str(path))
    if install:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    made = _create_client_config(session)
    new = _parse_kubeconfig(made["files"]["config"].encode(), "the answer")
    new["contexts"][0]["context"] = {"cluster": name, "user": name}
    lists = {key: [*(one for one in old[key] if one["name"] != name), {**new[key][0], "name": name}] for key in _LISTS}
    text = render_yaml({**new, **old, **lists, "current-context": old.get("current-context") or name})
    if not install:
        session.printer.one({**made, "id": made["keyId"], "files": {"config": text}}, text.rstrip())
        return
    write_private(path, text.encode())
    _show_installed(session, made, name, f"added {name} to {path}; try `kubectl --context {name} get pods`")


def _docker_context(*words: str) -> subprocess.CompletedProcess[str]:
    if (program := shutil.which("docker")) is None:
        raise CliError("there is no `docker` on this machine", None, "install it, or leave out --install")
    return subprocess.run([program, "context", *words], capture_output=True, text=True, check=False)


def _endpoint(made: Json, folder: str) -> tuple[str, dict[str, str]]:
    """Return the value of Docker's `--docker`, and the files that it names."""
    files = {name: made["files"][name] for name in _TLS_FILES if name in made["files"]}
    named = [f"{name.removesuffix('.pem')}={folder}/{name}" for name in files]
    return ",".join([f"host={made['url'].replace('https:', 'tcp:', 1)}", *named]), files


@click.command(
    "context",
    cls=CliCommand,
    examples=("node swarm context --install", "node swarm context --env dev | ssh laptop sh"),
)
@_options("the contexts of this machine's docker")
@pass_session
def docker_context(session: ApiSession, install: bool, name: str | None, replace: bool) -> None:
    """Install a Docker context for the swarm, or print a script that installs it.

    The context has a new API key with your role in the environment. For the roles owner and member, that amounts to
    root on the hosts; other roles can only read.
    """
    name = _context_name(session, "swarm", name)
    exists = install and _docker_context("inspect", "--", name).returncode == 0
    if exists and not replace:
        raise _name_taken_error(name, "docker")
    made = _create_client_config(session)
    if not install:
        endpoint, files = _endpoint(made, ".")
        lines = ['(set -e; folder=$(mktemp -d); trap \'rm -r "$folder"\' EXIT; cd "$folder"']
        lines += [f"printf %s {shlex.quote(text)} > {file}" for file, text in files.items()]
        lines += [f"{shlex.join(['docker', 'context', 'create', '--docker', endpoint, '--', name])})"]
        session.printer.one({**made, "id": made["keyId"]}, "\n".join(lines))
        return
    with tempfile.TemporaryDirectory(prefix="corral-context-") as folder:
        endpoint, files = _endpoint(made, folder)
        for file, text in files.items():
            (Path(folder) / file).write_text(text)
        done = _docker_context("update" if exists else "create", "--docker", endpoint, "--", name)
    if done.returncode:
        session.client.delete(f"/v1/apikeys/{made['keyId']}")
        raise CliError("docker refuses the context, so its key is removed again", done.stderr.strip(), "--name OTHER")
    _show_installed(session, made, name, f"added the context {name}; try `docker --context {name} service ls`")
