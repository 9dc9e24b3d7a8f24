"""Client for the Swarm endpoints of the Docker Engine API (1.40 and later).

Requests use the engine's socket on the event loop: without a majority of managers they hang, and must not block a
thread.
"""

import json
import socket
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, suppress
from typing import Any
from urllib.parse import quote

import trio

from node.capabilities.orchestrators.swarm.model import (
    MANAGER_PORT,
    MARK_LABEL,
    Availability,
    LocalSwarm,
    SwarmNode,
    with_port,
)
from node.engine.client import choose_api
from node.engine.errors import without_ids
from node.engine.processes import abort_starting_execs
from node.http.connection import ResponseReader
from node.http.parser import InvalidMessage
from node.http.rendering import render_request
from node.ports import Connection, EngineError

READ_TIMEOUT = 30.0
"""Seconds allowed for a GET. Docker takes 20 s for `info` while a leader is losing its majority."""
WRITE_TIMEOUT = 60.0
TASK_STOP_TIMEOUT = 90.0
MAX_RESPONSE_BYTES = 256 * 2**20
BRIDGE = "/networks/docker_gwbridge"
"""API path of the bridge network that Docker creates for a swarm, and does not delete on leaving it."""
TASK_LABEL = "com.docker.swarm.task.id"
NO_DOCKER = "Swarm needs Docker, and this host's engine is another (`--engine memory`)"


class DockerSwarm:
    """The swarm of one Docker daemon; each call may raise EngineError."""

    def __init__(self, connect: Callable[[], AbstractAsyncContextManager[Connection]]) -> None:
        self._connect = connect
        self._api_version = ""

    async def local(self) -> LocalSwarm:
        """Return this Docker daemon's own view of its swarm membership, from `docker info`."""
        try:
            found = await self._call("GET", "/info")
        except EngineError as error:
            raise EngineError("invalid", NO_DOCKER) if error.code == "not-found" else error from None
        swarm = found.get("Swarm") or {}
        cluster = swarm.get("Cluster") or {}
        return LocalSwarm(
            state=swarm.get("LocalNodeState") or "inactive",
            node_id=swarm.get("NodeID", ""),
            address=swarm.get("NodeAddr", ""),
            is_manager=swarm.get("ControlAvailable", False),
            swarm_id=cluster.get("ID", ""),
            mark=(cluster.get("Spec", {}).get("Labels") or {}).get(MARK_LABEL, ""),
            managers={each["Addr"]: each["NodeID"] for each in swarm.get("RemoteManagers") or ()},
            error=without_ids(swarm.get("Error", ""))[:300],
            has_live_restore=found.get("LiveRestoreEnabled", False),
        )

    async def found(self, address: str, mark: str, pool: str, data_port: int) -> None:
        """Create a new swarm, as `docker swarm init` does.

        `address` is this host's advertised IP. `mark` is stored as a label by which Corral recognizes the swarm later.
        `pool` is the CIDR for the swarm's networks, and `data_port` their UDP port.
        """
        networks = {"DefaultAddrPool": [pool], "SubnetSize": 24, "DataPathPort": data_port}
        spec = {"Labels": {MARK_LABEL: mark}}
        await self._call("POST", "/swarm/init", {**_addresses(address), **networks, "Spec": spec})

    async def force_new(self, address: str) -> None:
        """Make this manager the only one and keep its data, as `docker swarm init --force-new-cluster` does."""
        await self._call("POST", "/swarm/init", {**_addresses(address), "ForceNewCluster": True})

    async def join(self, address: str, manager: str, token: str, availability: Availability) -> None:
        """Join the swarm through `manager` (`IP:port`), advertising this host's IP `address`."""
        how = {"RemoteAddrs": [manager], "JoinToken": token, "Availability": availability}
        await self._call("POST", "/swarm/join", {**_addresses(address), **how})

    async def leave(self) -> None:
        """Leave the swarm, which stops this host's tasks. Docker gives up after 15 s, so this waits for slower ones."""
        try:
            await self._call("POST", "/swarm/leave?force=true")
        except EngineError as error:
            if "context deadline exceeded" not in str(error):
                raise
            await self.wait_for_tasks_to_stop()  # A second request succeeds even while they run.
            await self._call("POST", "/swarm/leave?force=true")

    async def wait_for_tasks_to_stop(self) -> None:
        """Return when no task runs on this host; raises EngineError after TASK_STOP_TIMEOUT seconds."""
        with trio.move_on_after(TASK_STOP_TIMEOUT):
            while await self.has_tasks():
                await trio.sleep(1)
            return
        raise EngineError("failed", f"tasks of the swarm do not stop: see `docker ps --filter label={TASK_LABEL}`")

    async def worker_token(self) -> str:
        return str((await self._call("GET", "/swarm"))["JoinTokens"]["Worker"])

    async def rotate_tokens(self) -> None:
        """Replace the swarm's worker and manager join tokens, so that the old tokens stop working."""
        swarm = await self._call("GET", "/swarm")
        query = f"version={swarm['Version']['Index']}&rotateWorkerToken=true&rotateManagerToken=true"
        await self._call("POST", f"/swarm/update?{query}", swarm["Spec"])

    async def nodes(self, node_id: str = "") -> list[SwarmNode]:
        """List all nodes, or the one with this id."""
        query = f"?filters={quote(json.dumps({'id': [node_id]}))}" if node_id else ""
        return [_node(each) for each in await self._call("GET", f"/nodes{query}")]

    async def update_node(self, node: SwarmNode) -> None:
        """Write a node's name, role, availability and labels; fails if it has changed since it was listed."""
        spec = {"Name": node.name, "Role": node.role, "Availability": node.availability, "Labels": node.labels}
        await self._call("POST", f"/nodes/{node.id}/update?version={node.version}", spec)

    async def remove_node(self, node_id: str) -> None:
        await self._call("DELETE", f"/nodes/{node_id}?force=true")

    async def contents(self) -> list[str]:
        """List the swarm's services, secrets and configs, each as kind and name: `service web`."""
        kinds = ("service", "secret", "config")
        return [f"{kind} {each['Spec']['Name']}" for kind in kinds for each in await self._call("GET", f"/{kind}s")]

    async def has_tasks(self) -> bool:
        """Whether tasks run on this host."""
        return bool(await self._call("GET", f"/containers/json?filters={quote(json.dumps({'label': [TASK_LABEL]}))}"))

    async def set_tasks_paused(self, *, is_paused: bool) -> None:
        """Pause or unpause the containers of all tasks on this host. This needs no manager."""
        status, action = ("running", "pause") if is_paused else ("paused", "unpause")
        filters, errors = quote(json.dumps({"label": [TASK_LABEL], "status": [status]})), []
        for container in await self._call("GET", f"/containers/json?filters={filters}"):
            if not is_paused:  # A frozen exec can block the unpause; see node.engine.volume_files.
                await trio.to_thread.run_sync(abort_starting_execs, container["Id"])
            try:
                await self._call("POST", f"/containers/{container['Id']}/{action}")
            except EngineError as error:
                errors.append(error)
        if errors:
            raise errors[0]

    async def has_bridge(self) -> bool:
        """Return whether Docker's network `docker_gwbridge` exists on this host."""
        return any(each["Name"] == "docker_gwbridge" for each in await self._call("GET", "/networks"))

    async def remove_bridge(self) -> None:
        if await self.has_bridge():
            for name, endpoint in ((await self._call("GET", BRIDGE))["Containers"] or {}).items():
                if name.endswith("-sbox"):  # Of the routing mesh.
                    with suppress(EngineError):
                        await self._call("POST", f"{BRIDGE}/disconnect", {"Container": endpoint["Name"], "Force": True})
            await self._call("DELETE", BRIDGE)

    async def _call(self, method: str, target: str, body: object = None) -> Any:
        try:
            self._api_version = self._api_version or choose_api(await self._request("GET", "/version"))
            return await self._request(method, f"/v{self._api_version}{target}", body)
        except EngineError:
            self._api_version = ""  # Another release of Docker may have started.
            raise

    async def _request(self, method: str, target: str, body: object = None) -> Any:
        content = b"" if body is None else json.dumps(body).encode()
        headers = {"Host": "docker", "Content-Type": "application/json"}
        try:
            with trio.fail_after(READ_TIMEOUT if method == "GET" else WRITE_TIMEOUT):
                async with self._connect() as connection:
                    await connection.send(render_request(method, target, headers, content))
                    response = ResponseReader(method, connection.receive)
                    status = (await response.read_head()).status
                    decoded = json.loads((await response.read_body(MAX_RESPONSE_BYTES)).strip() or b"null")
        except (trio.TooSlowError, InvalidMessage, ValueError) as error:
            why = "in time" if isinstance(error, trio.TooSlowError) else "in full"
            raise EngineError("unavailable", f"Docker did not answer {why}: `systemctl status docker`") from None
        if status >= 300:
            message = without_ids(decoded["message"] if decoded else f"status {status}")[:800]
            raise EngineError("not-found" if status == 404 else "failed", f"Docker says: {message}")
        return decoded


def _addresses(address: str) -> dict[str, str]:
    """Return the listen and advertise addresses. Behind one-to-one NAT, listen on the one that routes to `address`."""
    own = address
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect((address, MANAGER_PORT))  # Sends nothing.
        own = probe.getsockname()[0]
    if own == address:  # A manager that is bound to one address does not start once that has changed.
        own = "::" if ":" in address else "0.0.0.0"
    return {"ListenAddr": with_port(own), "AdvertiseAddr": with_port(address)}


def _node(found: Any) -> SwarmNode:
    spec, manager = found["Spec"], found.get("ManagerStatus") or {}
    return SwarmNode(
        id=found["ID"],
        version=found["Version"]["Index"],
        name=spec.get("Name", ""),
        role=spec["Role"],
        availability=spec["Availability"],
        labels=spec.get("Labels") or {},
        is_ready=found["Status"].get("State") == "ready",
        is_voter=bool(manager),
        is_reachable=manager.get("Reachability") == "reachable",
        is_leader=manager.get("Leader", False),
        address=manager.get("Addr", ""),
    )
