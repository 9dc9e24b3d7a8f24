"""A cloud provider in memory: its calls are not idempotent, take a while, and its lists lag."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from node.capabilities.clouds.cloud import Cloud, CloudError, CloudSettings, Instance, Offer, Offers, OpenPort


@dataclass
class Billed:
    uuid: str
    listed_from: int
    user_data: str
    is_ended: bool = False


@dataclass
class FakeCloud:
    now_ms: Callable[[], int]
    lag_ms: int = 0
    failure: CloudError | None = None
    """Of `create`."""
    made: list[Billed] = field(default_factory=list)

    def connect(self, driver: str, settings: CloudSettings) -> Cloud:
        """Only keys that begin with `good` are accepted; `good-other` is of another account."""
        key = getattr(settings, "api_token", "good")
        if not key.startswith("good"):
            raise CloudError("unable to authenticate", is_refusal=True)
        return FakeCloud(self.now_ms) if key == "good-other" else self

    def offers(self) -> Offers:
        return Offers([Offer("fsn1", "Falkenstein")], [Offer("cx23")], [Offer("debian-12")])

    def _listed(self, uuid: str) -> list[Billed]:
        return [one for one in self.made if one.uuid == uuid and one.listed_from <= self.now_ms() and not one.is_ended]

    def find(self, uuid: str) -> Sequence[Instance]:
        return [Instance(f"i-{self.made.index(each)}", "running", "203.0.113.9") for each in self._listed(uuid)]

    def create(self, uuid: str, name: str, user_data: str, ports: Sequence[OpenPort]) -> Instance:
        if self.failure is None or not self.failure.is_refusal:
            self.made.append(Billed(uuid, self.now_ms() + self.lag_ms, user_data))
        if self.failure is not None:
            raise self.failure
        return Instance(f"i-{len(self.made) - 1}", "pending")

    def destroy(self, uuid: str) -> bool:
        for each in (listed := self._listed(uuid)):
            each.is_ended = True
        return not listed
