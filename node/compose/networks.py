"""Resolves the `networks` of compose services against the file's top-level `networks` section."""

from collections.abc import Mapping, Sequence

from node.compose import values
from node.compose.document import Value, suggest
from node.compose.entry import ServiceEntry
from node.compose.keys import read_keys
from node.compose.mounts import explicit_name, is_external
from node.compose.traffic import locate_errors
from node.model import ServiceNetwork
from node.state.rules.networks import DEFAULT_NETWORKS, check_networks


def read_networks(declared: Mapping[str, Value]) -> dict[str, ServiceNetwork]:
    """Parse the top-level `networks` section.  The result always has the network `default`."""
    found = {each.name: each for each in DEFAULT_NETWORKS}
    for key, each in declared.items():
        settings = read_keys(each, "networks")
        is_internal = "internal" in settings and values.boolean(settings["internal"])
        found[key] = ServiceNetwork(name=key, shared_name=explicit_name(key, settings) or "", is_internal=is_internal)
        with locate_errors(each):
            check_networks([found[key]])
        if is_external(settings):
            settings["external"].warn("on a shared network, the services of other stacks are called `SERVICE.STACK`")
    return found


def networks_of(unit: Sequence[ServiceEntry], declared: Mapping[str, ServiceNetwork]) -> tuple[ServiceNetwork, ...]:
    """Return the networks of a service and its sidekicks, sorted by name; empty for only the plain `default`."""
    on_overlay = [each for each in unit if each.launch.get("network_mode", "managed") == "managed"]
    names = sorted({name for each in on_overlay for name in each.networks})
    for entry in on_overlay:
        where = entry.raw.get("networks", entry.value)
        for name in sorted(entry.networks - declared.keys()):
            where.tolerate(where.error(f"{name[:60]} is not declared under `networks`{suggest(name, declared)}"))
        if len(entry.networks) < len(names):
            where.warn(f"{entry.name} is on {', '.join(names)}: a service and its sidekicks have the same networks")
    found = tuple(declared.get(name) or ServiceNetwork(name=name) for name in names)
    with locate_errors(unit[0].raw.get("networks", unit[0].value)):
        check_networks(found)
    return () if found == DEFAULT_NETWORKS else found
