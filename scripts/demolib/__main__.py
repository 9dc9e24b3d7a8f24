"""`scripts/demo`: chooses the world, plays the walk-through in it, sums up, and takes the world down.

Exit codes: 0 every step that was played went well, 1 one did not, 2 wrong usage.
"""

import argparse
import os
import shutil
import sys
import time
from contextlib import suppress

from scripts.demolib.orchestration import HOSTS, TOURS
from scripts.demolib.people import ADMIN, PASSWORD
from scripts.demolib.stage import Result, Stage, render_summary
from scripts.demolib.steps import DRILL, STEPS
from scripts.demolib.worlds import LabWorld, LightWorld
from scripts.lablib import Lab, LabError, ground, pebble

LAB = "demo"
LAB_PROGRAMS = {"curl": "curl"}
SITE_PROGRAMS = {**pebble.PROGRAMS, "wrk": "wrk", "restic": "restic"}
_LIGHT = "three daemons as processes on loopback addresses, with containers in memory"


def main() -> int:
    """Play the walk-through; return the exit code."""
    arguments = _arguments()
    tour = TOURS.get(arguments.orchestration)
    world = _choose_for(tour.name) if tour else _choose(is_light=arguments.light)
    if world is None:
        return 1
    steps = tour.steps() if tour else STEPS if arguments.keep else (*STEPS, DRILL)
    started_at, results = time.monotonic(), list[Result]()
    try:
        _say(
            f"{'four' if tour else 'three'} lab hosts with real Docker engines"
            if world.has_kernel
            else f"playing the light version instead: {_LIGHT}"
        )
        world.open()
        if world.has_kernel:
            _say("images are stand-ins made from Debian packages, loaded under the public names")
        stage = Stage(world, colour=sys.stdout.isatty() and not os.environ.get("NO_COLOR"))
        results += stage.play(steps)
    except LabError as error:
        _say(str(error))
    except KeyboardInterrupt:
        _say("interrupted")
    finally:
        if arguments.keep:
            print(f"\nthe hosts are still running; to look around:\n{world.entrance()}")
            print(f"the login of the web pages is {ADMIN}, with the password '{PASSWORD}'")
        else:
            world.close()
    print(render_summary(results), f"in {time.monotonic() - started_at:.0f} s", flush=True)
    is_whole = len(results) == len(steps)
    return 0 if is_whole and not any(result.failure for result in results) else 1


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="scripts/demo", description="Plays a first day with Corral: prints each command and its real output."
    )
    where = parser.add_mutually_exclusive_group()
    where.add_argument("--orchestration", choices=TOURS, help="a shorter day with Swarm or Kubernetes, and its client")
    where.add_argument("--light", action="store_true", help=f"no hosts: {_LIGHT}")
    parser.add_argument("--keep", action="store_true", help="skip the drill, and keep the hosts running")
    return parser.parse_args()


def _choose(*, is_light: bool) -> LabWorld | LightWorld | None:
    """Return the fullest world that this machine can make, saying what is missing for a fuller one."""
    with suppress(LabError):
        ground.install(LAB_PROGRAMS, _say)
    if shutil.which("curl") is None:
        _say("missing: curl; install it (apt-get install curl)")
        return None
    if is_light:
        return LightWorld()
    missing = [line for fine, line in ground.findings() if not fine]
    if not missing:
        try:
            ground.install(SITE_PROGRAMS, _say)
        except LabError as error:
            _say(f"the steps with HTTPS and backups will fail: {error}")
        return LabWorld(Lab(LAB, say=_say))
    _say("this machine cannot make hosts:")
    for line in missing:
        _say(f"  missing: {line}")
    return LightWorld()


def _choose_for(orchestration: str) -> LabWorld | None:
    """Return lab hosts, or say what is missing for them: neither orchestrator runs without."""
    with_kubernetes = orchestration == "kubernetes"
    missing = [line for fine, line in ground.findings() if not fine]
    try:
        ground.install(LAB_PROGRAMS, _say)
    except LabError as error:
        missing.append(str(error))
    for line in missing:
        _say(f"missing for {orchestration}: {line}")
    return None if missing else LabWorld(Lab(LAB, say=_say), 1 + len(HOSTS), with_kubernetes=with_kubernetes)


def _say(line: str) -> None:
    print(f"demo: {line}", flush=True)


if __name__ == "__main__":
    sys.exit(main())
