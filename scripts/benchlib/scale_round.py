"""One round of `scripts/bench/scale --against`, as a process in the folder of any commit; ends with its rates as JSON.

Modules move from commit to commit, so it imports none: it calls the steps of that commit's own benchmark.
"""

import json
import runpy
import sys
import tempfile
from contextlib import ExitStack
from importlib import import_module
from pathlib import Path


def main() -> None:
    """Apply the commands, then let a new host receive the state that they made."""
    sys.path[:0] = [str(Path.cwd()), str(Path.cwd() / "scripts" / "bench")]
    lib = vars(import_module("_lib"))
    lib["use_venv"] = lambda: None  # Both sides run with the same interpreter and libraries.
    bench = runpy.run_path("scripts/bench/scale")
    state, rate = bench["apply_all"](rounds=1)
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        size = bench["write_replica"](Path(name) / "leader", bench["LEADER"], state)
        leader, newcomer, _ = bench["start_replicas"](Path(name), stack)
        pids = leader.process.pid, newcomer.process.pid
        before = sum(map(lib["processor_seconds"], pids))
        speed = bench["measure_catch_up"](leader, newcomer, size)
        used = sum(map(lib["processor_seconds"], pids)) - before
    rates = {
        "commands a processor second": rate,
        "MB of the state a processor second": size / 1e6 / used,
        "MB of the state a second": speed,
    }
    sys.stdout.write(f"{json.dumps(rates)}\n")


if __name__ == "__main__":
    main()
