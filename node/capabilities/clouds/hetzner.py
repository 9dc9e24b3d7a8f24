"""Cloud driver for Hetzner Cloud's API v1. Names are unique in a project, so a machine cannot be created twice."""

from collections.abc import Mapping, Sequence
from typing import Any, Literal

from node.capabilities.clouds.calls import (
    CloudResponseError,
    page_numbers,
    resource_name,
    sanitize_errors,
    send_json,
    unique_hostname,
    unless_missing,
)
from node.capabilities.clouds.cloud import TAG, HetznerSettings, Instance, Offer, Offers, OpenPort
from node.capabilities.clouds.ssh_keys import placeholder_key

_STATES: Mapping[str, Literal["pending", "running", "stopped", "ending"]] = {
    "running": "running",
    "stopping": "stopped",
    "off": "stopped",
    "deleting": "ending",
}


class Hetzner:
    """The Hetzner driver. A machine is a firewall, an SSH key and a server, whose addresses are deleted with it."""

    def __init__(self, settings: HetznerSettings) -> None:
        self.settings = settings

    @sanitize_errors
    def offers(self) -> Offers:
        """Return all locations and system images, and the server types in the configured location."""
        images = self._list("images", type="system", status="available")
        return Offers(
            [Offer(each["name"], each["description"]) for each in self._list("locations")],
            [
                Offer(each["name"], f"{each['cores']} CPUs, {each['memory']:g} GB, {each['architecture']}")
                for each in self._list("server_types")
                if any(price["location"] == self.settings.server_location for price in each["prices"])
            ],
            # A name is there once for each architecture; Hetzner takes the one that fits the server.
            list({each["name"]: Offer(each["name"], each["description"]) for each in images}.values()),
        )

    @sanitize_errors
    def find(self, uuid: str) -> Sequence[Instance]:
        """Return the servers that are labelled with this Corral machine uuid, oldest first."""
        return [_instance(each) for each in sorted(self._labelled("servers", uuid), key=lambda each: each["id"])]

    @sanitize_errors
    def create(self, uuid: str, name: str, user_data: str, ports: Sequence[OpenPort]) -> Instance:
        """Create the machine's resources without waiting for the boot, or return its existing server.

        `user_data` is for cloud-init, and `ports` are opened to the internet.
        """
        if found := self.find(uuid):
            return found[0]
        settings = self.settings
        rules = [
            {"direction": "in", "protocol": p.protocol, "port": str(p.number), "source_ips": ["0.0.0.0/0", "::/0"]}
            for p in ports
        ]
        server = {
            "name": unique_hostname(name, uuid),
            "location": settings.server_location,
            "server_type": settings.server_type,
            "image": settings.image,
            "firewalls": [{"firewall": self._ensure_resource("firewall", uuid, rules=rules)["id"]}],
            "ssh_keys": [
                settings.ssh_key or self._ensure_resource("ssh_key", uuid, public_key=placeholder_key(uuid)[0])["name"]
            ],
            "labels": {TAG: uuid},
            "user_data": user_data,
        }
        return _instance(self._call("POST", "servers", server)["server"])

    @sanitize_errors
    def destroy(self, uuid: str) -> bool:
        """Delete the machine's server or, once it is gone, its firewall and SSH key.

        Return True when nothing is left; call again until then.
        """
        servers = self._labelled("servers", uuid)
        try:
            for kind in ("servers",) if servers else ("firewalls", "ssh_keys"):
                for each in servers or self._labelled(kind, uuid):
                    unless_missing(self._call, "DELETE", f"{kind}/{each['id']}")
        except CloudResponseError as error:
            if error.code in ("resource_in_use", "locked", "conflict"):
                return False
            raise
        return not servers

    def _ensure_resource(self, kind: str, uuid: str, **fields: object) -> Any:
        if found := self._labelled(f"{kind}s", uuid):
            return found[0]
        return self._call("POST", f"{kind}s", {"name": resource_name(uuid), "labels": {TAG: uuid}, **fields})[kind]

    def _labelled(self, kind: str, uuid: str) -> list[Any]:
        return [each for each in self._list(kind, label_selector=f"{TAG}={uuid}") if each["labels"].get(TAG) == uuid]

    def _list(self, kind: str, **query: str) -> list[Any]:
        items: list[Any] = []
        for page in page_numbers():
            response = self._call("GET", kind, None, {**query, "page": page, "per_page": 50})
            items += response[kind]
            if not response.get("meta", {}).get("pagination", {}).get("next_page"):
                break
        return items

    def _call(self, method: str, path: str, body: object = None, query: dict[str, object] | None = None) -> Any:
        url = f"{self.settings.endpoint.rstrip('/') or 'https://api.hetzner.cloud'}/v1/{path}"
        headers = {"Authorization": f"Bearer {self.settings.api_token}"}
        return send_json(method, url, _explain, headers=headers, json=body, params=query)


def _explain(response: Any) -> tuple[str, str]:
    return response["error"]["code"], response["error"]["message"]


def _instance(server: Any) -> Instance:
    public = (server["public_net"]["ipv4"] or {}).get("ip", "")
    private = next((each["ip"] for each in server["private_net"]), "")
    return Instance(str(server["id"]), _STATES.get(server["status"], "pending"), public, private)
