"""Command handlers for git sources, the branches that stacks follow; node.capabilities.git_deploys carries them out.

A deployment is part of a redeploy (node.state.tables.redeploys), which orders and merges the requests. Invariants: a
deployment is open only while its redeploy is running; one that has begun a release ends after it, and with its outcome.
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
    Release,
    Stack,
)
from node.state.handlers import handles
from node.state.secrets import check_secret, drop_unused_keys
from node.state.tables.catalog import MAX_TEXT as MAX_URL, check_remote
from node.state.tables.redeploys import MAX_STEP_MESSAGE, MAX_TEXT, active_stack, redeploy_stack
from node.state.tables.releases import latest_number
from node.state.texts.cipher import plain_length
from node.state.traffic.domains import parse_domain
from node.state.txn import Txn

MAX_DEPLOYMENTS = 5
MAX_INPUT_DIGESTS = 100
MAX_LOG_CHARS = 20_000
"""How much of the end of a deployment's output is kept."""
MAX_VARIABLE_CHARS = 65_536
"""Maximum length of all names and values of a source's variables together."""
SOURCE_CHANGED = "the source was changed meanwhile"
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
    if sum(len(name) + plain_length(value) for name, value in config.variables.items()) > MAX_VARIABLE_CHARS:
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
    new = GitSource(id=stack.id, uuid=command.uuid, created=txn.at, scope=stack.environment_id, url=command.url)
    if (release := release_of(stack, source := txn.table(GitSource).get(stack.id, new))) and release.is_open:
        news = f"The source was changed, and is deployed again once release {release.number} has ended\n"
        txn.put(_with_open(_with_log(source, news), is_detached=True))
    else:
        _end_redeploy(txn, stack, RedeployStep(name="git", status="failed", message=SOURCE_CHANGED))
    config = {name: getattr(command, name) for name in GitSourceConfig.__struct_fields__}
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
    """Begin a deployment, add to its log, or end the redeploy. Refused unless that redeploy is running.

    Only the log can grow while the release of the open deployment is under way.
    """
    stack = active_stack(txn, command.id)
    source, redeploy = _source_of(txn, stack), stack.running_redeploy
    if redeploy is None or redeploy.number != command.redeploy:
        raise RefusedError("Conflict", f"stack {stack.name} has no redeploy {command.redeploy} under way")
    if (command.commit or command.outcome) and (release := release_of(stack, source)) and release.is_open:
        raise RefusedError("Conflict", f"release {release.number} of stack {stack.name} is under way")
    queued = RedeployStep(name="git", status="upgrading", message=command.queued_for[:MAX_STEP_MESSAGE])
    if (steps := {"git": queued} if command.queued_for else {}) != redeploy.steps:
        txn.put(replace(stack, redeploy=replace(redeploy, steps=steps)))
    if command.input_digests is not None and not source.is_detached:
        source = replace(source, input_digests=dict(islice(command.input_digests.items(), MAX_INPUT_DIGESTS)))
    if command.commit is not None:
        interrupted = RedeployStep(name="git", status="failed", message="it was interrupted, as by a change of leader")
        earlier = _with_outcome(txn, stack, source, interrupted)[0].deployments
        commit = GitCommit(**{name: getattr(command.commit, name)[:MAX_TEXT] for name in GitCommit.__struct_fields__})
        number = source.next_deployment_number
        begun = GitDeployment(number=number, redeploy=redeploy.number, commit=commit, who=redeploy.who, began=txn.at)
        begun = replace(begun, after_release=latest_number(stack))
        source = replace(source, deployments=(*earlier, begun)[-MAX_DEPLOYMENTS:])
    if source.open_deployment:
        txn.put(_with_log(source, command.log))
    if command.outcome is not None:
        _end_redeploy(txn, stack, command.outcome)
    return Done("gitSource", source.id)


def release_of(stack: Stack, source: GitSource) -> Release | None:
    """Return the latest release that the source's open deployment has begun, if any."""
    if (deployment := source.open_deployment) is None:
        return None
    later = (each for each in reversed(stack.releases) if each.number > deployment.after_release and not each.restores)
    return next((each for each in later if each.commit and deployment.commit.id.startswith(each.commit)), None)


def _with_log(source: GitSource, text: str) -> GitSource:
    """Return the source with more output of its open deployment. That of a detached one would tell of its lost key."""
    if (deployment := source.open_deployment) is None or deployment.is_detached:
        return source
    dropped = max(0, len(log := deployment.log + text) - MAX_LOG_CHARS)
    return _with_open(source, log=log[dropped:], log_offset=deployment.log_offset + dropped)


def _with_outcome(txn: Txn, stack: Stack, source: GitSource, outcome: RedeployStep) -> tuple[GitSource, RedeployStep]:
    """Return the source with its open deployment ended, and the outcome: that of its release, or else `outcome`."""
    if (release := release_of(stack, source)) and not release.is_open:
        name = f"commit {release.commit[:12]}"
        if release.state != "succeeded":
            how = "was superseded" if release.state == "superseded" else "has failed"
            message = f"{name}: release {release.number} {how}: {release.message}"
            outcome = replace(outcome, status="failed", message=message)
        elif outcome.status == "failed":
            message = f"{name} is deployed, but {outcome.message.removeprefix(f'{name}: ')}"
            outcome = replace(outcome, status="upgraded", message=message)
    error = outcome.message[:MAX_STEP_MESSAGE] if outcome.status == "failed" else ""
    return _with_open(source, ended=txn.at, error=error), outcome


def _with_open(source: GitSource, **changes: object) -> GitSource:
    """Return the source with these changes to its open deployment, if it has one."""
    if (deployment := source.open_deployment) is None:
        return source
    return replace(source, deployments=(*source.deployments[:-1], replace(deployment, **changes)))


def _end_redeploy(txn: Txn, stack: Stack, outcome: RedeployStep) -> None:
    """End the stack's redeploy and its deployment, if they are running.

    The commit then counts as tried, unless the source was changed or the next leader has failed to fetch it.
    """
    if (source := txn.table(GitSource).get(stack.id)) and (deployment := source.open_deployment):
        source, outcome = _with_outcome(txn, stack, source, outcome)
        txn.put(replace(source, tried="" if source.error or deployment.is_detached else deployment.commit.id))
    outcome = replace(outcome, name=outcome.name[:MAX_TEXT], message=outcome.message[:MAX_STEP_MESSAGE])
    if redeploy := stack.running_redeploy:
        txn.put(replace(stack, redeploy=replace(redeploy, steps={"git": outcome}, ended=txn.at)))
