"""Renders the welcome message of a new node: the URL of its API, the first API key, and the join command.

Pure.  The text contains secrets: it is printed, and never stored.
"""

from dataclasses import dataclass, field

from node.cli.output import paint
from node.config import JOIN_TOKEN_HOURS


@dataclass(frozen=True, slots=True)
class ClusterWelcome:
    """The values in the welcome message of a new cluster."""

    name: str
    """The name of the cluster's first host."""
    url: str
    join_token: str = field(repr=False)
    access_key: str
    secret_key: str = field(repr=False)
    is_open: bool
    """Whether access control is off."""
    is_clear: bool = False
    """Whether API keys sent to `url` would cross the network unencrypted."""


def render_join_line(url: str, token: str) -> str:
    """Return the command that joins another host.  It uses the name `corral`, since `node` may be Node.js there."""
    return f"corral join {url} --token {token} --detach"


def render_welcome(cluster: ClusterWelcome, *, colour: bool) -> str:
    """Return the welcome of a new cluster."""
    pages = cluster.url.replace("http:", "https:", 1) if cluster.is_clear else cluster.url
    lines = ["", f"{cluster.name} is the first host of a new cluster.", "", f"  Web pages      {pages}"]
    if pages.startswith("https:"):
        lines.append("                 the browser warns once: the cluster has signed the certificate itself")
    if not cluster.is_open:
        lines.append("                 make the first login there, with the two keys below")
    lines.append(f"  API            {cluster.url}")
    if cluster.is_clear:
        lines.append("                 https works too, and encrypts your keys on the way")
    if cluster.is_open:
        warning = "ACCESS CONTROL IS OFF: anyone who can reach this address can administer the cluster."
        lines += ["", f"  {paint(warning, 'alarm') if colour else f'!! {warning}'}", ""]
    lines += [
        f"  Access key     {cluster.access_key}",
        f"  Secret key     {cluster.secret_key}",
        "                 shown only once; root on this host needs no key",
        "",
        f"Join other hosts with this line for {JOIN_TOKEN_HOURS} hours; `corral token create` prints a new one:",
        "",
        f"  {render_join_line(cluster.url, cluster.join_token)}",
        "",
    ]
    return "\n".join(lines) + "\n"


def render_joined(*, name: str, host_id: str, cluster_id: str, environment: str, url: str) -> str:
    """Return the welcome of a host that has joined."""
    where = f"cluster {cluster_id[:12]}, in environment {environment}"
    return f"\n{name} has joined {where}, as host {host_id}.\n\n  API            {url}\n\n"
