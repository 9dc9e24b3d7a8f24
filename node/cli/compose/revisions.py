"""Gives each value of a project's secrets, configs and copied files a secret of its own, so that it can be rolled back.

The first value has the plain name, and later *revisions* are called `NAME.r2`, `NAME.r3` and so on. A new value thereby
changes the launch config, and reaches containers by an upgrade. A secret with a name that is not the stack's may be
shared with other stacks, and is updated in place.
"""

import re
from dataclasses import replace

from node.cli.compose.stack import RemoteStack
from node.compose.project import Project, with_launches, with_secret_names
from node.state.units import launches_of

_REVISION = re.compile(r"(.+)\.r([0-9]{1,9})")


def base_name(secret: str) -> str:
    """Return the name of a secret without the number of its revision."""
    return found[1] if (found := _REVISION.fullmatch(secret)) else secret


def _revision(secret: str) -> int:
    return int(found[2]) if (found := _REVISION.fullmatch(secret)) else 1


def own_secrets(project: Project) -> dict[str, bytes]:
    """Return the values that the project gives to secrets of its own stack, by name."""
    prefixes = (f"{project.name}_", f"{project.name}.copy.", f"{project.name}.files.")
    return {name: value for name, value in project.secrets.items() if value is not None and name.startswith(prefixes)}


def with_revisions(project: Project, stack: RemoteStack, *, is_release: bool) -> Project:
    """Return the project with the names under which the cluster has, or will have, the values of its secrets.

    Outside a release, a changed value replaces that of the revision in use, except for project files, whose key must
    stay as long as their image. Those never return to an older revision either: hosts take that for a rollback.
    """
    launches = (launch for each in stack.configs() for launch in launches_of(each.launch, each.sidekicks))
    in_use, names = {name for launch in launches for name in launch.secret_names}, {}
    for name, value in own_secrets(project).items():
        known = [each for each in stack.secrets if name in (each, base_name(each))]
        known.sort(key=lambda each: (each in in_use, _revision(each)), reverse=True)
        if known and (is_release or name.startswith(f"{project.name}.files.")):
            last = max(map(_revision, known))
            if name.startswith(f"{project.name}.files."):
                known = [each for each in known if each in in_use or _revision(each) == last]
            names[name] = next((each for each in known if stack.has_secret(each, value)), f"{name}.r{last + 1}")
        elif known:
            names[name] = known[0]
    project = with_launches(project, lambda service, launch: with_secret_names(launch, names))
    return replace(project, secrets={names.get(name, name): value for name, value in project.secrets.items()})
