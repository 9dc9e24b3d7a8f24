"""Command handlers for catalog sources, the git repositories that hold templates."""

import re

from msgspec.structs import replace

from node.commands import AddCatalogSource, RemoveCatalogSource, ReportCatalogRefresh, UpdateCatalogSource
from node.model import CLUSTER_WIDE, CatalogCopy, CatalogSource, Done, GitRemote, RefusedError, State
from node.model.casing import lowercase
from node.state.handlers import handles
from node.state.secrets import check_secret, drop_unused_keys
from node.state.tables.self_upgrade import DIGEST
from node.state.txn import Txn

BUILTIN = "builtin"
"""The reserved source name of the templates that ship with Corral. No CatalogSource row exists for it."""
MAX_SOURCES = 16
MAX_TEXT = 512
"""Maximum length of a URL, branch, user name or error message, in characters."""
MAX_ARCHIVE_BYTES = 128 * 1024 * 1024
"""Maximum size of the archive in which hosts store a fetched source."""
SOURCE_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")
_URL = re.compile(r"(?:https?|git)://(?:[A-Za-z0-9][A-Za-z0-9_.-]*|\[[0-9A-Fa-f:]+\])(?::[0-9]+)?/[A-Za-z0-9_.~%+/-]*")
"""Allowed git URLs. Other transports would read the host's files, use its SSH keys or run programs."""
_BRANCH = re.compile(r"(?:[A-Za-z0-9_][A-Za-z0-9_.+/-]*)?")


def sources_of(tables: Txn | State) -> dict[str, CatalogSource]:
    """Return the sources by name, the oldest first."""
    return {row.name: row for _, row in sorted(tables.table(CatalogSource).items()) if row.removed is None}


def check_new_name(name: str, taken: list[str]) -> None:
    """Raise RefusedError if a new source's name is invalid or taken, or there are too many sources."""
    if not SOURCE_NAME.fullmatch(name):
        raise RefusedError("InvalidFormat", "a source's name has up to 63 letters, digits, `.`, `_` and `-`", "name")
    if lowercase(name) in (BUILTIN, *map(lowercase, taken)):
        raise RefusedError("NotUnique", f"there is a source {name} already", "name")
    if len(taken) >= MAX_SOURCES:
        raise RefusedError("MaxLimitExceeded", f"a cluster has at most {MAX_SOURCES} sources: remove one first")


def check_remote(remote: GitRemote) -> None:
    """Raise RefusedError unless the URL, branch and user name are safe to pass to git."""
    if len(remote.url) > MAX_TEXT or not _URL.fullmatch(remote.url):
        expected = "expected https://HOST/PATH, http://… or git://…; a login goes into `username` and `password`"
        raise RefusedError("InvalidFormat", expected, "url")
    if len(remote.branch) > MAX_TEXT or not _BRANCH.fullmatch(remote.branch):
        raise RefusedError("InvalidFormat", "expected the name of a branch or tag, such as main", "branch")
    if len(remote.username) > MAX_TEXT or ":" in remote.username:
        raise RefusedError("InvalidFormat", f"a user name has up to {MAX_TEXT} characters, and no colon", "username")
    if remote.username and remote.url.startswith("git:"):
        raise RefusedError("InvalidOption", "git:// has no logins: use the repository's https:// URL", "url")


def _check_copy(copy: CatalogCopy) -> None:
    is_short = len(copy.commit) <= 64 and len(copy.release) <= 64
    if not (is_short and DIGEST.fullmatch(copy.digest) and 0 < copy.size <= MAX_ARCHIVE_BYTES):
        raise RefusedError("InvalidFormat", "this describes no archive of a catalog", "copy")


def _live_source(txn: Txn, source_id: int) -> CatalogSource:
    row = txn.table(CatalogSource).get(source_id)
    if row is None or row.removed is not None:
        raise RefusedError("Not Found", f"there is no catalog source 1cs{source_id}")
    return row


@handles(AddCatalogSource)
def add_source(txn: Txn, command: AddCatalogSource) -> Done:
    check_new_name(command.name, list(sources_of(txn)))
    check_remote(command)
    check_secret(txn, CLUSTER_WIDE, command.secret)
    _check_copy(command.copy)
    row = txn.new_row(CatalogSource, command, fetched=txn.at)
    txn.put(row)
    return Done("catalogSource", row.id)


@handles(UpdateCatalogSource)
def update_source(txn: Txn, command: UpdateCatalogSource) -> Done:
    row = _live_source(txn, command.id)
    check_remote(command)
    check_secret(txn, CLUSTER_WIDE, command.secret)
    _check_copy(command.copy)
    remote = {name: getattr(command, name) for name in GitRemote.__struct_fields__}
    txn.put(replace(row, **remote, copy=command.copy, fetched=txn.at, error=""))
    drop_unused_keys(txn, CLUSTER_WIDE)
    return Done("catalogSource", row.id)


@handles(RemoveCatalogSource)
def remove_source(txn: Txn, command: RemoveCatalogSource) -> Done:
    txn.put(replace(_live_source(txn, command.id), state="removed", removed=txn.at, secret=None, error=""))
    drop_unused_keys(txn, CLUSTER_WIDE)
    return Done("catalogSource", command.id)


@handles(ReportCatalogRefresh)
def report_refresh(txn: Txn, command: ReportCatalogRefresh) -> Done:
    """Record the new copy or the error that fetching a source again has produced.

    The report is ignored if the source was refreshed or updated after this fetch began.
    """
    row = _live_source(txn, command.id)
    if row.fetched == command.after:
        if command.copy is not None:
            _check_copy(command.copy)
            row = replace(row, copy=command.copy, fetched=txn.at)
        txn.put(replace(row, error=command.error[:MAX_TEXT]))
    return Done("catalogSource", row.id)
