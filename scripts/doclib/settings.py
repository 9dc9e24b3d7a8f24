"""docs/reference/settings.md: the cluster's settings, with the defaults that the API has."""

from node.api.definitions.settings import DEFAULTS
from scripts.doclib.tables import render_table

INTRODUCTION = """# Settings

<!-- Written by scripts/docs from scripts/doclib/settings.py. -->

Settings apply to the whole cluster, and take effect at once. Administrators change them with
`node setting set NAME VALUE`."""
MEANINGS = {
    "acme.ca": "The certificates to trust for a private ACME server, in PEM.",
    "acme.directory": "The ACME server that issues certificates for domains. `off` orders none.",
    "acme.email": "A contact address for the ACME account.",
    "alert.delay.seconds": "How long a problem must last, or be gone, before an alert is sent.",
    "api.host": "The URL at which new hosts and other clients reach the cluster.",
    "backup.every": "The interval between backups of the state.",
    "backup.keep": "How many complete backups of the state are kept.",
    "backup.recipient": "The public key for backups of the state, from `node backup keygen`.",
    "backup.to": "Where backups of the state go: a folder, or `restic:ENVIRONMENT_ID`. Empty means no schedule.",
    "catalog.url": "The catalog's sources, as `NAME=URL,NAME=URL`.",
    "domain.suffix": "The end of the domains that the catalog proposes. `{ip}` stands for a host's address.",
    "environment.creators": "Who may create environments: `admins` or `users`.",
    "host.dockersocket": "Whether `node docker` and the API give access to the hosts' Docker engines.",
    "host.image": 'The image of Corral in the command on the page "Add host".',
    "host.move.delay.seconds": "How long a service waits for a dead host that had under half its containers.",
    "lb.image": "The HAProxy image of new load balancers.",
    "logs.kept.days": "How long hosts keep the [logs of removed containers](../guides/monitoring.md#logs).",
    "logs.kept.mib": "How much disk space each host gives to those logs; 0 keeps none.",
    "password.min.length": "The least number of characters in a new password.",
    "quota.environment.mib": "How much of the cluster's state one environment may fill.",
    "stack.isolated": "Whether all new stacks are isolated.",
    "storage.shared.folders": "Folders that have the same files on all hosts, separated by commas.",
    "trusted.proxies": "Address ranges of [proxies in front of the cluster](../guides/cloudflare.md).",
}
FOR_RANCHER = (
    "api.auth.", "api.security.", "api.ui.", "cattle.", "docker.machine.", "engine.", "help.", "rancher.", "vm.",
)  # fmt: skip
"""Prefixes of the settings that exist for Rancher's clients, and need no explanation."""


def render_settings() -> str:
    """Return the page. Raises KeyError for a setting that MEANINGS lacks."""
    own = sorted(name for name in DEFAULTS if not name.startswith(FOR_RANCHER))
    rows = [(f"`{name}`", DEFAULTS[name] and f"`{DEFAULTS[name]}`", MEANINGS[name]) for name in own]
    others = ", ".join(f"`{name}`" for name in sorted(DEFAULTS.keys() - own))
    table = render_table(("setting", "default", "meaning"), rows)
    return f"{INTRODUCTION}\n\n{table}\n\nThese exist for Rancher's clients: {others}.\n"
