"""`join`: check this host and its connections to the cluster, join it, and become the daemon.

A refused join writes nothing.  The token need not be an argument: with a file, a variable or standard
input it stays out of the process list.
"""

import os
import sys
import time
from pathlib import Path
from typing import Any

import click
lazy import trio

from node.cli.commands.start import start_member
from node.cli.contained import advise_member
from node.cli.errors import CliError, Interrupted
from node.cli.hosting import (
    AUTO,
    DaemonSettings,
    HostFlags,
    become_daemon,
    choose_address,
    choose_api_tls,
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
from node.cli.lazy import CliCommand
from node.cli.reach import parse_url
from node.cli.welcome import render_joined
from node.config import API_PORT, PEER_PORT, api_url
from node.installation.container import IS_IMAGE, read_membership
lazy from dns.control import LISTEN
lazy from node.cli.client import fetch_join_info
lazy from node.cli.joining.join import JoinRefusedError, JoinResult, JoinSettings, join_cluster
lazy from node.network.addresses import AdvertiseAddress
lazy from node.runtime.error_groups import first_error
lazy from node.store.identity import DataFolder, Identity
lazy from protocol.errors import ProtocolError
lazy from protocol.pki import ca_digest, certificate_from_pem
lazy from protocol.tokens import parse_token

USUAL_NETWORK = "10.42.0.0/16"
"""The default overlay network, whose addresses are skipped when this host's own address is chosen.

The cluster's actual network is not known at that point, and is checked later.
"""
MAX_TOKEN_BYTES = 4096


@click.command(
    "join",
    cls=CliCommand,
    examples=(
        "node join http://h1:8080 --token corral1_… --detach",
        "node join h1 --token-file ./token --name h2 --label zone=b",
        "node join 203.0.113.7 --token-file ./token --advertise auto",
    ),
)
@click.argument("url")
@click.option("--token", metavar="TOKEN|-", help="Join token; - reads it from standard input. CORRAL_TOKEN works too.")
@click.option("--token-file", type=click.Path(path_type=Path), help="Read the token from a file.")
@host_options()
def command(url: str, token: str | None, token_file: Path | None, **flags: Any) -> None:
    """Join this host to a cluster and start its node; URL is the API of any node there."""
    settings, host = split_flags(flags)
    member = load_identity(settings)
    # Docker reruns this command at each restart, and users rerun it for each new image.
    if IS_IMAGE and member and (read_membership() or _is_token_of(member, read_token(token, token_file), settings)):
        start_member(settings, host, member, ())
    _refuse_members(settings, member)
    base = parse_url(url).base
    text = read_token(token, token_file)
    joined = _join(settings, host, base, text)
    identity = joined.identity
    click.echo(f"{identity.name} is a member now", err=True)
    welcome = render_joined(
        name=identity.name,
        host_id=joined.host_id,
        cluster_id=identity.cluster_id,
        environment=joined.environment,
        url=api_url(identity.address, identity.api_port, identity.api_tls.plain_http),
    )
    become_daemon(settings, welcome)


def _is_token_of(identity: Identity, text: str, settings: DaemonSettings) -> bool:
    """Whether a token was made for this host's cluster and environment, however long ago."""
    try:
        token = parse_token(text)
    except ProtocolError:
        return False
    digests = ca_digest(certificate_from_pem(identity.ca_pem.encode())), *DataFolder(settings.folders.data).former_cas()
    return any(map(token.matches_ca, digests)) and token.environment_id == f"1a{identity.environment_id}"


def _start_command(settings: DaemonSettings) -> str:
    """Return the start command to suggest. It keeps --detach, so that the node does not exit with the terminal."""
    return "`node start --detach`" if settings.detach else "`node start`"


def _refuse_members(settings: DaemonSettings, identity: Identity | None) -> None:
    if identity is not None:
        why = f"it is {identity.name} of cluster {identity.cluster_id[:12]}, environment 1a{identity.environment_id}"
        advice = f"start it with {_start_command(settings)}, or `node leave` that cluster first"
        if IS_IMAGE:
            why, advice = f"{why}; the token is not from there", advise_member(settings.folders)
        raise CliError("this host is a member of a cluster already", why, advice)


def read_token(token: str | None, token_file: Path | None) -> str:
    """Return the join token from the value of --token (`token`) or from the file of --token-file (`token_file`).

    A `token` of `-` is read from standard input. If neither option is given, CORRAL_TOKEN is used.
    """
    if token is not None and token_file is not None:
        raise click.UsageError("give --token or --token-file, not both")
    if token_file is not None:
        try:
            return token_file.read_text()[:MAX_TOKEN_BYTES].strip()
        except (OSError, UnicodeDecodeError) as error:
            raise CliError(f"cannot read the token from {token_file}", str(error), "see `node token create`") from None
    if token == "-":
        return sys.stdin.read(MAX_TOKEN_BYTES).strip()
    found = token if token is not None else os.environ.get("CORRAL_TOKEN")
    if not found:
        raise click.UsageError(
            "a join token is needed: --token, --token-file or CORRAL_TOKEN; `token create` makes one"
        )
    return found.strip()


def _join(settings: DaemonSettings, host: HostFlags, base: str, token: str) -> JoinResult:
    """Join the cluster and return this host's new identity."""
    try:
        parse_token(token)
    except ProtocolError as error:
        raise CliError("this join token cannot be used", str(error), "make one with `node token create`") from None
    name, labels = host_name(host.name), read_pairs(host.labels, "--label")
    chosen = AdvertiseAddress("", 0) if host.advertise == AUTO else choose_address(host.advertise, USUAL_NETWORK)
    try:
        with locked_data_folder(settings):
            return trio.run(_run_join, settings, host, base, token, name, labels, chosen.address, chosen.mtu)
    except JoinRefusedError as error:
        raise _refusal(error) from None
    except BaseExceptionGroup as group:
        raise _pick_error(group, settings) from None
    except KeyboardInterrupt:
        raise _interrupted(settings) from None


def _refusal(error: Any) -> CliError:
    return CliError("the join was refused; nothing was written here", str(error), error.try_ or None)


def _pick_error(group: BaseExceptionGroup[BaseException], settings: DaemonSettings) -> BaseException:
    """Return the most useful error of a group."""
    if group.subgroup(KeyboardInterrupt) is not None:
        return _interrupted(settings)
    leaf = first_error(group)
    if isinstance(leaf, JoinRefusedError):
        return _refusal(leaf)
    if isinstance(leaf, CliError):
        return leaf
    if isinstance(leaf, ProtocolError | OSError):
        return CliError("the join failed; nothing was written here", str(leaf), "try again")
    return leaf


def _interrupted(settings: DaemonSettings) -> Interrupted:
    if load_identity(settings) is not None:
        advice = f"{_start_command(settings)} starts it, `node leave` takes it out"
        return Interrupted("this host is a member already", try_=advice)
    advice = "join again; should `node host ls` show this host as reconnecting, `node host rm` it first"
    return Interrupted("nothing was written here", try_=advice)


async def _run_join(
    settings: DaemonSettings,
    host: HostFlags,
    base: str,
    token: str,
    name: str,
    labels: dict[str, str],
    address: str,
    mtu: int,
) -> JoinResult:
    async def fetch(url: str) -> bytes:
        return await trio.to_thread.run_sync(fetch_join_info, url, abandon_on_cancel=True)

    kernel = await probe_kernel(settings)
    leftovers = await detect_leftovers(settings)
    joining: JoinSettings = JoinSettings(
        name=name,
        address=address,
        underlay_mtu=mtu,
        addresses=own_addresses(),
        api_port=host.api_port or API_PORT,
        peer_port=host.peer_port or PEER_PORT,
        overlay_port=host.overlay_port,
        labels=labels,
        kernel=kernel,
        range_in_use=lambda network: find_overlapping_routes(network, leftovers),
        bind=settings.bind or "0.0.0.0",
        dns_listen=settings.dns_listen or LISTEN,
        has_overlay=settings.has_overlay,
        api_tls=choose_api_tls(host),
        leftovers=leftovers,
        mtu_at=(lambda seen: choose_address(seen, USUAL_NETWORK).mtu) if host.advertise in (None, AUTO) else None,
    )
    return await join_cluster(
        settings.folders,
        joining,
        url=base,
        token_text=token,
        fetch=fetch,
        ask_version=engine_version_fetcher(settings),
        say=print_findings,
        now=time.time,
    )
