"""Repeats the cluster's notices about data with several writers to the user who has just deployed one of them."""

from collections.abc import Collection
from http import HTTPStatus

from node.cli.errors import CliError
from node.cli.output import clean
from node.cli.session import ApiSession
lazy from node.cli.client import ApiFailure


def warn_of_shared_data(session: ApiSession, names: Collection[str]) -> None:
    """Print the notices that concern one of the stacks, services (`stack/service`) or containers `names`."""
    try:
        problems = session.client.list(f"{session.scope}/problems") if names else []
    except CliError as error:
        # The deployment itself has succeeded. A Rancher server has no problem list, and a deploy key may not read it.
        if not isinstance(error, ApiFailure) or error.status not in (HTTPStatus.NOT_FOUND, HTTPStatus.FORBIDDEN):
            session.note(clean(f"warning: not checked for data with several writers ({error}): see `node problems`"))
        return
    prefixes = tuple(f"{name.lower()}/" for name in names)
    for each in problems:
        if each["kind"] == "shared-data" and any(f"{name.lower()}/".startswith(prefixes) for name in each["affects"]):
            session.note(clean(f"warning: {each['what']}: {each['advice']}"))
