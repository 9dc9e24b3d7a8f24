"""Cloud driver for Azure, using the Resource Manager API as a service principal.

A machine is a resource group with one template deployment: Azure creates the resources in dependency order, and deletes
them with the group. Names are deterministic, so a machine cannot be created twice.
"""

import base64
import re
import secrets
import time
from collections.abc import Sequence
from typing import Any
from urllib.parse import quote, urlencode

from node.capabilities.clouds.calls import resource_name, sanitize_errors, send_json, unique_hostname, unless_missing
from node.capabilities.clouds.cloud import TAG, AzureSettings, CloudError, Instance, Offer, Offers, OpenPort

_PUBLIC = "https://management.azure.com"
_LOGINS = {
    _PUBLIC: "https://login.microsoftonline.com",
    "https://management.usgovcloudapi.net": "https://login.microsoftonline.us",
    "https://management.chinacloudapi.cn": "https://login.chinacloudapi.cn",
}
_VERSIONS = {"Microsoft.Compute": "2024-07-01", "Microsoft.Network": "2024-05-01"}
_RESOURCES_VERSION = "2021-04-01"
_DEPLOYMENT = "Microsoft.Resources/deployments"
_MACHINE = "Microsoft.Compute/virtualMachines"
_ADDRESS = "Microsoft.Network/publicIPAddresses"
_INTERFACE = "Microsoft.Network/networkInterfaces"
_FIREWALL = "Microsoft.Network/networkSecurityGroups"
_NETWORK = "Microsoft.Network/virtualNetworks"
_NAME = "corral"
"""The name of every resource in a machine's group."""


class Azure:
    """The Azure driver. Machines share no network: they reach each other at their public addresses."""

    def __init__(self, settings: AzureSettings) -> None:
        self.settings = settings
        self._endpoint = settings.endpoint.rstrip("/") or _PUBLIC
        self._access_token, self._token_refresh_at = "", 0.0

    @sanitize_errors
    def offers(self) -> Offers:
        """Return Azure's locations, and the VM sizes and Debian images in the configured location."""
        locations = self._call("GET", "locations")["value"]
        here = f"providers/Microsoft.Compute/locations/{quote(self.settings.location, safe='')}"
        return Offers(
            [
                Offer(each["name"], each["displayName"])
                for each in locations
                if each.get("metadata", {}).get("regionType") != "Logical"
            ],
            [
                Offer(each["name"], f"{each['numberOfCores']} CPUs, {each['memoryInMB'] / 1024:g} GB")
                for each in self._call("GET", f"{here}/vmSizes")["value"]
            ],
            [
                Offer(f"Debian:debian-13:{each['name']}:latest", f"Debian {each['name']}")
                for each in self._call("GET", f"{here}/publishers/Debian/artifacttypes/vmimage/offers/debian-13/skus")
            ],
        )

    @sanitize_errors
    def find(self, uuid: str) -> Sequence[Instance]:
        """Return the VM of the machine with this Corral uuid, as a list of at most one.

        A deployment in progress counts as a pending instance. A failed deployment raises CloudError, unless the VM runs
        or its resource group is being deleted.
        """
        if not (group := self._group(uuid)):
            return []
        id = f"{group['id']}/providers/{_MACHINE}/{_NAME}"
        if group["properties"]["provisioningState"] == "Deleting":
            return [Instance(id, "ending")]
        deployment = self._read_resource(uuid, _DEPLOYMENT)
        view = self._read_resource(uuid, _MACHINE, "/instanceView")
        codes = {each["code"] for each in view.get("statuses", [])}
        if "PowerState/running" in codes:
            public = self._read_resource(uuid, _ADDRESS).get("properties", {}).get("ipAddress", "")
            inside = self._read_resource(uuid, _INTERFACE)["properties"]["ipConfigurations"][0]["properties"]
            return [Instance(id, "running", public, inside.get("privateIPAddress", ""))]
        progress = deployment.get("properties", {"provisioningState": "Succeeded"})
        if progress["provisioningState"] in ("Failed", "Canceled"):
            error = progress.get("error") or {"code": "Canceled", "message": "the deployment was canceled"}
            raise CloudError(": ".join(_explain({"error": error})), is_refusal=not view)
        if progress["provisioningState"] != "Succeeded" or "PowerState/starting" in codes:
            return [Instance(id, "pending")]
        return [Instance(id, "stopped")] if view else []

    @sanitize_errors
    def create(self, uuid: str, name: str, user_data: str, ports: Sequence[OpenPort]) -> Instance:
        """Start deploying the machine's VM and network without waiting, or return its existing instance.

        `user_data` is for cloud-init, and `ports` are opened to the internet.
        """
        if found := self.find(uuid):
            return found[0]
        machine, tags = self._machine(unique_hostname(name, uuid)), {TAG: uuid, "Name": name.lstrip("[")}
        group = unless_missing(self._call, "GET", _group_path(uuid))
        group = group or self._call("PUT", _group_path(uuid), {"location": self.settings.location, "tags": tags})
        if (group.get("tags") or {}).get(TAG) != uuid:
            raise CloudError(f"the resource group {group['name']} exists and lacks the tag {TAG}", is_refusal=True)
        # Azure demands a login; nobody learns this one.  The history of deployments does not keep secure strings.
        hidden = {"userData": base64.b64encode(user_data.encode()).decode(), "password": f"aA1-{secrets.token_hex(24)}"}
        template = {
            "$schema": "https://schema.management.azure.com/schemas/2019-04-01/deploymentTemplate.json#",
            "contentVersion": "1.0.0.0",
            "parameters": {key: {"type": "securestring"} for key in hidden},
            "resources": [
                {**each, "location": group["location"], "tags": tags} for each in (*_network(ports), machine)
            ],
        }
        parameters = {key: {"value": value} for key, value in hidden.items()}
        deployment = {"properties": {"mode": "Incremental", "template": template, "parameters": parameters}}
        self._call("PUT", f"{_group_path(uuid)}/providers/{_DEPLOYMENT}/{_NAME}", deployment)
        return Instance(f"{group['id']}/providers/{_MACHINE}/{_NAME}", "pending")

    @sanitize_errors
    def destroy(self, uuid: str) -> bool:
        """Start deleting the machine's resource group; return True once it is gone. Call again until then."""
        group = self._group(uuid)
        if group and group["properties"]["provisioningState"] != "Deleting":
            unless_missing(self._call, "DELETE", _group_path(uuid))
        return not group

    def _machine(self, hostname: str) -> dict[str, object]:
        size = self.settings.size
        # A `p` among the letters after the number of CPUs means Arm.
        debian = "13-arm64" if re.match(r"Standard_[A-Z]{1,4}\d{1,3}[a-oq-z]{0,4}p", size) else "13-gen2"
        image = (self.settings.image or f"Debian:debian-13:{debian}:latest").split(":")
        if len(image) != 4:
            raise CloudError(
                "an image is publisher:offer:sku:version, as Debian:debian-13:13-gen2:latest", is_refusal=True
            )
        return _resource(
            _MACHINE,
            [_INTERFACE],
            hardwareProfile={"vmSize": size},
            storageProfile={
                "imageReference": dict(zip(("publisher", "offer", "sku", "version"), image, strict=True)),
                "osDisk": {"createOption": "FromImage", "managedDisk": {"storageAccountType": "StandardSSD_LRS"}},
            },
            osProfile={
                "computerName": hostname,
                "adminUsername": "corral",
                "adminPassword": "[parameters('password')]",
                "customData": "[parameters('userData')]",
            },
            networkProfile={"networkInterfaces": [{"id": _id(_INTERFACE)}]},
        )

    def _group(self, uuid: str) -> Any:
        group = unless_missing(self._call, "GET", _group_path(uuid))
        return group if group and (group.get("tags") or {}).get(TAG) == uuid else None

    def _read_resource(self, uuid: str, kind: str, below: str = "") -> Any:
        return unless_missing(self._call, "GET", f"{_group_path(uuid)}/providers/{kind}/{_NAME}{below}") or {}

    def _call(self, method: str, path: str, body: object = None) -> Any:
        url = f"{self._endpoint}/subscriptions/{quote(self.settings.subscription_id, safe='')}/{path}"
        version = next((version for key, version in _VERSIONS.items() if key in path), _RESOURCES_VERSION)
        query = {"api-version": "2022-12-01" if path == "locations" else version}
        headers = {"Authorization": f"Bearer {self._token()}"}
        return send_json(method, url, _explain, headers=headers, json=body, params=query)

    def _token(self) -> str:
        if time.monotonic() >= self._token_refresh_at:
            settings = self.settings
            url = (
                f"{_LOGINS.get(self._endpoint, self._endpoint)}/{quote(settings.tenant_id, safe='')}/oauth2/v2.0/token"
            )
            form = {"client_id": settings.client_id, "client_secret": settings.client_secret}
            form |= {"grant_type": "client_credentials", "scope": f"{self._endpoint}/.default"}
            headers, content = {"Content-Type": "application/x-www-form-urlencoded"}, urlencode(form).encode()
            response = send_json(
                "POST",
                url,
                lambda error: (error["error"], error["error_description"]),
                headers=headers,
                content=content,
            )
            self._access_token, self._token_refresh_at = (
                response["access_token"],
                time.monotonic() + int(response["expires_in"]) / 2,
            )
        return self._access_token


def _group_path(uuid: str) -> str:
    return f"resourcegroups/{resource_name(uuid)}"


def _explain(response: Any) -> tuple[str, str]:
    """Return the code and message of the innermost error; the outer ones only point to it."""
    error = response["error"]
    while error.get("details"):
        error = error["details"][0]
    return error["code"], error["message"]


def _id(kind: str) -> str:
    return f"[resourceId('{kind}', '{_NAME}')]"


def _resource(kind: str, needs: Sequence[str] = (), **properties: object) -> dict[str, object]:
    version, depends = _VERSIONS[kind.partition("/")[0]], [_id(each) for each in needs]
    return {"type": kind, "apiVersion": version, "name": _NAME, "dependsOn": depends, "properties": properties}


def _network(ports: Sequence[OpenPort]) -> list[dict[str, object]]:
    anywhere = dict.fromkeys(("sourceAddressPrefix", "sourcePortRange", "destinationAddressPrefix"), "*")
    allow = {"access": "Allow", "direction": "Inbound", **anywhere}
    rules = [
        {
            "name": f"{p.protocol}-{p.number}",
            "properties": {
                **allow,
                "priority": n,
                "protocol": p.protocol.title(),
                "destinationPortRange": str(p.number),
            },
        }
        for n, p in enumerate(ports, 1000)
    ]
    prefix = "10.213.0.0/24"
    subnets = [{"name": _NAME, "properties": {"addressPrefix": prefix}}]
    subnet = f"[resourceId('{_NETWORK}/subnets', '{_NAME}', '{_NAME}')]"
    addresses = {"subnet": {"id": subnet}, "publicIPAddress": {"id": _id(_ADDRESS)}}
    return [
        _resource(_FIREWALL, securityRules=rules),
        _resource(_NETWORK, addressSpace={"addressPrefixes": [prefix]}, subnets=subnets),
        _resource(_ADDRESS, publicIPAllocationMethod="Static") | {"sku": {"name": "Standard"}},
        _resource(
            _INTERFACE,
            [_FIREWALL, _NETWORK, _ADDRESS],
            networkSecurityGroup={"id": _id(_FIREWALL)},
            ipConfigurations=[{"name": _NAME, "properties": addresses}],
        ),
    ]
