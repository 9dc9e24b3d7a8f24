"""Decides from where a submodule is fetched, and with which credentials. Pure.

Whoever can push writes `.gitmodules`. So only the source's own server gets its login or deploy key, and any other must
pass the SSRF guard, even if an administrator has set the source up.
"""

import os
import posixpath
import re
from typing import NamedTuple

from msgspec.structs import replace

from node.capabilities.catalog.git import GitError
from node.capabilities.catalog.job import FetchJob
from node.model import GitSourceConfig, RefusedError
from node.state.tables.git_sources import check_source

_URL = re.compile(r"(?:(\w+)://)?([^/@]*@)?([\w.-]+|\[[0-9A-Fa-f:]+\])(?(1)(?::([0-9]{1,5}))?/|:(?!//))(.*)", re.ASCII)
_PORTS = {"https": "443", "http": "80", "ssh": "22", "git": "9418"}


class _Url(NamedTuple):
    scheme: str
    host: str
    port: str
    prefix: str
    """The text before `path`; with a user only for SSH."""
    path: str

    @property
    def server(self) -> tuple[str, str, str]:
        return self.scheme, self.host, self.port


def _parse(url: str) -> _Url:
    if (found := _URL.fullmatch(url)) is None or (scheme := found[1] or "ssh") not in _PORTS:
        raise GitError("its URL must be https://HOST/PATH, USER@HOST:PATH, or relative as in ../other.git")
    prefix = url[: found.start(5)]
    prefix = prefix if scheme == "ssh" else prefix.replace(found[2] or "", "", 1)
    return _Url(scheme, found[3].lower(), found[4] or _PORTS[scheme], prefix, found[5])


def parse_gitmodules(listed: bytes) -> dict[str, str | None]:
    """Return each submodule's URL by its path, given `git config --list -z`; None if it has `update = none`."""
    settings = dict(each.partition("\n")[::2] for each in os.fsdecode(listed).split("\0"))
    sections = (key.removesuffix("path") for key in settings if key.startswith("submodule.") and key.endswith(".path"))
    return {
        settings[f"{each}path"]: None if settings.get(f"{each}update") == "none" else settings.get(f"{each}url", "")
        for each in sections
    }


def plan_submodule_fetch(source: FetchJob, parent_url: str, url: str, closed_networks: list[str]) -> FetchJob:
    """Return the job that fetches the submodule `url` of the repository at `parent_url`. Raises GitError.

    An SSH or git:// URL of another server is fetched over HTTPS, for which no key is needed.
    """
    own, parent = _parse(source.url), _parse(parent_url)
    is_relative = url.startswith(("./", "../"))
    wanted = parent._replace(path=posixpath.normpath(f"{parent.path}/{url}")) if is_relative else _parse(url)
    if wanted.server != own.server and wanted.scheme in ("ssh", "git"):
        server = own if wanted.host == own.host and own.scheme != "ssh" else _parse(f"https://{wanted.host}/")
        wanted = server._replace(path=wanted.path.lstrip("/"))
    try:
        check_source(GitSourceConfig(url=(url := wanted.prefix + wanted.path)))
    except RefusedError:
        raise GitError("its URL has characters that are not allowed") from None
    if wanted.server == own.server:
        return replace(source, url=url)
    return FetchJob(url=url, closed_networks=closed_networks, limits=source.limits)
