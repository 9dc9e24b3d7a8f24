"""Which pages are generated, and by what."""

from collections.abc import Callable
from pathlib import Path

from scripts.doclib.api import render_api
from scripts.doclib.compose import render_compose
from scripts.doclib.differences import render_differences
from scripts.doclib.processes import render_processes
from scripts.doclib.typescript import render_types

ROOT = Path(__file__).resolve().parents[2]

PAGES: dict[str, Callable[[], str]] = {
    "docs/api.md": render_api,
    "docs/compose.md": render_compose,
    "docs/processes.md": render_processes,
    "docs/schema-differences.md": render_differences,
    "node/web/src/api/types.ts": render_types,
}
