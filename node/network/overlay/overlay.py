"""Applies the overlay network's configuration to this host's kernel: tunnel, routes and firewall rules.

Each round reads the kernel's state (the facts), plans, executes the steps, and reads the facts again.  A round is one
call in a worker thread, since a netlink socket belongs to the thread that opened it.  Only one round runs at a time.
"""

import logging
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import assert_never

import trio
from pyroute2 import IPRoute, NetlinkError

from node.installation.container import on_host
from node.network.overlay import firewall, netlink, path_mtu, wireguard
from node.network.overlay.probe import probe_host
from node.plan.host.overlay import (
    OverlayLeftovers,
    OverlayPlan,
    find_overlay_leftovers,
    kind_in_use,
    plan_overlay,
    report_overlay,
)
from node.plan.host.overlay_model import (
    MARK,
    TUNNELS,
    Interface,
    NetworkFacts,
    OverlayConfig,
    OverlayReport,
    OverlaySupport,
    Vxlan,
    WireGuard,
)
from node.plan.host.overlay_steps import (
    Action,
    ConfigureWireGuard,
    CreateTunnel,
    DropRules,
    EnableForwarding,
    LoadRules,
    PeerChange,
    PutAddress,
    PutForwarding,
    PutIptablesRule,
    PutNeighbour,
    PutRoute,
    RemoveAddress,
    RemoveForwarding,
    RemoveIptablesRule,
    RemoveNeighbour,
    RemoveRoute,
    RemoveTunnel,
    SetLink,
    SetTrusted,
    StopChecksumOffload,
)

IP_FORWARD = on_host("/proc/sys/net/ipv4/ip_forward")

NETLINK_NETFILTER = 12

WATCHED = {socket.NETLINK_ROUTE: 0x1 | 0x10 | 0x40, NETLINK_NETFILTER: 1 << 6}
"""The netlink groups to watch: links, IPv4 addresses and IPv4 routes; and nft rules."""

QUIET = 1.0
"""The default for the minimum seconds between two notifications of `Overlay.watch` from the same netlink socket."""
DRAIN_LIMIT = 10_000
"""The most netlink messages that one call of `drain` reads."""
LINK_MESSAGES = (16, 17)
"""RTM_NEWLINK and RTM_DELLINK."""
LINK_ATTRIBUTES_AT = 32
"""The byte offset of the attributes in an rtnetlink link message."""
IFLA_IFNAME = 3

FAILURES = (
    OSError,
    subprocess.SubprocessError,
    LookupError,
    ValueError,
    NetlinkError,
    firewall.FirewallError,
    wireguard.WireGuardError,
)
"""The exceptions that reading or changing the host's network may raise."""

log = logging.getLogger("corral.overlay")


class Overlay:
    """The only writer of this host's tunnel, routes and packet rules."""

    def __init__(self, *, wireguard_go: str = "wireguard-go", clock: Callable[[], float] = time.time) -> None:
        self._wireguard_go = wireguard_go
        self._clock = clock
        self._lock = trio.Lock()
        self._config: OverlayConfig | None = None
        self._applied_endpoints: dict[bytes, tuple[str, int]] = {}
        self._warned = ""

    async def apply(self, config: OverlayConfig | None) -> OverlayReport:
        """Make the host match `config`, or remove everything if it is None; idempotent.

        Reports failures instead of raising them: the other steps are done, and the next call continues.
        """
        async with self._lock:
            return await trio.to_thread.run_sync(self._apply, config)

    async def while_applied(self, work: Callable[[], None]) -> bool:
        """Run `work` in a thread, during which the overlay cannot be changed or removed.

        Returns False, without running it, if no overlay is applied.
        """
        async with self._lock:
            if self._config is None:
                return False
            await trio.to_thread.run_sync(work)
            return True

    async def inspect(self) -> OverlayReport:
        """Report the state of the overlay, and change nothing."""
        async with self._lock:
            try:
                facts = await trio.to_thread.run_sync(read_facts, self._config)
            except FAILURES as error:
                return _read_failure_report(error)
            plan = plan_overlay(self._config, facts, self._applied_endpoints, self._clock())
            report = report_overlay(self._config, facts, self._clock())
            owed = tuple(_pending_steps(plan)) if self._config else ()
            return replace(report, failures=owed, warnings=plan.warnings)

    async def watch(
        self,
        wake: Callable[[], None],
        *,
        quiet: float = QUIET,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Call `wake` after changes of links, addresses, routes or nft rules.

        Each of the two netlink sockets, routing and netfilter, causes at most one call in `quiet` seconds.  Changes of
        the links of containers are ignored, since the overlay does not depend on them.

        Removed rules of iptables are noticed only if iptables writes nft rules and the kernel reports them;
        otherwise the next regular `apply` finds out.
        """
        async with trio.open_nursery() as nursery:
            for family, groups in WATCHED.items():
                await nursery.start(_watch_family, family, groups, wake, quiet)
            task_status.started()

    async def measure_paths(self, gateways: Iterable[str], tunnel_mtu: int) -> dict[str, int]:
        """Ping the peers, and return the path MTU in bytes by overlay address, for those that answer."""
        return await path_mtu.measure_paths(gateways, tunnel_mtu)

    async def find_traces(self) -> OverlayLeftovers:
        """Return what an earlier node left of its overlay on this host; change nothing."""
        async with self._lock:
            facts = await trio.to_thread.run_sync(read_facts, None)
            return find_overlay_leftovers(facts)

    async def probe(self) -> OverlaySupport:
        """Return which overlay features this host supports."""
        return await trio.to_thread.run_sync(probe_host, self._wireguard_go)

    def _apply(self, config: OverlayConfig | None) -> OverlayReport:
        try:
            facts = read_facts(config)
            plan = plan_overlay(config, facts, self._applied_endpoints, self._clock())
            done, failures = self._execute_plan(plan, config)
            if not failures:
                self._record_applied(config)
            warnings = plan.warnings
            if plan.actions:
                facts = read_facts(config)
                left = plan_overlay(config, facts, self._applied_endpoints, self._clock())
                failures += _pending_steps(left) if not failures else []
                warnings = left.warnings
        except FAILURES as error:
            return _read_failure_report(error)
        report = report_overlay(config, facts, self._clock())
        return replace(report, done=tuple(done), failures=tuple(failures), warnings=warnings)

    def _record_applied(self, config: OverlayConfig | None) -> None:
        before, self._config = self._config, config
        self._applied_endpoints = (
            {peer.public_key: (peer.endpoint, peer.port) for peer in config.peers} if config else {}
        )
        if config and config.mode == "wireguard" and _is_new_to_peers(before, config):
            _announce_endpoint(config)

    def _execute_plan(self, plan: OverlayPlan, config: OverlayConfig | None) -> tuple[list[str], list[str]]:
        done: list[str] = []
        failures: list[str] = []
        if not plan.actions:
            return done, failures
        with IPRoute() as route:
            executor = _ActionExecutor(route, self._wireguard_go, config.listen_port if config else 0)
            for action in plan.actions:
                try:
                    executor.carry_out(action)
                except FAILURES as error:
                    if isinstance(action, SetTrusted):
                        self._warn(f"{action.why}: {error}")
                        continue
                    failures.append(f"{action.why}: {error}")
                    if action.is_vital:
                        break
                else:
                    done.append(action.why)
        return done, failures

    def _warn(self, text: str) -> None:
        if text != self._warned:
            log.warning("%s; `node doctor` shows whether containers need that, and what to type", text)
        self._warned = text


async def _watch_family(
    family: int,
    groups: int,
    wake: Callable[[], None],
    quiet: float,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    try:
        watched = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, family)
    except OSError:
        if family == socket.NETLINK_ROUTE:
            raise
        # A kernel without netfilter: `apply` will report that rules cannot be loaded.
        task_status.started()
        return
    with watched:
        watched.bind((0, groups))
        task_status.started()
        while True:
            await trio.lowlevel.wait_readable(watched)
            if drain(watched):
                wake()
                await trio.sleep(quiet)


def drain(watched: socket.socket) -> bool:
    """Read up to DRAIN_LIMIT waiting netlink messages; return whether there is a reason to check the host.

    Every message is a reason, except one about a container's veth link.  So is a read error: messages may be lost.
    """
    is_reason = False
    for _ in range(DRAIN_LIMIT):
        try:
            is_reason |= not _is_veth_message(watched.recv(65536))
        except BlockingIOError:
            break
        except OSError:
            is_reason = True  # ENOBUFS: messages were lost.
    return is_reason


def _is_veth_message(message: bytes) -> bool:
    """Whether an rtnetlink(7) message is about a container's end of a bridge; each start causes dozens of them."""
    if len(message) < LINK_ATTRIBUTES_AT or int.from_bytes(message[4:6], sys.byteorder) not in LINK_MESSAGES:
        return False
    at = LINK_ATTRIBUTES_AT
    while at + 4 <= len(message):
        size = int.from_bytes(message[at : at + 2], sys.byteorder)
        if int.from_bytes(message[at + 2 : at + 4], sys.byteorder) == IFLA_IFNAME:
            return message[at + 4 : at + size].startswith(b"veth")
        at += max(4, (size + 3) & ~3)
    return False


def read_facts(config: OverlayConfig | None) -> NetworkFacts:
    """Read this host's network state from the kernel: links, addresses, routes, tunnel and firewall rules. Blocks.

    `config` names the tunnel to inspect. If it is None, any tunnel that Corral has created is inspected.
    """
    with IPRoute() as route:
        links = netlink.read_links(route)
        addresses = tuple(netlink.read_addresses(route, links))
        routes = tuple(netlink.read_routes(route, links))
        name = config.tunnel if config else _any_tunnel(links.values())
        index, tunnel = next(((index, link) for index, link in links.items() if link.name == name), (0, None))
        is_vxlan = tunnel is not None and tunnel.vxlan is not None
        neighbours = tuple(netlink.read_neighbours(route, index)) if is_vxlan else ()
        port = tunnel.vxlan.port if tunnel is not None and tunnel.vxlan is not None else 0
        forwarding = tuple(netlink.read_forwarding(route, index, port)) if is_vxlan else ()
    return NetworkFacts(
        links=tuple(links.values()),
        addresses=addresses,
        routes=routes,
        neighbours=neighbours,
        forwarding=forwarding,
        wireguard=_read_wireguard(tunnel),
        table=firewall.read_table(),
        iptables=firewall.read_iptables(),
        firewalld=firewall.read_firewalld(),
        sockets=wireguard.list_sockets({link.name for link in links.values()}),
        ip_forward=IP_FORWARD.read_text().strip() != "0",
    )


def _pending_steps(plan: OverlayPlan) -> list[str]:
    return [f"owed: {action.why}" for action in plan.actions if not isinstance(action, SetTrusted)]


def _read_failure_report(error: Exception) -> OverlayReport:
    return OverlayReport(None, None, failures=(f"cannot look at this host: {error}",))


def _is_new_to_peers(before: OverlayConfig | None, config: OverlayConfig) -> bool:
    return before is None or (before.underlay_address, before.peers) != (config.underlay_address, config.peers)


def _announce_endpoint(config: OverlayConfig) -> None:
    """Make this host's current endpoint known to its peers at once."""
    device = wireguard.read_process(config.tunnel)
    if device is not None:
        # wireguard-go keeps sending from the address that it used last, on newer kernels for some 20 s after that
        # address is gone, since the error is not the one that it expects.  Setting an endpoint makes it choose the
        # address again.
        same = tuple(PeerChange(peer.public_key, endpoint=peer.endpoint) for peer in device.peers if peer.endpoint)
        wireguard.configure_process(ConfigureWireGuard(config.tunnel, None, None, same, "choose the address again"))
    wireguard.nudge(peer.gateway for peer in config.peers)


def _any_tunnel(links: Iterable[Interface]) -> str:
    return next((link.name for link in links if link.mark == MARK or link.name in TUNNELS.values()), "")


def _read_wireguard(tunnel: Interface | None) -> WireGuard | None:
    match kind_in_use(tunnel), tunnel:
        case "wireguard kernel", Interface(name=name):
            return wireguard.read_kernel(name)
        case "wireguard-go", Interface(name=name):
            return wireguard.read_process(name)
    return None


class _ActionExecutor:
    """Carries out single steps in the thread that opened the netlink socket."""

    def __init__(self, route: IPRoute, wireguard_go: str, own_port: int) -> None:
        self._route = route
        self._wireguard_go = wireguard_go
        self._own_port = own_port

    def carry_out(self, action: Action) -> None:
        """Carry out one step, or raise its error."""
        match action:
            case EnableForwarding():
                IP_FORWARD.write_text("1\n")
            case LoadRules(script=script):
                firewall.load_rules(script)
            case DropRules():
                firewall.drop_rules()
            case PutIptablesRule(chain=chain, rule=rule):
                firewall.put_iptables_rule(chain, rule)
            case RemoveIptablesRule(chain=chain, rule=rule):
                firewall.remove_iptables_rule(chain, rule)
            case SetTrusted(link=link, is_trusted=is_trusted):
                firewall.set_trusted(link, is_trusted)
            case CreateTunnel() | SetLink() | StopChecksumOffload() | RemoveTunnel() | ConfigureWireGuard():
                self._change_tunnel(action)
            case _:
                self._change_paths(action)

    def _change_tunnel(
        self, action: CreateTunnel | SetLink | StopChecksumOffload | RemoveTunnel | ConfigureWireGuard
    ) -> None:
        match action:
            case CreateTunnel(vxlan=Vxlan() as vxlan):
                netlink.create_vxlan(self._route, action, vxlan)
            case CreateTunnel(link=link):
                if not netlink.create_wireguard(self._route, link):
                    wireguard.start_process(link, self._wireguard_go)
            case SetLink(link=link, mtu=mtu):
                netlink.set_link(self._route, link, mtu)
            case StopChecksumOffload(link=link):
                netlink.stop_tx_checksum(link)
            case RemoveTunnel(link=link):
                netlink.remove_link(self._route, link)
                wireguard.end_process(link)
            case ConfigureWireGuard(link=link):
                links = netlink.read_links(self._route).values()
                is_kernel = any((at.name, at.kind) == (link, "wireguard") for at in links)
                (wireguard.configure_kernel if is_kernel else wireguard.configure_process)(action)

    def _change_paths(
        self,
        action: PutAddress
        | RemoveAddress
        | PutRoute
        | RemoveRoute
        | PutNeighbour
        | RemoveNeighbour
        | PutForwarding
        | RemoveForwarding,
    ) -> None:
        match action:
            case PutAddress(address=address):
                netlink.put_address(self._route, address)
            case RemoveAddress(address=address):
                netlink.remove_address(self._route, address)
            case PutRoute():
                netlink.put_route(self._route, action)
            case RemoveRoute(route=route):
                netlink.remove_route(self._route, route)
            case PutNeighbour(link=link, neighbour=neighbour):
                netlink.put_neighbour(self._route, link, neighbour)
            case RemoveNeighbour(link=link, neighbour=neighbour):
                netlink.remove_neighbour(self._route, link, neighbour)
            case PutForwarding(link=link, forwarding=way):
                netlink.put_forwarding(self._route, link, way, self._own_port)
            case RemoveForwarding(link=link, forwarding=way):
                netlink.remove_forwarding(self._route, link, way, self._own_port)
            case _:
                assert_never(action)
