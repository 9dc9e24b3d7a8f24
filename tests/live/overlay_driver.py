"""Runs one step of the overlay inside the namespaces of a host.

A process of its own for each step, as a daemon that is gone right after.  As a program, it watches the overlay.
"""

import ctypes
import multiprocessing
import os
import signal
import sys
from concurrent.futures import ProcessPoolExecutor

import msgspec
import trio

from node.network.overlay.overlay import Overlay
from node.plan.host.overlay_model import OverlayConfig
from tests.node.network.overlay.contract import check_contract

STEP_TIMEOUT = 60


def drive(holder: int, step: str, text: str) -> str:
    """Carry a step out where the process `holder` is, and return its report as JSON."""
    # A fork of the process that light nodes come from: loading the modules takes longer than most steps.
    with ProcessPoolExecutor(1, multiprocessing.get_context("forkserver")) as process:
        return process.submit(_drive_inside, holder, step, text).result()


def _drive_inside(holder: int, step: str, text: str) -> str:
    signal.alarm(STEP_TIMEOUT)  # Ends this process if a step hangs, and so fails the test.
    libc = ctypes.CDLL(None, use_errno=True)
    for kind in ("net", "mnt"):
        with open(f"/proc/{holder}/ns/{kind}", "rb") as namespace:
            if libc.setns(namespace.fileno(), 0):
                raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return msgspec.json.encode(trio.run(_carry_out, step, text)).decode()


async def _carry_out(step: str, text: str) -> object:
    overlay = Overlay()
    match step:
        case "apply":
            return await overlay.apply(msgspec.json.decode(text, type=OverlayConfig | None))
        case "inspect":
            return await overlay.inspect()
        case "probe":
            return await overlay.probe()
        case "contract":
            await check_contract(overlay, msgspec.json.decode(text, type=OverlayConfig))
            return "kept"
    raise ValueError(f"no step {step}")


async def wakes(overlay: Overlay) -> int:
    """Print `ready`, count how often the watch wakes until stdin ends."""
    woken = 0

    def wake() -> None:
        nonlocal woken
        woken += 1

    async with trio.open_nursery() as nursery:
        await nursery.start(overlay.watch, wake)
        sys.stdout.write("ready\n")
        sys.stdout.flush()
        await trio.to_thread.run_sync(sys.stdin.read)
        with trio.move_on_after(1):
            while not woken:
                await trio.sleep(0.01)
        nursery.cancel_scope.cancel()
    return woken


if __name__ == "__main__":
    sys.stdout.write(str(trio.run(wakes, Overlay())))
