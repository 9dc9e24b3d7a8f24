"""Manages Corral's own containers when it runs from its image: the node's, and one for each *part*.

A part here is a process that must outlive the node: the DNS server or the tunnel.  None of these containers has a
cluster label, so the agent does not list them, and no request can reach them.  Run as a program, `PART SOCKET COMMAND…`
starts the container of a part; see `node.installation.container.launcher`.
"""

import re
import secrets
import socket
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import docker
import docker.errors

from node.engine.client import DEFAULT_URL, open_docker
from node.installation.container import LEFT, MEMBERSHIP
from node.plan.host.spec import CLUSTER_LABEL
from node.ports import EngineError

ROLE_LABEL = "io.corral.role"
"""Label with a container's role: "node", as set by the image, or the name of a part."""
START_TIMEOUT = 300.0
"""Seconds to wait for a part to listen; callers have their own timeouts."""
EXEC_EXIT_TIMEOUT = 5.0
"""Seconds that `finish_leave` waits for `docker exec` sessions in this container to end."""
_OWN_ID = re.compile(r"/([0-9a-f]{64})/hostname /etc/hostname ")


def _own_id() -> str:
    if found := _OWN_ID.search(Path("/proc/self/mountinfo").read_text(errors="replace")):
        return found[1]
    raise EngineError("invalid", "this is not a container of Docker, or another file is mounted on its /etc/hostname")


def inspect_self(url: str = DEFAULT_URL) -> Mapping[str, Any]:
    """Return Docker's description of the container of this process; raises EngineError."""
    with open_docker(url) as client:
        return dict(client.inspect_container(_own_id()))


def disable_own_restart(url: str = DEFAULT_URL) -> None:
    """Tell Docker not to start the container of this process again; raises EngineError."""
    with open_docker(url) as client:
        _never_restart(client, _own_id())


def _never_restart(client: docker.APIClient, external_id: str) -> None:
    policy: Any = {"Name": "no"}
    client.update_container(external_id, restart_policy=policy)


def retire() -> None:
    """Remove the parts' containers, and turn off the restart policy of the node's container.

    Called after this host has left the cluster. Raises EngineError.
    """
    with open_docker() as client:
        for row in client.containers(all=True, filters={"label": [ROLE_LABEL]}):
            if CLUSTER_LABEL in row["Labels"]:
                continue  # A user's container of our image.
            with suppress(docker.errors.NotFound):
                if row["Labels"][ROLE_LABEL] == "node":
                    _never_restart(client, row["Id"])
                else:
                    client.remove_container(row["Id"], force=True)


def finish_leave() -> None:
    """Record that this node has left, and wait for `docker exec … leave`, which the container's exit would kill."""
    MEMBERSHIP.write_text(LEFT)
    give_up_at = time.monotonic() + EXEC_EXIT_TIMEOUT
    while inspect_self().get("ExecIDs") and time.monotonic() < give_up_at:
        time.sleep(0.1)


def part_config(part: str, node: Mapping[str, Any], control: Path, command: Sequence[str]) -> dict[str, Any]:
    """Return Docker's configuration for a part of the inspected container `node`; it gets only what it needs."""
    host: dict[str, Any] = {
        "NetworkMode": "host",
        "PidMode": "host",  # The daemon finds the process, and ends it if it hangs.
        "CapDrop": ["ALL"],
        "ReadonlyRootfs": True,
        "SecurityOpt": ["no-new-privileges"],
        "LogConfig": {"Type": "json-file", "Config": {"max-size": "1m", "max-file": "2"}},
    }
    if part == "dns":
        folders = {control.parent, Path(command[command.index("--state") + 1]).parent}
        host |= {"CapAdd": ["NET_BIND_SERVICE"], "Binds": [f"{each}:{each}" for each in sorted(folders)]}
        variables = ["MALLOC_ARENA_MAX=1"]
    else:
        tun = {"PathOnHost": "/dev/net/tun", "PathInContainer": "/dev/net/tun", "CgroupPermissions": "rw"}
        host |= {"CapAdd": ["NET_ADMIN"], "Binds": ["/var/run/wireguard:/var/run/wireguard"], "Devices": [tun]}
        variables = ["WG_PROCESS_FOREGROUND=1", "LOG_LEVEL=error"]
    # By its id: the image's name may lead to another one by now.
    return {
        "Image": node["Image"],
        "Entrypoint": list(command),
        "Env": variables,
        "Labels": {ROLE_LABEL: part},
        "HostConfig": host,
    }


def start_part(part: str, control: Path, command: Sequence[str]) -> int:
    """Run `command` in a new container for `part`, in place of the old container. Raises EngineError.

    Returns 0 once the part listens on the unix socket `control`, or else a nonzero exit status. If `command` has
    `--replace`, the old container keeps running until the new one has taken over.
    """
    with open_docker() as client:
        config, name = part_config(part, client.inspect_container(_own_id()), control, command), f"corral-{part}"
        _remove_parts(client, [row for row in _parts(client, part) if "--replace" not in command or not _runs(row)])
        made = client.create_container_from_config(config, name=f"{name}-{secrets.token_hex(4)}")["Id"]  # type: ignore[no-untyped-call]
        client.start(made)
        give_up_at = time.monotonic() + START_TIMEOUT
        while any(_runs(row) for row in _parts(client, part, besides=made)) or not _listens(control):
            state = client.inspect_container(made)["State"]
            if not state["Running"] or time.monotonic() > give_up_at:
                sys.stderr.write(client.logs(made, tail=10).decode(errors="replace"))
                return state["ExitCode"] or 1
            time.sleep(0.1)
        _remove_parts(client, _parts(client, part, besides=made))
        client.rename(made, name)
    return 0


def _parts(client: docker.APIClient, part: str, besides: str = "") -> list[dict[str, Any]]:
    rows = client.containers(all=True, filters={"label": [f"{ROLE_LABEL}={part}"]})
    return [row for row in rows if CLUSTER_LABEL not in row["Labels"] and row["Id"] != besides]


def _runs(row: Mapping[str, Any]) -> bool:
    return bool(row["State"] == "running")


def _remove_parts(client: docker.APIClient, rows: Sequence[Mapping[str, Any]]) -> None:
    for row in rows:
        client.remove_container(row["Id"], force=True)


def _listens(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
        connection.settimeout(1.0)
        return connection.connect_ex(str(path)) == 0


if __name__ == "__main__":
    try:
        sys.exit(start_part(sys.argv[1], Path(sys.argv[2]), sys.argv[3:]))
    except EngineError as refusal:
        sys.exit(f"Docker does not run the container corral-{sys.argv[1]}: {refusal}")
