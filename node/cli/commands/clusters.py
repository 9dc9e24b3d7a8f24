"""`cluster`: show the Raft group as this node sees it, and manage its leader and voters."""

from typing import Any

import click

from node.cli.commands import key_rotations as key_rotations, rotations  # The first adds commands to the second.
from node.cli.commands.authority import rejoin, rotate_ca
from node.cli.completing import complete_names
from node.cli.errors import with_program_name
from node.cli.lazy import CliGroup
from node.cli.options import connection_options, output_options
from node.cli.output import Column, clean, paint, render_table
from node.cli.session import CLUSTER, ApiSession, open_access_alarms, pass_session

VOTE_LABEL = "corral.vote"
"""The host label that marks a host as preferred (`yes`) or unwanted (`no`) as a Raft voter."""
TRANSFER_TIMEOUT = 15.0
Json = dict[str, Any]


@click.group("cluster", cls=CliGroup, examples=("node cluster status", "node cluster transfer-leader h2"))
def command() -> None:
    """Show leader and voters, transfer leadership, choose voters, rotate keys."""


@command.command("status", examples=("node cluster status", "node cluster status --json"))
@output_options()
@connection_options()
@pass_session
def status(session: ApiSession) -> None:
    """Show term, leader, voters, learners, who lags, the latest snapshot, and what is wrong.

    Only the leader knows how far behind each member is; other nodes do not show it.
    """
    session.client.warns_if_stale = False  # The output below already reports staleness.
    cluster = session.client.get(CLUSTER)
    session.printer.one(
        cluster, render_raft_status(cluster, colour=session.printer.colour, width=session.printer.width)
    )


@command.command("transfer-leader", examples=("node cluster transfer-leader", "node cluster transfer-leader h2"))
@click.argument("host", required=False, shell_complete=complete_names("host"))
@connection_options()
@pass_session
def transfer_leader(session: ApiSession, host: str | None) -> None:
    """Transfer leadership to HOST, or to the best other voter; writes wait a moment, none is lost."""
    body = {} if host is None else {"hostId": session.find("host", host).id}
    session.client.post(f"{CLUSTER}/?action=transferleader", body, timeout=TRANSFER_TIMEOUT)
    cluster = session.client.get(CLUSTER)
    click.echo(f"{_name_of(cluster, cluster.get('leader'))} leads")


@command.command("promote", examples=("node cluster promote h4", "node cluster promote h4 --url http://h2:8080"))
@click.argument("host", shell_complete=complete_names("host"))
@connection_options()
@pass_session
def promote(session: ApiSession, host: str) -> None:
    """Prefer HOST as a voter; if there are enough voters already, it replaces one of them.

    `node host label HOST corral.vote-` lets the cluster choose again.
    """
    _set_vote(session, host, "yes", "is preferred as a voter")


@command.command("demote", examples=("node cluster demote h2", "node cluster demote h2 --url http://h1:8080"))
@click.argument("host", shell_complete=complete_names("host"))
@connection_options()
@pass_session
def demote(session: ApiSession, host: str) -> None:
    """Take the vote of HOST away as soon as another host can take it.

    `node host label HOST corral.vote-` lets the cluster choose again.
    """
    _set_vote(session, host, "no", "does not vote once another host can")


@command.command("contact", examples=("node cluster contact 192.0.2.1", "node cluster contact 192.0.2.2:9000"))
@click.argument("addresses", metavar="ADDRESS[:PORT]...", nargs=-1, required=True)
@connection_options()
@pass_session
def contact(session: ApiSession, addresses: tuple[str, ...]) -> None:
    """Tell this node where other hosts are, after all addresses have changed.

    It needs no leader.  One address is enough: hosts pass on what they know.  PORT is the peer port; default: that of
    this host.
    """
    session.client.warns_if_stale = False
    session.client.post(f"{CLUSTER}/?action=contact", {"addresses": list(addresses)})
    click.echo(with_program_name("this node looks for its cluster there; `node status` shows whom it reaches"))


rotations.command.add_command(rotate_ca)
command.add_command(rotations.command)
command.add_command(rejoin)


def _set_vote(session: ApiSession, host: str, vote: str, done: str) -> None:
    found = session.find("host", host)
    labels = {**(found.row.get("labels") or {}), VOTE_LABEL: vote}
    session.client.put(session.path("host", found.id), {"labels": labels})
    click.echo(f"{found.names[0]} {done} (label {VOTE_LABEL}={vote})")


def _name_of(cluster: Json, node: str | None) -> str:
    members = cluster.get("members") or ()
    name = next((each.get("hostName") for each in members if each["nodeId"] == node), None)
    return str(name or node or "none")


def _lag_of(row: Json) -> str | None:
    return None if row.get("lag") is None else str(row["lag"])


def _last_contact_of(row: Json) -> str | None:
    return None if row.get("heardAgo") is None else f"{row['heardAgo'] / 1000:.1f} s"


def describe_failure_tolerance(cluster: Json) -> str:
    """Return a phrase that says how many more voters may fail without losing the quorum.

    `cluster` is the API's JSON for the cluster. An example of the result is `1 more of the voters`.
    """
    spare = cluster["spareVoters"]
    return "too many voters have failed" if spare < 0 else f"{spare or 'no'} more of the voters"


def render_raft_status(cluster: Json, *, colour: bool, width: int | None = None) -> str:
    """Render the Raft group as a summary, its alarms and a table of members."""
    made = f", made {cluster['snapshotted']}" if cluster.get("snapshotted") else ""
    named = {
        "Leader": _name_of(cluster, cluster.get("leader")) if cluster.get("leader") else "none known",
        "Term": str(cluster.get("term")),
        "Voters": " ".join(sorted(_name_of(cluster, node) for node in cluster.get("voters") or ())),
        "May fail": describe_failure_tolerance(cluster),
        "Learners": " ".join(sorted(_name_of(cluster, node) for node in cluster.get("learners") or ())) or "-",
        "This node": f"{_name_of(cluster, cluster.get('nodeId'))}, {cluster.get('role')}",
        "Applied": f"{cluster.get('appliedIndex')} of {cluster.get('commitIndex')} committed",
        "Snapshot": f"at {cluster.get('snapshotIndex')}{made}",
        "Stale since": str(cluster.get("staleSince") or "-"),
    }
    lines = [f"{name:<12} {clean(value)}" for name, value in named.items()]
    alarms = [clean(str(text)) for text in (*(cluster.get("alarms") or ()), *open_access_alarms(cluster))]
    lines += [paint(text, "alarm") if colour else f"!! {text}" for text in alarms]
    columns = [
        Column("MEMBER", lambda row: row.get("hostName") or row["nodeId"][:8]),
        Column("VOTE", lambda row: "leader" if row["nodeId"] == cluster.get("leader") else row.get("role")),
        Column("STATUS", lambda row: row.get("status"), is_state=True),
        Column("LAG", _lag_of),
        Column("HEARD", _last_contact_of),
        Column("SENDING", lambda row: row.get("replication")),
    ]
    return "\n".join([*lines, "", render_table(columns, cluster.get("members") or [], colour=colour, width=width)])
