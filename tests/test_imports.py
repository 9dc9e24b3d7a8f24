"""Each outside library has one home, and no modules import each other.  Layers and purity: see pyproject.toml."""

import ast
from functools import cache
from graphlib import TopologicalSorter
from pathlib import Path

import grimp
import pytest

ROOT = Path(__file__).resolve().parent.parent


@cache
def imported_modules(path: Path) -> set[str]:
    """Return the modules that a file imports, and their top-level packages."""
    modules: set[str] = set()
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Import):
            modules |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom) and node.level == 0:
            modules |= {node.module or "", *(f"{node.module}.{alias.name}" for alias in node.names)}
    return modules | {name.partition(".")[0] for name in modules}


def sources(*places: str) -> list[Path]:
    files: list[Path] = []
    for place in places:
        path = ROOT / place
        files += [path] if path.is_file() else sorted(path.rglob("*.py"))
    assert files, places
    return files


HOMES = {
    "urllib.request": ("node/http/client.py",),
    "rich": ("node/cli/progress.py",),
    "docker": ("node/engine/",),
    "libcloud": ("node/capabilities/clouds/aws.py", "node/capabilities/domains/acme/dns_records.py"),
    "pyroute2": ("node/network/overlay/",),
    "h11": ("node/http/",),
    "requests": ("node/engine/errors.py",),
    "urllib3": ("node/engine/errors.py",),
    "certifi": ("node/capabilities/clouds/calls.py",),
    "wsproto": ("node/http/server/websocket.py", "node/cli/"),
    "jwt": ("node/auth/",),
    "httpx": ("node/cli/", "node/http/client.py"),
    "click": ("node/cli/",),
    "sqlite3": ("node/store/",),
    "dnslib": (
        "dns/",
        "node/network/names/self_check.py",
        "node/cli/commands/dns.py",
        "node/capabilities/domains/acme/dns_queries.py",
    ),
    "yaml": ("node/compose/syntax.py",),
    "tree_sitter": ("node/capabilities/volumes/backups/shell_steps.py",),
    "cronsim": ("node/model/cron.py",),
    "zoneinfo": ("node/model/cron.py",),
    "bcrypt": ("node/auth/passwords.py",),
    "argon2": ("node/auth/passwords.py",),
    "cryptography": (
        "protocol/pki.py",
        "protocol/seal.py",
        "node/capabilities/domains/certificates.py",
        "node/capabilities/domains/acme/keys.py",
        "node/auth/client_certificates.py",
        "node/auth/totp.py",
        "node/capabilities/git_deploys/ssh_keys.py",
        "node/capabilities/orchestrators/kubernetes/pki.py",
    ),
    "acme": ("node/capabilities/domains/acme/client.py",),
    "prometheus_client": ("node/api/metrics/exposition.py",),
    "josepy": ("node/capabilities/domains/acme/client.py",),
    "ldap3": ("node/auth/providers/ldap_connection.py",),
}


@pytest.mark.parametrize("library", sorted(HOMES))
def test_library_has_one_home(library: str) -> None:
    outside = [
        name
        for path in sources("protocol", "dns", "node")
        if library in imported_modules(path) and not (name := str(path.relative_to(ROOT))).startswith(HOMES[library])
    ]
    assert not outside


def test_modules_have_no_import_cycle() -> None:
    """Lazy imports count, too."""
    graph = grimp.build_graph("node", "protocol", "dns", cache_dir=None)
    TopologicalSorter({module: graph.find_modules_directly_imported_by(module) for module in graph.modules}).prepare()


def test_certificates_are_never_left_unchecked() -> None:
    needles = ("verify=" + "False", "CERT_" + "NONE", "shell=" + "True", "os." + "system(")
    found = [
        f"{path.relative_to(ROOT)}: {needle}"
        for path in sources("protocol", "dns", "node")
        for needle in needles
        if needle in path.read_text()
    ]
    assert not found
