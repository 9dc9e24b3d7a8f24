"""Tells the service manager that the daemon is ready, what it does, and that its event loop runs (sd_notify(3)).

The manager is systemd, or the command that has detached the daemon.  The variables stay set and no stop is announced,
because an upgrade goes on in the same process.
"""

import faulthandler
import os
import socket
from contextlib import suppress

import trio

from node.config import ACTIVE_STATUS

READY_TIMEOUT = 20.0
"""Seconds after which a node that still waits for others counts as started: a boot must not wait for the cluster."""
PINGS_PER_PERIOD = 10
"""Messages in each period of the watchdog."""


def sd_notify(message: str) -> None:
    """Send a message if there is a manager; never waits, and never fails."""
    if address := os.environ.get("NOTIFY_SOCKET"):
        with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as manager:
            manager.sendto(message.encode(), "\0" + address[1:] if address.startswith("@") else address)


async def report_start(serves: trio.Event, is_active: trio.Event) -> None:
    """Report the steps of a start, until the host is active."""
    sd_notify("STATUS=starting")
    with trio.move_on_after(READY_TIMEOUT):
        await serves.wait()
    sd_notify("READY=1\nSTATUS=waiting for the cluster")
    await serves.wait()
    await is_active.wait()
    sd_notify(f"STATUS={ACTIVE_STATUS}")


async def feed_watchdog() -> None:
    """Feed the manager's watchdog until cancelled, if it has one; only a blocked event loop ends that."""
    period = os.environ.get("WATCHDOG_USEC", "")
    if not period.isdigit() or os.environ.get("WATCHDOG_PID", str(os.getpid())) != str(os.getpid()):
        return
    faulthandler.enable(2)  # The watchdog sends SIGABRT: the log then shows where the loop hung.
    while True:
        sd_notify("WATCHDOG=1")
        await trio.sleep(int(period) / 1e6 / PINGS_PER_PERIOD)
