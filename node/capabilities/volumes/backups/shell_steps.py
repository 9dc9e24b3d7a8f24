"""Rewrites a shell command so that it ends at the failures that `set -e` ignores.

Those are a failure anywhere before `&&`, in a `$(…)` that is an argument (POSIX, "set", option -e), and in a background
job that a plain `wait` collects. A test is no step, nor is a command that `if`, `while`, `!` or `||` tests.
"""

import re
from collections.abc import Iterator
from operator import itemgetter
from typing import NamedTuple

import tree_sitter_bash
from tree_sitter import Language, Node, Parser

type _Check = tuple[int, bytes]
"""A text to insert, after its offset in the command."""

_IN_SUBSTITUTION = (
    b""" set -e; trap '[ $? = 0 ] || { echo "a step inside \\$(...) has failed" >&2; kill $$; }' EXIT; """
)
_CHAINS = ("list", "pipeline", "redirected_statement", "heredoc_redirect")
"""The nodes over which the grammar spreads one list of `&&` and `||`."""
_BLOCKS = (
    "program", "compound_statement", "subshell", "command_substitution", "do_group", "case_item", "if_statement",
    "elif_clause", "else_clause",
)  # fmt: skip
_STEPS = ("command", "variable_assignment", "subshell")
"""The statements of a block that can fail by themselves, besides `_CHAINS`."""
_TEST = re.compile(rb"(?:%|\[\[|!|test|which|type|hash|command\s+-[vV]|grep\s+-\w*q\w*)\s")
"""How a test begins; `%` stands for `[`."""


class _Scope(NamedTuple):
    """How a failed step is dealt with in one part of a command."""

    waits_for_jobs: bool
    """Whether the command has a `wait` without arguments, which succeeds whatever became of the jobs."""
    leave: bytes = b"exit"
    """`return` in a function, whose caller may test it; a background job has to end the shell."""
    lacks_errexit: bool = False
    """Whether `set -e` may have no effect here, so that every step needs a check."""


def with_checked_steps(command: str) -> str:
    """Return a command that does the same under `set -e`, but fails as soon as any of its steps does."""
    text = command.encode()
    # The grammar takes the inside of `[ … ]` for arithmetic, and stumbles over `[ -d / ]`. To a shell it is a command.
    root = Parser(Language(tree_sitter_bash.language())).parse(re.sub(rb"(?<!\[)\[ ", b"% ", text)).root_node
    scope = _Scope(waits_for_jobs=re.search(rb"\bwait\s*(?:$|[;&\n)}])", text) is not None)
    # Of the checks at one offset, the outer one comes first; inserting from the end keeps that order.
    for at, check in reversed(sorted(_checks(root, scope), key=itemgetter(0))):
        text = text[:at] + check + text[at:]
    return text.decode()


def _checks(node: Node, scope: _Scope) -> Iterator[_Check]:
    """Yield each check that is needed in `node`."""
    if node.type in _CHAINS:
        yield from _checks_of_list(list(_flatten(node)), scope)
    elif not _is_test(node):
        kinds = [each.type for each in node.children]
        scope = scope._replace(leave=b"return", lacks_errexit=True) if node.type == "function_definition" else scope
        # Bash reads a file for `$(<FILE)` only if nothing else is in there.
        if node.type == "command_substitution" and not (node.text or b"")[2:].lstrip().startswith(b"<"):
            yield node.children[0].end_byte, _IN_SUBSTITUTION
        body = next((kinds.index(word) for word in ("then", "do_group") if word in kinds), 0)
        for child in node.children[0 if node.type == "for_statement" else body :]:
            is_step = node.type in _BLOCKS and child.type in _STEPS
            is_job = scope.waits_for_jobs and child.next_sibling is not None and child.next_sibling.type == "&"
            inner = scope._replace(leave=b"kill $$", lacks_errexit=True) if is_job else scope
            yield from _checks_of_list([child], inner) if is_step else _checks(child, inner)


def _flatten(node: Node) -> Iterator[Node]:
    for child in node.children:
        yield from _flatten(child) if child.type in _CHAINS else (child,)


def _checks_of_list(parts: list[Node], scope: _Scope) -> Iterator[_Check]:
    """Yield the checks for the steps of a list, which are its operands after the last `||`."""
    operand = list[Node]()
    for part in parts[max((at + 1 for at, each in enumerate(parts) if each.type == "||"), default=0) :]:
        if part.type == "&&":
            yield from _checks_of_step(operand, scope._replace(lacks_errexit=True))
        operand = [] if part.type == "&&" else [*operand, part]
    yield from _checks_of_step(operand, scope)


def _checks_of_step(parts: list[Node], scope: _Scope) -> Iterator[_Check]:
    if any(map(_is_test, parts)):
        return
    # The text of a here-document follows the line of its command.
    if scope.lacks_errexit and (line := [each for each in parts if each.type not in ("heredoc_body", "heredoc_end")]):
        yield from ((line[0].start_byte, b"{ "), (line[-1].end_byte, b" || %b; }" % scope.leave))
    for part in parts:
        yield from _checks(part, scope)


def _is_test(node: Node) -> bool:
    return node.type in ("command", "test_command", "negated_command") and bool(_TEST.match(node.text or b""))
