"""Stand-ins for DigitalOcean, Hetzner and Azure on loopback, written from their API descriptions (guides/clouds.md).

They know the requests of our drivers, keep what is made, and give lists in pages of one.
"""

import base64
import hashlib
import itertools
import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any, ClassVar
from urllib.parse import parse_qsl, urlsplit
from uuid import UUID

KEY = "key-of-the-test"
Answer = tuple[int, Any]


class StandIn:
    """`things` has all that was made, by kind."""

    def __init__(self) -> None:
        self.things: dict[str, list[Any]] = {}
        self.ids = itertools.count(1)
        self.writes_until_loss = 0
        """If above 0, the write of that number takes effect and gets no answer."""

    def answer(self, method: str, path: list[str], query: dict[str, str], body: Any, key: str) -> Answer:
        raise NotImplementedError

    @contextmanager
    def serving(self) -> Iterator[str]:
        """Yield the endpoint."""
        stand_in = self

        class Handler(BaseHTTPRequestHandler):
            def respond(self) -> None:
                url, text = urlsplit(self.path), self.rfile.read(int(self.headers["Content-Length"] or 0)).decode()
                body = json.loads(text) if text.startswith("{") else dict(parse_qsl(text))
                key = self.headers.get("Authorization", "").removeprefix("Bearer ")
                status, answer = stand_in.answer(
                    self.command, url.path.split("/")[1:], dict(parse_qsl(url.query)), body, key
                )
                if self.command != "GET" and key:
                    stand_in.writes_until_loss -= 1
                    if stand_in.writes_until_loss == 0:
                        return
                self.send_response(status)
                self.end_headers()
                self.wfile.write((answer or b"") if isinstance(answer, bytes | None) else json.dumps(answer).encode())

            do_GET = do_POST = do_PUT = do_DELETE = respond

            def log_message(self, format: str, *args: Any) -> None:
                pass

        with HTTPServer(("127.0.0.1", 0), Handler) as server:
            threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
            try:
                yield f"http://127.0.0.1:{server.server_port}"
            finally:
                server.shutdown()


class DigitalOceanStandIn(StandIn):
    LISTS: ClassVar[dict[str, list[Any]]] = {
        "regions": [{"slug": slug, "name": slug, "available": slug != "nyc2"} for slug in ("nyc2", "fra1", "nyc3")],
        "sizes": [
            {
                "slug": "s-1vcpu-2gb",
                "vcpus": 1,
                "memory": 2048,
                "price_monthly": 12,
                "available": True,
                "regions": ["nyc3"],
            }
        ],
        "images": [{"slug": "debian-13-x64", "distribution": "Debian", "name": "13 x64", "regions": ["nyc3"]}],
    }

    def answer(self, method: str, path: list[str], query: dict[str, str], body: Any, key: str) -> Answer:
        if key != KEY:
            return 401, {"id": "unauthorized", "message": f"Unable to authenticate {key}"}
        kind, *rest = [step for step in path[1:] if step != "account"]
        things = self.LISTS.get(kind) or self.things.setdefault(kind, [])
        if method == "POST":
            return self._make(kind, body)
        if not rest:
            found = [each for each in things if "tag_name" not in query or query["tag_name"] in each["tags"]]
            found = [each for each in found if "name" not in query or query["name"] == each["name"]]
            page = int(query["page"])
            links = {"pages": {"next": "https://api.example/next"}} if page < len(found) else {}
            return 200, {
                kind: [_shown(each) for each in found[page - 1 : page]],
                "links": links,
                "meta": {"total": len(found)},
            }
        for each in things:
            if rest[0] == str(each[{"keys": "fingerprint", "tags": "name"}.get(kind, "id")]):
                if method == "GET":
                    return 200, {"ssh_key": each}
                things.remove(each)
                return 204, None
        return 404, {"id": "not_found", "message": "The resource you requested could not be found."}

    def _make(self, kind: str, body: Any) -> Answer:
        thing = {**body, "id": str(UUID(int=next(self.ids))) if kind == "firewalls" else next(self.ids)}
        if kind == "tags":
            del thing["id"]
        if kind == "keys":
            thing["fingerprint"] = hashlib.md5(base64.b64decode(body["public_key"].split()[1])).digest().hex(":")
        if kind == "keys" and any(each["public_key"] == body["public_key"] for each in self.things[kind]):
            return 422, {"id": "unprocessable_entity", "message": "SSH Key is already in use on your account"}
        if kind == "firewalls" and not set(body["tags"]) <= {each["name"] for each in self.things.get("tags", [])}:
            return 422, {"id": "unprocessable_entity", "message": "tag does not exist"}
        if kind == "droplets":
            if body["size"] != "s-1vcpu-2gb":
                return 422, {"id": "unprocessable_entity", "message": f"{body['size']} is an invalid size"}
            assert set(body["ssh_keys"]) & {each["fingerprint"] for each in self.things["keys"]}
            v4 = [{"type": "private", "ip_address": "10.0.0.2"}, {"type": "public", "ip_address": "203.0.113.2"}]
            self.things[kind].append({**thing, "status": "active", "networks": {"v4": v4}})
            return 202, {"droplet": {**_shown(thing), "status": "new", "networks": {"v4": []}}, "links": {}}
        if kind != "tags" or all(each["name"] != body["name"] for each in self.things[kind]):
            self.things[kind].append(thing)
        return 202 if kind == "firewalls" else 201, {{"keys": "ssh_key"}.get(kind, kind[:-1]): thing}


class HetznerStandIn(StandIn):
    LISTS: ClassVar[dict[str, list[Any]]] = {
        "locations": [{"name": name, "description": name} for name in ("fsn1", "nbg1")],
        "server_types": [
            {"name": "cx23", "cores": 2, "memory": 4, "architecture": "x86", "prices": [{"location": "nbg1"}]}
        ],
        "images": [{"name": "debian-13", "description": "Debian 13", "architecture": kind} for kind in ("x86", "arm")],
    }

    def answer(self, method: str, path: list[str], query: dict[str, str], body: Any, key: str) -> Answer:
        if key != KEY:
            return _error(401, "unauthorized", f"unable to authenticate {key}")
        kind = path[1]
        things = self.LISTS.get(kind) or self.things.setdefault(kind, [])
        if method == "GET":
            label, _, value = query.get("label_selector", "").partition("=")
            found, page = (
                [each for each in things if not label or each["labels"].get(label) == value],
                int(query["page"]),
            )
            pagination = {"next_page": page + 1 if page < len(found) else None}
            return 200, {kind: [_shown(each) for each in found[page - 1 : page]], "meta": {"pagination": pagination}}
        if method == "POST":
            return self._make(kind, body)
        if any({"firewall": int(path[2])} in each["firewalls"] for each in self.things.get("servers", [])):
            return _error(422, "resource_in_use", "firewall is still in use")
        things[:] = [each for each in things if each["id"] != int(path[2])]
        return (200, {"action": {"status": "running"}}) if kind == "servers" else (204, None)

    def _make(self, kind: str, body: Any) -> Answer:
        if any(each["name"] == body["name"] for each in self.things[kind]):
            return _error(409, "uniqueness_error", "name is already used")
        thing = {**body, "id": next(self.ids)}
        if kind == "servers":
            if body["server_type"] != "cx23":
                return _error(422, "invalid_input", f"server type {body['server_type']} not found")
            assert set(body["ssh_keys"]) & {each["name"] for each in self.things["ssh_keys"]}
            thing |= {"status": "running", "public_net": {"ipv4": {"ip": "203.0.113.2"}}, "private_net": []}
        self.things[kind].append(thing)
        return 201, {kind[:-1]: _shown(thing)}


class AzureStandIn(StandIn):
    """A group that is deleted is seen once more; `outcome` is how deployments stand."""

    LISTS: ClassVar[dict[str, Any]] = {
        "locations": {"value": [{"name": "westeurope", "displayName": "West Europe"}]},
        "vmSizes": {"value": [{"name": "Standard_B2s", "numberOfCores": 2, "memoryInMB": 4096}]},
        "skus": [{"name": "13-gen2", "location": "westeurope"}],
    }
    PARTS: ClassVar[dict[str, Any]] = {
        "virtualMachines": {"statuses": [{"code": "ProvisioningState/succeeded"}, {"code": "PowerState/running"}]},
        "publicIPAddresses": {"properties": {"ipAddress": "203.0.113.2"}},
        "networkInterfaces": {"properties": {"ipConfigurations": [{"properties": {"privateIPAddress": "10.213.0.4"}}]}},
    }

    def __init__(self) -> None:
        super().__init__()
        self.outcome: dict[str, Any] = {"provisioningState": "Succeeded"}

    def answer(self, method: str, path: list[str], query: dict[str, str], body: Any, key: str) -> Answer:
        if path[-1] == "token":
            if body["client_secret"] != KEY:
                return 401, {
                    "error": "invalid_client",
                    "error_description": f"Cannot authenticate {body['client_secret']}",
                }
            return 200, {"access_token": "token", "expires_in": 3599, "token_type": "Bearer"}
        assert key == "token"
        if path[1] != "subscription":
            return _error(404, "SubscriptionNotFound", "The subscription could not be found.")
        if path[2] != "resourcegroups":
            return 200, self.LISTS[path[-1]]
        groups = self.things.setdefault("groups", [])
        if method == "PUT" and len(path) == 4:
            id = f"/subscriptions/subscription/resourceGroups/{path[3]}"
            groups.append({**body, "id": id, "name": path[3], "properties": {"provisioningState": "Succeeded"}})
        group = next((each for each in groups if each["name"] == path[3]), None)
        if group is None:
            return _error(404, "ResourceGroupNotFound", "The resource group could not be found.")
        if len(path) > 4:
            return self._in_group(group, method, path[6], body)
        if method == "DELETE":
            group["properties"]["provisioningState"] = "Deleting"
            return 202, None
        if group["properties"]["provisioningState"] == "Deleting":
            groups.remove(group)
        return 200, {key: value for key, value in group.items() if key != "deployment"}

    def _in_group(self, group: Any, method: str, kind: str, body: Any) -> Answer:
        if method == "PUT":
            size = body["properties"]["template"]["resources"][-1]["properties"]["hardwareProfile"]["vmSize"]
            if not size.startswith("Standard_"):
                details = [{"code": "InvalidParameter", "message": f"The size {size} is not valid."}]
                return 400, {
                    "error": {"code": "InvalidTemplateDeployment", "message": "See details.", "details": details}
                }
            group["deployment"] = body["properties"]
            return 201, {"properties": {"provisioningState": "Accepted"}}
        if kind == "deployments":
            return (
                (200, {"properties": self.outcome}) if "deployment" in group else _error(404, "DeploymentNotFound", "")
            )
        if "deployment" in group and self.outcome["provisioningState"] == "Succeeded":
            return 200, self.PARTS[kind]
        return _error(404, "ResourceNotFound", "The resource was not found.")


def _shown(thing: dict[str, Any]) -> dict[str, Any]:
    """Leave out what the provider does not tell of a machine, or not in the form in which it was asked for."""
    hidden = {"user_data", "ssh_keys", "image", "size", "region", "backups", "ipv6", "server_type", "location"}
    return {key: value for key, value in thing.items() if key not in {*hidden, "firewalls"}}


def _error(status: int, code: str, message: str) -> Answer:
    return status, {"error": {"code": code, "message": message}}
