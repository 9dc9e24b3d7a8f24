"""What `node compose` checks and says about a project's data before it creates a stack, service or container."""

import json
from collections.abc import Sequence

from node.cli.compose.stack import RemoteStack
from node.cli.errors import CliError
from node.cli.output import clean
from node.compose.plan import PlanEntry
from node.state.rules.engine import NO_CREATE, required_sources
from node.state.units import launches_of
lazy from node.cli.client import ApiFailure


def check_required_sources(stack: RemoteStack, plan: Sequence[PlanEntry]) -> None:
    """Raise CliError if `plan` mounts an external volume, or a folder that must exist, which no host has.

    The API would refuse only that service, after the stack and others are created. So it is asked in a dry run first.
    """
    configs = (each.wanted.config for each in plan if each.wanted and each.steps.keys() & {"create", "upgrade"})
    launches = (launch for each in configs for launch in launches_of(each.launch, each.sidekicks))
    if not (names := sorted({name for each in launches for name in required_sources(each)})):
        return
    mounts = [f"{name}:/{number}:ro,{NO_CREATE}" for number, name in enumerate(names)]
    volumes = {name: {"name": name} for name in names if not name.startswith("/")}
    file = json.dumps({"services": {"check": {"image": "none", "volumes": mounts}}, "volumes": volumes})
    body = {"name": stack.name, "dockerCompose": file.replace("$", "$$")}
    try:
        stack.session.client.post(stack.session.path("stack"), body, params={"dryRun": "true"})
    except ApiFailure as error:  # Other refusals are about this stand-in, such as that its name is taken.
        if (error.code, error.body.get("fieldName")) == ("InvalidReference", "dataVolumes"):
            what, _, advice = clean(error.body["detail"]).rpartition(": ")
            raise CliError(what, try_=advice) from None
