"""The release after this one, made up for the tests and loaded beside this one as the packages `later.node` and so on.

Its source is that of this release, with a planted bug if there is one, and with something new of each kind: a field of
a command and of a row, a command, a part with a kind of frame, and a rule that changes.  By mistake, one more field has
no mark.  Each release has classes of its own, so that the two can only meet in bytes.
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
"""What the later release knows."""
VERSION = "99.0.0"

_OWN_IMPORTS = re.compile(r"^(\s*)(from|import) (node|protocol|dns|tests.sim.nodes)(?=[. ])", re.MULTILINE)

MEMBERS = {
    (
        "node.commands.services",
        "CreateStack",
    ): f'colour: Annotated[str, Since({LEVEL})] = ""\n    unmarked: bool = False',
    ("node.model.stacks", "Stack"): 'colour: str = ""',
    ("protocol.messages", "Kind"): "GREET = 99",
}
"""(Module, class) → what is new in it."""

BEFORE = {"node.commands.services": "from typing import Annotated\nfrom node.model.features import Since\n"}
"""Module → what it needs for that, after its docstring."""

AFTER = {
    "node.config": f'VERSION, FEATURE_LEVEL = "{VERSION}", {LEVEL}',
    "protocol.messages": f"SINCE = {{**SINCE, Kind.GREET: {LEVEL}}}",
    "node.assembly": """
from node.peers.rpc import RpcHandler
from protocol.messages import Kind

async def _greet(caller, payload):
    return b"hello " + payload

_listed = Node._list_parts
Node._list_parts = lambda *args: [*_listed(*args), Part("greeter", handlers={Kind.GREET: RpcHandler(_greet)})]
""",
    "node.commands.services": f"""
class PaintStack(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    SUBMITTED_BY, UPDATES_TABLE, SINCE = "user", "stacks", {LEVEL}
    id: int
    colour: str
""",
    "node.state.tables.stacks": f"""
from node.commands import PaintStack
from node.state.handlers import HANDLERS

def _create_coloured_stack(txn, command):
    done = create_stack(txn, command)
    # A rule that changes: each host has to apply it from the same entry on.
    colour = command.colour or ("grey" if txn.feature_level >= {LEVEL} else "")
    txn.put(msgspec.structs.replace(live_stack(txn, done.id), colour=colour))
    return done

HANDLERS[CreateStack] = _create_coloured_stack

@handles(PaintStack)
def paint_stack(txn, command):
    txn.put(msgspec.structs.replace(live_stack(txn, command.id), colour=command.colour))
    return Done("stack", command.id)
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
    if module in BEFORE:
        source = _put_after(r'\A""".*?"""\n', BEFORE[module], source)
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
