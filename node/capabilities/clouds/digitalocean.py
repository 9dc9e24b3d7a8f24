"""Cloud driver for DigitalOcean's API v2, which has no idempotency tokens and allows duplicate names."""

from collections.abc import Mapping, Sequence
from typing import Any, Literal

from node.capabilities.clouds.calls import (
    page_numbers,
    resource_name,
    sanitize_errors,
    send_json,
    unique_hostname,
    unless_missing,
)
from node.capabilities.clouds.cloud import TAG, DigitalOceanSettings, Instance, Offer, Offers, OpenPort
from node.capabilities.clouds.ssh_keys import placeholder_key

_ANYWHERE = {"addresses": ["0.0.0.0/0", "::/0"]}
_STATES: Mapping[str, Literal["pending", "running"]] = {"new": "pending", "active": "running"}


class DigitalOcean:
    """The DigitalOcean driver. A machine consists of a tag, a firewall for that tag, an SSH key and a droplet."""

    def __init__(self, settings: DigitalOceanSettings) -> None:
        self.settings = settings

    @sanitize_errors
    def offers(self) -> Offers:
        """Return the available regions, and the sizes and images in the configured region."""
        region = self.settings.region
        return Offers(
            [Offer(each["slug"], each["name"]) for each in self._list("regions") if each["available"]],
            [_size(each) for each in self._list("sizes") if each["available"] and region in each["regions"]],
            [
                Offer(each["slug"], f"{each['distribution']} {each['name']}")
                for each in self._list("images", type="distribution")
                if each["slug"] and region in each["regions"]
            ],
        )

    @sanitize_errors
    def find(self, uuid: str) -> Sequence[Instance]:
        """Return the droplets that are tagged with this Corral machine uuid, oldest first."""
        found = [each for each in self._list("droplets", tag_name=_tag(uuid)) if _tag(uuid) in each["tags"]]
        return [_instance(each) for each in sorted(found, key=lambda each: each["id"])]

    @sanitize_errors
    def create(self, uuid: str, name: str, user_data: str, ports: Sequence[OpenPort]) -> Instance:
        """Create the machine's resources without waiting for the boot, or return its existing droplet.

        `user_data` is for cloud-init, and `ports` are opened to the internet.
        """
        settings, name = self.settings, unique_hostname(name, uuid)
        # By name too, since a new droplet gets its tags a moment later.
        named = [_instance(each) for each in self._list("droplets", name=name) if each["name"] == name]
        if found := self.find(uuid) or named:
            return found[0]
        self._call("POST", "tags", {"name": _tag(uuid)})
        if not self._firewalls(uuid):
            self._call("POST", "firewalls", _firewall(uuid, ports))
        droplet = {
            "name": name,
            "region": settings.region,
            "size": settings.size,
            "image": int(settings.image) if settings.image.isdecimal() else settings.image,
            "ssh_keys": [settings.ssh_key_fingerprint or self._key(uuid)],
            "backups": settings.backups,
            "ipv6": settings.ipv6,
            "tags": [_tag(uuid)],
            "user_data": user_data,
        }
        return _instance(self._call("POST", "droplets", droplet)["droplet"])

    @sanitize_errors
    def destroy(self, uuid: str) -> bool:
        """Delete the machine's droplets or, once they are gone, its other resources.

        Return True when nothing is left; call again until then.
        """
        if found := self.find(uuid):
            for each in found:
                unless_missing(self._call, "DELETE", f"droplets/{each.id}")
            return False
        firewalls = [f"firewalls/{each['id']}" for each in self._firewalls(uuid)]
        keys = [] if self.settings.ssh_key_fingerprint else [f"account/keys/{placeholder_key(uuid)[1]}"]
        for path in (*firewalls, *keys, f"tags/{_tag(uuid)}"):
            unless_missing(self._call, "DELETE", path)
        return True

    def _key(self, uuid: str) -> str:
        key, fingerprint = placeholder_key(uuid)
        if not unless_missing(self._call, "GET", f"account/keys/{fingerprint}"):
            self._call("POST", "account/keys", {"name": resource_name(uuid), "public_key": key})
        return fingerprint

    def _firewalls(self, uuid: str) -> list[Any]:
        """Return the machine's own firewalls. The name must match too, since a user's firewall may target our tag."""
        ours = (resource_name(uuid), [_tag(uuid)])
        return [each for each in self._list("firewalls") if (each["name"], each["tags"]) == ours]

    def _list(self, kind: str, **query: str) -> list[Any]:
        items: list[Any] = []
        for page in page_numbers():
            response = self._call("GET", kind, None, {**query, "page": page, "per_page": 200})
            items += response[kind] or []
            if not response.get("links", {}).get("pages", {}).get("next"):
                break
        return items

    def _call(self, method: str, path: str, body: object = None, query: dict[str, object] | None = None) -> Any:
        url = f"{self.settings.endpoint.rstrip('/') or 'https://api.digitalocean.com'}/v2/{path}"
        headers = {"Authorization": f"Bearer {self.settings.access_token}"}
        return send_json(method, url, lambda e: (e["id"], e["message"]), headers=headers, json=body, params=query)


def _tag(uuid: str) -> str:
    return f"{TAG}:{uuid}"


def _firewall(uuid: str, ports: Sequence[OpenPort]) -> object:
    return {
        "name": resource_name(uuid),
        "tags": [_tag(uuid)],
        "inbound_rules": [{"protocol": p.protocol, "ports": str(p.number), "sources": _ANYWHERE} for p in ports],
        "outbound_rules": [{"protocol": p, "ports": "0", "destinations": _ANYWHERE} for p in ("tcp", "udp", "icmp")],
    }


def _size(size: Any) -> Offer:
    cores, memory = size["vcpus"], size["memory"] / 1024
    return Offer(size["slug"], f"{cores} CPUs, {memory:g} GB, ${size['price_monthly']:g} a month")


def _instance(droplet: Any) -> Instance:
    addresses = {each["type"]: each["ip_address"] for each in reversed(droplet["networks"].get("v4") or [])}
    state = _STATES.get(droplet["status"]) or "stopped"
    return Instance(str(droplet["id"]), state, addresses.get("public", ""), addresses.get("private", ""))
