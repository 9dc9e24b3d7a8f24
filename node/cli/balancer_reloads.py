"""Waits until HAProxy has loaded a change on every host, so that exit code 0 means that the change is in effect."""

import time
from collections.abc import Collection
from typing import Any

from node.cli.errors import CliError
from node.cli.following import PROGRESS_DELAY, PollResult, follow
from node.cli.output import clean, message_of
from node.cli.session import ApiSession

Json = dict[str, Any]
_BUILT_IN = "corral-domains/balancer"


def wait_for_reload(session: ApiSession, balancer_id: str, *, only_routes: bool = False) -> None:
    """Wait until a load balancer serves what the cluster has accepted so far, and warn of hosts that are down.

    Raises CliError if HAProxy refuses its configuration. With `only_routes`, refused custom lines do not count.
    """
    if not session.settings.wait:
        return
    wanted_index, quiet_until = 0, time.monotonic() + PROGRESS_DELAY

    def poll() -> PollResult[list[Json]]:
        nonlocal wanted_index
        status = session.client.get(f"{session.path('lb', balancer_id)}/status")
        wanted_index, configs = wanted_index or status["index"], status["configs"]
        late = ", ".join(each["hostName"] for each in configs if each["hostUp"] and each["index"] < wanted_index)
        why = clean(f"waiting for HAProxy on {late}")
        return PollResult(configs, not late, [why] if late and time.monotonic() > quiet_until else (), why)

    for each in follow(session, poll, "the reload", "see `node lb ls`"):
        host = clean(each["hostName"])
        if not each["hostUp"]:
            session.note(f"warning: {host} is down or cut off; if visitors reach it, it serves without this change")
        elif each["refusal"] and not (only_routes and each["hasRoutes"]):
            raise CliError(f"the change is stored, but not in effect on {host}", clean(each["refusal"]), "correct it")


def wait_for_domains(session: ApiSession, *, is_needed: bool = True) -> None:
    """Wait until the environment's built-in balancer serves the domains as they are now.

    If it `is_needed`, it must also come up on some host first; only one that a user has stopped is merely a warning.
    """
    if not session.settings.wait:
        return

    def poll() -> PollResult[Json | None]:
        row = next((each for each in session.list("lb", removed_null="") if each["builtIn"]), None)
        if not is_needed or (row is not None and (_is_stopped(row) or _runs_somewhere(session, row))):
            return PollResult(row, True)
        why = message_of(row) if row else ""
        return PollResult(row, False, [f"waiting for the built-in balancer to start{why and ': '}{why}"])

    advice = f"see `node domain ls`; if another proxy serves these domains, `node service stop {_BUILT_IN}`"
    row = follow(session, poll, "the start of the balancer", advice)
    if row is not None and not _is_stopped(row):
        wait_for_reload(session, row["id"], only_routes=True)
    elif is_needed:
        session.note(f"warning: no domain is served until `node service start {_BUILT_IN}`")


def _is_stopped(balancer: Json) -> bool:
    return balancer["state"] in ("inactive", "deactivating")


def _runs_somewhere(session: ApiSession, balancer: Json) -> bool:
    status = session.client.get(f"{session.path('lb', balancer['id'])}/status")
    return any(each["hostUp"] for each in status["configs"])


def wait_for_domains_of(session: ApiSession, ids: Collection[str], *, may_have_lost_some: bool = False) -> None:
    """Wait until the domains of the services or stacks with these ids are served, if they have or had any."""
    rows = session.list("domain") if session.settings.wait else ()
    has_domains = any(row["serviceId"] in ids or row["environmentId"] in ids for row in rows)
    if has_domains or may_have_lost_some:
        wait_for_domains(session, is_needed=has_domains)


def wait_for_stack_routes(session: ApiSession, stack_id: str) -> None:
    """Wait until the load balancers and the domains of a stack are served as they are now."""
    for row in session.list("lb", removed_null=""):
        if row["environmentId"] == stack_id:
            wait_for_reload(session, row["id"])
    wait_for_domains_of(session, [stack_id], may_have_lost_some=True)
