"""State of a host drain, during which the host's containers move to other hosts."""

import msgspec


class Drain(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The drain of a host; it lasts until the host is activated."""

    until: int | None = None
    """The deadline in epoch milliseconds, at which remaining containers are stopped; None if there is no deadline."""
    is_over: bool = False
    """Whether the deadline has passed: the host runs no containers."""
