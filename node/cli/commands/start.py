"""`start`: run this host's daemon; on a new host, first run the preflight checks and bootstrap a cluster.

Nothing is written before every check has passed.

A host's "facts" are what it reports about itself, such as its Docker version, CPUs, memory and MTU.
"""

import dataclasses
import os
import shlex
import sys
import time
from typing import Any
lazy from ipaddress import IPv4Network

import click
lazy import trio
lazy from msgspec.structs import replace

from node.cli.contained import save_welcome
from node.cli.errors import CliError, with_program_name
from node.cli.hosting import (
    AUTO,
    DaemonSettings,
    HostFlags,
    become_daemon,
    choose_address,
    choose_api_tls,
    clear_leftovers,
    detect_leftovers,
    engine_version_fetcher,
    find_overlapping_routes,
    host_name,
    host_options,
    load_identity,
    locked_data_folder,
    own_addresses,
    print_findings,
    probe_kernel,
    split_flags,
)
from node.cli.inputs import read_pairs
from node.cli.lazy import CONTEXT_SETTINGS, CliCommand
from node.cli.session import is_coloured
from node.cli.settings import Settings
from node.cli.welcome import ClusterWelcome, render_welcome
from node.config import API_PORT, OVERLAY_PORTS, PEER_PORT, VERSION, api_url, sends_keys_in_clear
from node.installation.container import IS_IMAGE
lazy from dns.control import LISTEN
lazy from node.membership.bootstrap import ClusterSettings, NewCluster, bootstrap_cluster
lazy from node.membership.preflight import LocalRequirements, ask_docker, check_local
lazy from node.model import HostFacts, OverlayMode
lazy from node.network.overlay.firewall import find_firewall
lazy from node.ports import EngineVersion
lazy from node.store.identity import Identity, seeds_with

OVERLAY_NETWORK = "10.42.0.0/16"
OVERLAY_SUBNET_BITS = 24


@click.command(
    "start",
    cls=CliCommand,
    context_settings={**CONTEXT_SETTINGS, "allow_extra_args": True},
    examples=("node start --detach", "node start --name h1 --advertise 192.0.2.1 --label zone=a"),
)
@host_options()
@click.option(
    "--peer",
    "peers",
    multiple=True,
    metavar="ADDRESS[:PORT]",
    help="Existing cluster: new address of another host, after all addresses have changed.",
)
@click.option(
    "--overlay",
    type=click.Choice(["wireguard", "vxlan"]),
    help="New cluster: kind of overlay network; default: wireguard.",
)
@click.option(
    "--overlay-network", metavar="CIDR", help=f"New cluster: address range of containers; default: {OVERLAY_NETWORK}."
)
@click.option(
    "--overlay-subnet-bits", type=click.IntRange(16, 29), help="New cluster: prefix of a host's subnet; default: 24."
)
@click.option(
    "--access-control", type=click.Choice(["none"]), help="New cluster: anyone can use the API, without a key."
)
def command(
    overlay: OverlayMode | None,
    overlay_network: str | None,
    overlay_subnet_bits: int | None,
    access_control: str | None,
    peers: tuple[str, ...],
    **flags: Any,
) -> None:
    """Start this host's node; on a new host, create a cluster first.

    Without --detach it runs in the foreground.  Ctrl-C or SIGTERM stops the node; containers, their network and DNS
    keep running.
    """
    if names := click.get_current_context().args:
        right = with_program_name(f"`node container start {shlex.join(names)}`")
        raise click.UsageError(f"this starts the node of this host; to start containers, use {right}")
    daemon_settings, host = split_flags(flags)
    identity = load_identity(daemon_settings)
    creating = {
        "--overlay": overlay,
        "--overlay-network": overlay_network,
        "--overlay-subnet-bits": overlay_subnet_bits,
        "--access-control": access_control,
    }
    if identity is not None:
        # Docker repeats the command of the first start.
        given = () if IS_IMAGE else tuple(name for name, value in creating.items() if value is not None)
        start_member(daemon_settings, host, identity, given, peers)
    if peers:
        raise CliError("this host belongs to no cluster", "--peer is for members", "`node join URL --token TOKEN`")
    bits = overlay_subnet_bits or OVERLAY_SUBNET_BITS
    network = _check_network(overlay_network or OVERLAY_NETWORK, bits)
    settings = plan_cluster(host, overlay or "wireguard", network, bits, is_open=access_control == "none")
    become_daemon(
        daemon_settings, _welcome(daemon_settings, _bootstrap(daemon_settings, settings), is_open=settings.open_access)
    )


def plan_cluster(host: HostFlags, mode: OverlayMode, network: str, bits: int, *, is_open: bool) -> ClusterSettings:
    """Return the settings of a new cluster from the flags and defaults. Most host facts are filled in later.

    `mode` and `network` are the kind and the CIDR of the overlay network, and `bits` is the prefix length of each
    host's subnet in it. `is_open` lets anyone use the API without a key.
    """
    name, labels = host_name(host.name), read_pairs(host.labels, "--label")
    chosen = choose_address(host.advertise, network)
    return ClusterSettings(
        name=name,
        address=chosen.address,
        api_port=host.api_port or API_PORT,
        peer_port=host.peer_port or PEER_PORT,
        overlay_port=host.overlay_port or OVERLAY_PORTS[mode],
        overlay_network=network,
        overlay_mode=mode,
        overlay_subnet_bits=bits,
        open_access=is_open,
        labels=labels,
        facts=HostFacts(mtu=chosen.mtu),
        api_tls=choose_api_tls(host),
        address_is_own=chosen.address in own_addresses(),
    )


def _check_network(text: str, bits: int) -> str:
    try:
        network = IPv4Network(text)
    except ValueError as error:
        raise click.UsageError(f"--overlay-network takes an IPv4 range such as {OVERLAY_NETWORK}: {error}") from None
    if not network.is_private or network.prefixlen >= bits:
        raise click.UsageError(
            f"--overlay-network {text} cannot be divided into subnets of /{bits}, one for each host: "
            f"take a wider private range such as {OVERLAY_NETWORK}, or other --overlay-subnet-bits"
        )
    if network.is_link_local:
        why = "Corral uses that range for names and stable addresses"
        raise click.UsageError(f"--overlay-network {text} is link-local, and {why}: take one such as {OVERLAY_NETWORK}")
    return str(network)


def start_member(
    daemon_settings: DaemonSettings,
    host: HostFlags,
    identity: Identity,
    creating: tuple[str, ...],
    peers: tuple[str, ...] = (),
) -> None:
    """Run the daemon of a host that is already a member, saving any new address, peers or API TLS settings.

    `creating` names the options on the command line that apply only to a new cluster, such as `--overlay`. CliError is
    raised if there are any, or if `host` has labels, or another name or port than `identity`. `peers` are the values of
    --peer: new addresses of other hosts.
    """
    try:
        seeds = seeds_with(identity, peers) if peers else identity.seeds
    except ValueError as error:
        raise click.UsageError(f"--peer: {error}") from None
    member = f"{identity.name} of cluster {identity.cluster_id[:12]}"
    if creating:
        why = f"{', '.join(creating)} can only be set when a cluster is created"
        raise CliError(f"this host is {member} already", why, "leave them out, or run `node leave` first to start over")
    _refuse_contradictions(host, identity, member)
    with locked_data_folder(daemon_settings) as folder:
        wanted = replace(identity, api_tls=choose_api_tls(host, identity.api_tls), seeds=seeds)
        # Docker repeats the options of the join.
        if host.advertise is not None and not (IS_IMAGE and host.advertise == AUTO):
            address = choose_address(host.advertise, identity.overlay_network).address
            wanted = replace(wanted, address=address, address_is_own=address in own_addresses())
        if wanted != identity:
            folder.save(wanted)
        if wanted.address != identity.address:
            click.echo(f"the address of {identity.name} is now {wanted.address}, it was {identity.address}", err=True)
    become_daemon(daemon_settings, "")


def _refuse_contradictions(host: HostFlags, identity: Identity, member: str) -> None:
    asked = {
        "--name": (host.name, identity.name),
        "--api-port": (host.api_port, identity.api_port),
        "--peer-port": (host.peer_port, identity.peer_port),
        "--overlay-port": (host.overlay_port, identity.overlay_port),
    }
    wrong = [f"{flag} is {has} here" for flag, (wanted, has) in asked.items() if wanted not in (None, has)]
    wrong += ["labels are changed with `node host label`"] if host.labels else []
    if wrong:
        raise CliError(f"this host is {member} already", "; ".join(wrong), "leave them out, or `node leave` first")


def _bootstrap(daemon_settings: DaemonSettings, settings: ClusterSettings) -> NewCluster:
    """Check this host and write a new cluster into its folder."""
    facts = trio.run(check_host, daemon_settings, settings)
    with locked_data_folder(daemon_settings) as folder:
        try:
            return bootstrap_cluster(folder, dataclasses.replace(settings, facts=facts), time.time())
        except OSError as error:
            why = f"{daemon_settings.folders.data}: {error.strerror or error}"
            try_ = "make room, or choose another --data-dir"
            raise CliError("the new cluster could not be written", why, try_) from None


async def check_host(daemon_settings: DaemonSettings, settings: ClusterSettings) -> HostFacts:
    """Run and print the preflight checks, clear the leftovers of a former membership, and return the host's facts.

    Raises CliError if a check fails.
    """
    fetch_version = engine_version_fetcher(daemon_settings)
    network, leftovers = settings.overlay_network, await detect_leftovers(daemon_settings)
    local = LocalRequirements(
        data_dir=daemon_settings.folders.data,
        api_port=settings.api_port,
        peer_port=settings.peer_port,
        overlay_port=settings.overlay_port if daemon_settings.has_overlay else None,
        kernel=await probe_kernel(daemon_settings),
        overlay_mode=settings.overlay_mode,
        overlay_network=network,
        range_in_use=find_overlapping_routes(network, leftovers) if daemon_settings.has_overlay else (),
        tunnel_port=leftovers.overlay.port if leftovers else None,
        # Without Docker and an overlay there is nothing that needs root.
        euid=os.geteuid() if daemon_settings.has_overlay else 0,
        address=daemon_settings.bind or "0.0.0.0",
        dns_listen=daemon_settings.dns_listen or LISTEN,
        dns_socket=daemon_settings.folders.dns_socket,
        find_firewall=find_firewall,
    )
    former = leftovers.check(daemon_settings.folders.data, is_joining=False) if leftovers else None
    findings = (*await check_local(local, fetch_version), *((former,) if former else ()))
    print_findings(findings)
    _, version = await ask_docker(fetch_version)
    if version is None or not all(finding.ok for finding in findings):
        raise CliError("this host cannot run a node yet; nothing was written", None, "fix the lines with FAIL")
    if leftovers is not None:
        await clear_leftovers(leftovers)
    return facts_of(version, settings.facts.mtu)


def facts_of(version: EngineVersion, mtu: int) -> HostFacts:
    """Return a host's initial facts, from its Docker engine's version report."""
    return HostFacts(
        docker_version=version.version,
        docker_api=version.api,
        kernel=version.kernel,
        os=version.os,
        architecture=version.architecture,
        cpus=version.cpus,
        memory_bytes=version.memory_bytes,
        node_version=VERSION,
        mtu=mtu,
    )


def _welcome(daemon_settings: DaemonSettings, cluster: NewCluster, *, is_open: bool) -> str:
    identity = cluster.identity
    welcome = ClusterWelcome(
        name=identity.name,
        url=api_url(identity.address, identity.api_port, identity.api_tls.plain_http),
        join_token=cluster.join_token,
        access_key=cluster.admin_key.access,
        secret_key=cluster.admin_key.secret,
        is_open=is_open,
        is_clear=sends_keys_in_clear(identity.address, identity.api_tls.plain_http),
    )
    colour = is_coloured(sys.stdout, Settings(), os.environ)
    text = render_welcome(welcome, colour=colour)
    return save_welcome(daemon_settings.folders, text, welcome.url, welcome.join_token) if IS_IMAGE else text
