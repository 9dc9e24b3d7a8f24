"""rancher-compose 0.7.3 as the server sees it: each command's requests in their order.

Releases 0.8 and 0.9 ask the same, read more of what the server converts, and make the volumes that a file names.
Compose files are not read here: a project is the services as the client has them after reading.  Its messages are the
client's own words, as far as they depend on answers.
"""

import hashlib
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from tests.clients.go_rancher import ClientError, GoRancher
from tests.clients.golang import STRUCTS, Record
from tests.clients.wire import Wire

HASH = "io.rancher.service.hash"
UNHASHED = {HASH, "links", "scale", "selector_container", "selector_link", "environment_id"}
DROPPED = ("kind", "name", "restartPolicy")
"""Of the server's answer: the client overwrites the first, and Rancher's launchConfig lacks the others."""
KINDS = {"rancher/load-balancer-service": "loadBalancerService", "rancher/dns-service": "dnsService"}


@dataclass(frozen=True, slots=True)
class Wanted:
    """One service of the compose files."""

    image: str
    ports: Mapping[str, str] = field(default_factory=dict)
    """Private port with protocol to public one."""
    command: tuple[str, ...] = ()
    environment: tuple[str, ...] = ()
    links: tuple[str, ...] = ()
    """`service`, `service:alias` or `stack/service:alias`."""
    scale: int = 1
    metadata: Mapping[str, Any] = field(default_factory=dict)
    health_check: Record | None = None
    sidekicks: Mapping[str, Wanted] = field(default_factory=dict)
    volumes_from: tuple[str, ...] = ()
    net: str = ""
    """`container:NAME`."""

    @property
    def kind(self) -> str:
        return KINDS.get(self.image, "service")


class RancherCompose:
    """One run of the program, after it has found or made its stack."""

    release = (0, 7)

    def __init__(self, client: GoRancher, wire: Wire, stack: Record, services: Mapping[str, Wanted]) -> None:
        self.client = client
        self.stack = stack
        self.said: list[str] = []
        """What it logs."""
        self._wire = wire
        self._services = services

    @classmethod
    async def start(
        cls, wire: Wire, url: str, key: tuple[str, str], project: str, services: Mapping[str, Wanted]
    ) -> RancherCompose:
        """Do what every command begins with."""
        client = await GoRancher.connect(wire, url, key)
        if "POST" not in (client.types.get("environment", {}).get("collectionMethods") or ()):
            raise ClientError(f"Can not create a stack, check API key [{key[0]}] for [{url}]")
        await client.by_id("setting", "rancher.compose.version")
        return cls(client, wire, await _find_stack(client, project), services)

    # Commands

    async def create(self) -> None:
        """`create`: it goes over the services twice."""
        for name in [*self._in_order(), *self._in_order()]:
            service = await self.find(name)
            if service is None:
                await self._create(name)
            else:
                await self._set_links(name, service, replace=service["state"] == "inactive")

    async def make_volumes(self, *names: str) -> None:
        """What `create` and `up` of 0.9 begin with, for the volumes of a file of version 2."""
        for name in names:
            full_name = f"{self.stack['name']}_{name}"
            if not await self.client.rows("volume", name=full_name):
                await self.client.create("volume", {"name": full_name, "driver": "local"})

    async def up(self, *, upgrade: bool = False, confirm: bool = False, rollback: bool = False) -> None:
        """`up -d`, with or without `--upgrade`, `--confirm-upgrade`, `--rollback`."""
        for name in self._in_order():
            service = await self.find(name)
            if rollback:
                if service is not None:
                    await self._act("rollback", service)
                continue
            if service is not None and await self.is_outdated(name, service):
                if upgrade:
                    service = await self._upgrade(name, service)
                else:
                    self.said.append(f"Service {name} is out of sync with local configuration file")
            if service is None:
                service = await self._create(name)
            else:
                await self._set_links(name, service)
            if service["state"] == "upgraded" and confirm:
                service = await self._act("finishupgrade", service)
            await self._activate(service)

    async def start_services(self) -> None:
        """`start -d`."""
        for name in self._in_order():
            if (service := await self.find(name)) is not None:
                await self._set_links(name, service)
                await self._activate(service)

    async def stop(self) -> None:
        """`stop`, which `down` is another name of."""
        for name in self._in_order():
            service = await self.find(name)
            if service is not None and service["state"] != "inactive":
                await self._act("deactivate", service)

    async def restart(self) -> None:
        """`restart`."""
        strategy = {"rollingRestartStrategy": {"batchSize": 1}}
        for name in self._in_order():
            await self._act("restart", await self.found(name), ("serviceRestart", strategy))

    async def scale(self, name: str, count: int) -> Record:
        """`scale NAME=COUNT`."""
        service = await self.found(name)
        return await self.client.wait("service", await self.client.update("service", service, {"scale": count}))

    async def remove(self) -> None:
        """`rm --force`."""
        for name in self._in_order():
            service = await self.find(name)
            if service is not None and service["state"] not in ("removing", "removed"):
                await self.client.delete(service["type"], service)

    async def containers(self) -> list[str]:
        """`ps`: the containers' names."""
        return [row["name"] for name in self._in_order() for row in await self._containers(name)]

    async def pull(self, *, cached: bool = False) -> None:
        """`pull`."""
        for name in self._in_order():
            wish = {"image": self._services[name].image, "mode": "cached" if cached else "all"}
            task = await self.client.wait("pullTask", await self.client.create("pullTask", wish))
            if task["transitioning"] == "error":
                raise ClientError(task["transitioningMessage"])
            if set((task.get("status") or {}).values()) - {"Done"}:
                raise ClientError("Pull failed on one of the hosts")

    async def upgrade_to(self, old: str, new: str, *, scale: int = 0) -> None:
        """`upgrade OLD NEW`."""
        service = await self.found(old)
        target = await self.find(new)
        if target is None:
            target = await self._create(new)
            target = await self.client.update("service", target, {"scale": 0})
        target = await self._activate(await self.client.wait("service", target))
        strategy = {
            "updateLinks": True, "finalScale": scale or service["scale"], "batchSize": 2, "intervalMillis": 2000,
            "toServiceId": target["id"],
        }  # fmt: skip
        await self._act("upgrade", service, ("serviceUpgrade", {"toServiceStrategy": strategy}), wait=False)

    async def logs(self, *, lines: int) -> dict[str, list[str]]:
        """`logs`, and what `up` goes on with: the first lines that each container's socket gives, as printed."""
        printed = {}
        for name in self._in_order():
            if (await self.found(name))["type"] != "service":
                continue
            for container in await self._containers(name):
                try:
                    url = await self.client.host_access(container, "logs")
                except ClientError as error:
                    self.said.append(f"Failed to get logs for {container['name']}: {error}")
                    continue
                printed[str(container["name"])] = await self._read_log(url, lines)
        return printed

    # Steps

    async def _read_log(self, url: str, lines: int) -> list[str]:
        read: list[str] = []
        async with self._wire.open_socket(url) as frames:
            while len(read) < lines and (frame := await frames.receive()) is not None:
                if len(frame) > 3:
                    read.append(("out: " if frame[:2] == "01" else "err: ") + frame[3:])
        return read

    def _in_order(self) -> list[str]:
        """The services, each after those that it links to."""
        ordered: list[str] = []

        def visit(name: str) -> None:
            for link in self._services[name].links:
                if (target := link.partition(":")[0]) in self._services:
                    visit(target)
            if name not in ordered:
                ordered.append(name)

        for name in self._services:
            visit(name)
        return ordered

    async def find(self, name: str) -> Record | None:
        stack_id, (stack, slash, service) = self.stack["id"], name.partition("/")
        if slash:
            stacks = await self.client.rows("environment", name=stack, removed_null=None)
            if not stacks:
                raise ClientError(f"Failed to find stack: {stack}")
            stack_id, name = stacks[0]["id"], service
        found = await self.client.rows("service", environmentId=stack_id, name=name, removed_null=None)
        return found[0] if found else None

    async def found(self, name: str) -> Record:
        service = await self.find(name)
        if service is None:
            raise ClientError(f"Failed to find {name}")
        return service

    async def _containers(self, name: str) -> list[Record]:
        return await self.client.follow(await self.found(name), "instances", "container")

    async def _create(self, name: str) -> Record:
        kind = self._services[name].kind
        await self.client.create(kind, await self._configure(name))
        service = await self.found(name)
        await self._set_links(name, service)
        return await self.client.wait("service", service)

    async def _configure(self, name: str) -> Record:
        """Return what is posted for a service, hashes and all."""
        wanted = self._services[name]
        launch = await self._launch(name, wanted)
        seconds = [{**await self._launch(each, config), "name": each} for each, config in wanted.sidekicks.items()]
        service: Record = {
            "name": name,
            "environmentId": self.stack["id"],
            "scale": wanted.scale,
            "metadata": dict(wanted.metadata),
        }
        check = {} if wanted.health_check is None else {"health_check": _as_yaml("healthCheck", wanted.health_check)}
        service["metadata"][HASH] = _hash({"service": _as_yaml("service", service), **check})
        for each in (launch, *seconds):
            each["labels"] = {**(each.get("labels") or {}), HASH: _hash(_as_yaml("launchConfig", each))}
        return {**service, "launchConfig": launch, "secondaryLaunchConfigs": seconds}

    async def _launch(self, name: str, wanted: Wanted) -> Record:
        config = await self.client.transform(_inspected(name, wanted))
        config |= {"networkMode": "managed", "healthCheck": wanted.health_check}
        if wanted.volumes_from:
            config["dataVolumesFromLaunchConfigs"] = list(wanted.volumes_from)
        if wanted.net:
            config |= {"networkMode": "container", "networkLaunchConfig": wanted.net.removeprefix("container:")}
        if self.release >= (0, 8):
            # It does not ask whether there is a logConfig, and ends where there is none.
            config["logConfig"]["config"] = config["logConfig"].get("config") or {}
        if wanted.kind == "loadBalancerService":
            config["imageUuid"] = ""
        return {key: value for key, value in config.items() if key not in DROPPED}

    async def is_outdated(self, name: str, service: Record) -> bool:
        if self._services[name].kind in ("dnsService", "externalService"):
            return False
        return _hashes(await self._configure(name)) != _hashes(service)

    async def _upgrade(self, name: str, service: Record) -> Record:
        if service["state"] not in ("active", "inactive"):
            raise ClientError(
                f"Service {name} must be state=active or inactive to upgrade, currently: state={service['state']}"
            )
        wanted = await self._configure(name)
        (new, *new_launches), (old, *old_launches) = _hashes(wanted), _hashes(service)
        if new != old:
            changes = {**wanted, "scale": service["scale"]}
            service = await self.client.update("service", service, changes, is_whole=True)
            service = await self.client.wait("service", service)
        if new_launches != old_launches:
            configs = {key: wanted[key] for key in ("launchConfig", "secondaryLaunchConfigs")}
            strategy = {"batchSize": 2, "intervalMillis": 1000, **configs}
            service = await self._act("upgrade", service, ("serviceUpgrade", {"inServiceStrategy": strategy}))
        return service

    async def _set_links(self, name: str, service: Record, *, replace: bool = True) -> None:
        existing = await self.client.rows("serviceConsumeMap", serviceId=service["id"])
        if existing and not replace:
            return
        links = []
        for link in self._services[name].links:
            target, _, alias = link.partition(":")
            if (linked := await self.find(target)) is not None:
                links.append({"name": alias, "serviceId": linked["id"]})
        await self.client.act("service", "setservicelinks", service, ("setServiceLinksInput", {"serviceLinks": links}))

    async def _activate(self, service: Record) -> Record:
        if service["state"] == "active" or "activate" not in (service.get("actions") or {}):
            return service
        return await self._act("activate", service)

    async def _act(
        self, action: str, service: Record, given: tuple[str, Record] | None = None, *, wait: bool = True
    ) -> Record:
        answer = await self.client.act("service", action, service, given)
        return await self.client.wait("service", answer) if wait else answer


async def _find_stack(client: GoRancher, project: str) -> Record:
    """Find a stack by its name, in any case if need be, or make it."""
    name = re.sub(r"[^a-zA-Z0-9-]", "-", project.lower())
    name = f"x{name}" if name.startswith("-") else name
    for filters in ({"name": name}, {}):
        for stack in await client.rows("environment", removed_null=None, **filters):
            if stack["name"].lower() == name:
                return stack
    return await client.create("environment", {"name": name})


def _inspected(name: str, wanted: Wanted) -> Mapping[str, Any]:
    """A service's container as Docker 1.8 would inspect it, every key that the client sends."""
    config = {
        "Hostname": "", "Domainname": "", "User": "", "AttachStdin": False, "AttachStdout": False,
        "AttachStderr": False, "ExposedPorts": {port: {} for port in wanted.ports}, "PublishService": "",
        "Tty": False, "OpenStdin": False, "StdinOnce": False, "Env": list(wanted.environment),
        "Cmd": list(wanted.command) or None, "Image": wanted.image, "Volumes": {}, "VolumeDriver": "",
        "WorkingDir": "", "Entrypoint": None, "NetworkDisabled": False, "MacAddress": "", "OnBuild": None,
        "Labels": {"io.rancher.sidekicks": ",".join(wanted.sidekicks)} if wanted.sidekicks else {},
    }  # fmt: skip
    host = {
        "Binds": None, "ContainerIDFile": "", "LxcConf": None, "Memory": 0, "MemorySwap": 0, "CpuShares": 0,
        "CpuPeriod": 0, "CpusetCpus": "", "CpusetMems": "", "CpuQuota": 0, "BlkioWeight": 0,
        "OomKillDisable": False, "MemorySwappiness": None, "Privileged": False,
        "PortBindings": {port: [{"HostIp": "", "HostPort": public}] for port, public in wanted.ports.items()},
        "Links": None, "PublishAllPorts": False, "Dns": None, "DnsSearch": None, "ExtraHosts": None,
        "VolumesFrom": None, "Devices": [], "NetworkMode": "", "IpcMode": "", "PidMode": "", "UTSMode": "",
        "CapAdd": None, "CapDrop": None, "GroupAdd": None,
        "RestartPolicy": {"Name": "always", "MaximumRetryCount": 0}, "SecurityOpt": None, "ReadonlyRootfs": False,
        "Ulimits": None, "LogConfig": {"Type": "", "Config": None}, "CgroupParent": "", "ConsoleSize": [0, 0],
    }  # fmt: skip
    return {"Name": f"/{name}", "Config": config, "HostConfig": host}


def _hash(fields: Record) -> str:
    return hashlib.sha1(_dumped(fields).encode(), usedforsecurity=False).hexdigest()


def _as_yaml(kind: str, record: Record) -> Record:
    """A struct as Go's YAML has it: the embedded resource under its own key, and no zero values."""
    found: Record = {"resource": {"id": "", "type": record.get("type") or "", "actions": {}}}
    for name, value in record.items():
        key, inner = re.sub("[A-Z]", lambda upper: f"_{upper[0].lower()}", name), STRUCTS[kind][name]
        if inner in STRUCTS and value is not None:
            found[key] = _as_yaml(inner, value)
        elif value and name != "type":
            found[key] = value
    return found


def _dumped(value: Any) -> str:
    if isinstance(value, dict):
        return "".join(_dumped([key, value[key]]) for key in sorted(value) if key not in UNHASHED)
    if isinstance(value, list):
        return "".join(map(_dumped, value))
    return f"{value if isinstance(value, str) else json.dumps(value)}\0"


def _hashes(service: Record) -> list[str | None]:
    """The hashes that a service was made with: its own, its launchConfig's, those of its sidekicks."""
    launches = [service["launchConfig"], *(service.get("secondaryLaunchConfigs") or ())]
    return [(service.get("metadata") or {}).get(HASH), *((each.get("labels") or {}).get(HASH) for each in launches)]
