"""Updates outdated advice in the refusals of command handlers, before it reaches a client.

The handlers cannot change their texts themselves: refusals are stored in the replicated state, and must be the same in
all releases.
"""

import re

_UPDATES = ((re.compile(r"\(Volumes in docs/services\.md\)"), "(`node host drain --with-data`)"),)


def with_current_advice(message: str) -> str:
    """Return a refusal's message with its outdated references replaced."""
    for pattern, replacement in _UPDATES:
        message = pattern.sub(replacement, message)
    return message
