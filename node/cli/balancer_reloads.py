"""Waits until HAProxy has loaded a change on every host, so that exit code 0 means that the change is in effect."""

from typing import Any

from node.cli.errors import CliError
from node.cli.following import PollResult, follow
from node.cli.output import clean
from node.cli.session import ApiSession

Json = dict[str, Any]


def wait_for_reload(session: ApiSession, balancer_id: str, *, only_routes: bool = False) -> None:
    """Wait until a load balancer serves what the cluster has accepted so far, and warn of hosts that are down.

    Raises CliError if HAProxy refuses its configuration. With `only_routes`, refused custom lines do not count.
    """
    if not session.settings.wait:
        return
    wanted_index = 0

    def poll() -> PollResult[list[Json]]:
        nonlocal wanted_index
        status = session.client.get(f"{session.path('lb', balancer_id)}/status")
        wanted_index, configs = wanted_index or status.get("index", 0), status.get("configs", [])
        late = ", ".join(each["hostName"] for each in configs if each["hostUp"] and each["index"] < wanted_index)
        return PollResult(configs, not late, [clean(f"waiting for HAProxy on {late}")] if late else ())

    for each in follow(session, poll, "the reload", "see `node lb ls`"):
        host = clean(each["hostName"])
        if not each["hostUp"]:
            session.note(f"warning: {host} is down or cut off; if visitors reach it, it serves without this change")
        elif each["refusal"] and not (only_routes and each["hasRoutes"]):
            raise CliError(f"the change is stored, but not in effect on {host}", clean(each["refusal"]), "correct it")


def wait_for_domains(session: ApiSession) -> None:
    """Wait until the environment's built-in balancer, if there is one, serves the domains as they are now."""
    for row in session.list("lb", removed_null=""):
        if row["builtIn"]:
            wait_for_reload(session, row["id"], only_routes=True)


def wait_for_stack_routes(session: ApiSession, stack_id: str) -> None:
    """Wait until the load balancers and the domains of a stack are served as they are now."""
    for row in session.list("lb", removed_null=""):
        if row["environmentId"] == stack_id:
            wait_for_reload(session, row["id"])
        elif row["builtIn"] and any(each["environmentId"] == stack_id for each in session.list("domain")):
            wait_for_reload(session, row["id"], only_routes=True)
