"""Stops Docker's containers, so that a long grace period holds no thread, and no job's exit passes for a success."""

import logging
import math
from contextlib import suppress

import docker
import trio

from node.engine.client import DockerCall
from node.engine.job_stops import JobStops, is_run_once
from node.ports import EngineError

STOPS_AT_ONCE = 64
"""Thread limit for stop calls, which mostly wait and must not take the threads of other calls."""
LONGEST_STOP_CALL = 10.0
"""Longest stop timeout passed to Docker, in seconds.  Longer stops are polled, so that they hold no thread."""
STOP_POLL_RANGE = (0.1, 2.0)
"""Minimum and maximum seconds between two polls of a container during a long stop."""
RECORDS_AT_ONCE = 8
"""Thread limit for the records of stopped jobs: a hanging data disk must not take the threads that a fence needs."""

log = logging.getLogger("corral.engine")


class ContainerStopper:
    """Stops containers through `call`, in threads of its own."""

    def __init__(self, call: DockerCall, job_stops: JobStops) -> None:
        self._call, self._job_stops = call, job_stops
        self._threads = trio.CapacityLimiter(STOPS_AT_ONCE)
        self._records = trio.CapacityLimiter(RECORDS_AT_ONCE)

    async def stop(self, external_id: str, timeout: float) -> None:
        """Stop a container, and kill it if it still runs after `timeout` seconds. A missing container is no error.

        With a timeout of 0 it gets only SIGKILL. Docker's stop sends the stop signal even then, and a quick program
        exits with 0 on it. For that reason, a run-once container whose stop cannot be recorded is killed as well.
        """

        def kill(client: docker.APIClient) -> None:
            with suppress(docker.errors.APIError):  # For example, it has exited. The stop reports any real failure.
                client.kill(external_id)
            client.stop(external_id, 0)

        try:
            if timeout == 0 or not await self._may_signal(external_id, timeout):
                await self._call(kill, limiter=self._threads)
            elif timeout <= LONGEST_STOP_CALL:
                await self._call(lambda client: client.stop(external_id, math.ceil(timeout)), limiter=self._threads)
            elif not await self._exits_after_signal(external_id, timeout):
                await self._call(lambda client: client.stop(external_id, 0), limiter=self._threads)
        except EngineError as error:
            if error.code != "not-found":
                raise

    async def _may_signal(self, external_id: str, timeout: float) -> bool:
        """Return whether a container may get its stop signal; a run-once one only after its run is recorded."""
        found = await self._call(lambda client: client.inspect_container(external_id), limiter=self._threads)
        if not is_run_once(found):
            return True
        if not found["State"]["Running"]:
            return False  # The signal could reach a run that is just starting.
        reason = "the disk does not respond"
        with trio.move_on_after(timeout):
            try:
                record = self._job_stops.record
                await trio.to_thread.run_sync(record, found, limiter=self._records, abandon_on_cancel=True)
            except OSError as error:
                reason = str(error)
            else:
                return True
        log.warning("%s is killed, because its stop cannot be recorded: %s", found["Name"].lstrip("/"), reason)
        return False

    async def _exits_after_signal(self, external_id: str, timeout: float) -> bool:
        """Send a container its stop signal; return whether this run of it ends within `timeout` seconds."""

        def signal(client: docker.APIClient) -> str:
            found = client.inspect_container(external_id)
            try:
                client.kill(external_id, found["Config"].get("StopSignal") or "SIGTERM")
            except docker.errors.APIError:
                if client.inspect_container(external_id)["State"]["Running"]:
                    raise
            return str(found["State"]["StartedAt"])

        started, begun = await self._call(signal, limiter=self._threads), trio.current_time()
        while (waited := trio.current_time() - begun) < timeout:
            await trio.sleep(min(max(STOP_POLL_RANGE[0], waited / 10), STOP_POLL_RANGE[1], timeout - waited))
            found = await self._call(lambda client: client.inspect_container(external_id), limiter=self._threads)
            if not found["State"]["Running"] or found["State"]["StartedAt"] != started:
                return True
        return False
