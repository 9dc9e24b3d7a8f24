"""Client for one public zone at Amazon Route 53 (API 2013-04-01). Blocking.

Libcloud's driver is not used: it reads all zones and all records, fails on record types that it does not know, and
cannot tell a private zone from the public one.
"""

import time
from dataclasses import dataclass
from urllib.parse import urlencode
from xml.etree.ElementTree import Element, fromstring
from xml.sax.saxutils import escape

from node.capabilities.clouds.aws import AwsSigner
from node.capabilities.clouds.calls import CloudResponseError, send

ENDPOINT = "https://route53.amazonaws.com"
REQUEST_TIMEOUT = 10
_BUSY = ("Throttling", "PriorRequestNotComplete")
"""The error codes after which a request is repeated. An account may send five requests a second."""
_CHANGE = """<ChangeResourceRecordSetsRequest xmlns="https://route53.amazonaws.com/doc/2013-04-01/">
<ChangeBatch><Changes><Change><Action>{action}</Action><ResourceRecordSet>
<Name>{name}.</Name><Type>TXT</Type><TTL>{ttl}</TTL>
<ResourceRecords><ResourceRecord><Value>"{value}"</Value></ResourceRecord></ResourceRecords>
</ResourceRecordSet></Change></Changes></ChangeBatch></ChangeResourceRecordSetsRequest>"""


@dataclass(frozen=True, slots=True)
class Route53:
    """The requests that a dns-01 challenge needs; each raises CloudError. Names have no final dot."""

    signer: AwsSigner
    endpoint: str

    def find_public_zones(self, name: str) -> list[str]:
        """Return the ids of the public zones with this name."""
        # The list is sorted and begins at the name, so other zones follow.
        zones = self._call("hostedzonesbyname", dnsname=f"{name}.").iterfind(".//{*}HostedZone")
        return [
            zone.findtext("{*}Id", "").rpartition("/")[2]
            for zone in zones
            if zone.findtext("{*}Name") == f"{name}." and zone.findtext(".//{*}PrivateZone", "").lower() != "true"
        ]

    def find_text_ttl(self, zone_id: str, name: str) -> int | None:
        """Return the TTL of a name's TXT records (0 for an alias), or None if it has none."""
        listed = self._call(f"hostedzone/{zone_id}/rrset", name=f"{name}.", type="TXT", maxitems="1")
        first = listed.find(".//{*}ResourceRecordSet")
        if first is None or (first.findtext("{*}Name"), first.findtext("{*}Type")) != (f"{name}.", "TXT"):
            return None
        return int(first.findtext("{*}TTL", "0"))

    def change_text(self, action: str, zone_id: str, name: str, value: str, ttl: int) -> None:
        """Write or delete the TXT record set of a name; `action` is UPSERT or DELETE."""
        body = _CHANGE.format(action=action, name=escape(name), value=escape(value), ttl=ttl)
        self._call(f"hostedzone/{zone_id}/rrset/", body)

    def _call(self, path: str, body: str = "", **query: str) -> Element:
        method, url = "POST" if body else "GET", f"{self.endpoint}/2013-04-01/{path}?{urlencode(query)}".rstrip("?")
        for pause in (0, 1, 2, 4):
            time.sleep(pause)
            headers = self.signer.sign(method, url, {"Content-Type": "application/xml"}, body)
            status, text = send(method, url, headers, body.encode() or None, timeout=REQUEST_TIMEOUT)
            response = fromstring(text)
            if status == 200:
                return response
            if (code := response.findtext(".//{*}Code", "")) not in _BUSY:
                break
        raise CloudResponseError(status, code, "")
