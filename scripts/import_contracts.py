"""A contract type for import-linter that lists what modules may import; the built-in types list what they may not."""

from grimp import ImportGraph
from importlinter import Contract, ContractCheck, fields, output


class AllowedImports(Contract):
    """`modules` and their descendants may import only each other, and `allowed` and its descendants."""

    modules = fields.SetField(subfield=fields.StringField())
    allowed = fields.SetField(subfield=fields.StringField())

    def check(self, graph: ImportGraph, verbose: bool, **kwargs: object) -> ContractCheck:
        modules = _expand(graph, self.contract_options["modules"])
        allowed = modules | _expand(graph, self.contract_options["allowed"])
        violations = [
            f"{module} imports {imported}"
            for module in sorted(modules)
            for imported in sorted(graph.find_modules_directly_imported_by(module) - allowed)
        ]
        return ContractCheck(kept=not violations, metadata={"violations": violations})

    def render_broken_contract(self, check: ContractCheck) -> None:
        for violation in check.metadata["violations"]:
            output.print_error(violation)


def _expand(graph: ImportGraph, patterns: list[str]) -> set[str]:
    """Return the matching modules with their descendants.  A pattern that a rename has left behind is an error."""
    modules: set[str] = set()
    for pattern in patterns:
        if not (matches := graph.find_matching_modules(pattern)):
            raise ValueError(f"no module matches {pattern}")
        modules |= matches | graph.find_matching_modules(f"{pattern}.**")
    return modules
