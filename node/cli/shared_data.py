"""Repeats the cluster's notices about data with several writers to the user who has just deployed one of them."""

from collections.abc import Collection

from node.cli.errors import CliError
from node.cli.output import clean
from node.cli.session import ApiSession


def warn_of_shared_data(session: ApiSession, names: Collection[str]) -> None:
    """Print the notices that concern one of the stacks, services (`stack/service`) or containers `names`."""
    try:
        problems = session.client.list(f"{session.scope}/problems") if names else []
    except CliError:
        return  # The deployment has succeeded, and a Rancher server has no problem list.
    prefixes = tuple(f"{name.lower()}/" for name in names)
    for each in problems:
        if each["kind"] == "shared-data" and any(f"{name.lower()}/".startswith(prefixes) for name in each["affects"]):
            session.note(clean(f"warning: {each['what']}: {each['advice']}"))
