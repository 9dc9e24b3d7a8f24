"""The list of problems, on which alerts depend, can be worked out from any state."""

from node.commands import CreateCertificate
from node.model import DEFAULT_ENVIRONMENT_ID, SealedSecret
from tests.fakes.replica import FakeReplica
from tests.fakes.sealed import certificate, give_key
from tests.fakes.states import grown
from tests.node.api.client import Client


async def test_unreadable_certificate_hides_no_other_problem() -> None:
    replica, secret = FakeReplica(grown()), SealedSecret(key_id=1, box=b"key")
    give_key(replica)
    for name, cert in (("unreadable", "junk"), ("expired", certificate("a.example", days=-1).cert)):
        replica.apply(
            CreateCertificate(uuid=name, environment_id=DEFAULT_ENVIRONMENT_ID, name=name, cert=cert, secret=secret)
        )
    answer = await Client(replica, is_local=True).get("/v1/problems")
    assert "certificate-2" in [row["id"] for row in answer.body["data"]]
