"""The `rancher` command line 0.1 as the server sees it: how it finds things by name, and each command's requests.

It is one more client over the library of rancher-compose.  What people type as a name is first asked for as an id.
"""

import json
from collections.abc import AsyncIterator
from typing import Any
from urllib.parse import urlencode

from tests.clients.go_rancher import BadResponseError, ClientError, GoRancher
from tests.clients.golang import Record
from tests.clients.wire import Wire, basic

HIDDEN = ("inactive", "stopped", "removing")
"""States that lists leave out without `--all`."""
LOOKED_UP = ("service", "container", "host", "environment", "machine")
FOLLOWED = ("resource.change", "service.kubernetes.change")


class RancherCli:
    """The commands, for one environment."""

    def __init__(self, client: GoRancher, wire: Wire, key: tuple[str, str]) -> None:
        self.client = client
        self._wire = wire
        self._key = key

    @classmethod
    async def start(cls, wire: Wire, url: str, key: tuple[str, str], environment: str = "") -> RancherCli:
        """Find the environment, and begin again inside of it."""
        raw = await GoRancher.connect(wire, url, key)
        projects = await raw.rows("project")
        if not projects:
            raise ClientError("Failed to find the current environment")
        project = projects[0]
        if len(projects) > 1:
            project = await cls(raw, wire, key).find(environment, "account")
            if project["type"] != "project":
                raise ClientError(f"Failed to find environment: {environment}")
        inside = f"{url[: url.rindex('/v1')]}/v1/projects/{project['id']}/schemas"
        return cls(await GoRancher.connect(wire, inside, key), wire, key)

    async def find(self, name: str, *kinds: str) -> Record:
        """Look something up by its id or name, among several types."""
        by_name: Record | None = None
        for kind in kinds or LOOKED_UP:
            found = await self.client.by_id(kind, name, struct="resource")
            if found is not None and found["id"] == name:
                return found
            rows = await self.client.rows(kind, struct="resource", name=name, removed_null="1")
            if len(rows) > 1:
                raise ClientError(f"Multiple resources of type {kind} found for name {name}")
            if not rows and kind == "host":
                rows = [row for row in await self.client.rows("host") if row.get("hostname") == name]
            if not rows and kind == "service" and "/" in name:
                stack, _, service = name.partition("/")
                stack_id = (await self.stack(stack))["id"]
                rows = await self.client.rows("service", environmentId=stack_id, name=service)
            if rows and by_name is not None:
                raise ClientError(f"Multiple resources named {name}")
            by_name = rows[0] if rows else by_name
        if by_name is None:
            raise ClientError(f"Not found: {name}")
        return by_name

    async def stack(self, name: str = "") -> Record:
        """Find a stack, or make it; without a name, the one called Default."""
        found = await self.client.rows("environment", name=name or "Default", removed_null="1")
        return found[0] if found else await self.client.create("environment", {"name": name or "Default"})

    # Commands

    async def env_ls(self) -> list[str]:
        """`env ls`."""
        return [row["name"] for row in await self.client.rows("account", struct="project", kind="project")]

    async def host_ls(self) -> list[tuple[str, str]]:
        """`host ls`: names and states; hosts that are being made come as machines."""
        hosts = await self.client.rows("host")
        await self.client.rows("machine")
        return [(row["hostname"], row.get("agentState") or row["state"]) for row in hosts]

    async def ps(self, *, everything: bool = False) -> list[tuple[str, str, str, int]]:
        """`ps`: names, images, states and scales of services."""
        stacks = {row["id"]: row["name"] for row in await self.client.rows("environment", limit="-1")}
        shown: dict[str, Any] = {"limit": "-2"}
        if not everything:
            shown |= {"removed_null": "1", "state_ne": HIDDEN}
        return [
            (
                f"{stacks[row['environmentId']]}/{row['name']}",
                (row.get("launchConfig") or {}).get("imageUuid", "").removeprefix("docker:"),
                row["state"] if row["state"] != "active" else row.get("healthState") or row["state"],
                row.get("scale", 0),
            )
            for row in await self.client.rows("service", **shown)
        ]

    async def containers(self, *names: str) -> list[tuple[str, str]]:
        """`ps NAME`: names and states of a service's containers, of a stack's, or one container's."""
        rows = [row for name in names for row in await self._instances(name)]
        return [(row["name"], row["state"]) for row in rows]

    async def run(self, image: str, *command: str, name: str, **launch: Any) -> str:
        """`run`: its name is that of a service, or STACK/SERVICE."""
        stack, slash, service = name.rpartition("/")
        config = {"imageUuid": f"docker:{image}", "command": list(command), **launch}
        wanted = {
            "name": service, "environmentId": (await self.stack(stack if slash else ""))["id"],
            "launchConfig": config, "startOnCreate": True,
        }  # fmt: skip
        return str((await self.client.create("service", wanted))["id"])

    async def scale(self, name: str, count: int) -> None:
        """`scale NAME=COUNT`."""
        await self.client.update("service", await self.find(name, "service"), {"scale": count})

    async def act(self, name: str, *actions: str) -> None:
        """`start`, `stop` and `restart`: the first of these actions that is there."""
        found = await self.find(name, "service", "container", "host")
        action = next((one for one in actions if one in (found.get("actions") or {})), None)
        if action is None:
            raise ClientError(f"{'/'.join(actions)} not currently available on {found['type']} {found['id']}")
        await self.client.act(found["type"], action, found, struct="resource")

    async def rm(self, name: str) -> None:
        """`rm`."""
        found = await self.find(name)
        await self.client.delete(found["type"], found)

    async def logs_url(self, name: str) -> str:
        """`logs` and `exec`: the websocket to the Docker of the container's host, and the container's id there."""
        [instance] = await self._instances(name)
        host = await self.client.by_id("host", (await self.find(instance["hostId"], "host"))["id"])
        assert host is not None
        return f"{await self.client.host_access(host, 'dockersocket')} {instance['externalId']}"

    async def events(self) -> AsyncIterator[Record]:
        """`events`, and what `wait` listens to."""
        if "subscribe" not in self.client.types:
            raise ClientError("Not authorized to subscribe")
        url = self.client.types["subscribe"]["links"]["collection"].replace("http", "ws", 1)
        query = urlencode([("eventNames", name) for name in FOLLOWED])
        async with self._wire.open_socket(f"{url}?{query}", {"Authorization": basic(*self._key)}) as frames:
            while (frame := await frames.receive()) is not None:
                event: Record = json.loads(frame)
                if event.get("resourceType"):
                    yield event

    async def wait(self, name: str, state: str = "active") -> None:
        """`wait`: look once, then again at each event of the thing."""
        found = await self.find(name)
        if await self._is_done(found["type"], found["id"], state):
            return
        async for event in self.events():
            if event["resourceId"] == found["id"] and self._is_in(event["data"]["resource"], state):
                return

    # Steps

    async def _is_done(self, kind: str, identity: str, state: str) -> bool:
        row = await self.client.by_id(kind, identity)
        return row is not None and self._is_in(row, state)

    @staticmethod
    def _is_in(row: Record, state: str) -> bool:
        if row.get("transitioning") == "error":
            raise ClientError(f"{row['type']}:{row['id']} failed: {row.get('transitioningMessage')}")
        return row.get("transitioning") != "yes" and state in (row["state"], row.get("healthState"))

    async def _instances(self, name: str) -> list[Record]:
        found = await self.find(name, "container", "service", "environment")
        if found["type"] == "container":
            row = await self.client.by_id("instance", found["id"])
            return [row] if row is not None else []
        if found["type"] == "environment":
            services = await self.client.follow(found, "services", "service")
            return [row for service in services for row in await self._instances(service["id"])]
        return await self.client.follow(found, "instances", "instance")


__all__ = ["BadResponseError", "ClientError", "RancherCli"]
