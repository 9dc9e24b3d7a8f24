"""From format 4 to format 5."""

from node.migrations.formats.snapshot import PlainState

_LEFTOVER_ALARM = "it stops containers that were replaced while it was down"
_TWIN_MESSAGE = "runs the same program on"


def migrate(state: PlainState) -> None:
    """Convert `state` in place."""
    # Format 4 could erase the record of a volume. The next migration deals with that.
    state["cluster"]["awaits_data_search"] = True
    # Hosts reported two facts as text, for which format 5 has fields.
    for host in state.get("hosts", {}).values():
        if any(alarm.get("text", "").startswith(_LEFTOVER_ALARM) for alarm in host.get("alarms", ())):
            host["may_run_leftovers"] = True
    for row in state.get("containers", {}).values():
        seen = row.get("seen", {})
        if seen.get("step_failed") and _TWIN_MESSAGE in (seen.get("message") or ""):
            seen["awaits_twin"] = True
