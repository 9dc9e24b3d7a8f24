"""Failover for saved contexts: remembers the hosts of a cluster, and connects to the first one that works.

Only a context with a pinned CA fails over, so credentials never go to a stranger who has got a former host's address.
The host is chosen once, before a command's first request, so that the command always reads its own writes.
"""

import hashlib
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from node.cli.client import ApiFailure, Client
from node.cli.errors import CliError
from node.cli.reach import Target, parse_url
from node.config import API_PORT

MAX_HOSTS = 8
"""How many hosts are remembered; voters come first."""
PROBE_TIMEOUT = 4.0
"""Seconds that a host gets to answer while there are others to try."""


def connect_to_any(target: Target, folder: Path, note: Callable[[str], None]) -> Client:
    """Return a client for the first host of the target's cluster that has a leader, or else for any that answers.

    `folder` holds a list of URLs for each context's URL, which begins with the host that worked last. Raises the
    CliError of the first host if none answers.
    """
    path = folder / hashlib.sha256(target.base.encode()).hexdigest()[:16]
    known = list(dict.fromkeys((*_load(path), target.base)))
    failures: list[CliError] = []
    leaderless: list[str] = []
    for base in known:
        client = Client(replace(target, base=base), note=note)
        try:
            cluster = _probe(client, PROBE_TIMEOUT if len(known) > 1 else None)
        except CliError as error:
            failures.append(error)
        else:
            if not cluster.get("staleSince"):
                if base != known[0]:
                    note(f"{known[0]} is down or cut off: using {base}")
                learnt = _urls_of(cluster.get("members") or ()) or known
                _save(path, list(dict.fromkeys((base, *learnt)))[:MAX_HOSTS])
                return client
            leaderless.append(base)
        client.close()
    if leaderless:
        return Client(replace(target, base=leaderless[0]), note=note)
    if len(known) > 1:
        failures[0].why = f"{failures[0].why}; the other known hosts failed too: {', '.join(known[1:])}"
    raise failures[0]


def _probe(client: Client, timeout: float | None) -> dict[str, Any]:
    """Return the cluster's members and staleness; empty if the host works, but refuses the credentials."""
    client.warns_if_stale = False
    try:
        params = {"fields": "members,staleSince"}
        return client.ask("GET", "/v1/clusters/cluster", params=params, timeout=timeout, is_patient=False)
    except ApiFailure as failure:
        if failure.status >= 500:
            raise
        return {}
    finally:
        client.warns_if_stale = True


def _urls_of(members: Sequence[dict[str, Any]]) -> list[str]:
    hosts = sorted((each for each in members if each["hostId"]), key=lambda each: each["role"] != "voter")
    return [f"https://{each['address']}:{each.get('apiPort') or API_PORT}" for each in hosts]


def _load(path: Path) -> list[str]:
    with suppress(OSError, ValueError, CliError):
        return [parse_url(each).base for each in path.read_text().split() if each.startswith("https://")][:MAX_HOSTS]
    return []


def _save(path: Path, urls: list[str]) -> None:
    """Replace the list atomically. It is only a cache, so a read-only home folder is no error."""
    if urls != _load(path):
        with suppress(OSError):
            path.parent.mkdir(mode=0o700, exist_ok=True)
            temporary = path.with_suffix(f".{os.getpid()}")
            temporary.write_text("".join(f"{each}\n" for each in urls))
            temporary.replace(path)
