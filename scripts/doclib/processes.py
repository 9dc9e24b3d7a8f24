"""docs/reference/processes.md: the state machines of node.api.derived.processes as tables and drawings."""

from node.api.derived.processes import PROCESSES, Process

_HEAD = """# Processes

This page shows the states of the resources of the v1 API. A process starts *from* one of several states, goes *through*
another one (with `transitioning: yes`), and ends in the state *to*. If a process is not supported yet, the API answers
with 422 `ActionNotAvailable` and the reason. `scripts/docs` writes this page from `node/api/derived/processes.py`, and
a test checks that each action is offered in the right states.

`/v1/processinstances` shows administrators the processes that are running now: the process, its resource, since when
(`startTime`) and why it is not finished (`exitReason`). Finished processes are not kept, so `endTime` and `result` are
always null.
"""


def render_processes() -> str:
    """Return the whole page; resources with equal machines share a section."""
    groups: dict[tuple[Process, ...], list[str]] = {}
    for name, machine in PROCESSES.items():
        groups.setdefault(machine, []).append(name)
    return "\n".join([_HEAD, *(_section(names, machine) for machine, names in groups.items())])


def _section(names: list[str], machine: tuple[Process, ...]) -> str:
    lines = [f"## {', '.join(names)}", "", "| process | from | through | to | |", "|---|---|---|---|---|"]
    lines += [_row(process) for process in machine]
    arrows = dict.fromkeys(line for process in machine if process.later is None for line in _arrows(process))
    if not arrows:
        return "\n".join([*lines, ""])
    lines += ["", "```mermaid", "stateDiagram-v2", *arrows]
    return "\n".join([*lines, "```", ""])


def _row(process: Process) -> str:
    columns = (", ".join(states) for states in (process.start, process.through, process.done))
    return f"| {process.name} | {' | '.join(columns)} | {process.later or ''} |"


def _arrows(process: Process) -> list[str]:
    way = process.through[0]
    drawn = [f"    {_id(state)} --> {_id(way)}: {process.name}" for state in process.start if state != way]
    return drawn + [f"    {_id(way)} --> {_id(state)}" for state in process.done]


def _id(state: str) -> str:
    return state.replace("-", "_")
