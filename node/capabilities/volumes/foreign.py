"""Access check for foreign volumes: named volumes that this cluster has not created.

Such a volume may hold the programs or keys of a privileged container outside Corral. The check never asks which
containers mount it, since an attacker could wait until they are recreated. See docs/concepts/security.md, "Foreign
volumes".
"""

from collections.abc import Iterable
from itertools import filterfalse

from node.model import Container, Service, State
from node.ports import Engine, EngineError
from node.runtime.checkpoints import with_checkpoints
from node.state.protection import trusted_volumes_of
from node.state.rules.privileges import ANONYMOUS_VOLUME


async def check_foreign_volumes(engine: Engine, state: State, environment_id: int, names: Iterable[str]) -> None:
    """Raise EngineError if an environment without host privileges may not use one of the volumes `names` on this host.

    It may use a foreign volume while it has a service or container that got the volume from a privileged user.
    """
    wanted = set(filterfalse(ANONYMOUS_VOLUME.fullmatch, names))  # The state refuses those of other containers.
    if not wanted or not state.environments[environment_id].is_confined:
        return
    if not (foreign := wanted & {each.name for each in await engine.list_volumes() if not each.is_own}):
        return
    alone = (row for row in state.containers.values() if row.service_id is None)
    rows: list[Service | Container] = [*state.services.values(), *alone]
    live = (row for row in rows if row.environment_id == environment_id and row.removed is None)
    async for trusted in with_checkpoints(map(trusted_volumes_of, live)):
        foreign -= trusted
    if foreign:
        raise EngineError(
            "invalid",
            f"the volume {min(foreign)} was created outside Corral, and this environment has no host privileges: "
            "use another name, or ask an administrator to create a service or container with that volume",
        )
