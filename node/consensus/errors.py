"""Deduplicates the logging of exceptions from planners, the reconcilers that the Raft leader runs repeatedly."""

import logging
from collections.abc import Iterable
from itertools import islice

from node.plan.leader.builder import Failure

MAX_KNOWN = 1000
"""Limit on the number of subjects (`Failure.what`) whose last error is remembered."""


class ErrorLog:
    """Logs a planning error only if it differs from the previous error for the same subject."""

    def __init__(self, log: logging.Logger) -> None:
        self._log = log
        self._known: dict[str, str] = {}

    def note(self, failures: Iterable[Failure]) -> None:
        """Log the errors that are new."""
        for failure in failures:
            if self._known.get(failure.what) != repr(failure.error):
                self._known = dict(islice(self._known.items(), MAX_KNOWN)) | {failure.what: repr(failure.error)}
                self._log.error("%s cannot be planned: please report this", failure.what, exc_info=failure.error)
