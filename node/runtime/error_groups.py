"""Helpers for the exception groups that trio's nurseries raise."""

from collections.abc import Iterator


def flatten[E: BaseException](group: BaseExceptionGroup[E]) -> Iterator[E]:
    """Yield the errors of a group, and of the groups in it, one by one."""
    for error in group.exceptions:
        if isinstance(error, BaseExceptionGroup):
            yield from flatten(error)
        else:
            yield error


def first_error[E: BaseException](group: BaseExceptionGroup[E]) -> E:
    """Return the first error of a group; the others mostly follow from it."""
    return next(flatten(group))
