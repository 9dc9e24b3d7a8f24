"""An ACME server for tests: Let's Encrypt's `pebble`, with `pebble-challtestsrv` as the DNS in which it finds names.

In a lab both run on the switch, whose resolver asks that DNS for all names below `example.com`.  So hosts and pebble
see the same addresses:

    with pebble_in_lab(lab) as pebble:
        pebble.point("shop.example.com", [lab.address("h1"), lab.address("h2")])
        for name, value in pebble.settings.items():
            lab.exec("h1", ["node", "setting", "set", "--", name, value])
"""

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from scripts.lablib import ground, layout as names, procs
from scripts.lablib.errors import LabError
from scripts.lablib.lab import Lab

PROGRAMS = {"pebble": "pebble", "pebble-challtestsrv": "pebble", "openssl": "openssl"}
_ENV = {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "0"}
_FETCH = """
import ssl, sys, urllib.request as r
context = ssl.create_default_context(cafile=sys.argv[1])
opener = r.build_opener(r.ProxyHandler({}), r.HTTPSHandler(context=context))
print(opener.open(sys.argv[2], sys.argv[3].encode() or None, 30).read().decode(), end="")
"""


class PebblePorts(NamedTuple):
    """Where the two programs listen, and where pebble looks for the answers to its challenges."""

    acme: int = 14000
    management: int = 15000
    dns: int = names.TEST_DNS_PORT
    dns_management: int = 8055
    challenges: int = 80


@dataclass(frozen=True, slots=True)
class Pebble:
    """A running ACME server."""

    folder: Path
    address: str
    ports: PebblePorts
    enter: Callable[[Sequence[str]], list[str]]
    """Returns the command that runs a program in its network."""

    @property
    def settings(self) -> dict[str, str]:
        """The settings with which a cluster orders here."""
        directory = f"https://{self.address}:{self.ports.acme}/dir"
        return {"acme.ca": (self.folder / "cert.pem").read_text(), "acme.directory": directory}

    def point(self, name: str, addresses: Sequence[str]) -> None:
        """Let a name resolve to these addresses and no others."""
        base = f"http://127.0.0.1:{self.ports.dns_management}"
        self._fetch(f"{base}/clear-a", json.dumps({"host": name}))
        if addresses:
            self._fetch(f"{base}/add-a", json.dumps({"host": name, "addresses": list(addresses)}))

    def root(self) -> str:
        """Return the root of the certificates that it issues, in PEM; each start has a new one."""
        return self._fetch(f"https://{self.address}:{self.ports.management}/roots/0")

    def orders(self) -> int:
        """Return how many orders it has got."""
        return self.log().count("Added order ")

    def log(self) -> str:
        return (self.folder / "log").read_text(errors="replace")

    def _fetch(self, url: str, body: str = "") -> str:
        argv = [sys.executable, "-I", "-S", "-c", _FETCH, str(self.folder / "cert.pem"), url, body]
        done = subprocess.run(self.enter(argv), capture_output=True, text=True, check=False)
        if done.returncode:
            raise LabError(f"pebble does not answer {url}: {done.stderr.strip()}")
        return done.stdout


@contextmanager
def pebble_in_lab(lab: Lab) -> Iterator[Pebble]:
    """Run pebble on the switch of a lab that is up."""
    hub = lab.switch_space()
    with (
        tempfile.TemporaryDirectory(dir=lab.layout.host_folder(names.SWITCH)) as folder,
        running(Pebble(Path(folder), names.SWITCH_ADDRESS, PebblePorts(), hub.enter), hub.holder) as pebble,
    ):
        yield pebble


@contextmanager
def running(pebble: Pebble, neighbour: int | None = None, dns_port: int = 0) -> Iterator[Pebble]:
    """Start both programs, and end them afterwards; `neighbour` is a process in their network, if that is not ours.

    With `dns_port`, pebble asks another DNS server on loopback.
    """
    ground.install(PROGRAMS, print)
    ports, pid = pebble.ports, neighbour or os.getpid()
    dns = ["pebble-challtestsrv", "-dns01", f"127.0.0.1:{ports.dns}", "-defaultIPv4=", "-defaultIPv6="]
    dns += ["-management", f"127.0.0.1:{ports.dns_management}", "-http01=", "-https01=", "-tlsalpn01="]
    server = ["pebble", "-config", str(_write_config(pebble)), "-dnsserver", f"127.0.0.1:{dns_port or ports.dns}"]
    with ExitStack() as stack:
        log = stack.enter_context((pebble.folder / "log").open("ab"))
        for argv in (dns, server):
            process = subprocess.Popen(
                pebble.enter(argv), stdin=subprocess.DEVNULL, stdout=log, stderr=log, env={**os.environ, **_ENV}
            )
            stack.callback(process.wait)
            stack.callback(process.terminate)
        waited = (ports.acme, ports.management, ports.dns, ports.dns_management)
        if not procs.wait_until(lambda: all(procs.listens(pid, port) for port in waited), timeout=120, step=0.05):
            raise LabError(f"pebble does not start:\n{pebble.log()}")
        yield pebble


def _write_config(pebble: Pebble) -> Path:
    cert, key, path = (pebble.folder / name for name in ("cert.pem", "key.pem", "config.json"))
    argv = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    argv += ["-subj", "/CN=pebble", "-addext", f"subjectAltName=IP:{pebble.address}", "-out", str(cert)]
    subprocess.run([*argv, "-keyout", str(key)], capture_output=True, check=True)
    config = {
        "listenAddress": f"{pebble.address}:{pebble.ports.acme}",
        "managementListenAddress": f"{pebble.address}:{pebble.ports.management}",
        "certificate": str(cert),
        "privateKey": str(key),
        "httpPort": pebble.ports.challenges,
        "tlsPort": 443,
    }
    path.write_text(json.dumps({"pebble": config}))
    return path
