"""The release after this one, made up for the tests and loaded beside this one as the packages `later.node` and so on.

Its source is that of this release, with a planted bug if there is one, and with a new format: stacks have a colour. The
migration paints them grey, and the handler paints new ones red. Each release has classes of its own, so that the two
can only meet in bytes.
"""

import importlib.abc
import importlib.machinery
import importlib.util
import re
import sys
from collections.abc import Sequence
from types import CodeType, ModuleType

from node.config import FEATURE_LEVEL
from tests.sim.bugs import ROOT
from tests.sim.planted import source_of

PREFIX = "later."
LEVEL = FEATURE_LEVEL + 1
"""The format of the later release."""
VERSION = "99.0.0"

_OWN_IMPORTS = re.compile(
    r"^(\s*)((?:lazy )?(?:from|import)) (node|protocol|dns|tests.sim.nodes)(?=[. ])", re.MULTILINE
)

MEMBERS = {("node.model.stacks", "Stack"): 'colour: str = ""'}
"""(Module, class) → what is new in it."""

AFTER = {
    "node.config": f'VERSION, FEATURE_LEVEL = "{VERSION}", {LEVEL}',
    "node.migrations.formats.chain": f"""
def _paint(state):
    for stack in state.get("stacks", {{}}).values():
        stack["colour"] = stack.get("colour", "") + "grey"

MIGRATIONS |= {{{LEVEL}: _paint}}
""",
    "node.state.tables.stacks": """
from node.state.handlers import HANDLERS

def _create_red_stack(txn, command):
    done = create_stack(txn, command)
    txn.put(msgspec.structs.replace(live_stack(txn, done.id), colour="red"))
    return done

HANDLERS[CreateStack] = _create_red_stack
""",
}
"""Module → what follows its end."""


class _Finder(importlib.abc.MetaPathFinder):
    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> importlib.machinery.ModuleSpec | None:
        if name == PREFIX[:-1]:
            return importlib.machinery.ModuleSpec(name, None, is_package=True)
        if not name.startswith(PREFIX):
            return None
        place = ROOT.joinpath(*name.removeprefix(PREFIX).split("."))
        path_of_package = place / "__init__.py"
        file = path_of_package if path_of_package.exists() else place.with_suffix(".py")
        return importlib.util.spec_from_file_location(name, file, loader=_Source(name, str(file)))


class _Source(importlib.machinery.SourceFileLoader):
    def get_code(self, fullname: str) -> CodeType:
        return compile(later_source(fullname.removeprefix(PREFIX)), f"<{fullname}>", "exec")


def later_source(module: str) -> str:
    """Return the later release's source of a module; ValueError if what is new has no place in this release's."""
    source = source_of(module)
    for (place, name), member in MEMBERS.items():
        if place == module:
            source = _put_after(rf'^class {name}\(.*?\):\n    """.*?"""\n', f"    {member}\n", source)
    source = f"{source}\n{AFTER.get(module, '')}\n"
    return _OWN_IMPORTS.sub(rf"\1\2 {PREFIX}\3", source)


def _put_after(pattern: str, text: str, source: str) -> str:
    source, count = re.subn(f"({pattern})", lambda found: found[0] + text, source, flags=re.DOTALL | re.MULTILINE)
    if count != 1:
        raise ValueError(f"the later release has no place for {text!r}: {pattern!r} is there {count} times")
    return source


def load_later(module: str) -> ModuleType:
    """Return the module as the later release has it."""
    if not any(isinstance(finder, _Finder) for finder in sys.meta_path):
        sys.meta_path.insert(0, _Finder())
    return importlib.import_module(f"{PREFIX}{module}")
