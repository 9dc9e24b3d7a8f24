"""Which pages are generated, and by what."""

from collections.abc import Callable
from pathlib import Path

from scripts.doclib.api import render_api, render_api_types
from scripts.doclib.commands import render_commands
from scripts.doclib.compose import render_compose
from scripts.doclib.differences import render_differences
from scripts.doclib.labels import render_labels
from scripts.doclib.processes import render_processes
from scripts.doclib.settings import render_settings
from scripts.doclib.typescript import render_types
from scripts.doclib.x_corral import render_x_corral, render_x_corral_schema

ROOT = Path(__file__).resolve().parents[2]

PAGES: dict[str, Callable[[], str]] = {
    "docs/reference/api.md": render_api,
    "docs/reference/api-types.md": render_api_types,
    "docs/reference/commands.md": render_commands,
    "docs/reference/compose.md": render_compose,
    "docs/reference/labels.md": render_labels,
    "docs/reference/processes.md": render_processes,
    "docs/reference/schema-differences.md": render_differences,
    "docs/reference/settings.md": render_settings,
    "docs/reference/x-corral.md": render_x_corral,
    "docs/reference/x-corral.schema.json": render_x_corral_schema,
    "node/web/src/api/types.ts": render_types,
}
