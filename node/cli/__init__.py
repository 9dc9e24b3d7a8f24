"""The command line: `node`, also called `corral`.  It only talks to the API; the daemon makes the decisions."""

import gc
import os
import sys
lazy import signal

lazy from node.cli.whole_imports import defer_sigint_in_imports

INTERRUPT_REPEAT_DELAY = 0.01
"""Seconds after which SIGINT is raised again if Python has swallowed a KeyboardInterrupt in a finalizer.

The finalizer has returned by then.
"""


def main() -> None:
    """Run the command and exit with its code.

    If Corral's `node` link shadows another `node` on PATH, such as Node.js, that program is run instead.
    """
    try:
        _yield_to_node_js()
        sys.unraisablehook = _repeat_lost_interrupt
        defer_sigint_in_imports()
        from node.cli.root import run  # noqa: PLC0415 - Ctrl-C during this import is handled here
    except KeyboardInterrupt:
        # The same text and code as in node.cli.errors, which may not be imported yet.
        sys.stderr.write("interrupted: nothing was sent to the cluster\n")
        raise SystemExit(130) from None
    try:
        run()
    finally:
        gc.freeze()  # Python would search all modules for garbage before it exits: a tenth of a short command.


def _yield_to_node_js() -> None:
    """Exec the program that our `node` link shadows on PATH: Node.js may have been installed after Corral."""
    folder, name = os.path.split(sys.argv[0])
    path = os.get_exec_path()
    if name != "node" or folder not in path or not os.path.islink(sys.argv[0]):
        return
    for other in (os.path.join(each, name) for each in path[path.index(folder) + 1 :] if os.path.isabs(each)):
        if os.path.isfile(other) and os.access(other, os.X_OK):
            with open(other, "rb") as program:
                is_corral = b"from node.cli import" in program.read(1024)
            if not is_corral:
                os.execv(other, [other, *sys.argv[1:]])


def _repeat_lost_interrupt(lost: sys.UnraisableHookArgs) -> None:
    """Resend a KeyboardInterrupt that Python dropped because it was raised in a finalizer; each import runs one."""
    if not isinstance(lost.exc_value, KeyboardInterrupt):
        sys.__unraisablehook__(lost)
        return
    if hasattr(signal, "setitimer"):  # On Windows, the user presses Ctrl-C again.
        signal.signal(signal.SIGALRM, lambda *_: signal.raise_signal(signal.SIGINT))
        signal.setitimer(signal.ITIMER_REAL, INTERRUPT_REPEAT_DELAY)
