"""Values that break one rule of a field's schema each, values that keep them all, and a place to try them.

Fields, limits and options are read from the schemas; which code belongs to which breach is written here.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from node.api.definitions import BY_ID
from node.api.definitions.definition import Definition
from node.api.resources.inputs import MAX_ITEMS, MAX_TEXT
from node.capabilities.clouds.cloud import DRIVERS
from tests.node.api.client import Answer
from tests.node.api.samples import BESIDE, Maker, Schema, unwrap
from tests.node.api.world import FOREIGN, Caller, World


def _each(code: str, *values: Any) -> tuple[tuple[Any, str], ...]:
    return tuple((value, code) for value in values)


WRONG: Mapping[str, tuple[tuple[Any, str], ...]] = {
    "string": (*_each("InvalidFormat", {"a": 1}, ["a"]), *_each("InvalidCharacters", "a\0b")),
    "password": (*_each("InvalidFormat", {"a": 1}, ["a"]), *_each("InvalidCharacters", "a\0b")),
    "int": _each("InvalidFormat", "many", 1.5, True, 2**70, [1]),
    "boolean": _each("InvalidFormat", "perhaps", 3, {}),
    "enum": _each("InvalidOption", "none of them", 3, {}),
    "date": _each("InvalidDateFormat", "yesterday", [], True),
    "json": _each("InvalidFormat", {"a": 2**70}),
}
"""By type: values of another kind, and the code for each."""


UNSEEN = {
    **{f"machine.{driver}Config": "needs its keys, which are never shown" for driver in DRIVERS},
    **{f"alertReceiver.{name}": "it is sealed, and never shown" for name in ("authority", "from", "to")},
    "alertReceiver.username": "it needs a password, and is never shown",
    "certificate.key": "it is never shown, not even once",
    "container.name": "a container keeps its name for life: changing it is refused",
    "dnsService.launchConfig": "only its labels are kept",
    "environment.releaseKey": "it is about the services that come with the stack",
    "environment.startOnCreate": "it is about the services that come with the stack",
    "externalService.launchConfig": "only its labels are kept",
    "gitSource.hostPrivileges": "only administrators set it: see test_git_sources.py",
    "launchConfig.description": "services and containers have descriptions of their own",
    "launchConfig.dataVolumesFromLaunchConfigs": "it names a sidekick, of which there is none",
    "launchConfig.networkLaunchConfig": "it names a sidekick, of which there is none",
    "loadBalancerService.launchConfig": "its image, command and health check are those of HAProxy",
    "loadBalancerService.skipDependencies": "as of a service",
    "project.members": "read through their link",
    "service.schedule": "its parts fit only together, and a service cannot get one later",
    "service.skipDependencies": "it counts only for a dependency for which a start or an upgrade waits",
    "volumeTask.command": "it may hold a password",
    "volumeTask.deadHostId": "it names a host that is down, of which there is none",
    "volumeTask.isPartial": "it only allows the request",
    "volumeTask.loseData": "it only allows the request",
}
"""Fields that are taken and not shown, or not taken although the schema says so, each with the reason."""


@dataclass(frozen=True, slots=True)
class Bad:
    """A value that is refused, with what the answer says of it."""

    value: Any
    code: str
    field: str


def bad_values(maker: Maker, foreign: Maker, type_: str, name: str) -> Iterator[Bad]:
    """All ways to break the rules of one field, each by itself."""
    spec = maker.schemas[type_]["resourceFields"][name]
    if "default" not in spec and (spec.get("required") or not spec.get("nullable")):
        yield Bad(None, "MissingRequired" if spec.get("nullable") else "NotNullable", name)
    is_later = BY_ID[type_].fields[name].later is not None
    for bad in _of_type(maker, foreign, spec["type"], name, spec):
        if not is_later:
            yield bad
        elif bad.value not in ("", [], {}, False, spec.get("default")):
            yield Bad(bad.value, "InvalidOption", name)


def _of_type(maker: Maker, foreign: Maker, type_: str, name: str, spec: Schema) -> Iterator[Bad]:
    wrapper, inner = unwrap(type_)
    if wrapper == "array":
        yield Bad([{}] * (MAX_ITEMS + 1), "MaxLimitExceeded", name)
        yield from (Bad([bad.value], bad.code, bad.field) for bad in _of_type(maker, foreign, inner, name, spec))
    elif wrapper == "map":
        yield Bad("text", "InvalidFormat", name)
        yield Bad(dict.fromkeys(map(str, range(MAX_ITEMS + 1))), "MaxLimitExceeded", name)
        yield from (Bad({"key": bad.value}, bad.code, bad.field) for bad in _of_type(maker, foreign, inner, name, spec))
    elif wrapper == "reference":
        yield from (Bad(value, "InvalidReference", name) for value in ("1x999999", "text", "", 5, {"id": "1a5"}))
        if (theirs := foreign.refer(inner)) is not None:
            yield Bad(theirs, "InvalidReference", name)
    elif type_ in WRONG:
        yield from (Bad(value, code, name) for value, code in WRONG[type_])
        yield from _beyond_limits(type_, name, spec)
    else:
        yield Bad("text", "InvalidFormat", name)
        fields = maker.schemas[type_]["resourceFields"]
        for part in (part for part in fields if fields[part]["create"]):
            for bad in bad_values(maker, foreign, type_, part):
                yield Bad({**maker.body(type_), part: bad.value}, bad.code, bad.field)


def _beyond_limits(type_: str, name: str, spec: Schema) -> Iterator[Bad]:
    if type_ in ("string", "password"):
        yield Bad("x" * ((spec.get("maxLength") or MAX_TEXT) + 1), "MaxLengthExceeded", name)
        if spec.get("minLength"):
            yield Bad("x" * (spec["minLength"] - 1), "MinLengthExceeded", name)
        if spec.get("validChars"):
            yield Bad("a!b", "InvalidCharacters", name)
    if "min" in spec:
        yield Bad(spec["min"] - 1, "MinLimitExceeded", name)
    if "max" in spec:
        yield Bad(spec["max"] + 1, "MaxLimitExceeded", name)


def verdict(answer: Answer) -> tuple[int, Any, Any]:
    return answer.status, answer.body.get("code"), answer.body.get("fieldName")


def good_values(maker: Maker, type_: str, name: str) -> Iterator[Any]:
    """A value that a field takes; if it is an object, one more for each field of that."""
    spec = maker.schemas[type_]["resourceFields"][name]
    yield maker.value(type_, name, spec)
    inner = spec["type"]
    if inner not in WRONG and inner in maker.schemas:
        for part, of_part in maker.schemas[inner]["resourceFields"].items():
            if of_part["create"] and BY_ID[inner].fields[part].later is None and f"{inner}.{part}" not in UNSEEN:
                yield {**maker.body(inner), part: maker.value(inner, part, of_part)}


def shows(given: Any, shown: Any) -> bool:
    """Whether an answer has what was sent, and perhaps more."""
    if isinstance(given, dict) and isinstance(shown, dict):
        return all(shows(value, shown.get(name)) for name, value in given.items())
    if isinstance(given, list) and isinstance(shown, list):
        return len(given) == len(shown) and all(map(shows, given, shown, strict=True))
    return bool(given == shown)


class Trial:
    """Sends bodies to one URL and puts the cluster back after each."""

    def __init__(self, world: World, caller: Caller) -> None:
        self.caller = caller
        self.good = Maker(caller.schemas, world.maker().refer, "new")
        is_admin = caller.name == "admin"
        self.foreign = Maker(caller.schemas, (lambda type_: None) if is_admin else world.maker(FOREIGN).refer)
        self._world = world
        self._before = world.replica.state
        self.wrong: list[str] = []

    async def ask(self, method: str, url: str, body: Any) -> tuple[Answer, bool]:
        """Return the answer, and whether the cluster stayed as it was."""
        answer = await self.caller.client.ask(method, url, body, self.caller.headers)
        is_same = self._world.replica.state is self._before
        self._world.replica.restore(self._before)
        return answer, is_same

    async def refuse(self, method: str, url: str, type_: str, mode: str, base: Mapping[str, Any]) -> None:
        """Send every bad value of every field of a type, the rest of the body being good."""
        for name, spec in self.good.schemas[type_]["resourceFields"].items():
            for bad in bad_values(self.good, self.foreign, type_, name) if spec[mode] else ():
                if mode == "update" and bad.code == "MissingRequired":
                    continue
                answer, is_same = await self.ask(method, url, {**base, name: bad.value})
                if verdict(answer) != (422, bad.code, bad.field) or not is_same:
                    told = f"expected {bad.code} of {bad.field}, got {verdict(answer)}"
                    self.wrong.append(f"{method} {url} {name}={str(bad.value)[:80]}: {told}")

    async def take(self, method: str, url: str, type_: str, mode: str, base: Mapping[str, Any]) -> None:
        """Send a good value of every field, and look for it in the answer."""
        for name, spec in self.good.schemas[type_]["resourceFields"].items():
            if not spec[mode] or BY_ID[type_].fields[name].later is not None or f"{type_}.{name}" in UNSEEN:
                continue
            is_secret = spec["type"] == "password" or spec["readOnCreateOnly"]
            for value in good_values(self.good, type_, name):
                answer, _ = await self.ask(method, url, {**base, **BESIDE.get(f"{type_}.{name}", {}), name: value})
                if answer.status >= 300 or not (is_secret or shows(value, answer.body.get(name))):
                    told = f"got {verdict(answer)} with {answer.body.get(name)}"
                    self.wrong.append(f"{method} {url} {name}={value}: {told}")

    def check(self) -> None:
        assert not self.wrong, "\n".join(self.wrong)


def trial(world: World, definition: Definition) -> Trial:
    """As an environment's key, or where that is no business of an environment, as an administrator."""
    name = "environment key" if "project" in definition.acl and not definition.keeps_admin_rights else "admin"
    caller = next(caller for caller in world.callers if caller.name == name)
    return Trial(world, caller)
