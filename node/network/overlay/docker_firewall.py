"""Finds out whether Docker's firewall rules are gone, as after `nft flush ruleset` or a reload of the firewall.

Docker makes its rules when it starts and does not look at them again: published ports are dead until its next start.
Changes nothing.
"""

import json
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from node.installation.container import HOST_ROOT, on_host
from node.runtime.processes import run_program_blocking

PID_FILE = Path("/run/docker.pid")
CONFIG_FILE = "/etc/docker/daemon.json"
TIMEOUT = 10.0
JUMPS = (("nat", "PREROUTING"), ("filter", "FORWARD"))
"""The iptables (table, chain) pairs in which Docker jumps to its own chains. A flush removes these jumps."""
NFT_TABLE = ("nft", "--terse", "list", "table", "ip", "docker-bridges")
"""The command that lists the table which Docker creates with firewall-backend=nftables."""


def has_lost_rules(root: Path = HOST_ROOT) -> bool:
    """Return whether Docker runs, should have rules, and lacks some; False if that is unclear."""
    settings = read_settings(root)
    return settings is not None and not has_rules(settings, _run)


def has_rules(settings: dict[str, Any], run: Callable[[Sequence[str]], str | None]) -> bool:
    """Return whether the firewall has the rules that Docker's `settings` call for.

    `run` executes a command, and returns its output, or None if it fails. An iptables chain that cannot be read counts
    as complete, but an nftables table that cannot be read counts as missing.
    """
    if str(settings.get("iptables", True)).lower() == "false":
        return True
    if settings.get("firewall-backend") == "nftables":
        return run(NFT_TABLE) is not None
    for table, chain in JUMPS:
        rules = run(("iptables", "-w", "5", "-t", table, "-S", chain))
        if rules is not None and "-j DOCKER" not in rules:
            return False
    return True


def read_settings(root: Path) -> dict[str, Any] | None:
    """Return the settings of the running Docker, from its file and its command line; None if they are unknown."""
    try:
        pid = int(on_host(PID_FILE, root).read_text())
        words = (root / f"proc/{pid}/cmdline").read_text().split("\0")
    except OSError, ValueError:
        return None
    given = read_options(words)
    try:
        from_file = json.loads(on_host(str(given.get("config-file", CONFIG_FILE)), root).read_text())
    except FileNotFoundError:
        from_file = {}
    except OSError, ValueError:
        return None
    return {**from_file, **given} if isinstance(from_file, dict) else None


def read_options(words: Sequence[str]) -> dict[str, str]:
    """Return the options of a command line, both `--name=value` and `--name value`."""
    found: dict[str, str] = {}
    for word, following in zip(words, [*words[1:], ""], strict=True):
        name, equals, value = word.removeprefix("--").partition("=")
        if word.startswith("--"):
            found[name] = value if equals else "true" if following.startswith("-") else following or "true"
    return found


def _run(command: Sequence[str]) -> str | None:
    try:
        ran = run_program_blocking(command, timeout=TIMEOUT)
    except OSError:
        return None
    return ran.stdout if ran.returncode == 0 else None
