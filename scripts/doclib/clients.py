"""The table of what Rancher's clients can do here: why something cannot be done is what the definitions say."""

from node.api.definitions import BY_ID
from node.state.rules.configs import UNSUPPORTED_LABELS

WORKS = "works"
ROWS = (
    ("rancher-compose", "`create`, `up`, `start`, `stop`, `down`, `rm`, `scale`, `ps`, `logs`", ()),
    ("", "`restart`", ("service", "restart")),
    ("", "`up --upgrade`, `--force-upgrade`, `upgrade OLD NEW`", ("service", "upgrade")),
    ("", "`up --confirm-upgrade`", ("service", "finishupgrade")),
    ("", "`up --rollback`", ("service", "rollback")),
    ("", "`pull`, `up --pull`", ("pullTask",)),
    ("", "files with `links`, `external_links`, `ports`, `volumes`, `environment`, `labels`", ()),
    ("", "files of version 2 that name volumes at the top", ("volume",)),
    ("", "files with `health_check`", ("launchConfig", "healthCheck")),
    ("", "files with sidekicks", ("service", "secondaryLaunchConfigs")),
    ("", "files with `volumes_from`, `net: container`", ("launchConfig", "dataVolumesFromLaunchConfigs")),
    ("", "files with label `io.rancher.scheduler.global`", ("label", "io.rancher.scheduler.global")),
    ("", "files with rules for hosts that are not soft", ("label", "io.rancher.scheduler.affinity:")),
    ("", "files with `build`", ("launchConfig", "build")),
    ("", "files with image `rancher/load-balancer-service`", ("loadBalancerService",)),
    ("", "files with image `rancher/dns-service`", ("dnsService",)),
    ("", "files with `external_ips` or `hostname`", ("externalService",)),
    (
        "the `rancher` command line 0.1",
        "`ps`, `run`, `scale`, `start`, `stop`, `rm`, `events`, `wait`, `env ls`, `host ls`",
        (),
    ),
    ("", '`logs`, `exec`, `docker`, with an account\'s key: see "Access to Docker"', ()),
    ("Python's `cattle` and `gdapi`", "everything that the schemas have", ()),
    ("the UI of 1.0", "access control, accounts, environments with members, keys, preferences, events", ()),
)


def render_clients() -> str:
    """Return the table's rows."""
    return "\n".join(f"| {client} | {what} | {_verdict(*needed)} |" for client, what, needed in ROWS)


def _verdict(type_id: str = "", part: str = "") -> str:
    reason = why_not(type_id, part) if type_id else None
    return WORKS if reason is None else f"refused: {reason}"


def why_not(type_id: str, part: str = "") -> str | None:
    """Return why a type, or a field, action or label of it, cannot be used yet; None if it can."""
    if type_id == "label":
        return UNSUPPORTED_LABELS.get(part)
    definition = BY_ID[type_id]
    if not part:
        return definition.later
    # `upgrade` is both: the field tells of what the action began.
    actions = {action.name: action.later for action in definition.actions}
    return actions[part] if part in actions else definition.fields[part].later
