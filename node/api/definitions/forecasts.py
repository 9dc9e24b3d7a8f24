"""Corral's API resource `forecast`: what the loss or the drain of hosts would cause in an environment.

The collection has a forecast for the loss of each host. With the query `lose=HOST_IDS`, `zone=ZONE` or `drain=HOST_IDS`
it has one, for these hosts together. node.capabilities.monitoring.plan.forecast computes them, in a thread.
"""

from collections.abc import Sequence
from functools import partial
from typing import NamedTuple, get_args

import trio

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.definition import Definition, Values, define
from node.api.definitions.field_flags import NULLABLE
from node.capabilities.monitoring.plan.forecast import (
    ForecastInputs,
    Impact,
    ImpactKind,
    Scenario,
    UnsettledError,
    forecast,
)
from node.http.server.errors import ApiError
from node.model import Host
from node.runtime.checkpoints import off_loop

MAX_SCENARIOS = 100
"""Most hosts for which one request simulates a loss in turn."""
MAX_EFFECTS = 200
"""Most effects that a forecast lists; outages come first."""
_QUEUE = trio.CapacityLimiter(1)
"""Lets only one forecast wait for the thread, so that many requests delay its other users by one forecast at most."""


class _Forecast(NamedTuple):
    """The effects of one scenario in the caller's environment."""

    hosts: Sequence[Host]
    is_drain: bool
    effects: Sequence[Impact]

    @property
    def id(self) -> str:
        """The API ids of the hosts, joined by hyphens."""
        return "-".join(str(format_id("host", host.id)) for host in self.hosts)


def _scenarios(call: Call, own: Sequence[Host]) -> list[Scenario]:
    """Return the scenarios that the query asks for; `own` are the environment's hosts."""
    if len(asked := [name for name in ("lose", "zone", "drain") if name in call.query]) > 1:
        raise ApiError("InvalidOption", "give only one of lose, zone and drain", field=asked[1])
    if not asked:
        if len(own) > MAX_SCENARIOS:
            raise ApiError("InvalidOption", f"there are more than {MAX_SCENARIOS} hosts: name some", field="lose")
        return [Scenario((host,)) for host in own if host.up]
    text = call.query[name := asked[0]]
    if name == "zone":
        if not text or all(host.zone != text for host in own):
            raise ApiError("InvalidOption", f"no host has the label zone={text[:60]}: see `node host ls`", field=name)
        # Voters of other environments fail with the zone too.
        return [Scenario(tuple(row for row in call.state.hosts.values() if row.zone == text and row.removed is None))]
    ids = set(text.split(","))
    if len(hosts := tuple(host for host in own if format_id("host", host.id) in ids)) < len(ids):
        raise ApiError("InvalidOption", "expected ids of this environment's hosts, such as 1h1,1h2", field=name)
    return [Scenario(hosts, is_drain=name == "drain")]


async def _fetch(call: Call) -> list[_Forecast]:
    if (environment_id := call.scope) is None:
        return []
    own = [host for host in call.index.owned("hosts", environment_id) if host.removed is None]
    scenarios, image_hosts = _scenarios(call, own), dict[str, set[int]]()
    for host_id, held in (await call.node.images.ask(own)).items():
        for image in held.images:
            image_hosts.setdefault(image.reference, set()).add(host_id)
    facts, found = ForecastInputs(now=call.now, voters=call.consensus.voters, image_hosts=image_hosts), []
    for each in scenarios:
        try:
            async with _QUEUE:
                effects = await off_loop(partial(forecast, call.state, environment_id, each, facts))
        except UnsettledError:
            detail = "the simulated cluster does not come to rest: try again when no upgrade is in progress"
            raise ApiError("ServiceUnavailable", detail) from None
        visible = [host for host in each.hosts if host.environment_id == environment_id]
        found.append(_Forecast(visible, each.is_drain, effects))
    return found


def _values(call: Call, row: _Forecast) -> Values:
    return {
        "count": len(row.effects),
        "drained": row.is_drain,
        "effects": list(map(_effect_values, row.effects[:MAX_EFFECTS])),
        "hostNames": [host.name for host in row.hosts],
        "outages": sum(each.is_outage for each in row.effects),
    }


def _effect_values(row: Impact) -> Values:
    values = {"advice": row.advice or None, "kind": row.kind, "outage": row.is_outage, "subject": row.subject}
    return {**values, "toHost": row.to_host or None, "what": row.what}


FORECAST = Definition(
    id="forecast",
    plural="forecasts",
    fields={
        "count": define("int", description="the number of effects"),
        "drained": define("boolean", description="whether the hosts are drained, and not lost"),
        "effects": define("array[forecastEffect]", description=f"the first {MAX_EFFECTS} effects, outages first"),
        "hostNames": define("array[string]"),
        "id": define("string", description="the ids of the hosts, joined by hyphens"),
        "outages": define("int", description="the number of effects that are outages"),
    },
    acl={"admin": "r", "project": "r"},
    fetch=_fetch,
    rows=lambda call: call.fetched,
    find=lambda call, text: next((row for row in call.fetched if row.id == text), None),
    identify=lambda row: row.id,
    values=_values,
)
FORECAST_EFFECT = Definition(
    id="forecastEffect",
    plural="forecastEffects",
    fields={
        "advice": define("string", NULLABLE, description="the remedy, with commands in backticks"),
        "kind": define("enum", options=get_args(ImpactKind)),
        "outage": define("boolean", description="whether something stops working, or data without a backup is gone"),
        "subject": define("string", description="the name of the container, domain or image"),
        "toHost": define("string", NULLABLE, description="the name of the host to which a container moves"),
        "what": define("string", description="a sentence that says what happens"),
    },
    acl={"admin": "", "project": ""},
)
