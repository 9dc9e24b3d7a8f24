"""The program name to use in messages: the one that the user invoked, since `node` may be Node.js."""

import os
import sys

from node.config import replace_program_name


def program() -> str:
    """Return the name that this program was called by, for messages."""
    name = os.path.basename(sys.argv[0])
    return "python -m node" if name == "__main__.py" else name or "node"


def with_program_name(text: str) -> str:
    """Rewrite the example commands in a message to use the invoked program name."""
    return replace_program_name(text, program()) if "`" in text else text
