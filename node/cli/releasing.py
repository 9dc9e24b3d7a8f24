"""Starts releases of a stack and follows them.  The cluster carries a release out, also if the command ends."""

import uuid
from collections.abc import Sequence
from typing import Any

from node.cli.errors import CliError, abandon_flags
from node.cli.following import PollResult, follow, patience
from node.cli.output import clean, message_of
from node.cli.session import ApiSession
lazy from node.cli.client import ApiFailure

Json = dict[str, Any]

OPEN_STATES = ("deploying", "rolling-back")
WAIT_TIMEOUT = 360.0
"""Seconds to wait without progress; longer than the cluster's own deadline, so that the outcome is reported."""


def list_releases(session: ApiSession, stack: Json) -> list[Json]:
    """Fetch the releases of a stack, oldest first."""
    return session.client.list(f"{session.path('stack', stack['id'])}/releases")


def run_release(session: ApiSession, stack: Json, action: str, body: Json) -> Json:
    """Begin a release with the stack's action `release` or `restorerelease`, and go on as `follow_release`."""
    key = str(uuid.uuid4())
    body = body | {"key": key, "timeout": patience(session)}
    return follow_release(session, session.act("stack", stack["id"], action, body), key)


def follow_release(session: ApiSession, stack: Json, key: str) -> Json:
    """Wait for the end of the release with this key, and return it.  With --no-wait it may still be open.

    Raises CliError, with the log of the failed container, unless it has succeeded.
    """
    name, seen = clean(stack["name"]), set[str]()

    def poll() -> PollResult[None]:
        row = session.client.get(session.path("stack", stack["id"]), include="services")
        latest, services = row["release"], row.get("services") or ()
        if row["state"] in ("removing", "removed"):
            raise CliError(f"stack {name} was removed during its release")
        busy = (each for each in services if each["transitioning"] == "yes" or each["healthState"] == "initializing")
        lines = [clean(f" Service {each['name']}  {each['state']}: {message_of(each)}".rstrip(": ")) for each in busy]
        seen.update(lines)
        is_cleaning_up = any(each["state"] == "finishing-upgrade" for each in services)
        is_over = latest["key"] != key or (latest["state"] not in OPEN_STATES and not is_cleaning_up)
        return PollResult(None, is_over, [] if is_over else lines, milestone=len(seen))

    has_served = any(each["state"] == "succeeded" and each["key"] != key for each in list_releases(session, stack))
    undo = f"`node stack rollback {name}` takes it back" if has_served else f"`node stack rm {name}` removes the stack"
    advice = f"see `node stack releases {name}`; {undo}"
    follow(session, poll, f"the release of {name}", advice, default_timeout=WAIT_TIMEOUT)
    release = next((each for each in reversed(list_releases(session, stack)) if each["key"] == key), None)
    if release is None:
        raise CliError(f"later releases of {name} have replaced this one", try_=f"see `node stack releases {name}`")
    if release["state"] not in ("succeeded", "deploying"):
        outcome = "was superseded" if release["state"] == "superseded" else "has failed"
        what = f"release {release['number']} of {name} {outcome}"
        advice = f"remove the cause and deploy again; `node stack releases {name}` shows the history"
        if release["heldBack"]:
            advice += f", and `node stack rollback {name}` offers to take back the rest"
        raise CliError(what, clean(release["message"]), advice, log=tuple(map(clean, release["log"] or ())))
    if release["message"]:
        session.note(f"warning: {clean(release['message'])}")
    return release


def rolls_back_by_release(stack: Json) -> bool:
    """Return whether going back means restoring a release, and not rolling back an upgrade that awaits confirmation."""
    latest = stack.get("release")
    is_stepwise = latest is not None and (latest["keepsOld"] or latest["state"] == "succeeded")
    return latest is not None and not (is_stepwise and "rollback" in stack["actions"])


def restore_release(
    session: ApiSession, stack: Json, number: int | None, given_up: Sequence[str], *, yes: bool
) -> Json:
    """Roll a stack back to a release, by default the one that served last, and return the new release.

    Unless `yes` is set, the user is asked before an earlier image runs on data that a later one has used, a
    domain loses a restriction, or a scheduled job is left with a build that may be later than the release. Data
    that a service loses must be in `given_up`, or be confirmed at a terminal.
    """
    if not stack.get("release"):
        raise CliError(f"stack {clean(stack['name'])} has no releases", try_="see `node service history SERVICE`")
    body: Json = {"number": number, "abandonData": list(given_up)}
    while True:
        try:
            return run_release(session, stack, "restorerelease", body)
        except ApiFailure as failure:
            if "release" not in failure.body:
                raise
            body |= _confirm_risks(session, clean(stack["name"]), failure, body, yes=yes)


def _confirm_risks(session: ApiSession, stack: str, failure: ApiFailure, body: Json, *, yes: bool) -> Json:
    """Ask about the risks for which a rollback was refused, and return the fields with which it is accepted."""
    number, warning = failure.body["release"], clean(failure.why or "")
    if lost := failure.body.get("missing"):
        try_ = f"deploy its files with that mount; to leave the data on its host, add {abandon_flags(lost)}"
        session.confirm_loss(CliError(warning, try_=try_), lost, yes=yes)
        return {"number": number, "abandonData": [*body["abandonData"], *lost]}
    if failure.body.get("risksData"):
        warning += f"; `node volume backup {stack}` saves the data first"
    session.note(f"warning: {warning}")
    session.confirm(f"Roll {stack} back to release {number}?", yes=yes)
    return {"number": number, "downgrade": True}


def describe_release(stack: Json, release: Json) -> str:
    """Return the closing line of a command that has made a release."""
    what = f"release {release['number']} of {clean(stack['name'])}"
    what += f", a rollback to release {release['restores']}," if release["restores"] else ""
    return f"{what} {'is serving' if release['state'] == 'succeeded' else 'is being deployed'}"
