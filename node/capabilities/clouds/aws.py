"""Signs requests to Amazon's APIs (Signature Version 4), with Libcloud's signer."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from libcloud.common.aws import AWSRequestSignerAlgorithmV4


@dataclass(frozen=True, slots=True)
class AwsSigner:
    """An access key, and the service and region for which it signs."""

    service: str
    region: str
    access_key: str
    secret_key: str = field(repr=False)

    def sign(self, method: str, url: str, headers: Mapping[str, str], body: str = "") -> dict[str, str]:
        """Return `headers` with the host and the signature of this request."""
        parts = urlsplit(url)
        signer_class: Any = AWSRequestSignerAlgorithmV4
        scope = SimpleNamespace(service_name=self.service, driver=SimpleNamespace(region_name=self.region))
        signer = signer_class(self.access_key, self.secret_key, "", scope)
        query, unsigned = dict(parse_qsl(parts.query)), {"Host": parts.netloc, **headers}
        return dict(signer.get_request_headers(query, unsigned, method, parts.path or "/", body)[1])
