"""Rewrites a shell command so that it ends at the failures that `set -e` ignores.

Those are a failure before `&&`, and one in a `$(…)` that is an argument (POSIX, "set", option -e). A test is no step,
nor is a command that `if`, `while`, `!` or `||` tests: these may fail.
"""

import re
from collections.abc import Iterator

import tree_sitter_bash
from tree_sitter import Language, Node, Parser

type _Check = tuple[int, bytes]
"""A text to insert, after its offset in the command."""

_IN_SUBSTITUTION = (
    b""" set -e; trap '[ $? = 0 ] || { echo "a step inside \\$(...) has failed" >&2; kill $$; }' EXIT; """
)
_CHAINS = ("list", "pipeline", "redirected_statement", "heredoc_redirect")
"""The nodes over which the grammar spreads one list of `&&` and `||`."""
_TEST = re.compile(rb"(?:%|\[\[|!|test|which|type|hash|command\s+-[vV]|grep\s+-\w*q\w*)\s")
"""How a test begins; `%` stands for `[`."""


def with_checked_steps(command: str) -> str:
    """Return a command that does the same under `set -e`, but fails as soon as any of its steps does."""
    text = command.encode()
    # The grammar takes the inside of `[ … ]` for arithmetic, and stumbles over `[ -d / ]`. To a shell it is a command.
    root = Parser(Language(tree_sitter_bash.language())).parse(re.sub(rb"(?<!\[)\[ ", b"% ", text)).root_node
    for at, check in sorted(_checks(root), reverse=True):
        text = text[:at] + check + text[at:]
    return text.decode()


def _checks(node: Node) -> Iterator[_Check]:
    """Yield each check that is needed in `node`."""
    if node.type in _CHAINS:
        yield from _checks_of_list(list(_flatten(node)))
    elif not _is_test(node):
        kinds = [each.type for each in node.children]
        # Bash reads a file for `$(<FILE)` only if nothing else is in there.
        if node.type == "command_substitution" and not (node.text or b"")[2:].lstrip().startswith(b"<"):
            yield node.children[0].end_byte, _IN_SUBSTITUTION
        body = next((kinds.index(word) for word in ("then", "do_group") if word in kinds), 0)
        for child in node.children[0 if node.type == "for_statement" else body :]:
            yield from _checks(child)


def _flatten(node: Node) -> Iterator[Node]:
    for child in node.children:
        yield from _flatten(child) if child.type in _CHAINS else (child,)


def _checks_of_list(parts: list[Node]) -> Iterator[_Check]:
    """Yield the checks for the steps of a list, which are its operands after the last `||`."""
    operand = list[Node]()
    for part in parts[max((at + 1 for at, each in enumerate(parts) if each.type == "||"), default=0) :]:
        if part.type != "&&":
            operand.append(part)
            continue
        if operand and not any(map(_is_test, operand)):
            yield from ((operand[0].start_byte, b"{ "), (operand[-1].end_byte, b" || exit; }"))
            yield from (check for each in operand for check in _checks(each))
        operand = []
    yield from (check for each in operand for check in _checks(each))


def _is_test(node: Node) -> bool:
    return node.type in ("command", "test_command", "negated_command") and bool(_TEST.match(node.text or b""))
