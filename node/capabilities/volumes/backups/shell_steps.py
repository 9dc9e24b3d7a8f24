"""Rewrites a shell command so that it ends at the failures that `set -e` ignores.

Those are a failure before `&&`, and one in a `$(…)` that is an argument (POSIX, "set", option -e). A command that `if`,
`while`, `!` or `||` tests is a condition, and may fail.
"""

import re
from collections.abc import Iterator

import tree_sitter_bash
from tree_sitter import Language, Node, Parser

_AFTER_LIST = b"\n(exit $?)"
"""A step of its own with the status of the list before it. The line break may follow a here-document."""
_IN_SUBSTITUTION = b" set -e; trap '[ $? = 0 ] || kill $$' EXIT; "
_BLOCKS = (
    "program", "compound_statement", "subshell", "command_substitution", "do_group", "case_item", "if_statement",
    "elif_clause", "else_clause",
)  # fmt: skip


def with_checked_steps(command: str) -> str:
    """Return a command that does the same under `set -e`, but fails as soon as any of its steps does."""
    text = command.encode()
    # The grammar takes the inside of `[ … ]` for arithmetic, and stumbles over `[ -d / ]`. To a shell it is a command.
    root = Parser(Language(tree_sitter_bash.language())).parse(re.sub(rb"(?<!\[)\[ ", b"% ", text)).root_node
    for at, check in sorted(_checks(root), reverse=True):
        text = text[:at] + check + text[at:]
    return text.decode()


def _checks(node: Node) -> Iterator[tuple[int, bytes]]:
    """Yield each check that is needed in `node`, with the offset at which it belongs."""
    if node.type == "command_substitution":
        yield node.children[0].end_byte, _IN_SUBSTITUTION
    for child in _steps_of(node):
        yield from _checks(child)
        runs_beside = child.next_sibling is not None and child.next_sibling.type == "&"
        if node.type in _BLOCKS and not runs_beside and _hides_failure(child):
            yield child.end_byte, _AFTER_LIST


def _steps_of(node: Node) -> list[Node]:
    """Return the children of `node` that are no conditions."""
    kinds = [each.type for each in node.children]
    if node.type == "negated_command" or _is_test(node):
        return []
    body = next((kinds.index(word) for word in ("then", "do_group", "||") if word in kinds), 0)
    return node.children[0 if node.type == "for_statement" else body :]


def _hides_failure(node: Node) -> bool:
    """Whether a statement ends with `&&` after a step. In `[ -f a ] && rm a`, the test is no step."""
    kinds = [each.type for each in node.children]
    if node.type in ("redirected_statement", "heredoc_redirect") and "&&" not in kinds:
        return any(map(_hides_failure, node.children))
    return "&&" in kinds and not _is_test(node.children[0])


def _is_test(node: Node) -> bool:
    """Whether a statement consists of tests; `%` stands for `[`."""
    if node.type == "list":
        return all(map(_is_test, node.named_children))
    return node.type == "test_command" or (node.type == "command" and node.children[0].text in (b"test", b"%"))
