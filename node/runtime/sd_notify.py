"""Reports the daemon's readiness, status and liveness to the service manager, as in sd_notify(3).

The manager is systemd, or the CLI command that started the daemon in the background. NOTIFY_SOCKET and the watchdog's
environment variables are never unset, and STOPPING is never sent, because an upgrade continues in the same process.
"""

import faulthandler
import os
import socket
from contextlib import suppress

import trio

from node.config import ACTIVE_STATUS

READY_TIMEOUT = 20.0
"""Seconds after which READY is sent even if the node still waits for other hosts, so that it cannot block a boot."""
PINGS_PER_PERIOD = 10
"""Number of keep-alive messages sent per watchdog timeout (WATCHDOG_USEC)."""


def sd_notify(message: str) -> None:
    """Send a message if there is a manager; never waits, and never fails."""
    if address := os.environ.get("NOTIFY_SOCKET"):
        with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as manager:
            manager.sendto(message.encode(), "\0" + address[1:] if address.startswith("@") else address)


async def report_start(serves: trio.Event, is_active: trio.Event) -> None:
    """Report the progress of the daemon's start to the service manager.

    Send READY once `serves` is set, meaning that the daemon serves requests, or after READY_TIMEOUT. Send the final
    status and return once `is_active` is set too, meaning that the host is active in the cluster.
    """
    sd_notify("STATUS=starting")
    with trio.move_on_after(READY_TIMEOUT):
        await serves.wait()
    sd_notify("READY=1\nSTATUS=waiting for the cluster")
    await serves.wait()
    await is_active.wait()
    sd_notify(f"STATUS={ACTIVE_STATUS}")


async def feed_watchdog() -> None:
    """Send keep-alives to the manager's watchdog until cancelled, so that it detects a blocked event loop.

    Return at once if no watchdog is configured for this process. Otherwise also enable `faulthandler`, so that the
    watchdog's SIGABRT prints a traceback.
    """
    period = os.environ.get("WATCHDOG_USEC", "")
    if not period.isdigit() or os.environ.get("WATCHDOG_PID", str(os.getpid())) != str(os.getpid()):
        return
    faulthandler.enable(2)  # The watchdog sends SIGABRT: the log then shows where the loop hung.
    while True:
        sd_notify("WATCHDOG=1")
        await trio.sleep(int(period) / 1e6 / PINGS_PER_PERIOD)
