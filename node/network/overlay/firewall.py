"""Loads, reads and removes the overlay's packet rules with `nft`, `iptables` and `firewall-cmd`; finds the firewall.

The table itself contains the digest of its script, and that of its listing right after it was loaded.  So a later check
finds out, without any saved state, whether it is the wanted table and whether another program has changed it.
"""

import re
from contextlib import suppress

import trio

from node.plan.host.firewall_advice import Firewall
from node.plan.host.overlay_model import TRUSTED_ZONE, TUNNELS
from node.plan.host.overlay_rules import BRIDGE_TABLE, CHAINS, COMMENT, ISOLATION_TABLE, TABLE, VIP_TABLE, digest
from node.runtime.processes import ProgramLimitError, run_program_blocking

PROGRAM_TIMEOUT = 30.0

_DROPS_THE_REST = ("-A INPUT -j DROP", "-A INPUT -j REJECT")
_SCRIPT = re.compile(r"^\tchain script_([0-9a-f]{16}) \{$", re.MULTILINE)
_LISTING = re.compile(r"(?<!\n)\n*\tchain listing_([0-9a-f]{16}) \{\n\t\}\n", re.MULTILINE)


class FirewallError(Exception):
    """Rules could not be read or loaded; the text is the program's."""


def read_table() -> str | None:
    """Return the digest of the script that created the overlay's nft table.

    Returns "" if another program has changed the table since, and None if the table is missing.
    """
    listing = _listing()
    if listing is None:
        return None
    script, listing_digest = _SCRIPT.search(listing), _LISTING.search(listing)
    if script is None or listing_digest is None or listing_digest[1] != _digest_of_listing(listing):
        return ""
    return script[1]


def load_rules(script: str) -> None:
    """Replace the table with `script` atomically, and store its listing's digest in it."""
    run_script(script)
    listing = _listing()
    if listing is None:
        raise FirewallError(f"{TABLE} vanished right after it was loaded: does another program flush the ruleset?")
    run_script(f"add chain {TABLE} listing_{_digest_of_listing(listing)}\n")


def drop_rules() -> None:
    """Remove our tables."""
    with suppress(FirewallError):  # A kernel may lack tables for bridges.
        drop_table(BRIDGE_TABLE)
    drop_table(ISOLATION_TABLE)
    drop_table(VIP_TABLE)
    drop_table(TABLE)


def drop_table(table: str) -> None:
    """Remove a table, if it is there."""
    run_script(f"table {table}\ndelete table {table}\n")


def run_script(script: str) -> None:
    """Carry out a script of nft as one transaction."""
    _run(["nft", "-f", "-"], script)


def list_table(table: str) -> str | None:
    """Return the listing of a table, or None if there is none."""
    return _listing(f"table {table}")


def read_comment(table: str, chain: str) -> str | None:
    """Return the first comment in a chain, "" if it has none, or None without the chain."""
    listing = _listing(f"chain {table} {chain}")
    return listing and listing.partition('comment "')[2].partition('"')[0]


def check_nftables() -> str | None:
    """Return why rules like ours cannot be loaded on this host, or None; loads nothing."""
    script = (
        "table inet corral_check {\nchain one { type nat hook postrouting priority 100; oifname lo masquerade; }\n"
        "chain two { type filter hook prerouting priority -300; fib daddr type local counter drop; }\n"
        "chain three { type filter hook forward priority -150; tcp option maxseg size set rt mtu; }\n}\n"
    )
    try:
        _run(["nft", "--check", "-f", "-"], script)
    except FirewallError as error:
        return str(error)
    return None


def read_iptables() -> dict[str, tuple[str, ...]]:
    """Return the overlay's iptables rules by chain, for each chain in CHAINS that can be read."""
    return {chain: rules for chain in CHAINS if (rules := read_own_rules(chain, COMMENT)) is not None}


def read_own_rules(chain: str, comment: str) -> tuple[str, ...] | None:
    """Return the rules in an iptables chain that are tagged with `comment`; None if the chain cannot be read."""
    if (lines := _read_chain(chain)) is None:
        return None
    rules = (line.removeprefix(f"-A {chain} ") for line in lines if line.startswith("-A "))
    return tuple(rule for rule in rules if comment in rule.split())


def put_iptables_rule(chain: str, rule: str) -> None:
    """Insert a rule at the beginning of a chain."""
    _run(["iptables", "-w", "10", "-I", chain, *rule.split()])


def remove_iptables_rule(chain: str, rule: str) -> None:
    """Delete a rule from a chain."""
    _run(["iptables", "-w", "10", "-D", chain, *rule.split()])


def read_firewalld() -> tuple[str, ...] | None:
    """Return the names of Corral's tunnel interfaces that are in a firewalld zone; None if firewalld is not active.

    This reads firewalld's nft table, because `firewall-cmd` is slow to start.
    """
    try:
        listing = _run(["nft", "--terse", "list", "table", "inet", "firewalld"])
    except FirewallError:
        return None
    return tuple(link for link in TUNNELS.values() if f'"{link}"' in listing)


def set_trusted(link: str, is_trusted: bool) -> None:
    """Add an interface to firewalld's trusted zone or remove it, both at runtime and permanently.

    This goes through `firewall-cmd` because firewalld may lock its table.
    """
    change = [f"--zone={TRUSTED_ZONE}", f"--{'add' if is_trusted else 'remove'}-interface={link}"]
    _run(["firewall-cmd", *change])
    _run(["firewall-cmd", "--permanent", *change])


async def find_firewall() -> Firewall | None:
    """Return the firewall that filters what comes to this host, judged by its rules; None if there is no known one."""
    return await trio.to_thread.run_sync(_find_firewall)


def _find_firewall() -> Firewall | None:
    if read_firewalld() is not None:
        return "firewalld"
    lines = _read_chain("INPUT") or []
    if "-P INPUT DROP" not in lines and not any(line.startswith(_DROPS_THE_REST) for line in lines):
        return None
    return "ufw" if "-A INPUT -j ufw-before-input" in lines else "iptables"


def _read_chain(chain: str) -> list[str] | None:
    try:
        return _run(["iptables", "-w", "10", "-S", chain]).splitlines()
    except FirewallError:
        return None


def _listing(what: str = f"table {TABLE}") -> str | None:
    try:
        return _run(["nft", "--stateless", "list", *what.split()])
    except FirewallError as error:
        if "No such file" in str(error):
            return None
        raise


def _digest_of_listing(listing: str) -> str:
    return digest(" ".join(_LISTING.sub("\n", listing).split()))


def _run(arguments: list[str], text: str = "") -> str:
    try:
        ran = run_program_blocking(arguments, stdin=text.encode(), timeout=PROGRAM_TIMEOUT)
    except FileNotFoundError as error:
        raise FirewallError(f"{arguments[0]} is not installed: install the package of that name") from error
    except ProgramLimitError as error:
        raise FirewallError(str(error)) from error
    if ran.returncode:
        raise FirewallError(f"{' '.join(arguments[:2])}: {ran.stderr.strip()[:500] or ran.returncode}")
    return ran.stdout
