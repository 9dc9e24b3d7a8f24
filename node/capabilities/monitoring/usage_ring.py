"""On-disk ring buffer of the resource usage samples behind the charts.

A period (an hour or a day) is divided into steps (one or five minutes). Each step has one file, which is overwritten a
period later. A subject names what was measured: `host`, `container/<id>` or `service/<id>`.

Each call blocks. Nothing is fsynced: a file that a crash has torn is a gap in the charts.
"""

import struct
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import msgspec

from node.capabilities.monitoring.plan.usage_history import LENGTHS, STEPS, Period, UsageSample, unpack_sample

_STEP = msgspec.msgpack.Decoder(tuple[int, dict[str, bytes]])


@dataclass(frozen=True, slots=True)
class UsageRing:
    """On-disk ring buffer of one period's resource usage samples. Times are in seconds since the epoch."""

    folder: Path
    period: Period

    def write(self, time: int, samples: Mapping[str, bytes]) -> None:
        """Store `samples`, one packed sample per subject. `time` must be a multiple of the step. Raises OSError."""
        self.folder.mkdir(mode=0o700, exist_ok=True)
        self._file(time).write_bytes(msgspec.msgpack.encode((time, samples)))

    def read(self, subject: str, now: int) -> list[UsageSample]:
        """Return a subject's samples of the last period, the oldest first."""
        step, found = STEPS[self.period], []
        for ago in reversed(range(LENGTHS[self.period])):
            time = (now // step - ago) * step
            with suppress(OSError, ValueError, msgspec.MsgspecError, struct.error):
                written, samples = _STEP.decode(self._file(time).read_bytes())
                if written == time and subject in samples:
                    found.append(unpack_sample(time, samples[subject]))
        return found

    def _file(self, time: int) -> Path:
        return self.folder / f"{self.period}-{time // STEPS[self.period] % LENGTHS[self.period]}"
