"""Command handlers for git sources, the branches that stacks follow; node.capabilities.git_deploys carries them out.

A deployment is part of a redeploy (node.state.tables.redeploys), which orders and merges the requests. Invariant: a
deployment is open only while its redeploy is running.
"""

import re
from itertools import islice

from msgspec.structs import replace

from node.commands import AdvanceGitDeployment, RedeployStack, RemoveGitSource, ReportGitFetch, SetGitSource
from node.model import (
    CLUSTER_WIDE,
    Done,
    GitCommit,
    GitDeployment,
    GitSource,
    GitSourceConfig,
    RedeployStep,
    RefusedError,
    Stack,
)
from node.state.handlers import handles
from node.state.secrets import check_secret, drop_unused_keys
from node.state.tables.catalog import MAX_TEXT as MAX_URL, check_remote
from node.state.tables.redeploys import MAX_STEP_MESSAGE, MAX_TEXT, active_stack, redeploy_stack
from node.state.traffic.domains import parse_domain
from node.state.txn import Txn

MAX_DEPLOYMENTS = 5
MAX_INPUT_DIGESTS = 100
MAX_LOG_CHARS = 20_000
"""How much of the end of a deployment's output is kept."""
MAX_VARIABLE_CHARS = 65_536
"""Maximum length of all names and values of a source's variables together."""
_WORD = "A-Za-z0-9_"
_SSH_URL = re.compile(
    rf"(ssh://)?[{_WORD}][{_WORD}.-]*@([A-Za-z0-9][{_WORD}.-]*)(?(1)(?::[0-9]{{1,5}})?/|:)[{_WORD}/~][{_WORD}.~+/-]*"
)
_PATH = re.compile(rf"[{_WORD}.+@ /-]*")
_HOST_KEY = re.compile(r"(?:[a-z0-9@.-]{1,64} [A-Za-z0-9+/=]{1,2048})?")


def ssh_host(url: str) -> str | None:
    """Return the server of `ssh://USER@HOST[:PORT]/PATH` or `USER@HOST:PATH`; None for any other URL."""
    found = _SSH_URL.fullmatch(url) if len(url) <= MAX_URL else None
    return found[2] if found else None


def check_source(config: GitSourceConfig) -> None:
    """Raise RefusedError unless the settings of a source are safe to pass to git and ssh."""
    if config.url.startswith("ssh:") or "://" not in config.url:
        if ssh_host(config.url) is None:
            raise RefusedError(
                "InvalidFormat", "expected https://HOST/PATH, USER@HOST:PATH or ssh://USER@HOST/PATH", "url"
            )
        config = replace(config, url="https://host/")  # The other fields have the same rules.
    check_remote(config)
    if len(config.path) > MAX_URL or not _PATH.fullmatch(config.path) or ".." in config.path.split("/"):
        raise RefusedError("InvalidFormat", "expected a folder of the repository, such as deploy", "path")
    if not _HOST_KEY.fullmatch(config.host_key):
        raise RefusedError("InvalidFormat", "expected a public key, such as `ssh-ed25519 AAAA…`", "hostKey")
    if sum(len(name) + len(value) for name, value in config.variables.items()) > MAX_VARIABLE_CHARS:
        raise RefusedError("MaxLengthExceeded", f"the variables have over {MAX_VARIABLE_CHARS} characters", "variables")
    try:
        if not config.domain.isascii():  # The result of the IDNA codec depends on the version of Python.
            raise ValueError("expected NAME[:PORT], with an international name in the form with xn--")
        if config.domain and parse_domain(config.domain).path:
            raise ValueError("expected NAME[:PORT]: a domain with a path belongs into the compose file")
    except ValueError as error:
        raise RefusedError("InvalidFormat", str(error), "domain") from None


def _source_of(txn: Txn, stack: Stack) -> GitSource:
    if (source := txn.table(GitSource).get(stack.id)) is None:
        raise RefusedError("Not Found", f"stack {stack.name} follows no branch: see `node stack git set --help`")
    return source


@handles(SetGitSource)
def set_git_source(txn: Txn, command: SetGitSource) -> Done:
    stack = active_stack(txn, command.id)
    check_source(command)
    check_secret(txn, CLUSTER_WIDE, command.secret)
    _end_redeploy(txn, stack, RedeployStep(name="git", status="failed", message="the source was changed meanwhile"))
    config = {name: getattr(command, name) for name in GitSourceConfig.__struct_fields__}
    new = GitSource(id=stack.id, uuid=command.uuid, created=txn.at, scope=stack.environment_id, url=command.url)
    source = txn.table(GitSource).get(stack.id, new)
    txn.put(replace(source, **config, tried="", error="", error_since=None, input_digests={}))
    redeploy_stack(txn, RedeployStack(id=stack.id, who=command.who, confinement=command.confinement))
    drop_unused_keys(txn, CLUSTER_WIDE)
    return Done("gitSource", stack.id)


@handles(RemoveGitSource)
def remove_git_source(txn: Txn, command: RemoveGitSource) -> Done:
    stack = active_stack(txn, command.id)
    _source_of(txn, stack)
    stopped = RedeployStep(name="git", status="stopped", message="the stack follows the branch no longer")
    _end_redeploy(txn, stack, stopped)
    txn.put(replace(txn.table(Stack)[stack.id], redeploy_request=None))
    txn.drop(GitSource, stack.id)
    drop_unused_keys(txn, CLUSTER_WIDE)
    return Done("gitSource", stack.id)


@handles(ReportGitFetch)
def report_git_fetch(txn: Txn, command: ReportGitFetch) -> Done:
    source = _source_of(txn, active_stack(txn, command.id))
    if source.url == command.url:
        host_key = source.host_key or (command.host_key if _HOST_KEY.fullmatch(command.host_key) else "")
        since = (source.error_since or txn.at) if command.error else None
        txn.put(replace(source, error=command.error[:MAX_URL], error_since=since, host_key=host_key))
    return Done("gitSource", source.id)


@handles(AdvanceGitDeployment)
def advance_git_deployment(txn: Txn, command: AdvanceGitDeployment) -> Done:
    """Begin a deployment, add to its log, or end the redeploy. Refused unless that redeploy is running."""
    stack = active_stack(txn, command.id)
    source, redeploy = _source_of(txn, stack), stack.running_redeploy
    if redeploy is None or redeploy.number != command.redeploy:
        raise RefusedError("Conflict", f"stack {stack.name} has no redeploy {command.redeploy} under way")
    queued = RedeployStep(name="git", status="upgrading", message=command.queued_for[:MAX_STEP_MESSAGE])
    if (steps := {"git": queued} if command.queued_for else {}) != redeploy.steps:
        txn.put(replace(stack, redeploy=replace(redeploy, steps=steps)))
    if command.input_digests is not None:
        source = replace(source, input_digests=dict(islice(command.input_digests.items(), MAX_INPUT_DIGESTS)))
    if command.commit is not None:
        earlier = _with_open(source, ended=txn.at, error="it was interrupted, as by a change of leader").deployments
        commit = GitCommit(**{name: getattr(command.commit, name)[:MAX_TEXT] for name in GitCommit.__struct_fields__})
        number = source.next_deployment_number
        begun = GitDeployment(number=number, redeploy=redeploy.number, commit=commit, who=redeploy.who, began=txn.at)
        source = replace(source, deployments=(*earlier, begun)[-MAX_DEPLOYMENTS:])
    if deployment := source.open_deployment:
        log = deployment.log + command.log
        dropped = max(0, len(log) - MAX_LOG_CHARS)
        txn.put(_with_open(source, log=log[dropped:], log_offset=deployment.log_offset + dropped))
    if command.outcome is not None:
        _end_redeploy(txn, stack, command.outcome)
    return Done("gitSource", source.id)


def _with_open(source: GitSource, **changes: object) -> GitSource:
    """Return the source with these changes to its open deployment, if it has one."""
    if (deployment := source.open_deployment) is None:
        return source
    return replace(source, deployments=(*source.deployments[:-1], replace(deployment, **changes)))


def _end_redeploy(txn: Txn, stack: Stack, outcome: RedeployStep) -> None:
    """End the stack's redeploy and its deployment, if they are running.

    The commit then counts as tried, unless its deployment was interrupted and the next leader has failed to fetch it.
    """
    outcome = replace(outcome, name=outcome.name[:MAX_TEXT], message=outcome.message[:MAX_STEP_MESSAGE])
    if redeploy := stack.running_redeploy:
        txn.put(replace(stack, redeploy=replace(redeploy, steps={"git": outcome}, ended=txn.at)))
    if (source := txn.table(GitSource).get(stack.id)) and (deployment := source.open_deployment):
        error = outcome.message if outcome.status == "failed" else ""
        tried = "" if source.error else deployment.commit.id
        txn.put(replace(_with_open(source, ended=txn.at, error=error), tried=tried))
