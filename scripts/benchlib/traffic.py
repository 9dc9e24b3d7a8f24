"""wrk as steady traffic while something else happens, and every way in which its requests failed.

wrk itself never counts a request that gets no answer at all.  So each connection has a thread of its own, which notes
when it was last answered.
"""

import signal
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from scripts.benchlib.wrk import PATIENCE, WrkError

CONNECTIONS, PAUSE_MS = 16, 5
TIMEOUT = 3
"""Seconds after which a request counts as failed."""
_SCRIPT = """
local threads = {}
setup = function(thread) table.insert(threads, thread); thread:set("number", #threads) end
init = function()
  if number <= ANEW then wrk.headers["Connection"] = "close" end
  answered_at, images = 0, ""
end
delay = function() return PAUSE_MS end
response = function(status, headers)
  answered_at = os.time()
  local image = headers["X-Stand-In"] or headers["x-stand-in"]
  if image and not images:find(image, 1, true) then images = images .. " " .. image end
end
done = function(summary, latency)
  local unanswered, images = 0, ""
  for _, thread in ipairs(threads) do
    if os.time() - thread:get("answered_at") > TIMEOUT then unanswered = unanswered + 1 end
    images = images .. thread:get("images")
  end
  local e = summary.errors
  io.write(string.format("TRAFFIC %d %d %d %d %d %d %d %d%s\\n", summary.requests, latency.max / 1000,
    e.connect, e.read, e.write, e.status, e.timeout, unanswered, images))
end
"""
_FAILURES = ("connect", "read", "write", "status", "late", "unanswered")


@dataclass(slots=True)
class Traffic:
    """What became of the requests; filled when they have ended."""

    answers: int = 0
    longest_ms: int = 0
    failures: Counter[str] = field(default_factory=Counter)
    images: set[str] = field(default_factory=set)
    """The stand-in images that have answered."""

    def read(self, text: str) -> None:
        """Take the figures from what wrk has printed."""
        words = text.partition("TRAFFIC ")[2].split()
        if not words:
            raise WrkError(f"wrk gave no figures:\n{text[-1000:]}")
        numbers = 2 + len(_FAILURES)
        self.answers, self.longest_ms, *failed = map(int, words[:numbers])
        self.failures = +Counter(dict(zip(_FAILURES, failed, strict=True)))
        self.images = set(words[numbers:])

    def __str__(self) -> str:
        kinds = "".join(f"{count} {kind}, " for kind, count in self.failures.items())
        return f"{self.failures.total()} of {self.answers} requests failed ({kinds}longest {self.longest_ms} ms)"


@contextmanager
def traffic(url: str, network: Path) -> Iterator[Traffic]:
    """Send requests from a network namespace while the block runs; half of the clients connect anew for each."""
    found = Traffic()
    # Otherwise ports in TIME_WAIT can run out, and a client of wrk ends for good when `connect` finds none.
    reuse_ports = "echo 1 > /proc/sys/net/ipv4/tcp_tw_reuse"
    subprocess.run(["nsenter", f"--net={network}", "sh", "-c", reuse_ports], check=True)
    # With TLS only one does: wrk spins during a handshake, and more of them take the processor from all others.
    anew = 1 if url.startswith("https:") else CONNECTIONS // 2
    with tempfile.NamedTemporaryFile("w", suffix=".lua") as script:
        script.write(f"PAUSE_MS, TIMEOUT, ANEW = {PAUSE_MS}, {TIMEOUT}, {anew}{_SCRIPT}")
        script.flush()
        words = ["wrk", f"-t{CONNECTIONS}", f"-c{CONNECTIONS}", "-d1h", f"--timeout={TIMEOUT}s", "-s", script.name, url]
        with subprocess.Popen(
            ["nsenter", f"--net={network}", *words], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as process:
            try:
                time.sleep(1)
                yield found
                time.sleep(TIMEOUT + 1)  # So that a request that hangs since the last moment counts.
                process.send_signal(signal.SIGINT)
                found.read(process.communicate(timeout=PATIENCE)[0])
            finally:
                process.kill()
