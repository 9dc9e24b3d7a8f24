"""docs/reference/labels.md: the labels that Corral reads, under the names that the code has for them."""

from node.compose.project import SIDEKICKS
from node.model import hosts
from node.plan.api_names import API_NAMES_LABEL
from node.plan.host.spec import HEALTHCHECK_LABEL, HOSTNAME_OVERRIDE
from node.plan.leader.services.balancing import BALANCE_LABEL
from node.state.jobs import START_ONCE
from node.state.rules.affinity import GLOBAL_LABEL, RULE_PREFIX
from node.state.rules.backups import BACKUP_LABEL
from node.state.rules.engine import DNS_LABEL
from node.state.rules.networks import NETWORKS_OF_LABEL
from node.state.rules.privileges import AGENT_LABEL, AGENT_ROLE_LABEL, PULL_LABEL
from node.state.units import START_AFTER_LABEL
from node.state.volumes.mounts import MOVE_LABEL
from node.state.volumes.single_writer import VOLUMES_LABEL
from scripts.doclib.tables import render_table

PAGE = """# Labels

<!-- Written by scripts/docs from scripts/doclib/labels.py. -->

Give a service labels with `--label`, or under `labels` in a compose file. Changing one replaces its containers.

## Data

{data}

## Placement

{placement}

With `_ne` after a rule's name, as in `host_label_ne`, the rule is reversed. With `_soft` or `_soft_ne`, the scheduler
follows it only if it can. To keep the containers of a service apart, use `container_label_ne` with the value
`io.rancher.stack_service.name=${{stack_name}}/${{service_name}}`.

## Containers

{containers}

## Hosts

Set these with `node host label`.

{hosts}
"""
SECTIONS = {
    "data": {
        f"{VOLUMES_LABEL}=shared": (
            "Several containers may write to its volumes, also in an upgrade. A known database server stays alone."
        ),
        f"{VOLUMES_LABEL}=per-host": "Each host has its own copy of the volumes, and at most one container.",
        f"{MOVE_LABEL}=always": (
            "The container may start on another host **without its data**. Each upgrade empties its anonymous volumes."
            " Removing the label keeps the named volumes and folders in use."
        ),
        f"{MOVE_LABEL}=no": "The container waits for its host, so it never runs twice.",
        f"{BACKUP_LABEL}=6h": "The backup schedule of a standalone container or sidekick. Also with `.keep`, `.mode`"
        " and `.command`, as in [`x-corral`](x-corral.md#backups).",
    },
    "placement": {
        f"{GLOBAL_LABEL}=true": "One container on each host that its rules allow.",
        f"{RULE_PREFIX}host_label=ssd=true,zone=a": "Only on hosts with all these labels.",
        f"{RULE_PREFIX}container_label=role=cache": "Only beside a container with this label.",
        f"{RULE_PREFIX}container=shop_db_1": "Only beside this container.",
        f"{BALANCE_LABEL}=yes": "Containers move by themselves when a host joins or returns.",
    },
    "containers": {
        f"{START_ONCE}=true": "The service is [a job](../guides/jobs.md).",
        f"{SIDEKICKS}=data,logs": "These services of the compose file are its sidekicks.",
        f"{START_AFTER_LABEL}=vpn:healthy": "The container starts when this one of its service is `started`, `healthy`"
        " or `completed`. `depends_on` between sidekicks sets it.",
        f"{HEALTHCHECK_LABEL}=none": "The image's `HEALTHCHECK` does not run.",
        f"{PULL_LABEL}=always": "The image comes from its registry, even if a host has a build of that name.",
        f"{HOSTNAME_OVERRIDE}=container_name": "The container's name is its hostname.",
        f"{DNS_LABEL}=true": "A container on the host's or Docker's own network can resolve services.",
        f"{NETWORKS_OF_LABEL}=shop": "A standalone container may reach this isolated stack.",
        f"{AGENT_LABEL}=true": f"With `{AGENT_ROLE_LABEL}=environment`, the container gets"
        " [an API key](metadata.md#api-keys-for-containers).",
    },
    "hosts": {
        "zone=a": "Hosts that can fail together. Containers and voters are spread over the zones.",
        f"{hosts.VOTE_LABEL}=no": "The host should not vote; `node cluster demote` and `promote` set this label.",
        f"{hosts.DATA_SEARCH_LABEL}=optional": "While the host is down, new services start without waiting for"
        " [data that it may have](../concepts/volumes.md#2-look-first).",
        f"{hosts.POOL_LABEL}=/srv/pool": "A folder on btrfs, for stacks with a [standby](../guides/standby.md).",
        f"{API_NAMES_LABEL}=h1.example.org": "Further names and addresses for the API's certificate.",
        f"{hosts.NAME_LABEL}=h1": "The host's name. Corral sets it, for use in placement rules.",
    },
}


def render_labels() -> str:
    """Return the page."""
    rows = {name: [(f"`{label}`", effect) for label, effect in labels.items()] for name, labels in SECTIONS.items()}
    return PAGE.format_map({name: render_table(("label", "effect"), each) for name, each in rows.items()})
