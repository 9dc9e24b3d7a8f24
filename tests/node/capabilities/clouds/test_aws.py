"""Our signatures against those of Amazon's own client library; moto checks none."""

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from node.capabilities.clouds.aws import AwsSigner


@pytest.mark.parametrize(
    ("method", "url", "body"),
    [
        ("GET", "https://a.test/2013-04-01/hostedzone/Z1/rrset?type=TXT&name=_acme-challenge.a.test.&maxitems=1", ""),
        ("POST", "https://a.test/2013-04-01/hostedzone/Z1/rrset/", "<Change/>"),
        ("POST", "https://a.test:8443", "Action=DescribeRegions"),
    ],
)
def test_signature_is_that_of_botocore(method, url, body):
    headers = AwsSigner("route53", "us-east-1", "AKIA1", "secret").sign(method, url, {"Content-Type": "a/b"}, body)
    ours, theirs = headers.pop("Authorization"), SigV4Auth(Credentials("AKIA1", "secret"), "route53", "us-east-1")
    request = AWSRequest(method, url, headers, body.encode())
    request.context["timestamp"] = headers["X-AMZ-Date"]
    signature = theirs.signature(theirs.string_to_sign(request, theirs.canonical_request(request)), request)
    assert ours.endswith(f"Signature={signature}")
