"""The interface of cloud drivers, and the settings of each provider (docs/guides/clouds.md).

Every call blocks, with a timeout per request, and runs in a thread. A driver is built as `Driver(settings)` and is
stateless: every resource that it creates carries the machine's uuid, so that another host can find it.

A *machine* is Corral's record of a requested server; its *instance* is the VM at the provider.
"""

import importlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import ClassVar, Literal, Protocol

import msgspec

TAG = "corral-machine"
"""The key of the tag or label whose value is the machine's uuid."""
REQUEST_TIMEOUT = 30.0
"""Timeout of one HTTP request to a provider, in seconds."""
_NO_SSH = "Corral does not log in to its machines: cloud-init installs it"


class CloudError(Exception):
    """A call has failed.  The text is the provider's own, and has no secret."""

    def __init__(self, message: str, *, is_refusal: bool = False) -> None:
        super().__init__(message)
        self.is_refusal = is_refusal
        """Whether the provider rejected the call (wrong key, size or image, a quota), so it started no instance."""


@dataclass(frozen=True, slots=True)
class Instance:
    """A machine as its provider sees it."""

    id: str
    state: Literal["pending", "running", "stopped", "ending"]
    """`pending` while the VM is being created or started, then `running` or `stopped`; `ending` during deletion."""
    public_address: str = ""
    private_address: str = ""


@dataclass(frozen=True, slots=True)
class Offer:
    """A region, a size or an image that a provider offers; `id` is the value to put into the driver's settings."""

    id: str
    description: str = ""


@dataclass(frozen=True, slots=True)
class Offers:
    """A provider's regions, and the sizes and images available in the configured region."""

    regions: Sequence[Offer]
    sizes: Sequence[Offer]
    images: Sequence[Offer]


@dataclass(frozen=True, slots=True)
class OpenPort:
    """A port that the provider's firewall must let in, from everywhere."""

    number: int
    protocol: Literal["tcp", "udp"]


class Cloud(Protocol):
    """A driver that creates and destroys machines at one provider. All methods may raise CloudError."""

    def offers(self) -> Offers:
        """Return the available regions, sizes and images; this also verifies the credentials."""

    def find(self, uuid: str) -> Sequence[Instance]:
        """Return the machine's instances that have not ended, the oldest first; there should be one at most."""

    def create(self, uuid: str, name: str, user_data: str, ports: Sequence[OpenPort]) -> Instance:
        """Start creating the machine's instance, tagged with `uuid` in the same request; do not wait for it to boot.

        `user_data` is for cloud-init. A repeated call reuses the resources of earlier calls and, as far as the provider
        can guarantee it, starts no second instance.
        """

    def destroy(self, uuid: str) -> bool:
        """Start deleting all of the machine's resources; return True once none is left. Call again until then."""


class CloudSettings(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, rename="camel"):
    """Base class of driver settings: strings and booleans with Rancher's names, required if without a default."""

    KEYS: ClassVar[tuple[str, ...]]
    """The camelCase names of the credential fields, which are stored encrypted and never returned by the API."""
    REFUSED: ClassVar[Mapping[str, str]] = {}
    """The fields of Rancher's API that Corral does not support, each with the reason shown to the user."""

    endpoint: str = ""
    """The URL of the provider's API, if it is not the usual one."""

    def __repr__(self) -> str:
        return f"{type(self).__name__}(…)"


class Ec2Settings(CloudSettings, frozen=True, kw_only=True):
    """Amazon EC2 settings; `amazonec2Config` in the API."""

    KEYS = ("accessKey", "secretKey", "sessionToken")
    REFUSED = {
        **dict.fromkeys(("sshKeypath", "sshUser"), _NO_SSH),
        **dict.fromkeys(("requestSpotInstance", "spotPrice"), "spot instances are not supported"),
        "usePrivateAddress": "set privateAddressOnly",
    }

    access_key: str
    secret_key: str
    session_token: str = ""
    region: str = "us-east-1"
    zone: str = ""
    """The letter of the availability zone."""
    instance_type: str = "t3.small"
    ami: str = ""
    """Empty: the region's newest Debian 13 for the instance type."""
    root_size: str = "16"
    """In GB."""
    volume_type: str = "gp3"
    device_name: str = ""
    """The device name of the root volume; empty for the image's default."""
    vpc_id: str = ""
    subnet_id: str = ""
    security_group: str = ""
    """The name of an existing security group, which is not modified; empty to create a group for the machine."""
    iam_instance_profile: str = ""
    keypair_name: str = ""
    tags: str = ""
    """`key1,value1,key2,value2`."""
    private_address_only: bool = False
    monitoring: bool = False
    use_ebs_optimized_instance: bool = False


class AzureSettings(CloudSettings, frozen=True, kw_only=True):
    """Azure settings, with a service principal; `azureConfig` in the API."""

    KEYS = ("clientSecret",)
    REFUSED = {
        **dict.fromkeys(("sshPort", "username", "password"), _NO_SSH),
        **dict.fromkeys(("dockerPort", "dockerSwarmMasterPort"), "Docker listens on no port"),
        **dict.fromkeys(
            ("publishSettingsFile", "subscriptionCert"),
            "Azure has retired that API: give tenantId, clientId and clientSecret of a service principal",
        ),
    }

    subscription_id: str
    tenant_id: str
    client_id: str
    client_secret: str
    location: str = "westeurope"
    size: str = "Standard_B2s"
    image: str = ""
    """`publisher:offer:sku:version`; empty: Debian 13 for the size."""


class DigitalOceanSettings(CloudSettings, frozen=True, kw_only=True):
    """DigitalOcean settings; `digitaloceanConfig` in the API."""

    KEYS = ("accessToken",)
    REFUSED = {
        **dict.fromkeys(("sshPort", "sshUser"), _NO_SSH),
        "privateNetworking": "every droplet is in a private network now",
        "userdata": "the user data is Corral's own",
    }

    access_token: str
    region: str = "nyc3"
    size: str = "s-1vcpu-2gb"
    image: str = "debian-13-x64"
    ssh_key_fingerprint: str = ""
    backups: bool = False
    ipv6: bool = False


class HetznerSettings(CloudSettings, frozen=True, kw_only=True):
    """Hetzner Cloud settings; `hetznerConfig` in the API."""

    KEYS = ("apiToken",)

    api_token: str
    server_location: str = "nbg1"
    server_type: str = "cx23"
    image: str = "debian-13"
    ssh_key: str = ""
    """The name of an SSH key that exists in the Hetzner project."""


DRIVERS: Mapping[str, tuple[type[CloudSettings], str]] = {
    "amazonec2": (Ec2Settings, "ec2:Ec2"),
    "azure": (AzureSettings, "azure:Azure"),
    "digitalocean": (DigitalOceanSettings, "digitalocean:DigitalOcean"),
    "hetzner": (HetznerSettings, "hetzner:Hetzner"),
}
"""By driver name: the settings class, and the driver's `module:Class` in this package."""


def connect(driver: str, settings: CloudSettings) -> Cloud:
    """Import and instantiate the driver with this name. No request is sent, but the import may be slow."""
    module, _, name = DRIVERS[driver][1].partition(":")
    cloud: Cloud = getattr(importlib.import_module(f"node.capabilities.clouds.{module}"), name)(settings)
    return cloud
