"""`/v1-catalog`: the templates of all sources, as Rancher's clients read them.

See docs/reference/api.md, "Other endpoints".

Which stacks can be upgraded is computed for each request, and is no field of a stack: a refresh changes no row of a
stack, so subscribers would not hear of it.
"""
