"""A host whose containers ask the DNS server of the shop in tests/dns, for the tests of `lookup`."""

from dataclasses import dataclass, field
from random import Random

from dns.responder import Responder
from dns.upstream import Upstreams
from node.model import Container
from node.plan.host.lookup import Lookup, LookupAttempt, LookupFailed
from tests.dns.outside import answer
from tests.dns.questions import WEB_1, make_shop


def _responder() -> Responder:
    responder = Responder(Upstreams([], Random(1)), Random(1))
    responder.use_zone(make_shop(upstreams=("192.0.2.53",)))
    return responder


@dataclass(slots=True)
class FakeLookups:
    """Stands in for node.network.names.lookups.Lookups."""

    responder: Responder = field(default_factory=_responder)
    has_other: bool = False
    """Whether another program answers on port 53, with one address for everything."""
    is_mute: bool = False
    failure: str = ""
    asked: list[int] = field(default_factory=list)

    async def ask(self, container: Container, query: bytes) -> Lookup:
        if self.failure:
            raise LookupFailed(self.failure)
        self.asked.append(container.id)
        search = "search shop.rancher.internal web.shop.rancher.internal rancher.internal"
        resolv_conf = f"{search}\nnameserver 169.254.169.250\n"
        if self.is_mute:
            silent = LookupAttempt("169.254.169.250", 3.0, error="no answer within 3 s")
            return Lookup(resolv_conf, (silent,), ("192.0.2.53",))
        reply = self.responder.respond(query, WEB_1)
        said = reply if isinstance(reply, bytes) and not self.has_other else answer(query)
        return Lookup(resolv_conf, (LookupAttempt("169.254.169.250", 0.0012, said),), ("192.0.2.53",))
