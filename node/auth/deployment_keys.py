"""API keys for the process that deploys a commit of a stack's git source. They are derived, and never stored. Pure.

A key is valid only while its deployment is the open one, so the process of an earlier leader can change nothing.
"""

import hmac
import re

from node.auth.container_keys import derive_secret
from node.model import GitSource, State

ACCESS_KEY = re.compile(r"git-1e([0-9]{1,18})-([0-9]{1,18})")
"""The access key, with the stack's id and the deployment's number."""


def deployment_key(key: bytes, source: GitSource, number: int) -> tuple[str, str]:
    """Return the access key and the secret of a deployment. `key` is the cluster-wide HMAC key."""
    return f"git-1e{source.id}-{number}", derive_secret(key, f"API key of deployment {number}", source.uuid)


def deploying_source(state: State, stack_id: int, number: int) -> GitSource | None:
    """Return the source of an active stack if its open deployment has this number and is not detached; else None."""
    source = state.git_sources.get(stack_id)
    if source is None or state.stacks[stack_id].state != "active":
        return None
    deployment = source.open_deployment
    return source if deployment and deployment.number == number and not deployment.is_detached else None


def authenticate_deployment(access: str, secret: str, state: State, key: bytes) -> GitSource | None:
    """Return the source whose open deployment has the API key `access` and `secret`, or None."""
    named = ACCESS_KEY.fullmatch(access)
    if named is None or not key or (source := deploying_source(state, int(named[1]), int(named[2]))) is None:
        return None
    _, expected = deployment_key(key, source, int(named[2]))
    return source if hmac.compare_digest(expected.encode(), secret.encode(errors="replace")) else None
