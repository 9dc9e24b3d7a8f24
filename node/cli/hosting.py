"""Shared code of `start` and `join`: their options, preflight checks of this host, and the exec into the daemon.

The daemon (the node) is a separate program. Its welcome message contains secrets, so it is passed through a pipe and
never as an argument.

The overlay is the container network between hosts. A host's identity is the file with its name, addresses and keys as a
cluster member. Leftovers are containers, networks and processes that remain from an earlier membership.
"""

import os
import socket
import sys
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, NoReturn

import click

from node.cli import contained, detaching
from node.cli.errors import CliError
from node.cli.options import all_options
from node.config import DATA_DIR, RUN_DIR, ApiTls, ConfigError, Folders, PlainHttp, check_host_name
from node.installation.container import IS_IMAGE, MEMBER, MEMBERSHIP
from node.installation.startup_signals import hold_signals
from node.installation.unit import SYSTEMD, render_unit
lazy import node
lazy from node.cli.joining.leftovers import Leftovers, LeftoversError, find_leftovers
lazy from node.engine.dockerd import DockerEngine
lazy from node.engine.memory import MemoryEngine
lazy from node.membership.api_certificate import CertificateFilesError, check_files
lazy from node.membership.preflight import render_findings
lazy from node.network.addresses import (
    AdvertiseAddress,
    AdvertiseAddressError,
    find_overlaps,
    local_interfaces,
    local_routes,
    pick_advertise_address,
)
lazy from node.network.overlay.overlay import FAILURES, Overlay
lazy from node.plan.host.overlay_model import TUNNELS
lazy from node.ports import EngineVersion
lazy from node.store.files import CorruptFileError
lazy from node.store.identity import DataFolder, FolderInUseError, Identity
lazy from protocol.join import Finding, KernelFeatures

AUTO = "auto"
"""The --advertise value that makes a joining host advertise its source address as the cluster observes it."""
PORT = click.IntRange(1, 65535)
UNCHECKED_PATH = click.Path(path_type=Path, readable=False)
"""A path type without click's readability check: our own check reports unreadable files, with advice."""
MAX_WELCOME_BYTES = 60_000
"""Size limit of the welcome message; below the capacity of a pipe, so that writing does not block."""
_TYPED = click.core.ParameterSource.COMMANDLINE


@dataclass(frozen=True, slots=True)
class DaemonSettings:
    """Folders and settings of the daemon."""

    folders: Folders
    engine: str
    """The container engine: "docker", or "memory" for a simulation without real containers."""
    bind: str | None
    """The only IP address to listen on; None listens on all."""
    dns_listen: tuple[str, ...]
    """The `ADDRESS:PORT` pairs on which the DNS server listens; empty for the default."""
    log_format: str
    log_level: str
    voters: int | None = None
    """The wanted number of Raft voters; None derives it from the number of hosts."""
    detach: bool = False

    @property
    def has_overlay(self) -> bool:
        """Whether the host needs the overlay network, which is the case only with the Docker engine."""
        return self.engine == "docker"

    @property
    def wants_unit(self) -> bool:
        """Whether the daemon should run as a systemd service.

        This is true if --detach was given, the engine is Docker, and this host runs systemd.
        """
        return self.detach and self.has_overlay and SYSTEMD.is_dir()


@dataclass(frozen=True, slots=True)
class HostFlags:
    """The user's choices for this host; None means not set."""

    name: str | None
    advertise: str | None
    """The address or interface at which other hosts reach this one, or AUTO."""
    api_port: int | None
    peer_port: int | None
    overlay_port: int | None
    labels: tuple[str, ...]
    api_http: PlainHttp | None = None
    """From where the API may be used without TLS."""
    api_cert: Path | None = None
    api_key_file: Path | None = None


def host_options[F: Callable[..., Any]]() -> Callable[[F], F]:
    """Add the host and daemon options that `start` and `join` share."""
    options = [
        click.option(
            "--detach",
            "-d",
            is_flag=True,
            help="Run the node in the background, as a systemd service if possible; return when this host is active.",
        ),
        click.option("--name", metavar="NAME", help="Name of this host; default: its hostname."),
        click.option(
            "--advertise",
            "--overlay-interface",
            "advertise",
            metavar="ADDRESS|IFACE",
            help="Address for the other hosts; needed if this host has several.  At a join, `auto` asks the cluster.",
        ),
        click.option("--api-port", type=PORT, help="TCP port of the API; default: 8080."),
        click.option(
            "--api-http",
            type=click.Choice(["anywhere", "loopback"]),
            help="Who may use the API without TLS: every client (default), or only this host.",
        ),
        click.option(
            "--api-cert",
            type=UNCHECKED_PATH,
            metavar="FILE|none",
            help="Your own certificate for the API, with its chain; none: use the cluster's again.",
        ),
        click.option("--api-key-file", type=UNCHECKED_PATH, metavar="FILE", help="The key of --api-cert."),
        click.option("--peer-port", type=PORT, help="TCP and UDP port for the other hosts; default: 8090."),
        click.option("--overlay-port", type=PORT, help="UDP port of the overlay; default: 51820, or 4789 for vxlan."),
        click.option("--label", "labels", multiple=True, metavar="KEY=VALUE", help="A label of this host."),
        click.option("--data-dir", type=UNCHECKED_PATH, default=DATA_DIR, show_default=True),
        click.option("--run-dir", type=click.Path(path_type=Path), default=RUN_DIR, show_default=True),
        click.option("--engine", type=click.Choice(["docker", "memory"]), default="docker", show_default=True),
        click.option("--bind", metavar="ADDRESS", help="Listen on this address only."),
        click.option(
            "--voters", type=click.IntRange(1, 15), help="Number of voters; default: 1, from 3 hosts 3, from 7 hosts 5."
        ),
        click.option("--dns-listen", multiple=True, metavar="ADDRESS:PORT", help="Address of the DNS server."),
        click.option("--log-format", type=click.Choice(["text", "json"]), default="text", show_default=True),
        click.option("--log-level", type=click.Choice(["debug", "info", "warning", "error"]), default="info"),
    ]
    return all_options(options)


def split_flags(flags: dict[str, Any]) -> tuple[DaemonSettings, HostFlags]:
    """Split the parsed options of `host_options` into the daemon's settings and the host's.

    For a systemd service, daemon options that were not given are taken from the installed unit. Raises CliError if that
    unit belongs to another data folder, or if this process is in a Docker container that cannot run a node. In a
    container the options also pass through `contained.prepare_flags`, which links the host's programs into it.
    """
    daemon_settings = _settings(flags)
    if daemon_settings.detach and IS_IMAGE:
        raise click.UsageError("the container would end with this command: leave --detach out, and use `docker run -d`")
    if daemon_settings.wants_unit:
        detaching.refuse_other_unit(daemon_settings.folders)
        daemon_settings = _settings(merge_unit_options(click.get_current_context(), detaching.read_unit_options()))
    if IS_IMAGE:
        flags = contained.prepare_flags(daemon_settings.folders, flags)
    names = ("name", "advertise", "api_port", "peer_port", "overlay_port", "labels")
    tls = ("api_http", "api_cert", "api_key_file")
    return daemon_settings, HostFlags(**{name: flags[name] for name in (*names, *tls)})


def merge_unit_options(context: click.Context, unit_options: list[str]) -> dict[str, Any]:
    """Return the command's options, taking those not given from the systemd unit, so that --bind is not lost."""
    earlier = context.command.make_context(context.info_name, unit_options, resilient_parsing=True)
    chosen = dict(context.params)
    for each in (earlier, context):
        chosen |= {name: each.params[name] for name in chosen if each.get_parameter_source(name) is _TYPED}
    return chosen


def _settings(flags: dict[str, Any]) -> DaemonSettings:
    return DaemonSettings(
        folders=Folders(flags["data_dir"].absolute(), flags["run_dir"].absolute()),
        engine=flags["engine"],
        bind=flags["bind"],
        dns_listen=flags["dns_listen"],
        log_format=flags["log_format"],
        log_level=flags["log_level"],
        voters=flags["voters"],
        detach=flags["detach"],
    )


def choose_api_tls(host: HostFlags, now: ApiTls | None = None) -> ApiTls:
    """Return the API's TLS settings after applying --api-http, --api-cert and --api-key-file from `host`.

    `now` holds the settings that are in effect so far; None stands for the defaults. Raises CliError if the given
    certificate or key is unusable.
    """
    chosen = now or ApiTls()
    if host.api_http is not None:
        chosen = replace(chosen, plain_http=host.api_http)
    if host.api_cert is None and host.api_key_file is None:
        return chosen
    if str(host.api_cert) == "none" and host.api_key_file is None:
        return replace(chosen, certificate=None, key=None)
    if host.api_cert is None or host.api_key_file is None:
        raise click.UsageError("--api-cert and --api-key-file go together")
    certificate, key = host.api_cert.absolute(), host.api_key_file.absolute()
    try:
        check_files(certificate, key, time.time())
    except CertificateFilesError as error:
        raise CliError("the API cannot use this certificate; nothing was changed", str(error), error.try_) from None
    return replace(chosen, certificate=str(certificate), key=str(key))


def host_name(wanted: str | None) -> str:
    """Return `wanted`, or by default the hostname up to its first dot. Raises UsageError if it is invalid."""
    try:
        return check_host_name(wanted or socket.gethostname().partition(".")[0])
    except ConfigError as error:
        raise click.UsageError(str(error)) from None


def load_identity(daemon_settings: DaemonSettings) -> Identity | None:
    """Return this host's identity; None on a new host."""
    try:
        return DataFolder(daemon_settings.folders.data).load()
    except CorruptFileError as error:
        raise CliError(
            "this host's identity cannot be read", str(error), "restore the file, or move the folder away"
        ) from None
    except PermissionError:
        where = daemon_settings.folders.data
        raise CliError(
            f"{where} cannot be read", f"by user {os.geteuid()}", "run this as root, or choose --data-dir"
        ) from None


@contextmanager
def locked_data_folder(daemon_settings: DaemonSettings) -> Iterator[DataFolder]:
    """Create and lock the data folder for the block. A new folder is removed again if it gets no identity.

    Enter the block before contacting a cluster: a host that is admitted and then cannot save its identity would remain
    a member that never starts. Raises CliError if the folder is in use or not writable.
    """
    folder = DataFolder(daemon_settings.folders.data)
    existed = folder.path.exists()
    try:
        _lock(folder, daemon_settings)
        yield folder
    finally:
        if not existed:
            _discard_new_folder(folder)
        folder.release()


def _discard_new_folder(folder: DataFolder) -> None:
    """Remove a folder that is still unused, unless another process has locked it."""
    with suppress(OSError, FolderInUseError):
        folder.acquire()  # Ctrl-C may have come between the creation of the folder and its lock.
        folder.discard_if_fresh()


def _lock(folder: DataFolder, daemon_settings: DaemonSettings) -> None:
    try:
        folder.acquire()
    except FolderInUseError as error:
        stop = "; to start it with other options, `systemctl stop corral` first" if daemon_settings.wants_unit else ""
        raise CliError("a node already uses this folder", str(error), f"see `node status`{stop}") from None
    except OSError as error:
        why = f"{folder.path}: {error.strerror or error}"
        raise CliError(
            "the data folder cannot be used", why, "run this as root, or choose another --data-dir"
        ) from None


def choose_address(wanted: str | None, overlay_network: str) -> AdvertiseAddress:
    """Return the address to advertise to other hosts, given the value of --advertise in `wanted`.

    With None, a local address outside the CIDR `overlay_network` is chosen. Raises CliError if the choice is ambiguous,
    or if `wanted` is AUTO.
    """
    if wanted == AUTO:
        why = "only a host that joins can ask the cluster for its address"
        raise CliError(f"--advertise {AUTO} cannot be used here", why, "give the public address: --advertise ADDRESS")
    try:
        return pick_advertise_address(local_interfaces(), wanted, overlay_network=overlay_network)
    except AdvertiseAddressError as error:
        raise CliError(
            "which address should the other hosts use for this host?", str(error), "add --advertise ADDRESS"
        ) from None


def own_addresses() -> tuple[str, ...]:
    """Return every address of this host."""
    return tuple(address for interface in local_interfaces() for address in interface.addresses)


async def detect_leftovers(daemon_settings: DaemonSettings) -> Leftovers | None:
    """Return what a former membership left on this host; None with the in-memory engine, which leaves nothing."""
    if not daemon_settings.has_overlay:
        return None
    try:
        return await find_leftovers(daemon_settings.folders.dns_socket)
    except LeftoversError as error:
        try_ = "run this as root, in its own network namespace"
        raise CliError("this host cannot be searched for an earlier node", str(error), try_) from None


async def clear_leftovers(leftovers: Leftovers) -> None:
    """Remove what a former membership left, and say so."""
    try:
        cleared = await leftovers.remove()
    except LeftoversError as error:
        raise CliError("a former membership of this host is in the way", str(error), "that, then start again") from None
    print_findings((cleared,) if cleared else ())


def find_overlapping_routes(network: str, leftovers: Leftovers | None = None) -> tuple[str, ...]:
    """Return this host's routes that overlap the CIDR `network`, except those of Corral's tunnels and `leftovers`."""
    return find_overlaps(local_routes(), network, ours=(*TUNNELS.values(), *(leftovers.links if leftovers else ())))


async def probe_kernel(daemon_settings: DaemonSettings) -> KernelFeatures:
    """Detect this host's support for WireGuard, VXLAN, TUN and nftables.

    With the in-memory engine, everything counts as supported.
    """
    if not daemon_settings.has_overlay:
        # An engine in memory needs no overlay, so nothing is missing.
        return KernelFeatures(wireguard_kernel=True, wireguard_go=True, vxlan=True, tun=True, nft=True)
    try:
        found = await Overlay().probe()
    except FAILURES as error:
        try_ = "run this as root, in its own network namespace"
        raise CliError("this host's network cannot be read", str(error), try_) from None
    return KernelFeatures(
        wireguard_kernel=found.has_wireguard,
        wireguard_go=found.wireguard_go is not None,
        vxlan=found.has_vxlan,
        tun=found.has_tun,
        nft=found.nftables is None,
    )


def engine_version_fetcher(daemon_settings: DaemonSettings) -> Callable[[], Awaitable[EngineVersion]]:
    """Return a function that gets the version of the engine."""
    if daemon_settings.engine == "memory":
        return MemoryEngine(now_ms=lambda: 0).version
    return DockerEngine("", resolv_dir=daemon_settings.folders.data).version


def print_findings(findings: Sequence[Finding], *, file: Any = None) -> None:
    """Print one line for each preflight finding, to `file` or by default to standard error."""
    for line in render_findings(findings):
        click.echo(line, err=file is None, file=file)


def daemon_argv(daemon_settings: DaemonSettings, welcome_fd: int | None) -> list[str]:
    """Return the daemon's command line.

    `welcome_fd` is the pipe from which the daemon reads its welcome message; None if there is no message.
    """
    folders = daemon_settings.folders
    words = [sys.executable, "-P", "-m", "node.daemon", "--data-dir", str(folders.data), "--run-dir", str(folders.run)]
    words += [
        "--engine",
        daemon_settings.engine,
        "--log-format",
        daemon_settings.log_format,
        "--log-level",
        daemon_settings.log_level,
    ]
    words += ["--bind", daemon_settings.bind] if daemon_settings.bind else []
    words += ["--voters", str(daemon_settings.voters)] if daemon_settings.voters else []
    for each in daemon_settings.dns_listen:
        words += ["--dns-listen", each]
    return [*words, *(["--welcome-fd", str(welcome_fd)] if welcome_fd is not None else [])]


def unit_command(daemon_settings: DaemonSettings) -> list[str]:
    """Return the argv for the systemd unit's ExecStart: `start` with the daemon settings that are not defaults.

    Host options are left out, since they are stored in the identity.
    """
    settings = (
        ("--data-dir", daemon_settings.folders.data, DATA_DIR),
        ("--run-dir", daemon_settings.folders.run, RUN_DIR),
        ("--bind", daemon_settings.bind, None),
        ("--voters", daemon_settings.voters, None),
        ("--log-format", daemon_settings.log_format, "text"),
        ("--log-level", daemon_settings.log_level, "info"),
        *(("--dns-listen", each, None) for each in daemon_settings.dns_listen),
    )
    chosen = [f"{flag}={value}" for flag, value, default in settings if value != default]
    return [*detaching.program_argv(), "start", *chosen]


def daemon_variables(variables: dict[str, str], path: Sequence[str]) -> dict[str, str]:
    """Return the environment `variables` for the daemon, adjusted so that it runs the same code as this process.

    `path` is `sys.path`. If its first entry is the source checkout, as with `python -m node`, the checkout is prepended
    to PYTHONPATH.
    """
    root = str(Path(node.__file__ or "").resolve().parent.parent)
    if not path or os.path.realpath(path[0] or os.curdir) != root:
        return variables
    inherited = variables.get("PYTHONPATH")
    return {**variables, "PYTHONPATH": f"{root}{os.pathsep}{inherited}" if inherited else root}


def _detach(daemon_settings: DaemonSettings, welcome: str) -> NoReturn:
    """Start the daemon in the background, and exit.

    The welcome message is printed here to keep its secrets out of logs; also after a failure, since it is shown only
    once.
    """
    try:
        if daemon_settings.wants_unit:
            detaching.install_unit(render_unit(unit_command(daemon_settings), daemon_settings.folders))
            detaching.start_unit()
        else:
            variables = daemon_variables(dict(os.environ), sys.path)
            variables.pop("CORRAL_TOKEN", None)
            os.chdir("/")
            detaching.start_process(daemon_argv(daemon_settings, None), variables, daemon_settings.folders)
    finally:
        click.echo(welcome, nl=False, color=True)
    raise click.exceptions.Exit


def become_daemon(daemon_settings: DaemonSettings, welcome: str) -> NoReturn:
    """Replace this process with the daemon, which prints `welcome` when it is ready.

    With --detach, start the daemon in the background instead, wait for it, print `welcome` and exit.
    """
    if daemon_settings.detach:
        _detach(daemon_settings, welcome)
    if IS_IMAGE:
        MEMBERSHIP.write_text(MEMBER)
    welcome_fd = None
    if welcome:
        welcome_fd, writing = os.pipe()
        os.set_inheritable(welcome_fd, True)
        os.write(writing, welcome.encode()[:MAX_WELCOME_BYTES])
        os.close(writing)
    sys.stdout.flush()
    sys.stderr.flush()
    argv = daemon_argv(daemon_settings, welcome_fd)
    hold_signals()
    os.execve(argv[0], argv, daemon_variables(dict(os.environ), sys.path))
