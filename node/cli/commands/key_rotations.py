"""`cluster rotate gossip` and `cluster rotate sessions`: rotate the gossip and session keys.

Both run the same rotation. `gossip` keeps existing login sessions valid, and `sessions` revokes them.

The gossip key encrypts the hosts' membership protocol, and the session key signs users' login sessions.
"""

from typing import Any

from node.cli.commands.rotations import command, confirm_rotation, follow_rotation, read_cluster, rotation_options
from node.cli.output import clean
from node.cli.session import CLUSTER, ApiSession, pass_session
from node.lists import abbreviate

Json = dict[str, Any]

FIELD = "keyRotation"
"""The field of the API's cluster resource that holds the status of the rotation."""
MAX_NAMED = 8
"""Most host names in one message."""
_STEPS = {"install": "step 1 of 2, hosts install the new key", "use": "step 2 of 2, hosts use the new key"}
_SESSIONS = {
    "gossip": "Sessions go on: the key that signed them is accepted for 16 more hours.",
    "sessions": "All sessions end at once: everybody has to log in again.",
}
_API_KEYS = {
    "gossip": "API keys, the keys of containers and secrets stay as they are.",
    "sessions": "The API keys of running containers end: remove these containers, and their services make new ones. "
    "A git deployment that is under way must be repeated. Other API keys and secrets stay as they are.",
}


@command.command("gossip", examples=("node cluster rotate gossip", "node cluster rotate gossip --yes --json"))
@rotation_options
@pass_session
def gossip(session: ApiSession, yes: bool, dry_run: bool) -> None:
    """Replace the keys of gossip and sessions; users stay logged in.

    The cluster does this by itself after a host was removed.  Hosts that are off get the new keys when they are back.
    """
    _rotate(session, "gossip", yes=yes, dry_run=dry_run)


@command.command("sessions", examples=("node cluster rotate sessions", "node cluster rotate sessions --dry-run"))
@rotation_options
@pass_session
def sessions(session: ApiSession, yes: bool, dry_run: bool) -> None:
    """Replace the keys of gossip and sessions, and log everybody out.

    Do this after you have removed a host that you do not trust.  It could derive the API keys of containers, so
    these end too.  Other API keys stay valid.
    """
    _rotate(session, "sessions", yes=yes, dry_run=dry_run)


def _rotate(session: ApiSession, cause: str, *, yes: bool, dry_run: bool) -> None:
    cluster = read_cluster(session)
    before = cluster[FIELD]
    is_begun = before["due"] == cause or (before["cause"] == cause and before["step"] != "done")
    effects = [
        "This rotation is under way already." if is_begun else "All hosts get new keys for gossip and sessions.",
        _SESSIONS[cause],
        _API_KEYS[cause],
        *_describe_down_hosts(before),
    ]
    if not confirm_rotation(session, effects, yes=yes or is_begun, dry_run=dry_run):
        return
    if not is_begun:
        cluster = session.client.post(f"{CLUSTER}/?action=rotate{cause}")
    number = cluster[FIELD]["number"] + (cluster[FIELD]["due"] in (cause, "sessions"))
    after = follow_rotation(session, lambda each: _describe(each[FIELD], number))[FIELD]
    message = "the rotation has begun" if _describe(after, number) else "the old gossip key is retired"
    session.printer.one({"id": number, **after}, clean(message))


def _describe(rotation: Json, number: int) -> list[str]:
    """Return what the rotation with this number waits for; nothing once it is done."""
    if rotation["number"] < number:
        return ["waiting for the leader" if rotation["step"] == "done" else "waiting for an earlier rotation"]
    if rotation["number"] > number or rotation["step"] == "done":
        return []
    return [f"{_STEPS[rotation['step']]}: waiting for {abbreviate(rotation['waitingFor'], MAX_NAMED) or 'the leader'}"]


def _describe_down_hosts(rotation: Json) -> list[str]:
    down = abbreviate(rotation["down"], MAX_NAMED)
    return [f"These hosts are down, and follow when they are back: {down}."] if down else []
