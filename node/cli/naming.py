"""The name of this program in messages: the one that was typed, since `node` may be Node.js."""

import os
import sys

from node.config import renamed


def program() -> str:
    """Return the name that this program was called by, for messages."""
    name = os.path.basename(sys.argv[0])
    return "python -m node" if name == "__main__.py" else name or "node"


def typed(text: str) -> str:
    """Return a message whose example commands use the name that was typed."""
    return renamed(text, program()) if "`" in text else text
