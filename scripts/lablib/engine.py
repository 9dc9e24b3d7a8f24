"""A host's Docker engine: a real dockerd with default paths inside the host, started, waited for, filled with images.

Speaks to the engine's own socket from outside the host, without the docker command: asking is then cheap enough to
do every few milliseconds.
"""

import http.client
import json
import signal
import socket
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from scripts.lablib import layout as names, procs, suites
from scripts.lablib.errors import LabError
from scripts.lablib.space import Space

_SOCKET = "/run/docker.sock"
_CONTAINERD_SOCKET = "/run/containerd/containerd.sock"
CONTAINERD_CONFIG = 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n'
STORE_CONFIG = json.dumps({"features": {"containerd-snapshotter": True}})
STORE_OPTIONS = (f"--containerd={_CONTAINERD_SOCKET}", "--config-file=/run/daemon.json")
"""The options of dockerd for the containerd image store, with STORE_CONFIG in that file."""
_PACKAGES = ("docker.io", "docker-cli", "docker-buildx", "containerd")
"""runc stays the machine's: that of a later suite needs a later C library."""


@dataclass(frozen=True, slots=True)
class EngineChoice:
    """The release of Docker that a host runs, and its image store."""

    programs: Path | None
    """Folder with dockerd and what it starts; None for the machine's own."""
    has_containerd_store: bool


def choose_engine(text: str, say: Callable[[str], None]) -> EngineChoice:
    """Parse `RELEASE[:containerd]`, and fetch the release: `machine`, a suite of Debian, or a folder with dockerd."""
    release = text.removesuffix(":containerd")
    if release == "machine":
        programs = None
    elif release in suites.SUITES:
        programs = suites.fetch_programs(release, _PACKAGES, say)
    elif not ((programs := Path(release).resolve()) / "dockerd").exists():
        known = ", ".join(("machine", *suites.SUITES))
        raise LabError(f"engine {text!r}: name {known} or a folder with dockerd, optionally with :containerd", code=2)
    return EngineChoice(programs, has_containerd_store=release != text)


def installed_engine(layout: names.Layout, host: str) -> EngineChoice:
    """Return the engine that a host starts."""
    link = layout.engine_bin(host)
    return EngineChoice(link.readlink() if link.is_symlink() else None, layout.containerd_mark(host).exists())


def install_engine(layout: names.Layout, host: str, choice: EngineChoice) -> None:
    """Make `choice` the engine that a host starts from now on.  Its data stays, as in an upgrade of the packages."""
    plugin = layout.home(host) / ".docker" / "cli-plugins" / "docker-buildx"
    plugin.parent.mkdir(parents=True, exist_ok=True)
    for path in (plugin, layout.engine_bin(host), layout.containerd_mark(host)):
        path.unlink(missing_ok=True)
    if choice.programs is not None:
        layout.engine_bin(host).symlink_to(choice.programs)
        if (choice.programs / plugin.name).exists():
            plugin.symlink_to(choice.programs / plugin.name)
    if choice.has_containerd_store:
        layout.containerd_mark(host).touch()


def is_up(space: Space) -> bool:
    """Tell whether the host's engine answers."""
    try:
        return _call(space, "GET", "/info")[0] == 200
    except OSError, http.client.HTTPException:
        return False


def start_engine(space: Space, env: Mapping[str, str], *, has_bridge: bool = True) -> None:
    """Start dockerd unless it runs, and wait until it answers. `has_bridge` says whether it has a default network."""
    if is_up(space):
        return
    log = space.layout.log_path(space.host, "docker")
    if not _daemon_pids(space):
        bridge = f"--bip={names.engine_bridge(space.host)}" if has_bridge else "--bridge=none"
        argv = ["dockerd", bridge, "--exec-opt=native.cgroupdriver=cgroupfs"]
        if space.layout.containerd_mark(space.host).exists():
            _start_containerd(space, env)
            argv += STORE_OPTIONS
        pid = space.detach([*argv, f"--cgroup-parent=/{space.layout.cgroup}/{space.host}"], log, env=env)
        # By its PID, for until it has become dockerd it does not go by that name.
        procs.wait_until(lambda: is_up(space) or not space.path(f"/proc/{pid}").exists(), timeout=60, step=0.05)
    else:
        procs.wait_until(lambda: is_up(space), timeout=60, step=0.05)
    if not is_up(space):
        tail = "\n".join(log.read_text(errors="replace").splitlines()[-8:])
        raise LabError(f"{space.host}: dockerd does not answer; the end of {log}:\n{tail}")


def _start_containerd(space: Space, env: Mapping[str, str]) -> None:
    """Start containerd as a service of its own, as Docker's packages do."""
    space.path("/run/containerd.toml").write_text(CONTAINERD_CONFIG)
    space.path("/run/daemon.json").write_text(STORE_CONFIG)
    if not _daemon_pids(space, "containerd"):
        log = space.layout.log_path(space.host, "containerd")
        space.detach(["containerd", "--config=/run/containerd.toml"], log, env=env)
        procs.wait_until(space.path(_CONTAINERD_SOCKET).exists, timeout=60, step=0.05)


def stop_engine(space: Space) -> None:
    """Stop dockerd the orderly way and wait until it has ended; its containers end with it."""
    _stop_daemon(space, "dockerd")
    if space.layout.containerd_mark(space.host).exists():
        _stop_daemon(space, "containerd")


def _stop_daemon(space: Space, program: str) -> None:
    running = _daemon_pids(space, program)
    for pid in running:
        procs.send(pid, signal.SIGTERM)
    # As long as systemd waits. Docker first waits for its containers, and the shop's database gets a minute.
    if not procs.wait_until(lambda: not any(map(procs.is_alive, running)), timeout=90, step=0.05):
        raise LabError(f"{space.host}: {program} does not stop; scripts/lab kill {space.host} ends it")


def signal_engine(space: Space, number: signal.Signals) -> None:
    """Signal dockerd and nothing else: its containers go on."""
    for pid in _daemon_pids(space):
        procs.send(pid, number)


def tags(space: Space) -> dict[str, str]:
    """Return the images of an engine: id by tag."""
    images = json.loads(_call(space, "GET", "/images/json")[1])
    return {str(tag): str(image["Id"]) for image in images for tag in image["RepoTags"] or ()}


def load_images(space: Space, archive: Path, wanted: Mapping[str, str]) -> bool:
    """Load the archive unless every wanted image is there already; tell whether anything was loaded."""
    if not _find_missing(space, wanted):
        return False
    with archive.open("rb") as body:
        headers = {"Content-Type": "application/x-tar", "Content-Length": str(archive.stat().st_size)}
        status, answer = _call(space, "POST", "/images/load?quiet=1", body, headers)
    missing = _find_missing(space, wanted)
    if status != 200 or missing:
        raise LabError(f"{space.host}: images {', '.join(missing)} did not load: {answer.decode(errors='replace')}")
    return True


def _find_missing(space: Space, wanted: Mapping[str, str]) -> list[str]:
    """Return the wanted tags that the engine lacks.  The containerd store has other ids, so there any image counts."""
    have = tags(space)
    if space.layout.containerd_mark(space.host).exists():
        return [tag for tag in wanted if tag not in have]
    return [tag for tag, identity in wanted.items() if have.get(tag) != identity]


def running_containers(space: Space) -> int:
    """Return how many containers run on an engine."""
    return len(json.loads(_call(space, "GET", "/containers/json")[1]))


def _daemon_pids(space: Space, program: str = "dockerd") -> list[int]:
    lines = {pid: procs.command_line(pid) for pid in procs.members(space.holder)}
    return [pid for pid, argv in lines.items() if argv and Path(argv[0]).name == program]


def _call(
    space: Space, verb: str, path: str, body: Any = None, headers: Mapping[str, str] | None = None
) -> tuple[int, bytes]:
    connection = _Connection(str(space.path(_SOCKET)))
    try:
        connection.request(verb, path, body, dict(headers or {}))
        answer = connection.getresponse()
        return answer.status, answer.read()
    finally:
        connection.close()


class _Connection(http.client.HTTPConnection):
    """HTTP over a socket in the file system."""

    def __init__(self, path: str) -> None:
        super().__init__("engine", timeout=120)
        self._path = path

    def connect(self) -> None:
        """Open the socket."""
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)
