"""The words and the advice of `node compose` for a plan that the cluster finds impossible."""

from node.cli.compose.stack import RemoteStack, busy_service_advice
from node.cli.errors import CliError, abandon_flags
from node.cli.output import clean
from node.compose.plan import DataLossError, PlanError

_IMPOSSIBLE = {
    "hyphens": "{} cannot be the name of a new service",
    "port": "service {} cannot publish its port",
    "version": "service {} cannot be upgraded",
}
_MISSING = {
    "no secret": ("the external secret {} is missing", "`node secret create {} FILE`"),
    "no certificate": ("Failed to find certificate {}", "`node certificate ls` lists them"),
}


def explain_plan_error(stack: RemoteStack, error: PlanError) -> CliError:
    """Convert a PlanError into a CliError with advice."""
    name = error.name
    match error.reason:
        case "no service":
            return stack.missing(name)
        case "no secret" | "no certificate":
            what, try_ = _MISSING[error.reason]
            return CliError(what.format(name), try_=try_.format(name))
        case "no link target":
            try_ = "create it first; a service of another stack is written STACK/SERVICE, as in `node service ls`"
            return CliError(f"Failed to find service to link to: {name}", try_=try_)
        case "removing":
            try_ = "run this again when `node service ls` lacks it"
            return CliError(f"service {name} is being removed", try_=try_)
        case "busy":
            stack.refresh()
            row = stack.require(name)
            what = f"Service {name} must be state=active or inactive to upgrade, currently: state={row['state']}"
            return CliError(what, try_=busy_service_advice(row))
        case "data":
            assert isinstance(error, DataLossError)
            why, try_ = clean(f"the files no longer give it {error.why}"), _advice_on_loss(error)
            return CliError(f"service {name} would start without its data", why, try_)
        case "hyphens" | "port" | "version":
            return CliError(_IMPOSSIBLE[error.reason].format(name), error.why, error.advice)
        case "immutable":
            try_ = f"give it a new name in the file and run `upgrade {name} NEW`; or `rm {name}`, then `up`"
            return CliError(f"service {name} cannot be upgraded in place", error.why, try_)


def _advice_on_loss(error: DataLossError) -> str:
    ways = ["keep the mount: see `diff`, and check the folder, variables and -f of this command"]
    if commands := " and ".join(f"`node volume rename {old} {new}`" for old, new in error.renames.items()):
        ways.append(clean(f"if you have only renamed or moved it, run {commands}, and the data follows"))
    return "; ".join((*ways, f"to go on without that data, which stays on its host, add {abandon_flags(error.names)}"))
