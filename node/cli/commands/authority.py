"""`cluster rotate ca`, and `host readmit` and `cluster rejoin`, which bring back a locked-out host.

A host is locked out when it has no valid certificate. The Raft voters hold the CA's private key.
"""

import json
from dataclasses import replace
from typing import Any

import click

from node.cli import contexts
from node.cli.commands.rotations import confirm_rotation, follow_rotation, read_cluster, rotation_options
from node.cli.completing import complete_names
from node.cli.errors import CliError
from node.cli.lazy import CliCommand
from node.cli.names import NamedRow, candidates_of, pick
from node.cli.options import connection_options, output_options
from node.cli.output import clean
from node.cli.reach import parse_url
from node.cli.session import CLUSTER, ApiSession, pass_session
lazy from node.cli.client import fetch_join_info
lazy from node.cli.trust import have_same_subjects, read_authority

Json = dict[str, Any]

_yes = click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation; required without a terminal.")
_dry_run = click.option("--dry-run", is_flag=True, help="Show what would happen, and change nothing.")


@click.command("ca", cls=CliCommand, examples=("node cluster rotate ca", "node cluster rotate ca --without h3 --yes"))
@click.option("--without", multiple=True, metavar="HOST", help="Do not wait for this host; it is locked out then.")
@rotation_options
@pass_session
def rotate_ca(session: ApiSession, without: tuple[str, ...], yes: bool, dry_run: bool) -> None:
    """Replace the cluster's CA and all its certificates, for instance after a voter was removed.

    It waits for hosts that are off; they catch up when they return.
    """
    cluster = read_cluster(session)
    left_out = [_find_host(cluster, each) for each in without]
    is_new = cluster["authority"]["phase"] == "done"
    if is_new or left_out or dry_run:
        if not confirm_rotation(session, _effects(cluster, left_out, is_new=is_new), yes=yes, dry_run=dry_run):
            return
        session.client.post(f"{CLUSTER}/?action=rotateca", {"without": [each.id for each in left_out]})
    cluster = follow_rotation(session, lambda now: list(filter(None, [now["authority"]["progress"]])))
    follow_ca(session, cluster)
    authority = cluster["authority"]
    lines = [*([] if authority["progress"] else [f"the CA is now {cluster['caDigest']}"]), *authority["advice"]]
    session.printer.one({**authority, "caDigest": cluster["caDigest"]}, "\n".join(map(clean, lines)))


def _effects(cluster: Json, left_out: list[NamedRow], *, is_new: bool) -> list[str]:
    named = {each.id for each in left_out} | {*cluster["authority"]["without"]}
    off = [each for each in cluster["members"] if each["hostId"] and each["status"] != "alive"]
    return [
        "All hosts get certificates of a new CA, then refuse the old one." if is_new else "A rotation is under way.",
        "All join tokens end. Clients that name the CA by its digest need the new one.",
        *(f"It waits for {each['hostName']}, which is off." for each in off if each["hostId"] not in named),
        *(f"Unless {each.names[0]} is back in time, it needs `node host readmit`." for each in left_out),
    ]


def _find_host(cluster: Json, text: str) -> NamedRow:
    """Find a host of any environment."""
    rows = [{**each, "id": each["hostId"], "name": each["hostName"]} for each in cluster["members"] if each["hostId"]]
    return pick(candidates_of(rows), text, "host")


def follow_ca(session: ApiSession, cluster: Json) -> None:
    """After a completed CA rotation, make the CLI's saved connection context trust the new CA instead of the old.

    `cluster` is the API's cluster resource, which carries the new CA certificate. That certificate can be trusted
    because it came over a connection that was verified with the old CA.
    """
    authority, target = cluster.get("authority"), session.target
    if not authority or authority["phase"] != "done" or not target.base.startswith("https:"):
        return
    used = session.saved_context
    if used is None or used.ca is None or used.ca != target.authority or authority["certificate"] in used.ca:
        return
    if have_same_subjects(used.ca, authority["certificate"]):  # Else the host shows the operator's own certificate.
        changed = session.saved.put(replace(used, ca=authority["certificate"]))
        contexts.save(contexts.config_file(session.variables), changed)
        session.note(f"the CA is new, {clean(cluster['caDigest'])}: context {used.name} now trusts only that")


@click.command("readmit", cls=CliCommand, examples=("node host readmit h3", "node host readmit h3 --yes"))
@click.argument("host", shell_complete=complete_names("host"))
@_yes
@_dry_run
@output_options()
@connection_options()
@pass_session
def readmit(session: ApiSession, host: str, yes: bool, dry_run: bool) -> None:
    """Let a host return whose certificate has expired, or that has missed a rotation of the CA.

    It keeps its identity, containers and volumes.
    """
    cluster = read_cluster(session)
    found = _find_host(cluster, host)
    name = clean(found.names[0])
    asks = [alarm for alarm in cluster["alarms"] if f"`node host readmit {name}`" in alarm]
    effect = f"For an hour, the machine with the data folder of {name} can get a certificate, and be that host again."
    if not confirm_rotation(session, [*asks, effect], yes=yes, dry_run=dry_run):
        return
    cluster = session.client.post(f"{CLUSTER}/?action=readmit", {"hostId": found.id})
    command = clean(f"node cluster rejoin {cluster['authority']['memberUrl']} {cluster['caDigest']}")
    text = f"{name} may return. If `node status` there speaks of another CA, run this there:\n  {command}"
    session.printer.one({"hostId": found.id, "command": command}, text)


@click.command(
    "rejoin", cls=CliCommand, examples=("node cluster rejoin http://h1:8080 sha256:…", "node cluster rejoin")
)
@click.argument("member", metavar="[URL", required=False)
@click.argument("digest", metavar="DIGEST]", required=False)
@_yes
@_dry_run
@output_options()
@connection_options()
@pass_session
def rejoin(session: ApiSession, member: str | None, digest: str | None, yes: bool, dry_run: bool) -> None:
    """On a host that is locked out: trust the CA with this DIGEST, as `node host readmit` prints it.

    Without arguments a voter signs its own certificate. That is for a cluster whose voters were all off for months.
    """
    if session.target.socket is None:
        raise CliError("only root on a host can make it rejoin", try_="run this on that host, without --url or context")
    if member is not None and not (digest or "").startswith("sha256:"):
        raise click.UsageError("give the digest of the CA after the URL, as `node host readmit` prints it")
    body = {} if member is None or digest is None else {"joinInfo": _fetch_verified(member, digest)}
    effect = f"This host trusts the CA {digest}, and asks to return." if body else "This host signs for itself."
    if confirm_rotation(session, [effect], yes=yes, dry_run=dry_run):
        cluster = session.client.post(f"{CLUSTER}/?action=rejoin", body)
        session.printer.one(cluster, "this host asks to return; see `node status`" if body else "it has a certificate")


def _fetch_verified(url: str, digest: str) -> str:
    """Return a member's `GET /v1/join` with nothing in its CA but the certificate that has this digest."""
    try:
        info = json.loads(fetch_join_info(parse_url(url).base))
        return json.dumps({**info, "ca": read_authority(digest, lambda: str(info["ca"]))})
    except ValueError, KeyError, TypeError, RecursionError:
        raise CliError(f"what answers at {url} is not a Corral node", try_="use the URL of a host's API") from None
