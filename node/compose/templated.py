"""Loads a project's compose files, and renders those that are Go templates.

Go templates are recognised only if some file has a `.catalog` section. That section marks the project as coming from an
application catalog, and declares its questions: variables whose values the user is asked for.
"""

from collections.abc import Iterable, Mapping

from node.compose.document import ParseContext, SourceFile, Value, decode
from node.compose.go_templates import is_go_template, render
from node.compose.merging import top_level
from node.compose.questions import questions_of, split_catalog, text_of
from node.compose.syntax import parse_yaml
from node.compose.variables import layered


class ProjectFiles:
    """A project's compose files, decoded and with the `.catalog` section split off. Methods raise ComposeError."""

    def __init__(self, files: Iterable[tuple[str, bytes]], folder: str, reading: ParseContext) -> None:
        """Load `files`, which are (name, content) pairs, for the project in `folder`.

        If there is a `.catalog` section, the shared parser state `reading` is switched to lenient parsing.
        """
        self._folder, self._reading = folder, reading
        self._catalog: Mapping[str, Value] = {}
        self._texts: list[tuple[str, str]] = []
        for name, content in files:
            catalog, text = split_catalog(decode(content, name), name, reading.warnings)
            self._texts.append((name, text))
            if catalog is not None:
                self._catalog, reading.is_lenient = catalog, True
        self.has_go_template = reading.is_lenient and any(is_go_template(text) for _, text in self._texts)

    def defaults(self) -> dict[str, str]:
        """Return the default value of each question that is optional or has a default, by variable name."""
        return {
            each.variable: each.default for each in questions_of(self._catalog) if each.default or not each.required
        }

    def parse(self, variables: Mapping[str, str]) -> list[list[dict[str, Value]]]:
        """Render and parse the files with `variables`.

        The result is indexed as `[file][YAML document][top-level key]`.
        """
        found = []
        for name, text in self._texts:
            source, output = SourceFile(name, self._folder, variables, self._reading), text
            if self.has_go_template and is_go_template(text):
                output, source.lines = render(text, name, self._values(variables))
            found.append([top_level(each) for each in parse_yaml(output.encode(errors="replace"), source)])
        return found

    def _values(self, variables: Mapping[str, str]) -> dict[str, object]:
        stack = {"Name": variables["COMPOSE_PROJECT_NAME"]}
        release = {**stack, "Version": text_of(self._catalog, "version")}
        return {"Values": layered(variables), "Stack": stack, "Release": release}
