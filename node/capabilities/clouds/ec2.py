"""Amazon EC2, through its Query API of 2016-11-15.

Libcloud signs the requests.  Its EC2 driver is not used: it has fixed lists of regions and sizes, and can neither
demand IMDSv2 nor tag a security group in the request that creates it.
"""

import base64
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Literal
from urllib.parse import quote, urlencode
from xml.etree.ElementTree import Element, ParseError, fromstring

from node.capabilities.clouds.aws import AwsSigner
from node.capabilities.clouds.calls import CloudResponseError, page_numbers, resource_name, sanitize_errors, send
from node.capabilities.clouds.cloud import TAG, CloudError, Ec2Settings, Instance, Offer, Offers, OpenPort

VERSION = "2016-11-15"
DEBIAN = "136693071363"
"""The AWS account id of Debian's cloud team. Images are filtered by it, since anybody can use Debian's name."""
_STATES: Mapping[str, Literal["pending", "running", "stopped", "ending"]] = {
    "pending": "pending",
    "running": "running",
    "shutting-down": "ending",
}


class Ec2:
    """The EC2 driver. A machine consists of an instance and a security group."""

    def __init__(self, settings: Ec2Settings) -> None:
        self.settings = settings

    @sanitize_errors
    def offers(self) -> Offers:
        """Return all regions, and the current instance types and newest Debian images in the configured region."""
        regions = sorted(_text(each, "regionName") for each in self._list("DescribeRegions", "regionInfo"))
        types = self._list("DescribeInstanceTypes", "instanceTypeSet", {"current-generation": "true"})
        images = [image for kind in ("amd64", "arm64") for image in self._newest_debian(kind)]
        return Offers(
            [Offer(region) for region in regions],
            sorted(map(_size, types), key=lambda offer: offer.id),
            [Offer(_text(image, "imageId"), _text(image, "name")) for image in images],
        )

    @sanitize_errors
    def find(self, uuid: str) -> Sequence[Instance]:
        """Return the instances that are tagged with this Corral machine uuid and not terminated, oldest first."""
        reservations = self._list("DescribeInstances", "reservationSet", {f"tag:{TAG}": uuid})
        found = [each for reservation in reservations for each in reservation.findall("{*}instancesSet/{*}item")]
        found.sort(key=lambda each: _text(each, "launchTime"))
        return [
            _instance(each)
            for each in found
            if _has_tag(each, uuid) and _text(each, "instanceState/name") != "terminated"
        ]

    @sanitize_errors
    def create(self, uuid: str, name: str, user_data: str, ports: Sequence[OpenPort]) -> Instance:
        """Launch the machine's instance without waiting for the boot, or return its existing instance.

        `user_data` is for cloud-init. `ports` are opened in a new security group, unless the settings name an existing
        group.
        """
        if found := self.find(uuid):
            return found[0]
        tags = [{"Key": key, "Value": value} for key, value in {"Name": name, **self._tags(), TAG: uuid}.items()]
        launch = self._launch(self._image())
        subnet = self._subnet()
        interface = {
            "DeviceIndex": 0,
            "SubnetId": _text(subnet, "subnetId"),
            "SecurityGroupId": [self._group(uuid, _text(subnet, "vpcId"), ports, tags)],
            "AssociatePublicIpAddress": not self.settings.private_address_only,
            "DeleteOnTermination": True,
        }
        response = self._call_with_group(
            "RunInstances",
            ClientToken=uuid,
            UserData=base64.b64encode(user_data.encode()).decode(),
            NetworkInterface=[interface],
            TagSpecification=[{"ResourceType": kind, "Tag": tags} for kind in ("instance", "volume")],
            **launch,
        )
        return _instance(response.findall("{*}instancesSet/{*}item")[0])

    @sanitize_errors
    def destroy(self, uuid: str) -> bool:
        """Terminate the machine's instances or, once they are gone, delete its volumes and security group.

        Return True when nothing is left; call again until then.
        """
        if found := self.find(uuid):
            self._call("TerminateInstances", InstanceId=[each.id for each in found])
            return False
        try:
            for volume in self._tagged("DescribeVolumes", "volumeSet", uuid):
                if _text(volume, "status") not in ("deleting", "deleted"):
                    self._call("DeleteVolume", VolumeId=_text(volume, "volumeId"))
            for group in self._tagged("DescribeSecurityGroups", "securityGroupInfo", uuid):
                self._call("DeleteSecurityGroup", GroupId=_text(group, "groupId"))
        except CloudResponseError as error:
            if error.code in ("DependencyViolation", "VolumeInUse") or error.code.endswith(".NotFound"):
                return False
            raise
        return True

    def _launch(self, image: Element) -> dict[str, Any]:
        settings = self.settings
        disk = {"VolumeSize": settings.root_size, "VolumeType": settings.volume_type, "DeleteOnTermination": True}
        profile = settings.iam_instance_profile
        return {
            "ImageId": _text(image, "imageId"),
            "InstanceType": settings.instance_type,
            "MinCount": 1,
            "MaxCount": 1,
            "BlockDeviceMapping": [{"DeviceName": settings.device_name or _text(image, "rootDeviceName"), "Ebs": disk}],
            # With one hop, containers behind a bridge can read neither the user data nor the keys of the profile.
            "MetadataOptions": {"HttpEndpoint": "enabled", "HttpTokens": "required", "HttpPutResponseHopLimit": 1},
            "IamInstanceProfile": {"Arn" if profile.startswith("arn:") else "Name": profile},
            "KeyName": settings.keypair_name,
            "Monitoring": {"Enabled": settings.monitoring},
            "EbsOptimized": settings.use_ebs_optimized_instance or "",
        }

    def _tags(self) -> dict[str, str]:
        words = self.settings.tags.split(",") if self.settings.tags else []
        if len(words) % 2:
            raise CloudError("tags must be pairs, as in key1,value1,key2,value2", is_refusal=True)
        return dict(zip(words[::2], words[1::2], strict=True))

    def _image(self) -> Element:
        if ami := self.settings.ami:
            return _first(self._list("DescribeImages", "imagesSet", ImageId=[ami]), f"there is no image {ami}")
        size = self.settings.instance_type
        types = self._list("DescribeInstanceTypes", "instanceTypeSet", InstanceType=[size])
        kind = _architecture(_first(types, f"there is no instance type {size}"))
        return _first(self._newest_debian(kind), f"Debian has no image for {kind} in this region: give an ami")

    def _newest_debian(self, architecture: str) -> list[Element]:
        wanted = {"name": f"debian-13-{architecture}-*", "state": "available"}
        images = self._list("DescribeImages", "imagesSet", wanted, Owner=[DEBIAN])
        return sorted(images, key=lambda image: (_text(image, "creationDate"), _text(image, "name")))[-1:]

    def _subnet(self) -> Element:
        """Choose a subnet in a zone that offers the instance type; not every zone does."""
        settings = self.settings
        wanted = {"subnet-id": settings.subnet_id, "vpc-id": settings.vpc_id}
        wanted = {key: value for key, value in wanted.items() if value} or {"default-for-az": "true"}
        if settings.zone:
            wanted["availability-zone"] = settings.region + settings.zone.removeprefix(settings.region)
        offerings = self._list(
            "DescribeInstanceTypeOfferings",
            "instanceTypeOfferingSet",
            {"instance-type": settings.instance_type},
            LocationType="availability-zone",
        )
        zones = {_text(each, "location") for each in offerings}
        subnets = [
            each
            for each in self._list("DescribeSubnets", "subnetSet", wanted)
            if _text(each, "availabilityZone") in zones
        ]
        subnets.sort(key=lambda each: (_text(each, "mapPublicIpOnLaunch") != "true", _text(each, "subnetId")))
        asked = ", ".join(f"{key}={value}" for key, value in wanted.items())
        return _first(subnets, f"no subnet with {asked} offers {settings.instance_type}: check zone and subnetId")

    def _group(self, uuid: str, vpc: str, ports: Sequence[OpenPort], tags: object) -> str:
        if name := self.settings.security_group:
            groups = self._list("DescribeSecurityGroups", "securityGroupInfo", {"group-name": name, "vpc-id": vpc})
            return _text(
                _first(groups, f"{vpc} has no security group {name}: leave it out to have one made"), "groupId"
            )
        groups = self._tagged("DescribeSecurityGroups", "securityGroupInfo", uuid) or [
            self._call(
                "CreateSecurityGroup",
                GroupName=resource_name(uuid),
                GroupDescription="A host of Corral",
                VpcId=vpc,
                TagSpecification=[{"ResourceType": "security-group", "Tag": tags}],
            )
        ]
        group, anywhere = _text(groups[0], "groupId"), [{"CidrIp": "0.0.0.0/0"}]
        rules = [
            {"IpProtocol": p.protocol, "FromPort": p.number, "ToPort": p.number, "IpRanges": anywhere} for p in ports
        ]
        if rules and groups[0].find("{*}ipPermissions/{*}item") is None:
            self._call_with_group("AuthorizeSecurityGroupIngress", GroupId=group, IpPermissions=rules)
        return group

    def _tagged(self, action: str, key: str, uuid: str) -> list[Element]:
        return [each for each in self._list(action, key, {f"tag:{TAG}": uuid}) if _has_tag(each, uuid)]

    def _list(self, action: str, key: str, wanted: Mapping[str, str] | None = None, **fields: object) -> list[Element]:
        filters = [{"Name": name, "Value": [value]} for name, value in (wanted or {}).items()]
        items: list[Element] = []
        token = ""
        for _ in page_numbers():
            response = self._call(action, Filter=filters, NextToken=token, **fields)
            items += response.findall(f"{{*}}{key}/{{*}}item")
            if not (token := _text(response, "nextToken")):
                break
        return items

    def _call_with_group(self, action: str, **fields: object) -> Element:
        """Call an action, retrying while a new security group has not yet propagated through EC2."""
        for pause in (0.5, 1, 2, 4, 8):
            try:
                return self._call(action, **fields)
            except CloudResponseError as error:
                if error.code not in ("InvalidGroup.NotFound", "InvalidSecurityGroupID.NotFound"):
                    raise
            time.sleep(pause)
        return self._call(action, **fields)

    def _call(self, action: str, **fields: object) -> Element:
        settings = self.settings
        if not settings.region.replace("-", "").isalnum():
            raise CloudError("a region has a name like us-east-1", is_refusal=True)
        url = settings.endpoint or f"https://ec2.{settings.region}.amazonaws.com"
        body = urlencode([("Action", action), ("Version", VERSION), *_flat("", fields)], quote_via=quote)
        headers = {"Content-Type": "application/x-www-form-urlencoded; charset=utf-8"}
        if settings.session_token:
            headers["X-Amz-Security-Token"] = settings.session_token
        signer = AwsSigner("ec2", settings.region, settings.access_key, settings.secret_key)
        status, text = send("POST", url, signer.sign("POST", url, headers, body), body.encode())
        try:
            response = fromstring(text)
        except ParseError:
            response = Element("unreadable")
        if status == 200 and response.tag.endswith(f"{action}Response"):
            return response
        raise CloudResponseError(status, response.findtext(".//{*}Code", ""), response.findtext(".//{*}Message", ""))


def _flat(name: str, value: object) -> Iterator[tuple[str, str]]:
    """Yield fields as the Query API names them, such as `Filter.1.Name`; empty texts are left out."""
    if isinstance(value, dict | list):
        for key, each in value.items() if isinstance(value, dict) else enumerate(value, 1):
            yield from _flat(f"{name}.{key}".lstrip("."), each)
    elif value != "":
        yield name, str(value).lower() if isinstance(value, bool) else str(value)


def _text(element: Element, path: str) -> str:
    """Read in any namespace: those of compatible servers differ from Amazon's."""
    return element.findtext("/".join(f"{{*}}{step}" for step in path.split("/")), "")


def _first(found: Sequence[Element], otherwise: str) -> Element:
    if not found:
        raise CloudError(otherwise, is_refusal=True)
    return found[0]


def _has_tag(element: Element, uuid: str) -> bool:
    return any((_text(tag, "key"), _text(tag, "value")) == (TAG, uuid) for tag in element.findall("{*}tagSet/{*}item"))


def _architecture(size: Element) -> str:
    kinds = [each.text for each in size.findall("{*}processorInfo/{*}supportedArchitectures/{*}item")]
    return "arm64" if "arm64" in kinds else "amd64"


def _size(size: Element) -> Offer:
    cores, memory = _text(size, "vCpuInfo/defaultVCpus"), int(_text(size, "memoryInfo/sizeInMiB")) / 1024
    return Offer(_text(size, "instanceType"), f"{cores} CPUs, {memory:g} GB, {_architecture(size)}")


def _instance(item: Element) -> Instance:
    state = _STATES.get(_text(item, "instanceState/name"), "stopped")
    return Instance(_text(item, "instanceId"), state, _text(item, "ipAddress"), _text(item, "privateIpAddress"))
